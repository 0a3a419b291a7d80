//! Avro schemas, with the verdicts and the text of Avro's Java library, which Confluent's registry runs.
//!
//! Logical types are properties like any other. They change neither compatibility nor which payloads are valid.

mod bounds;
mod compatibility;
mod decoder;
mod defaults;
mod encoder;
mod fault;
mod logical;
mod model;
mod number;
mod parser;
mod printer;
mod sample;

use get_size2::GetSize;

pub use self::logical::number_of_time;
use self::model::{AvroKind, AvroModel, NamedBody};
use self::parser::ParseChecks;
use self::printer::PrintForm;
use crate::json::{Json, output::JsonStyle};
use crate::source::{Result, SchemaSource};

/// An Avro schema with the types of its references.
#[derive(Debug)]
pub struct AvroSchema {
    model: AvroModel,
    text: String,
}

impl AvroSchema {
    /// Parses a schema that is to be registered. `references` is the transitive closure, dependencies first.
    pub fn parse(text: &str, references: &[SchemaSource<'_>]) -> Result<Self> {
        Self::new(parser::parse(text, references, ParseChecks::All)?)
    }

    /// Parses a schema that is registered already. Its names and defaults are not checked, because older registries took a `-` in a
    /// namespace and a default of the wrong type.
    pub fn parse_stored(text: &str, references: &[SchemaSource<'_>]) -> Result<Self> {
        Self::new(parser::parse(text, references, ParseChecks::Structure)?)
    }

    fn new(model: AvroModel) -> Result<Self> {
        // The printed text must parse again. It can nest deeper than the given one, because a type is printed at its first use.
        let text = printer::print(&model, PrintForm::Stored)?;
        Json::parse(&text).map_err(|_| bounds::too_deep())?;
        Ok(Self { model, text })
    }

    /// Returns the text that Confluent's registry stores: Java's `Schema.toString()`, with each reference as its name.
    pub fn print(&self) -> String {
        self.text.clone()
    }

    /// Works like [`Self::print`], with sorted properties and aliases, and each number in a default written as its type has it.
    pub fn normalized(&self) -> String {
        // Printing cannot fail: this form nests exactly as deep as the stored one, which was printed.
        printer::print(&self.model, PrintForm::Normalized).unwrap_or_else(|_| self.print())
    }

    /// Returns the text with its references inlined if `format` is `resolved`, or else `None`. Fails if that text nests too deep.
    pub fn formatted(&self, format: &str) -> Result<Option<String>> {
        format
            .eq_ignore_ascii_case("resolved")
            .then(|| printer::print(&self.model, PrintForm::Resolved))
            .transpose()
    }

    /// Returns up to 100 reasons why this schema cannot read data of `writer`. Fails if `steps` run out, or the types nest too deep.
    pub fn incompatibilities(&self, writer: &Self, steps: &mut u64) -> Result<Vec<String>> {
        compatibility::compare(&self.model, &writer.model, steps)
    }

    /// Returns the schema's full name, or `None` if it is not a record.
    pub fn record_name(&self) -> Option<&str> {
        let AvroKind::Named(index) = self.model.root.kind else {
            return None;
        };
        let definition = &self.model.definitions[index];
        matches!(definition.body, NamedBody::Record { .. }).then(|| definition.name.full())
    }

    /// Checks that `payload` is exactly one value in Avro's binary encoding. Only a refusal allocates. Any payload fits the schema
    /// `bytes`, because Confluent's serializers write no length for it.
    pub fn validate(&self, payload: &[u8]) -> Result<()> {
        decoder::validate(&self.model, payload)
    }

    /// Converts a payload to Avro's JSON encoding, on one line.
    pub fn to_json(&self, payload: &[u8]) -> Result<String> {
        decoder::to_json(&self.model, payload, JsonStyle::Standard)
    }

    /// Converts a value in Avro's JSON encoding to a payload. A field with a default may be missing, and a union's value needs no wrapper
    /// if it fits one branch only.
    pub fn from_json(&self, json: &str) -> Result<Vec<u8>> {
        encoder::from_json(&self.model, json, JsonStyle::Standard)
    }

    pub(crate) fn to_exported_json(&self, payload: &[u8]) -> Result<String> {
        decoder::to_json(&self.model, payload, JsonStyle::Exported)
    }

    pub(crate) fn to_readable_json(&self, payload: &[u8]) -> Result<String> {
        decoder::to_json(&self.model, payload, JsonStyle::Readable)
    }

    #[expect(clippy::wrong_self_convention, reason = "it is the reverse of `to_readable_json`")]
    pub(crate) fn from_readable_json(&self, json: &str) -> Result<Vec<u8>> {
        encoder::from_json(&self.model, json, JsonStyle::Readable)
    }

    pub(crate) fn sample(&self) -> Option<String> {
        let payload = self.from_readable_json(&sample::of(&self.model)?.to_string());
        self.to_readable_json(&payload.ok()?).ok()
    }

    /// Returns the schema's size in memory, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.model.get_size() + self.text.get_size()
    }
}

#[cfg(test)]
mod tests;
