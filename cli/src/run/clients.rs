//! Notices a command that never connects to its cluster. Such a test may pass against another one.

use std::time::Duration;

use minikafka_cluster::kept_framework_variables;
use minikafka_command::{Brokers, Connection, errln};
use minikafka_explain::ClientList;
use minikafka_ui::OWN_CLIENTS;
use tokio::time::{sleep, timeout};

/// A broker forgets its clients when the command kills it, so one look at the end is not enough.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The command may have left brokers paused.
const LAST_POLL_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) struct ClientWatch {
    /// `None` once a client has been seen, or if the brokers cannot be queried.
    brokers: Option<Brokers>,
}

impl ClientWatch {
    pub(super) fn new(connection: &Connection) -> Self {
        Self { brokers: connection.brokers().ok() }
    }

    /// Completes when a client has connected.
    pub(super) async fn watch(&mut self) {
        while self.brokers.is_some() {
            sleep(POLL_INTERVAL).await;
            self.poll().await;
        }
    }

    pub(super) async fn warn_if_unused(&mut self) {
        let _ = timeout(LAST_POLL_TIMEOUT, self.poll()).await;
        if self.brokers.is_none() {
            return;
        }

        errln!(
            "warning: no client but minikafka's own connected to this cluster, so the command may have used another"
        );
        errln!(
            "  it gets the brokers in KAFKA_BOOTSTRAP_SERVERS; for another variable, run `env NAME={{bootstrap}} ...`,"
        );
        errln!("  and for a fixed address, pass --port");
        for name in kept_framework_variables() {
            errln!("  {name} was set already, and kept its value");
        }
    }

    async fn poll(&mut self) {
        let Some(brokers) = &self.brokers else { return };
        let Ok(list) = brokers.query_async::<ClientList>("clients", &[]).await else { return };
        if list.clients.iter().any(|client| !OWN_CLIENTS.contains(&&*client.identity.client_id)) {
            self.brokers = None;
        }
    }
}
