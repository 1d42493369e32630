//! Updates the cluster's finalized feature levels.

use minikafka_wire::update_features::{self, UpdateFeaturesRequest};

use super::handle::{Admin, RetryPolicy, millis};
use crate::error::{BrokerError, Error};

/// Which changes of a level are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeatureChange {
    /// Upgrades only.
    Upgrade,
    /// Downgrades that lose no metadata.
    SafeDowngrade,
    /// Any downgrade, even if it loses metadata.
    UnsafeDowngrade,
}

impl FeatureChange {
    const fn code(self) -> i8 {
        match self {
            FeatureChange::Upgrade => 1,
            FeatureChange::SafeDowngrade => 2,
            FeatureChange::UnsafeDowngrade => 3,
        }
    }
}

/// A feature and its target level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// Its name, for example `eligible.leader.replicas.version`.
    pub name: String,
    /// The target level. 0 disables the feature.
    pub level: i16,
    /// The kind of change that is allowed.
    pub change: FeatureChange,
}

impl Admin {
    /// Atomically updates feature levels. With `validate_only`, nothing is changed.
    ///
    /// # Errors
    /// The request fails or is rejected. A rejection applies to all updates.
    pub async fn update_features(&self, updates: &[FeatureUpdate], validate_only: bool) -> Result<(), Error> {
        let wanted = |update: &FeatureUpdate| update_features::FeatureUpdate {
            feature: update.name.clone(),
            max_version_level: update.level,
            allow_downgrade: update.change != FeatureChange::Upgrade,
            upgrade_type: update.change.code(),
        };
        self.any_broker("updating features", RetryPolicy::Mutating, |connection, left| {
            let feature_updates = updates.iter().map(wanted).collect();
            let request = UpdateFeaturesRequest { timeout_ms: millis(left), feature_updates, validate_only };
            async move {
                let response = connection.call(&request, left).await?;
                BrokerError::check(response.error_code, response.error_message)
                    .map_err(|error| Error::broker("the features", error))?;
                // Versions 0 and 1 return a result per feature.
                for result in response.results {
                    BrokerError::check(result.error_code, result.error_message)
                        .map_err(|error| Error::broker(format!("feature {}", result.feature), error))?;
                }
                Ok(())
            }
        })
        .await
    }
}
