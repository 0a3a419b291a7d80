//! `sordini produce`: the equivalent of `kafka-console-producer.sh`. Each line of standard input becomes a record.
//!
//! The records are gathered until `--timeout` has passed or a batch is full, and then written to the partitions' leaders. Writes are
//! idempotent by default.

mod encoder;
mod input;
mod json;
mod lines;

use std::{path::PathBuf, time::Duration};

use clap::Args;
use client::{
    BrokerError, Client, ClientSettings, literal_properties,
    producer::{Producer, ProducerConfig, ProducerRecord},
};
use contents::line::reader::ParsedLine;
use encoder::{SchemaEncoder, SchemaOptions};
use input::{InputEncoding, LineBlock, LineBlocks};
use json::JsonParser;
use lines::LineFormat;
use network::clock;
use tokio::time::Instant;

use crate::{
    ConnectionOptions, ToolConsole, ToolError, ToolResult, refuse, required,
    tuning::{self, Properties},
    units,
};

/// The largest size of a line unless `max.request.size` is set. It is the default of Kafka's `buffer.memory`. For a shorter line, the
/// topic's limit decides.
const LINE_SIZE_MAX: usize = 32 << 20;

/// The default size of a batch with `--json`, which copies whole topics. Only one request is in flight, so its size decides the speed.
const JSON_BATCH_SIZE: usize = 128 << 10;

/// The longest wait for an event of the producer. A line of input ends the wait too.
const WAIT: Duration = Duration::from_secs(60);

/// The batches of input after which all responses are awaited. `delivery.timeout.ms` includes a batch's time in the buffer, so a full
/// buffer would expire if the broker is slow or throttles.
const BATCHES_AHEAD: usize = 64;

/// The smallest number of bytes that a record has besides its key, value and headers.
const RECORD_OVERHEAD: usize = 7;

/// The properties whose invalid values are ignored.
const TUNING: [&str; 8] = [
    "buffer.memory",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "metadata.max.age.ms",
    "partitioner.adaptive.partitioning.enable",
    "retry.backoff.max.ms",
    "retry.backoff.ms",
];

#[derive(Debug, Args)]
pub struct ProduceOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The topic to write to
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// Read whole records as lines of JSON, as `consume --json` and the console's export write them
    #[arg(long, conflicts_with_all = ["reader_property", "reader_config"])]
    json: bool,
    /// Write each record to the partition that its line names, and not to that of its key
    #[arg(long, requires = "json")]
    keep_partition: bool,
    /// How to read a line: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, null.marker, ignore.error; may be repeated
    #[arg(long = "reader-property", alias = "property", value_name = "key=value")]
    reader_property: Vec<String>,
    /// The same from a file
    #[arg(long, value_name = "file")]
    reader_config: Option<PathBuf>,
    #[command(flatten)]
    encoding: SchemaOptions,
    /// Only Kafka's own LineMessageReader is supported
    #[arg(long, value_name = "class", hide = true)]
    line_reader: Option<String>,
    /// Producer properties: acks, compression.type, linger.ms, batch.size, enable.idempotence...; may be repeated
    #[arg(long = "command-property", alias = "producer-property", value_name = "key=value")]
    command_property: Vec<String>,
    /// The same from a file
    #[arg(long = "producer.config", value_name = "file", hide = true)]
    producer_config: Option<PathBuf>,
    /// Compress with none, gzip, snappy, lz4 or zstd; gzip if no name follows
    #[arg(long, value_name = "codec", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Send each line in a request of its own, and wait for the response
    #[arg(long)]
    sync: bool,
    /// The size of a batch
    #[arg(long, value_name = "bytes", alias = "max-partition-memory-bytes", value_parser = units::parse_bytes::<usize>)]
    batch_size: Option<usize>,
    /// How long to collect lines for a batch
    #[arg(long, value_name = "ms", value_parser = units::parse_ms::<u64>)]
    timeout: Option<u64>,
    /// Acknowledgements to wait for: 0, 1 or all
    #[arg(long, value_name = "acks", allow_negative_numbers = true)]
    request_required_acks: Option<String>,
    /// How long to wait for the response to a request
    #[arg(long, value_name = "ms", value_parser = units::parse_ms::<u64>)]
    request_timeout_ms: Option<u64>,
    /// How long to wait for the topic
    #[arg(long, value_name = "ms", default_value_t = 60_000, value_parser = units::parse_ms::<u64>)]
    max_block_ms: u64,
    /// How many times to retry a batch
    #[arg(long, value_name = "count")]
    message_send_max_retries: Option<u32>,
    /// These four set buffer.memory, metadata.max.age.ms, retry.backoff.ms and send.buffer.bytes
    #[arg(long, value_name = "bytes", hide = true, value_parser = units::parse_bytes::<u64>)]
    max_memory_bytes: Option<u64>,
    #[arg(long, value_name = "ms", hide = true, value_parser = units::parse_ms::<u64>)]
    metadata_expiry_ms: Option<u64>,
    #[arg(long, value_name = "ms", hide = true, value_parser = units::parse_ms::<u64>)]
    retry_backoff_ms: Option<u64>,
    #[arg(long, value_name = "bytes", hide = true, value_parser = units::parse_bytes::<u64>)]
    socket_buffer_size: Option<u64>,
}

/// The line number and the sizes of key and value of each record in a batch, for the error messages if it fails.
type SentLines = Vec<(u64, [Option<usize>; 2])>;

enum LineParser<'a> {
    Text(LineFormat, Option<SchemaEncoder>),
    Json(JsonParser<'a>),
}

/// Writes records, and reports those that fail.
struct RecordWriter<'a> {
    producer: Producer<SentLines>,
    topic: &'a str,
    has_lost: bool,
    is_sync: bool,
    /// The bytes that were added since the last flush, and their limit.
    ahead: usize,
    ahead_max: usize,
}

pub(super) async fn run(options: ProduceOptions, console: &mut ToolConsole) -> ToolResult {
    options.connection.require_servers()?;
    let topic = required(options.topic.as_deref(), "topic")?.to_owned();
    if let Some(class) = options.line_reader.as_deref()
        && !class.ends_with("LineMessageReader")
    {
        return refuse(format!(
            "--line-reader {class}: Java classes cannot be loaded. Lines are read as by Kafka's LineMessageReader"
        ));
    }
    let format = format(&options)?;
    crate::warn_of_schema_properties(&options.reader_property, console);
    let mut settings = options.connection.settings("sordini-produce")?;
    let mut properties = properties(&options)?;
    for warning in adapt(&mut properties) {
        console.error(&warning);
    }
    let config = ProducerConfig::read(&properties, &mut settings)?;
    if let Some(id) = &config.transactional_id {
        return refuse(format!(
            "Invalid value {id} for configuration transactional.id: this tool does not support transactions"
        ));
    }
    let (encoding, line_size_max) = if options.json {
        // A line can have a value twice, with escapes and in Base64.
        (InputEncoding::Unicode, LINE_SIZE_MAX.max(config.request_size_max.saturating_mul(4)))
    } else if properties.iter().any(|(key, _)| key == "max.request.size") {
        (InputEncoding::Bytes, config.request_size_max)
    } else {
        (InputEncoding::Bytes, LINE_SIZE_MAX)
    };
    let mut parser =
        match options.connection.registry(options.encoding.registry.as_deref(), &properties)? {
            registry if options.json => {
                LineParser::Json(JsonParser::new(&options, &topic, registry, line_size_max))
            }
            Some(mut registry) => {
                let encoder =
                    SchemaEncoder::fetch(&mut registry, &options.encoding, &topic, &format).await?;
                LineParser::Text(format, Some(encoder))
            }
            None => LineParser::Text(format, None),
        };
    let client = options.connection.connect(settings, console).await?;

    // The topic is not created before there is a record for it.
    let mut opening = Box::pin(RecordWriter::open(client, &topic, config, options.sync));
    let mut writer = None;
    if let LineParser::Json(parser) = &mut parser
        && let Some(highest) = parser.check_file(console).await?
    {
        writer
            .insert(opening.as_mut().await?)
            .check_partition(highest)
            .map_err(|why| ToolError::Refused(format!("{why} Nothing was sent.")))?;
    }
    // The command that writes into a pipe shows its own progress.
    let progress = input::regular_file().map(|_| console.progress("Writing lines", None));
    let mut blocks = input::read_blocks(encoding, line_size_max);
    let read = 'input: loop {
        let block = match &mut writer {
            None => blocks.recv().await,
            Some(writer) => writer.advance_until(&mut blocks, console).await?,
        };
        let block = match block {
            None => break parser.finish(console),
            Some(Err(why)) => break refuse(why),
            Some(Ok(block)) => block,
        };
        for (number, line) in block.lines() {
            let record = match parser.parse(line, number).await {
                Ok(Some(record)) => record,
                Ok(None) => continue,
                Err(err) => break 'input Err(err),
            };
            let writer = match &mut writer {
                Some(writer) => writer,
                unopened => unopened.insert(opening.as_mut().await?),
            };
            if let Some(Err(why)) = record.partition.map(|it| writer.check_partition(it)) {
                break 'input refuse(format!(
                    "Line {number}: {why} Only the lines before it were sent."
                ));
            }
            writer.add(&record, number, console).await?;
        }
        if let Some(progress) = &progress {
            progress.advance(block.lines().count() as u64);
        }
    };
    let Some(mut writer) = writer else {
        return read;
    };
    writer.flush(console).await?;
    match writer.has_lost {
        false => read,
        // Lost records give exit code 1. Kafka's tool exits with 0, which hides the loss from a script.
        true => read.and(Err(ToolError::Reported(1))),
    }
}

impl LineParser<'_> {
    /// Returns the record of a line, or `None` if the line has none.
    async fn parse<'l>(
        &'l mut self,
        line: &'l [u8],
        number: u64,
    ) -> ToolResult<Option<ParsedLine<'l>>> {
        match self {
            Self::Text(format, None) => {
                format.parse(line, number).map(Some).map_err(ToolError::Refused)
            }
            Self::Text(format, Some(encoder)) => {
                encoder.parse(format, line, number).map_err(ToolError::Refused)
            }
            Self::Json(parser) => parser.parse(line, number).await,
        }
    }

    fn finish(&self, console: &mut ToolConsole) -> ToolResult {
        match self {
            Self::Text(..) => Ok(()),
            Self::Json(parser) => parser.finish(console),
        }
    }
}

impl<'a> RecordWriter<'a> {
    async fn open(
        mut client: Client,
        topic: &'a str,
        config: ProducerConfig,
        is_sync: bool,
    ) -> ToolResult<Self> {
        // Checking a large file may have taken longer than the client's deadline.
        client.begin_operation();
        Ok(Self {
            ahead: 0,
            ahead_max: config.batch_size.saturating_mul(BATCHES_AHEAD),
            producer: Producer::open(client, topic, config).await?,
            topic,
            has_lost: false,
            is_sync,
        })
    }

    fn check_partition(&self, partition: usize) -> Result<(), String> {
        if partition < self.producer.partition_count() {
            return Ok(());
        }
        Err(format!(
            "The topic {} has no partition {partition}, which --keep-partition needs.",
            self.topic
        ))
    }

    /// Hands a record to the producer. Waits while the producer's buffer is full.
    async fn add(
        &mut self,
        record: &ParsedLine<'_>,
        line_number: u64,
        console: &mut ToolConsole,
    ) -> ToolResult {
        let headers = record.headers.iter();
        let headers: Vec<_> = headers.map(|(k, v)| (&k[..], v.as_deref())).collect();
        let record = ProducerRecord {
            partition: record.partition,
            timestamp: record.timestamp.unwrap_or_else(clock::now),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let parts = headers.iter().flat_map(|&(key, value)| [Some(key), value]);
        let parts = parts.chain([record.key, record.value]).flatten();
        self.ahead += RECORD_OVERHEAD + parts.map(<[u8]>::len).sum::<usize>();
        loop {
            if let Some(sent) = self.producer.append(&record, Instant::now()) {
                let sizes = [record.key, record.value].map(|part| part.map(<[u8]>::len));
                sent.push((line_number, sizes));
                break;
            }
            self.advance(console).await?;
        }
        if self.is_sync || self.ahead_max <= self.ahead {
            self.flush(console).await?;
        }
        Ok(())
    }

    /// Sends the batches that are due, and goes on with that until there is more input.
    async fn advance_until(
        &mut self,
        blocks: &mut LineBlocks,
        console: &mut ToolConsole,
    ) -> ToolResult<Option<Result<LineBlock, String>>> {
        // The brokers must get their turn even if input is always ready.
        self.producer.advance(Instant::now()).await?;
        self.report(console)?;
        loop {
            tokio::select! {
                block = blocks.recv() => return Ok(block),
                advanced = self.advance(console) => advanced?,
            }
        }
    }

    async fn flush(&mut self, console: &mut ToolConsole) -> ToolResult {
        self.ahead = 0;
        self.producer.flush();
        while !self.producer.is_empty() {
            self.advance(console).await?;
        }
        self.report(console)
    }

    /// Waits for the producer's next event, and reports failed batches. It may be cancelled at any time.
    async fn advance(&mut self, console: &mut ToolConsole) -> ToolResult {
        self.producer.advance(Instant::now() + WAIT).await?;
        self.report(console)
    }

    /// Prints an error for each record of a failed batch. The command goes on after a broker has refused a batch, and ends after any other
    /// failure.
    fn report(&mut self, console: &mut ToolConsole) -> ToolResult {
        crate::warn_of_retries(self.producer.warning(), console);
        let mut fatal = None;
        while let Some(outcome) = self.producer.outcome() {
            let Some(err) = outcome.error else { continue };
            self.has_lost = true;
            let size = |size: Option<usize>| size.map_or("null".into(), |it| format!("{it} bytes"));
            for (index, (number, [key, value])) in outcome.note.into_iter().enumerate() {
                let why = match &*err {
                    client::Error::Refused(refusal) if !outcome.record_errors.is_empty() => {
                        let reason = outcome.record_errors.get(&index).map(String::as_str);
                        let reason = reason.unwrap_or("another record of its batch is invalid");
                        BrokerError::new(refusal.code, format!("line {number}: {reason}"))
                            .with_exception()
                    }
                    err => err.with_exception(),
                };
                console.error(&format!(
                    "Error when sending message to topic {} with key: {}, value: {} with error: {why}",
                    self.topic,
                    size(key),
                    size(value),
                ));
            }
            if !matches!(*err, client::Error::Refused(_)) {
                fatal = Some(ToolError::Refused(err.to_string()));
            }
        }
        fatal.map_or(Ok(()), Err)
    }
}

fn format(options: &ProduceOptions) -> ToolResult<LineFormat> {
    let mut format = LineFormat::default();
    if let Some(file) = &options.reader_config {
        for (key, value) in literal_properties(file)? {
            format.set(&key, &value).map_err(ToolError::Refused)?;
        }
    }
    for property in &options.reader_property {
        // A property without a value has the empty one, as in Kafka's tool.
        let (key, value) = property.split_once('=').unwrap_or((property, ""));
        format.set(key, value).map_err(ToolError::Refused)?;
    }
    format.check().map_err(ToolError::Refused)?;
    Ok(format)
}

/// Returns the producer's properties. Some have an option of their own, which the property overrides, as in Kafka's tool.
fn properties(options: &ProduceOptions) -> ToolResult<Properties> {
    fn text(value: Option<impl ToString>) -> Option<String> {
        value.map(|value| value.to_string())
    }
    let named = [
        ("compression.type", options.compression_codec.clone()),
        ("batch.size", text(options.batch_size.or(options.json.then_some(JSON_BATCH_SIZE)))),
        ("linger.ms", text(options.timeout.or(Some(1000)))),
        ("acks", options.request_required_acks.clone()),
        ("request.timeout.ms", text(options.request_timeout_ms)),
        ("retries", text(options.message_send_max_retries.or(Some(3)))),
        ("max.block.ms", text(Some(options.max_block_ms))),
        ("buffer.memory", text(options.max_memory_bytes)),
        ("metadata.max.age.ms", text(options.metadata_expiry_ms)),
        ("retry.backoff.ms", text(options.retry_backoff_ms)),
        ("send.buffer.bytes", text(options.socket_buffer_size)),
    ];
    let named = named.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
    let file = options.producer_config.as_ref();
    let pairs = &options.command_property;
    let properties = options.connection.properties(file, pairs)?;
    Ok(named.chain(properties).collect())
}

/// Makes the properties acceptable to the producer wherever the lines can still be written as intended. Returns warnings.
fn adapt(properties: &mut Properties) -> Vec<String> {
    // Only one request is in flight, because a retry could otherwise land after a later batch, and the lines would lose their order.
    properties.push(("max.in.flight.requests.per.connection".into(), "1".into()));
    tuning::keep_last(properties);
    let mut warnings = tuning::drop_invalid(properties, &TUNING, |property| {
        // A compression level is checked only together with its codec, so the codec that its key names is passed too.
        let codec = property.0.strip_prefix("compression.");
        let codec = codec.and_then(|it| it.strip_suffix(".level"));
        let codec = ("compression.type".into(), codec.unwrap_or("none").into());
        ProducerConfig::read(&[codec, property], &mut ClientSettings::new("")).err()
    });
    warnings.extend(tuning::false_if_invalid(properties, "enable.idempotence"));
    let mut has_retries = true;
    for (key, value) in properties.iter_mut() {
        if matches!(key.as_str(), "batch.size" | "max.request.size" | "retries")
            && let Ok(number) = value.trim().parse::<u32>()
        {
            *value = i32::try_from(number).unwrap_or(i32::MAX).to_string();
            has_retries &= key != "retries" || 0 < number;
        }
    }
    // Without `enable.idempotence` the producer is idempotent if it can be. Only a plain `true` conflicts with `acks`.
    properties.retain(|(key, value)| {
        let is_on = key == "enable.idempotence" && value.trim().eq_ignore_ascii_case("true");
        !is_on || (has_retries && value == "true")
    });
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_properties_that_decide_about_the_records_are_refused() {
        for (line, expected) in [
            ("max.in.flight.requests.per.connection=10", Some(0)),
            ("enable.idempotence=true retries=0", Some(0)),
            ("enable.idempotence=TRUE acks=1", Some(0)),
            ("enable.idempotence=no acks=1", Some(1)),
            ("retries=4294967295 max.request.size=3000000000", Some(0)),
            ("buffer.memory=32m retry.backoff.ms=-1", Some(2)),
            ("compression.type=gzip compression.gzip.level=12", Some(1)),
            ("send.buffer.bytes=1m receive.buffer.bytes=-2", Some(0)),
            ("enable.idempotence=true acks=1", None),
            ("acks=2", None),
        ] {
            let mut properties = tuning::of(line);
            let warnings = adapt(&mut properties).len();
            let config = ProducerConfig::read(&properties, &mut ClientSettings::new("test"));
            assert_eq!(config.ok().map(|_| warnings), expected, "{line}");
        }
    }
}
