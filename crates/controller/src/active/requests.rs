//! The requests that the controller decides on. Each queues a pure decision for the proposer.

use std::sync::Arc;

use ::balancer::BalancerActions;
use cluster::{ClusterImage, ConfigResource};
use network::clock;
use protocol::records::metadata::{
    DelegationTokenRecord, PartitionChangeRecord, RegisterControllerRecord,
};
use security::acl::{Acl, filter::AclFilter};
use storage::directory::space::{LogClass, WritePurpose};

use super::Controller;
use crate::{
    decisions::{
        acls, balancer,
        brokers::{self, BrokerRegistration},
        configs::{self, ConfigOperation, ConfigReplacement},
        controllers,
        directories::{self, DirectoryAssignment},
        disks,
        features::{self, FeatureUpdate, KRAFT_VERSION},
        isr::{self, IsrProposal, LeaderAndIsr},
        leader_epochs,
        leaders::{self, ElectionTargets, ElectionType, TopicElectionResult},
        mirrors::{self, MirrorChange},
        preferred_leaders,
        producer_ids::{self, ProducerIdBlock},
        quotas,
        reassignments::{self, Reassignment},
        recovery::{self, BrokerReport, IntactLogs, LogReports},
        scram,
        tokens::{self, NewToken, TokenLifetimes},
        topics::{self, CreatedTopic, DeletedTopic, MorePartitions, NewTopic, TopicRef},
        undelete::{self, plan::UndeletePlan},
    },
    error::{ChangeOutcome, ChangeRefusal, Error, ProposalResult, RefusalCause},
};

impl Controller {
    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome<CreatedTopic>>, Error> {
        if let Some(refusal) = self.refuse_if_full(topics.iter().map(|it| &*it.name)) {
            return Ok(topics.iter().map(|_| Err(refusal.clone())).collect());
        }
        let (defaults, voters) = (self.shared.defaults, Vec::from_iter(self.shared.voters.ids()));
        self.propose(move |ctx| topics::create(ctx, defaults, &voters, &topics, validate_only))
            .await
    }

    pub async fn delete_topics(
        &self,
        topics: Vec<TopicRef>,
    ) -> Result<Vec<ChangeOutcome<DeletedTopic>>, Error> {
        self.propose(move |ctx| topics::delete(ctx.image, &topics)).await
    }

    pub async fn undelete_topic(&self, plan: UndeletePlan) -> ProposalResult {
        self.propose(move |ctx| {
            undelete::decide(ctx.image, ctx.rules.static_topic_limits(), &plan, clock::now())
        })
        .await
    }

    pub async fn change_mirror(&self, change: MirrorChange) -> ProposalResult {
        let image = self.image();
        let growing = match &change {
            MirrorChange::AddTopic { name, .. } => Some(name.as_str()),
            MirrorChange::Grow { topic_id, .. } => image.topic_by_id(*topic_id).map(|it| &*it.name),
            _ => None,
        };
        if let Some(refusal) = self.refuse_if_full(growing.into_iter()) {
            return Ok(Err(refusal));
        }
        let (defaults, voters) = (self.shared.defaults, Vec::from_iter(self.shared.voters.ids()));
        self.propose(move |ctx| mirrors::decide(ctx, defaults, &voters, change, clock::now())).await
    }

    /// Replaces the disk report of broker `id`, and has other replicas take over from the reported ones. Returns the number of changed
    /// partitions.
    pub async fn report_disks(
        &self,
        id: i32,
        epoch: i64,
        report: disks::DiskHealthReport,
    ) -> ProposalResult<usize> {
        let has_unhealthy = report.has_unhealthy();
        let reports = {
            let (mut reports, image) = (self.shared.disks.lock(), self.image());
            reports.retain(|known, _| *known != id && image.brokers.contains_key(known));
            reports.extend((report != disks::DiskHealthReport::default()).then_some((id, report)));
            if !has_unhealthy {
                return Ok(Ok(0));
            }
            reports.clone()
        };
        self.propose(move |ctx| disks::relieve(ctx, id, epoch, &reports)).await
    }

    pub async fn create_partitions(
        &self,
        topics: Vec<MorePartitions>,
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        if let Some(refusal) = self.refuse_if_full(topics.iter().map(|it| &*it.topic)) {
            return Ok(topics.iter().map(|_| Err(refusal.clone())).collect());
        }
        self.propose(move |ctx| topics::create_partitions(ctx, &topics, validate_only)).await
    }

    /// Refuses new partitions when most of the reserve of the metadata's disk is used, so that topics can still be deleted. Internal topics
    /// are exempt.
    fn refuse_if_full<'a>(
        &self,
        mut topics: impl Iterator<Item = &'a str>,
    ) -> Option<ChangeRefusal> {
        let disk = self.shared.log.disk();
        topics.find(|name| disk.class_of(&format!("{name}-0")) == LogClass::Records)?;
        let file_system = disk.file_system(self.shared.log.dir())?;
        let message = "The disk of the active controller is full. No partition can be created until space is freed.";
        (!file_system.fits(WritePurpose::Create, 0))
            .then(|| ChangeRefusal::new(RefusalCause::PolicyViolation, message))
    }

    pub async fn create_acls(&self, wanted: Vec<Acl>) -> Result<Vec<ChangeOutcome>, Error> {
        self.propose(move |ctx| acls::create(ctx, &wanted)).await
    }

    /// Deletes the ACLs that each filter matches, and returns them.
    pub async fn delete_acls(&self, filters: Vec<AclFilter>) -> ProposalResult<Vec<Vec<Arc<Acl>>>> {
        self.propose(move |ctx| acls::delete(ctx, &filters)).await
    }

    /// Changes single configs (IncrementalAlterConfigs).
    pub async fn alter_configs(
        &self,
        changes: Vec<(ConfigResource, Vec<ConfigOperation>)>,
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        self.propose(move |ctx| configs::alter(ctx.image, ctx.rules, &changes, validate_only)).await
    }

    /// Replaces all configs of each resource (AlterConfigs).
    pub async fn replace_configs(
        &self,
        changes: Vec<(ConfigResource, ConfigReplacement)>,
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        self.propose(move |ctx| configs::replace(ctx.image, ctx.rules, &changes, validate_only))
            .await
    }

    pub async fn alter_client_quotas(
        &self,
        alterations: Vec<quotas::QuotaAlteration>,
        validate_only: bool,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        self.propose(move |ctx| quotas::alter(ctx.image, &alterations, validate_only)).await
    }

    /// Registers a broker by [`brokers::register`], and returns its broker epoch.
    pub async fn admit_broker(
        &self,
        replaced: Option<i64>,
        registration: BrokerRegistration,
        intact: Option<IntactLogs>,
    ) -> ProposalResult<i64> {
        self.propose(move |ctx| brokers::register(ctx, replaced, &registration, intact.as_ref()))
            .await
    }

    /// Replaces a broker's log reports, and makes the changes that have waited for them. Returns the start offsets to which the broker must
    /// advance its logs before they lead ([`LogReports::deletions`]).
    pub async fn report_logs(
        &self,
        id: i32,
        epoch: i64,
        report: BrokerReport,
    ) -> Result<BrokerReport, Error> {
        let image = self.image();
        let reports = Arc::clone(&self.shared.reports);
        reports.lock().note(&image, id, epoch, report);
        let deletions = reports.lock().deletions(&image, id);
        if !reports.lock().allow_change(&image) {
            return Ok(deletions);
        }
        let decided = self.propose(move |ctx| recovery::decide(ctx, &reports.lock()));
        for elected in decided.await? {
            let partition = elected.partition;
            let leader = elected.leader;
            if elected.is_clean {
                tracing::info!(
                    partition,
                    leader,
                    "the replicas' logs were compared, and the best one leads"
                )
            } else {
                tracing::warn!(
                    partition,
                    leader,
                    "no replica was known to have all committed records: the one with the best log leads. Records that no replica had \
                     synced may be lost"
                )
            }
        }
        Ok(deletions)
    }

    pub async fn unregister_broker(&self, id: i32) -> ProposalResult {
        self.propose(move |ctx| brokers::unregister(ctx, id)).await
    }

    /// Records a controller's endpoints and features. A registration that is known already writes nothing.
    pub async fn register_controller(
        &self,
        registration: RegisterControllerRecord,
    ) -> ProposalResult {
        self.propose(move |ctx| controllers::register(ctx.image, registration)).await
    }

    /// Removes the registration of a controller other than the active one. Its vote is not affected.
    pub async fn unregister_controller(&self, id: i32) -> ProposalResult {
        self.propose(move |ctx| controllers::unregister(ctx.image, ctx.node_id, id)).await
    }

    pub async fn unfence_broker(&self, id: i32, epoch: i64) -> ProposalResult {
        self.propose(move |ctx| brokers::unfence(ctx, id, epoch)).await
    }

    pub async fn fence_broker(&self, id: i32, epoch: i64) -> ProposalResult {
        self.propose(move |ctx| brokers::fence(ctx, id, epoch)).await
    }

    pub async fn fence_witnessed(&self, id: i32, epoch: i64) -> ProposalResult {
        self.propose(move |ctx| brokers::fence_witnessed(ctx, id, epoch)).await
    }

    /// Records the log directories of a broker's replicas (AssignReplicasToDirs).
    pub async fn assign_directories(
        &self,
        broker_id: i32,
        broker_epoch: i64,
        assignments: Vec<DirectoryAssignment>,
    ) -> ProposalResult {
        self.propose(move |ctx| directories::assign(ctx, broker_id, broker_epoch, &assignments))
            .await
    }

    /// Records that log directories of a broker have failed. `online` lists the remaining ones.
    pub async fn fail_directories(
        &self,
        broker_id: i32,
        broker_epoch: i64,
        online: Vec<uuid::Uuid>,
    ) -> ProposalResult {
        self.propose(move |ctx| directories::fail(ctx, broker_id, broker_epoch, &online)).await
    }

    /// Records which directories of a broker take no new partitions.
    pub async fn cordon_directories(
        &self,
        broker_id: i32,
        broker_epoch: i64,
        cordoned: Vec<uuid::Uuid>,
    ) -> ProposalResult {
        self.propose(move |ctx| directories::cordon(ctx, broker_id, broker_epoch, &cordoned)).await
    }

    /// Moves the broker's leaderships to other brokers. Returns the metadata offset at which they have moved.
    pub async fn begin_controlled_shutdown(&self, id: i32, epoch: i64) -> ProposalResult<i64> {
        self.propose_with_handovers(move |ctx| brokers::begin_controlled_shutdown(ctx, id, epoch))
            .await
    }

    pub async fn allocate_producer_ids(
        &self,
        broker_id: i32,
        broker_epoch: i64,
    ) -> ProposalResult<ProducerIdBlock> {
        self.propose(move |ctx| producer_ids::allocate(ctx, broker_id, broker_epoch)).await
    }

    /// Changes ISRs as the partitions' leader proposes (AlterPartition).
    pub async fn alter_partitions(
        &self,
        broker_id: i32,
        broker_epoch: i64,
        proposals: Vec<IsrProposal>,
    ) -> ProposalResult<Vec<ChangeOutcome<LeaderAndIsr>>> {
        let reports = Arc::clone(&self.shared.disks);
        self.propose_with_handovers(move |ctx| {
            isr::alter(ctx, broker_id, broker_epoch, &proposals, &reports.lock())
        })
        .await
    }

    pub async fn raise_leader_epoch(&self, raise: leader_epochs::EpochRaise) -> ProposalResult {
        self.propose(move |ctx| leader_epochs::raise(ctx.image, raise)).await
    }

    /// Moves partitions back to their preferred leaders, or elects leaders for those without one, as many as fit in one decision.
    /// Returns the changes, and whether there may be more.
    pub async fn elect_due_leaders(
        &self,
        election: ElectionType,
    ) -> Result<(Vec<PartitionChangeRecord>, bool), Error> {
        use preferred_leaders::{find_leaders, prefer, with_elected};
        if !matches!(election, ElectionType::Preferred) {
            return self.propose(|ctx| with_elected(find_leaders(ctx))).await;
        }
        let reports = Arc::clone(&self.shared.disks);
        self.propose_with_handovers(move |ctx| with_elected(prefer(ctx, &reports.lock()))).await
    }

    /// Starts or cancels partition reassignments.
    pub async fn alter_partition_reassignments(
        &self,
        reassignments: Vec<Reassignment>,
        may_change_factor: bool,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        self.propose_with_handovers(move |ctx| {
            reassignments::alter(ctx, &reassignments, may_change_factor)
        })
        .await
    }

    /// Carries out the balancer's actions, and returns those that were still valid.
    pub async fn apply_balancing(
        &self,
        actions: BalancerActions,
    ) -> ProposalResult<BalancerActions> {
        let reports = Arc::clone(&self.shared.disks);
        self.propose_with_handovers(move |ctx| {
            balancer::decide(ctx, actions.clone(), &reports.lock())
        })
        .await
    }

    pub async fn update_features(
        &self,
        mut updates: Vec<FeatureUpdate>,
        validate_only: bool,
    ) -> ProposalResult {
        let Some(kraft) = updates.extract_if(.., |it| it.feature == KRAFT_VERSION).last() else {
            return self.finalize(updates, validate_only).await;
        };
        // `kraft.version` and the other features are separate decisions. Neither is made if the other would be refused.
        if let Err(refusal) = self.finalize(updates.clone(), true).await? {
            return Ok(Err(refusal));
        }
        match self.update_kraft_version(kraft, validate_only).await? {
            Ok(()) => self.finalize(updates, validate_only).await,
            refused => Ok(refused),
        }
    }

    async fn finalize(&self, updates: Vec<FeatureUpdate>, validate_only: bool) -> ProposalResult {
        let supported = self.shared.supported_features.clone();
        self.propose(move |ctx| features::finalize(ctx, &supported, &updates, validate_only)).await
    }

    pub async fn alter_scram_credentials(
        &self,
        changes: Vec<scram::CredentialChange>,
    ) -> Result<scram::AlterationResults, Error> {
        self.propose(move |ctx| scram::alter(ctx.image, &changes)).await
    }

    pub async fn create_token(
        &self,
        new: NewToken,
        lifetimes: TokenLifetimes,
        now: i64,
    ) -> ProposalResult<DelegationTokenRecord> {
        self.propose(move |ctx| tokens::create(ctx.image, &new, lifetimes, now)).await
    }

    /// Renews a delegation token, if `principal` may. Returns its new expiry time.
    pub async fn renew_token(
        &self,
        id: String,
        principal: String,
        period_ms: i64,
        lifetimes: TokenLifetimes,
        now: i64,
    ) -> ProposalResult<i64> {
        self.propose(move |ctx| {
            tokens::renew(ctx.image, &id, &principal, period_ms, lifetimes, now)
        })
        .await
    }

    /// Makes a delegation token expire sooner, or at once.
    pub async fn expire_token(
        &self,
        id: String,
        principal: String,
        period_ms: i64,
        now: i64,
    ) -> ProposalResult<i64> {
        self.propose(move |ctx| tokens::expire(ctx.image, &id, &principal, period_ms, now)).await
    }

    /// Removes expired delegation tokens, as many as fit in one decision.
    pub async fn remove_expired_tokens(&self, now: i64) -> Result<usize, Error> {
        self.propose(move |ctx| tokens::remove_expired(ctx.image, now)).await
    }

    /// Elects leaders. An unclean election takes the `replica` that the operator has named, if there is one.
    pub async fn run_elections(
        &self,
        election: ElectionType,
        targets: ElectionTargets,
        replica: Option<i32>,
    ) -> Result<Vec<TopicElectionResult>, Error> {
        let reports = Arc::clone(&self.shared.reports);
        self.propose_with_handovers(move |ctx| {
            leaders::elect(ctx, election, &targets, replica, &reports.lock())
        })
        .await
    }

    /// Calls `read` with the image and the brokers' log reports. Only the active controller has reports.
    pub fn with_reports<T>(
        &self,
        read: impl FnOnce(&ClusterImage, &LogReports) -> T,
    ) -> Result<T, Error> {
        if self.active().borrow().is_none() {
            return Err(Error::NotController { leader: None });
        }
        Ok(read(&self.image(), &self.shared.reports.lock()))
    }
}
