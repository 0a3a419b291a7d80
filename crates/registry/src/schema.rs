//! A parsed schema of any format (pure).
//!
//! `indexes` is the path to a message of a Protobuf file. The other formats ignore it.

use std::str::FromStr;

use base64::{Engine, prelude::BASE64_STANDARD};
use prost::Message;
use prost_types::FileDescriptorProto;

use crate::{
    avro,
    json::Json,
    json_schema::{self, CompatibilityPolicy},
    protobuf,
    source::{InvalidInput, Result, SchemaSource},
};

/// The `schemaType` of the REST API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, derive_more::Display)]
#[display(rename_all = "UPPERCASE")]
pub enum SchemaType {
    #[default]
    Avro,
    Protobuf,
    Json,
}

impl SchemaType {
    /// Whether [`ParsedSchema::formatted`] knows this value of the parameter `format`.
    pub(crate) fn has_form(self, form: &str) -> bool {
        matches!((self, form), (Self::Avro, "resolved") | (Self::Protobuf, "serialized"))
    }
}

impl FromStr for SchemaType {
    type Err = InvalidInput;

    fn from_str(name: &str) -> Result<Self> {
        match name {
            "AVRO" => Ok(Self::Avro),
            "PROTOBUF" => Ok(Self::Protobuf),
            "JSON" => Ok(Self::Json),
            _ => Err(InvalidInput::new(format_args!(
                "the schema type {name:?} is not AVRO, PROTOBUF or JSON"
            ))),
        }
    }
}

#[derive(Debug)]
pub enum ParsedSchema {
    Avro(Box<avro::AvroSchema>),
    Protobuf(Box<protobuf::ProtobufSchema>),
    Json(Box<json_schema::JsonSchema>),
}

impl ParsedSchema {
    /// Parses a new schema. `references` is the transitive closure: each schema once, after the schemas that it refers to.
    pub fn parse(format: SchemaType, text: &str, references: &[SchemaSource<'_>]) -> Result<Self> {
        Ok(match format {
            SchemaType::Avro => Self::Avro(avro::AvroSchema::parse(text, references)?.into()),
            SchemaType::Protobuf => {
                let schema = protobuf::ProtobufSchema::parse(text, references)?;
                schema.check_rules()?;
                Self::Protobuf(schema.into())
            }
            SchemaType::Json => {
                Self::Json(json_schema::JsonSchema::parse(text, references)?.into())
            }
        })
    }

    /// Works like [`Self::parse`], for a schema that a registry has already accepted. Older registries took more Avro names and defaults,
    /// and Protobuf that protoc refuses.
    pub fn parse_stored(
        format: SchemaType,
        text: &str,
        references: &[SchemaSource<'_>],
    ) -> Result<Self> {
        match format {
            SchemaType::Avro => {
                Ok(Self::Avro(avro::AvroSchema::parse_stored(text, references)?.into()))
            }
            SchemaType::Protobuf => {
                Ok(Self::Protobuf(protobuf::ProtobufSchema::parse(text, references)?.into()))
            }
            SchemaType::Json => Self::parse(format, text, references),
        }
    }

    pub fn format(&self) -> SchemaType {
        match self {
            Self::Avro(_) => SchemaType::Avro,
            Self::Protobuf(_) => SchemaType::Protobuf,
            Self::Json(_) => SchemaType::Json,
        }
    }

    /// Returns the text that the registry stores.
    pub fn print(&self) -> String {
        match self {
            Self::Avro(schema) => schema.print(),
            Self::Protobuf(schema) => schema.print(),
            Self::Json(schema) => schema.print(),
        }
    }

    /// Returns the text that the registry stores under `normalize`.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.normalized(),
            Self::Json(schema) => schema.normalized(),
        }
    }

    /// Returns Avro as `resolved`, or Protobuf as `serialized`, or `None` if the schema has no such form.
    pub fn formatted(&self, format: &str) -> Result<Option<String>> {
        match self {
            Self::Avro(schema) => schema.formatted(format),
            Self::Protobuf(schema) => schema.formatted(format),
            Self::Json(_) => Ok(None),
        }
    }

    /// Returns the reasons why this schema cannot read data of `writer`, of which there may be none. Fails if `steps` run out.
    pub fn incompatibilities(
        &self,
        writer: &Self,
        policy: CompatibilityPolicy,
        steps: &mut u64,
    ) -> Result<Vec<String>> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.incompatibilities(writer, steps),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => {
                reader.incompatibilities(writer, steps)
            }
            (Self::Json(reader), Self::Json(writer)) => {
                reader.incompatibilities(writer, policy, steps)
            }
            _ => Ok(vec!["Incompatible because of different schema type".into()]),
        }
    }

    /// Returns the name that `RecordNameStrategy` uses: the full name, or the title of a JSON Schema.
    pub fn record_name(&self, indexes: &[u32]) -> Option<&str> {
        match self {
            Self::Avro(schema) => schema.record_name(),
            Self::Protobuf(schema) => schema.record_name(indexes),
            Self::Json(schema) => schema.record_name(),
        }
    }

    /// Returns the indexes of a Protobuf message, or `None` if there is no such message, and for the other formats.
    pub fn indexes_of(&self, message_name: &str) -> Option<Vec<u32>> {
        match self {
            Self::Protobuf(schema) => schema.indexes_of(message_name),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    /// Checks a payload without its framing.
    pub fn validate(&self, indexes: &[u32], payload: &[u8]) -> Result<()> {
        match self {
            Self::Avro(schema) => schema.validate(payload),
            Self::Protobuf(schema) => schema.validate(indexes, payload),
            Self::Json(schema) => schema.validate(payload),
        }
    }

    /// Converts a payload to one line of JSON.
    pub fn to_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String> {
        match self {
            Self::Avro(schema) => schema.to_json(payload),
            Self::Protobuf(schema) => schema.to_json(indexes, payload),
            Self::Json(schema) => schema.to_json(payload),
        }
    }

    /// Returns the payload that `json` describes.
    pub fn from_json(&self, indexes: &[u32], json: &str) -> Result<Vec<u8>> {
        match self {
            Self::Avro(schema) => schema.from_json(json),
            Self::Protobuf(schema) => schema.from_json(indexes, json),
            Self::Json(schema) => schema.from_json(json),
        }
    }

    /// Like [`Self::to_json`], with Avro's decimals as numbers and its UUIDs as text. [`Self::from_readable_json`] reverses it.
    pub fn to_exported_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String> {
        match self {
            Self::Avro(schema) => schema.to_exported_json(payload),
            Self::Protobuf(_) | Self::Json(_) => self.to_json(indexes, payload),
        }
    }

    /// Like [`Self::to_json`], for people: Avro's logical types are decoded, and Protobuf's fields with default values are shown.
    pub fn to_readable_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String> {
        match self {
            Self::Avro(schema) => schema.to_readable_json(payload),
            Self::Protobuf(schema) => {
                schema.to_json_in(crate::json::output::JsonStyle::Readable, indexes, payload)
            }
            Self::Json(schema) => schema.to_json(payload),
        }
    }

    pub fn from_readable_json(&self, indexes: &[u32], json: &str) -> Result<Vec<u8>> {
        match self {
            Self::Avro(schema) => schema.from_readable_json(json),
            Self::Protobuf(_) | Self::Json(_) => self.from_json(indexes, json),
        }
    }

    /// Returns a value in readable JSON that shows the schema's fields, for a person to edit. A JSON Schema's sample may not be valid.
    /// Returns `None` if the value would be endless or very large.
    pub fn sample(&self, indexes: &[u32]) -> Option<String> {
        match self {
            Self::Avro(schema) => schema.sample(),
            Self::Protobuf(schema) => schema.sample(indexes),
            Self::Json(schema) => schema.sample(),
        }
    }

    /// Prepares the check of payloads. Fails with the reason if the schema can check none.
    pub(crate) fn compile(&self) -> Result<()> {
        match self {
            Self::Json(schema) => schema.compile(),
            Self::Avro(_) | Self::Protobuf(_) => Ok(()),
        }
    }

    /// Compiles the schema, and returns its approximate size in memory, in bytes.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Avro(schema) => schema.memory(),
            Self::Protobuf(schema) => schema.memory(),
            Self::Json(schema) => schema.memory(),
        }
    }

    /// Returns a text that two spellings of a schema share only if they give a record's indexes the same meaning.
    pub(crate) fn layout(&self) -> String {
        match self {
            Self::Protobuf(schema) => schema.layout(),
            Self::Avro(_) | Self::Json(_) => String::new(),
        }
    }

    /// Returns the names of the fields of the Avro record, of the file's outermost messages, or of the JSON object.
    pub(crate) fn field_names(&self) -> Option<Vec<String>> {
        match self {
            Self::Avro(schema) => {
                let record = Json::parse(&schema.print()).ok()?;
                let fields = record.get("fields")?.as_array()?.iter();
                let names = fields.filter_map(|field| field.get("name")?.as_str());
                Some(names.map(str::to_owned).collect())
            }
            Self::Protobuf(schema) => {
                let file = BASE64_STANDARD.decode(schema.formatted("serialized").ok()??);
                let file = FileDescriptorProto::decode(file.ok()?.as_slice()).ok()?;
                let fields = file.message_type.into_iter().flat_map(|it| it.field);
                Some(fields.filter_map(|field| field.name).collect())
            }
            Self::Json(schema) => {
                let object = Json::parse(&schema.print()).ok()?;
                let properties = object.get("properties")?.as_object()?.iter();
                Some(properties.map(|(name, _)| name.clone()).collect())
            }
        }
    }
}
