//! The transcript syntax. `#` starts a comment and indented lines are expected output. Other lines are
//! commands: a word followed by positional or `name=value` arguments.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use minikafka_model::batch::ProducerStamp;
use minikafka_model::{
    BrokerEpoch, BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, WallMs,
};
use minikafka_replication::{
    Acks, ClientWrite, CommonStraggler, ConsumerFetch, ConsumerFetchResult, EpochEndResult, IsrResponse,
    ListOffsetsResult, OffsetSpec, Produce, ProduceRefusal, Produced, ReadLimit, ReplicaConfig, Severity,
    StreamId,
};
use minikafka_storage::{CompactionConfig, LogConfig, Reach, SimFault, SimOp, SyncUpto};

use super::batches::{batch, transcript};
use super::{World, metadata};

struct Line<'a> {
    words: Vec<&'a str>,
    named: BTreeMap<&'a str, &'a str>,
}

impl<'a> Line<'a> {
    fn parse(line: &'a str) -> Line<'a> {
        let (named, words): (Vec<&str>, Vec<&str>) =
            line.split_whitespace().partition(|word| word.contains('='));
        Line { words, named: named.into_iter().filter_map(|word| word.split_once('=')).collect() }
    }

    fn word(&self, n: usize) -> &'a str {
        self.words.get(n).copied().unwrap_or_else(|| panic!("argument {n} of {:?} is missing", self.words))
    }

    fn broker(&self, n: usize) -> BrokerId {
        BrokerId(number(self.word(n)))
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.named.get(name).map(|text| number(text))
    }

    fn brokers(&self, name: &str) -> Option<Vec<BrokerId>> {
        let list = self.named.get(name)?;
        Some(list.split(',').filter(|id| !id.is_empty()).map(|id| BrokerId(number(id))).collect())
    }
}

fn number<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("'{text}' is not a number"))
}

pub(super) fn run(script: &str, config: &ReplicaConfig) -> String {
    let mut world = World::new(&[BrokerId(1), BrokerId(2), BrokerId(3)], config);
    let mut transcript = String::new();
    for line in script.lines() {
        if line.starts_with(' ') {
            continue;
        }
        transcript.push_str(line);
        transcript.push('\n');
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        world.command(&Line::parse(line));
        for actual in std::mem::take(&mut world.lines) {
            transcript.push_str("    ");
            transcript.push_str(&actual);
            transcript.push('\n');
        }
    }
    transcript
}

impl World {
    fn command(&mut self, line: &Line<'_>) {
        match line.word(0) {
            "brokers" => {
                let ids: Vec<BrokerId> = line.words[1..].iter().map(|id| BrokerId(number(id))).collect();
                *self = World::new(&ids, &self.config);
            }
            "min-isr" => self.reconfigure(|config| config.min_insync_replicas = number(line.word(1))),
            "lag" => {
                self.reconfigure(|config| config.lag_time_max = Duration::from_millis(number(line.word(1))));
            }
            "straggler" => {
                let wait = (line.word(1) != "off").then(|| Duration::from_millis(number(line.word(1))));
                self.reconfigure(|config| config.straggler_wait = wait);
            }
            "common-straggler" => {
                let waited = Duration::from_millis(line.number("waited").expect("waited=MS"));
                let straggler = CommonStraggler { follower: line.broker(2), waited };
                let now = self.now;
                let mut out = Vec::new();
                self.replica(line.broker(1)).hold_straggler(now, straggler, &mut out);
                self.perform(line.broker(1), out);
            }
            "lead" => self.lead(line),
            "produce" => self.produce(line),
            "fetch" => {
                let id = line.broker(1);
                self.fetch(id, None, None, None);
                self.deliver(id);
            }
            "fetch-without-space" => {
                self.fetch(line.broker(1), None, None, None);
                self.disk.fail_next(SimOp::Write, SimFault::NoSpace);
                self.deliver(line.broker(1));
            }
            "send-fetch" => {
                self.fetch(
                    line.broker(1),
                    line.number("to").map(BrokerId),
                    line.number("broker-epoch").map(BrokerEpoch),
                    line.number("stream").map(StreamId),
                );
            }
            "craft" => {
                // Delivers another replica's records as the response to the follower's current fetch.
                let from = BrokerId(line.number("from").expect("from=ID"));
                let position = Offset(line.number("position").expect("position=OFFSET"));
                self.craft(line.broker(1), from, position);
            }
            "deliver" => self.deliver(line.broker(1)),
            "drop" => {
                self.responses.remove(&line.broker(1));
            }
            "reconnect" => {
                self.perform(line.broker(1), vec![minikafka_replication::Effect::FetchStateChanged]);
            }
            "hold-epochs" => self.hold_epochs = true,
            "epochs" => {
                if let Some((id, leader_epoch)) = self.unwritten.pop_front() {
                    self.epochs_written(id, leader_epoch);
                }
            }
            "isr" => self.isr(line),
            "tick" => self.tick(line),
            "run" => self.run_timers(line),
            "eligible" => {
                let eligible = line.word(2) == "yes";
                self.brokers.get_mut(&line.broker(1)).expect("known").eligible = eligible;
                self.resend_metadata();
            }
            "restart" => self.restart(line),
            "select" => {
                let rack = line.brokers("rack").expect("rack=IDS");
                let position = Offset(line.number("from").unwrap_or(0));
                let replica = self.replica(line.broker(1));
                let selected = replica.preferred_read_replica(position, |id| rack.contains(&id));
                self.print(selected.map_or("no redirect".to_owned(), |id| format!("read from {id}")));
            }
            "consume" => self.consume(line),
            "park" => {
                let ticket = self.ticket(format!("a consumer of {}", line.word(1)));
                let position = Offset(line.number("from").unwrap_or(0));
                let parked = self.replica(line.broker(1)).park(ticket, position);
                self.print(if parked { "parked" } else { "not parked: look again" });
            }
            "offsets" => self.offsets(line),
            "epoch-end" => self.epoch_end(line),
            "log-start" => {
                let mut out = Vec::new();
                let to = Offset(line.number("to").expect("to=OFFSET"));
                let done = self.replica(line.broker(1)).delete_records(Some(to), &mut out);
                self.print(format!("delete: {done:?}"));
                self.perform(line.broker(1), out);
            }
            "flush-messages" => {
                self.replica(line.broker(1)).with_log(&mut Vec::new(), |log, _| {
                    log.set_config(LogConfig {
                        flush_messages: line.number("every"),
                        ..log.config().clone()
                    });
                    Ok(())
                });
            }
            "begin-sync" => {
                self.sync = self.replica(line.broker(1)).log().and_then(|log| log.sync_plan(SyncUpto::End));
                if self.sync.is_none() {
                    self.print("nothing to sync");
                }
            }
            "end-sync" => {
                let plan = self.sync.take().expect("a sync");
                let now = self.now;
                let mut out = Vec::new();
                let replica = self.replica(line.broker(1));
                replica.with_log(&mut out, |log, _| plan.run().map(|synced| log.synced(synced)));
                replica.log_synced(now, &mut out);
                self.perform(line.broker(1), out);
            }
            "fail-log" => {
                let mut out = Vec::new();
                self.replica(line.broker(1)).fail(
                    "input/output error".to_owned(),
                    Reach::Directory,
                    &mut out,
                );
                self.perform(line.broker(1), out);
            }
            "older-copy" => self.replica(line.broker(1)).mark_older_copy(),
            "damage" => self.damage(line),
            "accept-log-end" => self.accept_log_end(line.broker(1)),
            "set-aside" => self.set_aside(line),
            "compact" => self.compact(line.broker(1)),
            "show" => self.show(),
            "progress" => {
                for (id, progress) in self.replica(line.broker(1)).status().followers {
                    self.print(format!("{id} has acknowledged {:?}", progress.acknowledged.map(|it| it.0)));
                }
            }
            "log" => self.show_log(line.broker(1)),
            other => panic!("there is no command '{other}'"),
        }
    }

    /// `damage 1 shortened|outdated`.
    fn damage(&mut self, line: &Line<'_>) {
        let severity = match line.word(2) {
            "shortened" => Severity::Shortened,
            "outdated" => Severity::Outdated,
            other => panic!("damage {other}"),
        };
        let mut out = Vec::new();
        self.replica(line.broker(1)).mark_damaged(line.word(2).to_owned(), severity, &mut out);
        self.perform(line.broker(1), out);
    }

    fn accept_log_end(&mut self, id: BrokerId) {
        let mut out = Vec::new();
        self.replica(id).accept_log_end(&mut out);
        self.perform(id, out);
    }

    /// `set-aside 2 epoch=3 end=10`: the end of the old log of a replica under repair.
    fn set_aside(&mut self, line: &Line<'_>) {
        let end = line.number("epoch").map(LeaderEpoch).zip(line.number("end").map(Offset));
        self.replica(line.broker(1)).report_set_aside(end);
    }

    /// Rolls a replica's log and runs a compaction round.
    fn compact(&mut self, id: BrokerId) {
        let now = self.at().wall;
        let config =
            CompactionConfig { min_dirty_ratio: 0.0, delete_retention_ms: 0, min_lag_ms: 0, max_lag_ms: 1 };
        let done = self.replica(id).with_log(&mut Vec::new(), |log, high_watermark| {
            log.set_config(LogConfig { compact: true, ..log.config().clone() });
            log.roll_now(now)?;
            log.sync()?;
            let backlog = log.compaction_candidate(config, high_watermark, now).assess().expect("readable");
            let mut round = log.start_round(backlog, 4096, 0);
            while !log.advance_round(&mut round).expect("a step") {
                round.work(4096).expect("a step");
            }
            Ok(())
        });
        done.expect("online");
    }

    fn reconfigure(&mut self, change: impl FnOnce(&mut ReplicaConfig)) {
        change(&mut self.config);
        self.resend_metadata();
    }

    /// `lead 1 epoch=1 pe=1 isr=1,2,3 [to=1,2]`; `lead none ...`.
    fn lead(&mut self, line: &Line<'_>) {
        let leader = (line.word(1) != "none").then(|| line.broker(1));
        let all: Vec<BrokerId> = self.replicas.keys().copied().collect();
        let isr: BTreeSet<BrokerId> = line.brokers("isr").expect("isr=IDS").into_iter().collect();
        let epoch = line.number("epoch").expect("epoch=N");
        let replicas = line.brokers("replicas").unwrap_or_else(|| all.clone());
        let mut metadata = metadata(leader, epoch, line.number("pe").unwrap_or(epoch), isr, replicas);
        metadata.needed_by_reassignment = line.brokers("moving-to").into_iter().flatten().collect();
        self.metadata(&metadata, &line.brokers("to").unwrap_or(all));
    }

    /// `produce 1 word [acks=all|1] [require=2] [pid=5 pepoch=0 seq=3] [wait=1000]`.
    fn produce(&mut self, line: &Line<'_>) {
        let id = line.broker(1);
        let acks = match line.named.get("acks").copied() {
            None | Some("all") => Acks::All,
            Some("1") => Acks::Leader,
            Some(other) => panic!("acks={other}"),
        };
        let from = line.number("pid").map(|pid| ProducerStamp {
            id: ProducerId(pid),
            epoch: ProducerEpoch(line.number("pepoch").unwrap_or(0)),
            sequence: Sequence(line.number("seq").unwrap_or(0)),
        });
        let ticket = self.ticket(line.word(2).to_owned());
        let now = self.at();
        let deadline = now.mono.after(Duration::from_millis(line.number("wait").unwrap_or(30_000)));
        let batch = Ok(batch(line.word(2), from, now.wall.0));
        let mut out = Vec::new();
        let required_isr = line.number("require").unwrap_or(0);
        let produce = Produce { batch, acks, required_isr, ticket, deadline };
        let mut writes = vec![ClientWrite { produce, guard: None, is_early: false }];
        let Some(produced) = self.replica(id).produce(now, &mut writes, &mut out).pop() else {
            self.tickets.remove(&ticket);
            return self.print("held");
        };
        let produced = produced.expect("no transaction is involved");
        if !matches!(produced, Produced::Waiting(_)) {
            self.tickets.remove(&ticket);
        }
        self.print(match produced {
            Produced::Done(written) if written.duplicate => {
                format!("done: was at {} already", written.base_offset)
            }
            Produced::Done(written) => format!("done at {}", written.base_offset),
            Produced::Waiting(written) => format!("waits at {}", written.base_offset),
            Produced::Refused(ProduceRefusal::NotServed(refused)) => format!("refused: {}", refused.code()),
            Produced::TooFewCopies(written) => format!("too few copies of {}", written.base_offset),
            Produced::Refused(ProduceRefusal::NotEnoughReplicas(few)) => {
                format!("refused: NOT_ENOUGH_REPLICAS. {few}")
            }
            Produced::Refused(ProduceRefusal::Producer { refusal, .. }) => {
                format!("refused: {}", refusal.code())
            }
            Produced::Refused(other) => format!("refused: {other:?}"),
        });
        self.perform(id, out);
    }

    /// `isr accept pe=2`, `isr already`, `isr not-applied|await|again`, `isr drop`.
    fn isr(&mut self, line: &Line<'_>) {
        let accepted = |pe: i32| {
            move |proposal: &minikafka_replication::IsrProposal| IsrResponse::Accepted {
                isr: proposal.isr.keys().copied().collect(),
                leader_epoch: proposal.leader_epoch,
                partition_epoch: minikafka_model::PartitionEpoch(pe),
                is_below_min_isr: false,
            }
        };
        match line.word(1) {
            "accept" => self.respond_to_proposal(accepted(line.number("pe").expect("pe=N"))),
            "not-applied" => self.respond_to_proposal(|_| IsrResponse::NotApplied),
            "await" => self.respond_to_proposal(|_| IsrResponse::AwaitMetadata),
            "again" => self.respond_to_proposal(|_| IsrResponse::TryAgain),
            other => panic!("isr {other}"),
        }
    }

    /// `tick 1 500`: time passes by so many milliseconds, then broker 1 is given a tick.
    fn tick(&mut self, line: &Line<'_>) {
        self.now = self.now.after(Duration::from_millis(number(line.word(2))));
        let id = line.broker(1);
        let now = self.now;
        let mut out = Vec::new();
        self.replica(id).tick(now, &mut out);
        self.perform(id, out);
    }

    /// `run 1 500`: as `tick`, but broker 1 is awake all the time and gets each tick when it is due.
    fn run_timers(&mut self, line: &Line<'_>) {
        let id = line.broker(1);
        let end = self.now.after(Duration::from_millis(number(line.word(2))));
        while let Some(due) = self.replica(id).next_wake().filter(|due| *due <= end) {
            let now = self.now.max(due);
            let mut out = Vec::new();
            self.now = now;
            self.replica(id).tick(now, &mut out);
            self.perform(id, out);
        }
        self.now = end;
    }

    /// `restart 2 epoch=200`: restarts and registers the broker, on an empty disk with `wiped=yes`.
    fn restart(&mut self, line: &Line<'_>) {
        let id = line.broker(1);
        self.brokers.get_mut(&id).expect("known").epoch = BrokerEpoch(line.number("epoch").expect("epoch=N"));
        self.resend_metadata();
        let mut out = Vec::new();
        let replica = self.replicas.remove(&id).expect("known");
        let high_watermark = replica.bounds().map(|bounds| bounds.high_watermark);
        let log = replica.remove(&mut out);
        let wiped = line.named.get("wiped") == Some(&"yes");
        let log = if wiped { None } else { log };
        let high_watermark = if wiped { None } else { high_watermark };
        let log = log.unwrap_or_else(|| self.new_log(id));
        self.partitions.remove(&id);
        self.fetches.remove(&id);
        self.responses.remove(&id);
        let replica = minikafka_replication::Replica::new(
            super::PARTITION,
            id,
            log,
            high_watermark,
            self.config.clone(),
        );
        self.replicas.insert(id, replica.with_group_commit());
    }

    fn consumer_fetch(line: &Line<'_>) -> ConsumerFetch {
        ConsumerFetch {
            leader_epoch: line.number("epoch").map(LeaderEpoch),
            position: Offset(line.number("from").unwrap_or(0)),
            last_epoch: line.number("last").map(LeaderEpoch),
            follower_may_serve: line.named.get("version").is_none_or(|version| number::<i32>(version) >= 11),
            limit: ReadLimit { max_bytes: 1 << 20, at_least_one: true },
        }
    }

    fn consume(&mut self, line: &Line<'_>) {
        let response = self
            .replica(line.broker(1))
            .consumer_fetch(&World::consumer_fetch(line), minikafka_replication::Isolation::ReadUncommitted);
        self.print(match response {
            ConsumerFetchResult::Read { plan, bounds } => {
                let records = plan
                    .run(minikafka_replication::Isolation::ReadUncommitted, None)
                    .expect("readable")
                    .0
                    .batches
                    .concat()
                    .into();
                format!("{} (hw {})", transcript(&records).join(" "), bounds.high_watermark)
            }
            ConsumerFetchResult::Empty { bounds } => format!("nothing (hw {})", bounds.high_watermark),
            ConsumerFetchResult::Diverging(divergence, _) => {
                format!("diverging: epoch {} ends at {}", divergence.epoch, divergence.end_offset)
            }
            ConsumerFetchResult::OutOfRange(_) => "OFFSET_OUT_OF_RANGE (1)".to_owned(),
            ConsumerFetchResult::Refused(refused) => format!("refused: {}", refused.code()),
        });
    }

    /// `offsets 1 earliest|latest|max|at:MS [epoch=N]`.
    fn offsets(&mut self, line: &Line<'_>) {
        let spec = match line.word(2) {
            "earliest" => OffsetSpec::Earliest,
            "latest" => OffsetSpec::Latest,
            "max" => OffsetSpec::MaxTimestamp,
            time => OffsetSpec::AtOrAfter(WallMs(number(time.trim_start_matches("at:")))),
        };
        let response = match self.replica(line.broker(1)).list_offsets(
            line.number("epoch").map(LeaderEpoch),
            spec,
            false,
            minikafka_replication::Isolation::ReadUncommitted,
        ) {
            ListOffsetsResult::Lookup(lookup) => lookup.run().expect("readable"),
            response => response,
        };
        self.print(match response {
            ListOffsetsResult::At { offset, timestamp, leader_epoch } => format!(
                "offset {offset}{}{}",
                timestamp.map_or(String::new(), |time| format!(", time {}", time.0)),
                leader_epoch.map_or(String::new(), |epoch| format!(", epoch {epoch}"))
            ),
            ListOffsetsResult::Lookup(_) => unreachable!("a lookup gives an answer"),
            ListOffsetsResult::NotFound => "not found".to_owned(),
            ListOffsetsResult::NotAvailable => "OFFSET_NOT_AVAILABLE (78)".to_owned(),
            ListOffsetsResult::Refused(refused) => format!("refused: {}", refused.code()),
        });
    }

    fn epoch_end(&mut self, line: &Line<'_>) {
        let asked = LeaderEpoch(line.number("of").expect("of=EPOCH"));
        let response =
            self.replica(line.broker(1)).end_of_epoch(line.number("epoch").map(LeaderEpoch), asked);
        self.print(match response {
            EpochEndResult::Found(end) => format!("epoch {} ends at {}", end.epoch, end.end_offset),
            EpochEndResult::Unknown => "unknown".to_owned(),
            EpochEndResult::Refused(refused) => format!("refused: {}", refused.code()),
        });
    }

    /// The whole log of one replica, with the epochs it is written in.
    fn show_log(&mut self, id: BrokerId) {
        let start = self.replica(id).log().expect("online").start_offset();
        let records = self.read(id, start).unwrap_or_default();
        let log = self.replica(id).log().expect("online");
        let epochs: Vec<String> =
            log.epochs().entries().iter().map(|entry| format!("{}@{}", entry.epoch, entry.start)).collect();
        self.print(format!("{} | epochs {}", transcript(&records).join(" "), epochs.join(" ")));
    }
}
