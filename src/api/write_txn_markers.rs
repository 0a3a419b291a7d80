//! WriteTxnMarkers (key 27), v1-v2: end transactions in partitions that this broker leads.
//!
//! Coordinators send it, and so do administrators who end a hanging transaction (`kafka-transactions.sh abort`). Each partition has its own
//! result, and the response has a producer once, however often it is named. Other connections are served between the partitions.
//!
//! Versions: v2 the version of the transaction: with 2 the marker's epoch has to be a later one (KIP-890).

use std::{mem, sync::Arc, time::Instant};

use coordinators::markers;
use host::request::{Context, Error};
use kafka_protocol::messages::{
    ProducerId, TopicName, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
    write_txn_markers_response::{
        WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    },
};
use network::run_queue::yield_if_due;
use protocol::error::ErrorCode;
use replication::partition::{
    AppendedBatch, Partition, group_commit::GroupCommit, marker::TxnMarker,
};
use security::acl::{Operation, access::NotAuthorized};

use super::common::merge::merged;
use crate::broker::Broker;

const CLUSTER: NotAuthorized = NotAuthorized(ErrorCode::ClusterAuthorizationFailed);

/// One topic of the request, from its append to its response.
struct MarkerWrite {
    producer_id: ProducerId,
    topic: TopicName,
    outcomes: Vec<(i32, Outcome)>,
}

type Outcome = Result<(Arc<Partition>, AppendedBatch), Error>;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let allowed = if ctx.access.has_cluster(Operation::ALTER) {
        Ok(())
    } else {
        ctx.access.cluster(Operation::CLUSTER_ACTION)
    };
    let mut writes = Vec::new();
    for marker in &req.markers {
        let written = TxnMarker {
            producer_id: marker.producer_id.0,
            producer_epoch: marker.producer_epoch,
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_version: marker.transaction_version.into(),
        };
        for topic in marker.topics.iter().filter(|topic| !topic.partition_indexes.is_empty()) {
            let mut outcomes = Vec::with_capacity(topic.partition_indexes.len());
            for &index in &topic.partition_indexes {
                // A real broker trips over what is no epoch.
                let outcome = match written {
                    _ if allowed.is_err() => Err(Error::Forbidden(CLUSTER)),
                    TxnMarker { producer_id: 0.., producer_epoch: 0.., .. } => {
                        markers::append(broker.groups(), &topic.name, index, &written)
                    }
                    _ => Err(Error::Unprocessable("a marker without an epoch")),
                };
                outcomes.push((index, outcome));
                yield_if_due().await;
            }
            writes.push(MarkerWrite {
                producer_id: marker.producer_id,
                topic: topic.name.clone(),
                outcomes,
            });
        }
    }
    let deadline = ctx.received_at + broker.config().groups.offsets_commit_timeout;
    let outcomes = writes.iter().flat_map(|it| &it.outcomes);
    let appends = outcomes.filter_map(|(_, outcome)| {
        outcome.as_ref().ok().map(|(partition, appended)| (partition, appended))
    });
    let flushes = GroupCommit::begin(appends);
    flushes.wait().await;
    let mut results = Vec::with_capacity(writes.len());
    for write in writes {
        results.push(write.respond(deadline).await);
    }
    WriteTxnMarkersResponse::default().with_markers(each_once(results))
}

impl MarkerWrite {
    async fn respond(self, deadline: Instant) -> WritableTxnMarkerResult {
        let mut partitions = Vec::with_capacity(self.outcomes.len());
        for (index, outcome) in self.outcomes {
            partitions.push(
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(index)
                    .with_error_code(code(outcome, deadline).await),
            );
            yield_if_due().await;
        }
        let topic = WritableTxnMarkerTopicResult::default()
            .with_name(self.topic)
            .with_partitions(partitions);
        WritableTxnMarkerResult::default()
            .with_producer_id(self.producer_id)
            .with_topics(vec![topic])
    }
}

async fn code(outcome: Outcome, deadline: Instant) -> i16 {
    match outcome {
        Ok((partition, appended)) => {
            match partition.wait_for_commit(&appended, true, deadline).await {
                Ok(()) => 0,
                Err(err) => Error::from(err).code().code(),
            }
        }
        Err(Error::NotCoordinator) => ErrorCode::NotLeaderOrFollower.code(),
        Err(err) => err.code().code(),
    }
}

/// Merges the results, so that each producer, topic and partition occurs once. A partition keeps its last outcome.
fn each_once(results: Vec<WritableTxnMarkerResult>) -> Vec<WritableTxnMarkerResult> {
    let mut producers = merged(
        results,
        |producer| producer.producer_id,
        |first, later| first.topics.extend(later.topics),
    );
    for producer in &mut producers {
        producer.topics = merged(
            mem::take(&mut producer.topics),
            |topic| topic.name.clone(),
            |first, later| first.partitions.extend(later.partitions),
        );
        for topic in &mut producer.topics {
            topic.partitions = merged(
                mem::take(&mut topic.partitions),
                |partition| partition.partition_index,
                |first, later| first.error_code = later.error_code,
            );
        }
    }
    producers
}

impl_response!(WriteTxnMarkersResponse, quota: exempt, errors: [markers.topics.partitions.error_code]);

#[cfg(test)]
mod tests {
    use std::{
        net::{IpAddr, Ipv4Addr},
        sync::atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use config::Config;
    use kafka_protocol::messages::write_txn_markers_request::{
        WritableTxnMarker, WritableTxnMarkerTopic,
    };
    use network::clock;
    use security::principal::Principal;

    use super::*;

    /// All connections on the thread once waited until the last partition had its marker.
    #[tokio::test]
    async fn others_are_served_between_the_partitions_of_a_request() {
        const COUNT: i32 = 6_400;
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log_dir = dir.path().display().to_string();
        let config = Config::single_node(&[
            ("log.dirs", &*log_dir),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("sordini.metrics.listener", ""),
        ]);
        let running = crate::start(config.expect("a configuration")).await.expect("a broker");
        let turns = Arc::new(AtomicUsize::new(0));
        let others = tokio::spawn({
            let turns = Arc::clone(&turns);
            async move {
                loop {
                    turns.fetch_add(1, Relaxed);
                    tokio::task::yield_now().await;
                }
            }
        });
        let ctx = Context {
            received_at: Instant::now(),
            now: clock::now(),
            version: 1,
            client_id: None,
            software: host::request::ClientSoftware::Other,
            node: None,
            principal: Principal::anonymous(),
            access: Default::default(),
            by_token: false,
            peer: IpAddr::V4(Ipv4Addr::LOCALHOST),
            port: 0,
            listener: Arc::from("PLAINTEXT"),
            usage: None,
            role: host::request::ListenerRole::Broker,
            is_relayed: false,
        };
        let topic = WritableTxnMarkerTopic::default()
            .with_name(TopicName("nope".into()))
            .with_partition_indexes((0..COUNT).collect());
        let marker = WritableTxnMarker::default().with_topics(vec![topic]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let before = turns.load(Relaxed);
        let response = handle(running.broker(), &ctx, request).await;
        let turns = turns.load(Relaxed) - before;
        let partitions = &response.markers[0].topics[0].partitions;
        assert_eq!(partitions.len(), 6_400);
        assert!(100 <= turns, "{turns}");
        others.abort();
        running.stop().await;
    }
}
