//! A mirror as its operator sees it, from the metadata and the reports of the leaders (pure).

use std::collections::BTreeMap;

use client::mirrors::{
    BOOTSTRAP_SERVERS, MirrorDescription, MirrorSummary, PartitionDescription, PartitionMark,
    PartitionProgress, PartitionState, PatternDescription, RoundStatus,
};
use cluster::{
    ClusterImage,
    mirrors::{CopyMark, Mirror, MirrorRule, MirrorState, MirroredTopic},
};
use uuid::Uuid;

const NO_LEADER: &str = "It has no leader that responds.";
const NO_SEAL: &str = "Its leader has not sealed the log yet.";

pub(super) fn summarize(
    image: &ClusterImage,
    mirror: &Mirror,
    status: RoundStatus,
    now: i64,
) -> MirrorSummary {
    let copies = || image.mirrored_topics(&mirror.name).filter(|it| it.is_mirroring());
    let started_at_ms = copies().map(|it| it.started_at_ms).min();
    // A recovery point from before the start belongs to topics that have been stopped since.
    let since_ms = started_at_ms.map(|ms| status.recovery_point_ms.unwrap_or(ms).max(ms));
    let marks = copies().flat_map(|it| it.marks.values());
    let count = |is_mirroring: bool| {
        image.mirrored_topics(&mirror.name).filter(|it| it.is_mirroring() == is_mirroring).count()
    };
    MirrorSummary {
        name: mirror.name.clone(),
        bootstrap_servers: servers(mirror),
        mirroring_topic_count: count(true),
        stopped_topic_count: count(false),
        age_ms: since_ms.map(|ms| now.saturating_sub(ms).max(0)),
        obstacle: status.obstacle,
        incomplete_partition_count: marks.filter(|it| matches!(it, CopyMark::Incomplete)).count(),
    }
}

/// Describes the topics that `is_wanted` accepts by their names. The caller adds the recovery point.
pub(super) fn describe(
    image: &ClusterImage,
    mirror: &Mirror,
    progress: &BTreeMap<(Uuid, i32), PartitionProgress>,
    is_wanted: impl Fn(&str) -> bool,
) -> MirrorDescription {
    let mut entries = Vec::from_iter(image.mirrored_topics(&mirror.name));
    entries.retain(|it| is_wanted(&it.name));
    entries.sort_by_key(|it| &it.name);
    let partitions = entries.into_iter().flat_map(|entry| {
        let indexes =
            image.topic_by_id(entry.topic_id).into_iter().flat_map(|it| it.partitions.keys());
        indexes.filter_map(|&index| partition(entry, index, progress.get(&(entry.topic_id, index))))
    });
    let patterns = mirror.rules.iter().map(|rule| PatternDescription {
        is_start: matches!(rule, MirrorRule::Start(_)),
        topics: rule.pattern().include().to_owned(),
        exclude: rule.pattern().exclude().map(str::to_owned),
    });
    MirrorDescription {
        name: mirror.name.clone(),
        bootstrap_servers: servers(mirror),
        patterns: patterns.collect(),
        recovery_point_ms: None,
        obstacle: None,
        warnings: Vec::new(),
        partitions: partitions.collect(),
    }
}

/// Returns `None` for a partition that was added after the stop, and so never was a copy.
fn partition(
    entry: &MirroredTopic,
    index: i32,
    report: Option<&PartitionProgress>,
) -> Option<PartitionDescription> {
    let (mark, failure) = match entry.marks.get(&index) {
        None => (None, None),
        Some(CopyMark::Incomplete) => (Some(PartitionMark::Incomplete), None),
        Some(CopyMark::Failed(why)) => (Some(PartitionMark::Failed), Some(why.as_str())),
    };
    let (state, end_offset, obstacle) = match (entry.state, report) {
        (MirrorState::Stopped { partition_count, .. }, _) if partition_count <= index => {
            return None;
        }
        (MirrorState::Mirroring, None) => (PartitionState::Mirroring, None, Some(NO_LEADER)),
        (MirrorState::Mirroring, Some(it)) => {
            (PartitionState::Mirroring, Some(it.high_watermark), it.error.as_deref())
        }
        (MirrorState::Stopped { .. }, None) => (PartitionState::Stopping, None, Some(NO_LEADER)),
        (MirrorState::Stopped { .. }, Some(it)) if it.is_sealed => {
            (PartitionState::Stopped, it.copied_end_offset, None)
        }
        (MirrorState::Stopped { .. }, Some(_)) => (PartitionState::Stopping, None, Some(NO_SEAL)),
    };
    let copying = report.filter(|_| entry.is_mirroring());
    Some(PartitionDescription {
        topic: entry.name.clone(),
        index,
        state,
        mark,
        source_end_offset: copying.and_then(|it| it.source_high_watermark),
        end_offset,
        lag: copying.and_then(PartitionProgress::lag),
        missed_offsets: copying.map(|it| it.missed_offsets),
        // The cause of a failure must not hide why a stopped partition takes no writes.
        error: if entry.is_mirroring() { failure.or(obstacle) } else { obstacle.or(failure) }
            .map(str::to_owned),
    })
}

fn servers(mirror: &Mirror) -> String {
    mirror.connection.get(BOOTSTRAP_SERVERS).cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOPPED: MirrorState =
        MirrorState::Stopped { leader_epoch: 3, partition_count: 1, at_ms: 0 };

    fn entry(state: MirrorState, mark: Option<CopyMark>) -> MirroredTopic {
        MirroredTopic {
            topic_id: Uuid::from_u128(1),
            name: "orders".to_owned(),
            mirror: "east".to_owned(),
            source_topic_id: Uuid::from_u128(2),
            started_at_ms: 0,
            complete_at_ms: 0,
            takeover_epoch: None,
            state,
            marks: mark.map(|it| (0, it)).into_iter().collect(),
        }
    }

    #[test]
    fn the_lag_is_unknown_without_the_source_or_the_leader() {
        let lag = |report: Option<&PartitionProgress>| {
            partition(&entry(MirrorState::Mirroring, None), 0, report).unwrap().lag
        };
        let report = PartitionProgress { high_watermark: 7, ..PartitionProgress::default() };
        assert_eq!((lag(None), lag(Some(&report))), (None, None));
        assert_eq!(
            lag(Some(&PartitionProgress { source_high_watermark: Some(9), ..report })),
            Some(2)
        );
    }

    #[test]
    fn a_partition_is_stopped_once_its_leader_reports_the_seal() {
        let entry = entry(STOPPED, Some(CopyMark::Failed("It has diverged.".to_owned())));
        let seen = |report: Option<&PartitionProgress>| {
            let it = partition(&entry, 0, report).unwrap();
            (it.state, it.end_offset, it.error.unwrap())
        };
        let report = PartitionProgress {
            high_watermark: 12,
            copied_end_offset: Some(10),
            ..Default::default()
        };
        assert_eq!(seen(None), (PartitionState::Stopping, None, NO_LEADER.to_owned()));
        assert_eq!(seen(Some(&report)), (PartitionState::Stopping, None, NO_SEAL.to_owned()));
        let sealed = PartitionProgress { is_sealed: true, ..report };
        assert_eq!(
            seen(Some(&sealed)),
            (PartitionState::Stopped, Some(10), "It has diverged.".to_owned())
        );
    }

    #[test]
    fn a_partition_that_was_added_after_the_stop_is_left_out() {
        assert_eq!(partition(&entry(STOPPED, None), 1, None), None);
    }
}
