//! Converts keys and values that have a schema id to JSON.

use std::collections::HashMap;

use client::registry::RegistryClient;
use registry::{
    framing::{FramedPayload, RecordPart, SchemaId},
    schema::ParsedSchema,
};

use super::FetchedRecord;
use crate::{ToolError, ToolResult, references, refuse};

/// The cache is cleared when it has this many schemas. It needs a limit because producers choose the ids.
const CACHED_MAX: usize = 1000;

#[derive(Debug)]
pub(super) struct SchemaDecoder {
    registry: RegistryClient,
    /// The cached schemas, by id and by subject, because the subject selects the context. An error says why the id has no usable schema.
    schemas: HashMap<(SchemaId, String), Result<ParsedSchema, String>>,
}

impl SchemaDecoder {
    pub(super) fn new(registry: RegistryClient) -> Self {
        Self { registry, schemas: HashMap::new() }
    }

    /// Converts `data`, which is that `part` of `record`, to JSON. Returns `None` if it has no schema id.
    ///
    /// # Errors
    /// [`ToolError::Refused`] if the record is at fault, so that it may be skipped. [`ToolError::Client`] if the registry is.
    pub(super) async fn json(
        &mut self,
        part: RecordPart,
        data: &[u8],
        record: &FetchedRecord,
    ) -> ToolResult<Option<String>> {
        let ((topic, partition), offset) = (&record.partition, record.offset);
        let undecodable = |why: String| {
            ToolError::Refused(format!(
                "Cannot decode the {part} at offset {offset} of {topic}-{partition}: {why}"
            ))
        };
        let headers: Vec<_> = record.headers.iter().collect();
        let headers = headers.iter().map(|(k, v)| (&k[..], v.as_deref()));
        let names_schema = |(key, value): (&[u8], Option<&[u8]>)| {
            key == part.header().as_bytes() && value.is_some()
        };
        let framed = match FramedPayload::parse(part, data, headers.clone()) {
            Ok(framed) => framed,
            Err(err) if headers.clone().any(names_schema) => {
                return Err(undecodable(err.to_string()));
            }
            Err(_) => return Ok(None),
        };
        let schema = self.schema(framed.id, format!("{topic}-{part}")).await?;
        let json = schema.as_ref().map_err(String::clone).and_then(|schema| {
            let parts = framed.split(schema.format());
            let json = parts.and_then(|(indexes, payload)| schema.to_json(&indexes, payload));
            json.map_err(|err| err.to_string())
        });
        json.map(Some).map_err(|why| undecodable(format!("schema {}: {why}", framed.id)))
    }

    async fn schema(
        &mut self,
        id: SchemaId,
        subject: String,
    ) -> ToolResult<&Result<ParsedSchema, String>> {
        let key = (id, subject);
        if !self.schemas.contains_key(&key) {
            let schema = match self.fetch(id, &key.1).await {
                Err(ToolError::Refused(why)) => Err(why),
                fetched => Ok(fetched?),
            };
            if CACHED_MAX <= self.schemas.len() {
                self.schemas.clear();
            }
            self.schemas.insert(key.clone(), schema);
        }
        Ok(&self.schemas[&key])
    }

    async fn fetch(&mut self, id: SchemaId, subject: &str) -> ToolResult<ParsedSchema> {
        let entry = match id {
            SchemaId::Id(id) => self.registry.by_id(id, Some(subject)).await,
            SchemaId::Guid(guid) => self.registry.by_guid(guid).await,
        };
        match entry {
            Err(err) if err.is_not_found() => refuse("the registry does not have it"),
            entry => references::parse(&mut self.registry, entry?).await,
        }
    }
}
