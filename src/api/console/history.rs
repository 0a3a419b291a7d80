//! The last hour of metrics of this node, of a topic or of a group.

use console::reports::{
    QueryResult,
    history::{HistoryQuery, HistorySubject, MetricLines, SIZE, SamplingQuery, SamplingReport},
};

use super::QueryCall;

pub(super) async fn handle(
    call: QueryCall<'_>,
    HistoryQuery { subject }: HistoryQuery,
) -> QueryResult<MetricLines> {
    match &subject {
        HistorySubject::Node => call.describe_cluster()?,
        HistorySubject::Topic(name) => call.describe_topic(name)?,
        HistorySubject::Group(id) => call.describe_group(id)?,
    }
    let mut lines = call.broker.services.history.lines(&subject);
    // The permission is the same as for DescribeLogDirs.
    if call.describe_cluster().is_err() {
        lines.remove(SIZE);
    }
    Ok(lines)
}

pub(super) async fn sampling(call: QueryCall<'_>, _: SamplingQuery) -> QueryResult<SamplingReport> {
    let history = &call.broker.services.history;
    Ok(SamplingReport { since_ms: history.since_ms(), fenced_at: history.fenced_at() })
}
