//! Follows the metadata: committed entries, or a snapshot where the controllers' log no longer reaches back, and applies them.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use minikafka_log_manager::{MetadataWentBack, RegisteredImage};
use minikafka_metadata::{Delta, Image, Position, decode_records, decode_snapshot};
use minikafka_model::{ControllerId, ErrorCode, MetadataOffset, Term, WallMs};
use minikafka_node::{Direction, FaultKind};
use minikafka_proto::cluster::metadata_chunk::Body;
use minikafka_proto::cluster::{
    ConfirmMetadataRequest, FollowMetadataRequest, MetadataChunk, MetadataEntry, SnapshotPiece,
};
use minikafka_proto::{LAST_CHECKSUM_HEADER, LAST_TERM_HEADER};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Request;

use super::controllers::{Client, Controllers, Reached};
use super::heartbeats::Life;
use crate::event::NodeEvent;
use crate::service::Service;

/// Before the feed is asked for anew.
const RETRY: Duration = Duration::from_millis(50);
/// Controllers say at least this often what is committed; a feed that is silent for longer is given up.
const SILENCE: Duration = Duration::from_secs(5);
/// How long the active controller is looked for to tell it how far the metadata is applied; after that it has stopped waiting.
const CONFIRM: Duration = Duration::from_secs(1);
/// The largest snapshot that is taken.
const LARGEST_SNAPSHOT: u64 = 1 << 30;

/// The metadata as far as this broker has applied it.
pub(crate) struct Feed {
    service: Arc<Service>,
    controllers: Arc<Controllers>,
    life: Rc<Life>,
    image: Image,
    /// The CRC-32 of the last applied entry, unless it came in a snapshot.
    last_checksum: Option<u32>,
    /// Replicas take roles: this process has seen its own registration.
    adopted: bool,
    /// Committed, by the controllers' last word.
    committed: Option<MetadataOffset>,
    /// Whether everything committed at the start is applied.
    caught_up: watch::Sender<bool>,
    /// How far the doors show it.
    shown: watch::Sender<Option<MetadataOffset>>,
}

/// Why the feed stops for good.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FeedError {
    #[error(transparent)]
    WentBack(#[from] MetadataWentBack),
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
         metadata, or see \"lost quorum\" in docs/operations.md"
    )]
    Diverged { applied: MetadataOffset, evidence: String },
}

enum Interrupted {
    /// Ask again.
    Retry(String),
    Fatal(FeedError),
}

impl<E: Into<FeedError>> From<E> for Interrupted {
    fn from(error: E) -> Interrupted {
        Interrupted::Fatal(error.into())
    }
}

impl Feed {
    /// A feed that has applied nothing yet.
    pub(crate) fn new(
        service: Arc<Service>,
        controllers: Arc<Controllers>,
        life: Rc<Life>,
        caught_up: watch::Sender<bool>,
    ) -> Feed {
        let image = Image::clone(&service.image.load());
        let shown = watch::Sender::new(None);
        Feed {
            service,
            controllers,
            life,
            image,
            last_checksum: None,
            adopted: false,
            committed: None,
            caught_up,
            shown,
        }
    }

    /// What tells the active controller how far the doors show the metadata: one word at a time, always the newest.
    pub(crate) fn confirmations(&self) -> impl Future<Output = ()> + use<> {
        let (mut shown, controllers) = (self.shown.subscribe(), Arc::clone(&self.controllers));
        async move {
            while shown.changed().await.is_ok() {
                let Some(offset) = *shown.borrow_and_update() else { continue };
                let message = ConfirmMetadataRequest { caller: controllers.caller(), offset: offset.0 };
                let call = async |mut client: Client| client.confirm_metadata(message.clone()).await;
                // Unheard, it costs the waiting client a moment; the next word says this too.
                let _unheard =
                    controllers.ask(Some(FaultKind::Metadata), Instant::now() + CONFIRM, call).await;
            }
        }
    }

    /// Follows until the metadata cannot be applied, which ends the process.
    pub(crate) async fn follow(mut self) -> FeedError {
        let mut last = String::new();
        loop {
            match self.follow_one().await {
                Interrupted::Fatal(error) => return error,
                Interrupted::Retry(why) => {
                    if why != last {
                        tracing::info!("the metadata feed is asked for anew: {why}");
                        last = why;
                    }
                }
            }
            sleep(RETRY).await;
        }
    }

    async fn follow_one(&mut self) -> Interrupted {
        let mut reached = match self.controllers.reach().await {
            Ok(reached) => reached,
            Err(why) => return Interrupted::Retry(why),
        };
        let from = self.image.offset().map_or(0, |applied| applied.0 + 1);
        let mut request =
            Request::new(FollowMetadataRequest { caller: self.controllers.caller(), from_offset: from });
        if let Some(last) = self.image.position() {
            request.metadata_mut().insert(LAST_TERM_HEADER, last.term.0.into());
        }
        if let Some(checksum) = self.last_checksum {
            request.metadata_mut().insert(LAST_CHECKSUM_HEADER, checksum.into());
        }
        let opened = timeout(SILENCE, reached.client.follow_metadata(request)).await;
        let mut stream = match opened {
            Ok(Ok(stream)) => stream.into_inner(),
            Ok(Err(status)) => return self.lost(&reached, status.message()),
            Err(_) => return self.lost(&reached, "no answer"),
        };
        self.service.tell(NodeEvent::MetadataFeed { controller: reached.voter.address.clone(), from });
        let peer = reached.voter.id.map_or(-1, |id: ControllerId| id.0);
        let mut snapshot = BytesMut::new();
        loop {
            let chunk = tokio::select! {
                chunk = timeout(SILENCE, stream.message()) => chunk,
                () = self.life.sees_itself() => {
                    // The answer to the registration came later than the metadata that holds it.
                    if let Err(error) = self.adopt().await {
                        return error.into();
                    }
                    self.look_caught_up();
                    continue;
                }
            };
            let chunk = match chunk {
                Ok(Ok(Some(chunk))) => chunk,
                Ok(Ok(None)) => return self.lost(&reached, "it ended the feed"),
                Ok(Err(status)) => return self.lost(&reached, status.message()),
                Err(_) => return self.lost(&reached, "it fell silent"),
            };
            if self.service.faults.pass(FaultKind::Metadata, peer, Direction::In).await.is_err() {
                return Interrupted::Retry("dropped by a fault of the lab".to_owned());
            }
            self.service.metrics.heard_controller(self.service.clock.mono());
            if let Err(interrupted) = self.chunk(chunk, &mut snapshot, &reached).await {
                return interrupted;
            }
        }
    }

    fn lost(&self, reached: &Reached, why: &str) -> Interrupted {
        self.controllers.give_up_on(reached);
        Interrupted::Retry(format!("controller at {}: {why}", reached.voter.address))
    }

    fn diverged(&self, evidence: String) -> Interrupted {
        FeedError::Diverged { applied: self.image.offset().unwrap_or(MetadataOffset::ZERO), evidence }.into()
    }

    async fn chunk(
        &mut self,
        chunk: MetadataChunk,
        snapshot: &mut BytesMut,
        reached: &Reached,
    ) -> Result<(), Interrupted> {
        match chunk.body {
            Some(Body::Entry(entry)) => self.entry(&entry).await,
            Some(Body::Snapshot(piece)) => self.snapshot_piece(&piece, snapshot).await,
            Some(Body::Progress(progress)) => {
                self.committed = Some(MetadataOffset(progress.committed));
                if self.adopted && self.image.offset() >= self.committed {
                    self.service.logs.metadata_is_current(self.service.clock.mono());
                }
                self.look_caught_up();
                Ok(())
            }
            Some(Body::Refused(status))
                if status.error_code == i32::from(ErrorCode::OffsetOutOfRange.code()) =>
            {
                Err(self.diverged(status.message))
            }
            Some(Body::Refused(status)) => {
                self.controllers.redirected(reached, &status);
                Err(Interrupted::Retry(format!(
                    "controller at {}: {}",
                    reached.voter.address, status.message
                )))
            }
            None => Ok(()),
        }
    }

    async fn entry(&mut self, entry: &MetadataEntry) -> Result<(), Interrupted> {
        let at = Position { offset: MetadataOffset(entry.offset), term: Term(entry.term) };
        if self.image.offset().is_some_and(|applied| at.offset <= applied) {
            return Ok(());
        }
        let records = decode_records(&entry.records)?;
        let delta = self.image.apply(at, &records)?;
        self.last_checksum = Some(crc32fast::hash(&entry.records));
        self.service.metrics.metadata_applied(WallMs(entry.timestamp_ms));
        Ok(self.applied(delta).await?)
    }

    async fn snapshot_piece(
        &mut self,
        piece: &SnapshotPiece,
        snapshot: &mut BytesMut,
    ) -> Result<(), Interrupted> {
        if piece.position == 0 {
            snapshot.clear();
        }
        if piece.total > LARGEST_SNAPSHOT || piece.position != snapshot.len() as u64 {
            return Err(Interrupted::Retry(format!(
                "a snapshot of {} bytes came with a piece for {} where {} was due",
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
        if image.cluster() != self.image.cluster() && !self.image.cluster().0.is_empty() {
            let (ours, theirs) = (self.image.cluster().0.clone(), image.cluster().0.clone());
            return Err(Interrupted::Fatal(FeedError::Cluster { ours, theirs }));
        }
        if let Some(evidence) = contradiction(&self.image, &image) {
            return Err(self.diverged(format!("the quorum's snapshot {evidence}")));
        }
        self.last_checksum = None;
        let delta = Delta::between(&self.image, &image);
        self.image = image;
        Ok(self.applied(delta).await?)
    }

    async fn applied(&mut self, delta: Delta) -> Result<(), MetadataWentBack> {
        if self.adopted {
            self.apply_to_replicas(Some(delta)).await?;
        } else {
            self.service.show(&self.image);
        }
        let Some(offset) = self.image.offset() else { return Ok(()) };
        self.shown.send_replace(Some(offset));
        if self.life.metadata(offset, &self.image) {
            self.adopt().await?;
        }
        self.look_caught_up();
        Ok(())
    }

    /// Opens the logs, once the metadata contains this process's registration.
    async fn adopt(&mut self) -> Result<(), MetadataWentBack> {
        if std::mem::replace(&mut self.adopted, true) { Ok(()) } else { self.apply_to_replicas(None).await }
    }

    /// Works on another thread: many logs can take longer than a session, and heartbeats must go on.
    async fn apply_to_replicas(&self, delta: Option<Delta>) -> Result<(), MetadataWentBack> {
        let image = self.life.broker_epoch().and_then(|epoch| RegisteredImage::new(&self.image, epoch));
        let image = image.expect("the broker has seen its registration");
        let service = Arc::clone(&self.service);
        match tokio::task::spawn_blocking(move || service.apply(image, delta.as_ref())).await {
            Ok(result) => result,
            Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
            Err(_shutting_down) => Ok(()),
        }
    }

    /// Once everything committed so far is applied the broker can serve.
    fn look_caught_up(&mut self) {
        let (Some(applied), Some(committed)) = (self.image.offset(), self.committed) else { return };
        if self.adopted && applied >= committed && !*self.caught_up.borrow() {
            self.service.tell(NodeEvent::CaughtUp { offset: applied });
            self.caught_up.send_replace(true);
        }
    }
}

/// Evidence that `new` is not a later state of `old`. The controller cannot check this itself, because it
/// sends a snapshot only when it no longer has the broker's last entry.
fn contradiction(old: &Image, new: &Image) -> Option<String> {
    if new.offset() < old.offset() || new.next_producer_id() < old.next_producer_id() {
        return Some("is older".to_owned());
    }
    // A broker epoch is the offset of the registration, so `old` has seen every epoch up to its own offset.
    for (id, broker) in new.brokers() {
        let known = old
            .broker(*id)
            .is_some_and(|it| (it.epoch, it.incarnation) == (broker.epoch, broker.incarnation));
        if !known && Some(broker.registered_at()) <= old.offset() {
            return Some(format!("has another registration of broker {id}"));
        }
    }
    let (at, _) = old.partitions().find(|(at, before)| match new.partition(*at) {
        Some(after) => after.partition_epoch < before.partition_epoch,
        None => new.topic(at.topic).is_some(),
    })?;
    Some(format!("has an older state of partition {}-{}", old.topic_name(at.topic)?, at.partition))
}
