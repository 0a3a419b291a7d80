//! A reader of the metadata log in a log directory: the newest snapshot, and the records after it. The node may be running.

use std::path::Path;

use protocol::records::metadata::MetadataRecord;

use super::{facts::MetadataLogFacts, files::names};
use crate::{ToolError, ToolResult, dump_log::batches::FileBatchReader};

pub(super) const LOG_NAME: &str = "__cluster_metadata-0";

const BROKER_RESOURCE: i8 = 4;

/// The states MIGRATION and PRE_MIGRATION of a ZkMigrationStateRecord.
const LEAVING_ZOOKEEPER: [i8; 2] = [1, 2];

/// Reads the metadata log, or returns `None` if the directory has none. The error is a sentence about a file that cannot be read.
pub(super) fn read(log_dir: &Path) -> Result<Option<MetadataLogFacts>, String> {
    let dir = log_dir.join(LOG_NAME);
    let names = names(&dir).map_err(|err| err.to_string())?;
    let files = |suffix: &'static str| {
        let names = names.iter().filter(move |name| name.ends_with(suffix));
        names.filter_map(|name| Some((name.get(..20)?.parse::<i64>().ok()?, dir.join(name))))
    };
    let snapshot = files(".checkpoint").next_back();
    let segments: Vec<_> = files(".log").collect();
    if snapshot.is_none() && segments.is_empty() {
        return Ok(None);
    }
    let start = snapshot.as_ref().map_or(0, |(end_offset, _)| *end_offset);
    let first = segments.iter().rposition(|(base, _)| *base <= start);
    let segments = segments.iter().skip(first.unwrap_or(0));
    let paths = snapshot.iter().map(|it| (&it.1, 0));
    let mut metadata = MetadataLogFacts::default();
    for (path, from) in paths.chain(segments.map(|it| (&it.1, start))) {
        if let Err(ToolError::Refused(why)) = replay(path, from, &mut metadata) {
            return Err(why);
        }
    }
    Ok(Some(metadata))
}

/// Applies the batches of a file that end after the offset `from`. Every failure is [`ToolError::Refused`].
fn replay(path: &Path, from: i64, metadata: &mut MetadataLogFacts) -> ToolResult {
    let mut batches = FileBatchReader::open(path, 0, u64::MAX)?;
    while let Some(found) = batches.next()? {
        if found.header.is_control() || found.header.next_offset() <= from {
            continue;
        }
        let damaged = |err| ToolError::Refused(format!("{}: {err}", path.display()));
        for record in found.records().map_err(damaged)? {
            match MetadataRecord::decode(record.value.unwrap_or_default()) {
                Ok(record) => apply(record, metadata),
                Err(err) => {
                    let place = || format!("offset {} of {}: {err}", record.offset, path.display());
                    metadata.unknown_record.get_or_insert_with(place);
                }
            }
        }
    }
    Ok(())
}

fn apply(record: MetadataRecord, metadata: &mut MetadataLogFacts) {
    match record {
        MetadataRecord::FeatureLevel(it) => _ = metadata.features.insert(it.name, it.feature_level),
        MetadataRecord::ZkMigrationState(it) => {
            metadata.is_leaving_zookeeper = LEAVING_ZOOKEEPER.contains(&it.zk_migration_state);
        }
        MetadataRecord::Config(it) if it.resource_type == BROKER_RESOURCE => {
            let values = metadata.broker_settings.entry(it.resource_name).or_default();
            match it.value {
                Some(value) => values.insert(it.name, value),
                None => values.remove(&it.name),
            };
        }
        _ => (),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use protocol::{
        batch::BatchBuilder,
        records::metadata::{ConfigRecord, ZkMigrationStateRecord},
    };

    use super::*;

    #[test]
    fn the_newest_snapshot_and_the_records_after_it_count() {
        let dir = tempfile::tempdir().unwrap();
        assert!(read(dir.path()).unwrap().is_none());
        let log = dir.path().join(LOG_NAME);
        fs::create_dir(&log).unwrap();
        let write = |name: &str, values: &[&[u8]]| {
            let batch = |(offset, value): (i64, &&[u8])| {
                let mut batch = BatchBuilder::new().base_offset(offset);
                batch.push(0, None, Some(value), &[]);
                batch.build().unwrap().bytes().to_vec()
            };
            fs::write(log.join(name), (0..).zip(values).flat_map(batch).collect::<Vec<u8>>())
                .unwrap();
        };
        let set = |name: &str, value: Option<&str>| {
            let record = ConfigRecord {
                resource_type: BROKER_RESOURCE,
                resource_name: "1".to_owned(),
                name: name.to_owned(),
                value: value.map(str::to_owned),
            };
            MetadataRecord::Config(record).encode()
        };
        let migrating =
            MetadataRecord::ZkMigrationState(ZkMigrationStateRecord { zk_migration_state: 1 });
        let unknown = [1, 99, 0, 0];
        write("00000000000000000000-0000000000.checkpoint", &[&set("old", Some("1"))]);
        write(
            "00000000000000000001-0000000001.checkpoint",
            &[&set("a", Some("1")), &set("b", Some("2"))],
        );
        write(
            "00000000000000000000.log",
            &[&unknown, &set("a", None), &unknown, &migrating.encode()],
        );

        let metadata = read(dir.path()).unwrap().unwrap();
        assert_eq!(metadata.broker_settings["1"], [("b".to_owned(), "2".to_owned())].into());
        assert!(metadata.is_leaving_zookeeper);
        assert!(metadata.unknown_record.unwrap().starts_with("offset 2 of"));
    }
}
