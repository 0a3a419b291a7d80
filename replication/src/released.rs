//! Released names that the product no longer uses. Only programs outside this workspace do.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

pub use ::cluster;
use ::cluster::ClusterImage;
use ::controller::decisions::{directories::Assignment, isr::Member};
use arc_swap::Guard;
pub use network::{peer, stream};
use storage::{directory::Directory, error::Error as StorageError, producers::VerificationGuard};

use crate::{
    partition::{
        AppendedBatch, Error, FetchIsolation, Leadership, LogLocation, Partition,
        leading::IsrProposal, readers::ChangedPartitions,
    },
    partitions::Partitions,
    replica::{
        answer::FetchError,
        fetchers::{Fetchers, Limits},
        follower::{
            EpochEnd, FetchPosition, FollowerSession, PartitionKey, PartitionRequest,
            SessionRequest,
        },
        leader::{FollowerChanges, FollowerPosition, FollowerTracker, NotAReplica},
    },
};

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod controller {
    pub use ::controller::{
        active::{
            Controller, ControllerConfig, MetadataFetchResult as Fetched, NewVoter, Quorum,
            VoterState,
        },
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
            raft::QuorumFailure as Failed,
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
        pub use controller::decisions::leaders::{
            Election, Targets, TopicElectionResult as Elected,
        };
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
        pub use controller::decisions::scram::{
            AlterationResults as Altered, Change, NewCredential, credential_record,
        };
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
            CreatedTopic as Created, Defaults, DeletedTopic as Deleted, MorePartitions, NewTopic,
            PARTITIONS_MAX, TopicRef, create, create_partitions, delete, why_invalid,
        };
    }
    pub mod witnesses {
        pub use controller::decisions::witnesses::{
            Evidence, FEATURE, LOOK_INTERVAL_MS, OVERDUE_MS, PROBE_INTERVAL_MS, SILENCE_MS,
            Verdict, Wait, WitnessReport as Report, neighbours,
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
        pub use controller::quorum::migration::revert::{RevertOutcome as Reverted, revert};
    }
}

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod error {
    pub use controller::error::{Error, Reason, Refusal};
}

#[deprecated = "it is in the crate `sordini-controller`"]
pub mod metadata {
    pub use controller::metadata::{
        ActiveController as Active, Address, FollowedMetadata as Followed, Images, Location as Way,
        Monitor, Role, Setup, Status, Task, cluster_at, cluster_id, follow,
    };
}

pub(crate) mod answer {
    pub use crate::replica::answer::FetchError as Trouble;
    pub use crate::replica::answer::PartitionResponse as Answer;
}

pub(crate) mod leader {
    pub use crate::replica::leader::FollowerChanges as News;
    pub use crate::replica::leader::{FollowerPosition as Position, FollowerTracker as Leader};
}

pub(crate) mod leading {
    pub use crate::partition::leading::IsrProposal as InSyncWish;
}

pub(crate) mod readers {
    pub use crate::partition::readers::ChangedPartitions as News;
    pub use crate::partition::readers::{
        ChangedPartitions as Changes, ReadSubscription as Interest,
    };
}

impl Partition {
    #[deprecated = "use `set_leadership`"]
    pub fn lead(&self, leadership: Leadership, now: i64) {
        self.set_leadership(leadership, now);
    }

    #[deprecated = "use `record_follower_fetch`"]
    pub fn followed(
        &self,
        position: &FollowerPosition,
        leader_epoch: i32,
        now: i64,
    ) -> Result<bool, Error> {
        self.record_follower_fetch(position, leader_epoch, now)
    }

    #[deprecated = "use `wait_for_deletion`"]
    pub async fn deleted(
        self: &Arc<Self>,
        start: i64,
        is_alive: impl Fn(i32) -> bool,
        deadline: Instant,
    ) -> Result<i64, Error> {
        self.wait_for_deletion(start, is_alive, deadline).await
    }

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

    #[deprecated = "use `start_verification`"]
    pub fn announce(
        &self,
        header: &protocol::batch::BatchHeader,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        self.start_verification(header, bumps, now)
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
        asked: &PartitionRequest,
        leader: EpochEnd,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        self.truncate_to(asked, self.truncation_offset(leader), now)
    }

    #[deprecated = "use `set_settings`"]
    pub fn configure(&self, config: &partition::Config) {
        self.set_settings(&config.clone().into());
    }

    #[deprecated = "use `location`"]
    pub fn home(&self) -> Guard<Arc<LogLocation>> {
        self.location()
    }

    #[deprecated = "use `wait_for_commit`"]
    pub async fn committed(
        self: &Arc<Self>,
        appended: &AppendedBatch,
        needs_replication: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        self.wait_for_commit(appended, needs_replication, deadline).await
    }

    #[deprecated = "use `mark_broker_inactive`"]
    pub fn lose(&self, broker_id: i32) {
        self.mark_broker_inactive(broker_id);
    }

    #[deprecated = "use `apply_retention`"]
    pub fn retain(&self, now: i64) -> Result<usize, StorageError> {
        self.apply_retention(now)
    }

    #[deprecated = "use `apply_tiered_retention`"]
    pub fn retain_copied(&self, copied_end: i64, now: i64) -> Result<usize, StorageError> {
        self.apply_tiered_retention(copied_end, now)
    }

    #[deprecated = "use `is_high_watermark_current`"]
    pub fn knows_end(&self) -> bool {
        self.is_high_watermark_current()
    }

    #[deprecated = "use `readable_end_offset`"]
    pub fn end_for(&self, isolation: FetchIsolation, now: i64) -> Result<i64, Error> {
        self.readable_end_offset(isolation, now)
    }

    #[deprecated = "use `preferred_read_replica`"]
    pub fn follower_to_read(&self, brokers: &[i32], offset: i64, now: i64) -> Option<i32> {
        self.preferred_read_replica(brokers, offset, now)
    }

    #[deprecated = "use `truncate_fully_and_start_at`"]
    pub fn start_over(
        &self,
        request: &PartitionRequest,
        start: i64,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        self.truncate_fully_and_start_at(request, start, now)
    }
}

impl Partitions {
    #[deprecated = "use `wait_for_image`"]
    pub async fn applied_so(&self, condition: impl Fn(&ClusterImage) -> bool) {
        self.wait_for_image(condition).await;
    }

    #[deprecated = "use `has_unreported_loss`"]
    pub fn has_untold_loss(&self, image: &ClusterImage) -> bool {
        self.has_unreported_loss(image)
    }

    #[deprecated = "use `remove_expired_in`"]
    pub fn remove_doomed(&self, now: i64) {
        for directory in self.directories() {
            self.remove_expired_in(directory, now);
        }
    }

    #[deprecated = "use `load`"]
    #[expect(deprecated, reason = "the released signature names `ConfigOf`")]
    pub fn new(
        node_id: i32,
        directories: Vec<Arc<Directory>>,
        unusable: Vec<PathBuf>,
        openers: usize,
        config_of: Box<partitions::ConfigOf>,
        fetchers: Fetchers,
        now: i64,
    ) -> Result<Self, StorageError> {
        let settings_of = move |overrides: &BTreeMap<String, String>| config_of(overrides).into();
        Self::load(node_id, directories, unusable, openers, Box::new(settings_of), fetchers, now)
    }

    #[deprecated = "use `wait_for_directory_change`"]
    pub async fn attention(&self) {
        self.wait_for_directory_change().await;
    }

    #[deprecated = "use `unreported_assignments`"]
    pub fn misplaced(&self, image: &ClusterImage) -> Vec<Assignment> {
        self.unreported_assignments(image)
    }

    #[deprecated = "use `apply_roles`"]
    pub fn switch(&self, image: &ClusterImage, now: i64) {
        self.apply_roles(image, now);
    }

    #[deprecated = "use `wait_for_metadata_offset`"]
    pub async fn applied(&self, offset: i64) {
        self.wait_for_metadata_offset(offset).await;
    }

    #[deprecated = "use `unusable_directories`"]
    pub fn unusable(&self) -> &[PathBuf] {
        self.unusable_directories()
    }
}

impl FollowerSession {
    #[deprecated = "use `next_request`"]
    pub fn ask(&mut self, now: i64) -> SessionRequest {
        self.next_request(now)
    }

    #[deprecated = "use `on_response`"]
    pub fn answered(&mut self, session_id: i32) {
        self.on_response(session_id);
    }

    #[deprecated = "use `last_request`"]
    pub fn asked(&self, key: PartitionKey) -> Option<PartitionRequest> {
        self.last_request(key)
    }

    #[deprecated = "use `reset`"]
    pub fn lost(&mut self) {
        self.reset();
    }

    #[deprecated = "use `update_position`"]
    pub fn moved(&mut self, key: PartitionKey, position: FetchPosition) {
        self.update_position(key, position);
    }

    #[deprecated = "use `is_current_request`"]
    pub fn wants(&self, key: PartitionKey, request: PartitionRequest) -> bool {
        self.is_current_request(key, request)
    }

    #[deprecated = "use `pause_until`"]
    pub fn throttle(&mut self, key: PartitionKey, until: i64) {
        self.pause_until(key, until);
    }

    #[deprecated = "use `pause_until_new_epoch`"]
    pub fn fail(&mut self, key: PartitionKey) {
        self.pause_until_new_epoch(key);
    }
}

impl FollowerTracker {
    #[deprecated = "use `proposed_isr`"]
    pub fn wish(&self) -> Option<Vec<Member>> {
        self.proposed_isr()
    }

    #[deprecated = "use `maximal_isr_size`"]
    pub fn in_sync_max(&self) -> usize {
        self.maximal_isr_size()
    }

    #[deprecated = "use `replicated_end_offset`"]
    pub fn committed(&self, log_end: i64) -> Option<i64> {
        self.replicated_end_offset(log_end)
    }

    #[deprecated = "use `record_fetch`"]
    pub fn fetched(
        &mut self,
        position: &FollowerPosition,
        log_end: i64,
        high_watermark: i64,
        now: i64,
    ) -> Result<FollowerChanges, NotAReplica> {
        self.record_fetch(position, log_end, high_watermark, now)
    }

    #[deprecated = "use `record_append`"]
    pub fn appended(&mut self, end_before: i64, now: i64) {
        self.record_append(end_before, now);
    }

    #[deprecated = "use `reject_proposal`"]
    pub fn refused(&mut self) {
        self.reject_proposal();
    }

    #[deprecated = "use `propose_isr_shrink`"]
    pub fn look_for_laggards(&mut self, log_end: i64, lag_max_ms: i64, now: i64) -> bool {
        self.propose_isr_shrink(log_end, lag_max_ms, now)
    }

    #[deprecated = "use `update_replicas_and_isr`"]
    pub fn assign(&mut self, replicas: &[i32], isr: &[i32], now: i64) {
        self.update_replicas_and_isr(replicas, isr, now);
    }

    #[deprecated = "use `mark_broker_inactive`"]
    pub fn lose(&mut self, broker_id: i32) {
        self.mark_broker_inactive(broker_id);
    }
}

impl Leadership {
    #[deprecated = "use `effective_min_isr`"]
    pub fn required(&self) -> usize {
        self.effective_min_isr()
    }
}

impl ChangedPartitions {
    #[deprecated = "use `clear_if_only`"]
    pub fn take_of(&self, number: u64) -> bool {
        self.clear_if_only(number)
    }

    #[deprecated = "use `wait_for_wake_up`"]
    pub async fn arrived(&self) {
        self.wait_for_wake_up().await;
    }
}

impl FetchError {
    #[deprecated = "use `pause_partition`"]
    pub fn settle(
        &self,
        session: &mut FollowerSession,
        key: PartitionKey,
        backoff_max_ms: i64,
        now: i64,
    ) -> u32 {
        self.pause_partition(session, key, backoff_max_ms, now)
    }
}

impl Fetchers {
    #[deprecated = "use `set_limits`"]
    pub fn limit(&self, limits: Limits) {
        self.set_limits(limits);
    }

    #[deprecated = "use `disconnected_leaders`"]
    pub fn lost_within(&self, period: Duration) -> Vec<i32> {
        self.disconnected_leaders(period)
    }

    #[deprecated = "use `dead_count`"]
    pub fn dead(&self) -> usize {
        self.dead_count()
    }

    #[deprecated = "use `has_ever_followed`"]
    pub fn are_needed(&self) -> bool {
        self.has_ever_followed()
    }
}

pub(crate) mod admission {
    pub use crate::admission::{
        AdmissionRules as Rules, AdmittedBatch as Admitted, BatchRefusal as Refusal,
        DecompressionBudget as Quick,
    };
}

pub(crate) mod partition {
    pub use crate::partition::{
        AppendedBatch as Appended, FetchIsolation as Isolation, LogLocation as Home,
        LogReadInfo as Read, PartitionName as Name, ReadSource as Source,
        WatermarkRegistration as Listening,
    };
    use crate::{admission::AdmissionRules, partition::PartitionSettings};

    /// A topic's configuration, as a partition uses it.
    #[derive(Debug, Clone, PartialEq)]
    pub struct Config {
        pub log: storage::config::Config,
        pub rules: AdmissionRules,
        pub min_insync_replicas: usize,
    }

    impl From<Config> for PartitionSettings {
        fn from(config: Config) -> Self {
            Self {
                log: config.log.into(),
                rules: config.rules,
                min_insync_replicas: config.min_insync_replicas,
            }
        }
    }
}

pub(crate) mod partition_marker {
    pub use crate::partition::marker::TxnMarker as Marker;
}

pub(crate) mod partitions {
    use std::collections::BTreeMap;

    use super::partition::Config;
    pub use crate::partitions::MissingPartition as Missing;

    /// A function that resolves a topic's config from its overrides and the broker's current defaults.
    #[deprecated = "use `SettingsCallback`"]
    pub type ConfigOf = dyn Fn(&BTreeMap<String, String>) -> Config + Send + Sync;
}

pub(crate) mod replica_fetchers {
    pub use crate::replica::fetchers::{
        FetcherActivity as Activity, FetcherSettings as Settings, FollowedPartition as Followed,
        MovedToTierCallback as MovedToTier,
    };
}

pub(crate) mod replica_follower {
    pub use crate::replica::follower::{
        FetchPosition as Position, FollowerSession as Source, OutOfRangeAction as Recovery,
        PartitionKey as Key, PartitionRequest as Wanted, SessionRequest as Ask,
    };
    use crate::replica::follower::{OutOfRangeAction, out_of_range_action};

    #[deprecated = "use `out_of_range_action`"]
    pub fn recover(end: i64, leader: std::ops::Range<i64>) -> OutOfRangeAction {
        out_of_range_action(end, leader)
    }
}

pub(crate) mod replica_sender {
    pub use crate::replica::sender::FetchingReplica as Follower;
}
