//! Finalized feature levels: UpdateFeatures (pure).
//!
//! A level is finalized only if every registered broker and controller supports it.

use std::collections::BTreeMap;

pub(crate) use cluster::ELIGIBLE_LEADER_REPLICAS;
use cluster::{ClusterImage, METADATA_VERSION};
use protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};

use super::{Decision, DecisionContext, configs};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The minimum and maximum level that this node supports, by feature name.
pub type SupportedLevels = BTreeMap<String, (i16, i16)>;

/// The metadata versions that changed the records' contents. A downgrade below one of them could lose metadata.
const METADATA_CHANGED: &[i16] = &[7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

/// The feature whose level 1 makes the quorum dynamic. Its level is in control records, unlike those of the others.
pub(crate) const KRAFT_VERSION: &str = "kraft.version";
const METADATA_VERSION_FOR_ELIGIBLE_LEADER_REPLICAS: i16 = 23;

/// A request to set one feature to a level.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUpdate {
    pub feature: String,
    pub level: i16,
    pub direction: UpgradeType,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

/// Applies all updates or none, together with the changes that the new levels need. The first refusal is the response.
pub(crate) fn finalize(
    ctx: &DecisionContext<'_>,
    supported: &SupportedLevels,
    updates: &[FeatureUpdate],
    validate_only: bool,
) -> Decision<ChangeOutcome> {
    let mut decision = update(ctx.image, supported, ctx.node_id, updates, validate_only);
    let eligible = updates.iter().rfind(|it| it.feature == ELIGIBLE_LEADER_REPLICAS);
    if let Some(update) = eligible.filter(|_| !decision.records.is_empty()) {
        let before = match update.level {
            // Disabling the feature clears the ELR, because an eligible replica could then miss committed records unnoticed.
            0 => configs::clear_all_elr(ctx.image),
            _ => configs::unify_min_isr(ctx.image, ctx.rules),
        };
        decision.records.splice(..0, before);
    }
    decision
}

/// Checks and records the levels. Unlike [`finalize`], it omits the records that enabling or disabling eligible leader replicas needs.
pub(crate) fn update(
    image: &ClusterImage,
    supported: &SupportedLevels,
    node_id: i32,
    updates: &[FeatureUpdate],
    validate_only: bool,
) -> Decision<ChangeOutcome> {
    let mut proposed = image.features.clone();
    for update in updates {
        proposed.insert(update.feature.clone(), update.level);
    }
    Decision::all_or_nothing(|records| {
        for update in updates {
            check(image, supported, node_id, update, &proposed)?;
            records.push(MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: update.feature.clone(),
                feature_level: update.level,
            }));
        }
        Ok(())
    })
    .without_records_if(validate_only)
}

fn check(
    image: &ClusterImage,
    supported: &SupportedLevels,
    node_id: i32,
    update: &FeatureUpdate,
    proposed: &BTreeMap<String, i16>,
) -> ChangeOutcome {
    let FeatureUpdate { feature, level, direction } = update;
    let current = image.feature(feature);
    let invalid = |why: &str| {
        let message = format!("Invalid update version {level} for feature {feature}. {why}");
        Err(ChangeRefusal::new(RefusalCause::InvalidUpdateVersion, message))
    };
    if *level < 0 {
        return invalid("A feature version cannot be less than 0.");
    }
    if let Some(why) = why_unsupported(image, supported, node_id, feature, *level) {
        return invalid(&why);
    }
    if *level < current && *direction == UpgradeType::Upgrade {
        return invalid(
            "Can't downgrade the version of this feature without setting the upgrade type to \
             either safe or unsafe downgrade.",
        );
    }
    if current < *level && *direction != UpgradeType::Upgrade {
        return invalid("Can't downgrade to a newer version.");
    }
    if feature == METADATA_VERSION {
        return check_metadata_version(current, *level, *direction);
    }
    if feature == ELIGIBLE_LEADER_REPLICAS && 0 < *level {
        let metadata = proposed.get(METADATA_VERSION).copied().unwrap_or(0);
        if metadata < METADATA_VERSION_FOR_ELIGIBLE_LEADER_REPLICAS {
            return invalid(&format!(
                "{feature} could not be set to {level} because it depends on metadata.version=23 \
                 (4.0-IV1)"
            ));
        }
    }
    Ok(())
}

fn check_metadata_version(current: i16, level: i16, direction: UpgradeType) -> ChangeOutcome {
    let between = |version: &i16| level < *version && *version <= current;
    if METADATA_CHANGED.iter().any(between) {
        let why = match direction {
            UpgradeType::UnsafeDowngrade => {
                "Unsafe metadata downgrade is not supported in this version."
            }
            _ => {
                "Refusing to perform the requested downgrade because it might delete metadata \
                 information."
            }
        };
        let why =
            format!("Unsupported metadata.version downgrade from {current} to {level}. {why}");
        return Err(ChangeRefusal::new(RefusalCause::InvalidUpdateVersion, why));
    }
    Ok(())
}

fn why_unsupported(
    image: &ClusterImage,
    supported: &SupportedLevels,
    node_id: i32,
    feature: &str,
    level: i16,
) -> Option<String> {
    let why = |node: String, range: Option<(i16, i16)>| {
        let (min, max) = range.unwrap_or((0, 0));
        match (min..=max).contains(&level) {
            true => None,
            false if max == 0 => Some(format!("{node} does not support this feature.")),
            false if min == max => Some(format!("{node} only supports versions {min}")),
            false => Some(format!("{node} only supports versions {min}-{max}")),
        }
    };
    let brokers = image.brokers.values().map(|broker| {
        let range = broker.features.get(feature).copied();
        (format!("Broker {}", broker.id), range)
    });
    let others =
        image.controllers.values().filter(|controller| controller.controller_id != node_id).map(
            |controller| {
                let range = controller
                    .features
                    .iter()
                    .find(|known| known.name == feature)
                    .map(|known| (known.min_supported_version, known.max_supported_version));
                (format!("Controller {}", controller.controller_id), range)
            },
        );
    let local = (format!("Local controller {node_id}"), supported.get(feature).copied());
    std::iter::once(local).chain(brokers).chain(others).find_map(|(node, range)| why(node, range))
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn levels_go_up_freely_and_down_if_nothing_is_lost() {
        check(
            "broker 1
             feature transaction.version 2 upgrade
             feature transaction.version 1 upgrade => InvalidUpdateVersion: Invalid update version 1 for feature transaction.version. Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.
             feature transaction.version 1 safe
             feature transaction.version 2 safe => InvalidUpdateVersion: Invalid update version 2 for feature transaction.version. Can't downgrade to a newer version.
             feature transaction.version 3 upgrade => InvalidUpdateVersion: Invalid update version 3 for feature transaction.version. Local controller 1 only supports versions 0-2
             feature none 1 upgrade => InvalidUpdateVersion: Invalid update version 1 for feature none. Local controller 1 does not support this feature.
             feature metadata.version 32 safe => InvalidUpdateVersion: Unsupported metadata.version downgrade from 33 to 32. Refusing to perform the requested downgrade because it might delete metadata information.
             feature metadata.version 32 unsafe => InvalidUpdateVersion: Unsupported metadata.version downgrade from 33 to 32. Unsafe metadata downgrade is not supported in this version.
             feature metadata.version 33 upgrade",
        );
    }

    #[test]
    fn enabling_eligible_leader_replicas_leaves_one_min_isr_for_all_brokers() {
        check(
            "broker 1
             feature eligible.leader.replicas.version 0 safe
             set broker:1 min.insync.replicas=3
             feature eligible.leader.replicas.version 1 upgrade
             show broker: => min.insync.replicas=1
             show broker:1 =>
             feature eligible.leader.replicas.version 0 safe
             set broker: min.insync.replicas=2
             feature eligible.leader.replicas.version 1 upgrade
             show broker: => min.insync.replicas=2",
        );
    }

    #[test]
    fn disabling_eligible_leader_replicas_clears_them_where_records_can_be_committed() {
        check(
            "broker 1
             broker 2
             broker 3
             create led 0:1,2 => 1x2
             create offline 0:2,3 => 1x2
             set broker: min.insync.replicas=2
             fence 2
             fence 3
             feature eligible.leader.replicas.version 0 safe
             show led-0 => leader 1 epoch 0 isr [1]
             show offline-0 => leader -1 epoch 2 isr [] eligible [2, 3] last [3]
             unfence 2
             show offline-0 => leader 2 epoch 3 isr [2]",
        );
    }

    /// Broker 1 commits alone as soon as `min.insync.replicas` is 1.
    #[test]
    fn an_eligible_replica_does_not_lead_after_the_feature_was_disabled() {
        let disabled = "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             isr 1 orders-0 1 => leader 1 epoch 0 isr [1] eligible [2]
             feature eligible.leader.replicas.version 0 safe bare
             set topic:orders min.insync.replicas=1";
        check(&format!(
            "{disabled}
             fence 1
             show orders-0 => leader -1 epoch 1 isr [1]"
        ));
        check(&format!(
            "{disabled}
             feature eligible.leader.replicas.version 1 upgrade
             fence 1
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1]"
        ));
    }

    #[test]
    fn a_partition_with_an_empty_isr_finds_its_leader_after_the_feature_was_disabled() {
        check(
            "broker 1
             broker 2
             create orders 0:1 => 1x1
             fence 1
             fence 2
             feature eligible.leader.replicas.version 0 safe
             unfence 2
             unfence 1
             show orders-0 => leader 1 epoch 2 isr [1]",
        );
    }
}
