//! The paths under which this crate has released items that are now in other crates, or have other names.
//!
//! Only programs outside this workspace use them.

pub use ::cluster;
pub use network::{peer, stream};

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod controller {
    pub use ::controller::{
        active::{Controller, ControllerConfig, Fetched, NewVoter, Quorum, VoterState},
        decisions::{Decision, Scene, voters::KRAFT_VERSION},
        metadata::{
            checkpoint::{SnapshotId, write_beginning},
            log::{History, TOPIC, TOPIC_ID},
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
        pub use controller::decisions::preferred_leaders::{find_leaders, offline, prefer};
    }
    pub mod brokers {
        pub use controller::decisions::brokers::{
            Registration, SupportedFeature, begin_controlled_shutdown, duplicate, fence,
            fence_witnessed, register, replace, unfence, unregister,
        };
    }
    pub mod config {
        pub use controller::decisions::configs::{
            ConfigRules, Operation, OperationKind, Replacement, alter, changed_list, replace,
        };
    }
    pub mod dice {
        pub use controller::decisions::rng::Dice;
    }
    pub mod directories {
        pub use controller::decisions::directories::{Place, assign, cordon, fail};
    }
    pub mod features {
        pub use controller::decisions::features::{
            Direction, LATEST_METADATA_VERSION, Supported, Update, finalize, update,
        };
    }
    pub mod isr {
        pub use controller::decisions::isr::{Granted, Member, Wish, alter};
    }
    pub mod leaders {
        pub use controller::decisions::leaders::{Elected, Election, Targets, elect};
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
            TAG, Verdict, Wait, neighbours,
        };
    }
    pub mod voters {
        pub use controller::quorum::voters::{KEYS, Leader, Malformed, Settings, Timeouts, Voters};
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
        Active, Address, Followed, Images, Monitor, Role, Setup, Status, Task, Way, cluster_at,
        cluster_id, follow,
    };
}
