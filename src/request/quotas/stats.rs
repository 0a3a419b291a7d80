//! Statistics of throttled clients, for the metrics (pure).

use std::{collections::HashMap, time::Duration};

use security::quotas::key::Key;

/// The most names that have statistics of their own; those that come later share one entry.
const NAMES_MAX: usize = 200;

/// The longest part of a name that is shown, in characters.
const NAME_MAX: usize = 100;

/// How long (ms) an entry outlives the last wait.
const KEPT_MS: i64 = 3_600_000;

/// The name of the shared entry.
const OTHERS: &str = "(others)";

/// A client that had to wait.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Waited {
    pub(crate) key: Key,
    /// Empty if the limit is not for users.
    pub(crate) user: String,
    /// Empty if the limit is not for client ids.
    pub(crate) client_id: String,
    pub(crate) times: u64,
    pub(crate) time: Duration,
    last: i64,
}

#[derive(Debug, Default)]
pub(super) struct Stats(HashMap<(Key, String, String), Waited>);

impl Stats {
    pub(super) fn add(
        &mut self,
        key: Key,
        user: Option<&str>,
        client_id: Option<&str>,
        time: Duration,
        now: i64,
    ) {
        let shown = |name: Option<&str>| name.unwrap_or("").chars().take(NAME_MAX).collect();
        let mut names: (Key, String, String) = (key, shown(user), shown(client_id));
        if NAMES_MAX <= self.0.len() && !self.0.contains_key(&names) {
            self.forget(now);
            if NAMES_MAX <= self.0.len() {
                names = (key, OTHERS.to_owned(), OTHERS.to_owned());
            }
        }
        let waited = self.0.entry(names).or_insert_with_key(|names| Waited {
            key,
            user: names.1.clone(),
            client_id: names.2.clone(),
            times: 0,
            time: Duration::ZERO,
            last: now,
        });
        waited.times += 1;
        waited.time += time;
        waited.last = now;
    }

    pub(super) fn all(&mut self, now: i64) -> Vec<Waited> {
        self.forget(now);
        let mut all: Vec<Waited> = self.0.values().cloned().collect();
        all.sort_unstable_by(|one, other| {
            let name = |it: &Waited| (it.key.name(), it.user.clone(), it.client_id.clone());
            name(one).cmp(&name(other))
        });
        all
    }

    fn forget(&mut self, now: i64) {
        self.0.retain(|_, waited| now - waited.last < KEPT_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_the_limit_share_one_entry() {
        let mut stats = Stats::default();
        let second = Duration::from_secs(1);
        let mut wait = |user: usize, now| {
            let user = format!("{user}");
            stats.add(Key::ProducerByteRate, Some(&user), None, second, now);
            stats.all(now)
        };
        for user in 0..NAMES_MAX + 5 {
            wait(user, 0);
        }
        let all = wait(7, 1);
        assert_eq!(all.len(), NAMES_MAX + 1);
        let of = |user: &str| all.iter().find(|it| it.user == user).map(|it| it.times);
        assert_eq!((of("7"), of(OTHERS)), (Some(2), Some(5)));
        let later = wait(999, KEPT_MS);
        let users: Vec<&str> = later.iter().map(|it| &*it.user).collect();
        assert_eq!(users, ["7", "999"]);
    }
}
