//! The audit of Kafka requests. An [`Attempt`] notes what a request would change, and logs that with the outcomes in its response.
//!
//! The node that runs the handler logs the change. For a forwarded request that is the active controller, which has the real caller from
//! the envelope, even if the broker runs Apache Kafka. The controller says in its response that it has logged the change. Without that
//! [`confirmation`], the forwarding broker logs it.

pub(super) mod changes;
mod outcomes;
mod previous;

use std::{collections::HashSet, mem, sync::Arc};

use activity::{
    connection::ConnectionActivity,
    refusals::{fields, fields::ErrorFields},
};
use bytes::Bytes;
use host::request::{
    Context, audit,
    audit::{AuditCaller, AuditLog, AuditOutcome, ResourceChange},
};
use parking_lot::Mutex;
use protocol::{
    error::ErrorCode,
    request::{DecodedRequest, RequestBody, RequestHeader},
};
use security::acl::{CLUSTER_NAME, Operation, ResourceType, access::RequestAccess};

use self::{changes::RequestedChange, outcomes::ResponseCodes};
use super::forwarding::is_passed_on;
use crate::broker::Broker;

/// The values of [`tag::AUDITED`](protocol::extensions::tag::AUDITED) in the response to an envelope. They say whether the controller that
/// has logged the change is also a broker. If it is not, the forwarding broker keeps the entry for the console, which queries only brokers.
const BY_BROKER: &[u8] = &[1];
const BY_PURE_CONTROLLER: &[u8] = &[0];

/// [`AuditLog::record`] or [`AuditLog::keep`].
type Recorder = fn(&AuditLog, &AuditCaller, ResourceChange<'_>, &AuditOutcome);

/// The changes of a request that is being served. If it is dropped before its response, it logs them with an unknown outcome.
pub(super) struct Attempt {
    log: Arc<AuditLog>,
    caller: AuditCaller,
    access: RequestAccess,
    operation: String,
    version: i16,
    /// The request needs the active controller, and this node has none.
    lacks_controller: bool,
    /// Empty once the attempt has ended.
    changes: Mutex<Vec<RequestedChange>>,
}

impl Attempt {
    /// Returns `None` if the request is no administrative change.
    pub(super) fn begin(
        broker: &Broker,
        ctx: &Context,
        (header, body): (&RequestHeader, &RequestBody),
        activity: Option<&ConnectionActivity>,
    ) -> Option<Box<Self>> {
        let (operation, changes) = changes::of(broker, ctx, (header.api_key, body), activity)?;
        Some(Box::new(Self {
            log: Arc::clone(broker.audit_log()),
            caller: audit::sender(ctx),
            access: ctx.access.detached(),
            operation,
            version: header.version,
            lacks_controller: is_passed_on(header.api_key) && broker.link().active().is_none(),
            changes: Mutex::new(changes),
        }))
    }

    /// Like [`Self::begin`], for a request that another node serves.
    pub(super) fn begin_remote(
        broker: &Broker,
        ctx: &Context,
        request: &DecodedRequest,
    ) -> Option<Box<Self>> {
        let mut attempt = Self::begin(broker, ctx, (&request.header, &request.body), None)?;
        attempt.lacks_controller = false;
        Some(attempt)
    }

    /// Logs the changes of a request that this node has served.
    ///
    /// `is_withheld` means that the client does not get this response, because the broker repeats the request at another controller. Such a
    /// request is logged only if this node's controller was active, and so may have proposed the change.
    pub(super) fn end(&self, response: &dyn ErrorFields, is_withheld: bool) {
        if is_withheld && self.lacks_controller {
            self.cancel();
        } else {
            self.report(Some(response), AuditLog::record);
        }
    }

    /// Ends the attempt with the response of another node, and logs the changes unless that node has done so. `frame` begins with its size,
    /// and `confirmation` is that node's [`confirmation`].
    pub(super) fn end_remote(
        &self,
        header: &RequestHeader,
        frame: &Bytes,
        confirmation: Option<&[u8]>,
    ) {
        let recorder: Recorder = match confirmation {
            None => AuditLog::record,
            Some(BY_PURE_CONTROLLER) => AuditLog::keep,
            Some(_) => return self.cancel(),
        };
        self.report(fields::of_forwarded(header, frame.clone()).as_deref(), recorder);
    }

    /// Ends the attempt without a line, because no node has served the request.
    pub(super) fn cancel(&self) {
        self.changes.lock().clear();
    }

    fn report(&self, response: Option<&dyn ErrorFields>, recorder: Recorder) {
        let mut changes = mem::take(&mut *self.changes.lock());
        let codes = response.map(|it| ResponseCodes::read(it, self.version, &mut changes));
        let mut codes = codes.unwrap_or_default();
        // A small request can repeat one change many thousand times.
        let mut reported = HashSet::new();
        for requested in &changes {
            let RequestedChange { resource_type, resource, .. } = requested;
            for (code, values) in codes.group(requested) {
                if reported.insert((resource_type, resource, code, values.clone())) {
                    let previous = requested.previous_of(&values);
                    let change = ResourceChange {
                        operation: &self.operation,
                        resource_type,
                        resource,
                        values: &values,
                        previous: &previous,
                    };
                    recorder(&self.log, &self.caller, change, &self.outcome(change, code));
                }
            }
        }
    }

    fn outcome(&self, change: ResourceChange<'_>, code: Option<i16>) -> AuditOutcome {
        let inactive = [ErrorCode::NotController, ErrorCode::NotLeaderOrFollower];
        let was_not_proposed =
            self.lacks_controller && inactive.iter().any(|it| code == Some(it.code()));
        match code.map_or_else(audit::no_response, audit::outcome_of) {
            AuditOutcome::Unknown(error) if was_not_proposed || !self.may_change(change) => {
                AuditOutcome::Refused(error)
            }
            outcome => outcome,
        }
    }

    /// Whether the client has any permission that could allow the change. If it has none, an unknown outcome is logged as a refusal. Only
    /// refusals are rate-limited, so such a client could otherwise flood the log by provoking timeouts.
    fn may_change(&self, change: ResourceChange<'_>) -> bool {
        use Operation as O;
        let changing = [O::CREATE, O::DELETE, O::ALTER, O::ALTER_CONFIGS];
        let changing = changing.iter().fold(0, |bits, operation| bits | 1 << operation.0);
        let has_any = |bits: i32, kind, name: &str| self.access.operations(bits, kind, name) != 0;
        has_any(changing | 1 << O::CLUSTER_ACTION.0, ResourceType::CLUSTER, CLUSTER_NAME)
            || match change.resource_type {
                "topic" => has_any(changing, ResourceType::TOPIC, change.resource),
                "group" => has_any(changing | 1 << O::READ.0, ResourceType::GROUP, change.resource),
                // A client needs no ACL for its own tokens.
                other => other == "token",
            }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.report(None, AuditLog::record);
    }
}

/// The value by which this node tells a forwarding broker that it logs the changes in envelopes.
pub(super) fn confirmation(broker: &Broker) -> Bytes {
    Bytes::from_static(if broker.fixed_config().is_broker { BY_BROKER } else { BY_PURE_CONTROLLER })
}
