//! A throttle for log messages about refusals that show nowhere else (pure). It limits repeats and the number of distinct messages,
//! because a refused client retries ten times a second and may request anything.

use std::collections::BTreeSet;

/// The interval after which a message may be repeated, to remind an operator who has not fixed its cause.
const AGAIN_MS: i64 = 600_000;

/// The most distinct messages in one interval. A client that makes up names logs no more than one that uses a hundred.
const COUNT_MAX: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct LogThrottle {
    since_ms: i64,
    made: BTreeSet<String>,
}

impl LogThrottle {
    /// Whether to log this message. `now_ms` is from a monotonic clock.
    pub(crate) fn should_log(&mut self, message: &str, now_ms: i64) -> bool {
        if AGAIN_MS <= now_ms - self.since_ms {
            self.since_ms = now_ms;
            self.made.clear();
        }
        self.made.len() < COUNT_MAX && self.made.insert(message.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two topics that are requested in turn must not be logged each time.
    #[test]
    fn each_message_is_logged_once_in_ten_minutes() {
        let mut log_throttle = LogThrottle::default();
        for (message, now_ms, should_log) in [
            ("a", 0, true),
            ("b", 100, true),
            ("a", 200, false),
            ("b", 599_999, false),
            ("a", 600_000, true),
        ] {
            assert_eq!(
                log_throttle.should_log(message, now_ms),
                should_log,
                "{now_ms}"
            );
        }
    }

    #[test]
    fn a_client_that_makes_up_names_does_not_fill_the_log() {
        let mut log_throttle = LogThrottle::default();
        let made = (0..10_000).filter(|name| log_throttle.should_log(&name.to_string(), 0));
        assert_eq!(made.count(), COUNT_MAX);
    }
}
