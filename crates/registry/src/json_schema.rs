//! JSON Schema: drafts 4, 6, 7 (the default), 2019-09 and 2020-12.
//!
//! A schema and its references become one graph in one vocabulary. The comparison and the check of
//! payloads both work on that graph, so only `resolver` interprets a `$ref`, and it knows nothing
//! but the given texts: no URL is fetched and no file is read.

mod compatibility;
mod decimal;
mod graph;
mod pattern;
mod payload;
mod resolver;
mod sample;
mod steps;

use std::sync::OnceLock;

use get_size2::GetSize;

use self::{graph::SchemaGraph, payload::PayloadValidator};
use crate::json::Json;
use crate::source::{InvalidInput, Result, SchemaSource};

/// Confluent's `compatibilityPolicy`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum CompatibilityPolicy {
    #[default]
    Strict,
    /// Optional properties may be added and removed, and an object may be closed.
    Lenient,
}

#[derive(Debug)]
pub struct JsonSchema {
    document: Json,
    graph: SchemaGraph,
    validator: OnceLock<Result<PayloadValidator>>,
}

impl JsonSchema {
    /// Refuses a keyword with a value of the wrong kind, and a `$ref` that leads neither into the
    /// text nor into `references`. As in Confluent's registry, unused definitions are not checked.
    pub fn parse(text: &str, references: &[SchemaSource<'_>]) -> Result<Self> {
        let mut document = Json::parse(text)?;
        decimal::respell_numbers(&mut document);
        Ok(Self {
            graph: SchemaGraph::new(&document, references)?,
            document,
            validator: OnceLock::new(),
        })
    }

    /// Returns the text that Confluent's registry stores: no spaces, and keys in the order written.
    pub fn print(&self) -> String {
        self.document.to_string()
    }

    /// Returns the text with sorted keys. Arrays keep their order, even `required`.
    pub fn normalized(&self) -> String {
        self.document.sorted().to_string()
    }

    /// Returns up to 100 reasons why this schema cannot read data of `writer`. Fails if `steps` run out.
    pub fn incompatibilities(
        &self,
        writer: &Self,
        policy: CompatibilityPolicy,
        steps: &mut u64,
    ) -> Result<Vec<String>> {
        compatibility::incompatibilities(writer.graph.root(), self.graph.root(), policy, steps)
    }

    /// Returns the schema's `title`, if it has one.
    pub fn record_name(&self) -> Option<&str> {
        self.document.get("title")?.as_str()
    }

    /// Checks a JSON text in UTF-8. The first call compiles the schema. If the schema is beyond the
    /// bounds of that check, every payload is refused with the reason.
    pub fn validate(&self, payload: &[u8]) -> Result<()> {
        let validator = self.validator().map_err(|reason| {
            InvalidInput::new(format_args!("the schema cannot check payloads: {reason}"))
        })?;
        validator.validate(payload)
    }

    /// Checks a payload, or returns `None` if the schema is not compiled yet or the check takes much longer than parsing.
    pub(crate) fn validate_quickly(&self, payload: &[u8]) -> Option<Result<()>> {
        match self.validator.get()? {
            Ok(validator) => validator.validate_quickly(payload),
            Err(_) => Some(self.validate(payload)),
        }
    }

    /// Compiles the schema. Fails with the reason if it can check no payload.
    pub(crate) fn compile(&self) -> Result<()> {
        self.validator().map(drop).map_err(InvalidInput::clone)
    }

    /// Returns the schema's size in memory, with its compiled form, in bytes.
    pub(crate) fn memory(&self) -> usize {
        let compiled = self.validator().map_or(0, GetSize::get_size);
        self.document.get_size() + self.graph.memory() + compiled
    }

    /// Returns the payload on one line. It is not validated, as in Confluent's console consumer.
    pub fn to_json(&self, payload: &[u8]) -> Result<String> {
        Ok(payload::parse(payload)?.root().to_string())
    }

    /// Returns `json` without spaces, as a payload. Fails unless it fits the schema.
    pub fn from_json(&self, json: &str) -> Result<Vec<u8>> {
        let payload = Json::parse(json)?.to_string().into_bytes();
        self.validate(&payload)?;
        Ok(payload)
    }

    pub(crate) fn sample(&self) -> Option<String> {
        sample::of(self.graph.root()).map(|it| it.to_string())
    }

    fn validator(&self) -> Result<&PayloadValidator, &InvalidInput> {
        let compile = || PayloadValidator::new(&self.graph);
        self.validator.get_or_init(compile).as_ref()
    }
}

#[cfg(test)]
mod tests;
