//! A log directory that Apache Kafka 3.9.0 has written and compacted, and has left at a clean stop.
//!
//! Both topics in `tests/kafka-3.9.0` have `segment.bytes=8192` and `index.interval.bytes=256`, and batches of up to ten records.
//! `compacted` has repeated keys and tombstones. In `transactions`, each value says whether its transaction was committed.

use std::{fs, path::Path, sync::Arc};

use storage::{compaction::PaceDecision, config::LogSettings, log::Log};
use tempfile::TempDir;

use crate::common::{NOW, directory, whole_batches};

#[test]
fn the_scrub_finds_nothing() {
    let root = copy(|_| true);
    for name in ["compacted-0", "transactions-0"] {
        with_log(&root, name, |log| {
            let mut offset = 0;
            while let Some(base_offset) = log.next_segment_to_scrub(offset..i64::MAX, i64::MAX) {
                let findings = log.scrub_segment(base_offset, NOW, &mut |_| PaceDecision::Continue);
                let findings = findings.unwrap().unwrap();
                assert_eq!((findings.damaged_file, findings.rebuilt_files), (None, Vec::new()));
                offset = base_offset + 1;
            }
            assert!(0 < offset && !committed_values(log).is_empty());
        });
    }
}

#[test]
fn no_aborted_record_shows_after_indexes_were_removed() {
    let whole = with_log(&copy(|_| true), "transactions-0", committed_values);
    assert!(100 < whole.len() && whole.iter().all(|it| it.starts_with("committed")));
    let segments = fs::read_dir(fixture().join("transactions-0")).unwrap();
    let names = segments.map(|it| it.unwrap().file_name().into_string().unwrap());
    let stems = names.filter_map(|it| Some(it.strip_suffix("log")?.to_owned()));
    // The indexes of each segment alone, and then all of them.
    for stem in stems.chain([String::new()]) {
        for keeps_snapshots in [true, false] {
            let root = copy(|name| {
                let is_removed =
                    name.ends_with("index") || !keeps_snapshots && name.ends_with("snapshot");
                !(is_removed && name.starts_with(&stem))
            });
            for start in ["first", "second"] {
                let values = with_log(&root, "transactions-0", committed_values);
                assert!(values == whole, "{stem}, the {start} start");
            }
        }
    }
}

fn fixture() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka-3.9.0"))
}

/// Copies the fixture, but only the wanted files in the logs' folders.
fn copy(is_wanted: impl Fn(&str) -> bool) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(fixture()).unwrap().map(Result::unwrap) {
        let to = root.path().join(entry.file_name());
        let Ok(files) = fs::read_dir(entry.path()) else {
            fs::copy(entry.path(), to).unwrap();
            continue;
        };
        fs::create_dir(&to).unwrap();
        for file in files.map(Result::unwrap) {
            if is_wanted(&file.file_name().to_string_lossy()) {
                fs::copy(file.path(), to.join(file.file_name())).unwrap();
            }
        }
    }
    root
}

fn with_log<T>(root: &TempDir, name: &str, look: impl FnOnce(&Arc<Log>) -> T) -> T {
    let settings = LogSettings { compact: name.starts_with("compacted"), ..LogSettings::default() };
    let directory = directory(root.path());
    let seen = look(&directory.load_log(name, settings, NOW).unwrap());
    directory.close(0).unwrap();
    seen
}

fn committed_values(log: &Arc<Log>) -> Vec<String> {
    let (mut values, mut offset) = (Vec::new(), 0);
    while offset < log.end_offset() {
        let (slice, aborted) = log.read_committed(offset, 1000, true, i64::MAX, NOW).unwrap();
        for batch in whole_batches(slice.read().unwrap()) {
            let header = batch.header();
            offset = header.next_offset();
            let is_aborted = aborted.iter().any(|it| {
                it.producer_id == header.producer_id
                    && (it.first_offset..it.last_offset).contains(&header.base_offset)
            });
            if !is_aborted && !header.is_control() {
                let records = batch.records(1 << 20).unwrap().map(Result::unwrap);
                values.extend(
                    records.map(|it| {
                        String::from_utf8_lossy(&it.value.unwrap_or_default()).into_owned()
                    }),
                );
            }
        }
    }
    values
}
