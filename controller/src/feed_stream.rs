//! Streams committed metadata to one broker.
//!
//! The source is the *feed*: the committed entries and the snapshot that the Raft thread makes available to
//! other threads. The stream sends a snapshot if the feed no longer has the requested entries, then the
//! entries, and the commit offset while it is idle. Each broker has its own task, so a slow broker delays
//! only itself.
//!
//! Standby controllers serve these streams too. A standby that falls out of sync with the leader ends its
//! streams with NOT_CONTROLLER, so that the brokers reconnect to another controller.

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

/// The most entries that are taken from the feed at a time.
const MAX_BATCH_ENTRIES: usize = 256;
/// The approximate limit on the size of those entries.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The most bytes of a snapshot in one message.
const SNAPSHOT_PIECE_BYTES: usize = 256 << 10;
/// An idle stream sends the commit offset at least this often.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long this controller may lag or know no leader before it sends its brokers to another controller.
const OUT_OF_SYNC_TIMEOUT: Duration = Duration::from_secs(3);

/// The queue of messages to one broker.
type Chunks = Sender<Result<MetadataChunk, tonic::Status>>;

/// The broker has disconnected or was refused, or an injected fault has cut the stream.
struct StreamEnded;

/// Streams metadata until the broker disconnects or this controller can no longer serve it committed entries.
pub(crate) async fn feed(shared: Arc<Shared>, broker: BrokerId, cursor: Cursor, chunks: Chunks) {
    shared.metadata_followers.lock().push(broker);
    let mut stream = Stream {
        shared,
        broker,
        cursor,
        chunks,
        last_in_sync: Instant::now(),
        sent_voters: Endpoints::new(),
    };
    while stream.send_next().await.is_ok() {}
}

/// The metadata stream to one broker. Dropping it removes the broker from `Shared::metadata_followers`.
struct Stream {
    shared: Arc<Shared>,
    broker: BrokerId,
    /// The broker's position in the feed.
    cursor: Cursor,
    chunks: Chunks,
    /// When this controller was last seen in sync with a leader, or else when the stream opened.
    last_in_sync: Instant,
    /// The voters that were last sent to the broker.
    sent_voters: Endpoints,
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut followers = self.shared.metadata_followers.lock();
        if let Some(position) = followers.iter().position(|id| *id == self.broker) {
            followers.swap_remove(position);
        }
    }
}

impl Stream {
    /// Sends the next entries or a snapshot. If there are none, it waits for a change, at most for
    /// [`PROGRESS_INTERVAL`].
    async fn send_next(&mut self) -> Result<(), StreamEnded> {
        // Subscribe before reading the feed, so that no change after the read is missed.
        let mut feed_changes = self.shared.feed_end.subscribe();
        let mut status_changes = self.shared.status_changes.subscribe();

        match self.shared.feed.next(&mut self.cursor, MAX_BATCH_ENTRIES, MAX_BATCH_BYTES) {
            Next::Entries(entries) => {
                for entry in entries {
                    self.send_entry(&entry).await?;
                }
                return Ok(());
            }
            Next::Snapshot(snapshot) => return self.send_snapshot(snapshot).await,
            Next::Diverged(divergence) => {
                tracing::error!(
                    "broker {} has applied metadata that the quorum lost: {divergence}",
                    self.broker
                );
                return self.refuse(ErrorCode::OffsetOutOfRange, divergence.to_string()).await;
            }
            // The broker has entries that this controller lacks. Either this controller lags, or the quorum
            // has lost those entries, and only the leader can tell which. So a follower that does not catch
            // up soon redirects the broker to the leader.
            Next::Ahead => {
                let leader = self.shared.published.load().quorum.leader;
                let waited = self.shared.clock.mono().since(self.cursor.opened);
                let is_follower = leader.is_some_and(|leader| leader != self.shared.id);
                if is_follower && waited >= PROGRESS_INTERVAL {
                    let text = format!("controller {} is behind this broker", self.shared.id);
                    return self.refuse(ErrorCode::NotController, text).await;
                }
            }
            Next::UpToDate { committed } => {
                if committed > MetadataOffset::ZERO {
                    self.send_progress(committed).await?;
                }
            }
        }

        self.refuse_if_out_of_sync().await?;
        tokio::select! {
            changed = feed_changes.changed() => changed.map_err(|_| StreamEnded),
            changed = status_changes.changed() => changed.map_err(|_| StreamEnded),
            () = tokio::time::sleep(PROGRESS_INTERVAL) => Ok(()),
            () = self.chunks.closed() => Err(StreamEnded),
        }
    }

    /// Sends one message, which an injected fault may delay or block. Waits while the broker's queue is full.
    async fn send(&mut self, body: Body) -> Result<(), StreamEnded> {
        let passed =
            self.shared.faults.pass_as_controller(FaultKind::Metadata, self.broker.0, Direction::Out).await;
        passed.map_err(|_| StreamEnded)?;
        self.chunks.send(Ok(MetadataChunk { body: Some(body) })).await.map_err(|_| StreamEnded)
    }

    async fn send_entry(&mut self, entry: &FeedEntry) -> Result<(), StreamEnded> {
        let body = Body::Entry(MetadataEntry {
            offset: entry.at.offset.0,
            term: entry.at.term.0,
            timestamp_ms: entry.time.0,
            records: entry.records.clone(),
        });
        self.send(body).await
    }

    async fn send_snapshot(&mut self, snapshot: FeedSnapshot) -> Result<(), StreamEnded> {
        let total = snapshot.image.len();
        let mut position = 0;
        while position < total {
            let chunk = snapshot.image.slice(position..total.min(position + SNAPSHOT_PIECE_BYTES));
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
        Ok(())
    }

    /// Sends the last committed offset, preceded by the voters if they have changed. `committed` is the end
    /// offset, one past the last committed entry.
    ///
    /// Nothing is sent while this controller lags or is stalled, because a broker takes the message as proof
    /// that its metadata is current.
    async fn send_progress(&mut self, committed: MetadataOffset) -> Result<(), StreamEnded> {
        let published = self.shared.published.load_full();
        let is_current = published.caught_up
            && committed >= published.quorum.committed
            && !self.shared.may_be_left_behind();
        if !is_current {
            return Ok(());
        }
        let Some(leader) = published.quorum.leader else { return Ok(()) };

        let voters = self.shared.addresses.stored_voters();
        if voters != self.sent_voters {
            let endpoints = voters.iter().map(|(id, endpoint)| (id.0, endpoint.clone())).collect();
            self.sent_voters = voters;
            self.send(Body::Voters(Voters { endpoints })).await?;
        }

        self.send(Body::Progress(Progress {
            committed: committed.0 - 1,
            active_controller: Some(leader.0),
            term: published.quorum.term.0,
            suspension: self.shared.suspension(),
        }))
        .await
    }

    /// Ends the stream if this controller has lagged, stalled or known no leader for too long.
    async fn refuse_if_out_of_sync(&mut self) -> Result<(), StreamEnded> {
        let published = self.shared.published.load_full();
        let is_in_sync =
            published.quorum.leader.is_some() && published.caught_up && !self.shared.may_be_left_behind();
        if is_in_sync {
            self.last_in_sync = Instant::now();
            return Ok(());
        }
        if self.last_in_sync.elapsed() < OUT_OF_SYNC_TIMEOUT {
            return Ok(());
        }

        let text = format!(
            "controller {} has not been in sync with a leader for {OUT_OF_SYNC_TIMEOUT:?}",
            self.shared.id
        );
        self.refuse(ErrorCode::NotController, text).await
    }

    /// Sends the broker an error, with the leader if one is known. It always fails, which ends the stream.
    async fn refuse(&mut self, code: ErrorCode, message: String) -> Result<(), StreamEnded> {
        let published = self.shared.published.load_full();
        let leader = published.quorum.leader;
        let refused = Status {
            error_code: code.code().into(),
            message,
            active_controller: leader.map(|id| id.0),
            active_endpoint: leader.map(|id| self.shared.addresses.endpoint(id)).unwrap_or_default(),
            term: published.quorum.term.0,
            ..Status::default()
        };
        let _gone = self.send(Body::Refused(refused)).await;
        Err(StreamEnded)
    }
}
