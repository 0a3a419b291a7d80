//! A parsed schema of any format (pure).
//!
//! `indexes` is the path to a message of a Protobuf file. The other formats ignore it.

use std::{fmt, str::FromStr};

use base64::{Engine, prelude::BASE64_STANDARD};
use prost::Message;
use prost_types::FileDescriptorProto;

use crate::{
    avro,
    json::Json,
    json_schema::{self, Policy},
    protobuf,
    source::{Invalid, Source},
};

/// The `schemaType` of the REST API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Format {
    #[default]
    Avro,
    Protobuf,
    Json,
}

impl Format {
    /// Whether [`Schema::formatted`] knows this value of the parameter `format`.
    pub(crate) fn has_form(self, form: &str) -> bool {
        matches!((self, form), (Self::Avro, "resolved") | (Self::Protobuf, "serialized"))
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Avro => "AVRO",
            Self::Protobuf => "PROTOBUF",
            Self::Json => "JSON",
        })
    }
}

impl FromStr for Format {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        match name {
            "AVRO" => Ok(Self::Avro),
            "PROTOBUF" => Ok(Self::Protobuf),
            "JSON" => Ok(Self::Json),
            _ => Err(Invalid::new(format_args!(
                "the schema type {name:?} is not AVRO, PROTOBUF or JSON"
            ))),
        }
    }
}

#[derive(Debug)]
pub enum Schema {
    Avro(Box<avro::Schema>),
    Protobuf(Box<protobuf::Schema>),
    Json(Box<json_schema::Schema>),
}

impl Schema {
    /// `references` is the transitive closure: each schema once, after the schemas that it refers to.
    pub fn parse(format: Format, text: &str, references: &[Source<'_>]) -> Result<Self, Invalid> {
        Ok(match format {
            Format::Avro => Self::Avro(avro::Schema::parse(text, references)?.into()),
            Format::Protobuf => {
                let schema = protobuf::Schema::parse(text, references)?;
                schema.check_rules()?;
                Self::Protobuf(schema.into())
            }
            Format::Json => Self::Json(json_schema::Schema::parse(text, references)?.into()),
        })
    }

    /// Works like [`Self::parse`], for a schema that a registry has already accepted. Older registries took more Avro names and defaults,
    /// and Protobuf that protoc refuses.
    pub fn parse_stored(
        format: Format,
        text: &str,
        references: &[Source<'_>],
    ) -> Result<Self, Invalid> {
        match format {
            Format::Avro => Ok(Self::Avro(avro::Schema::parse_stored(text, references)?.into())),
            Format::Protobuf => {
                Ok(Self::Protobuf(protobuf::Schema::parse(text, references)?.into()))
            }
            Format::Json => Self::parse(format, text, references),
        }
    }

    pub fn format(&self) -> Format {
        match self {
            Self::Avro(_) => Format::Avro,
            Self::Protobuf(_) => Format::Protobuf,
            Self::Json(_) => Format::Json,
        }
    }

    /// The text that the registry stores.
    pub fn print(&self) -> String {
        match self {
            Self::Avro(schema) => schema.print(),
            Self::Protobuf(schema) => schema.print(),
            Self::Json(schema) => schema.print(),
        }
    }

    /// The text that the registry stores under `normalize`.
    pub fn normalized(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized(),
            Self::Protobuf(schema) => schema.normalized(),
            Self::Json(schema) => schema.normalized(),
        }
    }

    /// Avro as `resolved`, or Protobuf as `serialized`. `None` if the schema has no such form.
    pub fn formatted(&self, format: &str) -> Result<Option<String>, Invalid> {
        match self {
            Self::Avro(schema) => schema.formatted(format),
            Self::Protobuf(schema) => schema.formatted(format),
            Self::Json(schema) => schema.formatted(format),
        }
    }

    /// Why data of `writer` cannot be read with this schema: empty if it can. Fails when `steps` are used up.
    pub fn incompatibilities(
        &self,
        writer: &Self,
        policy: Policy,
        steps: &mut u64,
    ) -> Result<Vec<String>, Invalid> {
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

    /// The name that `RecordNameStrategy` uses: the full name, or the title of a JSON Schema.
    pub fn record_name(&self, indexes: &[u32]) -> Option<&str> {
        match self {
            Self::Avro(schema) => schema.record_name(),
            Self::Protobuf(schema) => schema.record_name(indexes),
            Self::Json(schema) => schema.record_name(),
        }
    }

    /// The indexes of a Protobuf message. `None` if there is no such message, and for the other formats.
    pub fn indexes_of(&self, message_name: &str) -> Option<Vec<u32>> {
        match self {
            Self::Protobuf(schema) => schema.indexes_of(message_name),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    /// Checks a payload without its framing.
    pub fn validate(&self, indexes: &[u32], payload: &[u8]) -> Result<(), Invalid> {
        match self {
            Self::Avro(schema) => schema.validate(payload),
            Self::Protobuf(schema) => schema.validate(indexes, payload),
            Self::Json(schema) => schema.validate(payload),
        }
    }

    /// A payload as one line of JSON.
    pub fn to_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String, Invalid> {
        match self {
            Self::Avro(schema) => schema.to_json(payload),
            Self::Protobuf(schema) => schema.to_json(indexes, payload),
            Self::Json(schema) => schema.to_json(payload),
        }
    }

    /// The payload that `json` describes.
    pub fn from_json(&self, indexes: &[u32], json: &str) -> Result<Vec<u8>, Invalid> {
        match self {
            Self::Avro(schema) => schema.from_json(json),
            Self::Protobuf(schema) => schema.from_json(indexes, json),
            Self::Json(schema) => schema.from_json(json),
        }
    }

    /// Like [`Self::to_json`], for people: Avro's logical types are decoded, and Protobuf's fields with default values are there.
    pub fn to_readable_json(&self, indexes: &[u32], payload: &[u8]) -> Result<String, Invalid> {
        match self {
            Self::Avro(schema) => schema.to_readable_json(payload),
            Self::Protobuf(schema) => {
                schema.to_json_in(crate::json::output::Style::Readable, indexes, payload)
            }
            Self::Json(schema) => schema.to_json(payload),
        }
    }

    /// The reverse of [`Self::to_readable_json`].
    pub fn from_readable_json(&self, indexes: &[u32], json: &str) -> Result<Vec<u8>, Invalid> {
        match self {
            Self::Avro(schema) => schema.from_readable_json(json),
            Self::Protobuf(_) | Self::Json(_) => self.from_json(indexes, json),
        }
    }

    /// A value in readable JSON that shows the schema's fields, for a person to edit. That of a JSON Schema may not be valid. `None` if
    /// it would be endless or very large.
    pub fn sample(&self, indexes: &[u32]) -> Option<String> {
        match self {
            Self::Avro(schema) => schema.sample(),
            Self::Protobuf(schema) => schema.sample(indexes),
            Self::Json(schema) => schema.sample(),
        }
    }

    /// Prepares the check of payloads. Fails with the reason if the schema can check none.
    pub(crate) fn compile(&self) -> Result<(), Invalid> {
        match self {
            Self::Json(schema) => schema.compile(),
            Self::Avro(_) | Self::Protobuf(_) => Ok(()),
        }
    }

    /// About the bytes that the schema holds once it is compiled. It compiles the schema.
    pub(crate) fn memory(&self) -> usize {
        match self {
            Self::Avro(schema) => schema.memory(),
            Self::Protobuf(schema) => schema.memory(),
            Self::Json(schema) => schema.memory(),
        }
    }

    /// Two spellings of a schema give a record's indexes the same meaning only if their layouts are equal.
    pub(crate) fn layout(&self) -> String {
        match self {
            Self::Protobuf(schema) => schema.layout(),
            Self::Avro(_) | Self::Json(_) => String::new(),
        }
    }

    /// The fields of the Avro record, of the file's outermost messages, or of the JSON object.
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
