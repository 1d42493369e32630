//! The ShareFetch requests that are in flight, and the responses that the application has not seen.
//!
//! Each fetch runs on its own task, which owns the broker's session meanwhile. A cancelled poll therefore
//! loses nothing. A fetch also carries the acknowledgements of earlier records, whose failure is kept for the
//! next commit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use minikafka_model::BrokerId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::session::{Acquired, FetchOutcome, Key, Session};
use crate::error::Error;

/// A completed fetch, which gives its session back.
pub(super) struct Finished {
    pub(super) session: Session,
    pub(super) acquired: Result<Acquired, Error>,
}

/// The state of a broker whose session is not idle.
struct Busy {
    /// Whether the fetch carries acknowledgements whose result has not arrived yet.
    is_acknowledging: bool,
}

#[derive(Default)]
pub(super) struct Fetches {
    /// The brokers whose session is in `running` or `finished`.
    busy: BTreeMap<BrokerId, Busy>,
    running: JoinSet<(Session, FetchOutcome)>,
    /// The responses that have not been taken, in order of arrival.
    finished: VecDeque<Finished>,
    /// The first failure of acknowledgements since the last commit.
    failure: Option<Error>,
}

impl Fetches {
    /// Whether no fetch is in flight, and no response waits to be taken.
    pub(super) fn is_empty(&self) -> bool {
        self.busy.is_empty()
    }

    pub(super) fn is_busy(&self, broker: BrokerId) -> bool {
        self.busy.contains_key(&broker)
    }

    /// Spawns the session's next fetch, which first waits for the end of its backoff, if it has one.
    pub(super) fn start(
        &mut self,
        mut session: Session,
        partitions: BTreeSet<Key>,
        not_before: Option<Instant>,
    ) {
        debug_assert!(!self.is_busy(session.broker), "a broker has one share fetch at a time");
        self.busy.insert(session.broker, Busy { is_acknowledging: session.holds_records() });

        self.running.spawn(async move {
            if let Some(end) = not_before {
                sleep_until(end).await;
            }
            let outcome = session.fetch(partitions).await;
            (session, outcome)
        });
    }

    /// Waits for the next response, and queues it. Returns `None` if no fetch is in flight.
    pub(super) async fn finish_one(&mut self) -> Option<()> {
        let Ok((session, outcome)) = self.running.join_next().await? else {
            // The task's runtime has shut down.
            self.failure = Some(Error::Closed);
            self.busy.clear();
            return Some(());
        };

        if self.failure.is_none() {
            self.failure = outcome.acknowledged.err();
        }
        self.busy.insert(session.broker, Busy { is_acknowledging: false });
        self.finished.push_back(Finished { session, acquired: outcome.acquired });
        Some(())
    }

    /// Takes the oldest response. Its broker can then be fetched again.
    pub(super) fn take_finished(&mut self) -> Option<Finished> {
        let finished = self.finished.pop_front()?;
        self.busy.remove(&finished.session.broker);
        Some(finished)
    }

    /// Waits for the fetches that carry acknowledgements, and returns the first failure since the last call.
    pub(super) async fn wait_for_acknowledgements(&mut self) -> Result<(), Error> {
        while self.busy.values().any(|busy| busy.is_acknowledging) {
            self.finish_one().await;
        }
        self.failure.take().map_or(Ok(()), Err)
    }
}
