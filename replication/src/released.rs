//! Released names that the product no longer uses. Only programs outside this workspace do.

pub use ::cluster;
use ::controller::decisions::isr::Member;
pub use network::{peer, stream};
use storage::producers::VerificationGuard;

use crate::{
    partition::{Error, Partition, leading::IsrProposal},
    partitions::Partitions,
    replica::{
        follower::{EpochEnd, Position, Wanted},
        leader::Leader,
    },
};

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod controller {
    pub use ::controller::{
        active::{Controller, ControllerConfig, Fetched, NewVoter, Quorum, VoterState},
        decisions::{Context as Scene, Decision, features::KRAFT_VERSION},
        metadata::{
            log::{History, TOPIC, TOPIC_ID},
            snapshot::{SnapshotId, write_beginning},
        },
        quorum::{
            existing_logs::check_logs_belong_to,
            formatted::{
                format_initial_controllers, format_standalone, formatted_voters,
                has_had_other_voters, initial_controllers,
            },
            opening::{Opening, opening},
            raft::Failed,
        },
    };

    pub mod acls {
        pub use controller::decisions::acls::{create, delete};
    }
    pub mod balance {
        pub use controller::decisions::preferred_leaders::{find_leaders, offline};
        use controller::decisions::{Context, Decision, preferred_leaders};

        pub fn prefer(scene: &Context<'_>) -> Decision<bool> {
            preferred_leaders::prefer(scene, &Default::default())
        }
    }
    pub mod brokers {
        pub use controller::decisions::brokers::{
            Registration, SupportedFeature, begin_controlled_shutdown, duplicate, fence,
            fence_witnessed, unfence, unregister,
        };
        use controller::{
            decisions::{Context, Decision, brokers},
            error::Refusal,
        };

        pub fn register(
            scene: &mut Context<'_>,
            registration: &Registration,
        ) -> Decision<Result<i64, Refusal>> {
            let known = scene.image.brokers.get(&registration.broker_id);
            brokers::register(scene, known.map(|it| it.epoch), registration, None)
        }

        pub fn replace(
            scene: &mut Context<'_>,
            replaced: Option<i64>,
            registration: &Registration,
        ) -> Decision<Result<i64, Refusal>> {
            brokers::register(scene, replaced, registration, None)
        }
    }
    pub mod config {
        pub use controller::decisions::configs::{
            ConfigRules, Operation, OperationKind, Replacement, alter, changed_list, replace,
        };
    }
    pub mod dice {
        pub use controller::decisions::rng::Rng as Dice;
    }
    pub mod directories {
        pub use controller::decisions::directories::{Assignment as Place, assign, cordon, fail};
    }
    pub mod features {
        pub use controller::decisions::features::{
            Direction, LATEST_METADATA_VERSION, Supported, Update, finalize, update,
        };
    }
    pub mod isr {
        pub use controller::decisions::isr::{
            IsrProposal as Wish, LeaderAndIsr as Granted, Member,
        };
        use controller::{
            decisions::{Context, Decision, isr},
            error::Refusal,
        };

        pub fn alter(
            scene: &Context<'_>,
            broker_id: i32,
            broker_epoch: i64,
            wishes: &[Wish],
        ) -> Decision<Result<Vec<Result<Granted, Refusal>>, Refusal>> {
            isr::alter(scene, broker_id, broker_epoch, wishes, &Default::default())
        }
    }
    pub mod leaders {
        pub use controller::decisions::leaders::{Elected, Election, Targets};
        use controller::decisions::{Context, Decision, leaders};

        pub fn elect(
            scene: &Context<'_>,
            election: Election,
            targets: &Targets,
        ) -> Decision<Vec<Elected>> {
            leaders::elect(scene, election, targets, None, &Default::default())
        }
    }
    pub mod placement {
        pub use controller::decisions::placement::propose;
    }
    pub mod producer_ids {
        pub use controller::decisions::producer_ids::{BLOCK_SIZE, Block, allocate};
    }
    pub mod quotas {
        pub use controller::decisions::quotas::{Alteration, Filter, Match, alter};
    }
    pub mod reassignments {
        pub use controller::decisions::reassignments::{Reassignment, alter};
    }
    pub mod scram {
        pub use controller::decisions::scram::{Altered, Change, NewCredential, credential_record};
    }
    pub mod sessions {
        pub use controller::decisions::sessions::{Heartbeat, Sessions, Step, Succession};
    }
    pub mod tokens {
        pub use controller::decisions::tokens::{
            Lifetimes, NewToken, has_expired, is_owner_or_renewer,
        };
    }
    pub mod topics {
        pub use controller::decisions::topics::{
            Created, Defaults, Deleted, MorePartitions, NewTopic, PARTITIONS_MAX, TopicRef, create,
            create_partitions, delete, why_invalid,
        };
    }
    pub mod witnesses {
        pub use controller::decisions::witnesses::{
            Evidence, FEATURE, LOOK_INTERVAL_MS, OVERDUE_MS, PROBE_INTERVAL_MS, Report, SILENCE_MS,
            Verdict, Wait, neighbours,
        };
        pub use protocol::extensions::tag::WITNESS_REPORTS as TAG;
    }
    pub mod voters {
        pub use controller::quorum::{
            network::{KEYS, message::Malformed},
            node::{Leader, Settings, Timeouts},
            voters::Voters,
        };
    }
    pub mod migration {
        pub use controller::quorum::migration::revert::{Reverted, revert};
    }
}

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod error {
    pub use controller::error::{Error, Reason, Refusal};
}

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod metadata {
    pub use controller::metadata::{
        ActiveController as Active, Address, Followed, Images, Location as Way, Monitor, Role,
        Setup, Status, Task, cluster_at, cluster_id, follow,
    };
}

pub(crate) mod answer {
    pub use crate::replica::answer::FetchError as Trouble;
}

pub(crate) mod leader {
    pub use crate::replica::leader::FollowerChanges as News;
}

pub(crate) mod leading {
    pub use crate::partition::leading::IsrProposal as InSyncWish;
}

pub(crate) mod readers {
    pub use crate::partition::readers::Changes as News;
}

impl Partition {
    #[deprecated = "use `verification_guard`"]
    pub fn standing(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.verification_guard(producer_id, epoch, bumps, now)
    }

    #[deprecated = "use `proposed_isr`"]
    pub fn in_sync_wish(&self) -> Option<IsrProposal> {
        self.proposed_isr()
    }

    #[deprecated = "use `accept_isr`"]
    pub fn wish_granted(&self, wish: &IsrProposal, partition_epoch: i32, isr: Vec<i32>, now: i64) {
        self.accept_isr(wish, partition_epoch, isr, now);
    }

    #[deprecated = "use `reject_isr`"]
    pub fn wish_refused(&self, wish: &IsrProposal) {
        self.reject_isr(wish);
    }

    #[deprecated = "use `truncate_to`"]
    pub fn truncate_diverged(
        &self,
        asked: &Wanted,
        leader: EpochEnd,
        now: i64,
    ) -> Result<Position, Error> {
        self.truncate_to(asked, self.truncation_offset(leader), now)
    }
}

impl Partitions {
    #[deprecated = "use `remove_expired_in`"]
    pub fn remove_doomed(&self, now: i64) {
        for directory in self.directories() {
            self.remove_expired_in(directory, now);
        }
    }
}

impl Leader {
    #[deprecated = "use `proposed_isr`"]
    pub fn wish(&self) -> Option<Vec<Member>> {
        self.proposed_isr()
    }
}
