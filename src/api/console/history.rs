//! The last hour of metrics of this node, of a topic or of a group.

use std::sync::Arc;

use console::reports::{
    Refusal,
    history::{History, Lines, SIZE, Sampled, Sampling, Subject},
};
use security::acl::Operation;

use crate::{broker::Broker, request::Context};

pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    History { subject }: History,
) -> Result<Lines, Refusal> {
    let sees_cluster = ctx.access.has_cluster(Operation::DESCRIBE);
    let (is_allowed, resource) = match &subject {
        Subject::Node => (sees_cluster, "the cluster".to_owned()),
        Subject::Topic(name) => (ctx.access.sees_topic(name), format!("the topic {name}")),
        Subject::Group(id) => (ctx.access.sees_group(id), format!("the group {id}")),
    };
    if !is_allowed {
        return Err(Refusal::Forbidden(format!("DESCRIBE on {resource}")));
    }
    let mut lines = broker.services.history.lines(&subject);
    // As in DescribeLogDirs.
    if !sees_cluster {
        lines.remove(SIZE);
    }
    Ok(lines)
}

pub(super) async fn sampling(
    broker: &Arc<Broker>,
    _: &Context,
    _: Sampling,
) -> Result<Sampled, Refusal> {
    let history = &broker.services.history;
    Ok(Sampled {
        since_ms: history.since_ms(),
        fenced_at: history.fenced_at(),
    })
}
