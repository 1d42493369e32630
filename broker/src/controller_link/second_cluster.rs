//! Makes the broker exit once a second cluster has taken the place of its controllers.

use std::path::PathBuf;

use minikafka_log_manager::METADATA_CHECKPOINT;
use minikafka_node::{Clock, WarningLimiter};
use minikafka_replication::ForeignControllers;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::settings::BrokerSettings;

const MAX_LOGGED_REFUSALS: usize = 8;

#[derive(Debug)]
pub(crate) struct SecondCluster {
    clock: Clock,
    checkpoint: PathBuf,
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

    pub(super) fn record_own_controller(&self) {
        self.foreign.lock().clear();
    }

    /// One of `known` controllers belongs to another founding.
    pub(super) fn record_refusal(&self, address: &str, known: usize, message: &str) {
        self.warnings
            .warn(address, format_args!("the controller at {address} refuses this broker: {message}"));
        if self.foreign.lock().record(self.clock.mono(), address.to_owned(), known) {
            self.last_refusal.send_replace(Some(message.to_owned()));
        }
    }

    /// Completes with the error with which the broker must exit.
    pub(super) async fn taken_over(&self) -> String {
        let mut refusal = self.last_refusal.subscribe();
        let refusal =
            refusal.wait_for(Option::is_some).await.ok().and_then(|it| it.clone()).unwrap_or_default();
        format!(
            "the metadata went backwards or diverged: {refusal}. No log was \
             changed. Only if this broker's controllers have lost their data for good, accept the loss of every topic: \
             delete {} on each broker, and start them together (\"Older metadata\" on that page)",
            self.checkpoint.display()
        )
    }
}
