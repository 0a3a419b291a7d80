//! Whether a schema may follow the versions of a subject (pure).

use std::collections::BTreeSet;

use super::{
    CompatibilityLevel, Error, RestCall, RestOperation, RestReply, Result,
    proposal::ProposedSchema,
    route::{SchemaBody, VersionRef},
};
use crate::{
    json_schema,
    record::{config::ConfiguredPolicy, content::SchemaContent, fields::JsonFields},
    state::SubjectVersion,
};

/// The most steps for all comparisons of a request. A step takes about 100 ns.
pub(super) const STEPS_MAX: u64 = 2_000_000;

/// The property with the names that no field may have, separated by commas. `validateFields` enforces it.
const RESERVED: &str = "confluent:reserved";

impl<'a> RestCall<'a> {
    /// Checks a schema's compatibility with one version, or without a selector as a registration would.
    pub(super) fn check(
        &self,
        name: &'a str,
        selector: Option<VersionRef>,
        body: &SchemaBody,
    ) -> Result<RestReply> {
        self.authorize(RestOperation::Describe, name)?;
        let only = match selector {
            None => None,
            Some(VersionRef::Latest) => self.state.latest(name),
            Some(VersionRef::Number(number)) => {
                let version = self.state.version(name, number).filter(|it| !it.is_deleted);
                Some(version.ok_or_else(|| Error::version_not_found(number))?)
            }
        };
        let mut proposal = self.proposal(name, body)?;
        let messages = match proposal.find_registered(body)? {
            Some(_) if selector.is_none() => Vec::new(),
            known => {
                known.map_or_else(|| self.check_new(&proposal), |_| Ok(()))?;
                self.incompatibilities(&proposal, only)?
            }
        };
        let verdict = JsonFields::default().with("is_compatible", messages.is_empty());
        Ok(RestReply::of(verdict.with("messages", self.query.verbose.then_some(messages))))
    }

    /// Returns the differences from the newest version that the proposal does not fit, or none if it fits all that its level requires.
    pub(super) fn incompatibilities(
        &self,
        proposal: &ProposedSchema<'_>,
        only: Option<&SubjectVersion>,
    ) -> Result<Vec<String>> {
        let config = &proposal.config;
        let new = proposal.schema()?;
        let level = config.level.unwrap_or(self.server.compatibility);
        let policy = match config.policy {
            Some(ConfiguredPolicy::Lenient) => json_schema::CompatibilityPolicy::Lenient,
            Some(ConfiguredPolicy::Strict) | None => json_schema::CompatibilityPolicy::Strict,
        };
        let validates_fields = config.validate_fields == Some(true);
        let mut messages = Vec::new();
        if validates_fields {
            let previous = only.or(self.state.latest(proposal.subject));
            messages = reserved_field_faults(proposal, previous)?;
        }
        let parser = self.state.parser();
        let mut steps = STEPS_MAX;
        for version in self.predecessors(proposal, level, only) {
            let failed = |reason: &dyn std::fmt::Display| {
                let number = version.number;
                Error::invalid_schema(format_args!(
                    "it cannot be compared with version {number}: {reason}"
                ))
            };
            let old = parser.parse(&version.schema);
            let old = old.ok_or_else(|| failed(&"the versions are too large together"))?;
            let old = old.map_err(|reason| failed(&reason))?;
            let directions = [(is_backward(level), new, &old), (is_forward(level), &old, new)];
            for (_, reader, writer) in directions.into_iter().filter(|it| it.0) {
                let found = reader.incompatibilities(writer, policy, &mut steps);
                messages.extend(found.map_err(|reason| failed(&reason))?);
            }
            if !messages.is_empty() {
                messages.push(format!("{{oldSchemaVersion: {}}}", version.number));
                break;
            }
        }
        if !messages.is_empty() {
            messages.push(format!(
                "{{validateFields: '{validates_fields}', compatibility: '{level}'}}"
            ));
        }
        Ok(messages)
    }

    /// Returns the versions to compare with, the newest first.
    fn predecessors<'b>(
        &'b self,
        proposal: &ProposedSchema<'_>,
        level: CompatibilityLevel,
        only: Option<&'b SubjectVersion>,
    ) -> Vec<&'b SubjectVersion> {
        let count = match level {
            CompatibilityLevel::None => 0,
            CompatibilityLevel::Backward
            | CompatibilityLevel::Forward
            | CompatibilityLevel::Full => 1,
            CompatibilityLevel::BackwardTransitive
            | CompatibilityLevel::ForwardTransitive
            | CompatibilityLevel::FullTransitive => usize::MAX,
        };
        let group = proposal.config.group.as_deref();
        let own_group = group.and_then(|name| proposal.content.property(name));
        let versions = self.state.versions(proposal.subject).rev().filter(|version| {
            !version.is_deleted
                && only.is_none_or(|only| only.number == version.number)
                && (own_group.is_none()
                    || own_group == group.and_then(|it| version.schema.content.property(it)))
        });
        versions.take(count).collect()
    }
}

fn is_backward(level: CompatibilityLevel) -> bool {
    !matches!(
        level,
        CompatibilityLevel::None
            | CompatibilityLevel::Forward
            | CompatibilityLevel::ForwardTransitive
    )
}

fn is_forward(level: CompatibilityLevel) -> bool {
    !matches!(
        level,
        CompatibilityLevel::None
            | CompatibilityLevel::Backward
            | CompatibilityLevel::BackwardTransitive
    )
}

/// Returns the violations of `validateFields`: a reserved name must stay reserved, and no field may have it.
fn reserved_field_faults(
    proposal: &ProposedSchema<'_>,
    previous: Option<&SubjectVersion>,
) -> Result<Vec<String>> {
    const MESSAGES_MAX: usize = 100;
    let own = reserved(&proposal.content);
    let earlier = previous.map(|it| reserved(&it.schema.content)).unwrap_or_default();
    let removed = earlier.difference(&own).map(|name| {
        format!("The new schema has reserved field {name} removed from its metadata which is present in the old schema's metadata.")
    });
    let fields = proposal.schema()?.field_names().unwrap_or_default();
    let used = fields.iter().filter(|name| own.contains(name.as_str()));
    let used = used.map(|name| {
        format!("The new schema has field that conflicts with the reserved field {name}.")
    });
    Ok(removed.chain(used).take(MESSAGES_MAX).collect())
}

fn reserved(content: &SchemaContent) -> BTreeSet<&str> {
    let names = content.property(RESERVED).unwrap_or_default().split(',');
    names.map(str::trim).filter(|name| !name.is_empty()).collect()
}
