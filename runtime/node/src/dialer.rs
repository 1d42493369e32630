//! Remembers what a node has learned from connecting to each `host:port`: the IP address that worked, how
//! long a handshake may take, and what is wrong with the name.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use minikafka_security::ResolveError;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

/// The time limit of an attempt doubles up to this.
const MAX_TIME_LIMIT: Duration = Duration::from_secs(10);
/// How long an address error is reported after it last occurred. A node that needs the connection keeps
/// retrying, which refreshes the error. An older error is for a connection that is no longer needed.
const ERROR_LIFETIME: Duration = Duration::from_secs(3);
/// When the history has more entries than this, it is cleared.
const MAX_ENTRIES: usize = 4096;

/// A node's address does not lead to it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The node's name has never resolved to an IP address.
    #[error(transparent)]
    Unresolved(ResolveError),
    /// The name no longer resolves, and its last IP address fails. The node has either moved or stopped.
    #[error("{0}, and its last address fails: {1}")]
    Outdated(ResolveError, String),
    /// Another node or host has responded.
    #[error("the connection looks for {expected}, but reached {found} at {socket}")]
    WrongPeer { expected: String, found: String, socket: SocketAddr },
    /// The responding node has this cluster's id, but its cluster was created separately or is a restored
    /// copy. The text ends with the remedy.
    #[error("{0}")]
    SecondCluster(String),
    /// The responding node runs a release from which there is no rolling upgrade. The text ends with the remedy.
    #[error("{0}")]
    OlderRelease(String),
}

/// The history of the connections over one transport. Nodes are named as in `broker 1`.
#[derive(Debug, Default)]
pub struct Dialer {
    /// By node and `host:port`.
    entries: Mutex<BTreeMap<(String, String), DialHistory>>,
}

/// The history of the connections to one node at one `host:port`.
#[derive(Debug, Default)]
pub struct DialHistory {
    /// When, and at which IP address, the node was last reached.
    last_success: Option<(Instant, SocketAddr)>,
    /// The longest limit that an attempt has exceeded since the last success.
    longest_timeout: Duration,
    failure: Option<AddressFailure>,
}

/// A series of attempts that have failed because of their address.
#[derive(Debug, Clone)]
pub struct AddressFailure {
    /// The error of the latest attempt.
    pub error: AddressError,
    /// When the first attempt of the series failed.
    pub first: Instant,
    /// When the latest attempt failed.
    last: Instant,
}

impl Dialer {
    /// Locks the history of `node` at `address`.
    pub fn history(&self, node: &str, address: &str) -> MappedMutexGuard<'_, DialHistory> {
        MutexGuard::map(self.entries.lock(), |entries| {
            if entries.len() > MAX_ENTRIES {
                entries.clear();
            }
            entries.entry((node.to_owned(), address.to_owned())).or_default()
        })
    }

    /// The `host:port` at which `node` was last reached.
    pub fn last_address(&self, node: &str) -> Option<String> {
        let entries = self.entries.lock();
        let of_node = entries.iter().filter(|((name, _), _)| name == node);
        let successes = of_node.filter_map(|((_, address), history)| Some((history.last_success?, address)));
        successes.max().map(|(_, address)| address.clone())
    }

    /// The nodes that cannot be reached because of their addresses.
    pub fn failures(&self) -> Vec<(String, AddressFailure)> {
        let error = |(key, it): (&(String, String), &DialHistory)| Some((key.clone(), it.failure()?));
        let mut errors: Vec<_> = self.entries.lock().iter().filter_map(error).collect();

        // Ignore a failing address if the node was last reached at a different one. That happens when a
        // controller has moved away from its configured address.
        errors.retain(|((node, address), _)| self.last_address(node).is_none_or(|last| last == *address));
        errors.into_iter().map(|((node, _), error)| (node, error)).collect()
    }

    /// The error for a node that has just been refused for its release, if there is one.
    pub fn older_release(&self) -> Option<AddressError> {
        self.failures()
            .into_iter()
            .map(|(_, it)| it.error)
            .find(|it| matches!(it, AddressError::OlderRelease(_)))
    }
}

impl DialHistory {
    /// Orders the IP addresses to try. The address that last worked comes first if DNS still lists it. If
    /// not, it comes last, because an old process that has been replaced may still respond there.
    pub fn candidates(&self, mut resolved: Vec<SocketAddr>) -> Vec<SocketAddr> {
        let worked = self.last_success.map(|(_, socket)| socket);
        // The sort is stable and `false` comes first, so this only moves that one address to the front.
        resolved.sort_by_key(|socket| Some(*socket) != worked);
        resolved.extend(worked.filter(|socket| !resolved.contains(socket)));
        resolved
    }

    /// Whether the node has ever been reached here.
    pub fn has_worked(&self) -> bool {
        self.last_success.is_some()
    }

    /// The time limit for the next connection and its handshakes. It starts at `initial`, and doubles after
    /// each timeout, up to 10 s.
    pub fn time_limit(&self, initial: Duration) -> Duration {
        self.longest_timeout.saturating_mul(2).min(MAX_TIME_LIMIT).max(initial)
    }

    /// Records that an attempt has exceeded its limit.
    pub fn timed_out(&mut self, limit: Duration) {
        self.longest_timeout = self.longest_timeout.max(limit);
    }

    /// Records that the node has responded at `socket`.
    pub fn connected(&mut self, socket: SocketAddr) {
        *self = DialHistory { last_success: Some((Instant::now(), socket)), ..DialHistory::default() };
    }

    /// Records why the address does not lead to the node. `None` clears the error, for a failure that has
    /// another cause.
    pub fn set_error(&mut self, error: Option<AddressError>) {
        if let Some(older @ AddressError::OlderRelease(_)) = &error
            && self.failure.as_ref().is_none_or(|it| it.error != *older)
        {
            tracing::warn!("{older}");
        }
        let last = Instant::now();
        let first = self.failure.as_ref().map_or(last, |it| it.first);
        self.failure = error.map(|error| AddressFailure { error, first, last });
    }

    /// What a recent attempt found wrong with the address.
    pub fn failure(&self) -> Option<AddressFailure> {
        self.failure.clone().filter(|it| it.last.elapsed() < ERROR_LIFETIME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn socket(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 9092))
    }

    #[test]
    fn the_time_limit_grows_until_a_connection_succeeds() {
        let mut history = DialHistory::default();
        let initial = Duration::from_secs(1);
        let limits = [(); 6].map(|()| {
            let limit = history.time_limit(initial);
            history.timed_out(limit);
            limit.as_secs()
        });
        assert_eq!(limits, [1, 2, 4, 8, 10, 10]);
        history.connected(socket(1));
        assert_eq!(history.time_limit(initial), initial);
    }

    #[test]
    fn the_address_that_worked_comes_first_only_while_dns_lists_it() {
        let mut history = DialHistory::default();
        history.connected(socket(1));
        assert_eq!(history.candidates(vec![socket(2), socket(1)]), [socket(1), socket(2)]);
        assert_eq!(history.candidates(vec![socket(2)]), [socket(2), socket(1)]);
    }
}
