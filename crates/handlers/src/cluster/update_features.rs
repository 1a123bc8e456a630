//! UpdateFeatures: changes the levels of features, all or none.

use indexmap::IndexMap;
use ottla_metadata::controller::{FeatureUpdate, UpgradeType};
use ottla_protocol::messages::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla_protocol::messages::update_features_response::{
    UpdatableFeatureResult, UpdateFeaturesResponse,
};
use ottla_protocol::{ApiError, ErrorCode};

use crate::RequestContext;
use crate::controller_call::within;

/// First version without a result for each feature.
const WITHOUT_RESULTS: i16 = 2;

/// Updates features, or only validates the request.
pub async fn handle(
    context: &RequestContext<'_>,
    request: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    let version = context.api_version;
    // If a feature is repeated, its last update counts.
    let named = request.feature_updates.iter().map(|update| (update.feature.as_str(), update));
    let named: IndexMap<&str, &FeatureUpdateKey> = named.collect();
    let updates = named.values().map(|update| command(update, version)).collect();
    let updating = context.broker.controller.update_features(updates, request.validate_only);
    // Unlike elsewhere, Kafka accepts a timeout of 0 here.
    match within(context, request.timeout_ms.max(1), updating).await {
        Ok(()) => {
            let results = named.values().filter(|_| version < WITHOUT_RESULTS);
            UpdateFeaturesResponse {
                error_message: None,
                results: results.map(|update| updated(update)).collect(),
                ..Default::default()
            }
        }
        Err(error) => {
            let reason = error.message.unwrap_or_else(|| error.code.name().to_owned());
            let text = format!(
                "The update failed for all features since the following feature had an error: \
                 {reason}"
            );
            ApiError::new(error.code, text).into()
        }
    }
}

fn command(update: &FeatureUpdateKey, version: i16) -> FeatureUpdate {
    let upgrade = match (version, update.allow_downgrade) {
        (0, true) => UpgradeType::SafeDowngrade,
        (0, false) => UpgradeType::Upgrade,
        _ => UpgradeType::from_code(update.upgrade_type),
    };
    FeatureUpdate { name: update.feature.to_string(), level: update.max_version_level, upgrade }
}

fn updated(update: &FeatureUpdateKey) -> UpdatableFeatureResult {
    UpdatableFeatureResult {
        feature: update.feature.clone(),
        error_code: ErrorCode::None.code(),
        error_message: Some(ErrorCode::None.name().into()),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_0_has_a_flag_instead_of_the_upgrade_type() {
        let update = FeatureUpdateKey {
            feature: "group.version".into(),
            max_version_level: 0,
            allow_downgrade: true,
            upgrade_type: 3,
            ..Default::default()
        };
        assert_eq!(command(&update, 0).upgrade, UpgradeType::SafeDowngrade);
        assert_eq!(command(&update, 1).upgrade, UpgradeType::UnsafeDowngrade);
        let unknown = FeatureUpdateKey { upgrade_type: 9, ..update };
        assert_eq!(command(&unknown, 2).upgrade, UpgradeType::Unknown);
    }
}
