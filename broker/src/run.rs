//! A broker as a process: starts, serves until it is told to end, stops in order.

use std::sync::Arc;

use minikafka_model::config::Resolved;
use minikafka_node::Shutdown;

use crate::server::{Broker, StartError};
use crate::settings::{BrokerSettings, SettingsError};

/// Why a broker's process ends with an error.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// It did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The configuration fits no broker.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// It could not go on.
    #[error("{0}")]
    Failed(String),
    /// The signals cannot be watched.
    #[error("the signals cannot be watched: {0}")]
    Signals(std::io::Error),
}

/// Runs a broker until SIGTERM or SIGINT, which stop it in order; a second signal ends the process at once. Logging is the caller's to
/// set up.
///
/// # Errors
/// Why it did not start, or could not go on.
pub fn run(config: Arc<Resolved>) -> Result<(), RunError> {
    let settings = BrokerSettings::from_config(config)?;
    let id = settings.id;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(RunError::Signals)?;
    let shutdown = Shutdown::new();
    let broker = Broker::start(settings)?;
    let failed = runtime.block_on(async {
        tokio::spawn(shutdown.clone().watch_signals());
        serve(&broker, id.0, &shutdown).await
    });
    broker.stop();
    match failed {
        None => Ok(()),
        Some(why) => Err(RunError::Failed(why)),
    }
}

/// Serves until the stop; gives back why the broker could not go on, if that is how it ends.
async fn serve(broker: &Broker, id: i32, shutdown: &Shutdown) -> Option<String> {
    let mut announced = false;
    let why = loop {
        tokio::select! {
            ready = broker.wait_ready(), if !announced => {
                announced = true;
                match ready {
                    Ok(()) => tracing::info!("[BrokerServer id={id}] Kafka Server started"),
                    Err(why) => break why,
                }
            }
            why = broker.failed() => break why,
            () = shutdown.wait() => {
                broker.controlled_shutdown().await;
                return None;
            }
        }
    };
    tracing::error!("broker {id} cannot go on: {why}");
    Some(why)
}
