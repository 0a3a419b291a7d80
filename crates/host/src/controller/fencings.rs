//! The brokers that this controller has fenced without their request, for metrics (pure).

use std::collections::BTreeMap;

use cluster::ClusterImage;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    ProcessEnded,
    SessionExpired,
    /// The witnesses with these ids have found the broker silent.
    Witnessed(Vec<i32>),
}

#[derive(Debug, Clone, Default)]
pub struct Fencings {
    /// The number of fencings for each [`Cause::label`].
    pub counts: BTreeMap<&'static str, u64>,
    /// The last fencing of each broker, with its time in milliseconds since the epoch.
    pub last: BTreeMap<i32, (Cause, i64)>,
}

impl Cause {
    /// An example of each variant.
    pub const ALL: [Cause; 3] =
        [Cause::ProcessEnded, Cause::SessionExpired, Cause::Witnessed(Vec::new())];

    pub fn label(&self) -> &'static str {
        match self {
            Cause::ProcessEnded => "process_ended",
            Cause::SessionExpired => "session_expired",
            Cause::Witnessed(_) => "witnessed",
        }
    }

    pub fn witnesses(&self) -> &[i32] {
        match self {
            Cause::Witnessed(ids) => ids,
            Cause::ProcessEnded | Cause::SessionExpired => &[],
        }
    }
}

impl Fencings {
    /// Notes a fencing, and forgets the brokers that `image` no longer has.
    pub(super) fn note(&mut self, image: &ClusterImage, id: i32, cause: Cause, now: i64) {
        *self.counts.entry(cause.label()).or_default() += 1;
        self.last.insert(id, (cause, now));
        self.last.retain(|id, _| image.brokers.contains_key(id));
    }
}
