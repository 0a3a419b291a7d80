//! The last hour of metrics of this node, of a topic or of a group.

use std::sync::Arc;

use console::reports::{
    QueryError,
    history::{HistoryQuery, HistorySubject, MetricLines, SIZE, SamplingQuery, SamplingReport},
};
use host::request::Context;

use super::{
    groups::describe_group,
    topics::{describe_cluster, describe_topic},
};
use crate::broker::Broker;

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    HistoryQuery { subject }: HistoryQuery,
) -> Result<MetricLines, QueryError> {
    let cluster = describe_cluster(ctx);
    let sees_cluster = cluster.is_ok();
    match &subject {
        HistorySubject::Node => cluster?,
        HistorySubject::Topic(name) => describe_topic(ctx, name)?,
        HistorySubject::Group(id) => describe_group(ctx, id)?,
    }
    let mut lines = broker.services.history.lines(&subject);
    // The permission is the same as for DescribeLogDirs.
    if !sees_cluster {
        lines.remove(SIZE);
    }
    Ok(lines)
}

pub(super) async fn sampling(
    broker: &Arc<Broker>,
    _: &Context,
    _: SamplingQuery,
) -> Result<SamplingReport, QueryError> {
    let history = &broker.services.history;
    Ok(SamplingReport { since_ms: history.since_ms(), fenced_at: history.fenced_at() })
}
