//! Makes the broker exit once a second cluster has taken the place of its controllers.
//!
//! If all controllers start with empty disks, they create a new cluster under the same cluster id. Each such
//! creation is a *founding* with its own identity, and the controllers refuse brokers whose data comes from
//! another founding. This module collects those refusals, and [`ForeignControllers`] decides when they prove
//! that the original controllers are gone.

use std::path::PathBuf;

use minikafka_log_manager::METADATA_CHECKPOINT;
use minikafka_node::{Clock, WarningLimiter};
use minikafka_replication::ForeignControllers;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::settings::BrokerSettings;

/// In each period of the [`WarningLimiter`], up to this many controller addresses get one warning each.
const MAX_LOGGED_REFUSALS: usize = 8;

/// Collects the refusals by controllers of another founding.
#[derive(Debug)]
pub(crate) struct SecondCluster {
    clock: Clock,
    /// The file that the operator deletes to let this broker join the second cluster.
    checkpoint: PathBuf,
    /// The addresses of the controllers that have refused this broker.
    foreign: Mutex<ForeignControllers<String>>,
    warnings: WarningLimiter,
    /// The refusal after which the broker gave up.
    last_refusal: watch::Sender<Option<String>>,
}

impl SecondCluster {
    pub(crate) fn new(clock: Clock, settings: &BrokerSettings) -> SecondCluster {
        SecondCluster {
            clock,
            checkpoint: settings.log_dir.join(METADATA_CHECKPOINT),
            foreign: Mutex::new(ForeignControllers::new(settings.session_timeout)),
            warnings: WarningLimiter::new(MAX_LOGGED_REFUSALS, 1),
            last_refusal: watch::Sender::default(),
        }
    }

    /// Forgets the refusals, because a controller of this broker's own founding has responded.
    pub(super) fn record_own_controller(&self) {
        self.foreign.lock().clear();
    }

    /// Records that the controller at `address` belongs to another founding. `known` is the number of
    /// controller addresses that this broker knows.
    pub(super) fn record_refusal(&self, address: &str, known: usize, message: &str) {
        self.warnings
            .warn(address, format_args!("the controller at {address} refuses this broker: {message}"));

        let must_exit = self.foreign.lock().record(self.clock.mono(), address.to_owned(), known);
        if must_exit {
            self.last_refusal.send_replace(Some(message.to_owned()));
        }
    }

    /// Waits until the refusals prove that a second cluster has taken over, and returns the fatal error.
    pub(super) async fn taken_over(&self) -> String {
        let mut receiver = self.last_refusal.subscribe();
        let refusal = receiver.wait_for(Option::is_some).await.ok().and_then(|refusal| refusal.clone());
        let refusal = refusal.expect("the sender lives as long as this call");

        format!(
            "the metadata went backwards or diverged: {refusal}. No log was changed. Only if this broker's \
             controllers have lost their data for good, accept the loss of every topic: delete {} on each \
             broker, and start them together (\"Older metadata\" on that page)",
            self.checkpoint.display()
        )
    }
}
