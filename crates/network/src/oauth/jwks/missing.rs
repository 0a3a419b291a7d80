//! The unknown keys that have triggered a refresh recently (pure).

use std::collections::VecDeque;

/// A key that a refresh did not find triggers no other refresh for this long, as in Kafka.
const AGAIN_AFTER_MS: i64 = 60_000;

/// This many keys are remembered, as in Kafka. A client that sends more is limited by the time between two refreshes.
const REMEMBERED_MAX: usize = 16;

/// The longest key id that triggers a refresh. No issuer uses longer ones.
const ID_MAX: usize = 1000;

/// Keys that triggered a refresh, with the time. The oldest come first.
#[derive(Debug, Default)]
pub(super) struct MissingKeys(VecDeque<(String, i64)>);

impl MissingKeys {
    /// Whether the unknown key `id` should trigger a refresh. If so, the refresh is recorded.
    pub(super) fn should_refresh(&mut self, id: &str, now_ms: i64) -> bool {
        self.0.retain(|(_, refreshed_ms)| now_ms < refreshed_ms.saturating_add(AGAIN_AFTER_MS));
        if ID_MAX < id.len() || self.0.iter().any(|(known, _)| known == id) {
            return false;
        }
        if self.0.len() == REMEMBERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back((id.to_owned(), now_ms));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_triggers_a_refresh_once_a_minute() {
        let mut missing = MissingKeys::default();
        assert!(missing.should_refresh("a", 0));
        assert!(!missing.should_refresh("a", 59_999));
        assert!(missing.should_refresh("b", 59_999));
        assert!(missing.should_refresh("a", 60_000));
        assert!(!missing.should_refresh("b", 60_000));
    }

    #[test]
    fn made_up_keys_take_no_memory() {
        let mut missing = MissingKeys::default();
        assert!(!missing.should_refresh(&"x".repeat(1001), 0));
        for id in 0..100 {
            assert!(missing.should_refresh(&id.to_string(), 0));
        }
        assert_eq!(missing.0.len(), REMEMBERED_MAX);
    }
}
