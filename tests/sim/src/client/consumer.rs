//! A consumer that reads from leaders and followers, and sometimes starts over.

use minikafka_model::{BrokerId, Offset, TopicPartition};

use crate::context::{ClientEvent, Context, Input, Observation, Timer};
use crate::message::{Message, Node, ReadResult};

pub(crate) struct Consumer {
    pub(crate) position: Offset,
    /// Set at the end of the run, when it must reach the log end.
    pub(crate) finishing: bool,
}

impl Consumer {
    pub(crate) fn new() -> Consumer {
        Consumer { position: Offset::ZERO, finishing: false }
    }

    pub(crate) fn step(&mut self, cx: &Context, at: TopicPartition, brokers: &[BrokerId], input: Input) {
        match input {
            Input::Timer(_) => {
                if !self.finishing && cx.chance(2) {
                    self.seek(cx, at, Offset::ZERO);
                }
                cx.send(Node::Broker(cx.pick(brokers)), Message::Consume { at, position: self.position });
                cx.after(cx.millis(20..if self.finishing { 150 } else { 600 }), Timer::Tick);
            }
            Input::Message(broker, Message::Consumed { position, result }) if position == self.position => {
                match result {
                    ReadResult::Records { records, end } => {
                        for record in records {
                            self.skip_to(cx, at, record.offset);
                            self.position = record.offset.next();
                            cx.observe(Observation::Client(at, ClientEvent::Consumed(record)));
                        }
                        self.skip_to(cx, at, end.unwrap_or(position));
                        // A fetch returns one segment, which may hold a single record.
                        if self.finishing && self.position > position {
                            cx.send(broker, Message::Consume { at, position: self.position });
                        }
                    }
                    ReadResult::OutOfRange { log_start } => self.seek(cx, at, log_start),
                    ReadResult::Failed => {}
                }
            }
            _ => {}
        }
    }

    fn skip_to(&mut self, cx: &Context, at: TopicPartition, to: Offset) {
        if self.position < to {
            cx.observe(Observation::Client(at, ClientEvent::Skipped { from: self.position, to }));
            self.position = to;
        }
    }

    fn seek(&mut self, cx: &Context, at: TopicPartition, position: Offset) {
        self.position = position;
        cx.observe(Observation::Client(at, ClientEvent::Seek));
    }
}
