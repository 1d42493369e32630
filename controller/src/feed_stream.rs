//! Streams committed metadata to one broker: a snapshot if the log no longer has the requested entries, then
//! the entries, and the commit offset while idle. A slow broker delays only its own stream.

use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_model::{BrokerId, ErrorCode, MetadataOffset};
use minikafka_node::{Direction, FaultKind};
use minikafka_proto::cluster::metadata_chunk::Body;
use minikafka_proto::cluster::{MetadataChunk, MetadataEntry, Progress, SnapshotPiece, Status, Voters};
use minikafka_quorum::{Cursor, FeedEntry, FeedSnapshot, Next};
use minikafka_raft::Endpoints;
use tokio::sync::mpsc::Sender;

use crate::shared::Shared;

/// Entries taken from the feed at a time, and about how many bytes of them.
const ENTRIES: usize = 256;
const ENTRY_BYTES: usize = 1 << 20;
/// Bytes of a snapshot in one message.
const PIECE: usize = 256 << 10;
/// The commit offset is sent at least this often.
const PROGRESS: Duration = Duration::from_millis(500);
/// A controller that has lagged or known no leader for so long sends its followers elsewhere.
const LEADERLESS: Duration = Duration::from_secs(3);

type Chunks = Sender<Result<MetadataChunk, tonic::Status>>;

/// Streams metadata until the broker disconnects or this controller can no longer serve it committed entries.
pub(crate) async fn feed(shared: Arc<Shared>, broker: BrokerId, cursor: Cursor, chunks: Chunks) {
    let mut stream =
        Stream { shared, broker, cursor, chunks, led: Instant::now(), sent_voters: Endpoints::new() };
    while stream.one_round().await.is_some() {}
}

struct Stream {
    shared: Arc<Shared>,
    broker: BrokerId,
    cursor: Cursor,
    chunks: Chunks,
    /// When a leader was last known.
    led: Instant,
    sent_voters: Endpoints,
}

impl Stream {
    /// None ends the stream.
    async fn one_round(&mut self) -> Option<()> {
        let mut update = self.shared.feed_end.subscribe();
        let mut turns = self.shared.turns.subscribe();
        match self.shared.feed.next(&mut self.cursor, ENTRIES, ENTRY_BYTES) {
            Next::Entries(entries) => {
                for entry in entries {
                    self.entry(&entry).await?;
                }
                return Some(());
            }
            Next::Snapshot(snapshot) => return self.snapshot(snapshot).await,
            Next::Diverged(divergence) => {
                tracing::error!(
                    "broker {} has applied metadata that the quorum lost: {divergence}",
                    self.broker
                );
                return self.refuse(ErrorCode::OffsetOutOfRange, divergence.to_string()).await;
            }
            // Only the leader can tell lag from loss, so a follower that stays behind redirects the broker.
            Next::Ahead => {
                let leader = self.shared.picture.load().quorum.leader;
                let waited = self.shared.clock.mono().since(self.cursor.opened);
                if waited >= PROGRESS && leader.is_some_and(|leader| leader != self.shared.id) {
                    let text = format!("controller {} is behind this broker", self.shared.id);
                    return self.refuse(ErrorCode::NotController, text).await;
                }
            }
            Next::UpToDate { committed } => {
                if committed > MetadataOffset::ZERO {
                    self.progress(committed).await?;
                }
            }
        }
        self.look_for_a_leader().await?;
        tokio::select! {
            changed = update.changed() => changed.ok(),
            changed = turns.changed() => changed.ok(),
            () = tokio::time::sleep(PROGRESS) => Some(()),
            () = self.chunks.closed() => None,
        }
    }

    async fn send(&mut self, body: Body) -> Option<()> {
        let passed =
            self.shared.faults.pass_as_controller(FaultKind::Metadata, self.broker.0, Direction::Out).await;
        passed.ok()?;
        self.chunks.send(Ok(MetadataChunk { body: Some(body) })).await.ok()
    }

    async fn entry(&mut self, entry: &FeedEntry) -> Option<()> {
        let body = Body::Entry(MetadataEntry {
            offset: entry.at.offset.0,
            term: entry.at.term.0,
            timestamp_ms: entry.time.0,
            records: entry.records.clone(),
        });
        self.send(body).await
    }

    async fn snapshot(&mut self, snapshot: FeedSnapshot) -> Option<()> {
        let total = snapshot.image.len();
        let mut position = 0;
        while position < total {
            let chunk = snapshot.image.slice(position..total.min(position + PIECE));
            let piece = SnapshotPiece {
                end_offset: snapshot.end.0,
                end_term: snapshot.term.0,
                position: position as u64,
                total: total as u64,
                chunk: chunk.clone(),
            };
            self.send(Body::Snapshot(piece)).await?;
            position += chunk.len();
        }
        Some(())
    }

    /// Sends the last committed offset, unless this controller lags: brokers take it as proof that their
    /// metadata is current.
    async fn progress(&mut self, committed: MetadataOffset) -> Option<()> {
        let picture = self.shared.picture.load_full();
        let current =
            picture.caught_up && committed >= picture.quorum.committed && !self.shared.may_be_left_behind();
        let Some(leader) = picture.quorum.leader.filter(|_| current) else { return Some(()) };
        let voters = self.shared.addresses.stored_voters();
        if voters != self.sent_voters {
            let endpoints = voters.iter().map(|(id, endpoint)| (id.0, endpoint.clone())).collect();
            self.sent_voters = voters;
            self.send(Body::Voters(Voters { endpoints })).await?;
        }
        self.send(Body::Progress(Progress {
            committed: committed.0 - 1,
            active_controller: Some(leader.0),
            term: picture.quorum.term.0,
            suspension: self.shared.suspension(),
        }))
        .await
    }

    async fn look_for_a_leader(&mut self) -> Option<()> {
        let picture = self.shared.picture.load_full();
        if picture.quorum.leader.is_some() && picture.caught_up && !self.shared.may_be_left_behind() {
            self.led = Instant::now();
            return Some(());
        }
        if self.led.elapsed() < LEADERLESS {
            return Some(());
        }
        let text =
            format!("controller {} has not been in sync with a leader for {LEADERLESS:?}", self.shared.id);
        self.refuse(ErrorCode::NotController, text).await
    }

    /// Ends the stream with an error.
    async fn refuse(&mut self, code: ErrorCode, message: String) -> Option<()> {
        let picture = self.shared.picture.load_full();
        let leader = picture.quorum.leader;
        let refused = Status {
            error_code: code.code().into(),
            message,
            active_controller: leader.map(|id| id.0),
            active_endpoint: leader.map(|id| self.shared.addresses.endpoint(id)).unwrap_or_default(),
            term: picture.quorum.term.0,
            ..Status::default()
        };
        let _gone = self.send(Body::Refused(refused)).await;
        None
    }
}
