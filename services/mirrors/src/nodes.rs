//! The calls between the brokers of the destination, with both of their sides. Their sender needs CLUSTER_ACTION.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::{
    BrokerError,
    mirrors::{PartitionProgress, outcome, request, response},
};
use futures_util::future::join_all;
use host::router::Route;
use kafka_protocol::messages::CreateTopicsResponse;
use protocol::{error::ErrorCode, extensions::tag};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::time::timeout;
use uuid::Uuid;

use super::{
    Mirrors,
    rounds::{
        commits,
        round::{GroupCommit, NewStart},
    },
};

/// A broker that takes longer counts as not available.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Call {
    /// Returns [`PartitionProgress`] for each partition that the broker leads.
    Progress { mirror: String },
    /// Returns the status of the mirror's rounds, if the broker runs them.
    RoundStatus { mirror: String },
    /// To the coordinator of these groups.
    CommitOffsets(Vec<GroupCommit>),
    /// To the leader of these partitions.
    RaiseStarts(Vec<NewStart>),
    /// Returns the tails of the first of these logs, which the broker leads.
    LogTails { partitions: Vec<client::TopicPartition> },
}

/// The progress of a mirror's partitions, by our topic id and the index.
///
/// A partition is missing if it has no leader, if that does not respond, or if that is in an older epoch than this broker knows.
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
        let query = Call::Progress { mirror: mirror.to_owned() };
        call(mirrors, id, &query).await.unwrap_or_default()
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
pub(super) async fn call<T: DeserializeOwned>(
    mirrors: &Mirrors,
    broker: i32,
    call: &Call,
) -> Result<T, BrokerError> {
    let request = request(tag::MIRRORS_BETWEEN_NODES, call);
    let calling = mirrors.host.router().call(Route::Broker(broker), &request);
    let why = match timeout(CALL_TIMEOUT, calling).await {
        Ok(Ok(response)) => return outcome(&response, &format!("Broker {broker}")),
        Ok(Err(err)) => format!("Broker {broker} cannot be reached: {err}."),
        Err(_) => format!("Broker {broker} has not responded in time."),
    };
    Err(BrokerError::new(ErrorCode::BrokerNotAvailable, why))
}

pub(super) async fn serve(mirrors: &Mirrors, call: &[u8]) -> CreateTopicsResponse {
    match serde_json::from_slice(call) {
        Ok(Call::Progress { mirror }) => response(Ok(mirrors.progress(&mirror))),
        Ok(Call::LogTails { partitions }) => {
            response(super::operations::read_log_tails(&mirrors.host, &partitions).await)
        }
        Ok(Call::RoundStatus { mirror }) => response(Ok(mirrors.rounds.status(&mirror))),
        Ok(Call::CommitOffsets(offsets)) => response(commits::commit_here(mirrors, &offsets).await),
        Ok(Call::RaiseStarts(starts)) => {
            response(commits::raise_starts_here(mirrors, starts).await)
        }
        // A newer release has sent it.
        Err(_) => CreateTopicsResponse::default(),
    }
}
