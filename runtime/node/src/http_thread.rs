//! Runs the HTTP server on its own thread, after the fault self-test if fault injection is enabled.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;

use crate::{Faults, HttpAccess, HttpHandler, HttpServer, Shutdown, block_on_thread, fault_self_test};

/// Why the HTTP server did not start.
#[derive(Debug, thiserror::Error)]
pub enum HttpStartError {
    /// The address could not be bound or the thread could not be started.
    #[error(transparent)]
    System(#[from] io::Error),
    /// The fault injection self-test failed.
    #[error("the fault injection self-test failed: {0}")]
    Faults(String),
}

/// A running HTTP server. Its thread exits shortly after shutdown is requested.
#[derive(Debug)]
pub struct HttpThread {
    /// The bound address.
    pub address: SocketAddr,
    thread: JoinHandle<()>,
}

impl HttpThread {
    /// Serves the clients that `access` admits on `address`, until `stop`. Pass `faults` only if `minikafka.lab.faults.enable` is set.
    ///
    /// # Errors
    /// See [`HttpStartError`].
    pub fn start(
        address: &str,
        access: HttpAccess,
        handler: Arc<dyn HttpHandler>,
        faults: Option<Arc<Faults>>,
        stop: Shutdown,
    ) -> Result<HttpThread, HttpStartError> {
        // The thread reports its address or its error. The send cannot fail, because the caller waits for it.
        let (bound, listening) = sync_channel(1);
        let address = address.to_owned();
        let thread = block_on_thread("http", move || async move {
            let server = match open(&address, faults.is_some()).await {
                Ok(server) => server.with_access(access),
                Err(error) => {
                    let _ = bound.send(Err(error));
                    return;
                }
            };
            let _ = bound.send(Ok(server.address()));
            if let Err(error) = server.serve(handler, faults, stop).await {
                tracing::error!("the HTTP server failed: {error}");
            }
        })?;
        let address = listening.recv().map_err(|_| io::Error::other("the HTTP thread exited"))??;
        Ok(HttpThread { address, thread })
    }

    /// Waits for the thread to exit.
    pub fn join(self) {
        if self.thread.join().is_err() {
            tracing::error!("the HTTP thread panicked");
        }
    }
}

/// Runs the fault self-test if faults are enabled, and binds the address.
async fn open(address: &str, with_faults: bool) -> Result<HttpServer, HttpStartError> {
    if with_faults {
        tracing::warn!("fault injection is enabled at POST /v1/faults (minikafka.lab.faults.enable)");
        fault_self_test().await.map_err(HttpStartError::Faults)?;
    }
    Ok(HttpServer::bind(address).await?)
}
