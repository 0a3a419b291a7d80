//! A record as a line, in the order and with the words of Kafka's formatters.

use client::literal_properties;
use protocol::{batch::TimestampType, records::group::GroupRecord};
use registry::framing::RecordPart;
use serde_json::json;

use super::{FetchedRecord, FormatterOptions, decoder::SchemaDecoder, deserializer::Deserializer};
use crate::{ConnectionOptions, ToolConsole, ToolError, ToolResult, refuse};

#[derive(Debug)]
pub(crate) struct RecordPrinter {
    formatter: MessageFormatter,
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    /// A deserializer that the user has named takes precedence over `decoder`, because a number may begin like a schema id.
    key_deserializer: Option<Deserializer>,
    value_deserializer: Option<Deserializer>,
    headers_deserializer: Deserializer,
    decoder: Option<SchemaDecoder>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MessageFormatter {
    Default,
    /// Records are read and counted, but not printed.
    NoOp,
    /// Records are printed as the offset commits of `__consumer_offsets`.
    Offsets,
}

impl RecordPrinter {
    /// Creates the printer that `options` describe. The client's `properties` configure the access to the schema registry.
    pub(crate) fn new(
        options: &FormatterOptions,
        connection: &ConnectionOptions,
        properties: &[(String, String)],
    ) -> ToolResult<RecordPrinter> {
        let formatter = match options
            .formatter
            .as_deref()
            .map(|class| class.rsplit('.').next().unwrap_or(class))
        {
            None | Some("DefaultMessageFormatter" | "LoggingMessageFormatter") => {
                MessageFormatter::Default
            }
            Some("NoOpMessageFormatter") => MessageFormatter::NoOp,
            Some("OffsetsMessageFormatter") => MessageFormatter::Offsets,
            Some(_) => {
                return refuse(format!(
                    "--formatter {}: Java classes cannot be loaded. Supported are Kafka's DefaultMessageFormatter, \
                     LoggingMessageFormatter, NoOpMessageFormatter and OffsetsMessageFormatter",
                    options.formatter.as_deref().unwrap_or_default()
                ));
            }
        };
        let registry = connection.registry(options.registry.as_deref(), properties)?;
        let mut printer = RecordPrinter {
            formatter,
            timestamp: false,
            partition: false,
            offset: false,
            delivery: false,
            epoch: false,
            headers: false,
            key: false,
            value: true,
            key_separator: "\t".to_owned(),
            line_separator: "\n".to_owned(),
            headers_separator: ",".to_owned(),
            null_literal: "null".to_owned(),
            key_deserializer: None,
            value_deserializer: None,
            headers_deserializer: Deserializer::Raw,
            decoder: registry.map(SchemaDecoder::new),
        };
        if let Some(file) = &options.formatter_config {
            for (key, value) in literal_properties(file)? {
                printer.set(&key, &value)?;
            }
        }
        for property in &options.formatter_property {
            let (key, value) = property.split_once('=').unwrap_or((property, ""));
            printer.set(key, value)?;
        }
        for (key, class) in [
            ("key.deserializer", &options.key_deserializer),
            ("value.deserializer", &options.value_deserializer),
        ] {
            if let Some(class) = class {
                printer.set(key, class)?;
            }
        }
        Ok(printer)
    }

    /// Sets one property. Unknown properties are ignored, as in Kafka's tool.
    fn set(&mut self, key: &str, value: &str) -> ToolResult {
        let flag = value.trim().eq_ignore_ascii_case("true");
        let class = |class: &str| Deserializer::named(class).map_err(ToolError::Refused);
        match key {
            "print.timestamp" => self.timestamp = flag,
            "print.partition" => self.partition = flag,
            "print.offset" => self.offset = flag,
            "print.delivery" => self.delivery = flag,
            "print.epoch" => self.epoch = flag,
            "print.headers" => self.headers = flag,
            "print.key" => self.key = flag,
            "print.value" => self.value = flag,
            "key.separator" => self.key_separator = value.to_owned(),
            "line.separator" => self.line_separator = value.to_owned(),
            "headers.separator" => self.headers_separator = value.to_owned(),
            "null.literal" => self.null_literal = value.to_owned(),
            "key.deserializer" => self.key_deserializer = Some(class(value)?),
            "value.deserializer" => self.value_deserializer = Some(class(value)?),
            "headers.deserializer" | "header.deserializer" => {
                self.headers_deserializer = class(value)?
            }
            _ => (),
        }
        Ok(())
    }

    pub(crate) async fn print(
        &mut self,
        record: &FetchedRecord,
        console: &mut ToolConsole,
    ) -> ToolResult {
        match self.formatter {
            MessageFormatter::NoOp => Ok(()),
            MessageFormatter::Offsets => match offset_commit_line(record) {
                Some(line) => console.line(&line),
                None => Ok(()),
            },
            MessageFormatter::Default => console.bytes(&self.line(record).await?),
        }
    }

    async fn line(&mut self, record: &FetchedRecord) -> ToolResult<Vec<u8>> {
        let mut parts: Vec<Vec<u8>> = Vec::new();
        if self.timestamp {
            let kind = match record.timestamp_type {
                TimestampType::CreateTime => "CreateTime",
                TimestampType::LogAppendTime => "LogAppendTime",
            };
            parts.push(match record.timestamp {
                -1 => b"NO_TIMESTAMP".to_vec(),
                time => format!("{kind}:{time}").into_bytes(),
            });
        }
        if self.partition {
            parts.push(format!("Partition:{}", record.partition.1).into_bytes());
        }
        if self.offset {
            parts.push(format!("Offset:{}", record.offset).into_bytes());
        }
        // Kafka's tool prints these two fields as absent too, unless its consumer is in a share group.
        if self.delivery {
            parts.push(b"Delivery:NOT_PRESENT".to_vec());
        }
        if self.epoch {
            parts.push(b"Epoch:NOT_PRESENT".to_vec());
        }
        if self.headers {
            parts.push(self.headers_text(record).map_err(ToolError::Refused)?);
        }
        if self.key {
            parts.push(self.part_text(RecordPart::Key, record).await?);
        }
        if self.value {
            parts.push(self.part_text(RecordPart::Value, record).await?);
        }
        let mut line = parts.join(self.key_separator.as_bytes());
        line.extend_from_slice(self.line_separator.as_bytes());
        Ok(line)
    }

    async fn part_text(&mut self, part: RecordPart, record: &FetchedRecord) -> ToolResult<Vec<u8>> {
        let (bytes, deserializer) = match part {
            RecordPart::Key => (record.key.as_deref(), self.key_deserializer),
            RecordPart::Value => (record.value.as_deref(), self.value_deserializer),
        };
        if let (Some(bytes), None, Some(decoder)) = (bytes, deserializer, &mut self.decoder)
            && let Some(json) = decoder.json(part, bytes, record).await?
        {
            return Ok(json.into_bytes());
        }
        let text = self.text(bytes, deserializer.unwrap_or(Deserializer::Raw));
        text.map_err(ToolError::Refused)
    }

    fn headers_text(&self, record: &FetchedRecord) -> Result<Vec<u8>, String> {
        if record.headers.is_empty() {
            return Ok(b"NO_HEADERS".to_vec());
        }
        let mut texts = Vec::new();
        for (key, value) in record.headers.iter() {
            let mut text = key.to_vec();
            text.push(b':');
            text.extend(self.text(value.as_deref(), self.headers_deserializer)?);
            texts.push(text);
        }
        Ok(texts.join(self.headers_separator.as_bytes()))
    }

    fn text(&self, bytes: Option<&[u8]>, deserializer: Deserializer) -> Result<Vec<u8>, String> {
        match bytes {
            None => Ok(self.null_literal.clone().into_bytes()),
            Some(bytes) => deserializer.text(bytes).map(|text| text.into_owned()),
        }
    }
}

/// Formats a record of `__consumer_offsets` that commits or deletes an offset. Returns `None` for any other record.
fn offset_commit_line(record: &FetchedRecord) -> Option<String> {
    let decoded = GroupRecord::decode(record.key.clone()?, record.value.clone()).ok()?;
    let GroupRecord::OffsetCommit { key, value } = decoded else {
        return None;
    };
    let text = |text: &str| json!(text);
    let version =
        record.value.as_ref().and_then(|value| Some(i16::from_be_bytes(*value.first_chunk()?)));
    let value = match value {
        None => "null".to_owned(),
        Some(value) => {
            let mut fields = vec![format!("\"offset\":{}", value.offset)];
            if version.is_some_and(|version| 3 <= version) {
                fields.push(format!("\"leaderEpoch\":{}", value.leader_epoch));
            }
            fields.push(format!("\"metadata\":{}", text(&value.metadata)));
            fields.push(format!("\"commitTimestamp\":{}", value.commit_timestamp));
            if version == Some(4) {
                let id = storage::properties::encode_uuid(value.topic_id);
                fields.push(format!("\"topicId\":\"{id}\""));
            }
            let version = version.unwrap_or_default();
            format!("{{\"version\":{version},\"data\":{{{}}}}}", fields.join(","))
        }
    };
    Some(format!(
        "{{\"key\":{{\"type\":1,\"data\":{{\"group\":{},\"topic\":{},\"partition\":{}}}}},\"value\":{value}}}",
        text(&key.group),
        text(&key.topic),
        key.partition
    ))
}
