//! The outcome of a mirror's rounds, which copy the offsets of groups and move the recovery point.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The rounds that a drain waits for: the one under way, which may have begun before the drain, and two that begin after it.
const DRAIN_ROUND_COUNT: u64 = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RoundStatus {
    /// The copy has all records and group offsets that the source had at this time (ms since the epoch).
    pub recovery_point_ms: Option<i64>,
    /// A sentence that says why the recovery point does not advance.
    pub obstacle: Option<String>,
    /// Sentences about the topics and groups that the recovery point does not cover.
    pub warnings: Vec<String>,
    /// The id changes whenever a broker begins to run the rounds. It is nil if no broker has reported.
    pub run_id: Uuid,
    /// The rounds that this run has completed.
    pub round_count: u64,
    /// The topics of the last complete round. Each has a sentence about what still moves at the source, or `None` if that round equalled
    /// the one before, without lag, open transactions or group members.
    pub movements: BTreeMap<String, Option<String>>,
}

/// A drain's wait for two equal rounds that have both begun after the drain. It counts rounds, so the brokers' clocks do not matter.
#[derive(Debug, Default)]
pub struct DrainWait {
    /// The run, and its round count when this drain first saw it.
    first_seen: Option<(Uuid, u64)>,
}

impl DrainWait {
    /// Takes the newest status. Succeeds if `topics` may be stopped without a loss or a repeat, and otherwise says why not.
    pub fn check<'a>(
        &mut self,
        status: &RoundStatus,
        topics: impl IntoIterator<Item = &'a str>,
    ) -> Result<(), String> {
        let same_run = self.first_seen.filter(|(run_id, _)| *run_id == status.run_id);
        let (_, first_count) =
            *self.first_seen.insert(same_run.unwrap_or((status.run_id, status.round_count)));
        let mut is_complete = DRAIN_ROUND_COUNT <= status.round_count.saturating_sub(first_count);
        let mut movement = None;
        for topic in topics {
            let known = status.movements.get(topic);
            is_complete &= known == Some(&None);
            movement = movement.or(known.and_then(Option::as_deref));
        }
        if is_complete {
            return Ok(());
        }
        let why = status.obstacle.as_deref().or(movement);
        Err(why.unwrap_or("Two rounds have not yet been completed.").to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(run: u128, round_count: u64) -> RoundStatus {
        let movements =
            [("idle".to_owned(), None), ("busy".to_owned(), Some("It grows.".to_owned()))];
        RoundStatus {
            run_id: Uuid::from_u128(run),
            round_count,
            movements: movements.into(),
            ..RoundStatus::default()
        }
    }

    #[test]
    fn a_drain_counts_only_rounds_that_began_after_it() {
        let mut drain = DrainWait::default();
        let mut is_complete = |run, count| drain.check(&status(run, count), ["idle"]).is_ok();
        assert!(!is_complete(1, 7) && !is_complete(1, 9));
        assert!(!is_complete(2, 20) && !is_complete(2, 22), "another broker counts anew");
        assert!(is_complete(2, 23));
    }

    #[test]
    fn a_drain_waits_for_its_own_topics_only() {
        let mut drain = DrainWait::default();
        assert!(drain.check(&status(1, 0), ["idle"]).is_err());
        assert_eq!(drain.check(&status(1, 3), ["idle", "busy"]), Err("It grows.".to_owned()));
        assert!(drain.check(&status(1, 3), ["idle", "new"]).is_err());
        assert_eq!(drain.check(&status(1, 3), ["idle"]), Ok(()));
    }
}
