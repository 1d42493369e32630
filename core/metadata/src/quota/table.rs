//! The configured quotas, and their order of precedence.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use super::entity::{EntityName, QuotaEntity};

/// What a quota limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, VariantArray)]
pub enum QuotaType {
    /// Bytes of Produce requests per second, on each broker.
    Produce,
    /// Fetched bytes per second, on each broker.
    Fetch,
    /// Processing time on each broker, in percent of one thread.
    Request,
    /// Partitions created or deleted per second in the cluster.
    ControllerMutation,
}

impl QuotaType {
    /// Every type, in the order of the variants.
    pub const ALL: [Self; Self::VARIANTS.len()] = *Self::VARIANTS.as_array().unwrap();

    /// The key under which the quota is set.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::ControllerMutation => "controller_mutation_rate",
        }
    }

    /// The type that is set under this key.
    pub fn from_key(key: &str) -> Option<QuotaType> {
        Self::ALL.into_iter().find(|kind| kind.key() == key)
    }
}

/// A limit per second. The controller stores only positive, finite values. Values are compared bit by bit.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct QuotaValue(pub f64);

impl PartialEq for QuotaValue {
    fn eq(&self, other: &QuotaValue) -> bool {
        self.0.to_bits() == other.0.to_bits()
    }
}

impl Eq for QuotaValue {}

/// The quota that applies to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quota {
    pub kind: QuotaType,
    pub value: QuotaValue,
    /// The entity for which the quota is configured.
    pub entity: QuotaEntity,
    /// The clients that share the quota: `entity`, with the client's own names in place of defaults. For
    /// example, the quota of the default user gives `alice` the group "user alice".
    pub group: QuotaEntity,
}

/// All configured quotas. Every entity in the map has at least one quota.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClientQuotas(BTreeMap<QuotaEntity, BTreeMap<QuotaType, QuotaValue>>);

impl ClientQuotas {
    /// Whether no quota is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the entities with their quotas.
    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaType, QuotaValue>)> {
        self.0.iter()
    }

    /// Returns the value that is set for exactly this entity.
    pub fn get(&self, entity: &QuotaEntity, kind: QuotaType) -> Option<QuotaValue> {
        self.0.get(entity)?.get(&kind).copied()
    }

    /// Finds the most specific quota of a client. Any entity with a user precedes those without, and a name
    /// precedes the default. As in Kafka, a client without an id matches no entity with a client id.
    pub fn resolve(&self, kind: QuotaType, user: &str, client_id: &str) -> Option<Quota> {
        let by_precedence =
            |name: &str| [EntityName::Named(name.to_owned()), EntityName::Default, EntityName::Absent];
        let mut entities = by_precedence(user)
            .into_iter()
            .flat_map(|user| {
                by_precedence(client_id).map(|client_id| QuotaEntity { user: user.clone(), client_id })
            })
            .filter(|entity| !client_id.is_empty() || entity.client_id == EntityName::Absent);
        let (value, entity) = entities.find_map(|entity| Some((self.get(&entity, kind)?, entity)))?;

        // A default gives each name a quota of its own. An absent part makes all names share one.
        let group_part = |part: &EntityName, name: &str| match part {
            EntityName::Absent => EntityName::Absent,
            EntityName::Default | EntityName::Named(_) => EntityName::Named(name.to_owned()),
        };
        let group = QuotaEntity {
            user: group_part(&entity.user, user),
            client_id: group_part(&entity.client_id, client_id),
        };
        Some(Quota { kind, value, entity, group })
    }

    /// Sets a quota, or removes it for `None`. An entity without quotas has no entry.
    pub(crate) fn set(&mut self, entity: &QuotaEntity, kind: QuotaType, value: Option<QuotaValue>) {
        let values = self.0.entry(entity.clone()).or_default();
        match value {
            Some(value) => values.insert(kind, value),
            None => values.remove(&kind),
        };
        if values.is_empty() {
            self.0.remove(entity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entity(user: &str, client_id: &str) -> QuotaEntity {
        let name = |text: &str| match text {
            "-" => EntityName::Absent,
            "*" => EntityName::Default,
            _ => EntityName::Named(text.to_owned()),
        };
        QuotaEntity { user: name(user), client_id: name(client_id) }
    }

    #[test]
    fn the_most_specific_entity_applies_and_decides_who_shares() {
        let order = [
            (entity("u", "c"), entity("u", "c")),
            (entity("u", "*"), entity("u", "c")),
            (entity("u", "-"), entity("u", "-")),
            (entity("*", "c"), entity("u", "c")),
            (entity("*", "*"), entity("u", "c")),
            (entity("*", "-"), entity("u", "-")),
            (entity("-", "c"), entity("-", "c")),
            (entity("-", "*"), entity("-", "c")),
        ];
        let mut quotas = ClientQuotas::default();
        order.iter().for_each(|(entity, _)| quotas.set(entity, QuotaType::Fetch, Some(QuotaValue(1.0))));
        for (entity, group) in order {
            let found = quotas.resolve(QuotaType::Fetch, "u", "c").expect("a quota");
            assert_eq!((&found.entity, found.group), (&entity, group));
            quotas.set(&entity, QuotaType::Fetch, None);
        }
        assert!(quotas.is_empty());
    }

    #[test]
    fn a_client_without_an_id_has_only_the_quota_of_its_user() {
        let mut quotas = ClientQuotas::default();
        for user in ["u", "*", "-"] {
            quotas.set(&entity(user, "*"), QuotaType::Fetch, Some(QuotaValue(1.0)));
        }
        assert_eq!(quotas.resolve(QuotaType::Fetch, "u", ""), None);
        quotas.set(&entity("*", "-"), QuotaType::Fetch, Some(QuotaValue(1.0)));
        assert_eq!(quotas.resolve(QuotaType::Fetch, "u", "").map(|it| it.group), Some(entity("u", "-")));
    }

    #[test]
    fn each_type_is_resolved_separately() {
        let mut quotas = ClientQuotas::default();
        quotas.set(&entity("u", "c"), QuotaType::Fetch, Some(QuotaValue(1.0)));
        quotas.set(&entity("-", "*"), QuotaType::Produce, Some(QuotaValue(2.0)));
        let value = |kind, user| quotas.resolve(kind, user, "c").map(|it| it.value.0);
        assert_eq!(value(QuotaType::Produce, "u"), Some(2.0));
        assert_eq!(value(QuotaType::Fetch, "u"), Some(1.0));
        assert_eq!(value(QuotaType::Fetch, "other"), None);
    }
}
