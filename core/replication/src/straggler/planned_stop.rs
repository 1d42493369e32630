//! Lets held followers return before another member of their ISR stops. A follower is *held* while its leader
//! keeps it out of the ISR for having delayed writes. Without this module:
//!
//! 1. Follower 3 is held, and the ISR is {1, 2} with a minimum of two.
//! 2. Broker 2 shuts down cleanly. Only then does the leader release follower 3.
//! 3. Until it has joined, writes fail with NOT_ENOUGH_REPLICAS. If broker 1 stops too, nobody can lead.
//!
//! So a stopping broker first *announces* its stop to the leaders of its partitions. `minikafka wait
//! safe-to-stop` does the same on the broker's behalf. Each leader then ends its holds and starts no new ones
//! for a while, and the held followers rejoin the ISR as soon as they have caught up.

use std::collections::BTreeSet;
use std::time::Duration;

use minikafka_metadata::Image;
use minikafka_model::{BrokerId, Mono, TopicPartition, seeded_bug};

use super::{MIN_COPIES, smallest_allowed_isr};
use crate::effect::Effect;
use crate::replica::Replica;
use crate::seeded::SeededBug;

/// How long one announcement suspends the holds. A successful `safe-to-stop --lease` check reserves the stop
/// for 10 s, and the suspension must outlast that.
const SUSPENSION: Duration = Duration::from_secs(15);
/// The longest that a shutdown waits. A follower may be frozen, or too slow ever to catch up.
const MAX_WAIT: Duration = Duration::from_secs(3);

impl Replica {
    /// Suspends the holds if this replica leads and `stopping` is in its ISR. Returns whether the stop should
    /// wait, because too few replicas would remain without a straggler that has yet to rejoin.
    pub fn prepare_for_stop(&mut self, now: Mono, stopping: BrokerId, out: &mut Vec<Effect>) -> bool {
        let mut should_wait = false;
        self.run_as_leader(out, |leader, replica, out| {
            seeded_bug!(replica.config, PlannedStopIgnored => return);
            if replica.config.straggler_wait.is_none() || !leader.isr.maximal_contains(stopping) {
                return;
            }
            leader.holds.suspend_until(now.after(SUSPENSION));
            leader.handle_stragglers(replica, now, out);

            // A straggler whose removal is pending is still in the committed ISR.
            let absent: BTreeSet<BrokerId> = leader.absent_stragglers().collect();
            let remaining = leader.isr.committed().difference(&absent).filter(|id| **id != stopping).count();
            let straggler_may_rejoin = absent.iter().any(|id| *id != stopping && replica.is_eligible(*id));
            should_wait = straggler_may_rejoin && remaining < smallest_allowed_isr(replica);
        });
        should_wait
    }
}

/// Tracks which leaders a broker waits for before its controlled shutdown. The runtime announces the stop to
/// [`PlannedStop::pending_leaders`] every [`PlannedStop::INTERVAL`], until there are none.
#[derive(Debug)]
pub struct PlannedStop {
    broker: BrokerId,
    deadline: Mono,
    /// The leaders that need not be asked again.
    ready: BTreeSet<BrokerId>,
    /// The leaders that are known to apply the straggler rule. If one of these does not respond to an
    /// announcement, the stop keeps waiting for it. Any other leader that does not respond counts as ready.
    leaders_with_straggler_rule: BTreeSet<BrokerId>,
}

impl PlannedStop {
    /// The time between two announcements.
    pub const INTERVAL: Duration = Duration::from_millis(50);

    pub fn new(broker: BrokerId, now: Mono) -> PlannedStop {
        PlannedStop {
            broker,
            deadline: now.after(MAX_WAIT),
            ready: BTreeSet::new(),
            leaders_with_straggler_rule: BTreeSet::new(),
        }
    }

    /// The leaders that the stop still waits for, which may include this broker. `has_straggler_limit` says
    /// whether `minikafka.replica.straggler.ms` is set for a partition in this broker's configuration.
    pub fn pending_leaders(
        &mut self,
        now: Mono,
        image: &Image,
        has_straggler_limit: impl Fn(TopicPartition) -> bool,
    ) -> BTreeSet<BrokerId> {
        let mut leaders = BTreeSet::new();
        if now >= self.deadline {
            return leaders;
        }

        for (partition, state) in image.partitions() {
            let Some(leader) = state.leader.filter(|leader| !self.ready.contains(leader)) else { continue };
            // The stop matters only if this broker is in the ISR, and the partition has enough replicas for
            // one of them to be held.
            if state.replicas.len() <= MIN_COPIES || !state.isr.contains(&self.broker) {
                continue;
            }

            let lacks_live_replica =
                state.replicas.iter().any(|id| !state.isr.contains(id) && image.is_active(*id));
            if has_straggler_limit(partition) {
                self.leaders_with_straggler_rule.insert(leader);
                leaders.insert(leader);
            } else if lacks_live_replica {
                // The setting is off on this broker, but may be on in the leader's own configuration. A live
                // replica outside the ISR may then be held.
                leaders.insert(leader);
            }
        }
        leaders
    }

    /// Records a leader's response to an announcement. `should_wait` is whether [`Replica::prepare_for_stop`]
    /// returned true for any of that leader's replicas, or `None` if the leader has not responded.
    pub fn handle_response(&mut self, leader: BrokerId, should_wait: Option<bool>) {
        let keeps_waiting = should_wait.unwrap_or_else(|| self.leaders_with_straggler_rule.contains(&leader));
        if keeps_waiting {
            self.leaders_with_straggler_rule.insert(leader);
        } else {
            self.ready.insert(leader);
        }
    }
}
