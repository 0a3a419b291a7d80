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

use self::{graph::Graph, payload::Validator};
use crate::{
    json::Json,
    source::{Invalid, Source},
};

/// Confluent's `compatibilityPolicy`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Policy {
    #[default]
    Strict,
    /// Optional properties may be added and removed, and an object may be closed.
    Lenient,
}

#[derive(Debug)]
pub struct Schema {
    document: Json,
    graph: Graph,
    validator: OnceLock<Result<Validator, Invalid>>,
}

impl Schema {
    /// Refuses a keyword with a value of the wrong kind, and a `$ref` that leads neither into the
    /// text nor into `references`. As in Confluent's registry, unused definitions are not checked.
    pub fn parse(text: &str, references: &[Source<'_>]) -> Result<Schema, Invalid> {
        let mut document = Json::parse(text)?;
        decimal::respell_numbers(&mut document);
        Ok(Schema {
            graph: Graph::new(&document, references)?,
            document,
            validator: OnceLock::new(),
        })
    }

    /// The text that Confluent's registry stores: no spaces, and keys in the order written.
    pub fn print(&self) -> String {
        self.document.to_string()
    }

    /// The text with sorted keys. Arrays keep their order, also `required`.
    pub fn normalized(&self) -> String {
        self.document.sorted().to_string()
    }

    /// Always `None`: JSON Schema has no other format.
    pub fn formatted(&self, _format: &str) -> Result<Option<String>, Invalid> {
        Ok(None)
    }

    /// Why data of `writer` cannot be read with this schema: at most 100 messages, and none if the
    /// two are compatible. Fails when `steps` are used up.
    pub fn incompatibilities(
        &self,
        writer: &Schema,
        policy: Policy,
        steps: &mut u64,
    ) -> Result<Vec<String>, Invalid> {
        compatibility::incompatibilities(writer.graph.root(), self.graph.root(), policy, steps)
    }

    /// The `title`.
    pub fn record_name(&self) -> Option<&str> {
        self.document.get("title")?.as_str()
    }

    /// Checks a JSON text in UTF-8. The first call compiles the schema. If the schema is beyond the
    /// bounds of that check, every payload is refused with the reason.
    pub fn validate(&self, payload: &[u8]) -> Result<(), Invalid> {
        let validator = self.validator().map_err(|reason| {
            Invalid::new(format_args!("the schema cannot check payloads: {reason}"))
        })?;
        validator.validate(payload)
    }

    /// `None` if the schema is not compiled yet, or if the check takes much longer than parsing the payload.
    pub(crate) fn validate_quickly(&self, payload: &[u8]) -> Option<Result<(), Invalid>> {
        match self.validator.get()? {
            Ok(validator) => validator.validate_quickly(payload),
            Err(_) => Some(self.validate(payload)),
        }
    }

    /// Fails with the reason if the schema can check no payload.
    pub(crate) fn compile(&self) -> Result<(), Invalid> {
        self.validator().map(drop).map_err(Invalid::clone)
    }

    /// In bytes, with the compiled form.
    pub(crate) fn memory(&self) -> usize {
        let compiled = self.validator().map_or(0, GetSize::get_size);
        self.document.get_size() + self.graph.memory() + compiled
    }

    /// The payload on one line. It is not validated, as in Confluent's console consumer.
    pub fn to_json(&self, payload: &[u8]) -> Result<String, Invalid> {
        Ok(payload::parse(payload)?.root().to_string())
    }

    /// The text without spaces, if it is valid.
    pub fn from_json(&self, json: &str) -> Result<Vec<u8>, Invalid> {
        let payload = Json::parse(json)?.to_string().into_bytes();
        self.validate(&payload)?;
        Ok(payload)
    }

    pub(crate) fn sample(&self) -> Option<String> {
        sample::of(self.graph.root()).map(|it| it.to_string())
    }

    fn validator(&self) -> Result<&Validator, &Invalid> {
        let compile = || Validator::new(&self.graph);
        self.validator.get_or_init(compile).as_ref()
    }
}

#[cfg(test)]
mod tests;
