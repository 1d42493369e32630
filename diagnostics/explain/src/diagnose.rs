//! Predicts the outcome of a write by running the checks of the produce path in order. The first check that
//! finds a problem gives the result, which is called the *verdict*.

use minikafka_model::acl::quoted;
use minikafka_model::{BrokerId, ErrorCode};
use minikafka_report::{
    Acks, Elapsed, Limits, NodeReport, PartitionDiagnostics, PartitionQuery, ReplicaDiagnostics, Role,
};

use crate::addresses::address_cause;
use crate::clients;
use crate::explanation::{Cause, Explanation, Outcome, Source, Verdict};
use crate::view::{ClusterView, names};

/// Topics that only Kafka itself writes to.
const INTERNAL_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];

/// One check of the produce path. It returns `None` if it finds no obstacle.
type Check = fn(&ClusterView<'_>) -> Option<Verdict>;

/// The checks that apply to every writer, including a coordinator, in the order of the produce path.
const CHECKS: [Check; 10] = [
    |view| view.no_leader(),
    |view| view.deposed_leader(),
    |view| view.leader_fenced(),
    |view| view.leader_silent(),
    |view| view.leader_hung(),
    |view| view.leader_not_serving(),
    |view| view.isr_too_small(),
    |view| view.batch_refused(),
    |view| view.delayed(),
    |view| view.about_to_be_fenced(),
];

/// Predicts the outcome of a write from the state that the nodes reported.
pub fn diagnose(query: &PartitionQuery, reports: &[NodeReport]) -> Explanation {
    let view = ClusterView::of(query, reports);
    view.explain(view.verdict())
}

impl ClusterView<'_> {
    /// Predicts the outcome of a producer's write, in three steps:
    ///
    /// - The refusals that a coordinator's internal write never meets, such as a request that is too large.
    /// - [`CHECKS`], which apply to every writer.
    /// - If the write would succeed: the rejected or throttled writes of real clients, which may be what the
    ///   user is asking about.
    pub(crate) fn verdict(&self) -> Verdict {
        self.clients_refused()
            .or_else(|| self.request_too_large())
            .or_else(|| self.topic_refused())
            .or_else(|| self.missing_or_internal_topic())
            .or_else(|| self.obstacle())
            .or_else(|| self.failed_writes())
            .or_else(|| self.throttled())
            .unwrap_or_else(|| self.success_verdict())
    }

    /// Completes a verdict with the details, the clients' error messages and the commands that show more.
    pub(crate) fn explain(&self, verdict: Verdict) -> Explanation {
        let is_missing =
            verdict.cause == Cause::Unknown && verdict.code == Some(ErrorCode::UnknownTopicOrPartition);
        let clients = if is_missing {
            clients::print_missing(&self.query.topic, self.query.partition)
        } else {
            clients::print(verdict.outcome, verdict.code)
        };
        Explanation {
            cause: verdict.cause,
            outcome: verdict.outcome,
            code: verdict.code.map(ErrorCode::code),
            error: verdict.code.map(ErrorCode::name),
            text: verdict.text,
            details: self.details(),
            clients,
            commands: self.commands(),
            sources: self.reports.iter().map(Source::of).collect(),
        }
    }

    /// Returns the first reason why an append to the partition fails or waits.
    pub(crate) fn obstacle(&self) -> Option<Verdict> {
        CHECKS.iter().find_map(|check| check(self))
    }

    /// The size limits of the leader or, if it has not reported, of any broker that has.
    fn limits(&self) -> Option<Limits> {
        let leader = self.designated_leader().map(|(broker, _)| broker);
        leader.or_else(|| self.brokers.values().next().copied()).map(|broker| broker.limits)
    }

    /// Detects a request above `socket.request.max.bytes`. The broker checks the request size before it
    /// parses the request.
    fn request_too_large(&self) -> Option<Verdict> {
        let size = self.query.size?;
        let limit = self.limits()?.request;
        (size > limit).then(|| {
            Verdict::unanswered(
                Cause::TooLarge,
                Outcome::ConnectionClosed,
                format!(
                    "A request of {size} bytes exceeds socket.request.max.bytes={limit}: the broker closes \
                 the connection without a response."
                ),
            )
        })
    }

    fn missing_or_internal_topic(&self) -> Option<Verdict> {
        let is_internal = INTERNAL_TOPICS.contains(&self.query.topic.as_str());
        let auto_creation = self.brokers.values().find_map(|broker| broker.auto_creation);
        if let Some(topic) = auto_creation
            && self.partition.is_none()
            && !is_internal
            && self.has_quorum()
        {
            let text = format!(
                "Topic {} does not exist. A producer's first write creates it (auto.create.topics.enable=true), \
                 with num.partitions={} and default.replication.factor={}.",
                self.query.topic, topic.partitions, topic.replication_factor
            );
            return Some(Verdict::accepted(Cause::Unknown, None, text));
        }

        if self.brokers.is_empty() && self.controllers.is_empty() {
            let text = "No node responded, so the state of the partition is unknown.".to_owned();
            return Some(Verdict::unanswered(Cause::Unknown, Outcome::Unknown, text));
        }

        if self.partition.is_none() {
            // Every topic has partition 0.
            let text = if self.query.partition == 0 && auto_creation.is_none() && !is_internal {
                format!(
                    "Topic {} does not exist, and a write does not create it (see auto.create.topics.enable). \
                     Producers wait for its metadata, and then time out.",
                    self.query.topic
                )
            } else {
                format!("Partition {} does not exist.", self.label())
            };
            return Some(Verdict::refused(Cause::Unknown, ErrorCode::UnknownTopicOrPartition, text));
        }

        is_internal.then(|| {
            let text = format!("{} is an internal topic: producers may not write to it.", self.query.topic);
            Verdict::refused(Cause::InternalTopic, ErrorCode::InvalidTopicException, text)
        })
    }

    /// Detects a partition without a leader, and says which broker it waits for.
    fn no_leader(&self) -> Option<Verdict> {
        let partition = self.partition.filter(|partition| partition.leader.is_none())?;
        // The replicas that hold every committed record, and so can win a clean election.
        let clean = if partition.elr.is_empty() { &partition.isr } else { &partition.elr };
        let mut text = format!("{} has no leader. ", self.label());
        if clean.is_empty() {
            text += "No replica is known to hold every committed record";
            if let Some(last) = partition.last_known_leader {
                text += &format!("; broker {last} was the last leader and will be elected when it returns");
            }
        } else {
            text += &format!(
                "Broker {} holds every committed record and will be elected when it returns{}",
                Vec::from_iter(clean.iter().map(ToString::to_string)).join(" or "),
                if partition.elr.is_empty() { "" } else { " (it is in the ELR)" }
            );
        }
        text += &format!(". {}", self.describe_unclean(partition, clean));
        for problem in clean.iter().filter_map(|id| self.heartbeat_problem(*id)) {
            text += &format!(" {}", problem.text);
        }
        if !self.has_quorum() {
            text += &format!(" {}", self.no_quorum_sentence("an election needs a majority"));
        }
        let verdict = Verdict::unanswered(Cause::NoLeader, Outcome::Unsent, text);
        Some(Verdict { code: Some(ErrorCode::LeaderNotAvailable), ..verdict })
    }

    /// Describes the data loss that an unclean election would cause. `clean` has the absent replicas that
    /// could be elected without a loss.
    pub(crate) fn describe_unclean(&self, partition: &PartitionDiagnostics, clean: &[BrokerId]) -> String {
        let allow_unclean = true;
        let Some(candidate) = self.successor(partition, clean, allow_unclean) else {
            return "No other replica is reachable and unfenced, so an unclean election is not possible."
                .to_owned();
        };
        let Some(replica) = self.replica_of(candidate) else {
            return format!(
                "An unclean election would choose broker {candidate}, which does not report its log. The records \
                 that it lacks would be lost."
            );
        };

        let end = replica.log_end.map_or(0, |end| end.0);
        let others = partition.replicas.iter().copied().filter(|id| !clean.contains(id));
        let high_watermark =
            others.filter_map(|id| self.replica_of(id)?.high_watermark).max().map_or(0, |mark| mark.0);
        let loss = match high_watermark - end {
            ..=0 => "and they may include acknowledged ones".to_owned(),
            committed => format!("at least {committed} of them committed"),
        };

        let setting = if self.is_unclean_allowed(partition) {
            "enabled, so it happens automatically"
        } else if self.client.is_some_and(|client| !client.knows_settings) {
            "see unclean.leader.election.enable"
        } else {
            "unclean.leader.election.enable=false: only on demand"
        };
        format!(
            "An unclean election ({setting}) would choose broker {candidate}, whose log ends at {end}. All \
             records from that offset on would be lost, {loss}."
        )
    }

    /// Detects a broker that still acts as leader in a stale epoch.
    fn deposed_leader(&self) -> Option<Verdict> {
        let partition = self.partition?;
        let (deposed, replica) = self.brokers.values().find_map(|broker| {
            let replica = broker.replica.as_ref()?;
            let is_replaced =
                Some(broker.id) != partition.leader && replica.leader_epoch < Some(partition.leader_epoch);
            (replica.role == Role::Leader && is_replaced).then_some((broker, replica))
        })?;

        let id = deposed.id;
        let epoch = replica.leader_epoch.map_or(-1, |epoch| epoch.0);
        let silence = deposed
            .controller_silence_ms
            .map_or_else(String::new, |ms| format!(" and has had no controller contact for {}", Elapsed(ms)));
        let leader = names(partition.leader.as_slice());
        let text = format!(
            "Broker {id} believes it leads {} in leader epoch {epoch}{silence}, but broker {leader} leads \
             in epoch {}. Writes still sent to broker {id} fail with REQUEST_TIMED_OUT under \
             acks=all and are lost under acks=1. Other brokers send clients to broker {leader}.",
            self.label(),
            partition.leader_epoch,
        );
        Some(Verdict::times_out(Cause::LeaderDeposed, text))
    }

    fn leader_fenced(&self) -> Option<Verdict> {
        let leader = self.partition?.leader?;
        if !self.liveness(leader)?.fenced {
            return None;
        }
        let text = format!(
            "Broker {leader} leads {} but is fenced. A new leader is about to be elected.",
            self.label()
        );
        Some(Verdict::refused(Cause::LeaderDeposed, ErrorCode::NotLeaderOrFollower, text))
    }

    /// Detects a leader that has not responded, and says what the controller will do about it.
    fn leader_silent(&self) -> Option<Verdict> {
        let leader = self.partition?.leader?;
        if self.brokers.contains_key(&leader) {
            return None;
        }
        if let Some(fault) = self.address_fault(leader, leader) {
            let text =
                format!("Broker {leader} leads {} but cannot be reached: {}.", self.label(), fault.text);
            if self.is_only_unreachable(leader) {
                return Some(self.unreachable_leader_verdict(&text));
            }
            return Some(Verdict::unanswered(address_cause(fault), Outcome::Unsent, text));
        }

        let partition = self.partition?;
        let next = self.after_fencing(partition, leader);
        let next = match (self.has_quorum(), self.liveness(leader).and_then(|it| it.session_left_ms)) {
            (false, _) => format!("No other leader can be elected: {}.", self.no_quorum_clause()),
            _ if partition.replicas.len() == 1 => {
                "The partition has no other replica and is unavailable until it returns.".to_owned()
            }
            (true, Some(left)) => {
                format!("Its session expires in {}. It will then be fenced, and {next}.", Elapsed(left))
            }
            (true, None) => format!("It is about to be fenced, and {next}."),
        };
        let text = format!(
            "Broker {leader} leads {} but is not responding: it is down, paused or unreachable. {next}",
            self.label()
        );
        Some(Verdict::unanswered(Cause::LeaderSilent, Outcome::Unsent, text))
    }

    /// Returns the verdict for a running leader that no node can reach. Clients may still reach the leader,
    /// but it has sent no report, so the write is judged from the metadata alone.
    fn unreachable_leader_verdict(&self, text: &str) -> Verdict {
        let in_sync = self.partition.map_or(0, |partition| partition.isr.len());
        let needed = self.min_isr();
        if self.query.acks == Acks::All && in_sync < needed {
            let text = format!("{text} Its ISR has {in_sync} of the {needed} replicas that acks=all needs.");
            return Verdict::refused(Cause::IsrTooSmall, ErrorCode::NotEnoughReplicas, text);
        }
        let text = format!("{text} It is running, so ask it what happens to a write.");
        Verdict::unanswered(Cause::LinkCut, Outcome::Unknown, text)
    }

    /// Detects a leader that responds, but lacks disk space, has an offline log, or does not act as leader
    /// yet.
    fn leader_not_serving(&self) -> Option<Verdict> {
        let leader = self.partition?.leader?;
        let broker = self.brokers.get(&leader)?;

        match &broker.replica {
            Some(ReplicaDiagnostics { role: Role::Leader, offline_because, .. }) => {
                self.leader_out_of_space(leader, offline_because.as_deref())
            }
            Some(ReplicaDiagnostics { role: Role::Offline, offline_because, .. }) => {
                let reason = offline_because.as_deref().unwrap_or("no reason was recorded");
                let text =
                    format!("Broker {leader} leads {}, but its log is offline: {reason}", self.label());
                Some(Verdict::refused(Cause::ReplicaOffline, ErrorCode::KafkaStorageError, text))
            }
            _ if self.stale_metadata_ms(leader).is_some() => {
                let code = match broker.partition {
                    Some(_) => ErrorCode::NotLeaderOrFollower,
                    None => ErrorCode::UnknownTopicOrPartition,
                };
                let problem = self.metadata_problem(leader)?;
                let text = format!("{} It does not know that it leads {}.", problem.text, self.label());
                Some(Verdict::refused(Cause::MetadataStale, code, text))
            }
            _ => {
                let text = format!(
                    "Broker {leader} was just elected leader of {} and has not applied the change yet.",
                    self.label()
                );
                Some(Verdict::refused(Cause::LeaderDeposed, ErrorCode::NotLeaderOrFollower, text))
            }
        }
    }

    /// Detects a leader that lacks disk space or file descriptors. `write_error` is why its last write
    /// failed, if it did.
    fn leader_out_of_space(&self, leader: BrokerId, write_error: Option<&str>) -> Option<Verdict> {
        let (cause, why) = match (self.shortage(leader), write_error) {
            (None, None) => return None,
            (Some(shortage), None) => (Cause::DiskFull, shortage.to_owned()),
            (None, Some(error)) => {
                (Cause::ReplicaOffline, format!("its disk had no space for the last write: {error}"))
            }
            (Some(shortage), Some(error)) => {
                (Cause::ReplicaOffline, format!("{shortage} and it had no space for the last write: {error}"))
            }
        };

        let text = format!(
            "Broker {leader} leads {}, but {why}. A smaller write may fit. Leadership moves once an \
             in-sync replica has space; see docs/operating/full-disk.md.",
            self.label()
        );
        Some(Verdict::refused(cause, ErrorCode::KafkaStorageError, text))
    }

    fn isr_too_small(&self) -> Option<Verdict> {
        let leader = self.leader()?;
        if self.query.acks != Acks::All || leader.isr.len() >= leader.needed {
            return None;
        }

        let missing: Vec<String> = leader
            .followers
            .iter()
            .filter(|follower| !leader.isr.contains(&follower.id))
            .map(|follower| format!("broker {} {}", follower.id, self.out_of_sync(leader, follower).1))
            .collect();
        let others = if missing.is_empty() {
            "It has no other replica".to_owned()
        } else {
            format!("Out of sync: {}", missing.join("; "))
        };

        let plural = if leader.isr.len() == 1 { "" } else { "s" };
        let needed = match leader.configured {
            0 => "more (min.insync.replicas)".to_owned(),
            configured => format!("{} (min.insync.replicas={configured})", leader.needed),
        };
        let mut text = format!(
            "{} has {} in-sync replica{plural} (broker{plural} {}), but acks=all needs {needed}. {others}.",
            self.label(),
            leader.isr.len(),
            names(&leader.isr)
        );
        if !self.has_quorum() {
            text += &format!(" {}", self.no_quorum_sentence("the ISR cannot expand without a majority"));
        }
        Some(Verdict::refused(Cause::IsrTooSmall, ErrorCode::NotEnoughReplicas, text))
    }

    /// Checks the batch size and the producer's epoch and sequence.
    fn batch_refused(&self) -> Option<Verdict> {
        let size = self.query.size.unwrap_or(0);
        let limits = self.limits()?;
        for (limit, code, key) in [
            (limits.batch, ErrorCode::MessageTooLarge, "max.message.bytes"),
            (limits.segment, ErrorCode::RecordListTooLarge, "segment.bytes"),
        ] {
            if size > limit {
                let text = format!("A batch of {size} bytes exceeds {key}={limit}.");
                return Some(Verdict::refused(Cause::TooLarge, code, text));
            }
        }
        let (code, why) = self.leader()?.producer_refused.clone()?;
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        Some(Verdict::refused(Cause::ProducerRefused, code, why))
    }

    /// Detects a replica that the write depends on and that is losing its session.
    fn about_to_be_fenced(&self) -> Option<Verdict> {
        let leader = self.partition?.leader?;
        let replica = self.leader()?;
        let (problem, then) = match self.heartbeat_problem(leader) {
            Some(problem) => (problem, "it loses the leadership"),
            None if self.query.acks == Acks::All => (
                replica.isr.iter().find_map(|id| self.heartbeat_problem(*id))?,
                if replica.isr.len() > replica.needed {
                    "it leaves the ISR"
                } else {
                    "writes fail with NOT_ENOUGH_REPLICAS"
                },
            ),
            None => return None,
        };
        let text = format!("{} A write to {} succeeds now; after that, {then}.", problem.text, self.label());
        Some(Verdict::accepted(problem.cause, None, text))
    }

    /// Reports the latest rejected write of a real client to this partition. The queried write would succeed,
    /// so the reason lies in that client's own batch, such as its size.
    fn failed_writes(&self) -> Option<Verdict> {
        let all = self.brokers.values().flat_map(|broker| &broker.failed_writes);
        let latest = all.filter(|it| it.partition == self.query.partition).min_by_key(|it| it.ms_ago)?;
        let text =
            format!("{latest} Replication is not the cause: another write to {} can succeed.", self.label());
        Some(Verdict::accepted(Cause::ClientWritesFail, None, text))
    }

    /// Reports a real client that the partition's leader throttles.
    fn throttled(&self) -> Option<Verdict> {
        let all = &self.designated_leader()?.0.throttled_clients;
        let client = all.iter().min_by_key(|it| it.throttling.ms_ago)?;
        let text = format!(
            "Client {:?} {}. Another client's write to {} succeeds.",
            client.client_id,
            client.throttling,
            self.label()
        );
        Some(Verdict::accepted(Cause::ClientThrottled, None, text))
    }

    /// The verdict when no check has found an obstacle. It still mentions failing replicas or a lost quorum.
    pub(crate) fn success_verdict(&self) -> Verdict {
        // `configured` is 0 if `min.insync.replicas` is unknown. An ISR that is larger than the list of
        // followers contains all of them and the leader.
        let reason = match (self.query.acks, self.leader()) {
            (Acks::All, Some(leader))
                if leader.configured == 0 && leader.isr.len() > leader.followers.len() =>
            {
                "all replicas are in sync".to_owned()
            }
            (Acks::All, Some(leader)) if leader.configured == 0 => {
                format!("the ISR has size {}", leader.isr.len())
            }
            (Acks::All, Some(leader)) => {
                format!("the ISR has size {} and acks=all needs {}", leader.isr.len(), leader.needed)
            }
            (Acks::All, None) | (Acks::Leader, _) => "only the leader has to write it".to_owned(),
            (Acks::None, _) => "acks=0 does not wait for an acknowledgement".to_owned(),
        };

        let text = format!("A write to {} succeeds: {reason}.", self.label());
        let text = if self.has_quorum() {
            self.replica_problems().iter().fold(text, |text, problem| format!("{text} {}", problem.text))
        } else {
            format!(
                "{text} However, {}: if a replica fails, it cannot be removed from the ISR.",
                self.no_quorum_clause()
            )
        };
        Verdict::accepted(Cause::Nothing, None, text)
    }

    /// The lines below the verdict: the partition's metadata, the leader's offsets and recent events.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut details = Vec::from_iter(self.refusal_warning());
        if let Some(partition) = self.partition {
            details.push(format!(
                "{}: leader {}, leader epoch {}, replicas {}, ISR {}, ELR {}.",
                self.label(),
                partition.leader.map_or_else(|| "none".to_owned(), |id| id.to_string()),
                partition.leader_epoch,
                names(&partition.replicas),
                names(&partition.isr),
                names(&partition.elr)
            ));
        }

        if let Some(leader) = self.leader()
            && let Some(log_end) = leader.log_end
        {
            details.push(format!(
                "The leader's log end offset is {} and its high watermark is {}.",
                log_end.0,
                leader.high_watermark.map_or(-1, |mark| mark.0)
            ));
            if let Some(change) = &leader.isr_change {
                details.push(format!(
                    "The leader has proposed the ISR {} and has waited {} for the controller.",
                    names(&change.wanted),
                    Elapsed(change.waits_ms)
                ));
            }
        }

        let recent = self.brokers.values().flat_map(|broker| broker.recent.iter());
        details.extend(recent.map(ToString::to_string));
        details
    }

    fn commands(&self) -> Vec<String> {
        vec![
            format!("minikafka topic describe {}", quoted(&self.query.topic)),
            "minikafka topic describe --under-min-isr".to_owned(),
            "minikafka quorum status".to_owned(),
        ]
    }
}
