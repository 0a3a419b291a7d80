//! The calls between nodes during an undelete, with both of their sides. Their sender needs CLUSTER_ACTION.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use client::{BrokerError, own_call::OwnRequest, own_calls};
use cluster::ClusterImage;
use controller::{
    decisions::undelete::plan::{DeletedCopiesReport, TopicDeletion, UndeletePlan},
    metadata::ControllerLocation,
};
use futures_util::future::join_all;
use host::{BACKOFF, Host, request::error::refusal, router::Route};
use network::{clock, task};
use protocol::error::ErrorCode;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

/// A broker that takes longer to report counts as not available.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// A broker that takes longer goes on with its checks, so a later attempt finds them done.
const HOLD_TIMEOUT: Duration = Duration::from_secs(20);

const DECIDE_TIMEOUT: Duration = Duration::from_secs(20);

own_calls! {
    /// Has a broker report its copies of deleted topics.
    pub struct ReportDeletedCopies {
        /// The broker applies the metadata up to this offset before it reports.
        offset: i64,
        /// The topic to report, or `None` for all topics.
        topic: Option<String>,
        /// The topic whose copies the broker must hold, which keeps them from being removed.
        hold: Option<Uuid>,
    } -> Vec<DeletedCopiesReport>;

    /// Has the active controller bring a topic back.
    pub struct DecideUndelete { plan: UndeletePlan } -> ();
}

/// The copies that the brokers have of deleted topics.
#[derive(Default)]
pub(super) struct DeletedCopiesSurvey {
    /// The reports, sorted by topic id and then by the age of the deletion.
    pub(super) reports: Vec<DeletedCopiesReport>,
    /// The ids of the brokers that have reported.
    pub(super) responding: Vec<i32>,
    /// The refusal of a broker that runs Apache Kafka, if there is one.
    pub(super) unsupported: Option<BrokerError>,
    /// The refusal of a broker that runs an older sordini, if there is one.
    pub(super) outdated: Option<BrokerError>,
}

impl DeletedCopiesSurvey {
    pub(super) fn reports_of(&self, topic_id: Uuid) -> &[DeletedCopiesReport] {
        let start = self.reports.partition_point(|it| it.deletion.topic_id < topic_id);
        let end = self.reports.partition_point(|it| it.deletion.topic_id <= topic_id);
        &self.reports[start..end]
    }
}

/// Collects the reports of all brokers that may lead partitions.
pub(super) async fn survey(
    host: &Arc<Host>,
    image: &ClusterImage,
    topic: Option<&str>,
) -> DeletedCopiesSurvey {
    let query =
        ReportDeletedCopies { offset: image.offset, topic: topic.map(str::to_owned), hold: None };
    let ids: Vec<i32> = image.brokers.keys().copied().filter(|id| image.is_active(*id)).collect();
    gather(host, &ids, &query, REPORT_TIMEOUT).await.0
}

/// Has the brokers of a survey hold their copies. Fails unless all do, because the one that has not may have the best copy.
pub(super) async fn hold(
    host: &Arc<Host>,
    survey: &DeletedCopiesSurvey,
    deletion: &TopicDeletion,
) -> Result<DeletedCopiesSurvey, BrokerError> {
    let query = ReportDeletedCopies {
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
pub(super) async fn decide(host: &Host, plan: UndeletePlan) -> Result<(), BrokerError> {
    let deadline = Instant::now() + DECIDE_TIMEOUT;
    let request = OwnRequest::from(DecideUndelete { plan });
    let attempts = async {
        while let Ok(location) = host.link().locate(deadline).await {
            let decided = match location {
                ControllerLocation::Here => Some(decide_here(host, request.call.clone()).await),
                location => host.router().call(Route::Controller(&location), &request).await.ok(),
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

/// Sends the query to these brokers. Returns their reports, and the first broker that has failed.
async fn gather(
    host: &Arc<Host>,
    ids: &[i32],
    query: &ReportDeletedCopies,
    limit: Duration,
) -> (DeletedCopiesSurvey, Option<(i32, BrokerError)>) {
    let request = &OwnRequest::from(query.clone());
    let query = |id: i32| async move {
        if id == host.node_id() {
            return report(host, query.clone()).await;
        }
        let response = host.router().call(Route::Broker(id), request).await;
        response
            .map_err(|_| BrokerError::new(ErrorCode::BrokerNotAvailable, "it cannot be reached"))?
    };
    let outcomes = join_all(ids.iter().map(|id| timeout(limit, query(*id)))).await;
    let mut survey = DeletedCopiesSurvey::default();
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
                match refusal.code {
                    ErrorCode::UnsupportedVersion => survey.unsupported = Some(refusal.clone()),
                    ErrorCode::InvalidRequest => survey.outdated = Some(refusal.clone()),
                    _ => (),
                }
                failure.get_or_insert((id, refusal));
            }
        }
    }
    survey.reports.sort_by_key(|it| (it.deletion.topic_id, it.deletion.offset));
    (survey, failure)
}

pub(super) async fn report(
    host: &Arc<Host>,
    query: ReportDeletedCopies,
) -> Result<Vec<DeletedCopiesReport>, BrokerError> {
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

/// Lets this node's controller decide. Fails with NOT_CONTROLLER unless that controller is active.
pub async fn decide_here(host: &Host, call: DecideUndelete) -> Result<(), BrokerError> {
    let decided = host.link().decisions().map_err(refusal)?.undelete_topic(call.plan).await;
    decided.map_err(refusal)?.map_err(refusal)
}
