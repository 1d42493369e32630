//! The limits that both ends of a gRPC stream between brokers use.

use std::time::Duration;

use minikafka_proto::window::MIN_WINDOW;

/// How long to wait for a peer's reply. It is long, because on a slow link a ping queues behind megabytes of
/// records. The timeout only frees resources: the ISR does not depend on it.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(60);
/// The HTTP/2 flow control windows. The responses to a follower's fetches use separate window sizes.
pub(crate) const STREAM_WINDOW: u32 = MIN_WINDOW;
pub(crate) const CONNECTION_WINDOW: u32 = 2 * STREAM_WINDOW;
/// How many bytes a leader queues for one stream before it waits, however large the follower's window is.
pub(crate) const SEND_BUFFER: usize = 8 << 20;
/// The maximum size of an HTTP/2 frame. It fits a complete fetch message, because a batch that spans two
/// frames has to be copied.
pub(crate) const FRAME: u32 = 2 << 20;
/// The maximum number of calls or results in one message of a transaction stream (`coordinator/peers.rs`).
pub(crate) const CALLS_PER_MESSAGE: usize = 128;
/// The maximum number of unfinished calls on a transaction stream.
pub(crate) const MAX_PENDING_CALLS: usize = 1 << 16;
