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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, derive_more::Display)]
pub(super) enum ClassicState {
    /// The group has no members. Its committed offsets are kept.
    #[default]
    Empty,
    /// The group waits for its members to rejoin.
    PreparingRebalance,
    /// A generation has begun, and its members wait for the leader's assignment.
    CompletingRebalance,
    /// Every member has an assignment.
    Stable,
}

/// The state that DescribeGroups shows for a missing group. No group is ever in it, because a deleted group is removed from the map.
pub(super) const DEAD: &str = "Dead";

impl ClassicState {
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
