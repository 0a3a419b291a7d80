//! `sordini consumer-perf-test`: the equivalent of `kafka-consumer-perf-test.sh`.
//!
//! The tool is a real member of its group. It decompresses each batch and reads each record, as an application must.

mod date_format;
mod rows;

use std::{path::PathBuf, sync::atomic::Ordering, time::Duration};

use chrono::Local;
use clap::Args;
use client::{
    ClientSettings, CommittedOffset,
    consumer::{Consumer, ConsumerConfig, RecordChunk, Subscription},
};
use date_format::DateFormat;
use rows::ConsumedTotals;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    ConnectionOptions, ToolConsole, ToolError, ToolResult, consume::matching, not_together,
    perf_test, signals::stop_on_signal, usage,
};

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true)]
pub struct ConsumerPerfTestOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The topic to read
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The topics to read, as a regular expression
    #[arg(long, value_name = "regex")]
    include: Option<String>,
    /// How many records to read
    #[arg(long, value_name = "count")]
    num_records: Option<u64>,
    /// Deprecated name of --num-records
    #[arg(long, value_name = "count")]
    messages: Option<u64>,
    /// The group to join [default: a new one]
    #[arg(long, value_name = "id")]
    group: Option<String>,
    /// Start after the last record, unless the group has committed offsets
    #[arg(long)]
    from_latest: bool,
    /// The most that one request fetches of a partition
    #[arg(long, value_name = "bytes", default_value_t = 1 << 20, value_parser = crate::units::parse_bytes::<i32>)]
    fetch_size: i32,
    /// The size of the sockets' receive buffers; -1 leaves it to the operating system
    #[arg(long, value_name = "bytes", default_value_t = 2 << 20, value_parser = crate::units::parse_bytes::<i32>)]
    socket_buffer_size: i32,
    /// Consumer properties: fetch.max.bytes, fetch.min.bytes, isolation.level...; they win over --command-config
    #[arg(long, value_name = "key=value", num_args = 1..)]
    command_property: Vec<String>,
    /// Deprecated name of --command-config
    #[arg(long = "consumer.config", value_name = "file")]
    consumer_config: Option<PathBuf>,
    /// End if no record arrives for this time
    #[arg(long, value_name = "ms", default_value_t = 10_000, num_args = 0..=1, default_missing_value = "10000", value_parser = crate::units::parse_ms::<u64>)]
    timeout: u64,
    /// Print a row for each reporting interval, in place of the summary
    #[arg(long)]
    show_detailed_stats: bool,
    /// The time between two rows, or two lines of progress
    #[arg(long, value_name = "ms", default_value_t = 5000, value_parser = crate::units::parse_ms::<u64>)]
    reporting_interval: u64,
    /// The format of times, as a pattern of Java's SimpleDateFormat
    #[arg(long, value_name = "pattern", default_value = "yyyy-MM-dd HH:mm:ss:SSS")]
    date_format: String,
    /// Leave out the names of the columns
    #[arg(long)]
    hide_header: bool,
    /// Print the consumer's metrics at the end
    #[arg(long)]
    print_metrics: bool,
}

/// The state of a running test.
struct ConsumerPerfTest<'a> {
    options: &'a ConsumerPerfTestOptions,
    /// The number of records to read.
    wanted: u64,
    date_format: DateFormat,
    consumer: Consumer,
    started_at: Instant,
    totals: ConsumedTotals,
    /// The totals at the last report.
    reported: ConsumedTotals,
}

pub(super) async fn run(options: ConsumerPerfTestOptions, console: &mut ToolConsole) -> ToolResult {
    options.connection.require_servers()?;
    let (subscription, wanted) = check(&options, console)?;
    let date_format = DateFormat::new(&options.date_format)
        .map_err(|why| ToolError::Usage(format!("--date-format is invalid: {why}.")))?;
    let (settings, config) = configure(&options, console)?;
    let client_id = settings.client_id.clone();
    let client = options.connection.connect(settings, console).await?;
    if !options.hide_header {
        console.line(&if options.show_detailed_stats {
            rows::detailed_header()
        } else {
            rows::summary_header()
        })?;
    }
    console.flush()?;
    let mut test = ConsumerPerfTest {
        options: &options,
        wanted,
        date_format,
        consumer: Consumer::new(client, subscription, config),
        started_at: Instant::now(),
        totals: ConsumedTotals::default(),
        reported: ConsumedTotals::default(),
    };
    let result = test.run(console).await;
    let metrics = test.consumer.metrics();
    // The consumer leaves even after an error, so that the group need not wait for this member.
    let closed = test.consumer.close().await;
    result?;
    if options.print_metrics {
        let group = "consumer-fetch-manager-metrics";
        perf_test::print_metrics(group, &client_id, &metrics, console)?;
    }
    Ok(closed?)
}

impl ConsumerPerfTest<'_> {
    async fn run(&mut self, console: &mut ToolConsole) -> ToolResult {
        let stopping = stop_on_signal();
        let start = self.time();
        let timeout = Duration::from_millis(self.options.timeout);
        let interval = Duration::from_millis(self.options.reporting_interval);
        self.consumer.subscribe().await?;
        while self.totals.count < self.wanted && !stopping.load(Ordering::Relaxed) {
            self.read_clock();
            if interval <= self.totals.elapsed - self.reported.elapsed {
                self.report(console)?;
            }
            for chunk in self.consumer.poll().await? {
                self.count(&chunk)?;
            }
            crate::warn_of_retries(self.consumer.warning(), console);
            if self.totals.count < self.wanted && self.consumer.is_idle_for(timeout) {
                console.line(&format!(
                    "WARNING: Exiting before consuming the expected number of records: timeout ({} ms) exceeded. \
                     You can use the --timeout option to increase the timeout.",
                    self.options.timeout
                ))?;
                break;
            }
        }
        self.read_clock();
        if self.options.show_detailed_stats {
            // The last interval is reported too. Kafka's tool leaves it out, and so prints no row for a short run.
            return self.report(console);
        }
        let row = self.totals.row_since(&ConsumedTotals::default());
        console.line(&format!("{start}, {}, {row}", self.time()))?;
        console.flush()
    }

    /// Reads the records of a chunk, up to the wanted number.
    fn count(&mut self, chunk: &RecordChunk) -> ToolResult {
        for batch in chunk.batches() {
            let (header, records) = batch?;
            for record in records.views() {
                let record = record.map_err(|err| chunk.corrupt(&err))?;
                if record.offset < chunk.start {
                    continue;
                }
                if self.totals.count == self.wanted {
                    let position = CommittedOffset {
                        offset: record.offset,
                        leader_epoch: header.leader_epoch,
                    };
                    self.consumer.consumed(&chunk.partition, position);
                    return Ok(());
                }
                let size = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len) as u64;
                self.totals.count += 1;
                self.totals.size += size(record.key) + size(record.value);
            }
        }
        self.consumer.consumed(&chunk.partition, chunk.end);
        Ok(())
    }

    fn read_clock(&mut self) {
        self.totals.elapsed = self.started_at.elapsed();
        self.totals.rebalancing = self.consumer.rebalance_time();
    }

    /// Reports the last interval. Without detailed rows the progress goes to standard error, so that standard output is that of Kafka's
    /// tool.
    fn report(&mut self, console: &mut ToolConsole) -> ToolResult {
        let before = std::mem::replace(&mut self.reported, self.totals);
        if !self.options.show_detailed_stats {
            console.error(&self.totals.progress_since(&before, self.wanted));
            return Ok(());
        }
        let row = self.totals.row_since(&before);
        console.line(&format!("{}, 0, {row}", self.time()))?;
        console.flush()
    }

    fn time(&self) -> String {
        self.date_format.format(Local::now().fixed_offset())
    }
}

/// Refuses what Kafka's tool refuses. Returns the topics and the number of records to read.
fn check(
    options: &ConsumerPerfTestOptions,
    console: &mut ToolConsole,
) -> ToolResult<(Subscription, u64)> {
    let one_of = |names: &str| {
        ToolError::Usage(format!("Exactly one of the following arguments is required: {names}"))
    };
    let subscription = match (&options.topic, &options.include) {
        (Some(topic), None) => Subscription::Topic(topic.clone()),
        (None, Some(pattern)) => matching(pattern)?,
        _ => return Err(one_of("[topic], [include]")),
    };
    let wanted = options.num_records.xor(options.messages);
    let wanted = wanted.ok_or_else(|| one_of("[messages], [num-records]"))?;
    not_together(
        ("command-config", options.connection.command_config.is_some()),
        ("consumer.config", options.consumer_config.is_some()),
    )?;
    if options.reporting_interval == 0 {
        let text = "Reporting interval must be greater than 0.";
        return usage(text.to_owned());
    }
    if options.messages.is_some() {
        console.line("Warning: --messages is deprecated. Use --num-records instead.")?;
    }
    if options.consumer_config.is_some() {
        console.line("Warning: --consumer.config is deprecated. Use --command-config instead.")?;
    }
    Ok((subscription, wanted))
}

fn configure(
    options: &ConsumerPerfTestOptions,
    console: &mut ToolConsole,
) -> ToolResult<(ClientSettings, ConsumerConfig)> {
    let connection = &options.connection;
    let file = options.consumer_config.as_ref();
    let given = perf_test::properties(connection, file, &options.command_property)?;
    let mut properties = connection.after_defaults(given)?;
    perf_test::take(&mut properties, "bootstrap.servers");
    let new_group = || format!("perf-consumer-{}", Uuid::new_v4().as_fields().0);
    let group = options.group.clone().unwrap_or_else(new_group);
    let reset = if options.from_latest { "latest" } else { "earliest" };
    let fetch_size = options.fetch_size;
    let buffer_size = options.socket_buffer_size;
    // Kafka's tool overrides these properties, even with the defaults of its options.
    for (key, value, source) in [
        ("group.id", group, "--group"),
        ("auto.offset.reset", reset.to_owned(), "--from-latest"),
        ("max.partition.fetch.bytes", fetch_size.to_string(), "--fetch-size"),
        ("receive.buffer.bytes", buffer_size.to_string(), "--socket-buffer-size"),
        ("check.crcs", false.to_string(), "this tool"),
    ] {
        if perf_test::take(&mut properties, key).is_some_and(|given| given != value) {
            console.error(&format!(
                "Warning: the property {key} has no effect. It is {value}, as {source} decides."
            ));
        }
        properties.push((key.to_owned(), value));
    }
    let mut settings = ClientSettings::new("perf-consumer-client");
    settings.waits = connection.wait;
    // This is the default of Kafka's consumer.
    settings.send_buffer_size = Some(128 << 10);
    let config = ConsumerConfig::read(&properties, &mut settings)?;
    perf_test::warn_of_unused(&settings, console)?;
    Ok((settings, config))
}
