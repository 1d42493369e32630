//! Connections in memory. Each has a task that serves one request at a time, as a broker does.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use minikafka_wire::{ApiKey, RequestFrame};
use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio::time::{Instant, sleep};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};
use tokio_util::sync::CancellationToken;

use super::world::Sim;
use super::{millis, requests};
use crate::{Address, ConnectFailure, Error};

thread_local! {
    /// The run on this thread. The other tests have none, and use real sockets.
    static CURRENT: RefCell<Option<Sim>> = const { RefCell::new(None) };
}

pub(super) fn install(sim: &Sim) -> impl Drop {
    struct Installed;
    impl Drop for Installed {
        fn drop(&mut self) {
            CURRENT.set(None);
        }
    }
    CURRENT.set(Some(sim.clone()));
    Installed
}

pub(super) struct Link {
    pub(super) id: u64,
    pub(super) client: String,
    pub(super) broker: i32,
    pub(super) cut: CancellationToken,
    state: Mutex<LinkState>,
}

#[derive(Default)]
pub(super) struct LinkState {
    /// It swallows all further bytes, as a firewall does that has forgotten it.
    pub(super) is_silent: bool,
    /// It is cut after the broker has handled the next request.
    pub(super) loses_response: bool,
    pub(super) delay: Duration,
    /// The kind of its last request, which shows what it is used for.
    pub(super) last_api: Option<ApiKey>,
}

impl Link {
    pub(super) fn state(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn travel(&self) {
        let delay = self.state().delay;
        sleep(delay + millis(3)).await;
    }
}

/// Connects to the broker whose id is the port. Returns `None` outside a simulation.
pub(crate) fn connect(address: &Address, client: &str) -> Option<Result<DuplexStream, Error>> {
    let sim = CURRENT.with_borrow(Clone::clone)?;
    let mut world = sim.lock();
    if world.down_until > Instant::now() || world.crashed.contains(client) {
        return Some(Err(Error::unreachable(address, ConnectFailure::Network, "connection refused")));
    }

    let link = Arc::new(Link {
        id: world.next_id(),
        client: client.to_owned(),
        broker: address.port.into(),
        cut: CancellationToken::new(),
        state: Mutex::default(),
    });
    world.links.push(link.clone());

    let (near, far) = tokio::io::duplex(1 << 20);
    tokio::spawn(link.cut.clone().run_until_cancelled_owned(serve(sim.clone(), link, far)));
    Some(Ok(near))
}

async fn serve(sim: Sim, link: Arc<Link>, stream: DuplexStream) {
    let _closes = link.cut.clone().drop_guard();
    let (read, mut write) = tokio::io::split(stream);
    let mut frames = FramedRead::new(read, LengthDelimitedCodec::new());

    while let Some(Ok(frame)) = frames.next().await {
        let request = RequestFrame::parse(frame.freeze()).expect("a valid request");
        link.state().last_api = Some(request.key);
        link.travel().await;

        if !link.state().is_silent {
            sim.lock().count_request(&link, request.key);
            let Some(response) = requests::handle(&sim, &link, &request).await else { continue };
            link.travel().await;
            if link.state().loses_response {
                return;
            }
            if !link.state().is_silent {
                match write.write_all(&response.to_bytes()).await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            }
        }

        if matches!(request.key, ApiKey::JoinGroup | ApiKey::SyncGroup) {
            sim.lock().silent_joins += 1;
        }
        while frames.next().await.is_some() {}
    }
}
