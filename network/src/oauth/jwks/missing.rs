//! Which unknown keys are worth asking their issuer for. (pure)

use std::collections::VecDeque;

/// A key that was asked for in vain is not asked for again for so long, as in Kafka.
const AGAIN_AFTER_MS: i64 = 60_000;

/// So many keys are remembered, as in Kafka. Whoever sends more is slowed down by the time between two readings.
const REMEMBERED_MAX: usize = 16;

/// Longer names are made up.
const ID_MAX: usize = 1000;

/// Keys that were asked for, with the time. The oldest come first.
#[derive(Debug, Default)]
pub(super) struct Missing(VecDeque<(String, i64)>);

impl Missing {
    /// Also notes that the issuer is asked now.
    pub(super) fn should_refresh(&mut self, id: &str, now_ms: i64) -> bool {
        self.0
            .retain(|(_, asked)| now_ms < asked.saturating_add(AGAIN_AFTER_MS));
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
    fn a_key_is_asked_for_once_a_minute() {
        let mut missing = Missing::default();
        assert!(missing.should_refresh("a", 0));
        assert!(!missing.should_refresh("a", 59_999));
        assert!(missing.should_refresh("b", 59_999));
        assert!(missing.should_refresh("a", 60_000));
        assert!(!missing.should_refresh("b", 60_000));
    }

    #[test]
    fn made_up_keys_take_no_memory() {
        let mut missing = Missing::default();
        assert!(!missing.should_refresh(&"x".repeat(1001), 0));
        for id in 0..100 {
            assert!(missing.should_refresh(&id.to_string(), 0));
        }
        assert_eq!(missing.0.len(), REMEMBERED_MAX);
    }
}
