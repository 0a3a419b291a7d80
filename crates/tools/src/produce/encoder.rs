//! The schemas with which keys and values are written, and their use for lines of text. These are fetched once, before the first line.

use std::sync::Arc;

use clap::Args;
use client::registry::{LATEST, RegistryClient, SchemaEntry};
use contents::{
    line::reader::{LineSchema, ParsedLine, TargetSchema},
    schemas::KnownSchema,
};
use registry::{
    framing::{RecordPart, SchemaId},
    schema::SchemaType,
};

use super::lines;
use crate::{ToolError, ToolResult, references, refuse, usage};

pub(super) const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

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
    /// The schema of keys, or `None` if keys are written as they are.
    key: Option<TargetSchema>,
    value: Option<TargetSchema>,
}

impl SchemaOptions {
    /// Whether an option names the schema of this part.
    pub(super) fn chooses(&self, part: RecordPart) -> bool {
        self.of(part) != (None, None, None)
    }

    /// Fetches the schema of a part: the one that the options name, or else that of the `line`, or else the topic's latest. Returns
    /// `None` for a key if nothing names a schema and the topic has none.
    pub(super) async fn fetch(
        &self,
        registry: &mut RegistryClient,
        topic: &str,
        part: RecordPart,
        line: Option<&LineSchema>,
    ) -> ToolResult<Option<TargetSchema>> {
        let (named_subject, id, message) = self.of(part);
        let subject = named_subject.map_or_else(|| format!("{topic}-{part}"), str::to_owned);
        let line = line.filter(|_| named_subject.is_none() && id.is_none());
        let (id, schema) = match (id, line) {
            (_, Some(line)) => find_same(registry, &subject, line).await?,
            (Some(id), _) => {
                let entry = registry.by_id(id, Some(&subject)).await?;
                parse(registry, entry).await?
            }
            (None, None) => match registry.version(&subject, LATEST, false).await {
                Err(err)
                    if err.is_not_found() && part == RecordPart::Key && !self.chooses(part) =>
                {
                    return Ok(None);
                }
                entry => parse(registry, entry?).await?,
            },
        };
        let indexes = match message.or(line.and_then(|it| it.message.as_deref())) {
            None if schema.parsed.format() == SchemaType::Protobuf => vec![0],
            None => Vec::new(),
            Some(name) => schema.parsed.indexes_of(name).ok_or_else(|| {
                ToolError::Refused(format!("Schema {id} has no Protobuf message {name}"))
            })?,
        };
        Ok(Some(TargetSchema { id, schema, indexes }))
    }

    /// Returns the subject, the id and the message that the options name.
    fn of(&self, part: RecordPart) -> (Option<&str>, Option<i32>, Option<&str>) {
        match part {
            RecordPart::Key => {
                (self.key_subject.as_deref(), self.key_schema_id, self.key_message.as_deref())
            }
            RecordPart::Value => {
                (self.value_subject.as_deref(), self.value_schema_id, self.value_message.as_deref())
            }
        }
    }
}

impl SchemaEncoder {
    pub(super) async fn fetch(
        registry: &mut RegistryClient,
        options: &SchemaOptions,
        topic: &str,
        format: &lines::LineFormat,
    ) -> ToolResult<Self> {
        if options.chooses(RecordPart::Key) && !format.parses_key() {
            return usage("A schema of keys needs --reader-property parse.key=true");
        }
        let value = options.fetch(registry, topic, RecordPart::Value, None).await?;
        if !format.parses_key() {
            return Ok(Self { key: None, value });
        }
        Ok(Self { key: options.fetch(registry, topic, RecordPart::Key, None).await?, value })
    }

    /// Returns the record of a line, or `None` for a blank line, which is not JSON. A null key or value stays null.
    pub(super) fn parse<'a>(
        &self,
        format: &lines::LineFormat,
        line: &'a [u8],
        number: u64,
    ) -> Result<Option<ParsedLine<'a>>, String> {
        let line = line.trim_prefix(BYTE_ORDER_MARK);
        if line.trim_ascii().is_empty() && !format.is_null(line) {
            return Ok(None);
        }
        let mut record = format.parse(line, number)?;
        for (name, part, target) in [
            ("key", &mut record.key, self.key.as_ref()),
            ("value", &mut record.value, self.value.as_ref()),
        ] {
            if let (Some(json), Some(target)) = (part, target) {
                *json = encode(target, json).map(Into::into).map_err(|why| {
                    let id = target.id;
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

/// Finds the schema of a line. Its id may mean another schema in this registry, and then the subject must have it under another id.
async fn find_same(
    registry: &mut RegistryClient,
    subject: &str,
    line: &LineSchema,
) -> ToolResult<(SchemaId, KnownSchema)> {
    let fingerprint = line.fingerprint.as_deref();
    if let Some(entry) = references::find(registry, line.id, subject).await? {
        let schema = KnownSchema::new(Arc::new(references::parse(registry, entry).await?));
        if fingerprint.is_none_or(|it| it == schema.fingerprint()) {
            return Ok((line.id, schema));
        }
    }
    let versions = match registry.versions(subject, false).await {
        Err(err) if err.is_not_found() => Vec::new(),
        versions => versions?,
    };
    for version in versions.into_iter().rev() {
        let entry = registry.version(subject, version, false).await?;
        let (id, schema) = parse(registry, entry).await?;
        if fingerprint == Some(schema.fingerprint()) {
            return Ok((id, schema));
        }
    }
    refuse(format!(
        "this registry has the line's schema neither as {} nor under the subject {subject}. Register it there, or choose another one by an \
         option such as --value-subject",
        line.id
    ))
}

async fn parse(
    registry: &mut RegistryClient,
    entry: SchemaEntry,
) -> ToolResult<(SchemaId, KnownSchema)> {
    let no_id = || ToolError::Refused("The registry's response has no schema id".to_owned());
    let id = SchemaId::Id(entry.id.ok_or_else(no_id)?);
    Ok((id, KnownSchema::new(Arc::new(references::parse(registry, entry).await?))))
}

fn encode(target: &TargetSchema, json: &[u8]) -> Result<Vec<u8>, String> {
    // A zero byte is refused, because it reveals UTF-16, which has one beside every ASCII character.
    let json = str::from_utf8(json).ok().filter(|it| !it.contains('\0'));
    let json = json.ok_or("it is not UTF-8: save the input as UTF-8")?;
    let payload = target.schema.parsed.from_json(&target.indexes, json);
    Ok([target.id.prefix(&target.indexes), payload.map_err(|err| err.to_string())?].concat())
}

#[cfg(test)]
mod tests {
    use registry::schema::ParsedSchema;

    use super::*;

    #[test]
    fn a_line_is_json_however_it_was_saved() {
        let schema = ParsedSchema::parse(SchemaType::Avro, r#""int""#, &[]).expect("a schema");
        let schema = KnownSchema::new(Arc::new(schema));
        let value = Some(TargetSchema { id: SchemaId::Id(7), schema, indexes: Vec::new() });
        let encoder = SchemaEncoder { key: None, value };
        let mut format = lines::LineFormat::default();
        format.set("null.marker", "NULL").expect("a marker");
        let parse = |line: &[u8]| {
            let record = encoder.parse(&format, line, 3)?;
            Ok::<_, String>(record.map(|it| it.value.map(|value| value.into_owned())))
        };
        let one = Ok(Some(Some(vec![0, 0, 0, 0, 7, 2])));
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
