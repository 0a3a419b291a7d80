//! The bound on the work of one payload's check.

/// The steps that are left. A step takes a few nanoseconds: one rule, one member, one character of a match, or 16 bytes of a string.
#[derive(Debug)]
pub(super) struct Steps(pub(super) usize);

/// The error of a [`Steps`] that is used up.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StepsExhausted;

/// The result of work that is paid for in steps.
pub(super) type Metered<T> = Result<T, StepsExhausted>;

impl Steps {
    #[inline(always)]
    pub(super) fn spend(&mut self, count: usize) -> Metered<()> {
        self.0 = self.0.checked_sub(count).ok_or(StepsExhausted)?;
        Ok(())
    }

    /// Pays for reading, comparing or copying `text`.
    #[inline(always)]
    pub(super) fn spend_on(&mut self, text: &str) -> Metered<()> {
        self.spend(1 + text.len() / 16)
    }
}
