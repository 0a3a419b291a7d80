//! A record as a line: of JSON, or in the order and with the words of Kafka's formatters.

use std::borrow::Cow;

use bytes::Bytes;
use client::{TopicPartition, literal_properties};
use contents::{
    filter::CandidateRecord,
    hit::{Decoders, HitDetail},
};
use protocol::{
    batch::{BatchHeader, TimestampType},
    record::RecordView,
    records::group::GroupRecord,
};
use registry::framing::RecordPart;
use serde_json::json;

use super::{FormatterOptions, decoder::SchemaDecoder, deserializer::Deserializer};
use crate::{ConnectionOptions, ToolConsole, ToolError, ToolResult, partition_name, refuse};

pub(super) const BOTH_PARTS: &[RecordPart] = &[RecordPart::Key, RecordPart::Value];

pub(crate) struct RecordPrinter {
    pub(super) decoder: SchemaDecoder,
    formatter: MessageFormatter,
    layout: LineLayout,
    has_warned: bool,
    /// The current line. Its memory serves all lines.
    line: Vec<u8>,
}

/// The facts about a record that are not in the record itself.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RecordOrigin<'a> {
    pub(crate) partition: &'a TopicPartition,
    pub(crate) batch: &'a BatchHeader,
    /// How often a share group has delivered the record.
    pub(crate) delivery_count: Option<i16>,
}

/// The properties of Kafka's `DefaultMessageFormatter`.
struct LineLayout {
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
    /// A deserializer that the user has named takes precedence over a schema, because a number may begin like a schema id.
    key_deserializer: Option<Deserializer>,
    value_deserializer: Option<Deserializer>,
    headers_deserializer: Deserializer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MessageFormatter {
    Default,
    Json,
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
            _ if options.json => MessageFormatter::Json,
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
        let mut layout = LineLayout {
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
        };
        if let Some(file) = &options.formatter_config {
            for (key, value) in literal_properties(file)? {
                layout.set(&key, &value)?;
            }
        }
        for property in &options.formatter_property {
            let (key, value) = property.split_once('=').unwrap_or((property, ""));
            layout.set(key, value)?;
        }
        for (key, class) in [
            ("key.deserializer", &options.key_deserializer),
            ("value.deserializer", &options.value_deserializer),
        ] {
            if let Some(class) = class {
                layout.set(key, class)?;
            }
        }
        let [key, value] = [layout.key_deserializer, layout.value_deserializer]
            .map(|it| it.map(Deserializer::decoder).unwrap_or_default());
        let decoder = SchemaDecoder::new(registry, Decoders { key, value });
        Ok(RecordPrinter { decoder, formatter, layout, has_warned: false, line: Vec::new() })
    }

    /// Prints a record.
    ///
    /// # Errors
    /// [`ToolError::Refused`] if the record is at fault, so that it may be skipped. [`ToolError::Client`] if the registry is.
    pub(crate) async fn print(
        &mut self,
        origin: RecordOrigin<'_>,
        record: RecordView<'_>,
        console: &mut ToolConsole,
    ) -> ToolResult {
        let (topic, partition) = origin.partition;
        self.line.clear();
        match self.formatter {
            MessageFormatter::NoOp => return Ok(()),
            MessageFormatter::Offsets => {
                return offset_commit_line(&record).map_or(Ok(()), |line| console.line(&line));
            }
            MessageFormatter::Json => {
                let schemas = self.decoder.schemas(topic, &record, BOTH_PARTS).await?;
                let mut hit = CandidateRecord::new(record, schemas).hit(
                    *partition,
                    origin.batch,
                    HitDetail::Export,
                    usize::MAX,
                );
                // A consumer is not told the outcome of a transaction.
                hit.transaction = None;
                contents::line::write(topic, &hit, &mut self.line);
            }
            MessageFormatter::Default => self.format_text(origin, &record, console).await?,
        }
        console.bytes(&self.line)
    }

    async fn format_text(
        &mut self,
        origin: RecordOrigin<'_>,
        record: &RecordView<'_>,
        console: &mut ToolConsole,
    ) -> ToolResult {
        let layout = &self.layout;
        let place =
            || format!("at offset {} of {}", record.offset, partition_name(origin.partition));
        let mut texts =
            Vec::from_iter(layout.facts(origin, record).map(|it| Cow::Owned(it.into_bytes())));
        let mut is_ambiguous = false;
        if layout.headers {
            texts.push(
                layout.headers_text(record, &mut is_ambiguous).map_err(ToolError::Refused)?.into(),
            );
        }
        for (part, is_printed, bytes, deserializer) in [
            (RecordPart::Key, layout.key, record.key, layout.key_deserializer),
            (RecordPart::Value, layout.value, record.value, layout.value_deserializer),
        ] {
            if !is_printed {
                continue;
            }
            let mut json = None;
            if self.decoder.has_registry() {
                let parts = [part];
                json = self
                    .decoder
                    .schemas(&origin.partition.0, record, &parts)
                    .await?
                    .standard_json(part, record);
            }
            let text = match json {
                Some(Ok(json)) => json.into_bytes().into(),
                Some(Err(why)) => {
                    return refuse(format!("Cannot decode the {part} {}: {why}", place()));
                }
                None => layout
                    .text(bytes, deserializer.unwrap_or(Deserializer::Raw))
                    .map_err(ToolError::Refused)?,
            };
            is_ambiguous |= part == RecordPart::Key && contains(&text, &layout.key_separator);
            texts.push(text);
        }
        if !self.has_warned && (is_ambiguous || texts.iter().any(|it| layout.has_line_end(it))) {
            self.has_warned = true;
            console.error(&format!(
                "Warning: the record {} contains a line break or a separator, so these lines cannot be read back. --json keeps every byte.",
                place()
            ));
        }
        for (index, text) in texts.iter().enumerate() {
            if index != 0 {
                self.line.extend_from_slice(layout.key_separator.as_bytes());
            }
            self.line.extend_from_slice(text);
        }
        self.line.extend_from_slice(layout.line_separator.as_bytes());
        Ok(())
    }
}

impl LineLayout {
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

    /// Returns the parts of a line that come before the headers.
    fn facts(
        &self,
        origin: RecordOrigin<'_>,
        record: &RecordView<'_>,
    ) -> impl Iterator<Item = String> + use<> {
        let facts = [
            self.timestamp.then(|| match (record.timestamp, origin.batch.timestamp_type()) {
                (-1, _) => "NO_TIMESTAMP".to_owned(),
                (time, TimestampType::CreateTime) => format!("CreateTime:{time}"),
                (time, TimestampType::LogAppendTime) => format!("LogAppendTime:{time}"),
            }),
            self.partition.then(|| format!("Partition:{}", origin.partition.1)),
            self.offset.then(|| format!("Offset:{}", record.offset)),
            self.delivery.then(|| match origin.delivery_count {
                Some(count) => format!("Delivery:{count}"),
                None => "Delivery:NOT_PRESENT".to_owned(),
            }),
            // Kafka's tool prints the epoch as absent too.
            self.epoch.then(|| "Epoch:NOT_PRESENT".to_owned()),
        ];
        facts.into_iter().flatten()
    }

    /// Sets `is_ambiguous` if a header contains a separator that would end it.
    fn headers_text(
        &self,
        record: &RecordView<'_>,
        is_ambiguous: &mut bool,
    ) -> Result<Vec<u8>, String> {
        let mut texts = Vec::new();
        for (name, value) in record.headers() {
            let text = [name, b":", &self.text(value, self.headers_deserializer)?[..]].concat();
            *is_ambiguous |= contains(name, ":")
                || contains(&text, &self.headers_separator)
                || contains(&text, &self.key_separator);
            texts.push(text);
        }
        Ok(if texts.is_empty() {
            b"NO_HEADERS".to_vec()
        } else {
            texts.join(self.headers_separator.as_bytes())
        })
    }

    fn text<'a>(
        &'a self,
        bytes: Option<&'a [u8]>,
        deserializer: Deserializer,
    ) -> Result<Cow<'a, [u8]>, String> {
        bytes.map_or(Ok(self.null_literal.as_bytes().into()), |bytes| deserializer.text(bytes))
    }

    fn has_line_end(&self, text: &[u8]) -> bool {
        match self.line_separator.as_str() {
            // The producer ends a line at either of them.
            "\n" | "\r\n" => memchr::memchr2(b'\n', b'\r', text).is_some(),
            separator => contains(text, separator),
        }
    }
}

fn contains(text: &[u8], separator: &str) -> bool {
    !separator.is_empty() && memchr::memmem::find(text, separator.as_bytes()).is_some()
}

/// Formats a record of `__consumer_offsets` that commits or deletes an offset. Returns `None` for any other record.
fn offset_commit_line(record: &RecordView<'_>) -> Option<String> {
    let value = record.value.map(Bytes::copy_from_slice);
    let decoded = GroupRecord::decode(Bytes::copy_from_slice(record.key?), value).ok()?;
    let GroupRecord::OffsetCommit { key, value } = decoded else {
        return None;
    };
    let text = |text: &str| json!(text);
    let version = record.value.and_then(|value| Some(i16::from_be_bytes(*value.first_chunk()?)));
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
