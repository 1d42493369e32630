//! The transcript harness: a few replicas of one partition. Each script line runs one step and records all of
//! its effects. Nothing runs in the background.

mod batches;
mod script;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use minikafka_model::{
    BrokerEpoch, BrokerId, LeaderEpoch, Mono, Now, Offset, PartitionEpoch, PartitionIndex, Ticket, TopicId,
    TopicPartition, Uuid, WallMs,
};
use minikafka_replication::{
    BrokerMetadata, Brokers, Effect, FetchResponse, FetchState, Fetched, FollowerFetch, FollowerFetchResult,
    IsrProposal, IsrResponse, Next, PartitionMetadata, ReadLimit, Recovery, Replica, ReplicaConfig,
    ReplicaMetadata, RoleName, StreamId,
};
use minikafka_storage::{Disk, Log, LogConfig, Opening, SimDisk, SyncPlan};

const PARTITION: TopicPartition = TopicPartition { topic: TopicId(Uuid(7)), partition: PartitionIndex(0) };

/// The replicas and the messages in flight between them.
pub(crate) struct World {
    now: Mono,
    config: ReplicaConfig,
    brokers: Brokers,
    replicas: BTreeMap<BrokerId, Replica>,
    /// The partition's state in the last image that each replica has received.
    partitions: BTreeMap<BrokerId, PartitionMetadata>,
    /// The fetch state of each follower.
    fetches: BTreeMap<BrokerId, FetchState>,
    /// Responses in flight to each follower.
    responses: BTreeMap<BrokerId, VecDeque<Fetched>>,
    sent_offsets: BTreeMap<BrokerId, (Offset, Offset)>,
    /// Additional streams named by the script. Their wake-ups appear in the transcript.
    named_streams: BTreeSet<StreamId>,
    proposals: VecDeque<(BrokerId, IsrProposal)>,
    /// Whether epoch checkpoints are delayed, so that a script can observe the intermediate state.
    hold_epochs: bool,
    unwritten: VecDeque<(BrokerId, LeaderEpoch)>,
    disk: SimDisk,
    /// A sync that has begun.
    sync: Option<SyncPlan>,
    logs: u64,
    next_ticket: u64,
    tickets: BTreeMap<Ticket, String>,
    lines: Vec<String>,
}

impl World {
    fn new(ids: &[BrokerId], config: &ReplicaConfig) -> World {
        let metadata = |id: &BrokerId| {
            (*id, BrokerMetadata { epoch: BrokerEpoch(100 + i64::from(id.0)), eligible: true })
        };
        let mut world = World {
            now: Mono(0),
            config: ReplicaConfig { lag_time_max: Duration::from_secs(10), ..config.clone() },
            brokers: ids.iter().map(metadata).collect(),
            replicas: BTreeMap::new(),
            partitions: BTreeMap::new(),
            fetches: BTreeMap::new(),
            responses: BTreeMap::new(),
            sent_offsets: BTreeMap::new(),
            named_streams: BTreeSet::new(),
            proposals: VecDeque::new(),
            hold_epochs: false,
            unwritten: VecDeque::new(),
            disk: SimDisk::new(),
            logs: 0,
            sync: None,
            next_ticket: 1,
            tickets: BTreeMap::new(),
            lines: Vec::new(),
        };
        for id in ids {
            let log = world.new_log(*id);
            world.replicas.insert(
                *id,
                Replica::new(PARTITION, *id, log, None, world.config.clone()).with_group_commit(),
            );
        }
        world
    }

    /// An empty log.
    fn new_log(&mut self, id: BrokerId) -> Log {
        self.logs += 1;
        let dir = format!("/{id}/orders-0-{}", self.logs);
        let config = LogConfig { segment_index_bytes: 1024, ..LogConfig::default() };
        let opening = Opening {
            clean: true,
            recovery_point: None,
            start_offset: None,
            high_watermark: None,
            now: self.at().wall,
        };
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        Log::open(&disk, Path::new(&dir), config, opening).expect("a new log").0
    }

    fn at(&self) -> Now {
        Now { mono: self.now, wall: WallMs(1_000_000 + i64::try_from(self.now.0 / 1000).expect("short")) }
    }

    fn print(&mut self, line: impl Into<String>) {
        self.lines.push(line.into());
    }

    fn replica(&mut self, id: BrokerId) -> &mut Replica {
        self.replicas.get_mut(&id).unwrap_or_else(|| panic!("there is no broker {id}"))
    }

    /// Performs the effects of one step on a broker.
    fn perform(&mut self, id: BrokerId, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Produced { ticket, done } => {
                    let what = self.tickets.remove(&ticket).expect("a ticket is answered once");
                    let written = done.written();
                    self.print(format!("write {what} at {}: {}", written.base_offset, done.code()));
                }
                Effect::WakeFetch { ticket } => {
                    let what = self.tickets.remove(&ticket).expect("a parked fetch is woken once");
                    self.print(format!("wakes {what}"));
                }
                Effect::WakeStream { stream } if self.named_streams.contains(&stream) => {
                    self.print(format!("wakes stream {}", stream.0));
                }
                Effect::WakeStream { .. } => {}
                Effect::ProposeIsr(proposal) => {
                    let members: Vec<String> = proposal
                        .isr
                        .iter()
                        .map(|(id, epoch)| {
                            format!("{id}@{}", epoch.map_or("?".to_owned(), |e| e.to_string()))
                        })
                        .collect();
                    self.print(format!(
                        "{id} proposes {} on partition epoch {}",
                        members.join(","),
                        proposal.partition_epoch
                    ));
                    self.proposals.push_back((id, proposal));
                }
                Effect::WithdrawIsr => self.proposals.retain(|(from, _)| *from != id),
                Effect::WriteEpochs { leader_epoch, checkpoint } => {
                    checkpoint.run().expect("written");
                    if self.hold_epochs {
                        self.print(format!("{id} writes its epoch checkpoint"));
                        self.unwritten.push_back((id, leader_epoch));
                    } else {
                        self.epochs_written(id, leader_epoch);
                    }
                }
                Effect::SaveEpochs(checkpoint) => checkpoint.run().expect("written"),
                Effect::RemoveFiles(_) | Effect::SyncDue(_) => {}
                Effect::FetchStateChanged => {
                    self.fetches.remove(&id);
                    if let Some(fetch) = self.replica(id).restart_fetch() {
                        self.fetches.insert(id, fetch);
                    }
                }
                Effect::Emit(event) => self.print(format!("{id}: {event}")),
                Effect::LogFailed { error, .. } => self.print(format!("{id} log failed: {error}")),
            }
        }
    }

    fn epochs_written(&mut self, id: BrokerId, leader_epoch: LeaderEpoch) {
        let now = self.at();
        let mut out = Vec::new();
        let next = self.replica(id).epochs_written(now, leader_epoch, &mut out);
        self.perform(id, out);
        if self.replica(id).status().role == RoleName::Follower {
            self.follow(id, next);
        }
    }

    /// Performs the fetcher step that replica `id` returned.
    fn follow(&mut self, id: BrokerId, next: Next) {
        match next {
            Next::Fetch(fetch) => {
                self.fetches.insert(id, fetch);
            }
            Next::FetchAt(fetch, at) => {
                self.print(format!("{id} fetches again in {} ms", at.since(self.now).as_millis()));
                self.fetches.insert(id, fetch);
            }
            Next::Held => {}
            Next::RequestBounds { leader, leader_epoch, generation } => {
                let bounds =
                    self.replica(leader).bounds_for_follower(leader_epoch).map_err(|refused| refused.code());
                self.print(format!("{id} requests the bounds of {leader}: {bounds:?}"));
                let now = self.at();
                let mut out = Vec::new();
                let next = self.replica(id).leader_bounds(now, generation, bounds, &mut out);
                self.perform(id, out);
                self.follow(id, next);
            }
            Next::Stop => {
                self.fetches.remove(&id);
                self.print(format!("{id} stops fetching"));
            }
            Next::Ignore => self.print(format!("{id} ignores it")),
        }
    }

    /// Sends a follower's fetch and queues the response. `to` redirects it to a broker other than the leader.
    fn fetch(
        &mut self,
        id: BrokerId,
        to: Option<BrokerId>,
        broker_epoch: Option<BrokerEpoch>,
        over: Option<StreamId>,
    ) {
        let Some(fetch) = self.fetches.get(&id).copied() else {
            self.print(format!("{id} has nothing to fetch"));
            return;
        };
        let leader = to.unwrap_or(fetch.leader);
        self.named_streams.extend(over);
        let request = FollowerFetch {
            broker: id,
            broker_epoch: broker_epoch.unwrap_or(self.brokers[&id].epoch),
            stream: over.unwrap_or(StreamId(u64::try_from(id.0).expect("positive"))),
            leader_epoch: fetch.leader_epoch,
            position: fetch.position,
            last_epoch: fetch.last_epoch,
            set_aside: fetch.set_aside,
            is_displaced: fetch.is_displaced,
            acknowledged: Some(fetch.position),
            log_start: fetch.log_start,
            cannot_append: fetch.cannot_append,
            told: self.sent_offsets.get(&id).copied(),
            marks_may_wait: false,
            limit: ReadLimit { max_bytes: 1 << 20, at_least_one: true },
        };
        let now = self.now;
        let mut out = Vec::new();
        let response = self.replica(leader).follower_fetch(now, &request, &mut out);
        let response = self.response_for(id, response);
        self.perform(leader, out);
        if let Some(response) = response {
            self.responses
                .entry(id)
                .or_default()
                .push_back(Fetched { generation: fetch.generation, answer: response });
        }
    }

    fn response_for(&mut self, id: BrokerId, response: FollowerFetchResult) -> Option<FetchResponse> {
        let data = |records, bounds: minikafka_replication::Bounds| FetchResponse::Data {
            records,
            high_watermark: bounds.high_watermark,
            log_start: bounds.log_start,
        };
        match response {
            FollowerFetchResult::Read { plan, bounds } => {
                self.sent_offsets.insert(id, (bounds.high_watermark, bounds.log_start));
                Some(data(
                    plan.run(minikafka_replication::Isolation::ReadUncommitted, None)
                        .expect("readable")
                        .0
                        .batches,
                    bounds,
                ))
            }
            FollowerFetchResult::News { bounds } => {
                self.sent_offsets.insert(id, (bounds.high_watermark, bounds.log_start));
                Some(data(Vec::new(), bounds))
            }
            FollowerFetchResult::Later { .. } => unreachable!("the limit is never zero here"),
            FollowerFetchResult::Parked { .. } => {
                self.print(format!("{id} is parked"));
                None
            }
            FollowerFetchResult::Diverging(divergence) => {
                self.print(format!(
                    "{id} diverges: epoch {} ends at {}",
                    divergence.epoch, divergence.end_offset
                ));
                Some(FetchResponse::Diverging(divergence))
            }
            FollowerFetchResult::OutOfRange => {
                self.print(format!("{id} is out of range"));
                Some(FetchResponse::Error(minikafka_model::ErrorCode::OffsetOutOfRange))
            }
            FollowerFetchResult::Refused(refused) => {
                self.print(format!("{id} is refused: {}", refused.code()));
                Some(FetchResponse::Error(refused.code()))
            }
        }
    }

    /// Delivers the oldest queued response to `id`.
    fn deliver(&mut self, id: BrokerId) {
        let Some(fetched) = self.responses.get_mut(&id).and_then(VecDeque::pop_front) else { return };
        let now = self.at();
        let mut out = Vec::new();
        let next = self.replica(id).fetched(now, fetched, &mut out);
        self.perform(id, out);
        self.follow(id, next);
    }

    /// Everything that a replica has from an offset on.
    fn read(&mut self, id: BrokerId, from: Offset) -> Option<Bytes> {
        let reader = self.replica(id).log()?.reader();
        let limit = minikafka_storage::ReadLimit {
            max_bytes: 1 << 20,
            upto: reader.end_offset(),
            at_least_one: true,
        };
        Some(reader.read(from, limit).expect("readable").records)
    }

    /// Delivers the records of `from` at `position` as the response to the current fetch of `id`.
    fn craft(&mut self, id: BrokerId, from: BrokerId, position: Offset) {
        let Some(generation) = self.fetches.get(&id).map(|fetch| fetch.generation) else { return };
        let records = self.read(from, position).unwrap_or_default();
        let response =
            FetchResponse::Data { records: vec![records], high_watermark: Offset(0), log_start: Offset(0) };
        self.responses.entry(id).or_default().push_back(Fetched { generation, answer: response });
        self.deliver(id);
    }

    fn metadata(&mut self, metadata: &PartitionMetadata, to: &[BrokerId]) {
        for id in to {
            let is_stale =
                self.partitions.get(id).is_some_and(|it| it.partition_epoch > metadata.partition_epoch);
            if !is_stale {
                self.partitions.insert(*id, metadata.clone());
            }
            self.sent_offsets.remove(id);
            self.send_image(*id, metadata.clone());
        }
    }

    /// Gives a replica this state of the partition, with the current settings and registrations.
    fn send_image(&mut self, id: BrokerId, partition: PartitionMetadata) {
        let now = self.at();
        let brokers = Arc::new(self.brokers.clone());
        let config = self.config.clone();
        let log_config = self.replica(id).log().map(|log| log.config().clone()).unwrap_or_default();
        let mut out = Vec::new();
        self.replica(id).metadata(now, ReplicaMetadata { partition, brokers, config, log_config }, &mut out);
        self.perform(id, out);
    }

    fn respond_to_proposal(&mut self, response: impl FnOnce(&IsrProposal) -> IsrResponse) {
        let Some((id, proposal)) = self.proposals.pop_front() else {
            self.print("nothing was proposed");
            return;
        };
        let response = response(&proposal);
        let now = self.now;
        let mut out = Vec::new();
        self.replica(id).handle_isr_response(now, &proposal, response, &mut out);
        self.perform(id, out);
    }

    fn ticket(&mut self, what: String) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.tickets.insert(ticket, what);
        ticket
    }

    /// Sends an image in which only the settings or the registrations are new.
    fn resend_metadata(&mut self) {
        for (id, partition) in self.partitions.clone() {
            self.send_image(id, partition);
        }
    }

    fn show(&mut self) {
        let lines: Vec<String> = self
            .replicas
            .iter()
            .map(|(id, replica)| {
                let status = replica.status();
                let role = match status.role {
                    RoleName::Leader => "leader",
                    RoleName::Follower => "follower",
                    RoleName::Offline => "offline",
                };
                let Some(bounds) = status.bounds else { return format!("{id} {role}") };
                let isr: Vec<String> = status.isr.iter().map(ToString::to_string).collect();
                let isr = if isr.is_empty() { String::new() } else { format!(" isr {}", isr.join(",")) };
                format!(
                    "{id} {role}: start {}, hw {}, end {}{isr}",
                    bounds.log_start, bounds.high_watermark, bounds.log_end
                )
            })
            .collect();
        self.lines.extend(lines);
    }
}

fn metadata(
    leader: Option<BrokerId>,
    epoch: i32,
    partition_epoch: i32,
    isr: BTreeSet<BrokerId>,
    replicas: Vec<BrokerId>,
) -> PartitionMetadata {
    PartitionMetadata {
        adding: BTreeSet::new(),
        needed_by_reassignment: BTreeSet::new(),
        replicas,
        isr,
        leader,
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(partition_epoch),
        recovery: Recovery::Recovered,
        displacement: minikafka_metadata::Displacement::default(),
    }
}

/// Runs a transcript and returns it with the actual output.
pub(crate) fn run(script: &str) -> String {
    script::run(script, &ReplicaConfig::default())
}

/// Runs a transcript with a seeded bug enabled.
#[cfg(feature = "seeded-bugs")]
pub(crate) fn run_with(script: &str, seeded: Option<minikafka_replication::SeededBug>) -> String {
    script::run(script, &ReplicaConfig { seeded, ..ReplicaConfig::default() })
}
