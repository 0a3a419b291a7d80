//! A throttle for log messages about refusals that show nowhere else. It limits repeats and the number of distinct messages,
//! because a refused client retries ten times a second and may request anything.

use std::collections::BTreeSet;

use network::clock;
use parking_lot::Mutex;

/// The interval after which a message may be repeated, to remind an operator who has not fixed its cause.
const AGAIN_MS: i64 = 600_000;

/// The most distinct messages in one interval. A client that makes up names logs no more than one that uses a hundred.
const COUNT_MAX: usize = 100;

#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<ThrottleInterval>);

#[derive(Debug, Default)]
struct ThrottleInterval {
    since_ms: i64,
    logged: BTreeSet<String>,
}

impl LogThrottle {
    /// Returns true for each distinct message at most once in ten minutes.
    pub fn should_log(&self, message: &str) -> bool {
        self.should_log_at(message, clock::steady_now())
    }

    fn should_log_at(&self, message: &str, now_ms: i64) -> bool {
        let ThrottleInterval { since_ms, logged } = &mut *self.0.lock();
        if AGAIN_MS <= now_ms - *since_ms {
            *since_ms = now_ms;
            logged.clear();
        }
        logged.len() < COUNT_MAX && logged.insert(message.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two topics that are requested in turn must not be logged each time.
    #[test]
    fn each_message_is_logged_once_in_ten_minutes() {
        let throttle = LogThrottle::default();
        for (message, now_ms, should_log) in [
            ("a", 0, true),
            ("b", 100, true),
            ("a", 200, false),
            ("b", 599_999, false),
            ("a", 600_000, true),
        ] {
            assert_eq!(throttle.should_log_at(message, now_ms), should_log, "{now_ms}");
        }
    }

    #[test]
    fn a_client_that_makes_up_names_does_not_fill_the_log() {
        let throttle = LogThrottle::default();
        let made = (0..10_000).filter(|name| throttle.should_log_at(&name.to_string(), 0));
        assert_eq!(made.count(), COUNT_MAX);
    }
}
