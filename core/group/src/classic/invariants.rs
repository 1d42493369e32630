//! The invariants that hold for a classic group after each step of a rebalance. Debug builds check them.
//!
//! A violation would leave a request without a response, or a rebalance without an end. A loaded group is
//! Empty or Stable and has no requests, so these rules hold whatever its record contains.

use minikafka_model::group::GroupState;

use super::state::ClassicGroup;

impl ClassicGroup {
    /// Checks the invariants. This visits every member, so heartbeats and offset commits do not call it.
    pub(super) fn assert_invariants(&self) {
        let in_join_phase = self.state == GroupState::PreparingRebalance;
        let in_sync_phase = self.state == GroupState::CompletingRebalance;

        debug_assert_eq!(
            self.state == GroupState::Empty,
            self.members.is_empty(),
            "a group is Empty exactly when it has no members"
        );
        if in_join_phase || in_sync_phase {
            debug_assert!(self.deadline.is_some(), "each phase of a rebalance has a deadline");
        }

        if !in_join_phase {
            debug_assert!(self.initial_delay.is_none(), "the initial delay is part of the join phase");
            debug_assert!(
                self.members.values().all(|member| member.joining.is_none() && !member.is_new),
                "members wait to join only in the join phase"
            );
        }

        if in_sync_phase {
            debug_assert!(
                self.members.iter().any(|(id, member)| self.is_leader(id) && member.must_sync),
                "the sync phase waits for a leader that is a member"
            );
        } else {
            debug_assert!(
                self.members.values().all(|member| member.syncing.is_none()),
                "members wait for their assignment only in the sync phase"
            );
        }
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests {
    use minikafka_model::{Mono, Ticket};

    use super::*;
    use crate::classic::state::ClassicMember;

    fn group(state: GroupState, member: ClassicMember) -> ClassicGroup {
        ClassicGroup { state, members: [("a".to_owned(), member)].into(), ..ClassicGroup::default() }
    }

    #[test]
    #[should_panic(expected = "only in the join phase")]
    fn a_forgotten_join_is_noticed() {
        let member = ClassicMember { joining: Some(Ticket(1)), ..ClassicMember::default() };
        group(GroupState::Stable, member).assert_invariants();
    }

    #[test]
    #[should_panic(expected = "has a deadline")]
    fn an_endless_rebalance_is_noticed() {
        group(GroupState::PreparingRebalance, ClassicMember::default()).assert_invariants();
    }

    #[test]
    #[should_panic(expected = "a leader that is a member")]
    fn a_departed_leader_is_noticed() {
        let member = ClassicMember { must_sync: true, ..ClassicMember::default() };
        let mut group = group(GroupState::CompletingRebalance, member);
        group.deadline = Some(Mono(1));
        group.leader = Some("b".to_owned());
        group.assert_invariants();
    }
}
