//! `sordini consume`: the equivalent of `kafka-console-consumer.sh`. It prints records to standard output.
//!
//! With `--group` the tool is a real member of the group: it shares the partitions with the other members, commits what it has printed, and
//! leaves. It uses the classic protocol and the range assignor, which Kafka's Java clients offer too. Without a group it reads all
//! partitions and commits nothing, while Kafka's tool makes up a group's name.
//!
//! ```text
//! range, source   the batches to read, from a cluster
//! output          the records to print of any batch
//! printer         a record as a line, with the schemas of `decoder`
//! ```

mod decoder;
mod deserializer;
mod output;
mod printer;
mod range;
mod source;

use std::{path::PathBuf, time::Duration};

use clap::Args;
use client::{
    ClientSettings, CommittedOffset, EARLIEST, LATEST,
    consumer::{Consumer, ConsumerConfig, RecordChunk, Subscription},
};
use output::{RecordOutput, RecordSelection};
pub(super) use printer::{RecordOrigin, RecordPrinter};
use protocol::record::Record;
use range::RangeOptions;
use source::ClusterSource;

use crate::{
    ConnectionOptions, ToolConsole, ToolError, ToolResult, refuse,
    topic_filter::TopicFilter,
    tuning::{self, Properties},
    units, usage,
};

/// The properties whose invalid values are ignored.
const TUNING: [&str; 7] = [
    "auto.commit.interval.ms",
    "check.crcs",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "max.partition.fetch.bytes",
    "metadata.max.age.ms",
];

/// The properties that always keep their defaults. The consumer sends no heartbeat while its output blocks, so it needs a long session.
const GROUP_TIMES: [&str; 3] =
    ["heartbeat.interval.ms", "max.poll.interval.ms", "session.timeout.ms"];

#[derive(Debug, Args)]
pub struct ConsumeOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The topic to read
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The topics to read, as a regular expression
    #[arg(long, value_name = "regex")]
    include: Option<String>,
    /// Read only this partition
    #[arg(long, value_name = "index")]
    partition: Option<i32>,
    /// Where to start in the partition: earliest, latest or an offset
    #[arg(long, value_name = "offset", allow_negative_numbers = true)]
    offset: Option<String>,
    /// Start at the first record, unless the group has committed offsets
    #[arg(long)]
    from_beginning: bool,
    #[command(flatten)]
    range: RangeOptions,
    /// Print only records that match, as in the console: 'value.order.id = 4711 and header.source != web'
    #[arg(long, value_name = "filter")]
    filter: Option<String>,
    /// Join this group, and commit the offsets of the records that were printed
    #[arg(long, value_name = "id")]
    group: Option<String>,
    /// End after this number of records
    #[arg(long, value_name = "count", allow_negative_numbers = true)]
    max_messages: Option<i64>,
    /// End if no record arrives for this time
    #[arg(long, value_name = "ms", allow_negative_numbers = true, value_parser = units::parse_ms::<i64>)]
    timeout_ms: Option<i64>,
    #[command(flatten)]
    formatting: FormatterOptions,
    /// Consumer properties: group.id, auto.offset.reset, isolation.level, client.id...; may be repeated
    #[arg(long = "command-property", alias = "consumer-property", value_name = "key=value")]
    command_property: Vec<String>,
    /// The same from a file
    #[arg(long = "consumer.config", value_name = "file", hide = true)]
    consumer_config: Option<PathBuf>,
    /// read_committed hides records of open and aborted transactions; it is the default with --json
    #[arg(long, value_name = "level")]
    isolation_level: Option<String>,
    /// Say when it is over, for tests
    #[arg(long, hide = true)]
    enable_systest_events: bool,
    /// Continue after a record that cannot be printed
    #[arg(long)]
    skip_message_on_error: bool,
}

/// The options that say how records are printed.
#[derive(Debug, Args)]
pub(super) struct FormatterOptions {
    /// Print each record whole, as a line of JSON that `produce --json` reads
    #[arg(long, conflicts_with_all = ["formatter", "formatter_property", "formatter_config"])]
    json: bool,
    /// The parts to print of a record: print.key, print.value, print.timestamp, print.partition, print.offset,
    /// print.headers, key.separator, line.separator, headers.separator, null.literal; may be repeated
    #[arg(long = "formatter-property", alias = "property", value_name = "key=value")]
    formatter_property: Vec<String>,
    /// The same from a file
    #[arg(long, value_name = "file")]
    formatter_config: Option<PathBuf>,
    /// Kafka's formatter: Default, Logging, NoOp or OffsetsMessageFormatter
    #[arg(long, value_name = "class")]
    formatter: Option<String>,
    /// Kafka's deserializer of keys: String, Integer, Long, Short, ByteArray
    #[arg(long, value_name = "class")]
    key_deserializer: Option<String>,
    /// Kafka's deserializer of values
    #[arg(long, value_name = "class")]
    value_deserializer: Option<String>,
    /// Print keys and values that have a schema id as JSON, with the schemas of this registry. Without a URL:
    /// schema.registry.url of --command-config, SCHEMA_REGISTRY_URL, or http://localhost:8081
    #[arg(long, value_name = "url,...", num_args = 0..=1, default_missing_value = "")]
    registry: Option<String>,
}

pub(super) async fn run(options: ConsumeOptions, console: &mut ToolConsole) -> ToolResult {
    let connection = options.connection.guessing_if(may_guess(&options));
    connection.require_servers()?;
    check(&options)?;
    let selection = RecordSelection {
        filter: options.filter.as_deref().map(output::parse_filter).transpose()?,
        first_offset: options.range.first_offset(),
        timestamps: options.range.timestamps(),
        count_max: options.max_messages.and_then(|it| it.try_into().ok()),
        skips_errors: options.skip_message_on_error,
    };
    let mut settings = connection.settings("sordini-consume")?;
    let file = options.consumer_config.as_ref();
    let pairs = &options.command_property;
    let properties = connection.properties(file, pairs)?;
    let mut config = config(&options, properties.clone(), &mut settings, console)?;
    config.creates_topic = !connection.is_guess() && !options.range.is_given();
    crate::warn_of_schema_properties(&options.formatting.formatter_property, console);
    let printer = RecordPrinter::new(&options.formatting, &connection, &properties)?;
    let subscription = match (options.topic.clone(), options.partition) {
        (Some(topic), Some(index)) => Subscription::Partition((topic, index)),
        (Some(topic), None) => Subscription::Topic(topic),
        (None, _) => matching(options.include.as_deref().unwrap_or_default())?,
    };
    let stall_timeout = settings.api_timeout;
    let client = connection.connect(settings, console).await?;
    let consumer = Consumer::new(client, subscription, config);
    let mut source = ClusterSource::new(consumer, timeout(&options), stall_timeout);
    let mut output = RecordOutput::new(printer, selection);
    let outcome = read(&options.range, &mut source, &mut output, console).await;
    // Even after an error, commit the printed records and leave, so that the group need not wait for this member.
    let closed = source.consumer.close().await.map_err(ToolError::from);
    let told = console.flush();
    output.summarize(console);
    if options.enable_systest_events {
        console.line("shutdown_complete")?;
    }
    outcome.and(closed).and(told)
}

async fn read(
    range: &RangeOptions,
    source: &mut ClusterSource,
    output: &mut RecordOutput,
    console: &mut ToolConsole,
) -> ToolResult {
    range.position(source, console).await?;
    let total = source.consumer.offsets_left();
    let progress = total.map(|_| console.progress("Reading offsets", total));
    while !output.is_full()
        && let Some(chunks) = source.next(console).await?
    {
        for chunk in &chunks {
            print_chunk(chunk, &mut source.consumer, output, console).await?;
            if let Some(progress) = &progress {
                progress.advance(chunk.end.offset.abs_diff(chunk.start));
            }
        }
        console.flush()?;
    }
    Ok(())
}

/// Prints the records of a chunk, and tells the consumer how far it may commit.
async fn print_chunk(
    chunk: &RecordChunk,
    consumer: &mut Consumer,
    output: &mut RecordOutput,
    console: &mut ToolConsole,
) -> ToolResult {
    let partition = &chunk.partition;
    let mut offsets = chunk.start..chunk.end.offset;
    for batch in chunk.batches() {
        let (header, records) = batch?;
        let start = offsets.start;
        let printed =
            output.print_batch(partition, (header, &records), &mut offsets, console).await;
        if start < offsets.start {
            let position =
                CommittedOffset { offset: offsets.start, leader_epoch: header.leader_epoch };
            consumer.consumed(partition, position);
        }
        if printed.is_err() || output.is_full() {
            return printed;
        }
    }
    if !output.is_full() {
        consumer.consumed(partition, chunk.end);
    }
    Ok(())
}

/// Whether the cluster may be guessed. It may not be with a group, which a member changes, or with properties, which can name a group or
/// hold credentials.
fn may_guess(options: &ConsumeOptions) -> bool {
    options.group.is_none()
        && options.consumer_config.is_none()
        && options.command_property.is_empty()
}

/// Returns the subscription to the topics that `--include` names. Internal topics are never among them.
pub(super) fn matching(pattern: &str) -> ToolResult<Subscription> {
    let filter = TopicFilter::new(pattern, true)?;
    let matches = move |topic: &str, is_internal| filter.matches(topic, is_internal);
    Ok(Subscription::Matching(Box::new(matches)))
}

/// Returns the records of a chunk between its start and its end.
pub(super) fn records_of(chunk: &RecordChunk) -> ToolResult<Vec<Record>> {
    let offsets = chunk.start..chunk.end.offset;
    let mut all = Vec::new();
    for batch in chunk.batches() {
        for record in batch?.1 {
            let record = record.map_err(|err| chunk.corrupt(&err))?;
            all.extend(offsets.contains(&record.offset).then_some(record));
        }
    }
    Ok(all)
}

fn check(options: &ConsumeOptions) -> ToolResult {
    if options.topic.is_some() == options.include.is_some() {
        return usage("Exactly one of the following arguments is required: [topic], [include]");
    }
    if options.partition.is_some() && options.topic.is_none() {
        return usage("The topic is required when partition is specified.");
    }
    if options.offset.is_some() && options.partition.is_none() {
        return usage("The partition is required when offset is specified.");
    }
    if options.from_beginning && options.offset.is_some() {
        return usage("Options from-beginning and offset cannot be specified together.");
    }
    if options.partition.is_some() && options.group.is_some() {
        return usage("Options group and partition cannot be specified together.");
    }
    start_offset(options).map(drop)
}

/// Parses `--offset` into an offset, [`EARLIEST`] or [`LATEST`].
fn start_offset(options: &ConsumeOptions) -> ToolResult<Option<i64>> {
    let Some(text) = &options.offset else {
        return Ok(None);
    };
    match text.to_ascii_lowercase().as_str() {
        "earliest" => Ok(Some(EARLIEST)),
        "latest" => Ok(Some(LATEST)),
        other => match other.parse() {
            Ok(offset) if 0 <= offset => Ok(Some(offset)),
            _ => usage(format!(
                "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long."
            )),
        },
    }
}

fn timeout(options: &ConsumeOptions) -> Option<Duration> {
    let ms = u64::try_from(options.timeout_ms?).ok()?;
    Some(Duration::from_millis(ms))
}

/// Makes the properties acceptable to the consumer wherever it can still print the intended records. Returns warnings.
fn adapt(properties: &mut Properties) -> Vec<String> {
    tuning::keep_last(properties);
    properties.retain(|(key, value)| match key.as_str() {
        "group.protocol" => value.eq_ignore_ascii_case("consumer"),
        key => !GROUP_TIMES.contains(&key),
    });
    let mut warnings = tuning::drop_invalid(properties, &TUNING, |property| {
        ConsumerConfig::read(&[property], &mut ClientSettings::new("")).err()
    });
    warnings.extend(tuning::false_if_invalid(properties, "enable.auto.commit"));
    warnings
}

fn config(
    options: &ConsumeOptions,
    mut properties: Properties,
    settings: &mut ClientSettings,
    console: &mut ToolConsole,
) -> ToolResult<ConsumerConfig> {
    // A copy of the lines would otherwise turn aborted records into committed ones.
    if options.formatting.json {
        properties.insert(0, ("isolation.level".to_owned(), "read_committed".to_owned()));
    }
    if options.range.has_end() {
        properties.insert(0, ("auto.offset.reset".to_owned(), "earliest".to_owned()));
    }
    if let Some(level) = &options.isolation_level {
        properties.push(("isolation.level".to_owned(), level.clone()));
    }
    for warning in adapt(&mut properties) {
        console.error(&warning);
    }
    let mut config = ConsumerConfig::read(&properties, settings)?;
    if let (Some(named), Some(given)) = (&options.group, &config.group)
        && named != given
    {
        return usage(format!(
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via \
             '--consumer.config') do not match. Detected group ids: '{named}', '{given}'"
        ));
    }
    config.group = options.group.clone().or(config.group);
    if options.partition.is_some() {
        config.group = None;
    }
    options.range.check(config.group.is_some())?;
    if options.from_beginning {
        if config.start == LATEST && properties.iter().any(|(key, _)| key == "auto.offset.reset") {
            return refuse(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset=latest', please remove one option",
            );
        }
        config.start = EARLIEST;
    }
    config.start = start_offset(options)?.unwrap_or(config.start);
    // A fetch waits no longer than the timeout, which is noticed only after a response without records.
    if let Some(timeout) = timeout(options) {
        config.fetch_max_wait = config.fetch_max_wait.min(timeout);
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_properties_that_decide_about_the_records_are_refused() {
        for (line, expected) in [
            ("fetch.max.bytes=50m check.crcs=1", Some(2)),
            ("enable.auto.commit=no", Some(1)),
            ("session.timeout.ms=soon group.protocol=", Some(0)),
            ("auto.offset.reset=none auto.offset.reset=latest", Some(0)),
            ("auto.offset.reset=none", None),
            ("group.protocol=consumer", None),
        ] {
            let mut properties = tuning::of(line);
            let warnings = adapt(&mut properties).len();
            let config = ConsumerConfig::read(&properties, &mut ClientSettings::new("test"));
            assert_eq!(config.ok().map(|_| warnings), expected, "{line}");
        }
    }
}
