//! Released names that the product no longer uses. Only programs outside this workspace do.

use bytes::Bytes;

use crate::{
    active::Controller,
    decisions::{
        brokers::{self, Registration},
        leaders::{Election, Targets, TopicElectionResult},
        sessions::{Heartbeat, Sessions},
        witnesses::Evidence,
    },
    error::{Error, Refusal},
    metadata::{ActiveController, Location},
    quorum::{network::message::Malformed, voters::Voters},
};

impl Controller {
    #[deprecated = "use `admit_broker`"]
    pub async fn register_broker(
        &self,
        registration: Registration,
    ) -> Result<Result<i64, Refusal>, Error> {
        self.propose(move |ctx| {
            let known = ctx.image.brokers.get(&registration.broker_id);
            brokers::register(ctx, known.map(|it| it.epoch), &registration, None)
        })
        .await
    }

    #[deprecated = "use `admit_broker`"]
    pub async fn replace_broker(
        &self,
        replaced: Option<i64>,
        registration: Registration,
    ) -> Result<Result<i64, Refusal>, Error> {
        self.admit_broker(replaced, registration, None).await
    }

    #[deprecated = "use `run_elections`"]
    pub async fn elect_leaders(
        &self,
        election: Election,
        targets: Targets,
    ) -> Result<Vec<TopicElectionResult>, Error> {
        self.run_elections(election, targets, None).await
    }

    #[deprecated = "use `active_controller`"]
    pub fn way_to_active(&self) -> ActiveController {
        self.active_controller()
    }
}

impl ActiveController {
    #[deprecated = "use `location`"]
    pub async fn way(&self) -> Location {
        self.location().await
    }

    #[deprecated = "use `moved_from`"]
    pub async fn left(&self, way: &Location) {
        self.moved_from(way).await;
    }
}

impl Sessions {
    #[deprecated = "use `note_heartbeat`"]
    pub fn hear(&mut self, heartbeat: &Heartbeat, now: i64) {
        self.note_heartbeat(heartbeat, now);
    }

    #[deprecated = "use `is_disconnected`"]
    pub fn is_unheard(&self, id: i32, epoch: i64, now: i64) -> bool {
        self.is_disconnected(id, epoch, now)
    }
}

impl Evidence {
    #[deprecated = "use `note_heartbeat`"]
    pub fn hear(&mut self, id: i32, now: i64) {
        self.note_heartbeat(id, now);
    }
}

impl Voters {
    #[deprecated = "use `handle`"]
    pub async fn answer(&self, frame: Bytes) -> Result<Bytes, Malformed> {
        self.handle(frame).await
    }
}

pub(crate) mod active {
    pub use crate::active::MetadataFetchResult as Fetched;
}

pub(crate) mod decisions_leaders {
    pub use crate::decisions::leaders::TopicElectionResult as Elected;
}

pub(crate) mod decisions_scram {
    pub use crate::decisions::scram::AlterationResults as Altered;
}

pub(crate) mod decisions_topics {
    pub use crate::decisions::topics::{CreatedTopic as Created, DeletedTopic as Deleted};
}

pub(crate) mod decisions_witnesses {
    pub use crate::decisions::witnesses::WitnessReport as Report;
}

pub(crate) mod metadata {
    pub use crate::metadata::FollowedMetadata as Followed;
}

pub(crate) mod quorum_migration_revert {
    pub use crate::quorum::migration::revert::RevertOutcome as Reverted;
}

pub(crate) mod quorum_raft {
    pub use crate::quorum::raft::QuorumFailure as Failed;
}
