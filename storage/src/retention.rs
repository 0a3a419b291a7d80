//! Decides which segments retention deletes, and why: by start offset, by size or by age. Pure.

use std::fmt;

use crate::config::LogSettings;

/// The properties of a segment that retention depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionCandidate {
    pub size: u64,
    /// The timestamp of the segment's newest record, or the file's modification time if its records have none.
    pub largest_timestamp: i64,
    /// The offset after the segment's last record, which is the next segment's base offset or the log end offset.
    pub end_offset: i64,
}

/// The reason why a segment is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DeletionReason {
    /// The whole segment lies below the log start offset.
    StartOffset { start_offset: i64 },
    /// The log still has `retention.bytes` without the segment.
    Size { retention_bytes: i64, left: u64 },
    /// The segment's newest record is older than `retention.ms`, or it has no record.
    Age { retention_ms: i64 },
}

impl fmt::Display for DeletionReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeletionReason::StartOffset { start_offset } => {
                write!(f, "it lies below the start offset {start_offset}")
            }
            DeletionReason::Size { retention_bytes, left } => write!(
                f,
                "the log is larger than retention.bytes={retention_bytes}, {left} bytes are left"
            ),
            DeletionReason::Age { retention_ms } => {
                write!(f, "its newest record is older than retention.ms={retention_ms}")
            }
        }
    }
}

/// Returns a reason for each segment that is to be deleted, beginning with the oldest segment.
///
/// `segments` are all segments of the log, oldest first. The last is the active one, which may be deleted too unless it is empty. The
/// caller then rolls a new one first. No record at or above the high watermark is deleted, so that the start offset never passes it.
///
/// The start offset is checked first, then the size, then the age, as in Kafka. Each rule sees only what the previous one has left.
pub(crate) fn deletion_reasons(
    segments: &[RetentionCandidate],
    start_offset: i64,
    high_watermark: i64,
    settings: &LogSettings,
    now: i64,
) -> Vec<DeletionReason> {
    let mut passes = RetentionPasses { segments, high_watermark, reasons: Vec::new() };
    passes.run(|segment, is_active| {
        let passed = !is_active && segment.end_offset <= start_offset;
        passed.then_some(DeletionReason::StartOffset { start_offset })
    });
    if !settings.delete {
        return passes.reasons;
    }
    let mut left: u64 = passes.remaining().iter().map(|segment| segment.size).sum();
    if let Ok(keep) = u64::try_from(settings.retention_bytes) {
        passes.run(|segment, _| {
            left = left.checked_sub(segment.size).filter(|left| *left >= keep)?;
            let retention_bytes = settings.retention_bytes;
            Some(DeletionReason::Size { retention_bytes, left })
        });
    }
    if settings.retention_ms >= 0 {
        passes.run(|segment, is_active| {
            let age = now.saturating_sub(segment.largest_timestamp);
            // Compaction may have left a segment without records, and so without a timestamp.
            let empty = !is_active && segment.size == 0;
            let retention_ms = settings.retention_ms;
            (empty || age > retention_ms).then_some(DeletionReason::Age { retention_ms })
        });
    }
    passes.reasons
}

/// Whether a segment outlives `retention.ms` because its newest record has a timestamp in the future.
pub fn is_postponed_by_timestamp(
    segment: &RetentionCandidate,
    settings: &LogSettings,
    now: i64,
) -> bool {
    /// The clocks of machines differ a little, so a timestamp that is at most this far ahead does not count.
    const SKEW_MS: i64 = 60_000;
    let ahead = segment.largest_timestamp.saturating_sub(now);
    settings.delete && settings.retention_ms >= 0 && segment.size > 0 && ahead > SKEW_MS
}

/// Applies one rule after another to the oldest segments.
struct RetentionPasses<'a> {
    segments: &'a [RetentionCandidate],
    high_watermark: i64,
    /// One reason for each segment that is deleted so far.
    reasons: Vec<DeletionReason>,
}

impl<'a> RetentionPasses<'a> {
    fn remaining(&self) -> &'a [RetentionCandidate] {
        &self.segments[self.reasons.len()..]
    }

    /// Deletes the oldest remaining segments as long as `reason` returns one. Its second argument says whether the segment is the active
    /// one.
    fn run(&mut self, mut reason: impl FnMut(&RetentionCandidate, bool) -> Option<DeletionReason>) {
        while let [segment, newer @ ..] = self.remaining() {
            let is_active = newer.is_empty();
            if segment.end_offset > self.high_watermark || (is_active && segment.size == 0) {
                return;
            }
            match reason(segment, is_active) {
                Some(reason) => self.reasons.push(reason),
                None => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns segments of ten records and 100 bytes, one hour apart, with the last an hour before `NOW`.
    fn hourly(count: i64) -> Vec<RetentionCandidate> {
        (0..count)
            .map(|at| RetentionCandidate {
                size: 100,
                largest_timestamp: NOW - (count - at) * HOUR,
                end_offset: (at + 1) * 10,
            })
            .collect()
    }

    fn count(
        segments: &[RetentionCandidate],
        start_offset: i64,
        high_watermark: i64,
        settings: &LogSettings,
        now: i64,
    ) -> usize {
        deletion_reasons(segments, start_offset, high_watermark, settings, now).len()
    }

    const HOUR: i64 = 3_600_000;
    const NOW: i64 = 1_000 * HOUR;

    fn settings(retention_ms: i64, retention_bytes: i64) -> LogSettings {
        LogSettings { retention_ms, retention_bytes, ..LogSettings::default() }
    }

    #[test]
    fn segments_go_by_the_age_of_their_newest_record() {
        let segments = hourly(5);
        let by_age = |ms| count(&segments, 0, 50, &settings(ms, -1), NOW);
        assert_eq!(by_age(3 * HOUR), 2);
        assert_eq!(by_age(3 * HOUR - 1), 3);
        assert_eq!(by_age(-1), 0);
        assert_eq!(by_age(0), 5, "even the active one");
    }

    #[test]
    fn whole_segments_go_while_the_rest_is_still_enough() {
        let segments = hourly(5);
        let by_size = |bytes| count(&segments, 0, 50, &settings(-1, bytes), NOW);
        assert_eq!(by_size(500), 0);
        assert_eq!(by_size(401), 0, "one less would be below");
        assert_eq!(by_size(400), 1);
        assert_eq!(by_size(150), 3);
        assert_eq!(by_size(-1), 0);
        assert_eq!(by_size(0), 5);
    }

    #[test]
    fn records_deleted_by_request_take_their_segments_along_even_when_compacted() {
        let compacted = LogSettings { delete: false, ..settings(0, 0) };
        assert_eq!(count(&hourly(3), 20, 30, &compacted, NOW), 2);
        assert_eq!(count(&hourly(3), 19, 30, &compacted, NOW), 1);
        assert_eq!(count(&hourly(3), 30, 30, &compacted, NOW), 2, "not the active one");
    }

    #[test]
    fn a_segment_that_compaction_has_emptied_does_not_block_retention() {
        let mut segments = hourly(3);
        segments[0].size = 0;
        segments[0].largest_timestamp = NOW;
        let by_age = |ms| count(&segments, 0, 30, &settings(ms, -1), NOW);
        assert_eq!(by_age(90 * 60_000), 2);
        assert_eq!(by_age(-1), 0);
    }

    #[test]
    fn each_deleted_segment_has_a_reason() {
        let both = settings(HOUR + HOUR / 2, 250);
        let reasons = deletion_reasons(&hourly(5), 10, 50, &both, NOW);
        let said: Vec<String> = reasons.iter().map(DeletionReason::to_string).collect();
        assert_eq!(
            said,
            [
                "it lies below the start offset 10",
                "the log is larger than retention.bytes=250, 300 bytes are left",
                "its newest record is older than retention.ms=5400000",
                "its newest record is older than retention.ms=5400000",
            ]
        );
    }

    /// The fresh records would go too if the size counted what is deleted for its age or by request.
    #[test]
    fn the_size_rule_does_not_count_segments_that_another_rule_deletes() {
        let mut segments = hourly(2);
        segments[0].size = 1_000_000;
        segments[1].size = 300_000;
        let keep = 900_000;
        let by_age = settings(HOUR + HOUR / 2, keep);
        assert_eq!(count(&segments, 0, 20, &by_age, NOW), 1);
        assert_eq!(count(&segments, 10, 20, &settings(-1, keep), NOW), 1);
        assert_eq!(count(&segments, 0, 20, &settings(-1, keep), NOW), 0);
    }

    #[test]
    fn a_segment_from_the_future_is_postponed_unless_its_age_does_not_matter() {
        let from = |timestamp| RetentionCandidate {
            size: 100,
            largest_timestamp: timestamp,
            end_offset: 10,
        };
        let by_age = settings(HOUR, -1);
        assert!(is_postponed_by_timestamp(&from(NOW + HOUR), &by_age, NOW));
        assert!(!is_postponed_by_timestamp(&from(NOW + 60_000), &by_age, NOW));
        assert!(!is_postponed_by_timestamp(&from(NOW - HOUR), &by_age, NOW));
        assert!(!is_postponed_by_timestamp(&from(NOW + HOUR), &settings(-1, 100), NOW));
        assert!(is_postponed_by_timestamp(&from(i64::MAX), &by_age, NOW));
    }

    #[test]
    fn nothing_above_the_high_watermark_goes() {
        assert_eq!(count(&hourly(5), 0, 29, &settings(0, 0), NOW), 2);
    }

    #[test]
    fn an_empty_active_segment_stays() {
        let mut segments = hourly(2);
        segments.push(RetentionCandidate { size: 0, largest_timestamp: 0, end_offset: 20 });
        assert_eq!(count(&segments, 0, 20, &settings(0, 0), NOW), 2);
    }
}
