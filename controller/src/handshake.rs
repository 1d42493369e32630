//! The first message of a Raft stream (`Hello`), and the checks that decide whether its sender is accepted.
//!
//! The checks use these terms:
//!
//! - A cluster is *founded* when its voters all start with empty directories. That can happen twice under the
//!   same cluster id. The *founding*, a time and a random id, tells the two clusters apart.
//! - Voters are *static* if they come from `controller.quorum.voters`, and *dynamic* if they come from the
//!   log.
//! - A controller is *superseded* if another host has taken over its id and its vote. For example, controller
//!   3 fails on host A and is started on host B with an empty directory. If A boots again, it is refused,
//!   unless the operator *forces* its registration.

use std::sync::atomic::Ordering;

use minikafka_metadata::{MAX_LEVEL, check_release};
use minikafka_model::{ControllerId, Founding, MetadataOffset};
use minikafka_proto::raft::envelope::Body;
use minikafka_proto::raft::{Envelope, Hello};
use minikafka_proto::{PROTOCOL_LEVEL, RELEASE, encode_founding};
use minikafka_quorum::{Claimant, Membership, Superseded};
use minikafka_raft::{VoterSet, VotersAt};
use minikafka_report::RefusalReason;

use crate::cluster_codec;
use crate::refusals::IdConflict;
use crate::shared::Shared;

/// Builds the handshake with which this controller opens its stream to `to`.
pub(crate) fn hello(shared: &Shared, to: ControllerId) -> Envelope {
    let published = shared.published.load();
    let voters = published.committed_voters.as_ref();
    let hello = Hello {
        cluster_id: shared.cluster.0.clone(),
        node_id: shared.id.0,
        directory_id: cluster_codec::id_bytes(published.directory.0),
        protocol_level: PROTOCOL_LEVEL,
        release: RELEASE.to_owned(),
        to: to.0,
        max_feature_level: MAX_LEVEL.into(),
        endpoint: shared.endpoint.clone(),
        dynamic_voters: shared.addresses.is_dynamic(),
        leads_receiver: published.active && published.quorum.voters.iter().any(|voter| voter.id == to),
        voters_offset: voters.map_or(0, |set| set.offset.0),
        voters: voters.map(|set| set.voters.encode()).unwrap_or_default(),
        forced: shared.is_forced.load(Ordering::Acquire),
        forced_over: shared.forced_over.iter().map(|id| cluster_codec::id_bytes(id.0)).collect(),
    };
    Envelope {
        founding: encode_founding(shared.identity.founding()),
        body: Some(Body::Hello(hello)),
        ..Envelope::default()
    }
}

/// Validates a peer's handshake. Returns the peer's id and the highest level of `minikafka.version` that it
/// supports. The error is the message that both controllers log.
pub(crate) fn check(
    shared: &Shared,
    hello: &Hello,
    founding: Option<Founding>,
) -> Result<(ControllerId, u16), String> {
    let them = hello.node_id;
    let us = shared.id;
    if hello.protocol_level != PROTOCOL_LEVEL {
        let theirs = hello.protocol_level;
        return Err(format!(
            "controller {them} speaks protocol level {theirs}, controller {us} speaks {PROTOCOL_LEVEL}"
        ));
    }
    if hello.cluster_id != shared.cluster.0 {
        return Err(format!(
            "controller {them} belongs to cluster '{}', controller {us} to cluster '{}'",
            hello.cluster_id, shared.cluster
        ));
    }
    if hello.to != us.0 {
        return Err(format!(
            "controller {them} looks for controller {}, but this is controller {us}",
            hello.to
        ));
    }

    let max_level = u16::try_from(hello.max_feature_level).unwrap_or(u16::MAX);
    check_release(max_level).map_err(|why| format!("controller {them} is too old: {why}"))?;

    let id = ControllerId(them);
    // A peer of another founding is remembered as a `Claimant`. An active controller that counts this one
    // among its voters is the most serious kind, because it shows that the other cluster has a quorum.
    let claimant = if hello.leads_receiver { Claimant::Leader(id) } else { Claimant::Controller(id) };
    shared.check_founding(claimant, founding)?;

    if let Some(conflict) = find_id_conflict(shared, id, hello)? {
        shared.refusals.lock().record_duplicate(
            shared.clock.mono(),
            id,
            hello.endpoint.clone(),
            conflict.clone(),
        );
        return Err(conflict.reason);
    }
    shared.refusals.lock().record_accepted(id, &hello.endpoint);

    check_not_superseded(shared, hello).map_err(|superseded| superseded.to_string())?;
    if let Err((reason, message)) = check_membership(shared, id, hello) {
        shared.refusals.lock().record_non_voter(shared.clock.mono(), id, reason, &message);
        return Err(message);
    }

    let supported = shared.published.load().image.check_node_level(max_level);
    supported.map_err(|why| format!("controller {them} is too old: {why}"))?;
    Ok((id, max_level))
}

/// The newest voter set that the peer knows to be committed. `None` if it sent no valid one.
fn committed_voters(hello: &Hello) -> Option<VotersAt> {
    Some(VotersAt {
        offset: MetadataOffset(hello.voters_offset),
        voters: VoterSet::decode(&hello.voters).ok()?,
    })
}

/// Checks whether the peer's id belongs to another host. There are two kinds of conflict:
///
/// 1. Our committed voters show that another host has superseded the peer. The operator can override this
///    with `force-registration`.
/// 2. Another endpoint is connected under the same id right now. This applies only to dynamic voters.
///
/// Fails if the handshake has a malformed directory id.
fn find_id_conflict(
    shared: &Shared,
    peer: ControllerId,
    hello: &Hello,
) -> Result<Option<IdConflict>, String> {
    if !hello.forced
        && let Some(own_voters) = &shared.published.load().committed_voters
        && let Some(voters) = &committed_voters(hello)
    {
        let directory = cluster_codec::directory(&hello.directory_id)?;
        let forced_over = &cluster_codec::directories(&hello.forced_over)?;
        let membership = Membership { id: peer, directory, endpoint: &hello.endpoint, voters, forced_over };
        if let Err(superseded) = membership.check(own_voters) {
            return Ok(Some(IdConflict { reason: superseded.to_string(), is_superseded: true }));
        }
    }

    let addresses = &shared.addresses;
    let other_process = addresses.handshake(peer).filter(|connected| connected.endpoint != hello.endpoint);
    if let Some(other) = other_process
        && addresses.is_dynamic()
    {
        let reason = format!(
            "controller {peer} is already connected from {:?}, so the one at {:?} is refused; stop that second one, choose \
             another node.id, or set minikafka.cluster.copy.name on a restored copy. If the first one's host has died, \
             its connection ends within a minute",
            other.endpoint, hello.endpoint
        );
        return Ok(Some(IdConflict { reason, is_superseded: false }));
    }
    Ok(None)
}

/// The reverse of the first check in [`find_id_conflict`]: fails if the peer's committed voters show that
/// *this* controller has been superseded. That can happen while the host that replaced it is down, when a
/// peer with an outdated configuration connects to the old address.
fn check_not_superseded(shared: &Shared, hello: &Hello) -> Result<(), Superseded> {
    let published = shared.published.load();
    let Some(voters) = &published.committed_voters else { return Ok(()) };
    let Some(peer_voters) = committed_voters(hello) else { return Ok(()) };
    if shared.is_forced.load(Ordering::Acquire) {
        return Ok(());
    }

    let membership = Membership {
        id: shared.id,
        directory: published.directory,
        endpoint: &shared.endpoint,
        voters,
        forced_over: &shared.forced_over,
    };
    membership.check(&peer_voters)
}

/// Checks that the peer is another voter, or else has dynamic voters and so may be joining the quorum.
///
/// Static voters cannot change, so a leader with static voters refuses a joining peer. A follower with static
/// voters accepts it, because the follower may have missed the entries that made the voters dynamic and added
/// the peer.
fn check_membership(
    shared: &Shared,
    peer: ControllerId,
    hello: &Hello,
) -> Result<(), (RefusalReason, String)> {
    let us = shared.id;
    let addresses = &shared.addresses;
    let voters = addresses.voters();
    if peer != us && voters.contains_key(&peer) {
        return Ok(());
    }
    if peer == us || !hello.dynamic_voters {
        return Err((
            RefusalReason::OtherVoters,
            format!(
                "controller {peer} is not another voter of controller {us} (controller.quorum.voters); to join, it \
                 needs its own node.id, and controller.quorum.bootstrap.servers instead"
            ),
        ));
    }

    let published = shared.published.load();
    // A sole voter counts as the leader even before its election, unless it is blocked, for example while it
    // waits to be admitted again after damage to its log.
    let is_leader = published.quorum.leader == Some(us) || (voters.len() == 1 && published.blocked.is_none());
    if is_leader && !addresses.is_dynamic() {
        return Err((
            RefusalReason::StaticVoters,
            format!(
                "controller {peer} cannot join while the voters are static; run `minikafka features kraft.version=1`"
            ),
        ));
    }
    Ok(())
}
