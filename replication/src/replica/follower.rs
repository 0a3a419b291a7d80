//! The follower's side of an incremental fetch session, and the rules for truncating its logs. Pure.
//!
//! A [`FollowerSession`] has all partitions that are fetched from one broker over one connection. It tracks where each log ends, which
//! partitions may be fetched now, and which ones the leader's side of the session has. A request lists only the partitions that have
//! changed since the previous request. A partition that backs off leaves the session, because the leader would repeat its error at once.
//!
//! ```text
//!            follow              the leader refuses
//!  (unknown) ------> Fetching -----------------------> Waiting -- after the backoff --> Fetching
//!                             -- fenced, disk error -> Failed -- new leader epoch ----> Fetching
//! ```
//!
//! Leader epochs decide where a log is truncated (KIP-101, KIP-279, KIP-595): see [`truncation_offset`] and [`out_of_range_action`].

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use cluster::PartitionKey;
use network::backoff;

/// The backoff after a first error. Each consecutive error doubles it, up to `replica.fetch.backoff.ms`.
const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The longest backoff, in ms, after each of the first [`QUICK_RETRIES`] consecutive refusals, which together span five seconds.
///
/// After an election, the brokers learn of the new leader at different times. The leader refuses its followers until it has learned of its
/// own election, and writes with `acks=all` then wait for their next Fetch.
const QUICK_BACKOFF_MS: i64 = 80;
const QUICK_RETRIES: u32 = 64;

/// The state of a follower's log that it reports to the leader in a Fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchPosition {
    /// The log end offset, which is the next fetch offset.
    pub offset: i64,
    /// The last leader epoch in the log, or -1 if there is none.
    pub last_epoch: i32,
    pub log_start_offset: i64,
}

/// A leader epoch and its end offset in a log. Both are -1 if the log does not have the epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

/// The part of a Fetch request for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionRequest {
    pub leader_epoch: i32,
    pub position: FetchPosition,
}

/// The contents of the session's next Fetch request.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    /// The partitions that the request lists, because they are new in the session or have changed.
    pub wanted: Vec<(PartitionKey, PartitionRequest)>,
    /// The partitions that the request removes from the session.
    pub forgotten: Vec<PartitionKey>,
}

/// The partitions that are fetched from one broker over one connection.
#[derive(Debug, Default)]
pub struct FollowerSession {
    partitions: BTreeMap<PartitionKey, SessionPartition>,
    /// The partitions that have changed since the session's last request.
    changed: BTreeSet<PartitionKey>,
    /// The partitions that the next request must remove from the leader's side of the session.
    forgotten: BTreeSet<PartitionKey>,
    /// The partitions that are paused for a time, sorted by the end of the pause in ms.
    waiting: BTreeSet<(i64, PartitionKey)>,
    failed: BTreeSet<PartitionKey>,
    session_id: i32,
    /// The epoch is 0 if the next request begins a new session. That request carries the old session id, so that the leader can close the
    /// old session.
    session_epoch: i32,
}

#[derive(Debug)]
struct SessionPartition {
    request: PartitionRequest,
    state: FetchState,
    /// The leader's side of the session has this partition.
    in_session: bool,
    /// The number of consecutive errors.
    error_count: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FetchState {
    Fetching,
    /// The partition is paused until this time, in ms.
    Waiting(i64),
    /// The partition is paused until it has a new leader epoch.
    Failed,
}

impl FollowerSession {
    /// Starts fetching the partition from `position`. Does nothing if it is already followed in this leader epoch or a later one.
    pub fn follow(&mut self, key: PartitionKey, leader_epoch: i32, position: FetchPosition) {
        let known = self.partitions.get(&key);
        if known.is_some_and(|known| leader_epoch <= known.request.leader_epoch) {
            return;
        }
        let in_session = known.is_some_and(|known| known.in_session);
        self.stop_waiting(key);
        self.forgotten.remove(&key);
        self.changed.insert(key);
        self.partitions.insert(
            key,
            SessionPartition {
                request: PartitionRequest { leader_epoch, position },
                state: FetchState::Fetching,
                in_session,
                error_count: 0,
            },
        );
    }

    /// Stops fetching the partition.
    pub fn leave(&mut self, key: PartitionKey) {
        self.stop_waiting(key);
        self.changed.remove(&key);
        if self.partitions.remove(&key).is_some_and(|partition| partition.in_session) {
            self.forgotten.insert(key);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.partitions.keys().copied()
    }

    /// Whether any partition may be fetched now.
    pub(crate) fn is_fetching(&self) -> bool {
        self.waiting.len() + self.failed.len() < self.partitions.len()
    }

    /// Returns the time, in ms, at which the next pause ends.
    pub(crate) fn next_due(&self) -> Option<i64> {
        self.waiting.first().map(|(until, _)| *until)
    }

    /// Resumes the partitions whose pause has ended.
    pub fn wake(&mut self, now: i64) {
        while let Some((until, key)) = self.waiting.first().copied()
            && until <= now
        {
            self.waiting.pop_first();
            if let Some(partition) = self.partitions.get_mut(&key) {
                partition.state = FetchState::Fetching;
                self.changed.insert(key);
            }
        }
    }

    /// Builds the session's next request. The caller must then call [`Self::on_response`] or [`Self::reset`].
    pub fn next_request(&mut self, now: i64) -> SessionRequest {
        self.wake(now);
        if self.session_epoch == 0 {
            self.forgotten.clear();
            for (key, partition) in &mut self.partitions {
                partition.in_session = false;
                if partition.state == FetchState::Fetching {
                    self.changed.insert(*key);
                }
            }
        }
        let mut listed = Vec::with_capacity(self.changed.len());
        for key in std::mem::take(&mut self.changed) {
            if let Some(partition) = self.partitions.get_mut(&key) {
                partition.in_session = true;
                // The leader adds partitions first and removes the forgotten ones afterwards, so a partition must not be in both lists.
                self.forgotten.remove(&key);
                listed.push((key, partition.request));
            }
        }
        SessionRequest {
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            wanted: listed,
            forgotten: std::mem::take(&mut self.forgotten).into_iter().collect(),
        }
    }

    /// Advances the session after the leader's response. `session_id` is 0 if the leader keeps no session.
    pub fn on_response(&mut self, session_id: i32) {
        self.session_epoch = match self.session_epoch {
            _ if session_id == 0 => 0,
            i32::MAX => 1,
            epoch => epoch + 1,
        };
        self.session_id = session_id;
    }

    /// Resets the session, because the leader does not know it or may have missed the last request. The next request lists all partitions.
    pub fn reset(&mut self) {
        self.session_epoch = 0;
    }

    /// Returns the partitions that have changed since the session's last request.
    pub fn changed(&self) -> Vec<(PartitionKey, PartitionRequest)> {
        self.changed
            .iter()
            .filter_map(|key| Some((*key, self.partitions.get(key)?.request)))
            .collect()
    }

    /// Whether the partition is still to be fetched with this leader epoch and position.
    pub(crate) fn is_current_request(&self, key: PartitionKey, request: PartitionRequest) -> bool {
        self.partitions.get(&key).is_some_and(|partition| {
            partition.state == FetchState::Fetching && partition.request == request
        })
    }

    /// Returns the partition's part of the session's last request. Returns `None` if the response to it is obsolete, because the partition
    /// has a new leader epoch or is no longer being fetched.
    pub fn last_request(&self, key: PartitionKey) -> Option<PartitionRequest> {
        let partition = self.partitions.get(&key)?;
        let is_current = partition.state == FetchState::Fetching && !self.changed.contains(&key);
        is_current.then_some(partition.request)
    }

    /// Records the partition's new position after a response was applied.
    pub fn update_position(&mut self, key: PartitionKey, position: FetchPosition) {
        let Some(partition) = self.partitions.get_mut(&key) else {
            return;
        };
        partition.error_count = 0;
        if partition.request.position != position {
            partition.request.position = position;
            if partition.state == FetchState::Fetching {
                self.changed.insert(key);
            }
        }
    }

    /// Pauses the partition after an error, for at most `max_ms`. Returns the number of consecutive errors.
    pub(crate) fn back_off(&mut self, key: PartitionKey, max_ms: i64, now: i64) -> u32 {
        let Some(partition) = self.partitions.get_mut(&key) else {
            return 0;
        };
        let max = Duration::from_millis(max_ms.unsigned_abs());
        let wait = backoff::delay(BACKOFF_MIN, max, partition.error_count as usize);
        let wait = i64::try_from(wait.as_millis()).unwrap_or(max_ms);
        partition.error_count = partition.error_count.saturating_add(1);
        let error_count = partition.error_count;
        self.pause(key, FetchState::Waiting(now.saturating_add(wait)));
        error_count
    }

    /// Backs off like [`Self::back_off`], but more briefly at first, because a leader that refuses may be ready at any moment.
    pub(super) fn back_off_after_refusal(
        &mut self,
        key: PartitionKey,
        max_ms: i64,
        now: i64,
    ) -> u32 {
        let error_count = self.partitions.get(&key).map_or(0, |partition| partition.error_count);
        if error_count < QUICK_RETRIES {
            self.back_off(key, max_ms.min(QUICK_BACKOFF_MS), now)
        } else {
            self.back_off(key, max_ms, now)
        }
    }

    /// Pauses the partition until the time `until`, for example because it has exceeded its quota.
    pub(crate) fn pause_until(&mut self, key: PartitionKey, until: i64) {
        self.pause(key, FetchState::Waiting(until));
    }

    /// Pauses the partition until it has a new leader epoch.
    pub(crate) fn pause_until_new_epoch(&mut self, key: PartitionKey) {
        self.pause(key, FetchState::Failed);
    }

    fn pause(&mut self, key: PartitionKey, state: FetchState) {
        self.stop_waiting(key);
        self.changed.remove(&key);
        let Some(partition) = self.partitions.get_mut(&key) else {
            return;
        };
        partition.state = state;
        if state == FetchState::Failed {
            self.failed.insert(key);
        }
        if std::mem::take(&mut partition.in_session) {
            self.forgotten.insert(key);
        }
        if let FetchState::Waiting(until) = state {
            self.waiting.insert((until, key));
        }
    }

    fn stop_waiting(&mut self, key: PartitionKey) {
        self.failed.remove(&key);
        if let Some(partition) = self.partitions.get(&key)
            && let FetchState::Waiting(until) = partition.state
        {
            self.waiting.remove(&(until, key));
        }
    }
}

/// Returns the offset at which to truncate a log that has diverged from the leader's. `leader` comes from the leader's response: an epoch
/// that is not newer than the follower's last one, and its end offset. `own` is the same epoch in the follower's log, or the next older
/// one.
///
/// If `own` is an older epoch, the follower fetches again from its end. The leader may then respond with another diverging epoch.
pub(crate) fn truncation_offset(leader: EpochEnd, own: EpochEnd) -> i64 {
    if own.epoch == leader.epoch {
        own.end_offset.min(leader.end_offset)
    } else if own.epoch < 0 {
        leader.end_offset
    } else {
        own.end_offset
    }
}

/// The follower's reaction to a fetch offset that is outside the leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OutOfRangeAction {
    /// The leader's log ends before the follower's, which is truncated to this offset.
    Truncate(i64),
    /// The leader's log starts after the end of the follower's. The follower deletes all its records, and restarts its log at this offset.
    StartOver(i64),
    /// The offset is within the leader's log by now.
    Retry,
}

/// Decides how to recover from OFFSET_OUT_OF_RANGE. `end` is the follower's log end offset, and `leader` the range of the leader's log.
pub(crate) fn out_of_range_action(end: i64, leader: std::ops::Range<i64>) -> OutOfRangeAction {
    if leader.end < end {
        OutOfRangeAction::Truncate(leader.end)
    } else if end < leader.start {
        OutOfRangeAction::StartOver(leader.start)
    } else {
        OutOfRangeAction::Retry
    }
}

#[cfg(test)]
mod tests {
    use storage::epochs::LeaderEpochCache;
    use uuid::Uuid;

    use super::*;

    const BACKOFF_MAX: i64 = 50;

    #[test]
    fn a_request_names_only_partitions_that_have_changed() {
        check(
            "follow 0 3 @0    =
             follow 1 3 @7    =
             fetch 0          = session 0/0 fetch 0@0 1@7
             response 9       =
             position 1 @8    =
             fetch 0          = session 9/1 fetch 1@8
             response 9       =
             fetch 0          = session 9/2
             response 9       =
             leave 0          =
             fetch 0          = session 9/3 forget 0",
        );
    }

    #[test]
    fn the_first_request_of_a_session_names_all_partitions() {
        check(
            "follow 0 3 @0    =
             follow 1 3 @7    =
             fetch 0          = session 0/0 fetch 0@0 1@7
             response 9       =
             leave 1          =
             reset            =
             fetch 0          = session 9/0 fetch 0@0
             response 0       =
             fetch 0          = session 0/0 fetch 0@0",
        );
    }

    #[test]
    fn a_partition_that_waits_leaves_the_session_and_waits_longer_each_time() {
        check(
            "follow 0 3 @0    =
             follow 1 3 @0    =
             fetch 0          = session 0/0 fetch 0@0 1@0
             response 9       =
             back_off 0 100   = due 120
             fetch 100        = session 9/1 forget 0
             response 9       =
             fetch 119        = session 9/2
             response 9       =
             fetch 120        = session 9/3 fetch 0@0
             response 9       =
             back_off 0 120   = due 160
             fetch 160        = session 9/4 fetch 0@0
             response 9       =
             back_off 0 160   = due 210
             position 0 @1    =
             follow 0 4 @1    =
             fetch 160        = session 9/5 fetch 0@1",
        );
    }

    #[test]
    fn a_throttled_partition_continues_from_its_position() {
        check(
            "follow 0 3 @0    =
             fetch 0          = session 0/0 fetch 0@0
             response 9       =
             position 0 @7    =
             throttle 0 100   =
             fetch 99         = session 9/1 forget 0
             response 9       =
             fetch 100        = session 9/2 fetch 0@7",
        );
    }

    #[test]
    fn a_failed_partition_waits_for_a_new_leader_epoch() {
        check(
            "follow 0 3 @0    =
             fetch 0          = session 0/0 fetch 0@0
             response 9       =
             fail 0           =
             fetch 0          = session 9/1 forget 0
             response 9       =
             follow 0 3 @0    =
             fetch 99999      = session 9/2
             response 9       =
             follow 0 4 @0    =
             fetch 99999      = session 9/3 fetch 0@0",
        );
    }

    #[test]
    fn a_response_from_an_earlier_leader_epoch_does_not_count() {
        let mut session = FollowerSession::default();
        let key = key("0");
        session.follow(key, 3, at(5));
        assert_eq!(session.last_request(key), None, "no request was sent yet");
        session.next_request(0);
        assert_eq!(session.last_request(key).map(|request| request.leader_epoch), Some(3));
        session.follow(key, 4, at(5));
        assert_eq!(session.last_request(key), None);
        session.next_request(0);
        session.leave(key);
        assert_eq!(session.last_request(key), None);
    }

    /// Logs are written as `epoch@first offset ... end`.
    #[test]
    fn a_log_is_truncated_where_it_diverges_from_the_leaders() {
        // Each case has the leader's log, the follower's log, and the follower's log end offset after each response.
        for (leader, follower, ends) in [
            ("1@0 3@10 20", "1@0 15", vec![10]),
            ("1@0 3@20 20", "1@0 2@15 18", vec![15]),
            ("1@0 2@15 3@20 25", "1@0 2@15 30", vec![20]),
            // Each log has epochs that the other does not have, so one response is not enough.
            ("1@0 4@10 6@12 20", "1@0 2@8 3@11 5@13 16", vec![13, 8]),
            // The follower led without writing anything.
            ("1@0 3@10 12", "1@0 2@10 10", vec![10]),
            ("1@0 10", "1@0 10", vec![]),
        ] {
            let (leader, leader_end) = log(leader);
            let (mut own, mut end) = log(follower);
            let mut seen = Vec::new();
            loop {
                let last = own.latest().unwrap_or(-1);
                let (epoch, end_offset) = leader.end_of(last, leader_end).expect("a known epoch");
                if epoch == last && end <= end_offset {
                    break;
                }
                let diverging = EpochEnd { epoch, end_offset };
                let (epoch, end_offset) = own.end_of(epoch, end).unwrap_or((-1, -1));
                end = truncation_offset(diverging, EpochEnd { epoch, end_offset }).min(end);
                own.truncate_from_end(end);
                seen.push(end);
                assert!(seen.len() < 10, "{follower}: {seen:?}");
            }
            assert_eq!(seen, ends, "{follower}");
        }
    }

    #[test]
    fn a_log_without_epochs_is_truncated_at_the_leaders_end() {
        let leader = EpochEnd { epoch: 1, end_offset: 7 };
        let nothing = EpochEnd { epoch: -1, end_offset: -1 };
        assert_eq!(truncation_offset(leader, nothing), 7);
    }

    #[test]
    fn a_follower_leaves_an_offset_that_the_leader_does_not_have() {
        assert_eq!(out_of_range_action(10, 0..8), OutOfRangeAction::Truncate(8));
        assert_eq!(out_of_range_action(10, 11..20), OutOfRangeAction::StartOver(11));
        assert_eq!(out_of_range_action(10, 10..20), OutOfRangeAction::Retry);
        assert_eq!(out_of_range_action(10, 0..10), OutOfRangeAction::Retry);
    }

    /// Runs a script. Each line has a command and its expected result: the next request, or the time at which a partition is due.
    #[track_caller]
    fn check(script: &str) {
        let mut session = FollowerSession::default();
        for line in script.lines().map(str::trim) {
            let (command, want) = line.split_once('=').expect("command = expectation");
            let words: Vec<&str> = command.split_whitespace().collect();
            let number = |word: &str| word.parse().expect("a number");
            let mut got = String::new();
            match words[..] {
                ["follow", partition, epoch, position] => {
                    let epoch = epoch.parse().expect("an epoch");
                    session.follow(key(partition), epoch, at(number(&position[1..])));
                }
                ["leave", partition] => session.leave(key(partition)),
                ["fail", partition] => session.pause_until_new_epoch(key(partition)),
                ["back_off", partition, now] => {
                    session.back_off(key(partition), BACKOFF_MAX, number(now));
                    got = format!("due {}", session.next_due().expect("it waits"));
                }
                ["throttle", partition, until] => {
                    session.pause_until(key(partition), number(until));
                }
                ["position", partition, position] => {
                    session.update_position(key(partition), at(number(&position[1..])));
                }
                ["response", id] => session.on_response(id.parse().expect("a session")),
                ["reset"] => session.reset(),
                ["fetch", now] => got = show(&session.next_request(number(now))),
                _ => panic!("unknown command: {command}"),
            }
            assert_eq!(got, want.trim(), "after `{}`", command.trim());
        }
    }

    fn show(request: &SessionRequest) -> String {
        let mut text = format!("session {}/{}", request.session_id, request.session_epoch);
        for (at, key) in request.forgotten.iter().enumerate() {
            text += &format!("{}{}", if at == 0 { " forget " } else { " " }, key.1);
        }
        for (at, (key, partition)) in request.wanted.iter().enumerate() {
            let offset = partition.position.offset;
            text += &format!("{}{}@{offset}", if at == 0 { " fetch " } else { " " }, key.1);
        }
        text
    }

    fn key(partition: &str) -> PartitionKey {
        (Uuid::from_u128(9), partition.parse().expect("an index"))
    }

    fn at(offset: i64) -> FetchPosition {
        FetchPosition { offset, last_epoch: 0, log_start_offset: 0 }
    }

    fn log(text: &str) -> (LeaderEpochCache, i64) {
        let (epochs, end) = text.rsplit_once(' ').expect("epochs and an end");
        let entry = |word: &str| {
            let (epoch, start) = word.split_once('@').expect("epoch@offset");
            (epoch.parse().unwrap(), start.parse().unwrap())
        };
        let epochs = epochs.split(' ').map(entry).collect();
        (LeaderEpochCache::new(epochs), end.parse().expect("an offset"))
    }
}
