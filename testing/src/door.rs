//! The door in front of a broker: clients connect here, and each of their calls is done, lost, refused or delayed as the script has it.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use minikafka_node::Shutdown;
use minikafka_node::net::Listener;
use minikafka_wire::produce::ProduceRequest;
use minikafka_wire::{ApiKey, RequestFrame};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;

use crate::refusal;
use crate::script::{Script, Then};

/// Calls of one connection that wait for their answers.
const MOST_WAITING: usize = 256;

/// Where the broker behind a door listens now; `None` while it does not run.
pub(crate) type Inside = Arc<Mutex<Option<SocketAddr>>>;

/// A door that is bound and not open yet: clients wait. It stays where it is while its broker comes and goes.
#[derive(Debug)]
pub(crate) struct Door {
    broker: i32,
    listener: std::net::TcpListener,
    address: SocketAddr,
    inside: Inside,
}

/// What is expected next on a connection, in the order of the calls.
enum Expected {
    /// The broker's answer.
    Answer(Option<Then>),
    /// An answer of the script's own.
    Own(Bytes),
}

impl Door {
    pub(crate) fn bind(broker: i32) -> io::Result<Door> {
        let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        Ok(Door { broker, listener, address, inside: Inside::default() })
    }

    /// Where clients connect.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where to tell what is behind it.
    pub(crate) fn inside(&self) -> Inside {
        Arc::clone(&self.inside)
    }

    /// Lets clients through until the stop.
    pub(crate) async fn open(self, script: Arc<Script>, stop: Shutdown) {
        let Door { broker, listener, inside, .. } = self;
        let listener = match Listener::from_std(listener) {
            Ok(listener) => listener,
            Err(error) => return tracing::error!("the door of broker {broker} cannot be used: {error}"),
        };
        loop {
            let (client, _) = tokio::select! {
                accepted = listener.accept() => accepted,
                () = stop.wait() => return,
            };
            // Nobody at home: the client finds its connection closed.
            let Some(inside) = *inside.lock() else { continue };
            let (script, stop) = (Arc::clone(&script), stop.clone());
            tokio::spawn(async move {
                tokio::select! {
                    // However it ends, both sides are closed with it, which is what there is to tell.
                    _ = serve(client, broker, inside, &script) => {}
                    () = stop.wait() => {}
                }
            });
        }
    }
}

async fn serve(client: TcpStream, broker: i32, inside: SocketAddr, script: &Script) -> io::Result<()> {
    let server = TcpStream::connect(inside).await?;
    server.set_nodelay(true)?;
    let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
    let (expected, queue) = mpsc::channel(MOST_WAITING);
    tokio::try_join!(
        ask(from_client, to_server, expected, broker, script),
        answer(from_server, to_client, queue)
    )?;
    Ok(())
}

/// Carries calls in.
async fn ask(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    expected: mpsc::Sender<Expected>,
    broker: i32,
    script: &Script,
) -> io::Result<()> {
    let lost = || io::Error::from(io::ErrorKind::ConnectionAborted);
    loop {
        let frame = read_frame(&mut from).await?;
        // What cannot be read is the broker's to judge.
        let request = RequestFrame::parse(frame.clone()).ok();
        let then = request.as_ref().and_then(|request| script.decide(request.key, broker));
        match (then, &request) {
            (Some(Then::LoseRequest), _) => return Err(lost()),
            (Some(Then::Refuse(error)), Some(request)) => {
                let own = refusal::refuse(request, error).map_err(io::Error::other)?.ok_or_else(lost)?;
                if wants_answer(request) {
                    expected.send(Expected::Own(own.to_bytes())).await.map_err(|_| lost())?;
                }
                continue;
            }
            _ => {}
        }
        if request.as_ref().is_none_or(wants_answer) {
            expected.send(Expected::Answer(then)).await.map_err(|_| lost())?;
        }
        to.write_u32(u32::try_from(frame.len()).map_err(io::Error::other)?).await?;
        to.write_all(&frame).await?;
    }
}

/// A write with acks=0 is never answered.
fn wants_answer(request: &RequestFrame) -> bool {
    request.key != ApiKey::Produce || request.decode::<ProduceRequest>().is_ok_and(|write| write.acks != 0)
}

/// Carries answers out, in the order of the calls.
async fn answer(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    mut queue: mpsc::Receiver<Expected>,
) -> io::Result<()> {
    loop {
        let mut probe = [0];
        let expected = tokio::select! {
            // What is expected is known before it can come.
            biased;
            expected = queue.recv() => expected,
            idle = from.peek(&mut probe) => match idle? {
                0 => return Err(io::ErrorKind::ConnectionReset.into()),
                _ => continue,
            }
        };
        let then = match expected.ok_or(io::ErrorKind::ConnectionReset)? {
            Expected::Own(frame) => {
                to.write_all(&frame).await?;
                continue;
            }
            Expected::Answer(then) => then,
        };
        let frame = read_frame(&mut from).await?;
        match then {
            Some(Then::LoseAnswer) => return Err(io::ErrorKind::ConnectionAborted.into()),
            Some(Then::AnswerLate(by)) => tokio::time::sleep(by).await,
            _ => {}
        }
        to.write_u32(u32::try_from(frame.len()).map_err(io::Error::other)?).await?;
        to.write_all(&frame).await?;
    }
}

/// The bytes behind the four that tell their number. A frame belongs to a test: its length is believed.
async fn read_frame(from: &mut OwnedReadHalf) -> io::Result<Bytes> {
    let length = from.read_u32().await?;
    let mut frame = vec![0; length as usize];
    from.read_exact(&mut frame).await?;
    Ok(frame.into())
}
