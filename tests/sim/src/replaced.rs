//! A frozen broker whose id has passed to a new machine. It keeps its connections, and runs beside its successor
//! when it wakes up.

use std::collections::BTreeSet;

use minikafka_model::{BrokerId, Mono};
use minikafka_storage::SimDisk;

use crate::broker::Broker;
use crate::cluster::{Cluster, Process};
use crate::context::{Checked, Input, Observation, Output};
use crate::coverage::Event;
use crate::message::{Message, Node};
use crate::setup::SESSION;

pub(crate) struct ReplacedBroker {
    broker: Box<Broker>,
    incarnation: u64,
    /// Inputs that arrived while it was frozen; `None` once it is awake.
    frozen: Option<Vec<Input>>,
    frozen_at: Mono,
    /// Until this has passed, no heartbeat can have told it whether it was replaced.
    silent_until: Option<Mono>,
    /// Streams and calls with lower ids began before the replacement.
    replaced_at: u64,
    /// The streams and calls that it has used since.
    connections: BTreeSet<u64>,
}

fn connection(message: &Message) -> Option<u64> {
    match message {
        Message::Request { call, .. } | Message::Response { call, .. } => Some(*call),
        Message::TransactionResponse { call, .. } => Some(call.0),
        _ => message.stream().map(|stream| stream.0),
    }
}

impl ReplacedBroker {
    /// Whether an input for this incarnation of a node goes to the replaced process.
    pub(crate) fn receives(&self, to: Node, incarnation: u64, input: &Input) -> bool {
        let is_own = |id| id < self.replaced_at || self.connections.contains(&id);
        to == Node::Broker(self.broker.id)
            && match input {
                Input::Message(_, message) => connection(message).is_some_and(is_own),
                Input::Timer(_) | Input::Terminate => incarnation == self.incarnation,
            }
    }
}

impl Cluster {
    /// Freezes a running broker, and gives its id to a machine with an empty disk that has yet to start.
    pub(crate) fn replace(&mut self, id: BrokerId) -> Checked {
        ensure!(self.replaced.is_none(), "a replaced broker is still running");
        let replaced_at = self.cx.next_id();
        let frozen_at = self.cx.now();
        let machine = self.machine(Node::Broker(id));
        let Some(Process::Broker(broker)) = machine.process.take() else {
            return Err(format!("broker {id} is not running"));
        };
        machine.disk = SimDisk::new();
        self.replaced = Some(ReplacedBroker {
            broker,
            incarnation: machine.incarnation,
            frozen: Some(machine.paused.take().unwrap_or_default()),
            frozen_at,
            silent_until: None,
            replaced_at,
            connections: BTreeSet::new(),
        });
        self.checker.wiped = Some(id);
        Ok(())
    }

    /// Whether a replaced broker exists whose successor has not registered yet.
    pub(crate) fn awaits_successor(&self) -> bool {
        self.replaced
            .as_ref()
            .is_some_and(|it| self.image().broker(it.broker.id).map(|known| known.epoch) == it.broker.epoch())
    }

    /// Its threads resume in any order, so the metadata may come last.
    pub(crate) fn wake_replaced(&mut self) -> Checked {
        let Some(old) = &mut self.replaced else { return Ok(()) };
        let Some(mut held) = old.frozen.take() else { return Ok(()) };
        let now = self.cx.now();
        if now.since(old.frozen_at) > SESSION {
            old.silent_until = Some(now);
        }
        if self.cx.chance(50) {
            held.sort_by_key(|input| matches!(input, Input::Message(Node::Controller(_), _)));
        }
        held.into_iter().try_for_each(|input| self.step_replaced(input))
    }

    pub(crate) fn step_replaced(&mut self, input: Input) -> Checked {
        if let Some(held) = self.replaced.as_mut().and_then(|it| it.frozen.as_mut()) {
            held.push(input);
            return Ok(());
        }
        let Some(mut old) = self.replaced.take() else { return Ok(()) };
        let node = Node::Broker(old.broker.id);
        self.cx.log(format_args!("replaced {node:?} <- {input:?}"));
        old.broker.step(input);
        self.checker.inspect_replaced_broker(&old.broker)?;
        let outputs = self.cx.outputs.take();
        for observation in self.cx.observations.take() {
            match observation {
                Observation::Replaced => {
                    self.cx.count(Event::ReplacedBrokerExited);
                    return Ok(());
                }
                Observation::Exit(error) => return Err(format!("the replaced {node:?} exits: {error}")),
                Observation::Replica(at, _) | Observation::Follower(at, _) => {
                    self.checker.replaced_broker_event(&old.broker, at, &observation)?;
                }
                _ => {}
            }
        }
        for output in outputs {
            match output {
                Output::Send(Node::Client(_), message) if Some(self.cx.now()) <= old.silent_until => {
                    return Err(format!("the replaced {node:?} responded before any heartbeat: {message:?}"));
                }
                Output::Send(to, message) => {
                    old.connections.extend(connection(&message));
                    self.send(node, to, message);
                }
                Output::Timer(at, timer) => self.schedule_for(at, node, old.incarnation, Input::Timer(timer)),
            }
        }
        self.replaced = Some(old);
        Ok(())
    }
}
