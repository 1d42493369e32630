//! Sets and removes client quotas (KIP-546). The changes to one entity apply together or not at all.

use std::collections::BTreeMap;

use minikafka_metadata::Record;
use minikafka_metadata::quota::{CLIENT_ID, EntityName, IP, QuotaEntity, QuotaType, QuotaValue, USER};
use minikafka_model::ErrorCode;

use crate::command::{AlterClientQuotas, QuotaAlteration};
use crate::draft::Draft;
use crate::response::{Refusal, Response};
use crate::size_limits::MAX_STRING_BYTES;

/// Quotas arrive as floating-point numbers. A value whose fraction is at most this counts as an integer.
const FRACTION_TOLERANCE: f64 = 1e-6;

fn invalid<T>(message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

impl Draft<'_> {
    /// Validates and applies each entry on its own, and returns the results in request order.
    pub(crate) fn alter_client_quotas(&mut self, request: &AlterClientQuotas) -> Response {
        let entities: Vec<_> = request.entries.iter().map(parse_entity).collect();
        let mut counts = BTreeMap::new();
        for entity in entities.iter().flatten() {
            *counts.entry(entity).or_insert(0) += 1;
        }

        let alter = |(entry, entity): (&QuotaAlteration, &Result<QuotaEntity, Refusal>)| {
            let entity = entity.as_ref().map_err(Refusal::clone)?;
            if counts[entity] > 1 {
                return invalid(format!("The request alters the quotas of {entity} more than once."));
            }
            let changes = parse_changes(entry)?;
            for (kind, value) in changes {
                if !request.validate_only && self.image.client_quotas().get(entity, kind) != value {
                    self.put(Record::ClientQuota { entity: entity.clone(), kind, value });
                }
            }
            Ok(())
        };
        Response::AlteredClientQuotas(request.entries.iter().zip(&entities).map(alter).collect())
    }
}

/// Parses the entity of an entry: a user, a client id or both. A missing name stands for the default.
fn parse_entity(entry: &QuotaAlteration) -> Result<QuotaEntity, Refusal> {
    if entry.entity.is_empty() {
        return invalid("Invalid empty client quota entity");
    }

    let mut entity = QuotaEntity { user: EntityName::Absent, client_id: EntityName::Absent };
    for (kind, name) in &entry.entity {
        let part = match kind.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP if entry.entity.iter().any(|(other, _)| other != IP) => {
                return invalid(
                    "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
                );
            }
            IP => return invalid("Quotas of IP addresses are not supported. Use max.connections."),
            _ => return invalid(format!("Unhandled client quota entity type: {kind:.255}")),
        };
        if *part != EntityName::Absent {
            return invalid(format!("The entity has more than one {kind}."));
        }

        *part = match name {
            None => EntityName::Default,
            Some(name) if name.is_empty() => return invalid(format!("Empty {kind} not supported")),
            Some(name) if name.len() > MAX_STRING_BYTES => {
                return invalid(format!(
                    "The {kind} has {} bytes; the limit is {MAX_STRING_BYTES}.",
                    name.len()
                ));
            }
            Some(name) => EntityName::Named(name.clone()),
        };
    }
    Ok(entity)
}

/// Reads the new value of each quota in an entry. `None` removes the quota.
fn parse_changes(entry: &QuotaAlteration) -> Result<BTreeMap<QuotaType, Option<QuotaValue>>, Refusal> {
    let mut changes = BTreeMap::new();
    for (key, value) in &entry.ops {
        let kind = match (QuotaType::from_key(key), value) {
            (Some(kind), _) => kind,
            // Removing an unknown key succeeds, like removing any quota that is not set.
            (None, None) => continue,
            (None, Some(_)) => return invalid(format!("Invalid configuration key {key:.255}")),
        };
        let value = match value {
            Some(value) => Some(check_quota_value(kind, *value)?),
            None => None,
        };

        let earlier = changes.insert(kind, value);
        if earlier.is_some() {
            return invalid(format!("The request alters {key} more than once."));
        }
    }
    Ok(changes)
}

/// Returns the value if it is positive and finite. A byte rate must also be an integer that fits a Java long.
fn check_quota_value(kind: QuotaType, QuotaValue(value): QuotaValue) -> Result<QuotaValue, Refusal> {
    let key = kind.key();
    let is_bytes = matches!(kind, QuotaType::Produce | QuotaType::Fetch);
    if !value.is_finite() {
        invalid(format!("Quota {key} must be a finite number"))
    } else if value <= 0.0 {
        invalid(format!("Quota {key} must be greater than 0"))
    } else if is_bytes && value > i64::MAX as f64 {
        invalid(format!("Proposed value for {key} is too large for a LONG."))
    } else if is_bytes && (value.fract() > FRACTION_TOLERANCE || value < 1.0) {
        invalid(format!("{key} cannot be a fractional value."))
    } else {
        Ok(QuotaValue(value))
    }
}
