//! Detects a start on an *outdated* directory: a copy of the log directory that was made before the broker's
//! last run. This applies only if the controllers cannot tell (`displaced.rs`), because the cluster is not
//! finalized or the last run has not stored its incarnation. Trusting such a copy would lose data:
//!
//! 1. Broker 3 stops with 100 records. Its directory is copied to a larger disk, and it goes on there to 300.
//! 2. All nodes crash. Broker 3 was the last leader, and returns on the old disk.
//! 3. It is elected, and both intact followers truncate from 300 to 100.
//!
//! A copy has the directory id of its original, so the broker compares broker epochs. The directory stores the epoch
//! of the last run that used it (`history_file.rs`), and the metadata shows which registration the new one replaces.
//! If the directory has epoch 10, but the new registration replaces epoch 20, then the run with epoch 20 happened
//! elsewhere.
//!
//! The epochs also differ if the last start was interrupted after it had registered, but before it had stored
//! its epoch. So the broker never refuses to start. Instead, a leader waits a few seconds for its followers
//! to report their log ends, and yields to one that has more.
//!
//! A copy that was made during the broker's last run has the current broker epoch. It is noticed only if it
//! is put beside that run's clean shutdown marker, which then does not match its recovery points.

use minikafka_metadata::Delta;
use minikafka_model::{BrokerEpoch, seeded_bug};

use super::{LogManager, lock};
use crate::config::SeededBug;
use crate::metadata::RegisteredImage;

/// A registration of this broker's id.
#[derive(Debug, Clone, Copy)]
pub(super) struct Registration {
    epoch: BrokerEpoch,
    /// The epoch of the registration that this one has replaced. `None` if there was none, or if it is
    /// unknown because this one came from a snapshot.
    replaced: Option<BrokerEpoch>,
}

impl<H: Clone> LogManager<H> {
    /// Follows the registrations of this broker's id in the metadata that is replayed at start-up.
    pub(super) fn replay_registration(&self, delta: &Delta) {
        let Some(change) = delta.brokers.get(&self.config.broker) else { return };
        let Some(after) = &change.after else { return };

        let replaced = change.before.as_ref().map(|before| before.epoch);
        if replaced != Some(after.epoch) {
            *lock(&self.last_registration) = Some(Registration { epoch: after.epoch, replaced });
        }
    }

    /// Returns the broker epoch of the last run on this directory, if the broker may have run elsewhere
    /// since. Returns `None` if this process's registration directly follows that run, or if there is nothing
    /// to compare.
    pub(super) fn outdated_since(&self, image: &RegisteredImage) -> Option<BrokerEpoch> {
        seeded_bug!(self.config, OutdatedDirectoryTrusted => return None);
        // This check would hide the following seeded bugs, which break other checks for an older copy.
        seeded_bug!(self.config, MarkerWithoutChecksum => return None);
        seeded_bug!(self.config, StaleMarkerForgotten => return None);
        seeded_bug!(self.config, UnfencedBeforeMarkIsSaved => return None);

        let last_run = self.history()?.used.broker_epoch;
        let registration = (*lock(&self.last_registration))?;

        let follows_last_run =
            registration.epoch == image.broker_epoch() && registration.replaced == Some(last_run);
        if follows_last_run { None } else { Some(last_run) }
    }
}
