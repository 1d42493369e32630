//! Bounds the number and the lifetime of connections that have not authenticated yet.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::oneshot;

const TIME_LIMIT: Duration = Duration::from_secs(10);
const MAX_PENDING: usize = 512;

/// Why a handshake was cancelled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Abandoned {
    /// It exceeded the time limit.
    #[error("it did not authenticate within {} s", TIME_LIMIT.as_secs())]
    TimedOut,
    /// A newer connection took its place.
    #[error("more than {MAX_PENDING} connections are waiting to authenticate")]
    Evicted,
}

/// The handshakes in progress on one listener, oldest first. Dropping an entry's sender cancels its
/// handshake.
#[derive(Debug, Default)]
pub struct PendingHandshakes(Mutex<Vec<(IpAddr, oneshot::Sender<()>)>>);

impl PendingHandshakes {
    /// Runs a handshake. If too many are in progress, it cancels the oldest handshake of the address that has
    /// the most, so that silent connections cannot keep other clients out.
    ///
    /// # Errors
    /// The handshake took too long or was evicted.
    pub async fn run<T>(&self, peer: IpAddr, handshake: impl Future<Output = T>) -> Result<T, Abandoned> {
        let evicted = self.admit(peer);
        tokio::select! {
            biased;
            _ = evicted => Err(Abandoned::Evicted),
            () = tokio::time::sleep(TIME_LIMIT) => Err(Abandoned::TimedOut),
            result = handshake => Ok(result),
        }
    }

    /// Registers a handshake. If the list is full, first evicts the oldest handshake of the address that has
    /// the most. The receiver completes if the new handshake is evicted later.
    fn admit(&self, peer: IpAddr) -> oneshot::Receiver<()> {
        let mut pending = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        pending.retain(|(_, keep)| !keep.is_closed());
        if pending.len() >= MAX_PENDING {
            let mut counts: HashMap<IpAddr, usize> = HashMap::new();
            pending.iter().for_each(|(address, _)| *counts.entry(*address).or_default() += 1);
            let victim = (0..pending.len()).min_by_key(|index| Reverse(counts[&pending[*index].0]));
            pending.remove(victim.unwrap_or_default());
        }
        let (keep, evicted) = oneshot::channel();
        pending.push((peer, keep));
        evicted
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn the_busiest_address_loses_its_oldest_handshake() {
        let pending = PendingHandshakes::default();
        let mut all = vec![pending.admit([127, 0, 0, 1].into())];
        all.extend((0..=MAX_PENDING).map(|_| pending.admit([127, 0, 0, 2].into())));
        let evicted = (0..all.len()).filter(|index| all[*index].try_recv() == Err(TryRecvError::Closed));
        assert_eq!(evicted.collect::<Vec<_>>(), [1, 2]);
    }
}
