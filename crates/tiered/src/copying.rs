//! The choice of the local segments that a leader copies now (pure).

use storage::{config::Tiering, log::LocalSegment};

/// Returns the segments that are due, oldest first. `uncopied` ends with the active segment, and `now` is in ms since the epoch.
///
/// A segment is due when it is sealed, all of it is below the last stable offset, and it has reached one of the two copy lags.
pub fn due<'a>(
    uncopied: &'a [LocalSegment],
    last_stable_offset: i64,
    config: &Tiering,
    now: i64,
) -> &'a [LocalSegment] {
    let Some((_, sealed)) = uncopied.split_last().filter(|_| !config.copy_disable) else {
        return &[];
    };
    let mut following: u64 = uncopied.iter().map(|segment| segment.size_bytes).sum();
    let due = sealed.iter().take_while(|segment| {
        following -= segment.size_bytes;
        let age_ms = now.saturating_sub(segment.largest_timestamp);
        // A timestamp in the future counts as old, because it could hold the segment back without limit.
        let is_old = 0 <= config.copy_lag_ms && !(0..config.copy_lag_ms).contains(&age_ms);
        let is_far = u64::try_from(config.copy_lag_bytes).is_ok_and(|lag| lag <= following);
        segment.next_offset <= last_stable_offset && (is_old || is_far)
    });
    &sealed[..due.count()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sealed_and_stable_segments_are_due_after_either_lag() {
        // Each has 10 offsets and 100 bytes. The time is 1,000.
        let uncopied =
            [(0, 100), (10, 2000), (20, 900), (30, 950)].map(|(base_offset, largest_timestamp)| {
                LocalSegment {
                    base_offset,
                    next_offset: base_offset + 10,
                    size_bytes: 100,
                    largest_timestamp,
                }
            });
        for (stable, copy_lag_ms, copy_lag_bytes, copy_disable, count) in [
            (40, 0, -1, false, 3),
            (40, -1, 0, false, 3),
            (19, 0, 0, false, 1),
            (40, 500, -1, false, 2),
            (40, 901, -1, false, 0),
            (40, 901, 200, false, 2),
            (40, -1, -1, false, 0),
            (40, 0, 0, true, 0),
        ] {
            let config = Tiering {
                local_retention_ms: -1,
                local_retention_bytes: -1,
                copy_lag_ms,
                copy_lag_bytes,
                copy_disable,
            };
            assert_eq!(due(&uncopied, stable, &config, 1000).len(), count, "{config:?}");
        }
    }
}
