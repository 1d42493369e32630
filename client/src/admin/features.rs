//! Feature levels: what the cluster has agreed on, and how to change it.

use minikafka_wire::update_features::{self, UpdateFeaturesRequest};

use super::handle::{Admin, Repeat, millis};
use crate::error::{BrokerError, Error};

/// Which changes of a level are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FeatureChange {
    /// Only up.
    Upgrade,
    /// Down where nothing is lost.
    SafeDowngrade,
    /// Down whatever is lost.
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

/// One feature and the level it shall have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// Its name, for example `eligible.leader.replicas.version`.
    pub name: String,
    /// The level; 0 switches it off.
    pub level: i16,
    /// Which way it may go.
    pub change: FeatureChange,
}

impl Admin {
    /// Changes feature levels, all or none (or with `validate_only` says whether it could be done).
    ///
    /// # Errors
    /// Nobody to ask, no answer, or the refusal, which holds for all.
    pub async fn update_features(&self, updates: &[FeatureUpdate], validate_only: bool) -> Result<(), Error> {
        let wanted = |update: &FeatureUpdate| update_features::FeatureUpdate {
            feature: update.name.clone(),
            max_version_level: update.level,
            allow_downgrade: update.change != FeatureChange::Upgrade,
            upgrade_type: update.change.code(),
        };
        self.any_broker("updating features", Repeat::Command, |connection, left| {
            let feature_updates = updates.iter().map(wanted).collect();
            let request = UpdateFeaturesRequest { timeout_ms: millis(left), feature_updates, validate_only };
            async move {
                let answer = connection.call(&request, left).await?;
                BrokerError::check(answer.error_code, answer.error_message)
                    .map_err(|error| Error::broker("the features", error))?;
                // Until version 1 each feature has a verdict of its own.
                for result in answer.results {
                    BrokerError::check(result.error_code, result.error_message)
                        .map_err(|error| Error::broker(format!("feature {}", result.feature), error))?;
                }
                Ok(())
            }
        })
        .await
    }
}
