//! A controller's metadata stream to one broker, by the rules of `controller/src/feed_stream.rs`. A standby
//! controller serves it too.

use std::time::Duration;

use minikafka_metadata::Position;
use minikafka_model::Mono;
use minikafka_quorum::{Cursor, Engine, Next};
use minikafka_replication::StreamId;

use crate::context::{Context, Timer};
use crate::coverage::Event;
use crate::message::{FeedItem, Message, Node};
use crate::setup::ms;

const PROGRESS_INTERVAL: Duration = ms(500);

pub(crate) struct Subscription {
    broker: Node,
    pub(crate) stream: StreamId,
    cursor: Cursor,
    next_progress: Mono,
}

impl Subscription {
    pub(crate) fn new(broker: Node, stream: StreamId, applied: Option<Position>, now: Mono) -> Subscription {
        Subscription { broker, stream, cursor: Cursor::after(applied, now), next_progress: now }
    }

    /// Sends what is due. A controller that lags or knows no leader stays silent, until the broker turns to
    /// another.
    pub(crate) fn publish<R>(&mut self, cx: &Context, engine: &Engine<R>) {
        let feed = engine.feed();
        while self.next_progress <= cx.now() || self.cursor.next != feed.end() {
            let item = match feed.next(&mut self.cursor, 1, usize::MAX) {
                Next::Entries(mut entries) => {
                    if !engine.raft().leads() {
                        cx.count(Event::StandbyFedBroker);
                    }
                    FeedItem::Entry(entries.remove(0))
                }
                Next::Snapshot(snapshot) => FeedItem::Snapshot(snapshot),
                Next::UpToDate { committed } => {
                    let status = engine.status();
                    if status.leader.is_none()
                        || !engine.raft().is_caught_up()
                        || committed < status.committed
                    {
                        return;
                    }
                    self.next_progress = cx.now().after(PROGRESS_INTERVAL);
                    cx.after(PROGRESS_INTERVAL, Timer::Feed);
                    FeedItem::Progress(committed)
                }
                Next::Ahead => return,
                Next::Diverged(divergence) => {
                    return cx.exit(format_args!("{:?}: {divergence}", self.broker));
                }
            };
            cx.send(self.broker, Message::Metadata { stream: self.stream, item });
        }
    }
}
