//! What a follower asks a leading broker for, and where it truncates its logs. Pure.
//!
//! [`Source`] is all that is fetched from one broker over one connection. It remembers where each log ends, which partitions
//! may be fetched now, and what the leader's fetch session knows. A request names only partitions that have changed since the
//! request before. A partition that must wait leaves the session, because the leader would repeat its error at once.
//!
//! ```text
//!            follow              the leader refuses
//!  (unknown) ------> Fetching -----------------------> Waiting -- after the backoff --> Fetching
//!                             -- fenced, disk error -> Failed -- new leader epoch ----> Fetching
//! ```
//!
//! Leader epochs say where a log is truncated (KIP-101, KIP-279, KIP-595): [`truncation_offset`], [`recover`].

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

/// A topic's id and a partition's index.
pub type Key = (Uuid, i32);

/// The first wait after an error (ms). Each further error in a row doubles it, up to `replica.fetch.backoff.ms`.
const BACKOFF_MIN_MS: i64 = 20;

/// The longest wait (ms) after each of the first [`QUICK_RETRIES`] refusals in a row, which span five seconds.
///
/// After an election the brokers learn of the new leader one after the other. It refuses followers until it has learnt of it too,
/// and writes with `acks=all` then wait for their next Fetch.
const QUICK_BACKOFF_MS: i64 = 80;
const QUICK_RETRIES: u32 = 64;

/// What a follower tells the leader about its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// The end of the log, which is the offset that is fetched next.
    pub offset: i64,
    /// The last leader epoch in the log; -1 if there is none.
    pub last_epoch: i32,
    pub log_start_offset: i64,
}

/// A leader epoch and the offset at which it ends in a log. Both are -1 if the log does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    pub end_offset: i64,
}

/// What a request says of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    pub leader_epoch: i32,
    pub position: Position,
}

/// The next Fetch of the session.
#[derive(Debug, PartialEq, Eq)]
pub struct Ask {
    pub session_id: i32,
    pub session_epoch: i32,
    pub wanted: Vec<(Key, Wanted)>,
    pub forgotten: Vec<Key>,
}

/// The partitions that are fetched from one broker over one connection.
#[derive(Debug, Default)]
pub struct Source {
    partitions: BTreeMap<Key, Followed>,
    /// Partitions that have changed since the session's last request.
    news: BTreeSet<Key>,
    /// Partitions that the session still has and must forget.
    forgotten: BTreeSet<Key>,
    /// Partitions that wait, sorted by the end of their wait (ms).
    waiting: BTreeSet<(i64, Key)>,
    failed: BTreeSet<Key>,
    session_id: i32,
    /// 0 if the next request begins a session. That request names the last session, so that the leader can close it.
    session_epoch: i32,
}

#[derive(Debug)]
struct Followed {
    wanted: Wanted,
    state: State,
    /// The leader's session has this partition.
    in_session: bool,
    /// Errors in a row.
    errors: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Fetching,
    /// Not to be fetched before this time (ms).
    Waiting(i64),
    /// Not to be fetched before there is a new leader epoch.
    Failed,
}

impl Source {
    /// Fetches the partition from now on. Does nothing if this leader epoch is known already.
    pub fn follow(&mut self, key: Key, leader_epoch: i32, position: Position) {
        let known = self.partitions.get(&key);
        if known.is_some_and(|known| leader_epoch <= known.wanted.leader_epoch) {
            return;
        }
        let in_session = known.is_some_and(|known| known.in_session);
        self.stop_waiting(key);
        self.forgotten.remove(&key);
        self.news.insert(key);
        self.partitions.insert(
            key,
            Followed {
                wanted: Wanted { leader_epoch, position },
                state: State::Fetching,
                in_session,
                errors: 0,
            },
        );
    }

    /// Stops fetching the partition.
    pub fn leave(&mut self, key: Key) {
        self.stop_waiting(key);
        self.news.remove(&key);
        if self.partitions.remove(&key).is_some_and(|it| it.in_session) {
            self.forgotten.insert(key);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.partitions.keys().copied()
    }

    /// Is there a partition that may be fetched now?
    pub fn is_fetching(&self) -> bool {
        self.waiting.len() + self.failed.len() < self.partitions.len()
    }

    /// When the next waiting partition may be fetched again (ms).
    pub fn next_due(&self) -> Option<i64> {
        self.waiting.first().map(|(until, _)| *until)
    }

    /// Fetches partitions again when their wait is over.
    pub fn wake(&mut self, now: i64) {
        while let Some((until, key)) = self.waiting.first().copied()
            && until <= now
        {
            self.waiting.pop_first();
            if let Some(followed) = self.partitions.get_mut(&key) {
                followed.state = State::Fetching;
                self.news.insert(key);
            }
        }
    }

    /// The session's next request. [`Source::answered`] or [`Source::lost`] must follow.
    pub fn ask(&mut self, now: i64) -> Ask {
        self.wake(now);
        if self.session_epoch == 0 {
            self.forgotten.clear();
            for (key, followed) in &mut self.partitions {
                followed.in_session = false;
                if followed.state == State::Fetching {
                    self.news.insert(*key);
                }
            }
        }
        let mut wanted = Vec::with_capacity(self.news.len());
        for key in std::mem::take(&mut self.news) {
            if let Some(followed) = self.partitions.get_mut(&key) {
                followed.in_session = true;
                // The leader adds partitions before it forgets others.
                self.forgotten.remove(&key);
                wanted.push((key, followed.wanted));
            }
        }
        Ask {
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            wanted,
            forgotten: std::mem::take(&mut self.forgotten).into_iter().collect(),
        }
    }

    /// The leader has answered the request. `session_id` is 0 if it keeps no session.
    pub fn answered(&mut self, session_id: i32) {
        self.session_epoch = match self.session_epoch {
            _ if session_id == 0 => 0,
            i32::MAX => 1,
            epoch => epoch + 1,
        };
        self.session_id = session_id;
    }

    /// The leader has no such session, or may not have received the last request. The next request names all partitions.
    pub fn lost(&mut self) {
        self.session_epoch = 0;
    }

    /// Partitions that have changed since the session's last request.
    pub fn changed(&self) -> Vec<(Key, Wanted)> {
        let changed = self.news.iter();
        changed.filter_map(|key| Some((*key, self.partitions.get(key)?.wanted))).collect()
    }

    /// Is the partition still to be fetched from this position?
    pub fn wants(&self, key: Key, wanted: Wanted) -> bool {
        let followed = self.partitions.get(&key);
        followed.is_some_and(|it| it.state == State::Fetching && it.wanted == wanted)
    }

    /// What the session's last request said of the partition. `None` if an answer does not count any more, because the
    /// partition has another leader epoch or is not fetched now.
    pub fn asked(&self, key: Key) -> Option<Wanted> {
        let followed = self.partitions.get(&key)?;
        let counts = followed.state == State::Fetching && !self.news.contains(&key);
        counts.then_some(followed.wanted)
    }

    /// The partition's answer was applied, and this is the new position.
    pub fn moved(&mut self, key: Key, position: Position) {
        let Some(followed) = self.partitions.get_mut(&key) else {
            return;
        };
        followed.errors = 0;
        if followed.wanted.position != position {
            followed.wanted.position = position;
            if followed.state == State::Fetching {
                self.news.insert(key);
            }
        }
    }

    /// Makes the partition wait after an error, for at most `max_ms`. Returns the number of errors in a row.
    pub fn back_off(&mut self, key: Key, max_ms: i64, now: i64) -> u32 {
        let Some(followed) = self.partitions.get_mut(&key) else {
            return 0;
        };
        // More than 16 doublings would only overflow.
        let wait = (BACKOFF_MIN_MS << followed.errors.min(16)).min(max_ms);
        followed.errors = followed.errors.saturating_add(1);
        let errors = followed.errors;
        self.pause(key, State::Waiting(now.saturating_add(wait)));
        errors
    }

    /// Like [`Self::back_off`], after a refusal by a leader that may be ready at any moment.
    pub(super) fn back_off_refused(&mut self, key: Key, max_ms: i64, now: i64) -> u32 {
        let errors = self.partitions.get(&key).map_or(0, |it| it.errors);
        if errors < QUICK_RETRIES {
            self.back_off(key, max_ms.min(QUICK_BACKOFF_MS), now)
        } else {
            self.back_off(key, max_ms, now)
        }
    }

    /// The partition has exceeded its quota, and is not fetched before `until`.
    pub fn throttle(&mut self, key: Key, until: i64) {
        self.pause(key, State::Waiting(until));
    }

    /// The partition is not fetched before it has a new leader epoch.
    pub fn fail(&mut self, key: Key) {
        self.pause(key, State::Failed);
    }

    fn pause(&mut self, key: Key, state: State) {
        self.stop_waiting(key);
        self.news.remove(&key);
        let Some(followed) = self.partitions.get_mut(&key) else {
            return;
        };
        followed.state = state;
        if state == State::Failed {
            self.failed.insert(key);
        }
        if std::mem::take(&mut followed.in_session) {
            self.forgotten.insert(key);
        }
        if let State::Waiting(until) = state {
            self.waiting.insert((until, key));
        }
    }

    fn stop_waiting(&mut self, key: Key) {
        self.failed.remove(&key);
        if let Some(followed) = self.partitions.get(&key)
            && let State::Waiting(until) = followed.state
        {
            self.waiting.remove(&(until, key));
        }
    }
}

/// Where to truncate a log that has diverged from the leader's. `leader` is the leader's answer: an epoch that is not newer
/// than the follower's last one, and its end. `own` is the same epoch in the follower's log, or the next older one.
///
/// If `own` is an older epoch, the follower fetches again from its end. The leader may then answer with another epoch.
pub fn truncation_offset(leader: EpochEnd, own: EpochEnd) -> i64 {
    if own.epoch == leader.epoch {
        own.end_offset.min(leader.end_offset)
    } else if own.epoch < 0 {
        leader.end_offset
    } else {
        own.end_offset
    }
}

/// What to do if the leader's log does not have the offset that was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// The leader's log ends before this one.
    Truncate(i64),
    /// The leader's log begins after the end of this one. All records here are deleted.
    StartOver(i64),
    /// The leader has the offset by now.
    Retry,
}

/// `end` is the end of this log, `leader` the range of the leader's.
pub fn recover(end: i64, leader: std::ops::Range<i64>) -> Recovery {
    if leader.end < end {
        Recovery::Truncate(leader.end)
    } else if end < leader.start {
        Recovery::StartOver(leader.start)
    } else {
        Recovery::Retry
    }
}

#[cfg(test)]
mod tests {
    use storage::epochs::Epochs;

    use super::*;

    const BACKOFF_MAX: i64 = 50;

    #[test]
    fn a_request_names_only_partitions_that_have_changed() {
        check(
            "follow 0 3 @0    =
             follow 1 3 @7    =
             ask 0            = session 0/0 fetch 0@0 1@7
             answered 9       =
             moved 1 @8       =
             ask 0            = session 9/1 fetch 1@8
             answered 9       =
             ask 0            = session 9/2
             answered 9       =
             leave 0          =
             ask 0            = session 9/3 forget 0",
        );
    }

    #[test]
    fn the_first_request_of_a_session_names_all_partitions() {
        check(
            "follow 0 3 @0    =
             follow 1 3 @7    =
             ask 0            = session 0/0 fetch 0@0 1@7
             answered 9       =
             leave 1          =
             lost             =
             ask 0            = session 9/0 fetch 0@0
             answered 0       =
             ask 0            = session 0/0 fetch 0@0",
        );
    }

    #[test]
    fn a_partition_that_waits_leaves_the_session_and_waits_longer_each_time() {
        check(
            "follow 0 3 @0    =
             follow 1 3 @0    =
             ask 0            = session 0/0 fetch 0@0 1@0
             answered 9       =
             back_off 0 100   = due 120
             ask 100          = session 9/1 forget 0
             answered 9       =
             ask 119          = session 9/2
             answered 9       =
             ask 120          = session 9/3 fetch 0@0
             answered 9       =
             back_off 0 120   = due 160
             ask 160          = session 9/4 fetch 0@0
             answered 9       =
             back_off 0 160   = due 210
             moved 0 @1       =
             follow 0 4 @1    =
             ask 160          = session 9/5 fetch 0@1",
        );
    }

    #[test]
    fn a_throttled_partition_continues_from_its_position() {
        check(
            "follow 0 3 @0    =
             ask 0            = session 0/0 fetch 0@0
             answered 9       =
             moved 0 @7       =
             throttle 0 100   =
             ask 99           = session 9/1 forget 0
             answered 9       =
             ask 100          = session 9/2 fetch 0@7",
        );
    }

    #[test]
    fn a_failed_partition_waits_for_a_new_leader_epoch() {
        check(
            "follow 0 3 @0    =
             ask 0            = session 0/0 fetch 0@0
             answered 9       =
             fail 0           =
             ask 0            = session 9/1 forget 0
             answered 9       =
             follow 0 3 @0    =
             ask 99999        = session 9/2
             answered 9       =
             follow 0 4 @0    =
             ask 99999        = session 9/3 fetch 0@0",
        );
    }

    #[test]
    fn an_answer_from_an_earlier_leader_epoch_does_not_count() {
        let mut source = Source::default();
        let key = key("0");
        source.follow(key, 3, at(5));
        assert_eq!(source.asked(key), None, "nothing was asked yet");
        source.ask(0);
        assert_eq!(source.asked(key).map(|asked| asked.leader_epoch), Some(3));
        source.follow(key, 4, at(5));
        assert_eq!(source.asked(key), None);
        source.ask(0);
        source.leave(key);
        assert_eq!(source.asked(key), None);
    }

    /// Logs are written as `epoch@first offset ... end`.
    #[test]
    fn a_log_is_truncated_where_it_diverges_from_the_leaders() {
        // (the leader's log, the follower's, where the follower's ends after each answer)
        for (leader, follower, ends) in [
            ("1@0 3@10 20", "1@0 15", vec![10]),
            ("1@0 3@20 20", "1@0 2@15 18", vec![15]),
            ("1@0 2@15 3@20 25", "1@0 2@15 30", vec![20]),
            // Each log has epochs that the other does not have, so one answer is not enough.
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
                let said = EpochEnd { epoch, end_offset };
                let (epoch, end_offset) = own.end_of(epoch, end).unwrap_or((-1, -1));
                end = truncation_offset(said, EpochEnd { epoch, end_offset }).min(end);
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
        assert_eq!(recover(10, 0..8), Recovery::Truncate(8));
        assert_eq!(recover(10, 11..20), Recovery::StartOver(11));
        assert_eq!(recover(10, 10..20), Recovery::Retry);
        assert_eq!(recover(10, 0..10), Recovery::Retry);
    }

    /// Runs a script. Each line is a command, and what it returns: the next request, or when a partition is due.
    #[track_caller]
    fn check(script: &str) {
        let mut source = Source::default();
        for line in script.lines().map(str::trim) {
            let (command, want) = line.split_once('=').expect("command = expectation");
            let words: Vec<&str> = command.split_whitespace().collect();
            let number = |word: &str| word.parse().expect("a number");
            let mut got = String::new();
            match words[..] {
                ["follow", partition, epoch, position] => {
                    let epoch = epoch.parse().expect("an epoch");
                    source.follow(key(partition), epoch, at(number(&position[1..])));
                }
                ["leave", partition] => source.leave(key(partition)),
                ["fail", partition] => source.fail(key(partition)),
                ["back_off", partition, now] => {
                    source.back_off(key(partition), BACKOFF_MAX, number(now));
                    got = format!("due {}", source.next_due().expect("it waits"));
                }
                ["throttle", partition, until] => source.throttle(key(partition), number(until)),
                ["moved", partition, position] => {
                    source.moved(key(partition), at(number(&position[1..])));
                }
                ["answered", session] => source.answered(session.parse().expect("a session")),
                ["lost"] => source.lost(),
                ["ask", now] => got = show(&source.ask(number(now))),
                _ => panic!("unknown command: {command}"),
            }
            assert_eq!(got, want.trim(), "after `{}`", command.trim());
        }
    }

    fn show(ask: &Ask) -> String {
        let mut text = format!("session {}/{}", ask.session_id, ask.session_epoch);
        for (at, key) in ask.forgotten.iter().enumerate() {
            text += &format!("{}{}", if at == 0 { " forget " } else { " " }, key.1);
        }
        for (at, (key, wanted)) in ask.wanted.iter().enumerate() {
            let offset = wanted.position.offset;
            text += &format!("{}{}@{offset}", if at == 0 { " fetch " } else { " " }, key.1);
        }
        text
    }

    fn key(partition: &str) -> Key {
        (Uuid::from_u128(9), partition.parse().expect("an index"))
    }

    fn at(offset: i64) -> Position {
        Position { offset, last_epoch: 0, log_start_offset: 0 }
    }

    fn log(text: &str) -> (Epochs, i64) {
        let (epochs, end) = text.rsplit_once(' ').expect("epochs and an end");
        let entry = |word: &str| {
            let (epoch, start) = word.split_once('@').expect("epoch@offset");
            (epoch.parse().unwrap(), start.parse().unwrap())
        };
        let epochs = epochs.split(' ').map(entry).collect();
        (Epochs::new(epochs), end.parse().expect("an offset"))
    }
}
