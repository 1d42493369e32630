//! Remembers the nodes that this controller keeps refusing, for `explain`, the metrics and its brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use minikafka_control::Duplicate;
use minikafka_explain::{RefusalReason, RefusedNode};
use minikafka_model::{ControllerId, Founding, FoundingMismatch, Mono};
use minikafka_quorum::{Claim, Claimant, Claims};

/// Longer than the delay with which systemd restarts a node.
const DUPLICATE_LIFETIME: Duration = Duration::from_secs(10);

/// What decides the meaning of a claim.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OwnQuorum {
    pub(crate) id: ControllerId,
    pub(crate) founding: Option<Founding>,
    pub(crate) is_sole_voter: bool,
}

#[derive(Debug)]
struct DuplicateController {
    endpoint: String,
    reason: String,
    last_attempt: Mono,
}

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    pub(crate) claims: Claims,
    /// The last claim that stopped the clients. They may still come here after the other cluster has moved on.
    last_suspension: Option<Claim>,
    duplicates: BTreeMap<ControllerId, DuplicateController>,
}

impl Refusals {
    pub(crate) fn record_duplicate(&mut self, now: Mono, id: ControllerId, endpoint: String, reason: String) {
        self.duplicates.retain(|_, it| now.since(it.last_attempt) < DUPLICATE_LIFETIME);
        self.duplicates.insert(id, DuplicateController { endpoint, reason, last_attempt: now });
    }

    /// A successor looks like a duplicate until the connection of the dead host has ended.
    pub(crate) fn record_accepted(&mut self, id: ControllerId, endpoint: &str) {
        self.duplicates.retain(|known, duplicate| *known != id || duplicate.endpoint != endpoint);
    }

    /// Lists the refused controllers and other foundings together with the duplicates among `brokers`.
    pub(crate) fn list(&mut self, now: Mono, own: OwnQuorum, brokers: &[Duplicate]) -> Vec<RefusedNode> {
        let controllers =
            self.duplicates.values().filter(|it| now.since(it.last_attempt) < DUPLICATE_LIFETIME);
        let controllers = controllers.map(|it| format!("A duplicate keeps trying to join: {}.", it.reason));
        let duplicates = brokers.iter().map(describe_duplicate).chain(controllers);

        let claims = self.claims.current(now, own.founding);
        let suspension =
            claims.iter().copied().find(|claim| own.is_sole_voter && claim.suspends_sole_voter());
        self.last_suspension = suspension.or(self.last_suspension);
        let mut refused: Vec<_> = claims.into_iter().map(|claim| describe_claim(claim, own)).collect();
        if let Some(claim) = self.last_suspension
            && refused.is_empty()
        {
            let mismatch = describe_mismatch(claim.mismatch, own.id, claim.claimant);
            let text =
                format!("An older cluster has claimed the only controller since its start: {mismatch}.");
            refused.push(RefusedNode { reason: RefusalReason::OtherFounding, text });
        }

        refused.extend(duplicates.map(|text| RefusedNode { reason: RefusalReason::Duplicate, text }));
        refused
    }
}

/// What both sides log.
pub(crate) fn describe_mismatch(mismatch: FoundingMismatch, own: ControllerId, claimant: Claimant) -> String {
    format!("{}. {}", mismatch.describe(format_args!("controller {own}"), claimant), FoundingMismatch::REMEDY)
}

fn describe_claim(claim: Claim, own: OwnQuorum) -> RefusedNode {
    let (reason, effect) = if own.is_sole_voter && claim.suspends_sole_voter() {
        (
            RefusalReason::OlderCluster,
            "Clients are refused while an older cluster names the only controller as its voter",
        )
    } else if claim.is_from_live_cluster() {
        (RefusalReason::LiveCluster, "Two clusters have this cluster id, and both may take writes")
    } else {
        (RefusalReason::OtherFounding, "A node of another cluster keeps connecting")
    };
    RefusedNode {
        reason,
        text: format!("{effect}: {}.", describe_mismatch(claim.mismatch, own.id, claim.claimant)),
    }
}

fn describe_duplicate(Duplicate { broker, addresses, is_superseded, .. }: &Duplicate) -> String {
    let outlook = if *is_superseded {
        "It was replaced, and stays refused. If it has the right records and the other took the id by mistake, stop the \
         other and use force-registration. Otherwise stop"
    } else {
        "It would take that id at the next restart of the other. Stop"
    };
    format!(
        "A duplicate at {addresses} keeps trying to register as broker {broker}. {outlook} it and keep it from \
         starting (\"Replacing a host\" in docs/operating/deploy.md)."
    )
}
