//! What the runtime passes to an engine, and what it gets back.

use minikafka_metadata::Delta;
use minikafka_model::{BrokerId, ControllerId, Founding, Mono};
use minikafka_raft::{Entry, Message, VoterChange};

use crate::event::ControllerEvent;
use crate::event_queue::{Outcome, Request};

/// An input of an engine. `R` identifies the caller of a command.
#[derive(Debug)]
pub enum Input<R> {
    /// A message from another voter.
    Message {
        /// The sender.
        from: ControllerId,
        /// The sender's [`Engine::founding`](crate::Engine::founding).
        founding: Option<Founding>,
        message: Message,
    },
    /// A connection to the given voter was established.
    PeerOpened(ControllerId),
    /// The given voter closed its connection.
    PeerClosed(ControllerId),
    /// Transfer leadership to the voter with the longest log.
    TransferLeadership,
    /// A broker reports that it can reach this controller, but not the active one.
    Unreachable { broker: BrokerId, active: ControllerId },
    /// A command from a broker.
    Command(Request<R>),
    /// Adds or removes a voter. The reply is sent once the change is committed.
    ChangeVoters { change: VoterChange, deadline: Mono, reply: R },
}

/// Something for the runtime to deliver.
#[derive(Debug)]
pub enum Output<R> {
    /// A message to another voter. It may be lost.
    Send {
        /// The receiver.
        to: ControllerId,
        message: Message,
    },
    /// The response to a command.
    Reply {
        /// The caller.
        to: R,
        /// The response.
        outcome: Outcome,
    },
    /// An event for the log and `/v1/events`.
    Event(ControllerEvent),
    /// A committed entry was applied.
    Applied {
        entry: Entry,
        /// What it changed; `None` for Raft's own entries and for those replayed after a start.
        delta: Option<Delta>,
    },
}

/// Counters and gauges of an engine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stats {
    /// Commands that are not decided yet.
    pub waiting_commands: usize,
    /// Commands that are decided and not committed.
    pub uncommitted_commands: usize,
    /// How often this controller became active.
    pub activations: u64,
    /// How often damaged files were moved aside.
    pub damage_found: u64,
    /// Whether a write waits for space or file descriptors.
    pub stalled: bool,
    /// Whether the disk is too full to restore the space reserve (`engine/space.rs`).
    pub disk_full: bool,
}
