//! The authorization of requests (pure).
//!
//! Kafka's ACLs know no subjects, so a subject counts as the topic that it is named after, with its context. A request for an alias is
//! authorized on the subject that the alias stands for. A schema that may be read makes the versions that it refers to readable, because
//! a deserializer needs them.

use std::collections::{HashSet, VecDeque};

use protocol::schema_validation::Validation;

use super::{RestCall, Result, error::RestCode};
use crate::{
    framing::RecordPart,
    record::subject,
    state::{StoredSchema, SubjectVersion},
};

/// The most versions that a search for a readable referrer visits.
const SEARCH_MAX: usize = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestOperation {
    Describe,
    Write,
    Delete,
    AlterConfigs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestResource<'a> {
    /// The topic that a subject is named after, which is the subject without `-key` or `-value`.
    Topic(&'a str),
    /// The resource for the config and the mode of a context.
    Cluster,
}

/// The permissions of a request's principal.
pub trait RestAuthorizer {
    /// Whether the principal may perform the operation. The decision is audited.
    fn allows(&self, operation: RestOperation, resource: RestResource<'_>) -> bool;

    /// Whether the principal may describe the topic. It filters lists, so it is not audited.
    fn shows(&self, topic: &str) -> bool;

    /// Returns the checks of the topic's records, which limit what the principal may register. An unknown topic has none.
    fn validation(&self, _topic: &str) -> Validation {
        Validation::default()
    }

    /// Whether the schemas of the topic's keys or values are a contract, which its producers may not change.
    fn is_contract(&self, _topic: &str, _part: RecordPart) -> bool {
        false
    }
}

/// A version, and the subject whose permission makes it readable.
pub(super) struct ReadGrant<'a> {
    pub(super) subject: &'a str,
    pub(super) version: &'a SubjectVersion,
    through: &'a str,
}

impl<'a> RestCall<'a> {
    /// Checks the principal's permission on `name`, which is a subject or a context.
    pub(super) fn authorize(&self, operation: RestOperation, name: &str) -> Result<()> {
        let resource = if subject::is_context(name) {
            RestResource::Cluster
        } else {
            RestResource::Topic(topic(name))
        };
        if self.authorizer.allows(operation, resource) {
            return Ok(());
        }
        Err(RestCode::Forbidden.because(match resource {
            RestResource::Cluster => {
                format!("User is denied operation {operation:?} on the cluster")
            }
            RestResource::Topic(_) => {
                format!("User is denied operation {operation:?} on Subject: {name}")
            }
        }))
    }

    pub(super) fn shows(&self, name: &str) -> bool {
        self.authorizer.shows(topic(name))
    }

    pub(super) fn is_contract(&self, name: &str) -> bool {
        [(RecordPart::Key, "-key"), (RecordPart::Value, "-value")].into_iter().any(
            |(part, suffix)| {
                let topic = name.strip_suffix(suffix);
                topic.is_some_and(|topic| self.authorizer.is_contract(topic, part))
            },
        )
    }

    /// Authorizes reading one version, which need not exist.
    pub(super) fn authorize_version(&self, name: &str, number: i32) -> Result<()> {
        let version = self.state.version(name, number);
        let grant = self.search(version.map(|version| (name, version)).into_iter());
        self.authorize(RestOperation::Describe, grant.map_or(name, |it| it.through))
    }

    /// Authorizes reading a schema that `ids` stand for. The refusal names no subject.
    pub(super) fn authorize_schema(&self, ids: &[&'a StoredSchema]) -> Result<ReadGrant<'a>> {
        let grant = self.grant(ids);
        let first = || Some(self.state.uses(&ids.first()?.id).next()?.0);
        let audited = grant.as_ref().map(|it| it.through).or_else(first);
        let is_allowed =
            audited.is_some_and(|it| self.authorize(RestOperation::Describe, it).is_ok());
        let denied =
            || RestCode::Forbidden.because("User is denied operation Describe on the schema");
        grant.filter(|_| is_allowed).ok_or_else(denied)
    }

    /// Finds a readable version that has one of the ids, preferably in the subject of the request. Nothing is audited.
    pub(super) fn grant(&self, ids: &[&'a StoredSchema]) -> Option<ReadGrant<'a>> {
        let state = self.state;
        let named = state.follow_alias(&self.query.subject);
        let preferred = ids.iter().filter_map(|it| Some((named, state.version_in(&it.id, named)?)));
        self.search(preferred.chain(ids.iter().flat_map(|it| state.uses(&it.id))))
    }

    /// Finds the first version that is readable itself, or else one that a readable schema refers to.
    fn search<'b>(
        &self,
        versions: impl Iterator<Item = (&'b str, &'b SubjectVersion)>,
    ) -> Option<ReadGrant<'b>>
    where
        'a: 'b,
    {
        let mut queue = VecDeque::new();
        for (subject, version) in versions {
            let grant = ReadGrant { subject, version, through: subject };
            if self.shows(subject) {
                return Some(grant);
            }
            queue.push_back((grant, version.number));
        }
        let mut seen = HashSet::new();
        let mut visited_count = 0;
        while let Some((grant, number)) = queue.pop_front() {
            let ids = self.state.referrers(grant.through, number);
            for (through, referrer) in
                ids.filter(|id| seen.insert(*id)).flat_map(|id| self.state.uses(id))
            {
                let grant = ReadGrant { through, ..grant };
                if self.shows(through) {
                    return Some(grant);
                }
                visited_count += 1;
                if SEARCH_MAX <= visited_count {
                    return None;
                }
                queue.push_back((grant, referrer.number));
            }
        }
        None
    }
}

/// Returns the topic whose ACLs hold for a subject.
pub fn topic(subject: &str) -> &str {
    let topic = subject.strip_suffix("-key");
    topic.or(subject.strip_suffix("-value")).unwrap_or(subject)
}
