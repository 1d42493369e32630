//! A `read_committed` consumer that reads from leaders and followers, and watches one producer's group offset.

use minikafka_group::{Body, Caller, Request, Response};
use minikafka_history::TransactionId;
use minikafka_model::{BrokerId, Mono, Offset, TopicPartition};
use minikafka_replication::StreamId;
use minikafka_wire::offset_fetch::RequestGroup;

use crate::committed::group_of;
use crate::context::{Context, Input, Timer};
use crate::coverage::Event;
use crate::message::{Message, Node};

pub(crate) struct CommittedConsumer {
    pub(crate) position: Offset,
    pub(crate) producer: u16,
    /// The last response to OffsetFetch: an offset, or -1 for none. `None` while a commit is pending.
    pub(crate) stable_offset: Option<i64>,
}

impl CommittedConsumer {
    pub(crate) fn new(producer: u16) -> CommittedConsumer {
        CommittedConsumer { position: Offset::ZERO, producer, stable_offset: None }
    }

    pub(crate) fn step(&mut self, cx: &Context, at: TopicPartition, brokers: &[BrokerId], input: Input) {
        let mut history = cx.transactions.borrow_mut();
        match input {
            Input::Timer(_) => {
                cx.send(
                    Node::Broker(cx.pick(brokers)),
                    Message::ConsumeCommitted { at, position: self.position },
                );
                if cx.workload.has_groups {
                    brokers.iter().for_each(|broker| self.fetch_offset(cx, *broker));
                }
                cx.after(cx.millis(20..200), Timer::Tick);
            }
            Input::Message(_, Message::ConsumedCommitted { position, end, records })
                if position == self.position =>
            {
                self.position = end;
                for (offset, record) in records {
                    cx.count(Event::TransactionalRecordConsumed);
                    history.consumed(at.partition.0, offset, record);
                }
            }
            Input::Message(_, Message::GroupResponse { result, .. }) => {
                let Ok(Response::Offsets(topics)) = *result else { return };
                let fetched = topics.first().map(|it| &it.partitions[0]);
                self.stable_offset =
                    fetched.map_or(Some(-1), |it| (it.error_code == 0).then_some(it.committed_offset));
                if let Some(Ok(number)) = self.stable_offset.map(u32::try_from) {
                    cx.count(Event::TransactionalOffsetFetched);
                    history.read_offset(TransactionId { producer: self.producer, number });
                }
            }
            _ => {}
        }
    }

    fn fetch_offset(&self, cx: &Context, broker: BrokerId) {
        let request = Box::new(Request {
            group_id: group_of(self.producer),
            caller: Caller {
                client_id: "sim".into(),
                address: [127, 0, 0, 1].into(),
                version: 8,
                requester: None,
            },
            body: Body::Fetch { request: RequestGroup::default(), require_stable: true },
        });
        cx.send(
            Node::Broker(broker),
            Message::GroupRequest { stream: StreamId(cx.next_id()), expires: Mono(u64::MAX), request },
        );
    }
}
