//! The calls between nodes during an undelete, with both of their sides. Their sender needs CLUSTER_ACTION.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use client::{
    BrokerError,
    undelete::{outcome, request, response},
};
use cluster::ClusterImage;
use controller::{
    decisions::undelete::plan::{DeletedCopiesReport, Deletion, Plan},
    metadata::Location,
};
use futures_util::future::join_all;
use host::{BACKOFF, Host, request::Role, router::Route};
use kafka_protocol::messages::CreateTopicsResponse;
use network::{clock, task};
use protocol::{error::ErrorCode, extensions::tag};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::refusal;

/// A broker that takes longer to report counts as not available.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker that takes longer goes on with its checks, so a later attempt finds them done.
const HOLD_TIMEOUT: Duration = Duration::from_secs(20);

const DECIDE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Call {
    /// To a broker. Returns [`Report`]s.
    Report(Query),
    /// To the active controller. Brokers of 0.5.0 use the alias for some plans.
    #[serde(alias = "decide_with_marks")]
    Decide(Plan),
}

#[derive(Clone, Serialize, Deserialize)]
struct Query {
    /// The broker applies the metadata up to here first.
    offset: i64,
    /// `None` for all topics.
    topic: Option<String>,
    /// The topic whose copies the broker holds first.
    hold: Option<Uuid>,
}

/// The copies that the brokers have of deleted topics.
#[derive(Default)]
pub(super) struct Survey {
    /// By topic id, and then by the age of the deletion.
    pub(super) reports: Vec<DeletedCopiesReport>,
    pub(super) responding: Vec<i32>,
    /// Set if a broker does not know the call.
    pub(super) unsupported: Option<BrokerError>,
}

impl Survey {
    pub(super) fn reports_of(&self, topic_id: Uuid) -> &[DeletedCopiesReport] {
        let start = self.reports.partition_point(|it| it.deletion.topic_id < topic_id);
        let end = self.reports.partition_point(|it| it.deletion.topic_id <= topic_id);
        &self.reports[start..end]
    }
}

/// Queries all brokers that may lead.
pub(super) async fn survey(host: &Arc<Host>, image: &ClusterImage, topic: Option<&str>) -> Survey {
    let query = Query { offset: image.offset, topic: topic.map(str::to_owned), hold: None };
    let ids: Vec<i32> = image.brokers.keys().copied().filter(|id| image.is_active(*id)).collect();
    gather(host, &ids, &query, REPORT_TIMEOUT).await.0
}

/// Has the brokers of a survey hold their copies. Fails unless all do, because the one that has not may have the best copy.
pub(super) async fn hold(
    host: &Arc<Host>,
    survey: &Survey,
    deletion: &Deletion,
) -> Result<Survey, BrokerError> {
    let query = Query {
        offset: deletion.offset,
        topic: Some(deletion.topic.clone()),
        hold: Some(deletion.topic_id),
    };
    match gather(host, &survey.responding, &query, HOLD_TIMEOUT).await {
        (held, None) => Ok(held),
        (_, Some((id, why))) => {
            let text = format!(
                "Broker {id} has not secured its copies: {why}. Nothing was changed: try again."
            );
            Err(BrokerError::new(why.code, text))
        }
    }
}

/// Sends the plan to the active controller, and again if another one becomes active.
pub(super) async fn decide(host: &Host, plan: Plan) -> Result<(), BrokerError> {
    let deadline = Instant::now() + DECIDE_TIMEOUT;
    let call = request(tag::UNDELETE_BETWEEN_NODES, &Call::Decide(plan.clone()));
    let attempts = async {
        while let Ok(location) = host.link().locate(deadline).await {
            let decided = match location {
                Location::Here => Some(decide_here(host, plan.clone()).await),
                location => {
                    let response = host.router().call(Route::Controller(&location), &call).await;
                    response.ok().map(|it| outcome(&it, "The active controller"))
                }
            };
            match decided {
                Some(Err(refusal)) if refusal.code == ErrorCode::NotController => (),
                Some(decided) => return Some(decided),
                None => (),
            }
            sleep(BACKOFF).await;
        }
        None
    };
    let why = "The controllers have not confirmed the undelete. It may still take effect.";
    let decided = timeout(DECIDE_TIMEOUT, attempts).await.ok().flatten();
    decided.unwrap_or_else(|| Err(BrokerError::new(ErrorCode::RequestTimedOut, why)))
}

pub(super) async fn serve(host: &Arc<Host>, role: Role, call: &[u8]) -> CreateTopicsResponse {
    match (serde_json::from_slice(call), role) {
        (Ok(Call::Report(query)), Role::Broker) => response(report(host, query).await),
        (Ok(Call::Decide(plan)), Role::Controller) => response(decide_here(host, plan).await),
        // A newer release has sent it, or a broker that does not know it has forwarded it.
        _ => CreateTopicsResponse::default(),
    }
}

/// Also returns the first broker that has failed.
async fn gather(
    host: &Arc<Host>,
    ids: &[i32],
    query: &Query,
    limit: Duration,
) -> (Survey, Option<(i32, BrokerError)>) {
    let call = &request(tag::UNDELETE_BETWEEN_NODES, &Call::Report(query.clone()));
    let query = |id: i32| async move {
        if id == host.node_id() {
            return report(host, query.clone()).await;
        }
        let response = host.router().call(Route::Broker(id), call).await;
        let response = response
            .map_err(|_| BrokerError::new(ErrorCode::BrokerNotAvailable, "it cannot be reached"))?;
        outcome(&response, &format!("Broker {id}"))
    };
    let outcomes = join_all(ids.iter().map(|id| timeout(limit, query(*id)))).await;
    let mut survey = Survey::default();
    let mut failure = None;
    for (&id, outcome) in ids.iter().zip(outcomes) {
        match outcome.unwrap_or_else(|_| {
            Err(BrokerError::new(ErrorCode::RequestTimedOut, "it has not finished in time"))
        }) {
            Ok(reports) => {
                survey.reports.extend(reports);
                survey.responding.push(id);
            }
            Err(refusal) => {
                if refusal.code == ErrorCode::UnsupportedVersion {
                    survey.unsupported.get_or_insert(refusal.clone());
                }
                failure.get_or_insert((id, refusal));
            }
        }
    }
    survey.reports.sort_by_key(|it| (it.deletion.topic_id, it.deletion.offset));
    (survey, failure)
}

async fn report(host: &Arc<Host>, query: Query) -> Result<Vec<DeletedCopiesReport>, BrokerError> {
    let applied =
        timeout(HOLD_TIMEOUT, host.partitions().wait_for_metadata_offset(query.offset)).await;
    applied.map_err(|_| BrokerError::new(ErrorCode::RequestTimedOut, "its metadata is behind"))?;
    let host = Arc::clone(host);
    let reports = task::spawn_blocking(move || {
        if let Some(topic_id) = query.hold {
            let held = host.partitions().hold_deleted_topic(topic_id, clock::now());
            held.map_err(|err| BrokerError::new(ErrorCode::KafkaStorageError, err.to_string()))?;
        }
        Ok(host.partitions().deleted_topics(query.topic.as_deref(), host.epoch()))
    });
    reports.await.map_err(|err| BrokerError::new(ErrorCode::UnknownServerError, err.to_string()))?
}

async fn decide_here(host: &Host, plan: Plan) -> Result<(), BrokerError> {
    let decided = host.link().decisions().map_err(refusal)?.undelete_topic(plan).await;
    decided.map_err(refusal)?.map_err(refusal)
}
