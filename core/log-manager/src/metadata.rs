//! Proofs about the metadata. Each destructive operation needs one, and only this module creates them.
//!
//! | Proof | Needed to | Without it |
//! |---|---|---|
//! | [`RegisteredImage`] | Open or remove logs | A broker that replays old metadata drops newer topics |
//! | [`Current`] | Run retention or compaction | A broker that is cut off misses a longer `retention.ms` |
//! | [`Unelectable`] | Set a damaged log aside | The empty replica is elected, and the others truncate |

use std::time::Duration;

use minikafka_metadata::{ConfigResource, Image, PartitionState, UsedIds};
use minikafka_model::config::Dynamic;
use minikafka_model::{BrokerEpoch, BrokerId, LeaderEpoch, Mono};

/// Metadata that contains this process's own registration, and so everything committed before it started.
#[derive(Debug, Clone)]
pub struct RegisteredImage {
    image: Image,
    /// The broker epoch of that registration.
    epoch: BrokerEpoch,
    /// The CRC-32 of the last entry's records, if it is known.
    checksum: Option<u32>,
}

impl RegisteredImage {
    /// Returns `None` if `image` is older than the registration that was given `epoch`. A broker epoch is the
    /// offset of its registration.
    pub fn new(image: &Image, epoch: BrokerEpoch) -> Option<RegisteredImage> {
        if image.offset()?.0 < epoch.0 {
            return None;
        }
        Some(RegisteredImage { image: image.clone(), epoch, checksum: None })
    }

    #[cfg(all(test, debug_assertions))]
    pub(crate) fn empty() -> RegisteredImage {
        let image = Image::empty(minikafka_model::ClusterId("test".into()));
        RegisteredImage { image, epoch: BrokerEpoch(0), checksum: None }
    }

    /// Adds the CRC-32 of the last entry's records, which is unknown after a snapshot.
    #[must_use]
    pub fn with_checksum(self, checksum: Option<u32>) -> RegisteredImage {
        RegisteredImage { checksum, ..self }
    }

    /// The position of this metadata, and the highest epochs and producer id in it.
    pub(crate) fn used_ids(&self) -> Option<UsedIds> {
        UsedIds::of(&self.image, self.checksum, self.epoch)
    }

    /// The broker settings that were set at run time, for this broker and for all.
    pub(crate) fn dynamic_configs(&self, broker: BrokerId) -> Dynamic<'_> {
        Dynamic {
            broker: self.configs(ConfigResource::Broker(broker)).map(|values| &**values),
            all: self.configs(ConfigResource::ClusterDefault).map(|values| &**values),
        }
    }

    pub(crate) fn broker_epoch(&self) -> BrokerEpoch {
        self.epoch
    }
}

impl std::ops::Deref for RegisteredImage {
    type Target = Image;

    fn deref(&self) -> &Image {
        &self.image
    }
}

/// How long the metadata counts as current after a *confirmation*: a message from the active controller, sent
/// every 500 ms, which shows that the broker has applied all committed metadata.
const LEASE: Duration = Duration::from_secs(2);
/// How long confirmations must have been arriving before the metadata counts as current. When a paused broker
/// resumes, it first reads old confirmations from its socket buffer, while newer metadata is still queued
/// behind them.
const MIN_SERIES_DURATION: Duration = Duration::from_millis(400);

/// Tracks whether the broker has applied all committed metadata.
#[derive(Debug, Default)]
pub(crate) struct MetadataLease {
    /// The first and the last confirmation of an unbroken series.
    confirmed: Option<(Mono, Mono)>,
}

/// Proof that the topic settings in use were the committed ones a moment ago.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Current(());

impl MetadataLease {
    /// Extends the series of confirmations, or starts a new one if the lease had expired.
    pub(crate) fn confirm(&mut self, now: Mono) {
        let first = match self.confirmed {
            Some((first, last)) if now.since(last) <= LEASE => first,
            _ => now,
        };
        self.confirmed = Some((first, now));
    }

    /// Returns a proof if the last confirmation is at most [`LEASE`] old, and its series spans at least
    /// [`MIN_SERIES_DURATION`].
    pub(crate) fn current(&self, now: Mono) -> Option<Current> {
        let (first, last) = self.confirmed?;
        let is_recent = now.since(last) <= LEASE;
        let has_settled = last.since(first) >= MIN_SERIES_DURATION;
        if is_recent && has_settled { Some(Current(())) } else { None }
    }
}

/// Proof that another replica leads and that this one cannot be elected until it has caught up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unelectable(());

impl Unelectable {
    /// Returns a proof if `state` shows that broker `me` cannot be elected. `fetched_in` is the last leader
    /// epoch in which this process may have fetched the partition. A replica enters the ISR only by fetching
    /// in the current epoch, so newer metadata cannot invalidate the proof.
    pub(crate) fn of(me: BrokerId, state: &PartitionState, fetched_in: Option<LeaderEpoch>) -> Option<Self> {
        let electable =
            state.isr.contains(&me) || state.elr.contains(&me) || state.last_known_elr == Some(me);
        let may_still_join = fetched_in.is_some_and(|epoch| epoch >= state.leader_epoch);
        if electable || may_still_join || state.leader.is_none() { None } else { Some(Self(())) }
    }

    /// Returns an unchecked proof, for a seeded bug.
    pub(crate) fn forged() -> Option<Self> {
        cfg!(feature = "seeded-bugs").then_some(Self(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lease_needs_an_unbroken_series_of_confirmations() {
        let ms = |ms| Mono::default().after(Duration::from_millis(ms));
        let mut lease = MetadataLease::default();
        assert!(lease.current(ms(0)).is_none());
        lease.confirm(ms(0));
        lease.confirm(ms(500));
        assert!(lease.current(ms(2500)).is_some());
        assert!(lease.current(ms(2501)).is_none());
        lease.confirm(ms(9000));
        lease.confirm(ms(9001));
        assert!(lease.current(ms(9500)).is_none(), "a burst after a pause proves nothing");
        lease.confirm(ms(9500));
        assert!(lease.current(ms(9500)).is_some());
    }

    #[test]
    fn every_way_to_be_elected_prevents_repair() {
        let me = BrokerId(1);
        let other = BrokerId(2);
        let out = PartitionState::created(vec![me, other], vec![None, None], vec![other]);
        assert!(Unelectable::of(me, &out, None).is_some());
        assert!(Unelectable::of(me, &out, Some(out.leader_epoch)).is_none());
        for state in [
            PartitionState { isr: vec![me, other], ..out.clone() },
            PartitionState { elr: vec![me], ..out.clone() },
            PartitionState { last_known_elr: Some(me), ..out.clone() },
            PartitionState { leader: None, ..out },
        ] {
            assert!(Unelectable::of(me, &state, None).is_none(), "{state:?}");
        }
    }
}
