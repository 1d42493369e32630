//! Runs a controller in the foreground until shutdown, for the standalone binary and `minikafka controller`.

use std::sync::Arc;

use minikafka_model::config::Resolved;
use minikafka_node::Shutdown;

use crate::server::{Controller, StartError};
use crate::settings::ControllerSettings;

/// Runs a controller until `shutdown` is requested, or until it cannot continue.
///
/// # Errors
/// Returns an error if the controller fails to start, or fails while it runs.
pub fn run(config: Resolved, shutdown: &Shutdown) -> anyhow::Result<()> {
    let settings = ControllerSettings::of(&Arc::new(config)).map_err(anyhow::Error::msg)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;

    let controller = match Controller::start_until(&settings, shutdown) {
        Err(StartError::Interrupted) => return Ok(()),
        started => started?,
    };
    let addresses = controller.addresses();
    tracing::info!("[ControllerServer id={}] listening on {}", settings.id, addresses.listener);
    if let Some(http) = addresses.http {
        tracing::info!("[ControllerServer id={}] HTTP on {http}", settings.id);
    }

    let failed = runtime.block_on(async {
        tokio::select! {
            () = shutdown.wait() => {
                controller.hand_over().await;
                None
            }
            why = controller.directory_replaced() => {
                controller.hand_over().await;
                Some(why.to_string())
            }
            why = controller.failed() => Some(why),
        }
    });
    controller.stop();

    match failed {
        None => Ok(()),
        Some(why) => Err(anyhow::anyhow!("the controller cannot continue: {why}")),
    }
}
