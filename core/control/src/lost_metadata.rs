//! Keeps controllers that were restored from an older copy from using a producer id or an epoch twice.
//!
//! Restored controllers cannot see that metadata is missing. So each broker reports the highest ids and
//! epochs that it remembers when it registers, and the controller skips past them. Without that:
//!
//! 1. A producer gets the id 1000 and writes sequence 0. The controllers are restored to an earlier time.
//! 2. Another producer gets the id 1000. The leader acknowledges its first batch as a retry, and drops it.
//!
//! Reusing a leader epoch is as harmful. Followers detect divergence by comparing epochs, so two different
//! logs would look alike, and the follower would not truncate its own.

use minikafka_metadata::{
    BrokerHistory, MetadataLoss, PartitionChange, PartitionState, Record, SKIPPED_EPOCHS,
    SKIPPED_PRODUCER_IDS, UsedIds,
};
use minikafka_model::{BrokerId, ErrorCode, Founding, ProducerId};

use crate::command::{Command, RegisterBroker};
use crate::control::{Control, Decision};
use crate::draft::{DecisionContext, Draft};
use crate::response::{Background, Refusal, Response};

/// Caps the epoch that a broker reports, so that later elections do not overflow it.
const MAX_EPOCH: i32 = i32::MAX / 2;

impl Control {
    /// Returns a no-op entry if `command` is a registration that would get a broker epoch from the lost
    /// metadata. A broker epoch is the offset of its registration, so the log must first grow past the lost
    /// offsets. The caller repeats this until it returns `None`.
    pub fn skip_broker_epoch(&mut self, at: &DecisionContext, command: &Command) -> Option<Decision> {
        let Command::RegisterBroker(RegisterBroker { history: Some(history), .. }) = command else {
            return None;
        };
        let operator_accepted_loss = history.loss == MetadataLoss::Accepted;
        let epoch_is_unused = at.next.offset > history.used.applied.offset;
        if !operator_accepted_loss || epoch_is_unused {
            return None;
        }

        let active = self.active.as_mut()?;
        let mut draft = active.draft(&self.config, at);
        draft.put(Record::NoOp);
        Some(active.finish(at, draft, Response::Background(Background::BrokerEpochSkipped)))
    }
}

impl Draft<'_> {
    /// Checks whether a registering broker has seen metadata that the controllers lack. If so, this skips the
    /// producer ids and epochs that it has seen in use, and refuses it unless the operator accepts the loss.
    ///
    /// The ids and epochs are skipped even if the broker is refused, because other brokers, which saw nothing
    /// of the lost metadata, may be serving.
    pub(crate) fn check_history(&mut self, request: &RegisterBroker) -> Result<(), Refusal> {
        let Some(BrokerHistory { used, loss }) = request.history else { return Ok(()) };
        let known = self.image.broker(request.broker);
        let is_retry = known.is_some_and(|known| known.incarnation == request.incarnation);
        // The broker has had a later registration than the one that the controllers know. Unlike a comparison
        // of log entries, this shows a loss even after a snapshot has replaced the broker's last entry.
        let lacks_registration = known.is_some_and(|known| known.epoch < used.broker_epoch);
        // Controllers that all start with empty directories create the cluster a second time. The new cluster
        // has the same cluster id, but another *founding* (its time of creation and a random id).
        let is_other_founding = Founding::check(self.image.founding(), used.founding).is_err();
        // Any `loss` but `Unknown` means that the loss was found before this check: by the broker, or by the
        // controller's event queue, which compares the broker's last entry with the log.
        let is_metadata_lost = loss != MetadataLoss::Unknown || lacks_registration || is_other_founding;
        if is_retry || !is_metadata_lost {
            return Ok(());
        }

        self.skip_producer_ids(request.broker, &used);
        self.skip_partition_epochs(&used);
        if loss == MetadataLoss::Accepted {
            return Ok(());
        }

        let text = format!(
            "broker {} has applied metadata up to offset {}, and the controllers have lost some of it",
            request.broker, used.applied.offset
        );
        Err(Refusal::new(ErrorCode::OffsetOutOfRange, text))
    }

    /// Moves the next producer id far beyond those that the broker has seen, unless it is there already.
    ///
    /// A record is written even if nothing changes, so that the response is sent only after a commit. This
    /// matters on a deposed controller, which may also lack entries that the broker has seen. That controller
    /// cannot commit, so it never sends the false report of a loss, which would make the broker exit.
    fn skip_producer_ids(&mut self, broker: BrokerId, used: &UsedIds) {
        let unused = ProducerId(used.next_producer_id.0.saturating_add(SKIPPED_PRODUCER_IDS));
        let next = unused.max(self.image.next_producer_id());
        self.put(Record::ProducerIds { broker, epoch: used.broker_epoch, next });
    }

    /// Raises leader epochs well above any that the broker has seen, and partition epochs by as much. The
    /// broker reports its highest partition epoch, which no leader epoch exceeds.
    ///
    /// This covers all partitions, because the brokers that return later may host others.
    fn skip_partition_epochs(&mut self, used: &UsedIds) {
        let target = used.partition_epoch.0.clamp(0, MAX_EPOCH) + SKIPPED_EPOCHS;
        let gap_to_target = |state: &PartitionState| target - state.leader_epoch.0;
        // A partition that is within half the margin of the target is left alone, so that a similar report
        // from the next broker does not raise all epochs again.
        for (at, before) in self.partitions_where(|state| gap_to_target(state) >= SKIPPED_EPOCHS / 2) {
            let step = gap_to_target(&before);
            let mut after = PartitionState::clone(&before);
            after.leader_epoch.0 += step;
            after.partition_epoch.0 += step;
            self.put(Record::PartitionChange(PartitionChange::between(at, &before, &after)));
        }
    }
}
