//! What a broker reports to `explain`.

use minikafka_model::{Mono, TopicPartition};
use minikafka_replication::{Progress, RoleName, fetches_to_log_end};
use minikafka_report::{
    BrokerDiagnostics, FollowerDiagnostics, IsrChange, Limits, PartitionDiagnostics, ReplicaDiagnostics, Role,
};

use super::{Broker, Hosted};

impl Broker {
    pub(crate) fn diagnostics(
        &self,
        at: TopicPartition,
        partition: Option<PartitionDiagnostics>,
    ) -> BrokerDiagnostics {
        BrokerDiagnostics {
            id: self.id,
            fenced: self.image.broker(self.id).is_none_or(|it| it.fenced),
            is_applying_metadata: false,
            applied_offset: None,
            controller_silence_ms: self.link.last_metadata.map(|at| self.ms_since(at)),
            metadata_offset: self.image.offset(),
            partition,
            replica: self.rt.get(at).map(|it| self.replica_diagnostics(&it)),
            limits: Limits { request: u64::MAX, batch: u64::MAX, segment: u64::MAX },
            recent: Vec::new(),
            shortage: self.rt.logs.describe_shortage(),
            blocked_repairs: Vec::new(),
            failed_writes: Vec::new(),
            throttled_clients: Vec::new(),
            auto_creation: None,
            troubled_partitions: Vec::new(),
            below_min_isr: Vec::new(),
            hung_disk: None,
            refused_topics: std::collections::BTreeMap::new(),
            offline_leaders: std::collections::BTreeMap::new(),
            service: Default::default(),
        }
    }

    fn replica_diagnostics(&self, hosted: &Hosted) -> ReplicaDiagnostics {
        let now = self.cx.now();
        let replica = hosted.replica.borrow();
        let settings = hosted.settings.borrow();
        let status = replica.status();
        let follower = |(id, progress): &(_, Progress)| {
            let (stream, pace) = self.streams.serving(*id, now).unzip();
            let position = progress.acknowledged.or(status.bounds.map(|it| it.high_watermark));
            let fetches =
                replica.log().and_then(|log| fetches_to_log_end(&log.reader(), position?, pace?.max_bytes));
            FollowerDiagnostics {
                id: *id,
                log_end: progress.acknowledged,
                caught_up_ms_ago: progress.caught_up.map(|at| self.ms_since(at)),
                stream,
                pace: pace.unwrap_or_default(),
                reported_ms_ago: progress.asked.map(|at| self.ms_since(at)),
                fetches_behind: fetches.unwrap_or(0),
                joining: status.joining.contains(id),
                straggler_ms: status.straggler_waits.get(id).map(|wait| wait.as_millis() as u64),
                trend: None,
                throttle: None,
                was_held: status.stragglers.contains(id),
                held_for_ms: status.held.get(id).map(|until| until.since(now).as_millis() as u64),
            }
        };
        ReplicaDiagnostics {
            role: match status.role {
                RoleName::Leader => Role::Leader,
                RoleName::Follower => Role::Follower,
                RoleName::Offline => Role::Offline,
            },
            followers: status.followers.iter().map(follower).collect(),
            leader_epoch: status.leader_epoch,
            log_end: status.bounds.map(|it| it.log_end),
            high_watermark: status.bounds.map(|it| it.high_watermark),
            offline_because: status.offline_reason,
            isr: status.isr,
            needed: status.min_isr.unwrap_or(0),
            configured: settings.replica.min_insync_replicas,
            isr_change: status
                .isr_change
                .map(|(wanted, at)| IsrChange { wanted, waits_ms: self.ms_since(at) }),
            lag_limit_ms: settings.replica.lag_time_max.as_millis() as u64,
            isr_check_in_ms: status.next_isr_check.map(|at| at.since(now).as_millis() as u64),
            producer_refused: None,
            fetching: status.leader.and_then(|leader| self.streams.fetching(leader, now)),
        }
    }

    fn ms_since(&self, at: Mono) -> u64 {
        self.cx.now().since(at).as_millis() as u64
    }
}
