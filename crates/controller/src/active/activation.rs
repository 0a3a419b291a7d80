//! The first records of a new term, and of a new cluster.

use std::path::Path;

use cluster::{ClusterImage, METADATA_VERSION};
use protocol::records::metadata::{
    BeginTransactionRecord, ControllerEndpoint, ControllerFeature, EndTransactionRecord,
    FeatureLevelRecord, MetadataRecord, RegisterControllerRecord,
};
use storage::disk::Disk;
use uuid::Uuid;

use super::{ControllerConfig, proposer::EntryDraft};
use crate::{
    active::voter_records,
    decisions::{
        configs::{cluster_min_isr, is_elr_enabled, unify_min_isr},
        features::ELIGIBLE_LEADER_REPLICAS,
    },
    error::Error,
    metadata::{batches::leader_change, snapshot::SnapshotFile},
};

/// Adds to `draft` the records that a new leader must commit before it is active.
pub(super) fn decide(
    config: &ControllerConfig,
    disk: &dyn Disk,
    dir: &Path,
    draft: &mut EntryDraft,
) -> Result<(), Error> {
    if draft.image.epoch < draft.epoch {
        let voters: Vec<i32> = config.voters.ids().collect();
        draft.add(&leader_change(config.node_id, &voters, draft.now))?;
    }
    // An existing `kraft.version` is kept, because Apache Kafka cannot lower it.
    let mut kraft_version = draft.image.kraft_version();
    if draft.image.feature(METADATA_VERSION) == 0 {
        let bootstrap_records = bootstrap_records(config, disk, dir)?;
        let metadata_version = level(&bootstrap_records, METADATA_VERSION);
        if voter_records::SINCE <= metadata_version
            && !config.voters.node.settings.initial.is_empty()
        {
            kraft_version = 1;
        }
        draft.add_records_of(
            metadata_version,
            &bootstrap(config, &draft.image, bootstrap_records),
        )?;
    }
    // An earlier release may have enabled ELR without a cluster-wide `min.insync.replicas`. If this node's value is 1, it is not written:
    // 1 is safe for ELR whatever the brokers' config files say, and must not override a higher value in them.
    if is_elr_enabled(&draft.image) && 1 < cluster_min_isr(&draft.image, &*config.rules) {
        draft.add_records(&unify_min_isr(&draft.image, &*config.rules))?;
    }
    if let Some(voters) = voter_records::batch(config, &draft.image, kraft_version, &[], draft.now)?
    {
        draft.add(&voters)?;
    }
    let registration = registration(config);
    if !is_registered(&draft.image, &registration) {
        draft.add_records(&[MetadataRecord::RegisterController(registration)])?;
    }
    Ok(())
}

/// Whether `image` has this controller's endpoints and features. The incarnation id is ignored.
pub(super) fn is_registered(image: &ClusterImage, own: &RegisterControllerRecord) -> bool {
    let known = image.controllers.get(&own.controller_id);
    known.is_some_and(|known| known.end_points == own.end_points && known.features == own.features)
}

/// Returns the bootstrap records that `kafka-storage format` has written, or else the configured ones. Older versions of that command put
/// only the voters into the snapshot at offset 0, and the features into `bootstrap.checkpoint`.
fn bootstrap_records(
    config: &ControllerConfig,
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Vec<MetadataRecord>, Error> {
    let first =
        SnapshotFile::list(disk, dir)?.into_iter().find(|snapshot| snapshot.end_offset == 0);
    let bootstrap_file = SnapshotFile::bootstrap(disk, config.directory.path())?;
    for formatted in first.iter().chain(&bootstrap_file) {
        let records = formatted.records(disk)?;
        if level(&records, METADATA_VERSION) != 0 {
            return Ok(records);
        }
    }
    let mut records = features(config);
    let accounts = config.accounts.iter().cloned();
    records.extend(accounts.map(MetadataRecord::UserScramCredential));
    Ok(records)
}

fn level(bootstrap_records: &[MetadataRecord], name: &str) -> i16 {
    let levels = bootstrap_records.iter().filter_map(|record| match record {
        MetadataRecord::FeatureLevel(feature) if feature.name == name => {
            Some(feature.feature_level)
        }
        _ => None,
    });
    levels.last().unwrap_or(0)
}

/// The first records of a cluster, as Apache Kafka's controller writes them. The transaction markers are dropped in encoding if the
/// metadata.version has no transactions.
fn bootstrap(
    config: &ControllerConfig,
    image: &ClusterImage,
    bootstrap_records: Vec<MetadataRecord>,
) -> Vec<MetadataRecord> {
    let has_eligible_leaders = 0 < level(&bootstrap_records, ELIGIBLE_LEADER_REPLICAS);
    let mut records = vec![MetadataRecord::BeginTransaction(BeginTransactionRecord {
        name: Some("Bootstrap records".to_owned()),
    })];
    records.extend(bootstrap_records);
    if has_eligible_leaders {
        records.extend(unify_min_isr(image, &*config.rules));
    }
    records.push(MetadataRecord::EndTransaction(EndTransactionRecord {}));
    records
}

/// The configured feature levels. metadata.version comes first, because it determines how the other records are read.
fn features(config: &ControllerConfig) -> Vec<MetadataRecord> {
    let mut features: Vec<_> = config.features.iter().filter(|(_, level)| **level != 0).collect();
    features.sort_by_key(|(name, _)| *name != METADATA_VERSION);
    features
        .into_iter()
        .map(|(name, level)| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name: name.clone(),
                feature_level: *level,
            })
        })
        .collect()
}

pub(super) fn registration(config: &ControllerConfig) -> RegisterControllerRecord {
    RegisterControllerRecord {
        controller_id: config.node_id,
        incarnation_id: Uuid::new_v4(),
        zk_migration_ready: false,
        end_points: config
            .endpoints
            .iter()
            .map(|endpoint| ControllerEndpoint {
                name: endpoint.name.clone(),
                host: endpoint.host.clone(),
                port: endpoint.port,
                security_protocol: endpoint.security_protocol,
            })
            .collect(),
        features: config
            .supported_features
            .iter()
            .map(|(name, range)| (name.as_str(), range))
            .chain([(cluster::mirrors::FEATURE, &(0, 1))])
            .chain(config.is_broker.then_some((crate::decisions::placement::IS_BROKER, &(0, 1))))
            .map(|(name, (min, max))| ControllerFeature {
                name: name.to_owned(),
                min_supported_version: *min,
                max_supported_version: *max,
            })
            .collect(),
    }
}
