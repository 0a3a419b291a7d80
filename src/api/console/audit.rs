//! The query for the recent entries of this broker's audit log.

use client::audit::AuditEntry;
use console::reports::{QueryError, QueryResult, audit::AuditQuery};
use security::acl::Operation;

use super::QueryCall;

/// One permission shows all entries, because an audit log with gaps would mislead its reader.
pub(super) async fn handle(call: QueryCall<'_>, _: AuditQuery) -> QueryResult<Vec<AuditEntry>> {
    let forbidden = |_| QueryError::Forbidden("DESCRIBE_CONFIGS on the cluster".to_owned());
    call.ctx.access.cluster(Operation::DESCRIBE_CONFIGS).map_err(forbidden)?;
    Ok(call.broker.audit_log().recent())
}
