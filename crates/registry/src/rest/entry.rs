//! A version of a subject, as responses show it (pure).

use super::{Error, RestCall, Result};
use crate::{
    json::Json,
    record::{fields::JsonFields, subject},
    schema::ParsedSchema,
    state::{StoredSchema, SubjectVersion},
};

/// Returns a version's fields, with the stored text.
pub(super) fn entry(name: &str, version: &SubjectVersion) -> JsonFields {
    JsonFields::default()
        .with("subject", name)
        .with("version", version.number)
        .with("id", version.schema.id.number)
        .with("guid", version.schema.guid)
        .and(version.schema.content.fields())
        .with("ts", version.timestamp)
        .with("deleted", version.is_deleted)
}

impl RestCall<'_> {
    /// Returns a version's fields, with the text in the request's `format`, and the references in its `referenceFormat`.
    pub(super) fn entry(&self, name: &str, version: &SubjectVersion) -> Result<JsonFields> {
        let mut entry = entry(name, version);
        if self.is_formatted(&version.schema) {
            entry.set("schema", Json::String(self.text(&version.schema)?));
        }
        let context = subject::context(name);
        let references = &version.schema.content.references;
        if self.query.qualifies_references && !context.is_empty() && !references.is_empty() {
            let mut references = references.clone();
            for reference in
                references.iter_mut().filter(|it| subject::context(&it.subject).is_empty())
            {
                reference.subject.insert_str(0, context);
            }
            entry = entry.with("references", references);
        }
        Ok(entry)
    }

    /// Returns the text in the request's `format`. The stored text needs no parser, so it is served even if it does not parse.
    pub(super) fn text(&self, schema: &StoredSchema) -> Result<String> {
        let mut text = None;
        if self.is_formatted(schema) {
            let parsed = self.state.parsed(schema).map_err(Error::invalid_schema)?;
            text = self.formatted(&parsed)?;
        }
        Ok(text.unwrap_or_else(|| schema.content.text.clone()))
    }

    pub(super) fn formatted(&self, schema: &ParsedSchema) -> Result<Option<String>> {
        schema.formatted(&self.query.format).map_err(Error::invalid_schema)
    }

    pub(super) fn is_formatted(&self, schema: &StoredSchema) -> bool {
        schema.format().has_form(&self.query.format)
    }
}
