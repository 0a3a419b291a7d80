//! How far a search has come (pure).
//!
//! No node remembers a search. Its progress travels in the link that continues it, and in the ids of its events.

use std::collections::BTreeMap;

use crate::reports::records::{OffsetSpan, ScanCounts};

/// The longest token of a search's progress. A browser that reconnects sends it twice, and the head of a request has at most 64 KiB.
const TOKEN_SIZE_MAX: usize = 28 << 10;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SearchProgress {
    /// The offsets that are left, by partition. No span is empty.
    pub(super) spans: BTreeMap<i32, OffsetSpan>,
    /// The partitions whose leaders have not told their offsets, in ascending order. Only a tail tries them again.
    pub(super) omitted: Vec<i32>,
    /// The number of offsets in all spans at the start.
    pub(super) offset_count: u64,
    pub(super) hit_count: u64,
    pub(super) first_hit: Option<HitPosition>,
    pub(super) counts: ScanCounts,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct HitPosition {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
}

impl SearchProgress {
    pub(super) fn set(&mut self, span: OffsetSpan) {
        if span.is_empty() {
            self.spans.remove(&span.partition)
        } else {
            self.spans.insert(span.partition, span)
        };
    }

    pub(super) fn offsets_left(&self) -> u64 {
        let counts = self.spans.values().map(OffsetSpan::offset_count);
        counts.fold(0, u64::saturating_add)
    }

    /// Encodes the progress for a URL. Returns `None` if there are too many partitions for one.
    pub(super) fn token(&self) -> Option<String> {
        let counts = &self.counts;
        let mut token = format!(
            "{}.{}.{}.{}.{}.{}_",
            self.offset_count,
            self.hit_count,
            counts.size,
            counts.undecoded,
            counts.unreadable,
            counts.skipped
        );
        if let Some(hit) = self.first_hit {
            token += &format!("{}.{}.{}", hit.partition, hit.offset, hit.timestamp_ms);
        }
        token.extend(
            (self.spans.values()).map(|it| format!("_{}.{}.{}", it.partition, it.start, it.end)),
        );
        token.extend(self.omitted.iter().map(|partition| format!("_{partition}")));
        (token.len() <= TOKEN_SIZE_MAX).then_some(token)
    }

    pub(super) fn parse(token: &str) -> Option<Self> {
        let mut groups = token.split('_');
        let totals: Option<Vec<u64>> =
            (groups.next()?.split('.').map(|it| it.parse().ok())).collect();
        let [offset_count, hit_count, size, undecoded, unreadable, skipped] = totals?[..] else {
            return None;
        };
        let first_hit = match numbers(groups.next()?)?[..] {
            [] => None,
            [partition, offset, timestamp_ms] => {
                Some(HitPosition { partition: partition.try_into().ok()?, offset, timestamp_ms })
            }
            _ => return None,
        };
        let mut progress = Self {
            offset_count,
            hit_count,
            first_hit,
            counts: ScanCounts { size, undecoded, unreadable, skipped },
            ..Self::default()
        };
        for group in groups {
            match numbers(group)?[..] {
                [partition] => progress.omitted.push(partition.try_into().ok()?),
                [partition, start, end] if 0 <= start => {
                    progress.set(OffsetSpan::new(partition.try_into().ok()?, start, end));
                }
                _ => return None,
            }
        }
        Some(progress)
    }
}

fn numbers(group: &str) -> Option<Vec<i64>> {
    let numbers = group.split_terminator('.');
    numbers.map(|it| it.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_has_all_the_progress() {
        let mut progress = SearchProgress::default();
        let again = |progress: &SearchProgress| SearchProgress::parse(&progress.token()?);
        assert_eq!(again(&progress), Some(progress.clone()));
        progress.set(OffsetSpan::new(3, 7, i64::MAX));
        progress.omitted = vec![4];
        progress.hit_count = 5;
        progress.counts.skipped = 6;
        progress.first_hit = Some(HitPosition { partition: 3, offset: 6, timestamp_ms: -1 });
        assert_eq!(again(&progress), Some(progress.clone()));
        for token in ["", "1.2", "0.0.0.0.0.0__0.-1.5", "0.0.0.0.0.0_x"] {
            assert_eq!(SearchProgress::parse(token), None, "{token}");
        }
    }
}
