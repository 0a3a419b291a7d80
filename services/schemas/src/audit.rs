//! The audit of the registry's changes. The broker that has the client's request logs them, and not the leader that it forwards to.

use host::request::{
    audit,
    audit::{AuditCaller, AuditLog, AuditOutcome, ResourceChange, pair, word},
};
use hyper::http::{StatusCode, header};
use registry::state::RegistryState;
use serde_json::Value;

use super::{RegistryCall, Response};

/// The fields of a request whose values are logged. Others, such as rules and metadata, may hold secrets.
const SHOWN: [&str; 8] = [
    "alias",
    "compatibility",
    "compatibilityGroup",
    "id",
    "mode",
    "normalize",
    "schemaType",
    "version",
];

/// A change that is being made. It is logged when it is dropped, so the log has it even if the client disconnects meanwhile.
pub(super) struct AuditedChange<'a> {
    log: &'a AuditLog,
    caller: AuditCaller,
    operation: &'static str,
    subject: String,
    values: Vec<String>,
    outcome: AuditOutcome,
}

impl<'a> AuditedChange<'a> {
    /// Returns `None` for a request that only reads.
    pub(super) fn begin(
        log: &'a AuditLog,
        call: &RegistryCall,
        state: &RegistryState,
    ) -> Option<Self> {
        let (operation, subject, mut values) = call.request.change(state)?;
        let body: Value = serde_json::from_slice(call.http.body()).unwrap_or_default();
        let fields = body.as_object().into_iter().flatten();
        let fields = fields.filter(|(_, value)| !value.as_array().is_some_and(Vec::is_empty));
        values.extend(fields.filter(|(name, _)| *name != "schema").map(
            |(name, value)| match value {
                _ if !SHOWN.contains(&name.as_str()) => format!("{}=[hidden]", word(name)),
                Value::String(text) => pair(name, text),
                other => pair(name, &other.to_string()),
            },
        ));
        let user_agent = call.http.headers().get(header::USER_AGENT);
        let user_agent = user_agent.and_then(|value| value.to_str().ok());
        let caller = audit::client(call.principal.as_str(), call.host, user_agent);
        let subject = subject.to_owned();
        Some(Self { log, caller, operation, subject, values, outcome: audit::no_response() })
    }

    pub(super) fn end(mut self, response: &Response) {
        let status = response.status();
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let error = || body["error_code"].to_string();
        self.outcome = match status {
            StatusCode::OK | StatusCode::NO_CONTENT => AuditOutcome::Succeeded,
            _ if status.is_server_error() => AuditOutcome::Unknown(error()),
            _ => AuditOutcome::Refused(error()),
        };
        self.values.extend(body["id"].as_i64().map(|id| format!("schema.id={id}")));
    }
}

impl Drop for AuditedChange<'_> {
    fn drop(&mut self) {
        let change = ResourceChange {
            operation: self.operation,
            resource_type: "subject",
            resource: &self.subject,
            values: &self.values,
            previous: &[],
        };
        self.log.record(&self.caller, change, &self.outcome);
    }
}
