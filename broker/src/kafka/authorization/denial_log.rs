//! Logs each denied operation with the command that would allow it.
//!
//! Nothing is logged when a listing omits resources that the client may not see.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use minikafka_metadata::{Denial, Requester};
use minikafka_model::Mono;
use minikafka_model::acl::{Acl, Operation, PatternType, Permission, ResourceType, WILDCARD, quoted};
use minikafka_node::Clock;
use minikafka_report::ClientRefusal;
use minikafka_wire::ApiKey;
use parking_lot::Mutex;

use crate::diagnostics::{RefusedAt, RefusedClients};

/// Clients retry, so a line is not repeated within a period. The limits below apply to each period.
const PERIOD: Duration = Duration::from_secs(10);
const MAX_PRINCIPALS: usize = 200;
const MAX_LINES_PER_PRINCIPAL: usize = 50;

/// Logs denials at a limited rate, and records them for `explain`.
#[derive(Debug)]
pub(super) struct DenialLog {
    clock: Clock,
    period: Mutex<Period>,
    refused: Arc<RefusedClients>,
}

/// What has been logged in the current [`PERIOD`].
#[derive(Debug, Default)]
struct Period {
    start: Mono,
    /// The logged lines, by principal.
    lines: BTreeMap<Arc<str>, BTreeSet<String>>,
}

impl DenialLog {
    pub(super) fn new(clock: Clock, refused: Arc<RefusedClients>) -> DenialLog {
        DenialLog { clock, period: Mutex::default(), refused }
    }

    /// Logs a denial, within the limits of the period, and records it as evidence for the diagnostic command
    /// `minikafka explain`.
    ///
    /// `is_explain` is whether the request has the client id of that command. Denials of the command's own
    /// read-only requests are logged but not recorded, so that it does not report problems that it has
    /// caused.
    pub(super) fn record(&self, denied: &Denied<'_>, is_explain: bool) {
        let at = match denied.kind {
            ResourceType::Topic => RefusedAt::Topic(denied.name),
            ResourceType::Group => RefusedAt::Group(denied.name),
            _ => RefusedAt::Broker,
        };
        // ApiVersions is denied only if it carries a diagnostic query. The tool that sent the query shows the
        // error to its user, so it need not be recorded either.
        let is_own_lookup = denied.api == ApiKey::ApiVersions || (is_explain && denied.is_lookup());
        if !is_own_lookup {
            self.refused.record(ClientRefusal::Acl, denied.requester.address, at, &denied.to_string());
        }

        let principal = &denied.requester.principal;
        let count = self.period.lock().admit(self.clock.mono(), principal, denied);
        if count.is_some() {
            tracing::warn!("{denied}");
        }
        if count == Some(MAX_LINES_PER_PRINCIPAL) {
            tracing::warn!("Further denials of {} are not logged for up to {PERIOD:?}", quoted(principal));
        }
    }
}

impl Period {
    /// Decides whether to log `line`. If so, returns the principal's number of lines in this period,
    /// including this one.
    fn admit(&mut self, now: Mono, principal: &Arc<str>, line: &dyn fmt::Display) -> Option<usize> {
        if self.lines.is_empty() || now.since(self.start) >= PERIOD {
            *self = Period { start: now, lines: BTreeMap::new() };
        }
        if self.lines.len() >= MAX_PRINCIPALS && !self.lines.contains_key(principal) {
            return None;
        }
        let lines = self.lines.entry(Arc::clone(principal)).or_default();
        let is_admitted = lines.len() < MAX_LINES_PER_PRINCIPAL && lines.insert(line.to_string());
        is_admitted.then_some(lines.len())
    }
}

/// One denied operation. It displays as its log line.
pub(super) struct Denied<'a> {
    pub(super) requester: &'a Requester,
    pub(super) api: ApiKey,
    pub(super) operation: Operation,
    pub(super) kind: ResourceType,
    pub(super) name: &'a str,
    pub(super) denial: Denial<'a>,
}

impl Denied<'_> {
    /// Whether this is a kind of request that `explain` sends. All of those are read-only.
    fn is_lookup(&self) -> bool {
        let only_describes = matches!(self.operation, Operation::Describe | Operation::DescribeConfigs);
        let only_reads = matches!(self.api, ApiKey::Fetch | ApiKey::DescribeProducers);
        (only_describes && self.api != ApiKey::FindCoordinator) || only_reads
    }
}

impl fmt::Display for Denied<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Denied { requester, api, operation, kind, name, denial } = *self;
        let principal = quoted(&requester.principal);
        let address = requester.address.to_canonical();

        // Suggest Write on a topic instead of IdempotentWrite. IdempotentWrite would let the client get a
        // producer id, but not write any record. Write on a topic allows both.
        let (operation, kind, name, denial) = if operation == Operation::IdempotentWrite {
            write!(
                f,
                "Denied a producer id to {principal} from {address} ({api}), who may write to no topic. "
            )?;
            (Operation::Write, ResourceType::Topic, "TOPIC", None)
        } else {
            write!(
                f,
                "Denied {operation} on {kind} {} to {principal} from {address} ({api}). ",
                quoted(name)
            )?;
            (operation, kind, name, Some(denial))
        };
        if name == WILDCARD || &*requester.principal == "User:*" {
            return f.write_str("No ACL can allow only this, because * is a wildcard.");
        }

        let (operation, reason) = operation_to_allow(api, kind, operation);
        write!(f, "{reason}To allow it: ")?;
        if let Some(Denial::DeniedBy(acl)) = denial {
            write_command(f, "remove", acl)?;
            f.write_str("; ")?;
        }
        write_command(f, "add", &Acl::allow(&requester.principal, operation, kind, name))
    }
}

/// Returns the operation that the suggested ACL allows, and a hint to print before it, which may be empty.
/// For FindCoordinator it suggests more than the denied `Describe`, or the client's next request would fail.
fn operation_to_allow(api: ApiKey, kind: ResourceType, denied: Operation) -> (Operation, &'static str) {
    match (api, kind, denied) {
        (ApiKey::FindCoordinator, ResourceType::Group, _) => {
            (Operation::Read, "A consumer needs Read, which includes Describe. ")
        }
        (ApiKey::FindCoordinator, ResourceType::TransactionalId, _) => {
            (Operation::Write, "A producer needs Write, which includes Describe. ")
        }
        (ApiKey::Metadata, ResourceType::Topic, Operation::Describe) => {
            (denied, "A producer needs Write instead, and a consumer Read; each includes Describe. ")
        }
        _ => (denied, ""),
    }
}

/// Writes the `kafka-acls.sh` command that adds or removes `acl`. `action` is `add` or `remove`.
fn write_command(f: &mut fmt::Formatter<'_>, action: &str, acl: &Acl) -> fmt::Result {
    let side = if acl.permission == Permission::Allow { "allow" } else { "deny" };
    write!(f, "kafka-acls.sh --{action} --{side}-principal {}", quoted(&acl.principal))?;
    if acl.host != WILDCARD {
        write!(f, " --{side}-host {}", quoted(&acl.host))?;
    }
    write!(f, " --operation {} --{}", acl.operation, acl.resource_type.option())?;
    if acl.resource_type != ResourceType::Cluster {
        write!(f, " {}", quoted(&acl.name))?;
    }
    if acl.pattern_type == PatternType::Prefixed {
        f.write_str(" --resource-pattern-type prefixed")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_noisy_principal_does_not_hide_another() {
        let (mut period, noisy, start) = (Period::default(), "noisy".into(), Mono::default());
        let logged = (0..1000).filter_map(|line| period.admit(start, &noisy, &line));
        assert_eq!(logged.count(), MAX_LINES_PER_PRINCIPAL);
        assert_eq!(period.admit(start, &"other".into(), &0), Some(1));
        assert_eq!(period.admit(start, &"other".into(), &0), None);
        assert_eq!(period.admit(start.after(PERIOD), &noisy, &0), Some(1));
    }
}
