//! The audit, which finds what would stop working if this registry took over the topic of another (pure).
//!
//! Each version goes through the code that serves it later: the parser, a look-up, a comparison, and the compiler of payload checks.

use std::fmt;

use super::{
    CompatibilityLevel, RestAuthorizer, RestCall, RestOperation, RestResource, ServerInfo,
    compatibility::STEPS_MAX, query::RestQuery, route::SchemaBody,
};
use crate::{
    json_schema::CompatibilityPolicy,
    schema::ParsedSchema,
    state::{RegistryState, SubjectVersion},
};

/// The property by which Confluent marks metadata whose sensitive values it has encrypted.
const ENCRYPTED: &str = "__enc__";

/// A version that would not work as it does now. `{}` prints it as a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditFinding {
    subject: String,
    version: i32,
    id: i32,
    is_deleted: bool,
    fault: String,
}

struct AllowAll;

/// Returns the findings of all versions, by subject and version. A soft-deleted version only has to read and check records.
pub fn findings(state: &RegistryState) -> Vec<AuditFinding> {
    let server = ServerInfo {
        cluster_id: String::new(),
        version: String::new(),
        commit_id: String::new(),
        compatibility: CompatibilityLevel::Backward,
        records_size_max: 0,
    };
    let call =
        RestCall { state, server: &server, authorizer: &AllowAll, query: &RestQuery::default() };
    let mut findings = Vec::new();
    for (name, subject) in state.subjects() {
        for version in subject.versions() {
            findings.extend(call.faults(name, version).into_iter().map(|fault| AuditFinding {
                subject: name.to_owned(),
                version: version.number,
                id: version.schema.id.number,
                is_deleted: version.is_deleted,
                fault,
            }));
        }
    }
    findings
}

impl RestCall<'_> {
    /// Returns the version's faults, each of which completes a sentence about it.
    fn faults(&self, name: &str, version: &SubjectVersion) -> Vec<String> {
        let stored = &version.schema;
        let mut faults = Vec::new();
        if stored.content.property(ENCRYPTED).is_some() {
            faults.push(
                "has encrypted sensitive metadata, which would be served as ciphertext".into(),
            );
        }
        let closure = self.state.closure(&stored.id.context, &stored.content);
        let schema = match closure.and_then(|it| it.parse_stored()) {
            Ok(schema) => schema,
            Err(reason) => {
                faults.push(format!("would not parse, so it could be served, but not be found in another spelling, evolve or check payloads: {reason}"));
                return faults;
            }
        };
        let mut note = |what: &str, result: Result<(), String>| {
            faults.extend(result.err().map(|reason| format!("would not {what}: {reason}")));
        };
        if !version.is_deleted {
            note("be found", self.is_found(name, version));
            note("evolve", self.evolves(name, version, &schema));
        }
        note("check payloads", schema.compile().map_err(|it| it.to_string()));
        faults
    }

    fn is_found(&self, name: &str, version: &SubjectVersion) -> Result<(), String> {
        let body = SchemaBody { content: version.schema.content.clone(), id: None, version: None };
        let proposal = self.proposal(name, &body);
        match proposal.and_then(|it| it.look_up(|it| it.number == version.number)) {
            Ok(found) => found.map(drop).ok_or_else(|| "a look-up of its text misses it".into()),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Checks that the subject can get a next version, which would be compared with `version` and keep most of the latest one's text.
    fn evolves(
        &self,
        name: &str,
        version: &SubjectVersion,
        schema: &ParsedSchema,
    ) -> Result<(), String> {
        let config = self.state.config(name);
        let is_latest = self.state.latest(name).is_some_and(|it| it.number == version.number);
        if is_latest && config.validates_new_schemas() {
            let stored = &version.schema;
            let closure = self.state.closure(&stored.id.context, &stored.content);
            closure.and_then(|it| it.parse()).map_err(|reason| {
                format!("a next version must not repeat this, unless validateNewSchemas is false: {reason}")
            })?;
        }
        if config.level == Some(CompatibilityLevel::None) {
            return Ok(());
        }
        match schema.incompatibilities(schema, CompatibilityPolicy::Strict, &mut { STEPS_MAX }) {
            Ok(messages) => messages
                .first()
                .map_or(Ok(()), |it| Err(format!("it is not compatible with itself: {it}"))),
            Err(reason) => Err(reason.to_string()),
        }
    }
}

impl RestAuthorizer for AllowAll {
    fn allows(&self, _: RestOperation, _: RestResource<'_>) -> bool {
        true
    }

    fn shows(&self, _: &str) -> bool {
        true
    }
}

impl fmt::Display for AuditFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let deleted = if self.is_deleted { ", soft-deleted" } else { "" };
        write!(
            f,
            "Version {} of subject {} (id {}{deleted}) {}",
            self.version, self.subject, self.id, self.fault
        )
    }
}
