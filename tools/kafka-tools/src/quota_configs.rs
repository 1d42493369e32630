//! `kafka-configs.sh` for users, clients and addresses, which have quotas. Users also have SCRAM credentials.

use std::collections::BTreeMap;

use minikafka_client::{Admin, ConfigChange, QuotaEntity, QuotaFilter};
use minikafka_model::scram::ScramMechanism;

use crate::java::{Exception, bucket_order, decimal};
use crate::tool::{Stop, out};
use crate::user_configs;

const CLIENT_KEYS: &[&str] =
    &["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const IP_KEYS: &[&str] = &["connection_creation_rate"];
/// The name of each entity type on the command line, in the protocol and in the output.
const TYPES: [(&str, &str, &str); 3] = [
    ("users", QuotaEntity::USER, "user-principal"),
    ("clients", QuotaEntity::CLIENT_ID, "client-id"),
    ("ips", "ip", "ip"),
];

/// The entity types on the command line, and their names by position. The last types may lack a name. An
/// empty name selects the type's default.
#[derive(Debug)]
pub(crate) struct Selection<'a> {
    pub(crate) kinds: Vec<&'a str>,
    pub(crate) names: Vec<&'a str>,
}

impl Selection<'_> {
    pub(crate) fn has_quotas(&self) -> bool {
        self.components().next().is_some()
    }

    /// Yields each selected entity type that has quotas, by its protocol name, with the entity's name if any.
    fn components(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        self.kinds.iter().enumerate().filter_map(|(index, kind)| {
            let (_, protocol_name, _) = TYPES.iter().find(|(name, ..)| name == kind)?;
            Some((*protocol_name, self.names.get(index).copied()))
        })
    }

    /// Fetches the quotas of each matching entity, by key.
    async fn quotas(&self, admin: &Admin) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Exception> {
        let filter =
            self.components().fold(QuotaFilter::default().strict(), |filter, (kind, name)| match name {
                Some(name) => filter.with(kind, Some(name).filter(|name| !name.is_empty())),
                None => filter.with_any(kind),
            });
        let found = admin.describe_client_quotas(&filter).await;
        found.map_err(|error| Exception::of_call("describeClientQuotas", &error).in_a_future())
    }
}

/// Prints the quotas of the selected entities, and for users also their SCRAM credentials.
pub(crate) async fn describe(admin: &Admin, selection: &Selection<'_>) -> Result<(), Stop> {
    if selection.names.len() > selection.kinds.len() {
        return Err(Stop::Terse("More entity names specified than entity types".to_owned()));
    }
    for (entity, values) in selection.quotas(admin).await? {
        let parts = TYPES.iter().filter_map(|(_, kind, label)| {
            let (_, name) = entity.components().find(|it| it.0 == *kind)?;
            Some(name.map_or_else(|| format!("the default {label}"), |name| format!("{label} '{name}'")))
        });
        let mut values: Vec<_> = values.into_iter().collect();
        // Print the values in the order of the Java client's `HashMap`. Its capacity starts as the number of
        // values, rounded up to a power of two, and doubles if the map is more than three quarters full.
        let buckets = values.len().next_power_of_two();
        let buckets = if values.len() * 4 > buckets * 3 { buckets * 2 } else { buckets };
        bucket_order(&mut values, buckets, |(key, _)| key);
        let values: Vec<_> = values.iter().map(|(key, value)| format!("{key}={}", decimal(*value))).collect();
        out(format_args!(
            "Quota configs for {} are {}",
            parts.collect::<Vec<_>>().join(", "),
            values.join(", ")
        ));
    }
    // The default user, whose name is empty, has no credentials.
    match (&selection.kinds[..], selection.names.first().copied()) {
        (["users"], user) if user != Some("") => Ok(user_configs::describe(admin, user).await?),
        _ => Ok(()),
    }
}

/// Changes either the quotas of one entity, or the SCRAM credentials of one user.
pub(crate) async fn alter(
    admin: &Admin,
    selection: &Selection<'_>,
    changes: &[(String, ConfigChange)],
) -> Result<(), Stop> {
    if selection.names.len() != selection.kinds.len() {
        return Err(Stop::Terse("An entity name must be specified for every entity type".to_owned()));
    }
    check_keys(selection, changes).map_err(Stop::Terse)?;
    if changes.iter().any(|(key, _)| is_credential(key)) {
        return Ok(user_configs::alter(admin, selection.names[0], changes).await?);
    }

    // Only a quota that is set can be deleted.
    let current = selection.quotas(admin).await?.into_values().next().unwrap_or_default();
    let absent = join_keys(changes, |key, is_set| !is_set && !current.contains_key(key));
    if !absent.is_empty() {
        return Err(Stop::Terse(format!("Invalid config(s): {absent}")));
    }

    let mut ops = Vec::new();
    for (key, change) in changes {
        let invalid = |text| Stop::Terse(format!("Cannot parse quota configuration value for {key}: {text}"));
        let value = match change {
            ConfigChange::Set(text) => Some(text.parse().map_err(|_| invalid(text))?),
            _ => None,
        };
        ops.push((key.as_str(), value));
    }

    let entity = selection.components().fold(QuotaEntity::default(), |entity, (kind, name)| {
        entity.with(kind, name.filter(|name| !name.is_empty()))
    });
    let altered = admin.alter_client_quotas(&entity, &ops, false).await;
    Ok(altered.map_err(|error| Exception::of_call("alterClientQuotas", &error).in_a_future())?)
}

fn is_credential(key: &str) -> bool {
    ScramMechanism::from_name(key).is_some()
}

/// Joins the keys for which `select(key, is_set)` is true. `is_set` is false for a key that is being deleted.
fn join_keys(changes: &[(String, ConfigChange)], select: impl Fn(&str, bool) -> bool) -> String {
    let selected = changes.iter().filter(|(key, change)| select(key, matches!(change, ConfigChange::Set(_))));
    selected.map(|(key, _)| key.as_str()).collect::<Vec<_>>().join(",")
}

/// Rejects keys that the entity type lacks, credentials for the default user, and credentials mixed with
/// quotas.
fn check_keys(selection: &Selection<'_>, changes: &[(String, ConfigChange)]) -> Result<(), String> {
    let (kind, what, allowed) = match selection.kinds[..] {
        ["users"] => ("users", "quota and SCRAM credential", CLIENT_KEYS),
        ["ips"] => ("ips", "connection quota", IP_KEYS),
        _ => ("clients", "quota", CLIENT_KEYS),
    };
    let is_known = |key: &str| allowed.contains(&key) || (kind == "users" && is_credential(key));
    for (verb, set) in [("added", true), ("deleted", false)] {
        let unknown = join_keys(changes, |key, is_set| is_set == set && !is_known(key));
        if !unknown.is_empty() {
            return Err(format!(
                "Only {what} configs can be {verb} for '{kind}' using --bootstrap-server. Unexpected config \
                 names: {unknown}"
            ));
        }
    }

    let credential_count = changes.iter().filter(|(key, _)| is_credential(key)).count();
    if credential_count == 0 {
        return Ok(());
    }
    if selection.names == [""] {
        return Err("The default user cannot have SCRAM credentials.".to_owned());
    }
    if credential_count < changes.len() {
        return Err("Alter quotas and SCRAM credentials in separate calls.".to_owned());
    }
    Ok(())
}
