//! The checker. It reads the metadata topic and the objects itself, and does not rely on a broker's index.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use protocol::{batch::Batch, records::remote_log::RemoteLogRecord};
use storage::properties::encode_uuid;
use tiered::{metadata::TOPIC as METADATA_TOPIC, segment::SegmentState};

use super::{
    cluster::{Cluster, WITNESS, files_under},
    partition::{COMMITTED, EARLIEST, LATEST, Partition, Record, UNCOMMITTED, without_padding},
    until_equal,
};
use crate::common::{
    fetch_request,
    roaming::{Link, Wanted},
    values,
};

/// The objects of a segment.
pub(super) const LOG: &str = ".log";
pub(super) const INDEXES: &str = ".indexes";
pub(super) const MANIFEST: &str = ".rsm-manifest";
pub(super) const SUFFIXES: [&str; 3] = [LOG, INDEXES, MANIFEST];

/// A copy of a segment whose deletion has not finished.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CheckedSegment {
    pub(super) start_offset: i64,
    pub(super) next_offset: i64,
    pub(super) is_finished: bool,
    is_being_deleted: bool,
    /// The key of its objects, without their suffix.
    pub(super) name: String,
}

impl Cluster {
    /// Asserts that the log begins at `start`, that consumers read exactly what was written from there on, and that the bucket
    /// has a finished copy of each record that has left a replica's disk.
    #[track_caller]
    pub(super) fn check(&self, partition: &mut Partition, start: i64) {
        partition.reconnect();
        assert_eq!(partition.offset(LATEST), partition.end, "the end");
        assert_eq!(partition.offset(EARLIEST), start, "the start");
        for isolation in [UNCOMMITTED, COMMITTED] {
            let read = partition.read(start, isolation);
            assert_eq!(read, partition.written(start, isolation));
        }
        self.check_copies(partition, start);
    }

    /// The part of [`Self::check`] that needs no read from the bucket by a broker.
    #[track_caller]
    pub(super) fn check_copies(&self, partition: &Partition, start: i64) {
        // The disks come first, because segments leave them meanwhile.
        let first_of = |id: &i32| self.local_segments(*id, partition).first().copied();
        let local_start = self.running.iter().filter_map(first_of).max().unwrap();
        let finished = self.remote_segments(partition.topic).into_iter();
        let finished = finished.filter(|it| it.is_finished && start < it.next_offset);
        let copied: BTreeSet<Record> = finished.flat_map(|it| self.records_in(&it)).collect();
        let mut lost = partition.written(start, UNCOMMITTED);
        lost.retain(|record| record.0 < local_start && !copied.contains(record));
        assert_eq!(lost, [], "deleted from a disk without a copy");
    }

    /// Returns when the finished segments of `t` begin at these offsets, no copy or deletion is under way, and the bucket has
    /// exactly their objects.
    #[track_caller]
    pub(super) fn until_bucket_has(&self, start_offsets: &[i64]) {
        let state = || {
            let segments = self.remote_segments("t");
            segments
                .iter()
                .filter(|it| {
                    !(self.is_whole_but_unfinished(it) && start_offsets.contains(&it.start_offset))
                })
                .map(|it| (it.start_offset, it.is_finished))
                .collect()
        };
        let expected: Vec<_> = start_offsets.iter().map(|it| (*it, true)).collect();
        until_equal(state, expected);
        self.until_bucket_is_tidy();
    }

    /// Returns when the objects in the bucket are exactly those of the finished segments of `t`.
    #[track_caller]
    pub(super) fn until_bucket_is_tidy(&self) {
        let difference = || {
            let segments = self.remote_segments("t");
            let finished =
                segments.iter().filter(|it| it.is_finished || self.is_whole_but_unfinished(it));
            let keys = finished.flat_map(|it| SUFFIXES.map(|suffix| it.key(suffix)));
            &keys.collect::<BTreeSet<_>>() ^ &self.objects()
        };
        until_equal(difference, BTreeSet::new());
    }

    /// Such a copy stays until retention passes it. Its broker has ended between the manifest and COPY_SEGMENT_FINISHED.
    fn is_whole_but_unfinished(&self, segment: &CheckedSegment) -> bool {
        let exists = |suffix: &&str| self.path_of(&segment.key(suffix)).exists();
        !segment.is_finished && !segment.is_being_deleted && SUFFIXES.iter().all(exists)
    }

    /// The keys of all objects, except those of witnesses.
    pub(super) fn objects(&self) -> BTreeSet<String> {
        let mut keys = files_under(self.bucket.path());
        keys.retain(|key| !key.starts_with(WITNESS));
        keys
    }

    pub(super) fn path_of(&self, key: &str) -> PathBuf {
        self.bucket.path().join(key)
    }

    /// The segments of all topics with this name, by ascending start.
    pub(super) fn remote_segments(&self, topic: &str) -> Vec<CheckedSegment> {
        let mut segments = BTreeMap::new();
        for record in self.metadata() {
            match record {
                RemoteLogRecord::Segment(it) => {
                    let id = it.remote_log_segment_id;
                    let (of, start_offset) = (id.topic_id_partition, it.start_offset);
                    let dir = format!("{}-{}/{}", of.name, encode_uuid(of.id), of.partition);
                    let segment = CheckedSegment {
                        start_offset,
                        next_offset: it.end_offset + 1,
                        is_finished: false,
                        is_being_deleted: false,
                        name: format!("{dir}/{start_offset:020}-{}", encode_uuid(id.id)),
                    };
                    if of.name == topic {
                        segments.entry(id.id).or_insert((segment, 0));
                    }
                }
                RemoteLogRecord::Update(it) => {
                    // States only rise.
                    if let Some((_, state)) = segments.get_mut(&it.remote_log_segment_id.id) {
                        *state = it.remote_log_segment_state.max(*state);
                    }
                }
                other => panic!("no broker writes {other:?}"),
            }
        }
        segments.retain(|_, (segment, state)| {
            segment.is_finished = *state == SegmentState::CopyFinished as i8;
            segment.is_being_deleted = *state == SegmentState::DeleteStarted as i8;
            *state != SegmentState::DeleteFinished as i8
        });
        let mut segments: Vec<_> = segments.into_values().map(|it| it.0).collect();
        segments.sort_by_key(|it| it.start_offset);
        segments
    }

    /// All records of the metadata topic.
    pub(super) fn metadata(&self) -> Vec<RemoteLogRecord> {
        let topic = self.describe(*self.running.first().unwrap(), METADATA_TOPIC);
        assert_eq!(topic.error_code, 0);
        let partitions = topic.partitions.iter();
        partitions.flat_map(|it| self.metadata_in(it.partition_index)).collect()
    }

    fn metadata_in(&self, index: i32) -> Vec<RemoteLogRecord> {
        let mut leader = Link::new(&self.bootstrap(), Wanted::Leader(METADATA_TOPIC, index));
        let (mut records, mut offset) = (Vec::new(), 0);
        loop {
            let request = fetch_request(METADATA_TOPIC, index, offset).with_max_wait_ms(0);
            let response = leader.call(12, &request, |it| it.responses[0].partitions[0].error_code);
            let data = &response.responses[0].partitions[0];
            for batch in Batch::split(data.records.clone().unwrap_or_default()).unwrap() {
                offset = batch.header().next_offset();
                let values = batch.records(1 << 20).unwrap();
                let values = values.map(|record| record.unwrap().value.unwrap());
                records.extend(values.map(|value| RemoteLogRecord::decode(value).unwrap()));
            }
            if data.high_watermark <= offset {
                return records;
            }
        }
    }

    #[track_caller]
    fn records_in(&self, segment: &CheckedSegment) -> Vec<Record> {
        let [log, ..] = SUFFIXES.map(|suffix| {
            let key = segment.key(suffix);
            fs::read(self.path_of(&key)).unwrap_or_else(|err| panic!("{key}: {err}"))
        });
        without_padding(values(log.into()))
    }
}

impl CheckedSegment {
    pub(super) fn key(&self, suffix: &str) -> String {
        format!("{}{suffix}", self.name)
    }
}
