//! The calls that operate mirrors.

mod description;
mod progress;
mod rounds;
mod source;

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::{description::*, progress::*, rounds::*, source::*};
use crate::{Client, Error, own_call::OwnCall, own_calls};

/// The client waits this long after a call's timeout, so that the broker can still report what it has waited for.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

own_calls! {
    /// Stores or replaces a mirror's connection to its source.
    pub struct CreateMirror { pub mirror: String, pub connection: BTreeMap<String, String> } -> CreatedMirror;

    /// Starts to copy topics. Here and in the calls below, `topics` and `exclude` are regular expressions for whole names.
    pub struct StartMirror {
        pub mirror: String,
        pub topics: String,
        pub exclude: Option<String>,
        /// Whether each matching topic that exists here becomes a copy. Otherwise a topic does so only if `topics` has its exact name.
        #[serde(default)]
        pub takes_over: bool,
    } -> StartedTopics;

    /// Changes nothing, and returns once a stop would neither lose nor repeat anything. The stop is a separate call, so that an operator
    /// who interrupts the wait causes no failover later.
    pub struct DrainMirror { pub mirror: String, pub topics: String } -> ();

    /// Stops the copying, and describes these topics once they take writes, or when the time is up. The call can be repeated.
    pub struct StopMirror { pub mirror: String, pub topics: String } -> MirrorDescription;

    pub struct DeleteMirror { pub mirror: String } -> ();

    pub struct DescribeMirror { pub mirror: String } -> MirrorDescription;

    pub struct ListMirrors {} -> Vec<MirrorSummary>;

    /// Returns the source's id for each of these topics that is being copied, by their ids. A cluster that is about to copy them sends the
    /// call, so it needs only DESCRIBE on the topics.
    pub struct DescribeMirrorOrigins { pub topic_ids: Vec<Uuid> } -> BTreeMap<Uuid, Uuid>;

    /// Returns the time of the stop in ms for each of these topics that is a stopped copy, by the id of its source. That source sends the
    /// call at a failback, so it needs only DESCRIBE on the topics.
    pub struct DescribeMirrorStops { pub topic_ids: Vec<Uuid> } -> BTreeMap<Uuid, i64>;
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedMirror {
    pub was_replaced: bool,
    /// Sentences that the operator must read.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartedTopics {
    /// The source's topics that get a new copy.
    pub new: Vec<String>,
    /// The topics of this cluster that go on from their ends.
    pub resumed: Vec<String>,
    /// Sentences that the operator must read.
    pub warnings: Vec<String>,
}

impl Client {
    /// Sends a call to any broker, which may take `default.api.timeout.ms` for it.
    pub async fn call_mirrors<C: OwnCall>(&mut self, call: &C) -> Result<C::Response, Error> {
        self.call_within(call, self.settings.api_timeout, GRACE_PERIOD).await
    }
}
