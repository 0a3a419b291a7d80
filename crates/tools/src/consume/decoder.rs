//! The schemas of the records that are printed, from a registry.

use std::{collections::BTreeMap, sync::Arc};

use client::registry::RegistryClient;
use contents::{
    hit::Decoders,
    schemas::{ScanSchemas, SchemaLookup},
};
use protocol::record::RecordView;
use registry::framing::{RecordPart, SchemaId};

use crate::{ToolError, ToolResult, references};

pub(super) struct SchemaDecoder {
    registry: Option<RegistryClient>,
    decoders: Decoders,
    /// The schemas of each topic, because its subjects select the context of an id.
    topics: BTreeMap<String, ScanSchemas<'static>>,
}

impl SchemaDecoder {
    pub(super) fn new(registry: Option<RegistryClient>, decoders: Decoders) -> Self {
        Self { registry, decoders, topics: BTreeMap::new() }
    }

    pub(super) fn has_registry(&self) -> bool {
        self.registry.is_some()
    }

    /// Returns schemas that include those of these parts of the record.
    ///
    /// # Errors
    /// If the registry is at fault. An unknown or invalid schema is a fault of the record, which shows when it is decoded.
    pub(super) async fn schemas(
        &mut self,
        topic: &str,
        record: &RecordView<'_>,
        parts: &[RecordPart],
    ) -> ToolResult<&ScanSchemas<'static>> {
        if !self.topics.contains_key(topic) {
            let schemas =
                ScanSchemas::new(&without_registry).with_decoders(self.decoders).for_tool();
            self.topics.insert(topic.to_owned(), schemas);
        }
        let schemas = &self.topics[topic];
        while let Some(registry) = &mut self.registry
            && let Some((part, id)) =
                parts.iter().find_map(|part| Some((*part, schemas.missing(*part, record)?)))
        {
            // The future is boxed, because it is large and the future around it is made for each record.
            let lookup = Box::pin(fetch(registry, id, &format!("{topic}-{part}"))).await?;
            schemas.insert(part, id, lookup);
        }
        Ok(schemas)
    }
}

fn without_registry(_: RecordPart, _: SchemaId) -> SchemaLookup {
    Err("decoding needs --registry".to_owned())
}

async fn fetch(
    registry: &mut RegistryClient,
    id: SchemaId,
    subject: &str,
) -> ToolResult<SchemaLookup> {
    let Some(entry) = references::find(registry, id, subject).await? else {
        return Ok(Err("the registry does not have it".to_owned()));
    };
    match references::parse(registry, entry).await {
        Err(ToolError::Refused(why)) => Ok(Err(why)),
        parsed => Ok(Ok(Arc::new(parsed?))),
    }
}
