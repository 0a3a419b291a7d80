//! Converts keys and values from JSON to the format of a schema, preceded by its id. The schemas are fetched once, before the first line.

use bytes::Bytes;
use clap::Args;
use client::registry::{LATEST, RegistryClient, SchemaEntry};
use registry::{
    framing,
    schema::{ParsedSchema, SchemaType},
};

use super::lines::{self, ParsedLine};
use crate::{ToolError, ToolResult, references, usage};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The options that select the schemas of keys and values.
#[derive(Debug, Args)]
pub(super) struct SchemaOptions {
    /// Read lines as JSON, and write them with schemas of this registry. Without a URL: schema.registry.url of
    /// --command-config, SCHEMA_REGISTRY_URL, or http://localhost:8081
    #[arg(long, value_name = "url,...", num_args = 0..=1, default_missing_value = "")]
    pub(super) registry: Option<String>,
    /// Write values with the latest schema of this subject; by default TOPIC-value
    #[arg(long, value_name = "name", requires = "registry")]
    value_subject: Option<String>,
    /// Write values with this schema
    #[arg(long, value_name = "id", requires = "registry")]
    value_schema_id: Option<i32>,
    /// The Protobuf message of values; by default the first of the schema
    #[arg(long, value_name = "name", requires = "registry")]
    value_message: Option<String>,
    /// Write keys with the latest schema of this subject; by default TOPIC-key, if it exists
    #[arg(long, value_name = "name", requires = "registry")]
    key_subject: Option<String>,
    /// Write keys with this schema
    #[arg(long, value_name = "id", requires = "registry")]
    key_schema_id: Option<i32>,
    /// The Protobuf message of keys
    #[arg(long, value_name = "name", requires = "registry")]
    key_message: Option<String>,
}

#[derive(Debug)]
pub(super) struct SchemaEncoder {
    /// The serializer of keys, or `None` if keys are written as they are.
    key: Option<SchemaSerializer>,
    value: SchemaSerializer,
}

/// The schema of keys or of values.
#[derive(Debug)]
struct SchemaSerializer {
    id: i32,
    schema: ParsedSchema,
    /// The indexes of the Protobuf message. The other formats have none.
    indexes: Vec<u32>,
}

impl SchemaEncoder {
    pub(super) async fn fetch(
        registry: &mut RegistryClient,
        options: &SchemaOptions,
        topic: &str,
        format: &lines::LineFormat,
    ) -> ToolResult<Self> {
        let names_key = options.key_subject.is_some()
            || options.key_schema_id.is_some()
            || options.key_message.is_some();
        if names_key && !format.parses_key() {
            let why = "A schema of keys needs --reader-property parse.key=true";
            return usage(why.to_owned());
        }
        let subject = options.value_subject.clone();
        let subject = subject.unwrap_or_else(|| format!("{topic}-value"));
        let entry = entry(registry, &subject, options.value_schema_id).await?;
        let value =
            SchemaSerializer::new(registry, entry, options.value_message.as_deref()).await?;
        if !format.parses_key() {
            return Ok(Self { key: None, value });
        }
        let subject = options.key_subject.clone();
        let subject = subject.unwrap_or_else(|| format!("{topic}-key"));
        let key = match self::entry(registry, &subject, options.key_schema_id).await {
            Err(err) if err.is_not_found() && !names_key => None,
            entry => {
                Some(SchemaSerializer::new(registry, entry?, options.key_message.as_deref()).await?)
            }
        };
        Ok(Self { key, value })
    }

    /// Returns the record of a line, or `None` for a blank line, which is not JSON. A null key or value stays null.
    pub(super) fn parse(
        &self,
        format: &lines::LineFormat,
        line: &[u8],
        number: u64,
    ) -> Result<Option<ParsedLine>, String> {
        let line = line.trim_prefix(BYTE_ORDER_MARK);
        if line.trim_ascii().is_empty() && !format.is_null(line) {
            return Ok(None);
        }
        let mut record = format.parse(line, number)?;
        for (name, part, serializer) in [
            ("key", &mut record.key, self.key.as_ref()),
            ("value", &mut record.value, Some(&self.value)),
        ] {
            if let (Some(json), Some(serializer)) = (part, serializer) {
                *json = serializer.encode(json).map_err(|why| {
                    let id = serializer.id;
                    format!(
                        "The {name} on line {number} does not fit schema {id}: {}. Only the lines before it were sent.",
                        why.trim_end_matches('.')
                    )
                })?;
            }
        }
        Ok(Some(record))
    }
}

async fn entry(
    registry: &mut RegistryClient,
    subject: &str,
    id: Option<i32>,
) -> Result<SchemaEntry, client::registry::Error> {
    match id {
        Some(id) => registry.by_id(id, Some(subject)).await,
        None => registry.version(subject, LATEST, false).await,
    }
}

impl SchemaSerializer {
    async fn new(
        registry: &mut RegistryClient,
        entry: SchemaEntry,
        message: Option<&str>,
    ) -> ToolResult<Self> {
        let no_id = || ToolError::Refused("The registry's response has no schema id".to_owned());
        let id = entry.id.ok_or_else(no_id)?;
        let schema = references::parse(registry, entry).await?;
        let indexes = match message {
            None if schema.format() == SchemaType::Protobuf => vec![0],
            None => Vec::new(),
            Some(name) => schema.indexes_of(name).ok_or_else(|| {
                ToolError::Refused(format!("Schema {id} has no Protobuf message {name}"))
            })?,
        };
        Ok(Self { id, schema, indexes })
    }

    fn encode(&self, json: &[u8]) -> Result<Bytes, String> {
        // A zero byte is refused, because it reveals UTF-16, which has one beside every ASCII character.
        let json = str::from_utf8(json).ok().filter(|it| !it.contains('\0'));
        let json = json.ok_or("it is not UTF-8: save the input as UTF-8")?;
        let payload = self.schema.from_json(&self.indexes, json);
        let mut bytes = framing::prefix(self.id, &self.indexes);
        bytes.extend(payload.map_err(|err| err.to_string())?);
        Ok(bytes.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_json_however_it_was_saved() {
        let schema = ParsedSchema::parse(SchemaType::Avro, r#""int""#, &[]).expect("a schema");
        let value = SchemaSerializer { id: 7, schema, indexes: Vec::new() };
        let encoder = SchemaEncoder { key: None, value };
        let mut format = lines::LineFormat::default();
        format.set("null.marker", "NULL").expect("a marker");
        let parse = |line: &[u8]| {
            let record = encoder.parse(&format, line, 3)?;
            Ok::<_, String>(record.map(|it| it.value))
        };
        let one = Ok(Some(Some(Bytes::from_static(&[0, 0, 0, 0, 7, 2]))));
        assert_eq!(parse(b"1"), one);
        assert_eq!(parse(b"\xef\xbb\xbf1 "), one);
        assert_eq!(parse(b" \t"), Ok(None));
        assert_eq!(parse(b"NULL"), Ok(Some(None)));
        for (line, expected) in [
            (&b"true"[..], "The value on line 3 does not fit schema 7: "),
            (b"\xff\xfe1\0", "not UTF-8"),
            (b"1\0", "not UTF-8"),
        ] {
            let why = parse(line).expect_err(expected);
            assert!(why.contains(expected), "{why}");
        }
    }
}
