//! Connects the server to an [`Agent`] in this process or in another container.
//!
//! A remote agent dials the server, so that its container opens no port for the lab. After a [`Hello`], the
//! server sends requests and the agent replies, one line of JSON each. Polls, actions and request rules use
//! separate connections, so a node that hangs does not delay the action that frees it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::{SinkExt, StreamExt};
use minikafka_lab::Action;
use minikafka_lab::view::Role;
use minikafka_report::LabAction;
use minikafka_request_rules::{ClientFaults, ClientFaultsReport};
use minikafka_watch::{Report, WatchRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::codec::{Framed, LinesCodec};

use crate::agent::{Agent, NOTE_TIMEOUT, POLL_TIMEOUT, Reply};

const MAX_HELLO_BYTES: usize = 256;
const MAX_MESSAGE_BYTES: usize = 64 << 20;
const ACTION_TIMEOUT: Duration = Duration::from_secs(8);
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(3);

type Connection = Framed<TcpStream, LinesCodec>;
/// Holds a channel's connection. It is empty while the agent is not connected.
type Slot = Arc<Mutex<Option<Connection>>>;

/// The first message of an agent on a new connection.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) id: i32,
    pub(crate) role: Role,
    channel: Channel,
}

/// The kind of requests that a connection carries.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum Channel {
    Polls,
    Actions,
    ClientFaults,
    Notes,
}

/// The server's way to reach the agent of one node.
#[derive(Clone)]
pub(crate) enum Link {
    Local(Arc<Agent>),
    /// One connection for each [`Channel`].
    Remote([Slot; 4]),
}

impl Link {
    pub(crate) fn remote() -> Self {
        Self::Remote(Default::default())
    }

    /// Reads the greeting of a remote agent, and attaches its connection to the link that `find` returns.
    pub(crate) async fn accept(
        stream: TcpStream,
        find: impl FnOnce(Hello) -> Option<Self>,
    ) -> io::Result<()> {
        let mut connection = Framed::new(stream, LinesCodec::new_with_max_length(MAX_HELLO_BYTES));
        let hello: Hello = timeout(ACTION_TIMEOUT, receive(&mut connection)).await??;
        *connection.codec_mut() = LinesCodec::new_with_max_length(MAX_MESSAGE_BYTES);
        if let Some(Self::Remote(slots)) = find(hello) {
            *slots[hello.channel as usize].lock().await = Some(connection);
        }
        Ok(())
    }

    pub(crate) async fn watch(&self, request: &WatchRequest) -> Reply<Report> {
        match self {
            Self::Local(agent) => agent.watch(request).await,
            Self::Remote(slots) => call(&slots[Channel::Polls as usize], request, 2 * POLL_TIMEOUT).await,
        }
    }

    pub(crate) async fn act(&self, action: &Action) -> Reply<()> {
        match self {
            Self::Local(agent) => agent.act(action).await,
            Self::Remote(slots) => call(&slots[Channel::Actions as usize], action, ACTION_TIMEOUT).await,
        }
    }

    pub(crate) async fn note(&self, action: &LabAction) -> Reply<()> {
        match self {
            Self::Local(agent) => agent.note(action).await,
            Self::Remote(slots) => call(&slots[Channel::Notes as usize], action, NOTE_TIMEOUT).await,
        }
    }

    pub(crate) async fn client_faults(&self, request: &ClientFaults) -> Reply<ClientFaultsReport> {
        match self {
            Self::Local(agent) => agent.client_faults(request).await,
            Self::Remote(slots) => {
                call(&slots[Channel::ClientFaults as usize], request, ACTION_TIMEOUT).await
            }
        }
    }
}

/// Sends a request to a remote agent, and waits at most `limit` for the reply. A call that fails or is
/// cancelled closes the connection, and the agent opens a new one.
async fn call<T: DeserializeOwned>(slot: &Slot, request: &impl Serialize, limit: Duration) -> Reply<T> {
    let exchange = async {
        let mut slot = slot.lock().await;
        let mut connection = slot.take().ok_or(io::ErrorKind::NotConnected)?;
        send(&mut connection, request).await?;
        let reply = receive(&mut connection).await?;
        *slot = Some(connection);
        io::Result::Ok(reply)
    };
    timeout(limit, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into())).unwrap_or_else(|error| {
        let reason = format!("its container does not respond ({error}); start or unpause it with Docker");
        Reply { process: None, returns_in_ms: None, lasting_faults: Vec::new(), result: Err(reason) }
    })
}

async fn send(connection: &mut Connection, message: &impl Serialize) -> io::Result<()> {
    connection.send(serde_json::to_string(message)?).await.map_err(io::Error::other)
}

async fn receive<T: DeserializeOwned>(connection: &mut Connection) -> io::Result<T> {
    let line = connection.next().await.ok_or(io::ErrorKind::UnexpectedEof)?.map_err(io::Error::other)?;
    Ok(serde_json::from_str(&line)?)
}

/// Serves the requests of the UI server at `address`, and reconnects forever.
pub async fn serve_agent(agent: Arc<Agent>, id: i32, role: Role, address: String) {
    let (agent, address) = (&agent, &address);
    let reconnect = |channel| async move {
        let mut backoff = MIN_BACKOFF;
        loop {
            // Ignore errors: the server is optional, and it shows a missing agent as a silent node.
            if let Ok(Ok(stream)) = timeout(ACTION_TIMEOUT, TcpStream::connect(address)).await {
                let _ = serve_connection(agent, Hello { id, role, channel }, stream).await;
                backoff = MIN_BACKOFF;
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
        }
    };
    tokio::join!(
        reconnect(Channel::Polls),
        reconnect(Channel::Actions),
        reconnect(Channel::ClientFaults),
        reconnect(Channel::Notes)
    );
}

async fn serve_connection(agent: &Arc<Agent>, hello: Hello, stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let connection = &mut Framed::new(stream, LinesCodec::new_with_max_length(MAX_MESSAGE_BYTES));
    send(connection, &hello).await?;
    loop {
        match hello.channel {
            Channel::Polls => {
                let request = receive(connection).await?;
                send(connection, &agent.watch(&request).await).await?;
            }
            Channel::Actions => {
                let action = receive(connection).await?;
                if is_abandoned(connection).await {
                    return Ok(());
                }
                send(connection, &agent.act(&action).await).await?;
            }
            Channel::Notes => {
                let action = receive(connection).await?;
                if is_abandoned(connection).await {
                    return Ok(());
                }
                send(connection, &agent.note(&action).await).await?;
            }
            Channel::ClientFaults => {
                let request = receive(connection).await?;
                if is_abandoned(connection).await {
                    return Ok(());
                }
                send(connection, &agent.client_faults(&request).await).await?;
            }
        }
    }
}

/// Whether the server has given up on the request that was just received, and has closed the connection. That
/// happens while a container is paused, and the request must not be performed late.
async fn is_abandoned(connection: &mut Connection) -> bool {
    timeout(Duration::from_millis(1), connection.next()).await.is_ok()
}
