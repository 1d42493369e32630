//! The controller event queue: passes commands to [`Control`] and holds each response until it is committed.
//!
//! A response without records waits for every earlier decision, because it may depend on them. An error
//! says whether the command can still take effect.

use std::collections::VecDeque;

use bytes::Bytes;
use minikafka_control::{Command, Control, ControlEvent, Decision, DecisionContext, Response};
use minikafka_metadata::{Image, MetadataLoss, Position, encode_records};
use minikafka_model::{ErrorCode, MetadataOffset, Mono, NOT_EXECUTED, Now, Term};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::feed::Feed;

/// Commands beyond this many undecided ones are refused.
const MAX_WAITING: usize = 4096;
/// Nothing is decided while this many responses wait for their commit.
const MAX_PENDING: usize = 8192;
/// Entries in one proposal.
const MAX_BATCH_ENTRIES: usize = 256;
/// Bytes in one proposal. The last entry may exceed it.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// Timer-driven decisions in one proposal.
const MAX_BACKGROUND: usize = 64;

/// Why a command has no committed decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandError {
    /// The error code for the caller.
    pub code: ErrorCode,
    /// The cause, and whether the command can still take effect.
    pub message: String,
}

impl CommandError {
    pub(crate) fn not_done(code: ErrorCode, cause: &str) -> CommandError {
        CommandError { code, message: format!("{cause}; {NOT_EXECUTED}") }
    }

    fn unknown(code: ErrorCode, cause: &str) -> CommandError {
        CommandError { code, message: format!("{cause}; the outcome is unknown, it may still be committed") }
    }
}

/// The response to a command.
pub type Outcome = Result<Response, CommandError>;

/// A command and its caller.
#[derive(Debug)]
pub struct Request<R> {
    pub command: Command,
    /// When the caller stops waiting.
    pub deadline: Mono,
    /// Identifies the caller; it comes back with the outcome.
    pub reply: R,
}

#[derive(Debug)]
struct Pending<R> {
    /// The response is released when the entries before this offset are committed.
    end: MetadataOffset,
    deadline: Mono,
    response: Response,
    reply: R,
}

/// The decisions of one proposal.
pub(crate) struct Batch {
    pub(crate) entries: Vec<Bytes>,
    pub(crate) events: Vec<ControlEvent>,
    bytes: usize,
    next: Position,
}

impl Batch {
    fn add(&mut self, decision: Decision) -> Response {
        if !decision.records.is_empty() {
            let entry = encode_records(&decision.records);
            self.bytes += entry.len();
            self.entries.push(entry);
            self.next.offset = self.next.offset.next();
        }
        self.events.extend(decision.events);
        decision.answer
    }
}

#[derive(Debug)]
pub(crate) struct EventQueue<R> {
    pub(crate) control: Control,
    /// Responses that are ready to be sent.
    pub(crate) replies: Vec<(R, Outcome)>,
    /// The largest entry that Raft accepts.
    max_entry_bytes: usize,
    /// The term in which this controller is the leader.
    leader_term: Option<Term>,
    waiting: VecDeque<Request<R>>,
    pending: VecDeque<Pending<R>>,
}

impl<R> EventQueue<R> {
    /// Creates an inactive queue.
    pub(crate) fn new(control: Control, max_entry_bytes: usize) -> EventQueue<R> {
        let waiting = VecDeque::new();
        let pending = VecDeque::new();
        EventQueue { control, replies: Vec::new(), max_entry_bytes, leader_term: None, waiting, pending }
    }

    /// The numbers of undecided and of uncommitted commands.
    pub(crate) fn lengths(&self) -> (usize, usize) {
        (self.waiting.len(), self.pending.len())
    }

    pub(crate) fn push(&mut self, request: Request<R>) {
        let error = if self.leader_term.is_none() {
            CommandError::not_done(ErrorCode::NotController, "this controller is not the active one")
        } else if self.waiting.len() >= MAX_WAITING {
            CommandError::not_done(ErrorCode::RequestTimedOut, "the controller queue is full")
        } else {
            return self.waiting.push_back(request);
        };
        self.replies.push((request.reply, Err(error)));
    }

    /// Holds the response to a change that Raft has appended itself, until the entries before `end` are committed.
    pub(crate) fn hold(&mut self, end: MetadataOffset, deadline: Mono, response: Response, reply: R) {
        self.pending.push_back(Pending { end, deadline, response, reply });
    }

    /// Starts to accept commands. They are decided after [`EventQueue::activate`].
    pub(crate) fn elected(&mut self, term: Term) {
        self.leader_term = Some(term);
    }

    pub(crate) fn awaits_activation(&self, term: Term) -> bool {
        self.leader_term == Some(term) && !self.control.is_active()
    }

    pub(crate) fn activate(&mut self, now: Mono, image: Image, last: Position) {
        self.control.activate(now, image);
        self.control.advance(last);
    }

    pub(crate) fn resign(&mut self) {
        self.leader_term = None;
        self.control.deactivate();
        self.fail(ErrorCode::NotController, "the controller lost its leadership", |_| true);
    }

    /// Fails the commands whose deadline satisfies `due`.
    pub(crate) fn fail(&mut self, code: ErrorCode, cause: &str, due: impl Fn(Mono) -> bool) {
        for pending in std::mem::take(&mut self.pending) {
            if due(pending.deadline) {
                self.replies.push((pending.reply, Err(CommandError::unknown(code, cause))));
            } else {
                self.pending.push_back(pending);
            }
        }
        for request in std::mem::take(&mut self.waiting) {
            if due(request.deadline) {
                self.replies.push((request.reply, Err(CommandError::not_done(code, cause))));
            } else {
                self.waiting.push_back(request);
            }
        }
    }

    pub(crate) fn committed(&mut self, end: MetadataOffset) {
        while let Some(pending) = self.pending.pop_front_if(|pending| pending.end <= end) {
            self.replies.push((pending.reply, Ok(pending.response)));
        }
    }

    pub(crate) fn expire(&mut self, now: Mono) {
        if self.next_deadline().is_some_and(|deadline| deadline <= now) {
            let cause = "the change was not committed in time";
            self.fail(ErrorCode::RequestTimedOut, cause, |deadline| deadline <= now);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        let waiting = self.waiting.iter().map(|request| request.deadline);
        self.pending.iter().map(|pending| pending.deadline).chain(waiting).min()
    }

    /// When [`EventQueue::decide`] has work.
    pub(crate) fn next_decision(&self) -> Option<Mono> {
        let ready = self.control.is_active() && !self.waiting.is_empty() && self.pending.len() < MAX_PENDING;
        if ready { Some(Mono::default()) } else { self.control.next_wake() }
    }

    /// Makes the decisions for one proposal whose first entry goes to `next`.
    pub(crate) fn decide(
        &mut self,
        now: Now,
        next: Position,
        committed: MetadataOffset,
        feed: &Feed,
        rng: &mut StdRng,
    ) -> Batch {
        let mut batch = Batch { entries: Vec::new(), events: Vec::new(), bytes: 0, next };
        let mut moment = |next, deadline| DecisionContext { now, next, seed: rng.random(), deadline };
        for _ in 0..MAX_BACKGROUND {
            let Some(decision) = self.control.tick(&moment(batch.next, None)) else { break };
            batch.add(decision);
        }
        while batch.entries.len() < MAX_BATCH_ENTRIES
            && batch.bytes < MAX_BATCH_BYTES
            && self.pending.len() < MAX_PENDING
        {
            let Some(Request { mut command, deadline, reply }) = self.waiting.pop_front() else { break };
            let at = moment(batch.next, Some(deadline));
            if let Some(decision) = self.control.skip_broker_epoch(&at, &command) {
                batch.add(decision);
                self.waiting.push_back(Request { command, deadline, reply });
                continue;
            }
            compare_history(&mut command, feed);
            let before = batch.bytes;
            let response = batch.add(self.control.handle(&at, command));
            let end = batch.next.offset;
            let size = batch.bytes - before;
            let limit = self.max_entry_bytes;
            if size > limit {
                // Raft refuses the proposal. The other callers retry, but this one never could succeed.
                let cause =
                    format!("the change needs {size} bytes of metadata, the limit is {limit}: split it");
                self.replies.push((reply, Err(CommandError::not_done(ErrorCode::PolicyViolation, &cause))));
                batch.events.clear();
                break;
            } else if end <= committed {
                self.replies.push((reply, Ok(response)));
            } else {
                self.pending.push_back(Pending { end, deadline, response, reply });
            }
        }
        batch
    }
}

/// Compares a registration with the committed entries, which [`Control`] does not have.
fn compare_history(command: &mut Command, feed: &Feed) {
    if let Command::RegisterBroker(registration) = command
        && let Some(history) = &mut registration.history
        && history.loss == MetadataLoss::Unknown
        && feed.lacks(&history.used)
    {
        history.loss = MetadataLoss::Found;
    }
}
