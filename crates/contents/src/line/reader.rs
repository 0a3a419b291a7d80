//! The record that a line of JSON stands for (pure).
//!
//! People edit the lines, and write them by hand. Only `value` is required. An unknown member is refused, because a misspelt `key` would
//! otherwise be dropped in silence. The original bytes are written only while the edited member still means the same.

use std::{borrow::Cow, iter};

use base64::{Engine, prelude::BASE64_STANDARD};
use registry::{
    framing::{FramedPayload, RecordPart, SchemaId},
    json::Json,
};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::value::RawValue;

use crate::{decoding::in_one_line, schemas::KnownSchema};

/// A record that is ready to be written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ParsedLine<'a> {
    pub partition: Option<usize>,
    /// The time in milliseconds since the epoch.
    pub timestamp: Option<i64>,
    pub key: Option<Cow<'a, [u8]>>,
    pub value: Option<Cow<'a, [u8]>>,
    pub headers: Vec<ParsedHeader<'a>>,
}

pub type ParsedHeader<'a> = (Cow<'a, [u8]>, Option<Cow<'a, [u8]>>);

/// A line whose key and value may still need their schemas.
#[derive(Debug)]
pub struct JsonLine<'a> {
    pub key: Option<LineData<'a>>,
    pub value: Option<LineData<'a>>,
    rest: ParsedLine<'a>,
}

/// A key, a value, or a header's name or value, that is not null.
#[derive(Debug)]
pub struct LineData<'a> {
    pub schema: Option<LineSchema>,
    json: &'a str,
    format: Option<LineDataFormat>,
    original: Option<String>,
}

/// The schema that has decoded a key or a value.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct LineSchema {
    /// The id in the registry of the line's writer.
    pub id: SchemaId,
    pub fingerprint: Option<String>,
    pub message: Option<String>,
}

/// The schema with which a key or a value is written.
#[derive(Debug)]
pub struct TargetSchema {
    pub id: SchemaId,
    pub schema: KnownSchema,
    /// The indexes of the Protobuf message. The other formats have none.
    pub indexes: Vec<u32>,
}

#[derive(Debug, Clone, Copy, Deserialize)]
enum LineDataFormat {
    #[serde(rename = "UTF-8")]
    Utf8,
    #[serde(rename = "JSON")]
    Json,
    Base64,
    #[serde(rename = "Avro", alias = "Protobuf", alias = "JSON Schema")]
    Schema,
    #[serde(rename = "8-bit number")]
    Int8,
    #[serde(rename = "16-bit number")]
    Int16,
    #[serde(rename = "32-bit number")]
    Int32,
    #[serde(rename = "64-bit number")]
    Int64,
    #[serde(rename = "32-bit float")]
    Float32,
    #[serde(rename = "64-bit float")]
    Float64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LineMembers<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: &'a RawValue,
    #[serde(borrow)]
    headers: Option<Vec<HeaderMembers<'a>>>,
    timestamp: Option<i64>,
    partition: Option<usize>,
    key_format: Option<LineDataFormat>,
    key_schema: Option<SchemaMember>,
    key_fingerprint: Option<String>,
    key_message: Option<String>,
    key_original: Option<String>,
    value_format: Option<LineDataFormat>,
    value_schema: Option<SchemaMember>,
    value_fingerprint: Option<String>,
    value_message: Option<String>,
    value_original: Option<String>,
    header_count: Option<usize>,
    transaction: Option<TransactionMember>,
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "key_error")]
    _key_error: Option<IgnoredAny>,
    #[serde(rename = "value_error")]
    _value_error: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with the name and the value of a header")]
struct HeaderMembers<'a> {
    #[serde(borrow)]
    name: &'a RawValue,
    name_format: Option<LineDataFormat>,
    name_original: Option<String>,
    #[serde(borrow)]
    value: &'a RawValue,
    value_format: Option<LineDataFormat>,
    value_original: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "expected the id or the GUID of a schema")]
enum SchemaMember {
    Text(String),
    Number(i32),
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum TransactionMember {
    Open,
    Committed,
    Aborted,
}

/// The last line of an export that lacks records.
#[derive(Deserialize)]
struct IncompleteLine {
    incomplete: String,
}

impl<'a> JsonLine<'a> {
    /// Parses a line. Returns `None` for a record of an aborted transaction, which must not come back as a committed one.
    ///
    /// # Errors
    /// The reason why the text is no record, as a clause.
    pub fn parse(text: &'a str) -> Result<Option<Self>, String> {
        if !text.starts_with('{') {
            return Err(match text.starts_with('[') {
                true => "an array is no record. Turn it into lines with jq -c '.[]'".to_owned(),
                false => r#"expected an object such as {"key": "a", "value": "b"}"#.to_owned(),
            });
        }
        let line: LineMembers<'a> = serde_json::from_str(text).map_err(|err| {
            match serde_json::from_str::<IncompleteLine>(text) {
                Ok(last) => format!("the export is incomplete: {}", last.incomplete),
                Err(_) => err.to_string().replace(" at line 1 column ", " at column "),
            }
        })?;
        match line.transaction {
            None | Some(TransactionMember::Committed) => (),
            Some(TransactionMember::Aborted) => return Ok(None),
            Some(TransactionMember::Open) => {
                return Err("the record's transaction was open, and may have been aborted since. Export it again".to_owned());
            }
        }
        let headers = line.headers.unwrap_or_default().into_iter().map(HeaderMembers::into_header);
        let headers: Vec<_> = headers.collect::<Result<_, _>>()?;
        if line.header_count.is_some_and(|count| headers.len() < count) {
            return Err("the export has only the first headers of the record".to_owned());
        }
        let key_schema = LineSchema::of(line.key_schema, line.key_fingerprint, line.key_message)?;
        let value_schema =
            LineSchema::of(line.value_schema, line.value_fingerprint, line.value_message)?;
        let key = line.key.and_then(|it| LineData::of(it, line.key_format, line.key_original));
        let value = LineData::of(line.value, line.value_format, line.value_original);
        Ok(Some(Self {
            key: key.map(|it| LineData { schema: key_schema, ..it }),
            value: value.map(|it| LineData { schema: value_schema, ..it }),
            rest: ParsedLine {
                partition: line.partition,
                timestamp: line.timestamp,
                headers,
                ..ParsedLine::default()
            },
        }))
    }

    /// Returns the record, whose key and value are written with these schemas, if any.
    ///
    /// # Errors
    /// The reason why a part does not fit its format or its schema, as a clause.
    pub fn encode(
        self,
        key_schema: Option<&TargetSchema>,
        value_schema: Option<&TargetSchema>,
    ) -> Result<ParsedLine<'a>, String> {
        let mut record = self.rest;
        for (part, data, schema, bytes) in [
            (RecordPart::Key, self.key, key_schema, &mut record.key),
            (RecordPart::Value, self.value, value_schema, &mut record.value),
        ] {
            let Some(data) = data else { continue };
            let encoded = match schema {
                Some(schema) => data.encode(part, schema, &mut record.headers).map(Cow::Owned),
                None => data.bytes(),
            };
            *bytes = Some(encoded.map_err(|why| format!("the {part} {why}"))?);
        }
        Ok(record)
    }
}

impl<'a> LineData<'a> {
    /// Whether the data is written with a schema if there is a registry. Plain JSON gets one only if the user has chosen it.
    pub fn takes_schema(&self, is_schema_chosen: bool) -> bool {
        match self.format {
            None | Some(LineDataFormat::Schema) => true,
            Some(LineDataFormat::Json) => is_schema_chosen || self.schema.is_some(),
            Some(_) => false,
        }
    }

    fn of(
        json: &'a RawValue,
        format: Option<LineDataFormat>,
        original: Option<String>,
    ) -> Option<Self> {
        (json.get() != "null").then(|| Self { schema: None, json: json.get(), format, original })
    }

    /// Returns the bytes of data without a schema. The error is a clause that lacks its subject.
    fn bytes(&self) -> Result<Cow<'a, [u8]>, String> {
        let json = self.json;
        let number = match self.format {
            Some(LineDataFormat::Base64) => {
                let bytes = self.string()?.and_then(|it| BASE64_STANDARD.decode(&*it).ok());
                return bytes
                    .map(Cow::Owned)
                    .ok_or_else(|| "is not Base64, which its format says".to_owned());
            }
            None | Some(LineDataFormat::Utf8 | LineDataFormat::Json) if self.schema.is_none() => {
                return self.text();
            }
            None | Some(LineDataFormat::Utf8 | LineDataFormat::Json | LineDataFormat::Schema) => {
                return Err(
                    "was decoded by a schema, so writing it needs --registry and that schema"
                        .to_owned(),
                );
            }
            Some(LineDataFormat::Int8) => json.parse().ok().map(|it: i8| it.to_be_bytes().to_vec()),
            Some(LineDataFormat::Int16) => {
                json.parse().ok().map(|it: i16| it.to_be_bytes().to_vec())
            }
            Some(LineDataFormat::Int32) => {
                json.parse().ok().map(|it: i32| it.to_be_bytes().to_vec())
            }
            Some(LineDataFormat::Int64) => {
                json.parse().ok().map(|it: i64| it.to_be_bytes().to_vec())
            }
            Some(LineDataFormat::Float32) => json
                .parse::<f32>()
                .ok()
                .filter(|it| it.is_finite())
                .map(|it| it.to_be_bytes().to_vec()),
            Some(LineDataFormat::Float64) => json
                .parse::<f64>()
                .ok()
                .filter(|it| it.is_finite())
                .map(|it| it.to_be_bytes().to_vec()),
        };
        number
            .map(Cow::Owned)
            .ok_or_else(|| "is no number of the size that its format says".to_owned())
    }

    /// Returns the characters of a string, or else the JSON as it is written.
    fn text(&self) -> Result<Cow<'a, [u8]>, String> {
        if let Some(string) = self.string()? {
            return Ok(string);
        }
        let is_unchanged =
            |original: &Vec<u8>| str::from_utf8(original).is_ok_and(|it| self.means(it));
        Ok(self
            .original()?
            .filter(is_unchanged)
            .map_or(Cow::Borrowed(self.json.as_bytes()), Cow::Owned))
    }

    /// Encodes the data with a schema. If a header names the part's schema, the id goes there.
    fn encode(
        &self,
        part: RecordPart,
        target: &TargetSchema,
        headers: &mut [ParsedHeader<'_>],
    ) -> Result<Vec<u8>, String> {
        let TargetSchema { id, schema, indexes } = target;
        let name = part.header().as_bytes();
        let header = headers.iter_mut().rfind(|it| *it.0 == *name).and_then(|it| it.1.as_mut());
        let fingerprint = self.schema.as_ref().and_then(|it| it.fingerprint.as_deref());
        let original = self.original()?.filter(|_| fingerprint == Some(schema.fingerprint()));
        let framed = (header.is_some() || original.is_some()).then(|| {
            let header = iter::once((name, header.as_ref().map(|it| &it[..])));
            let framed =
                FramedPayload::parse(part, original.as_deref().unwrap_or_default(), header).ok()?;
            let (own_indexes, payload) = framed.split(schema.parsed.format()).ok()?;
            (own_indexes[..] == indexes[..]).then_some((framed.id, payload))
        });
        let framed = framed.flatten();
        let keeps_id = framed.is_some_and(|(own_id, _)| own_id == *id);
        let unchanged = framed.map(|(_, payload)| payload).filter(|payload| {
            original.is_some()
                && schema.parsed.to_exported_json(indexes, payload).is_ok_and(|it| self.means(&it))
        });
        let payload = match (unchanged, &original) {
            (Some(_), Some(original)) if keeps_id => return Ok(original.clone()),
            (Some(payload), _) => payload.to_vec(),
            (None, _) => (schema.parsed.from_readable_json(indexes, self.json))
                .map_err(|why| format!("does not fit schema {id}: {why}"))?,
        };
        match header {
            None => return Ok([id.prefix(indexes), payload].concat()),
            Some(_) if keeps_id => (),
            Some(header) => *header = id.prefix(indexes).into(),
        }
        Ok(payload)
    }

    /// Returns the characters of the data, or `None` if it is no string.
    fn string(&self) -> Result<Option<Cow<'a, [u8]>>, String> {
        let Some(inner) = self.json.strip_prefix('"').and_then(|it| it.strip_suffix('"')) else {
            return Ok(None);
        };
        if !inner.contains('\\') {
            return Ok(Some(inner.as_bytes().into()));
        }
        let text: String =
            serde_json::from_str(self.json).map_err(|_| "has half a surrogate pair")?;
        Ok(Some(text.into_bytes().into()))
    }

    fn original(&self) -> Result<Option<Vec<u8>>, String> {
        let bytes = self.original.as_ref().map(|it| BASE64_STANDARD.decode(it)).transpose();
        bytes.map_err(|_| "has an original that is not Base64".to_owned())
    }

    /// Whether the data is this JSON, apart from spaces, escapes and the order of members.
    fn means(&self, json: &str) -> bool {
        let sorted = |text: &str| Json::parse(text).ok().map(|it| it.sorted());
        in_one_line(json) == self.json
            || sorted(json).is_some_and(|it| Some(it) == sorted(self.json))
    }
}

impl LineSchema {
    fn of(
        id: Option<SchemaMember>,
        fingerprint: Option<String>,
        message: Option<String>,
    ) -> Result<Option<Self>, String> {
        let id = match id {
            None => return Ok(None),
            Some(SchemaMember::Number(id)) => SchemaId::Id(id),
            Some(SchemaMember::Text(text)) => SchemaId::parse(&text).ok_or_else(|| {
                format!("\"{text:.100}\" is neither the id nor the GUID of a schema")
            })?,
        };
        Ok(Some(Self { id, fingerprint, message }))
    }
}

impl<'a> HeaderMembers<'a> {
    fn into_header(self) -> Result<ParsedHeader<'a>, String> {
        let name = LineData::of(self.name, self.name_format, self.name_original);
        let name = name.ok_or("the name of a header is null")?.bytes();
        let value = LineData::of(self.value, self.value_format, self.value_original);
        let value = value.map(|it| it.bytes()).transpose();
        Ok((
            name.map_err(|why| format!("the name of a header {why}"))?,
            value.map_err(|why| format!("the value of a header {why}"))?,
        ))
    }
}
