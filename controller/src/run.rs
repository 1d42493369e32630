//! Runs a controller in the foreground until shutdown, for the standalone binary and `minikafka controller`.

use std::sync::Arc;

use minikafka_model::config::Resolved;
use minikafka_node::Shutdown;

use crate::server::Controller;
use crate::settings::ControllerSettings;

/// Runs a controller until SIGTERM or SIGINT, or until it cannot continue.
///
/// # Errors
/// Returns an error if the controller fails to start, or fails while it runs.
pub fn run(config: Resolved) -> anyhow::Result<()> {
    let settings = ControllerSettings::of(&Arc::new(config)).map_err(anyhow::Error::msg)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;

    runtime.block_on(async {
        let shutdown = Shutdown::new();
        let signals = tokio::spawn(shutdown.clone().watch_signals());

        let controller = Controller::start(&settings)?;
        let addresses = controller.addresses().clone();
        tracing::info!("[ControllerServer id={}] listening on {}", settings.id, addresses.listener);
        if let Some(http) = addresses.http {
            tracing::info!("[ControllerServer id={}] HTTP on {http}", settings.id);
        }

        let failed = tokio::select! {
            () = shutdown.wait() => None,
            why = controller.failed() => Some(why),
        };

        if failed.is_none() {
            controller.hand_over().await;
        }
        tokio::task::spawn_blocking(move || controller.stop()).await?;
        signals.abort();

        match failed {
            None => Ok(()),
            Some(why) => Err(anyhow::anyhow!("the controller cannot continue: {why}")),
        }
    })
}
