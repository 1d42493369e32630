//! Manages client quotas (KIP-546).

use std::collections::BTreeMap;

use minikafka_wire::alter_client_quotas::{AlterClientQuotasRequest, Entity, Entry, Op};
use minikafka_wire::describe_client_quotas::{Component, DescribeClientQuotasRequest};

use super::handle::{Admin, RetryPolicy};
use crate::error::{BrokerError, Error};

/// The subject that error messages name when a request fails.
const SUBJECT: &str = "the client quotas";

// The values of `match_type` in a DescribeClientQuotas request.
const MATCH_EXACT_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// The clients that a quota is set for: a user, a client id, or one client id of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity(BTreeMap<String, Option<String>>);

impl QuotaEntity {
    /// The entity type of a user name, without `User:`.
    pub const USER: &str = "user";
    /// The entity type of a `client.id`.
    pub const CLIENT_ID: &str = "client-id";

    /// One user, or the default of all users for `None`.
    pub fn user(name: Option<&str>) -> QuotaEntity {
        QuotaEntity::default().with(Self::USER, name)
    }

    /// One client id, or the default of all client ids for `None`.
    pub fn client_id(name: Option<&str>) -> QuotaEntity {
        QuotaEntity::default().with(Self::CLIENT_ID, name)
    }

    /// Narrows the entity by another entity type.
    #[must_use]
    pub fn with(mut self, entity_type: &str, name: Option<&str>) -> QuotaEntity {
        self.0.insert(entity_type.to_owned(), name.map(str::to_owned));
        self
    }

    /// Returns the entity types with their names. A name of `None` stands for the default of that type.
    pub fn components(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        self.0.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()))
    }

    fn to_wire(&self) -> Vec<Entity> {
        let components = self.0.clone().into_iter();
        components.map(|(entity_type, entity_name)| Entity { entity_type, entity_name }).collect()
    }
}

/// Selects the entities that have all the given entity types. The default selects every entity.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QuotaFilter(DescribeClientQuotasRequest);

impl QuotaFilter {
    /// Requires this name, or the default for `None`.
    #[must_use]
    pub fn with(self, entity_type: &str, name: Option<&str>) -> QuotaFilter {
        let match_type = if name.is_some() { MATCH_EXACT_NAME } else { MATCH_DEFAULT };
        self.component(entity_type, match_type, name)
    }

    /// Requires the entity type, with any name or as the default.
    #[must_use]
    pub fn with_any(self, entity_type: &str) -> QuotaFilter {
        self.component(entity_type, MATCH_ANY, None)
    }

    /// Excludes the entities that also have another entity type.
    #[must_use]
    pub fn strict(mut self) -> QuotaFilter {
        self.0.strict = true;
        self
    }

    fn component(mut self, entity_type: &str, match_type: i8, name: Option<&str>) -> QuotaFilter {
        let component =
            Component { entity_type: entity_type.to_owned(), match_type, r#match: name.map(str::to_owned) };
        self.0.components.push(component);
        self
    }
}

impl Admin {
    /// Lists the quotas that are set, by entity and key.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn describe_client_quotas(
        &self,
        filter: &QuotaFilter,
    ) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, Error> {
        let response = self.call_any("describing quotas", RetryPolicy::ReadOnly, &filter.0).await?;
        check(response.error_code, response.error_message)?;

        let entries = response.entries.into_iter().flatten().map(|entry| {
            let components = entry.entity.into_iter().map(|part| (part.entity_type, part.entity_name));
            let quotas = entry.values.into_iter().map(|quota| (quota.key, quota.value.into()));
            (QuotaEntity(components.collect()), quotas.collect())
        });
        Ok(entries.collect())
    }

    /// Sets quotas of an entity, such as `("producer_byte_rate", Some(1e6))`. A value of `None` removes the
    /// quota. With `validate_only`, nothing changes.
    ///
    /// # Errors
    /// The request fails or is rejected.
    pub async fn alter_client_quotas(
        &self,
        entity: &QuotaEntity,
        changes: &[(&str, Option<f64>)],
        validate_only: bool,
    ) -> Result<(), Error> {
        let ops = changes.iter().map(|&(key, value)| Op {
            key: key.to_owned(),
            value: value.unwrap_or_default().into(),
            remove: value.is_none(),
        });
        let entries = vec![Entry { entity: entity.to_wire(), ops: ops.collect() }];
        let request = AlterClientQuotasRequest { entries, validate_only };

        let response = self.call_any("altering quotas", RetryPolicy::Mutating, &request).await?;
        response.entries.into_iter().try_for_each(|entry| check(entry.error_code, entry.error_message))
    }
}

fn check(code: i16, message: Option<String>) -> Result<(), Error> {
    BrokerError::check(code, message).map_err(|error| Error::broker(SUBJECT, error))
}
