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
use self::{
    model::{Body, Kind, Model},
    parser::Checks,
    printer::Form,
};
use crate::{
    json::{Json, output::Style},
    source::{Invalid, Source},
};

/// An Avro schema with the types of its references.
#[derive(Debug)]
pub struct Schema {
    model: Model,
    text: String,
}

impl Schema {
    /// Parses a schema that is to be registered. `references` is the transitive closure, dependencies first.
    pub fn parse(text: &str, references: &[Source<'_>]) -> Result<Self, Invalid> {
        Self::new(parser::parse(text, references, Checks::All)?)
    }

    /// Parses a schema that is registered already. Its names and defaults are not checked, because older registries took a `-` in a
    /// namespace and a default of the wrong type.
    pub fn parse_stored(text: &str, references: &[Source<'_>]) -> Result<Self, Invalid> {
        Self::new(parser::parse(text, references, Checks::Structure)?)
    }

    fn new(model: Model) -> Result<Self, Invalid> {
        // A type is printed at its first use, so the printed text can nest deeper than the given one. It must parse again.
        let text = printer::print(&model, Form::Stored)?;
        Json::parse(&text).map_err(|_| bounds::too_deep())?;
        Ok(Self { model, text })
    }

    /// The text that Confluent's registry stores: Java's `Schema.toString()`, with each reference as its name.
    pub fn print(&self) -> String {
        self.text.clone()
    }

    /// Works like [`Self::print`], with sorted properties and aliases, and each number in a default written as its type has it.
    pub fn normalized(&self) -> String {
        // This form nests exactly as deep as the stored one, which was printed.
        printer::print(&self.model, Form::Normalized).unwrap_or_else(|_| self.print())
    }

    /// The text in the format `resolved`, which inlines the references, or `None` for any other format. Fails if that text nests too deep.
    pub fn formatted(&self, format: &str) -> Result<Option<String>, Invalid> {
        format
            .eq_ignore_ascii_case("resolved")
            .then(|| printer::print(&self.model, Form::Resolved))
            .transpose()
    }

    /// Up to 100 reasons why this schema cannot read data of `writer`. Fails if `steps` are used up, or the types nest too deep.
    pub fn incompatibilities(
        &self,
        writer: &Self,
        steps: &mut u64,
    ) -> Result<Vec<String>, Invalid> {
        compatibility::compare(&self.model, &writer.model, steps)
    }

    /// The full name, if the schema is a record.
    pub fn record_name(&self) -> Option<&str> {
        let Kind::Named(index) = self.model.root.kind else {
            return None;
        };
        let definition = &self.model.definitions[index];
        matches!(definition.body, Body::Record { .. }).then(|| definition.name.full())
    }

    /// Checks that `payload` is exactly one value in Avro's binary encoding. Only a refusal allocates. Any payload fits the schema
    /// `bytes`, because Confluent's serializers write no length for it.
    pub fn validate(&self, payload: &[u8]) -> Result<(), Invalid> {
        decoder::validate(&self.model, payload)
    }

    /// A payload in Avro's JSON encoding, on one line.
    pub fn to_json(&self, payload: &[u8]) -> Result<String, Invalid> {
        decoder::to_json(&self.model, payload, Style::Standard)
    }

    /// The payload for a value in Avro's JSON encoding. A field with a default may be missing, and a union's value needs no wrapper if
    /// it fits one branch only.
    pub fn from_json(&self, json: &str) -> Result<Vec<u8>, Invalid> {
        encoder::from_json(&self.model, json, Style::Standard)
    }

    pub(crate) fn to_readable_json(&self, payload: &[u8]) -> Result<String, Invalid> {
        decoder::to_json(&self.model, payload, Style::Readable)
    }

    #[expect(clippy::wrong_self_convention, reason = "it is the reverse of `to_readable_json`")]
    pub(crate) fn from_readable_json(&self, json: &str) -> Result<Vec<u8>, Invalid> {
        encoder::from_json(&self.model, json, Style::Readable)
    }

    pub(crate) fn sample(&self) -> Option<String> {
        let payload = self.from_readable_json(&sample::of(&self.model)?.to_string());
        self.to_readable_json(&payload.ok()?).ok()
    }

    /// In bytes.
    pub(crate) fn memory(&self) -> usize {
        self.model.get_size() + self.text.get_size()
    }
}

#[cfg(test)]
mod tests;
