//! Parses a schema of a registry, for which it fetches the schemas that it refers to.

use std::collections::HashSet;

use client::registry::{RegistryClient, SchemaEntry, SchemaReference};
use registry::{
    framing::SchemaId,
    schema::{ParsedSchema, SchemaType},
    source::SchemaSource,
};

use crate::{ToolError, ToolResult};

/// The limits of [`ParsedSchema::parse_stored`] on all references together.
const COUNT_MAX: usize = 1000;
const SIZE_MAX: usize = 8 << 20;

/// Fetches the schema that a record names, or returns `None` if the registry lacks it. `subject` selects the context of an id.
pub(super) async fn find(
    registry: &mut RegistryClient,
    id: SchemaId,
    subject: &str,
) -> ToolResult<Option<SchemaEntry>> {
    let entry = match id {
        SchemaId::Id(id) => registry.by_id(id, Some(subject)).await,
        SchemaId::Guid(guid) => registry.by_guid(guid).await,
    };
    match entry {
        Err(err) if err.is_not_found() => Ok(None),
        entry => Ok(Some(entry?)),
    }
}

/// Fetches the schemas that `entry` refers to, and parses it.
///
/// # Errors
/// [`ToolError::Refused`] if the schema is at fault, [`ToolError::Client`] if the registry is.
pub(super) async fn parse(
    registry: &mut RegistryClient,
    entry: SchemaEntry,
) -> ToolResult<ParsedSchema> {
    let invalid = |why: &dyn std::fmt::Display| {
        ToolError::Refused(format!("the schema cannot be parsed: {why}"))
    };
    let format = entry.definition.format.parse::<SchemaType>();
    let format = format.map_err(|_| invalid(&"its type is unknown"))?;
    let mut names = HashSet::new();
    let mut size = 0;
    // The search is depth first, so that each schema comes after those that it refers to. The root comes last.
    let mut path = vec![VisitedSchema::new(String::new(), entry)];
    let mut closure = Vec::new();
    while let Some(visit) = path.last_mut() {
        let Some(reference) = visit.references.next() else {
            closure.extend(path.pop());
            continue;
        };
        if !names.insert(reference.name.clone()) {
            continue;
        }
        let subject = qualified(&reference.subject, &visit.subject);
        let entry = match registry.version(&subject, reference.version, true).await {
            Err(err) if err.is_not_found() => return Err(invalid(&err)),
            entry => entry?,
        };
        size += entry.definition.text.len();
        if COUNT_MAX < names.len() || SIZE_MAX < size {
            return Err(invalid(&"its references are too many or too large"));
        }
        let subject = Some(subject);
        path.push(VisitedSchema::new(reference.name, SchemaEntry { subject, ..entry }));
    }
    let mut sources: Vec<SchemaSource<'_>> = closure.iter().map(VisitedSchema::source).collect();
    let text = sources.pop().map_or("", |root| root.text);
    ParsedSchema::parse_stored(format, text, &sources).map_err(|err| invalid(&err))
}

/// A schema, with the references that are still to be fetched.
struct VisitedSchema {
    name: String,
    subject: String,
    text: String,
    references: std::vec::IntoIter<SchemaReference>,
}

impl VisitedSchema {
    fn new(name: String, entry: SchemaEntry) -> Self {
        Self {
            name,
            subject: entry.subject.unwrap_or_default(),
            text: entry.definition.text,
            references: entry.definition.references.into_iter(),
        }
    }

    fn source(&self) -> SchemaSource<'_> {
        SchemaSource { name: &self.name, text: &self.text }
    }
}

/// Returns `subject` with its context. A subject that names no context is in that of its `referrer`.
fn qualified(subject: &str, referrer: &str) -> String {
    let context = referrer.strip_prefix(":.");
    match context.and_then(|rest| rest.split_once(':')) {
        Some((context, _)) if !subject.starts_with(":.") => format!(":.{context}:{subject}"),
        _ => subject.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_stays_in_the_context_of_its_referrer() {
        for (subject, referrer, expected) in
            [("a", "b:c", "a"), ("a", ":.x:b:c", ":.x:a"), (":.y:a", ":.x:b", ":.y:a")]
        {
            assert_eq!(qualified(subject, referrer), expected);
        }
    }
}
