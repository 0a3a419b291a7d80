//! UpdateFeatures (key 57), v0-v2: agree on other levels of the cluster's features (KIP-584).
//!
//! All updates of a request are carried out, or none. The response has the error of the first one that is refused.
//!
//! Versions: v0 says "downgrade" with a flag, v1 how risky it may be, and `validate_only`; v2 has no
//! results per feature any more.

use controller::{
    decisions::features::{FeatureUpdate, UpgradeType},
    error::{ChangeRefusal, RefusalCause},
};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    UpdateFeaturesRequest, UpdateFeaturesResponse, update_features_request::FeatureUpdateKey,
    update_features_response::UpdatableFeatureResult,
};
use security::acl::Operation;

use crate::broker::Broker;

/// The first version that says what kind of downgrade is meant.
const UPGRADE_TYPES: i16 = 1;

/// Last version with a result for each feature.
const RESULTS_LAST: i16 = 1;

/// A real broker sends the name of the code as the message of every success.
const SUCCESS: &str = "NONE";

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: UpdateFeaturesRequest,
) -> UpdateFeaturesResponse {
    if let Err(err) = update(broker, ctx, &req).await {
        return UpdateFeaturesResponse::default()
            .with_error_code(err.code().code())
            .with_error_message(err.message().map(Into::into));
    }
    let response = UpdateFeaturesResponse::default().with_error_message(None);
    if RESULTS_LAST < ctx.version {
        return response;
    }
    let results = req.feature_updates.into_iter().map(|update| {
        UpdatableFeatureResult::default()
            .with_feature(update.feature)
            .with_error_message(Some(SUCCESS.into()))
    });
    response.with_results(results.collect())
}

async fn update(broker: &Broker, ctx: &Context, req: &UpdateFeaturesRequest) -> Result<(), Error> {
    ctx.access.cluster(Operation::ALTER)?;
    let updates: Result<Vec<FeatureUpdate>, ChangeRefusal> =
        req.feature_updates.iter().map(|update| understood(ctx, update)).collect();
    let updates = updates.map_err(failed)?;
    let updated = async {
        let controller = broker.controller()?;
        controller.update_features(updates, req.validate_only).await
    };
    ctx.within(req.timeout_ms, updated).await??.map_err(|refusal| failed(refusal).into())
}

fn understood(ctx: &Context, update: &FeatureUpdateKey) -> Result<FeatureUpdate, ChangeRefusal> {
    let direction = match (ctx.version, update.upgrade_type, update.allow_downgrade) {
        (..UPGRADE_TYPES, _, false) | (_, 1, _) => UpgradeType::Upgrade,
        (..UPGRADE_TYPES, _, true) | (_, 2, _) => UpgradeType::SafeDowngrade,
        (_, 3, _) => UpgradeType::UnsafeDowngrade,
        _ => {
            let why = format!(
                "Invalid update version {} for feature {}. \
                 The controller does not support the given upgrade type.",
                update.max_version_level, &*update.feature
            );
            return Err(ChangeRefusal::new(RefusalCause::InvalidUpdateVersion, why));
        }
    };
    Ok(FeatureUpdate {
        feature: update.feature.to_string(),
        level: update.max_version_level,
        direction,
    })
}

fn failed(refusal: ChangeRefusal) -> ChangeRefusal {
    let why = refusal.message.unwrap_or_default();
    ChangeRefusal::new(
        refusal.reason,
        format!(
            "The update failed for all features since the following feature had an error: {why}"
        ),
    )
}

impl_response!(UpdateFeaturesResponse, quota: throttled, errors: [error_code, results.error_code]);
