//! The controller event queue: passes commands to [`Control`] and holds each response until it is committed.
//!
//! ```text
//! push ──► waiting ── decide ──► pending ── committed ──► replies
//!             │                     └── timeout or resignation: "the outcome is unknown"
//!             └── timeout or resignation: not executed
//! ```
//!
//! The engine proposes the entries of each [`Batch`] to Raft, and reports commits and changes of role.
//!
//! Even the response to a command that writes no records waits until all earlier decisions are committed,
//! because it may depend on them. For example, "the topic already exists" would be wrong if the entry that
//! created the topic were never committed. The message of a [`CommandError`] says whether the failed command
//! can still take effect.

use std::collections::VecDeque;

use bytes::Bytes;
use minikafka_control::{Command, Control, ControlEvent, Decision, DecisionContext, Response};
use minikafka_metadata::{Image, MetadataLoss, Position, encode_records};
use minikafka_model::{ErrorCode, MetadataOffset, Mono, Now, Term};
use rand::RngExt;
use rand::rngs::StdRng;

use crate::feed::Feed;

/// Commands beyond this many undecided ones are refused.
const MAX_WAITING: usize = 4096;
/// No command is decided while this many responses wait for their commit.
const MAX_PENDING: usize = 8192;
/// The most entries in one proposal.
const MAX_BATCH_ENTRIES: usize = 256;
/// The size at which a proposal is full. Its last entry may take it beyond that.
const MAX_BATCH_BYTES: usize = 4 << 20;
/// The most timer-driven decisions in one proposal.
const MAX_BACKGROUND: usize = 64;

/// Why a command has no committed decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandError {
    /// The error code for the caller.
    pub code: ErrorCode,
    /// The cause, and whether the command can still take effect.
    pub message: String,
    /// Whether the command has had no effect, and will have none.
    pub not_executed: bool,
}

impl CommandError {
    /// The error for a command that has had no effect, and will have none.
    pub fn not_executed(code: ErrorCode, cause: &str) -> CommandError {
        CommandError { code, message: format!("{cause}; nothing was done"), not_executed: true }
    }

    /// The error for a command that was decided, and whose entry this leader or the next may still commit.
    fn unknown(code: ErrorCode, cause: &str) -> CommandError {
        CommandError {
            code,
            message: format!("{cause}; the outcome is unknown, it may still be committed"),
            not_executed: false,
        }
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

/// A response that waits for a commit.
#[derive(Debug)]
struct Pending<R> {
    /// The response is released when the entries before this offset are committed.
    end: MetadataOffset,
    /// When the caller stops waiting.
    deadline: Mono,
    response: Response,
    /// Identifies the caller.
    reply: R,
}

/// The decisions of one proposal.
pub(crate) struct Batch {
    /// The encoded records of each decision that has any.
    pub(crate) entries: Vec<Bytes>,
    pub(crate) events: Vec<ControlEvent>,
    /// The total size of `entries`.
    bytes: usize,
    /// Where the next entry will be in the log.
    next: Position,
}

impl Batch {
    fn is_full(&self) -> bool {
        self.entries.len() >= MAX_BATCH_ENTRIES || self.bytes >= MAX_BATCH_BYTES
    }

    /// The context of the next decision, with a seed of its own.
    fn next_context(&self, now: Now, deadline: Option<Mono>, rng: &mut StdRng) -> DecisionContext {
        DecisionContext { now, next: self.next, seed: rng.random(), deadline }
    }

    /// Adds a decision to the batch: its records as one entry, and its events. Returns its response.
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

/// The commands of one controller, from their arrival to their response. `R` identifies a caller.
#[derive(Debug)]
pub(crate) struct EventQueue<R> {
    /// Decides the commands. While it is active, its image includes the uncommitted decisions.
    pub(crate) control: Control,
    /// Responses that are ready to be sent.
    pub(crate) replies: Vec<(R, Outcome)>,
    /// The largest entry that Raft accepts.
    max_entry_bytes: usize,
    /// The term in which this controller is the leader. It is set before `control` becomes active.
    leader_term: Option<Term>,
    /// The commands that are not decided yet.
    waiting: VecDeque<Request<R>>,
    /// The responses that wait for a commit, in the order of the log.
    pending: VecDeque<Pending<R>>,
}

impl<R> EventQueue<R> {
    /// Creates an inactive queue.
    pub(crate) fn new(control: Control, max_entry_bytes: usize) -> EventQueue<R> {
        let waiting = VecDeque::new();
        let pending = VecDeque::new();
        EventQueue { control, replies: Vec::new(), max_entry_bytes, leader_term: None, waiting, pending }
    }

    pub(crate) fn undecided(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn uncommitted(&self) -> usize {
        self.pending.len()
    }

    /// Queues a command, or refuses it if this controller does not lead or the queue is full.
    pub(crate) fn push(&mut self, request: Request<R>) {
        let error = if self.leader_term.is_none() {
            CommandError::not_executed(ErrorCode::NotController, "this controller is not the active one")
        } else if self.waiting.len() >= MAX_WAITING {
            CommandError::not_executed(ErrorCode::RequestTimedOut, "the controller queue is full")
        } else {
            return self.waiting.push_back(request);
        };
        self.replies.push((request.reply, Err(error)));
    }

    /// Holds a response until the entries before `end` are committed.
    pub(crate) fn hold(&mut self, end: MetadataOffset, deadline: Mono, response: Response, reply: R) {
        debug_assert!(
            self.pending.back().is_none_or(|last| last.end <= end),
            "responses wait in the order of the log"
        );
        self.pending.push_back(Pending { end, deadline, response, reply });
    }

    /// Starts to accept commands. They are decided after [`EventQueue::activate`].
    pub(crate) fn elected(&mut self, term: Term) {
        debug_assert!(self.pending.is_empty(), "no response outlasts the leadership that decided it");
        self.leader_term = Some(term);
    }

    /// Whether this controller was elected in `term`, and has not resigned.
    pub(crate) fn was_elected_in(&self, term: Term) -> bool {
        self.leader_term == Some(term)
    }

    /// Whether this controller was elected in `term`, and is not active yet.
    pub(crate) fn awaits_activation(&self, term: Term) -> bool {
        self.was_elected_in(term) && !self.control.is_active()
    }

    /// Starts to decide on top of the committed `image`. `last` is the last entry of the log, which is beyond
    /// the image if Raft has appended a no-op or a voter set that is not committed yet.
    pub(crate) fn activate(&mut self, now: Mono, image: Image, last: Position) {
        debug_assert!(self.awaits_activation(last.term), "only the inactive leader of this term activates");

        self.control.activate(now, image);
        self.control.advance(last);
    }

    /// Stops accepting commands, discards the image with the uncommitted decisions, and fails the open
    /// commands.
    pub(crate) fn resign(&mut self) {
        self.leader_term = None;
        self.control.deactivate();
        self.fail_all(ErrorCode::NotController, "the controller lost its leadership");
    }

    pub(crate) fn fail_all(&mut self, code: ErrorCode, cause: &str) {
        self.fail(code, cause, |_| true);
    }

    /// Fails the commands whose deadline satisfies `due`. This undoes no decision.
    fn fail(&mut self, code: ErrorCode, cause: &str, due: impl Fn(Mono) -> bool) {
        for pending in std::mem::take(&mut self.pending) {
            if due(pending.deadline) {
                self.replies.push((pending.reply, Err(CommandError::unknown(code, cause))));
            } else {
                self.pending.push_back(pending);
            }
        }

        for request in std::mem::take(&mut self.waiting) {
            if due(request.deadline) {
                self.replies.push((request.reply, Err(CommandError::not_executed(code, cause))));
            } else {
                self.waiting.push_back(request);
            }
        }
    }

    /// Releases the responses that have waited for the entries before `end`.
    pub(crate) fn committed(&mut self, end: MetadataOffset) {
        while let Some(pending) = self.pending.pop_front_if(|pending| pending.end <= end) {
            self.replies.push((pending.reply, Ok(pending.response)));
        }
    }

    /// Fails the commands whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Mono) {
        if self.next_deadline().is_some_and(|deadline| deadline <= now) {
            let cause = "the change was not committed in time";
            self.fail(ErrorCode::RequestTimedOut, cause, |deadline| deadline <= now);
        }
    }

    /// The earliest deadline of any open command.
    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        let waiting = self.waiting.iter().map(|request| request.deadline);
        self.pending.iter().map(|pending| pending.deadline).chain(waiting).min()
    }

    /// The time at which [`EventQueue::decide`] next has work, if any.
    pub(crate) fn next_decision(&self) -> Option<Mono> {
        let ready = self.control.is_active() && !self.waiting.is_empty() && self.pending.len() < MAX_PENDING;
        // Time zero has always passed, so it means "at once".
        if ready { Some(Mono::default()) } else { self.control.next_wake() }
    }

    /// Makes the decisions for one proposal. `next` is the position of its first entry, and `committed` is
    /// Raft's commit offset.
    pub(crate) fn decide(
        &mut self,
        now: Now,
        next: Position,
        committed: MetadataOffset,
        feed: &Feed,
        rng: &mut StdRng,
    ) -> Batch {
        debug_assert!(self.control.is_active(), "only the active controller decides");
        debug_assert_eq!(self.leader_term, Some(next.term), "a controller decides only in the term it leads");

        let mut batch = Batch { entries: Vec::new(), events: Vec::new(), bytes: 0, next };
        self.decide_background(now, &mut batch, rng);

        while !batch.is_full() && self.pending.len() < MAX_PENDING {
            let Some(Request { mut command, deadline, reply }) = self.waiting.pop_front() else { break };
            let context = batch.next_context(now, Some(deadline), rng);

            // A broker epoch is the offset of its registration, so after a loss of metadata the next offsets
            // may be epochs that were issued before. In that case an empty entry is appended, and the
            // registration goes to the back of the queue. This repeats until the log has grown past the lost
            // offsets.
            if let Some(decision) = self.control.skip_broker_epoch(&context, &command) {
                batch.add(decision);
                self.waiting.push_back(Request { command, deadline, reply });
                continue;
            }

            detect_metadata_loss(&mut command, feed);
            let bytes_before = batch.bytes;
            let response = batch.add(self.control.handle(&context, command));
            if let Err(error) = self.check_entry_size(batch.bytes - bytes_before) {
                // `control` has already applied this decision to its image. So the oversized entry is left in
                // the batch on purpose: Raft refuses the entire proposal, which makes the engine discard that
                // image. The callers of the other commands in the batch then retry. This caller gets a final
                // error, because its command can never succeed.
                self.replies.push((reply, Err(error)));
                batch.events.clear();
                break;
            }

            let end = batch.next.offset;
            if end <= committed {
                // The command has written nothing, and has seen only committed metadata.
                self.replies.push((reply, Ok(response)));
            } else {
                self.hold(end, deadline, response, reply);
            }
        }
        batch
    }

    /// Runs the periodic tasks that are due, such as fencing a silent broker. Nobody waits for their
    /// responses.
    fn decide_background(&mut self, now: Now, batch: &mut Batch, rng: &mut StdRng) {
        for _ in 0..MAX_BACKGROUND {
            let Some(decision) = self.control.tick(&batch.next_context(now, None, rng)) else { break };
            batch.add(decision);
        }
    }

    /// Fails if an entry of `size` bytes is larger than Raft accepts.
    fn check_entry_size(&self, size: usize) -> Result<(), CommandError> {
        let limit = self.max_entry_bytes;
        if size > limit {
            let cause = format!("the change needs {size} bytes of metadata, the limit is {limit}: split it");
            return Err(CommandError::not_executed(ErrorCode::PolicyViolation, &cause));
        }
        Ok(())
    }
}

/// If `command` registers a broker whose last applied entry is not in this quorum's log, marks the
/// registration with `MetadataLoss::Found`. [`Control`] decides what follows from such a loss, but cannot
/// detect it this way, because it has the metadata image and not the entries.
fn detect_metadata_loss(command: &mut Command, feed: &Feed) {
    if let Command::RegisterBroker(registration) = command
        && let Some(history) = &mut registration.history
        && history.loss == MetadataLoss::Unknown
        && feed.lacks(&history.used)
    {
        history.loss = MetadataLoss::Found;
    }
}
