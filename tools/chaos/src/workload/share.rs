//! A share group whose members come and go, and accept, reject, release or abandon their records.
//!
//! A record is *settled* once a member has accepted or rejected it. The members add each delivery, lock and
//! settlement to a history. That history checks that no two members hold a record at once, that a settled
//! record is not delivered again, and that the group skips no record.

use std::sync::Arc;
use std::time::{Duration, Instant};

use minikafka_client::{AcknowledgeType, Client, Error, ErrorCode, ShareConsumer, ShareRecord};
use minikafka_model::{Mono, Offset};
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::recorder::Recorder;
use crate::topics::ARCHIVE;

pub(super) const GROUP: &str = "share";
pub(super) const MEMBERS: usize = 3;
pub(super) const SETTINGS: [(&str, &str); 2] = [("fetch.min.bytes", "16384"), ("group.id", GROUP)];

/// The group's start offset may move past an unsettled record only once the record has reached
/// `group.share.delivery.count.limit`, which is 10. Members see only the deliveries whose responses arrive,
/// so the check requires only that a member has seen this lower delivery count.
const MIN_SEEN_DELIVERIES: i16 = 6;
/// How long a member stalls to let its locks expire. It exceeds `group.share.record.lock.duration.ms`.
const STALL: Duration = Duration::from_millis(3500);
/// The range of the random time for which a member stays in the group.
const LIFETIME_MS: std::ops::Range<u64> = 5_000..30_000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct ShareContext {
    recorder: Arc<Mutex<Recorder>>,
    started: Instant,
}

/// Chooses how to acknowledge a record. One record in a thousand is always released, and so reaches the
/// delivery limit. Of the others, 1 % are released and 1 % rejected at random.
fn choose_acknowledgement(record: &ShareRecord) -> AcknowledgeType {
    match (record.record.offset.0 % 1000, rand::random_range(0..100)) {
        (0, _) | (_, 0) => AcknowledgeType::Release,
        (_, 1) => AcknowledgeType::Reject,
        _ => AcknowledgeType::Accept,
    }
}

fn position(record: &ShareRecord) -> (i32, Offset) {
    (record.record.partition.0, record.record.offset)
}

impl ShareContext {
    pub(super) fn register(recorder: Arc<Mutex<Recorder>>) -> ShareContext {
        recorder.lock().share_offsets = Some(Default::default());
        ShareContext { recorder, started: Instant::now() }
    }

    /// Starts the group at offset 0, and then runs the members and follows their progress.
    pub(super) async fn run(self, clients: Vec<Client>) {
        let admin = clients[0].admin();
        let start = (0..3).map(|index| ((ARCHIVE.to_owned(), index), Offset(0))).collect();
        while admin.alter_share_group_offsets(GROUP, &start).await.is_err() {
            sleep(PROGRESS_INTERVAL).await;
        }
        let members = futures::future::join_all(clients.iter().map(|client| self.run_members(client)));
        tokio::join!(members, self.follow_progress(&clients[0]));
    }

    /// Converts a time to the history's clock, which starts when the group is registered.
    fn history_time(&self, time: Instant) -> Mono {
        Mono(0).after(time.saturating_duration_since(self.started))
    }

    /// Runs one member after another. Half of them are dropped without a call of `close`.
    async fn run_members(&self, client: &Client) {
        loop {
            let mut consumer = client.share_consumer().subscribe([ARCHIVE]);
            let end = Instant::now() + Duration::from_millis(rand::random_range(LIFETIME_MS));
            while let Ok(polled) =
                timeout(end.saturating_duration_since(Instant::now()), consumer.poll()).await
            {
                match polled {
                    Ok(records) => self.process(&mut consumer, &records).await,
                    Err(error) => return self.record_error(&error),
                }
                if Instant::now() >= end {
                    break;
                }
            }
            if rand::random() {
                drop(consumer.close().await);
            }
        }
    }

    /// Acknowledges the records of one poll, and adds each step to the history.
    async fn process(&self, consumer: &mut ShareConsumer, records: &[ShareRecord]) {
        let received = Instant::now();
        let decisions: Vec<_> = records.iter().map(choose_acknowledgement).collect();
        let to_settle = || records.iter().zip(&decisions).filter(|(_, it)| **it != AcknowledgeType::Release);
        for record in records {
            self.recorder.lock().share.delivered(
                position(record),
                record.delivery_count,
                record.lock_epoch,
                self.history_time(record.requested),
            );
        }

        // Now and then the member lets its locks expire.
        if rand::random_ratio(1, 200) {
            sleep(STALL).await;
        }

        for (record, decision) in records.iter().zip(&decisions) {
            if let Err(error) = consumer.acknowledge(record, *decision) {
                self.record_error(&error);
            }
        }
        for (record, _) in to_settle() {
            self.recorder.lock().share.settling(position(record));
        }
        let sent = Instant::now();
        let result = consumer.commit().await;

        let Recorder { share, verdict, .. } = &mut *self.recorder.lock();
        // Success or `INVALID_RECORD_STATE` shows that the member's share session still existed when it sent
        // the commit. So the member held each record's lock from receiving the record until then, or until
        // the lock expired.
        let has_session_lasted = match &result {
            Ok(_) => true,
            Err(error) => error.kafka_code() == Some(ErrorCode::InvalidRecordState),
        };
        if has_session_lasted {
            for record in records {
                let held = self.history_time(received)..self.history_time(sent.min(record.locked_until));
                share.locked(position(record), record.lock_epoch, held);
            }
        }
        if result.is_ok() {
            verdict.share_settled += to_settle().count() as u64;
            for (record, _) in to_settle() {
                share.settled(position(record), record.lock_epoch, self.history_time(Instant::now()));
            }
        }
    }

    /// Polls the group's start offsets, and tells the history about each record that they have moved past.
    async fn follow_progress(&self, client: &Client) {
        loop {
            sleep(PROGRESS_INTERVAL).await;
            let Ok(offsets) = client.admin().share_group_offsets(GROUP).await else { continue };
            let Recorder { share, share_offsets, .. } = &mut *self.recorder.lock();
            for ((_, partition), offset) in offsets {
                let known = share_offsets.get_or_insert_default().entry(partition).or_insert(Offset(0));
                let start = offset.start_offset.unwrap_or(Offset(0)).max(*known);
                (known.0..start.0)
                    .for_each(|offset| share.passed((partition, Offset(offset)), MIN_SEEN_DELIVERIES));
                *known = start;
            }
        }
    }

    fn record_error(&self, error: &Error) {
        self.recorder.lock().verdict.fatal_client_errors.add(1, error);
    }
}
