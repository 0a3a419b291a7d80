//! Statistics of throttled clients, for the metrics (pure).

use std::{collections::HashMap, time::Duration};

use security::quotas::key::QuotaKey;

/// The most clients that have statistics of their own. Further clients share one entry.
const NAMES_MAX: usize = 200;

/// The longest part of a name that is shown, in characters.
const NAME_MAX: usize = 100;

/// An entry is dropped this many milliseconds after its client was last throttled.
const RETENTION_MS: i64 = 3_600_000;

/// The name of the shared entry.
const OTHERS: &str = "(others)";

/// The statistics of one client that has been throttled.
#[derive(Debug, Clone, PartialEq)]
pub struct ThrottledClient {
    pub key: QuotaKey,
    /// The user, which is empty if the limit is not for users.
    pub user: String,
    /// The client id, which is empty if the limit is not for client ids.
    pub client_id: String,
    /// The number of times that the client was throttled.
    pub times: u64,
    /// The sum of its throttle times.
    pub time: Duration,
    last_throttled_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct ThrottleStats(HashMap<(QuotaKey, String, String), ThrottledClient>);

impl ThrottleStats {
    pub(super) fn add(
        &mut self,
        key: QuotaKey,
        user: Option<&str>,
        client_id: Option<&str>,
        time: Duration,
        now: i64,
    ) {
        let shown = |name: Option<&str>| name.unwrap_or("").chars().take(NAME_MAX).collect();
        let mut names: (QuotaKey, String, String) = (key, shown(user), shown(client_id));
        if NAMES_MAX <= self.0.len() && !self.0.contains_key(&names) {
            self.forget(now);
            if NAMES_MAX <= self.0.len() {
                names = (key, OTHERS.to_owned(), OTHERS.to_owned());
            }
        }
        let client = self.0.entry(names).or_insert_with_key(|names| ThrottledClient {
            key,
            user: names.1.clone(),
            client_id: names.2.clone(),
            times: 0,
            time: Duration::ZERO,
            last_throttled_ms: now,
        });
        client.times += 1;
        client.time += time;
        client.last_throttled_ms = now;
    }

    pub(super) fn all(&mut self, now: i64) -> Vec<ThrottledClient> {
        self.forget(now);
        let mut all: Vec<ThrottledClient> = self.0.values().cloned().collect();
        all.sort_unstable_by(|one, other| {
            let name =
                |it: &ThrottledClient| (it.key.name(), it.user.clone(), it.client_id.clone());
            name(one).cmp(&name(other))
        });
        all
    }

    fn forget(&mut self, now: i64) {
        self.0.retain(|_, client| now - client.last_throttled_ms < RETENTION_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_beyond_the_limit_share_one_entry() {
        let mut stats = ThrottleStats::default();
        let second = Duration::from_secs(1);
        let mut wait = |user: usize, now| {
            let user = format!("{user}");
            stats.add(QuotaKey::ProducerByteRate, Some(&user), None, second, now);
            stats.all(now)
        };
        for user in 0..NAMES_MAX + 5 {
            wait(user, 0);
        }
        let all = wait(7, 1);
        assert_eq!(all.len(), NAMES_MAX + 1);
        let of = |user: &str| all.iter().find(|it| it.user == user).map(|it| it.times);
        assert_eq!((of("7"), of(OTHERS)), (Some(2), Some(5)));
        let later = wait(999, RETENTION_MS);
        let users: Vec<&str> = later.iter().map(|it| &*it.user).collect();
        assert_eq!(users, ["7", "999"]);
    }
}
