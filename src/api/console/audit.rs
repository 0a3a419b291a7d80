//! The query for the recent entries of this broker's audit log.

use std::sync::Arc;

use console::reports::{
    QueryError,
    audit::{AuditEntry, AuditQuery},
};
use host::request::Context;
use security::acl::Operation;

use crate::broker::Broker;

/// One permission shows all entries, because an audit log with gaps would mislead its reader.
pub(super) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    _: AuditQuery,
) -> Result<Vec<AuditEntry>, QueryError> {
    let forbidden = |_| QueryError::Forbidden("DESCRIBE_CONFIGS on the cluster".to_owned());
    ctx.access.cluster(Operation::DESCRIBE_CONFIGS).map_err(forbidden)?;
    Ok(broker.audit_log().recent())
}
