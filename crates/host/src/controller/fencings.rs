//! The brokers that this controller has fenced without their request, for metrics (pure).

use std::collections::BTreeMap;

use cluster::ClusterImage;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FencingCause {
    ProcessEnded,
    SessionExpired,
    /// The witnesses with these ids have found the broker silent.
    Witnessed(Vec<i32>),
}

#[derive(Debug, Clone, Default)]
pub struct FencingHistory {
    /// The number of fencings for each [`FencingCause::label`].
    pub counts: BTreeMap<&'static str, u64>,
    /// The last fencing of each broker, with its time in milliseconds since the epoch.
    pub last: BTreeMap<i32, (FencingCause, i64)>,
}

impl FencingCause {
    /// An example of each variant.
    pub const ALL: [FencingCause; 3] = [
        FencingCause::ProcessEnded,
        FencingCause::SessionExpired,
        FencingCause::Witnessed(Vec::new()),
    ];

    pub fn label(&self) -> &'static str {
        match self {
            FencingCause::ProcessEnded => "process_ended",
            FencingCause::SessionExpired => "session_expired",
            FencingCause::Witnessed(_) => "witnessed",
        }
    }

    pub fn witnesses(&self) -> &[i32] {
        match self {
            FencingCause::Witnessed(ids) => ids,
            FencingCause::ProcessEnded | FencingCause::SessionExpired => &[],
        }
    }
}

impl FencingHistory {
    /// Notes a fencing, and forgets the brokers that `image` no longer has.
    pub(super) fn note(&mut self, image: &ClusterImage, id: i32, cause: FencingCause, now: i64) {
        *self.counts.entry(cause.label()).or_default() += 1;
        self.last.insert(id, (cause, now));
        self.last.retain(|id, _| image.brokers.contains_key(id));
    }
}
