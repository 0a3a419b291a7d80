//! Regular expressions whose work within one record is bounded (pure).
//!
//! A match costs up to the pattern's size times the text's. `Regex` cannot be interrupted, so it is used only where that product is small.
//! For a larger product this module steps a lazy DFA: a known transition is free, and computing a new one costs the pattern's size.

use std::{
    cell::Cell,
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
};

use regex::bytes::{Regex, RegexBuilder};
use regex_automata::{
    Input,
    hybrid::dfa::{Cache, DFA},
    nfa::thompson,
    util::{pool::Pool, syntax},
};

/// The most bytes of a compiled regex.
const SIZE_MAX: usize = 1 << 20;

/// The states of the NFA that all patterns may visit in one record.
const STEPS_MAX: usize = 1 << 24;

#[derive(derive_more::Debug)]
#[debug("{regex:?}")]
pub(super) struct BoundedRegex {
    regex: Regex,
    dfa: DFA,
    caches: Pool<Cache, Box<dyn Fn() -> Cache + Send + Sync + UnwindSafe + RefUnwindSafe>>,
}

/// The steps that are left for one record.
pub(super) struct RegexBudget {
    steps: Cell<usize>,
    has_failed: Cell<bool>,
}

impl BoundedRegex {
    /// Compiles a pattern. The error is the reason why it is invalid, as a clause.
    pub(super) fn new(pattern: &str) -> Result<Box<Self>, String> {
        let reason = |err: &dyn fmt::Display| {
            // Only the error's last line has the reason. The lines before it draw the pattern.
            let message = err.to_string();
            let reason = message.lines().last().unwrap_or_default();
            reason.trim_start_matches("error: ").trim_end_matches('.').to_owned()
        };
        let regex = RegexBuilder::new(pattern).size_limit(SIZE_MAX).build();
        let regex = regex.map_err(|err| reason(&err))?;
        let dfa = DFA::builder()
            .configure(DFA::config().unicode_word_boundary(true).skip_cache_capacity_check(true))
            .syntax(syntax::Config::new().utf8(false))
            .thompson(thompson::Config::new().utf8(false))
            .build(pattern);
        let dfa = dfa.map_err(|err| reason(&err))?;
        let own = dfa.clone();
        let caches = Pool::new(Box::new(move || own.create_cache()) as Box<_>);
        Ok(Box::new(Self { regex, dfa, caches }))
    }

    /// Whether the text matches. If the budget does not suffice, it returns false and marks the budget as failed.
    pub(super) fn is_match(&self, text: &[u8], budget: &RegexBudget) -> bool {
        let cost = self.state_count().saturating_mul(text.len());
        // This path is charged the worst case, which rarely comes true, so it may use only half of the budget.
        if budget.spend(cost, STEPS_MAX / 2).is_some() {
            return self.regex.is_match(text);
        }
        let outcome = self.step_through(text, budget);
        let outcome = outcome.or_else(|| budget.spend(cost, 0).map(|()| self.regex.is_match(text)));
        budget.has_failed.set(budget.has_failed() || outcome.is_none());
        outcome.unwrap_or(false)
    }

    /// Runs the DFA over the text. Returns `None` if the budget ends, and at a word boundary beyond ASCII, which a DFA cannot decide.
    fn step_through(&self, text: &[u8], budget: &RegexBudget) -> Option<bool> {
        let dfa = &self.dfa;
        let cache = &mut *self.caches.get();
        let mut state = dfa.start_state_forward(cache, &Input::new(text)).ok()?;
        for &byte in text {
            if state.is_tagged() {
                break;
            }
            let known = Some(dfa.next_state_untagged(cache, state, byte));
            state = known.filter(|it| !it.is_unknown()).or_else(|| {
                budget.spend(self.state_count(), 0)?;
                dfa.next_state(cache, state, byte).ok()
            })?;
        }
        if !state.is_tagged() {
            state = dfa.next_eoi_state(cache, state).ok()?;
        }
        (!state.is_quit()).then(|| state.is_match())
    }

    fn state_count(&self) -> usize {
        self.dfa.get_nfa().states().len()
    }
}

impl RegexBudget {
    pub(super) fn new() -> Self {
        Self { steps: Cell::new(STEPS_MAX), has_failed: Cell::new(false) }
    }

    /// Whether a match was given up.
    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    /// Takes `cost` steps from the budget. Returns `None` and takes nothing if fewer than `reserve` steps would be left.
    fn spend(&self, cost: usize, reserve: usize) -> Option<()> {
        let left = self.steps.get().checked_sub(cost).filter(|left| reserve <= *left)?;
        self.steps.set(left);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::*;

    /// Whether it matches, and whether it was given up.
    fn outcome(pattern: &str, text: &[u8]) -> (bool, bool) {
        let budget = RegexBudget::new();
        (BoundedRegex::new(pattern).unwrap().is_match(text, &budget), budget.has_failed())
    }

    #[test]
    fn a_large_record_is_searched_to_its_end_unless_the_pattern_explodes() {
        let mut text: Vec<u8> =
            (0..900_000_u32).map(|at| b'a' + u8::from(at.count_ones() % 2 == 0)).collect();
        assert_eq!(outcome(r"order-\d+$", &text), (false, false));
        assert_eq!(outcome("a[ab]{12000}c", &text), (false, true));
        text.extend(b" order-4711");
        assert_eq!(outcome(r"\border-\d+$", &text), (true, false));
    }

    proptest! {
        #[test]
        fn stepping_agrees_with_the_library(pattern in r"(a|b|ä|\.|\^|\$|\\b|\*|\?|\||\(\?m\)){0,6}", text in "[ab ä\n]{0,8}") {
            if let Ok(pattern) = BoundedRegex::new(&pattern)
                && let Some(is_match) = pattern.step_through(text.as_bytes(), &RegexBudget::new())
            {
                assert_eq!(is_match, pattern.regex.is_match(text.as_bytes()));
            }
        }
    }
}
