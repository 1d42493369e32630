//! Runs a broker as a process until it receives a signal or fails.

use std::pin::pin;
use std::sync::Arc;

use minikafka_model::config::Resolved;
use minikafka_node::Shutdown;

use crate::server::{Broker, StartError};
use crate::settings::{BrokerSettings, SettingsError};

/// Why a broker process exits with an error.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The broker did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The configuration is not valid for a broker.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// The broker failed while running.
    #[error("{0}")]
    Failed(String),
}

/// Runs a broker until `shutdown` is requested, and then performs a controlled shutdown. The caller sets up
/// logging and signal handling.
///
/// # Errors
/// Returns an error if the broker cannot start or fails while running.
pub fn run(config: Arc<Resolved>, shutdown: &Shutdown) -> Result<(), RunError> {
    let settings = BrokerSettings::from_config(config)?;
    let id = settings.id;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(StartError::System)?;
    let broker = Broker::start(settings)?;

    let failed = runtime.block_on(serve(&broker, id.0, shutdown));
    broker.stop();

    match failed {
        None => Ok(()),
        Some(why) => Err(RunError::Failed(why)),
    }
}

/// Waits for a shutdown request or a failure, and returns the reason of a failure.
async fn serve(broker: &Broker, id: i32, shutdown: &Shutdown) -> Option<String> {
    let mut announced = false;
    let mut replaced = pin!(broker.directory_replaced());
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
            why = &mut replaced => {
                broker.controlled_shutdown().await;
                break why.to_string();
            }
            () = shutdown.wait() => {
                broker.controlled_shutdown().await;
                return None;
            }
        }
    };
    tracing::error!("broker {id} failed: {why}");
    Some(why)
}
