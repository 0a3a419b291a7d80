//! The calls between the brokers of the destination, with both of their sides. Their sender needs CLUSTER_ACTION.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::{
    BrokerError,
    mirrors::{PartitionProgress, RoundStatus},
    own_call::{OwnCall, OwnRequest},
    own_calls,
};
use futures_util::future::join_all;
use host::router::Route;
use protocol::error::ErrorCode;
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    Mirrors,
    operations::log_tails::read_log_tails,
    rounds::{
        commits,
        round::{GroupCommit, NewStart},
    },
};
pub use super::{
    operations::log_tails::LogTail,
    rounds::{commits::BlockedGroups, round::CopiedOffsets},
};

/// A broker that takes longer to respond counts as not available.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

own_calls! {
    /// Has a broker report the progress of each partition that it leads.
    pub struct ReportMirrorProgress { pub mirror: String } -> Vec<PartitionProgress>;

    /// Has a broker report the status of the mirror's rounds. The result is `None` unless that broker runs them.
    pub struct ReportMirrorRounds {
        pub(crate) mirror: String,
        /// A drain waits for the rounds, so they must be thorough and take no long pauses.
        #[serde(default)]
        pub(crate) is_draining: bool,
    } -> Option<RoundStatus>;

    /// Has the coordinator of these groups commit their offsets. The result is `None` if no group is blocked, as it always is from 0.5.0.
    pub struct CommitMirroredOffsets { pub(crate) commits: Vec<GroupCommit> } -> Option<BlockedGroups>;

    /// Has a broker list the offsets that the groups which it coordinates have from the mirror.
    pub struct ListMirroredOffsets { pub(crate) mirror: String } -> CopiedOffsets;

    /// Has the leader of these partitions raise their start offsets.
    pub struct RaiseMirroredStarts { pub(crate) starts: Vec<NewStart> } -> ();

    /// Has the leader of these partitions read their tails. It may stop after the first few.
    pub struct ReadLogTails { pub(crate) partitions: Vec<client::TopicPartition> } -> Vec<LogTail>;
}

/// Returns the progress of a mirror's partitions, by this cluster's topic id and the index.
///
/// A partition is missing if it has no leader, or if its leader does not report, or is in an older epoch than this broker knows.
pub(super) async fn progress(
    mirrors: &Mirrors,
    mirror: &str,
) -> BTreeMap<(Uuid, i32), PartitionProgress> {
    let image = mirrors.host.image();
    let topics = image.mirrored_topics(mirror).filter_map(|it| image.topic_by_id(it.topic_id));
    let partitions = topics.flat_map(|it| it.partitions.values()).filter(|it| it.has_leader());
    let leaders: BTreeSet<i32> = partitions.map(|it| it.leader).collect();
    let query = |id: i32| async move {
        if id == mirrors.host.node_id() {
            return mirrors.progress(mirror);
        }
        let query = ReportMirrorProgress { mirror: mirror.to_owned() };
        call(mirrors, id, query).await.unwrap_or_default()
    };
    let mut reports = join_all(leaders.into_iter().map(query)).await.concat();
    let image = mirrors.host.image();
    reports.retain(|report| {
        let topic = image.topic_by_id(report.topic_id);
        let known = topic.and_then(|it| it.partitions.get(&report.index));
        known.is_some_and(|it| it.leader_epoch <= report.leader_epoch)
    });
    // Two brokers can report one partition during an election. The later epoch then replaces the earlier one.
    reports.sort_by_key(|it| it.leader_epoch);
    reports.into_iter().map(|it| ((it.topic_id, it.index), it)).collect()
}

/// Sends a call to another broker, once.
pub(super) async fn call<C: OwnCall>(
    mirrors: &Mirrors,
    broker: i32,
    call: C,
) -> Result<C::Response, BrokerError> {
    let request = OwnRequest::from(call);
    let calling = mirrors.host.router().call(Route::Broker(broker), &request);
    let why = match timeout(CALL_TIMEOUT, calling).await {
        Ok(Ok(response)) => return response,
        Ok(Err(err)) => format!("Broker {broker} cannot be reached: {err}."),
        Err(_) => format!("Broker {broker} has not responded in time."),
    };
    Err(BrokerError::new(ErrorCode::BrokerNotAvailable, why))
}

/// The handlers of the calls. The caller has authorized their sender.
impl Mirrors {
    pub fn report_rounds(&self, call: &ReportMirrorRounds) -> Option<RoundStatus> {
        self.rounds.report(call)
    }

    pub async fn commit_offsets(
        &self,
        call: CommitMirroredOffsets,
    ) -> Result<Option<BlockedGroups>, BrokerError> {
        Ok(Some(commits::commit_here(self, &call.commits).await?).filter(|it| !it.is_empty()))
    }

    pub fn list_offsets(&self, call: &ListMirroredOffsets) -> Result<CopiedOffsets, BrokerError> {
        commits::list_copied_here(self, &call.mirror)
    }

    pub async fn raise_starts(&self, call: RaiseMirroredStarts) -> Result<(), BrokerError> {
        commits::raise_starts_here(self, call.starts).await
    }

    pub async fn read_log_tails(&self, call: ReadLogTails) -> Result<Vec<LogTail>, BrokerError> {
        read_log_tails(&self.host, &call.partitions).await
    }
}
