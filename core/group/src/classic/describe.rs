//! Read-only views of a classic group.

use bytes::Bytes;
use minikafka_model::Mono;
use minikafka_model::group::{GroupState, GroupStatus, GroupType, MemberStatus, Rebalance, Wait, WaitKind};
use minikafka_wire::describe_groups::{DescribedGroup, DescribedMember};

use super::state::{ClassicGroup, ClassicMember};
use crate::session::wait;

impl ClassicGroup {
    pub(crate) fn describe(&self) -> DescribedGroup {
        let protocol = self.protocol.as_deref().filter(|_| self.state == GroupState::Stable);
        let member = |(id, it): (&String, &ClassicMember)| DescribedMember {
            member_id: id.clone(),
            group_instance_id: it.instance_id.clone(),
            client_id: it.client_id.clone(),
            client_host: it.client_host.clone(),
            member_metadata: it.metadata(protocol),
            member_assignment: if protocol.is_some() { it.assignment.clone() } else { Bytes::new() },
        };
        DescribedGroup {
            group_state: self.state.to_string(),
            protocol_type: self.protocol_type.clone(),
            protocol_data: protocol.unwrap_or_default().to_owned(),
            members: self.members.iter().map(member).collect(),
            ..DescribedGroup::default()
        }
    }

    pub(crate) fn status(&self, now: Mono, rebalances: Vec<Rebalance>) -> GroupStatus {
        let member = |(id, it): (&String, &ClassicMember)| MemberStatus {
            member_id: id.clone(),
            instance_id: it.instance_id.clone(),
            client_id: it.client_id.clone(),
            client_host: it.client_host.clone(),
            session_timeout_ms: it.session_timeout_ms.try_into().unwrap_or(0),
            rebalance_timeout_ms: it.rebalance_timeout_ms.try_into().unwrap_or(0),
            silent_ms: if it.joining.or(it.syncing).is_some() { 0 } else { it.session.silent_ms(now) },
        };
        GroupStatus {
            group_type: GroupType::Classic,
            state: self.state,
            epoch: self.generation,
            leader: self.leader.clone(),
            members: self.members.iter().map(member).collect(),
            waits: self.deadline.map(|deadline| self.waits(deadline, now)).unwrap_or_default(),
            rebalances,
        }
    }

    fn waits(&self, deadline: Mono, now: Mono) -> Vec<Wait> {
        if self.initial_delay.is_some() {
            return vec![wait(WaitKind::InitialDelay, None, deadline, now)];
        }
        if self.state != GroupState::PreparingRebalance {
            let missing = self.members.iter().filter(|(_, it)| it.must_sync);
            return missing.map(|(id, _)| wait(WaitKind::Sync, Some(id), deadline, now)).collect();
        }
        let missing =
            self.members.iter().filter(|(_, it)| it.joining.is_none()).map(|(id, _)| (id, &deadline));
        missing
            .chain(&self.pending)
            .map(|(id, until)| wait(WaitKind::Join, Some(id), deadline.min(*until), now))
            .collect()
    }
}
