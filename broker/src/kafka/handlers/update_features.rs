//! UpdateFeatures: forwarded to the active controller, which applies all updates or none.

use minikafka_model::ErrorCode;
use minikafka_proto::cluster::{self, UpdateFeatures};
use minikafka_wire::update_features::{
    FeatureResult, FeatureUpdate, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use super::outcome::api_error;
use crate::controller_link::Forwarder;

const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// As in Kafka, the request's timeout is ignored.
pub(crate) async fn handle(
    request: UpdateFeaturesRequest,
    version: i16,
    forwarder: Forwarder,
) -> UpdateFeaturesResponse {
    let names: Vec<String> = request.feature_updates.iter().map(|it| it.feature.clone()).collect();
    let command = UpdateFeatures {
        updates: request.feature_updates.into_iter().map(|it| update(it, version)).collect(),
        validate_only: request.validate_only,
    };
    let response = forwarder.forward_with_max_timeout(command).await;
    let (code, error_message) = response.as_ref().err().map_or((ErrorCode::None, None), api_error);
    let changed = if code == ErrorCode::None { names } else { Vec::new() };
    UpdateFeaturesResponse {
        error_code: code.code(),
        error_message,
        results: changed
            .into_iter()
            .map(|feature| FeatureResult {
                feature,
                error_code: ErrorCode::None.code(),
                error_message: Some(ErrorCode::None.name().to_owned()),
            })
            .collect(),
        ..UpdateFeaturesResponse::default()
    }
}

fn update(it: FeatureUpdate, version: i16) -> cluster::FeatureUpdate {
    let upgrade_type = match version {
        0 if it.allow_downgrade => SAFE_DOWNGRADE,
        0 => UPGRADE,
        _ => it.upgrade_type,
    };
    cluster::FeatureUpdate {
        feature: it.feature,
        level: i32::from(it.max_version_level),
        upgrade_type: i32::from(upgrade_type),
    }
}
