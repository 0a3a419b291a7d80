//! The states of a group of the classic protocol.
//!
//! ```text
//!              a member joins                  all have joined, or time is up
//!      Empty ----------------> PreparingRebalance ----------------> CompletingRebalance
//!        ^                        |          ^                        |
//!        +--- no member is left --+          |                        | the leader's assignment is written
//!                                            |                        v
//!                                            +--- members change --- Stable
//! ```

use std::fmt;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// The group has no members. Its committed offsets are kept.
    Empty,
    /// Its members are called to join again.
    PreparingRebalance,
    /// A generation has begun, and its members wait for the leader's assignment.
    CompletingRebalance,
    /// Every member has an assignment.
    Stable,
}

/// A group that is not there, as tools are shown it. None of ours is ever in this state: with its group goes its
/// place in the map.
pub(super) const DEAD: &str = "Dead";

impl State {
    /// Returns the name, as Kafka's tools print it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
