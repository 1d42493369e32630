//! Streams committed metadata from the controllers and applies it. The stream starts with a snapshot if their
//! log no longer has the entries that the broker needs.
//!
//! Loading has two phases. Until the stream reaches this process's own registration, the metadata describes
//! an earlier incarnation of the broker, so it only updates the metadata cache. From the registration on, the
//! logs are open and each change is also applied to the replicas.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use minikafka_log_manager::{MetadataWentBack, RegisteredImage};
use minikafka_metadata::{Delta, Image, Position, contradiction, decode_records, decode_snapshot};
use minikafka_model::{ControllerId, ErrorCode, MetadataOffset, Term, WallMs};
use minikafka_node::{Clock, Direction, FaultKind, Faults};
use minikafka_proto::cluster::metadata_chunk::Body;
use minikafka_proto::cluster::{
    ConfirmMetadataRequest, FollowMetadataRequest, MetadataChunk, MetadataEntry, Progress, SnapshotPiece,
    Status,
};
use minikafka_proto::{LAST_CHECKSUM_HEADER, LAST_TERM_HEADER};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Request, Streaming};

use super::controllers::{Client, Connection, Controllers};
use super::lifecycle::LifecycleManager;
use super::name_refresher::NameRefresher;
use super::replica_updater::ReplicaUpdater;
use crate::diagnostics::Diagnostics;
use crate::event::NodeEvent;
use crate::metadata_publisher::MetadataPublisher;

/// Delay before reopening the stream.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// Each distinct reason for reopening the stream is logged at most once in this period.
const LOG_PERIOD: Duration = Duration::from_secs(60);
/// Maximum number of different reasons that are logged in one [`LOG_PERIOD`].
const MAX_LOGGED_REASONS: usize = 20;
/// Controllers report progress more often than this, so a stream that is idle for longer is dropped.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// If this many bytes arrive within [`IDLE_TIMEOUT`], a large message is in transit and the stream is kept.
/// The heartbeats and pings on the same connection amount to less.
const MIN_PROGRESS: u64 = 16 << 10;
/// Timeout for confirming the applied offset. By then, the controller has stopped waiting for it.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum snapshot size in bytes.
const MAX_SNAPSHOT_BYTES: u64 = 1 << 30;

/// Builds the metadata image from the stream and passes it to the publisher.
pub(crate) struct MetadataLoader {
    clock: Clock,
    publisher: Arc<MetadataPublisher>,
    diagnostics: Arc<Diagnostics>,
    faults: Arc<Faults>,
    controllers: Arc<Controllers>,
    lifecycle: Rc<LifecycleManager>,
    updater: ReplicaUpdater,
    /// All metadata that has been applied so far.
    image: Image,
    name_refresher: NameRefresher,
    /// The CRC-32 of the last applied entry, unless it came in a snapshot.
    last_checksum: Option<u32>,
    /// Set once this process has seen its own registration. Only then do replicas act on metadata.
    logs_open: bool,
    /// The commit offset that the controller last reported.
    committed: Option<MetadataOffset>,
    /// Set once the logs are open and the broker has first caught up with the controller's commit offset.
    caught_up: watch::Sender<bool>,
    /// The last offset that is visible to clients.
    published: watch::Sender<Option<MetadataOffset>>,
}

/// A fatal error of the metadata stream.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    WentBack(#[from] MetadataWentBack),
    #[error(transparent)]
    Replaced(#[from] minikafka_replication::Replaced),
    #[error("the metadata cannot be applied: {0}")]
    Apply(#[from] minikafka_metadata::ApplyError),
    #[error("a metadata entry cannot be read: {0}")]
    Codec(#[from] minikafka_metadata::CodecError),
    #[error("a metadata snapshot cannot be read: {0}")]
    Snapshot(#[from] minikafka_metadata::SnapshotError),
    #[error("the controllers belong to cluster {theirs}, this broker's data to {ours}")]
    Cluster { ours: String, theirs: String },
    #[error(
        "the cluster metadata went backwards or diverged: this broker has applied it up to offset {applied}, \
         but {evidence}. The broker applied none of it and deleted nothing. Restore the controllers' \
         latest metadata, or see \"Older metadata\" in docs/operating/lost-quorum.md"
    )]
    Diverged { applied: MetadataOffset, evidence: String },
}

/// Why a metadata stream has ended.
enum Interrupted {
    /// The stream is reopened, and this reason is logged.
    Retry(String),
    /// The broker must exit.
    Fatal(LoadError),
}

impl<E: Into<LoadError>> From<E> for Interrupted {
    fn from(error: E) -> Interrupted {
        Interrupted::Fatal(error.into())
    }
}

impl MetadataLoader {
    /// Creates a loader that has applied nothing yet.
    pub(crate) fn new(
        clock: Clock,
        publisher: Arc<MetadataPublisher>,
        diagnostics: Arc<Diagnostics>,
        faults: Arc<Faults>,
        controllers: Arc<Controllers>,
        lifecycle: Rc<LifecycleManager>,
        caught_up: watch::Sender<bool>,
    ) -> MetadataLoader {
        let image = Image::clone(&publisher.metadata.load());
        let published = watch::Sender::new(None);
        MetadataLoader {
            updater: ReplicaUpdater::new(Arc::clone(&publisher)),
            clock,
            publisher,
            diagnostics,
            faults,
            controllers,
            lifecycle,
            image,
            name_refresher: NameRefresher::default(),
            last_checksum: None,
            logs_open: false,
            committed: None,
            caught_up,
            published,
        }
    }

    /// Returns a task that reports the latest published offset to the active controller, one request at a
    /// time. The controller waits for these reports before it responds to an admin request.
    pub(crate) fn confirmations(&self) -> impl Future<Output = ()> + use<> {
        let mut published = self.published.subscribe();
        let controllers = Arc::clone(&self.controllers);
        async move {
            while published.changed().await.is_ok() {
                let offset = published.borrow_and_update().expect("every update publishes an offset");
                let message = ConfirmMetadataRequest {
                    caller: controllers.caller(),
                    offset: offset.0,
                    unreachable_controller: None,
                };
                let call = async |mut client: Client| client.confirm_metadata(message.clone()).await;

                // A lost confirmation only delays an admin client briefly, and the next one covers it.
                let _ =
                    controllers.call(Some(FaultKind::Metadata), Instant::now() + CONFIRM_TIMEOUT, call).await;
            }
        }
    }

    /// Applies metadata until a fatal error occurs, which stops the broker.
    pub(crate) async fn follow(mut self) -> LoadError {
        // The retries go round the controllers, and each fails with a different message. Suppressing only
        // consecutive duplicates would thus log every retry, so all reasons of the current period are
        // remembered.
        let mut logged = BTreeSet::new();
        let mut period_start = Instant::now();

        loop {
            match self.follow_stream().await {
                Interrupted::Fatal(error) => return error,
                Interrupted::Retry(why) => {
                    if period_start.elapsed() >= LOG_PERIOD {
                        logged.clear();
                        period_start = Instant::now();
                    }
                    if logged.len() < MAX_LOGGED_REASONS && logged.insert(why.clone()) {
                        tracing::info!("reopening the metadata stream: {why}");
                    }
                }
            }

            // The creation of logs needs no controller.
            let retry_at = Instant::now() + RETRY_BACKOFF;
            while self.can_create_logs() && Instant::now() < retry_at {
                if let Err(error) = self.create_next_logs().await {
                    return error.into();
                }
            }
            sleep_until(retry_at).await;
        }
    }

    /// Opens one stream from the presumed active controller, and applies its chunks until it is interrupted.
    async fn follow_stream(&mut self) -> Interrupted {
        let mut connection = match self.controllers.connect().await {
            Ok(connection) => connection,
            Err(why) => return Interrupted::Retry(why),
        };
        let mut stream = match self.open_stream(&mut connection).await {
            Ok(stream) => stream,
            Err(interrupted) => return interrupted,
        };

        let peer = connection.voter.peer_id();
        let mut snapshot = BytesMut::new();
        loop {
            let received_before = connection.received.get();
            let chunk = tokio::select! {
                biased;
                chunk = timeout(IDLE_TIMEOUT, stream.message()) => chunk,
                () = self.lifecycle.sees_itself() => {
                    // The registration response arrived after the metadata that contains the registration.
                    if let Err(error) = self.open_logs().await {
                        return error.into();
                    }
                    self.check_caught_up();
                    continue;
                }
                // Newer metadata comes first, so a failover does not wait for a large creation.
                () = yield_now(), if self.can_create_logs() => {
                    if let Err(error) = self.create_next_logs().await {
                        return error.into();
                    }
                    continue;
                }
            };

            let chunk = match chunk {
                Ok(Ok(Some(chunk))) => chunk,
                Ok(Ok(None)) => return self.disconnect(&connection, "the stream was closed"),
                Ok(Err(status)) => return self.disconnect(&connection, status.message()),
                // On a slow link, one large chunk can take longer than the timeout to arrive.
                Err(_) if connection.received.get() - received_before >= MIN_PROGRESS => continue,
                Err(_) => return self.disconnect(&connection, "the stream timed out"),
            };
            if self.faults.pass(FaultKind::Metadata, peer, Direction::In).await.is_err() {
                return Interrupted::Retry("dropped by an injected fault".to_owned());
            }

            self.diagnostics.metrics.record_controller_contact(self.clock.mono());
            self.diagnostics.metrics.set_applying_metadata(true);
            let handled = self.handle_chunk(chunk, &mut snapshot, &connection).await;
            self.diagnostics.metrics.set_applying_metadata(false);
            if let Err(interrupted) = handled {
                return interrupted;
            }
        }
    }

    /// Requests the metadata that follows the last applied entry.
    async fn open_stream(
        &self,
        connection: &mut Connection,
    ) -> Result<Streaming<MetadataChunk>, Interrupted> {
        let from = self.image.offset().map_or(0, |applied| applied.0 + 1);
        let mut request =
            Request::new(FollowMetadataRequest { caller: self.controllers.caller(), from_offset: from });

        // The term and checksum let the controller check that its log has the same entry at that offset.
        if let Some(last) = self.image.position() {
            request.metadata_mut().insert(LAST_TERM_HEADER, last.term.0.into());
        }
        if let Some(checksum) = self.last_checksum {
            request.metadata_mut().insert(LAST_CHECKSUM_HEADER, checksum.into());
        }

        let opened = timeout(IDLE_TIMEOUT, connection.client.follow_metadata(request)).await;
        let stream = match opened {
            Ok(Ok(stream)) => stream.into_inner(),
            Ok(Err(status)) => return Err(self.disconnect(connection, status.message())),
            Err(_) => return Err(self.disconnect(connection, "no response")),
        };
        self.diagnostics.emit(NodeEvent::MetadataFeed { controller: connection.voter.address.clone(), from });
        Ok(stream)
    }

    /// Drops the connection, so that the stream is reopened at the next controller.
    fn disconnect(&self, connection: &Connection, why: &str) -> Interrupted {
        self.controllers.disconnect(connection);
        Interrupted::Retry(format!("controller at {}: {why}", connection.voter.address))
    }

    /// Builds the fatal error for controllers whose metadata contradicts what this broker has applied.
    fn diverged(&self, evidence: String) -> Interrupted {
        LoadError::Diverged { applied: self.image.offset().unwrap_or(MetadataOffset::ZERO), evidence }.into()
    }

    /// Handles one message of the stream. `snapshot` holds the pieces of an incomplete snapshot.
    async fn handle_chunk(
        &mut self,
        chunk: MetadataChunk,
        snapshot: &mut BytesMut,
        connection: &Connection,
    ) -> Result<(), Interrupted> {
        match chunk.body {
            Some(Body::Entry(entry)) => self.handle_entry(&entry).await,
            Some(Body::Snapshot(piece)) => self.handle_snapshot_piece(&piece, snapshot).await,
            Some(Body::Voters(voters)) => {
                let voters =
                    voters.endpoints.into_iter().map(|(id, endpoint)| (ControllerId(id), endpoint)).collect();
                self.controllers.set_dynamic_voters(&voters);
                self.publisher.metadata.set_dynamic_voters(voters);
                Ok(())
            }
            Some(Body::Progress(progress)) => self.handle_progress(progress).await,
            Some(Body::Refused(status)) => Err(self.handle_refusal(status, connection)),
            None => Ok(()),
        }
    }

    /// Records the controller's commit offset. The controller also reports it on an idle stream, so the
    /// loader's periodic work is done here.
    async fn handle_progress(&mut self, progress: Progress) -> Result<(), Interrupted> {
        // `publish` checks each entry for a later process that has registered with this broker's id. That
        // check cannot work until this process knows its own broker epoch, so it is repeated here.
        self.lifecycle.check_not_replaced(&self.image)?;

        // The controller orders its brokers to refuse clients while there is evidence that this cluster was
        // started by mistake in place of an older one. `suspension` holds the reason.
        self.lifecycle.gate.set_suspension(progress.suspension);
        self.committed = Some(MetadataOffset(progress.committed));
        self.name_refresher.update(&self.image, &self.controllers, &self.publisher.settings);

        if self.updater.is_behind() {
            // The replicas missed metadata because the disk hung. If the disk has recovered, the updater
            // replaces the empty delta with the changes that they missed.
            self.apply_to_replicas(Some(Delta::default())).await?;
        } else if self.logs_open && self.image.offset() >= self.committed {
            self.publisher.mark_current(self.clock.mono());
        }
        self.check_caught_up();
        Ok(())
    }

    /// Handles a controller's refusal to stream. OFFSET_OUT_OF_RANGE is fatal: the controllers lack metadata
    /// that this broker has applied. After any other refusal, another controller is tried.
    fn handle_refusal(&self, status: Status, connection: &Connection) -> Interrupted {
        if status.error_code == i32::from(ErrorCode::OffsetOutOfRange.code()) {
            return self.diverged(status.message);
        }

        if self.controllers.is_foreign(connection, &status) {
            self.controllers.disconnect(connection);
        } else {
            self.controllers.redirected(connection, &status);
        }
        Interrupted::Retry(format!("controller at {}: {}", connection.voter.address, status.message))
    }

    /// Applies one committed entry of the metadata log, unless the image already contains it.
    async fn handle_entry(&mut self, entry: &MetadataEntry) -> Result<(), Interrupted> {
        let at = Position { offset: MetadataOffset(entry.offset), term: Term(entry.term) };
        if self.image.offset().is_some_and(|applied| at.offset <= applied) {
            return Ok(());
        }

        let records = decode_records(&entry.records)?;
        let delta = self.image.apply(at, &records)?;
        self.last_checksum = Some(crc32fast::hash(&entry.records));
        self.diagnostics.metrics.metadata_applied(WallMs(entry.timestamp_ms));
        Ok(self.publish(delta).await?)
    }

    /// Appends a piece to `snapshot`. A complete snapshot replaces the image, unless it belongs to another
    /// cluster or contradicts the metadata that this broker has applied.
    async fn handle_snapshot_piece(
        &mut self,
        piece: &SnapshotPiece,
        snapshot: &mut BytesMut,
    ) -> Result<(), Interrupted> {
        if piece.position == 0 {
            snapshot.clear();
        }
        if piece.total > MAX_SNAPSHOT_BYTES || piece.position != snapshot.len() as u64 {
            return Err(Interrupted::Retry(format!(
                "invalid chunk of a {}-byte snapshot: position {}, expected {}",
                piece.total,
                piece.position,
                snapshot.len()
            )));
        }

        snapshot.extend_from_slice(&piece.chunk);
        if (snapshot.len() as u64) < piece.total {
            return Ok(());
        }

        let image = decode_snapshot(&std::mem::take(snapshot).freeze())?;
        let knows_cluster = !self.image.cluster().0.is_empty();
        if knows_cluster && image.cluster() != self.image.cluster() {
            let ours = self.image.cluster().0.clone();
            let theirs = image.cluster().0.clone();
            return Err(Interrupted::Fatal(LoadError::Cluster { ours, theirs }));
        }
        if let Some(evidence) = contradiction(&self.image, &image) {
            return Err(self.diverged(format!("the quorum's snapshot {evidence}")));
        }

        self.last_checksum = None;
        let delta = Delta::between(&self.image, &image);
        self.image = image;
        Ok(self.publish(delta).await?)
    }

    /// Passes the image, which has just changed by `delta`, to the replicas, the clients and the lifecycle.
    async fn publish(&mut self, delta: Delta) -> Result<(), LoadError> {
        self.lifecycle.check_not_replaced(&self.image)?;
        self.adopt_founding();

        // Metadata from before this process's registration describes an earlier incarnation of the broker, so
        // the replicas must not act on it (KAFKA-10527).
        if self.logs_open {
            self.apply_to_replicas(Some(delta)).await?;
        } else {
            // The log manager only takes note of the change, and `publish_only` bypasses the replicas.
            self.publisher.logs.replay(&delta);
            self.publisher.publish_only(&self.image);
        }

        let Some(offset) = self.image.offset() else { return Ok(()) };
        self.confirm_if_complete();
        let has_own_registration = self.lifecycle.metadata(offset, &self.image);
        if has_own_registration {
            self.open_logs().await?;
        }
        self.check_caught_up();
        Ok(())
    }

    /// Whether a change has left logs to create, and no update hangs on the disk.
    fn can_create_logs(&self) -> bool {
        self.publisher.logs.has_uncreated_logs() && !self.updater.is_behind()
    }

    async fn create_next_logs(&mut self) -> Result<(), MetadataWentBack> {
        self.apply_to_replicas(Some(Delta::default())).await?;
        self.confirm_if_complete();
        self.check_caught_up();
        Ok(())
    }

    /// Reports the image as applied, unless some of its logs have yet to be created.
    fn confirm_if_complete(&self) {
        if let Some(offset) = self.image.offset()
            && !self.can_create_logs()
        {
            self.published.send_replace(Some(offset));
        }
    }

    /// Copies the image's founding into the identity that this broker presents to other nodes. A founding
    /// identifies one initial start of a quorum, and so tells apart two clusters with the same cluster id.
    ///
    /// Until the logs are open, the image may be older than the founding that is stored in the log directory,
    /// so a known founding is not overwritten.
    fn adopt_founding(&self) {
        let identity = self.controllers.identity();
        if self.logs_open || identity.founding().is_none() {
            identity.set_founding(self.image.founding());
        }
    }

    /// Opens the logs, unless they are open. The image must contain this process's registration.
    async fn open_logs(&mut self) -> Result<(), MetadataWentBack> {
        if self.logs_open {
            return Ok(());
        }
        self.logs_open = true;
        self.apply_to_replicas(None).await
    }

    /// Lets the replicas act on the image. `delta` is `None` for the first image, which opens the logs.
    async fn apply_to_replicas(&mut self, delta: Option<Delta>) -> Result<(), MetadataWentBack> {
        assert!(self.logs_open, "replicas must not act on metadata from before the broker's registration");

        let image = self.lifecycle.broker_epoch().and_then(|epoch| RegisteredImage::new(&self.image, epoch));
        let image = image.expect("the broker has seen its registration").with_checksum(self.last_checksum);
        self.updater.apply(image, delta).await?;
        if !self.publisher.logs.has_uncreated_logs() && !self.updater.is_behind() {
            *self.diagnostics.metrics.applied_offset.lock() = self.image.offset();
        }
        Ok(())
    }

    /// Signals that the broker can serve once all committed metadata is applied.
    fn check_caught_up(&mut self) {
        let (Some(applied), Some(committed)) = (self.image.offset(), self.committed) else { return };
        if self.logs_open && applied >= committed && !self.can_create_logs() && !*self.caught_up.borrow() {
            self.diagnostics.emit(NodeEvent::CaughtUp { offset: applied });
            self.caught_up.send_replace(true);
        }
    }
}
