//! Cordons the brokers of a drain, and lifts those cordons again if the drain is refused.
//!
//! A cordoned broker gets no new replicas. A drain checks that enough brokers remain before it cordons any,
//! but it can still be refused afterwards: two concurrent drains can both pass the check, and then find that
//! the other has cordoned the brokers that they need.

use minikafka_client::{ConfigChange, ConfigResource};
use minikafka_command::reassignment::join;
use minikafka_command::{Kind, Outcome, errln};
use minikafka_model::BrokerId;
use minikafka_model::config::keys;

use super::mover::Mover;
use super::snapshot::{Snapshot, is_cordoned};
use crate::commands::versions;

impl Mover<'_> {
    /// Cordons the drained brokers, and runs `work`. If `work` is refused before anything has moved, the
    /// cordons that this call has added are lifted. Otherwise they stay.
    pub(super) async fn with_cordons<T>(
        &self,
        snapshot: &Snapshot,
        work: impl Future<Output = Outcome<T>>,
    ) -> Outcome<T> {
        let mut added = Vec::new();
        for id in snapshot.brokers.keys().copied().filter(|id| self.goal.drains(*id)) {
            if self.is_cordoned(snapshot, id).await == Some(false) {
                added.push(id);
            }
            self.admin.cordon_broker(id).await?;
        }

        let failure = match work.await {
            Ok(done) => return Ok(done),
            Err(failure) => failure,
        };
        let must_undo = failure.kind() == Kind::Refused && !self.has_moved.get();
        let mut still_cordoned = Vec::new();
        for id in added {
            if !must_undo || self.lift_cordon(snapshot, id).await.is_err() {
                still_cordoned.push(id);
            }
        }
        if !still_cordoned.is_empty() {
            errln!(
                "warning: broker {} stays cordoned; `minikafka configs unset --broker ID cordoned.log.dirs` lifts that",
                join(still_cordoned)
            );
        }
        Err(failure)
    }

    /// Returns a broker to the uncordoned state that it had before the drain.
    async fn lift_cordon(&self, snapshot: &Snapshot, id: BrokerId) -> Outcome {
        self.admin.uncordon_broker(id).await?;
        if self.is_cordoned(snapshot, id).await == Some(true) {
            // The broker is still cordoned, so its properties file sets a cordon. Before the drain, an empty
            // dynamic value must have overridden that. Restore the empty value.
            let empty = [(keys::CORDONED_LOG_DIRS.name().to_owned(), ConfigChange::Set(String::new()))];
            self.admin.alter_configs(&ConfigResource::Broker(id), &empty, false).await?;
        }
        Ok(())
    }

    /// Whether a broker is cordoned, or `None` if that cannot be found out. Only the broker itself can
    /// describe its configs. If it is down, this uses the other brokers' `versions` query instead.
    async fn is_cordoned(&self, snapshot: &Snapshot, id: BrokerId) -> Option<bool> {
        if snapshot.running.contains(&id) {
            return is_cordoned(self.admin, id).await.ok();
        }
        let cluster = self.admin.describe_cluster().await.ok()?;
        Some(versions(&self.options.connection, &cluster).await?.cordoned.contains(&id.0))
    }
}
