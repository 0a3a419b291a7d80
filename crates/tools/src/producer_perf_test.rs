//! `sordini producer-perf-test`: the equivalent of `kafka-producer-perf-test.sh`.
//!
//! A record's latency runs from the moment at which it is handed to the producer to its acknowledgement, as in Kafka's tool. It
//! includes the wait in the producer's buffer. The clock starts when the topic exists and the producer has its id.

mod payloads;
mod statistics;
mod throttle;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use clap::{ArgGroup, Args};
use client::{
    ClientSettings,
    producer::{Producer, ProducerConfig, ProducerRecord, TransactionOutcome},
};
use network::{clock, text_file};
use payloads::PayloadSource;
use regex::Regex;
use statistics::{ProducerStatistics, SentRecords};
use throttle::ThroughputThrottle;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    ConnectionOptions, ToolConsole, ToolError, ToolResult, perf_test, refuse,
    signals::stop_on_signal, usage,
};

/// The bytes of records that are appended in one turn, after which the producer serves its connections. The records of a turn share one
/// reading of the clock.
const TURN_SIZE: usize = 64 << 10;

/// The bytes that a record counts for in a turn besides its value, so that a turn of tiny records is short too.
const RECORD_OVERHEAD: usize = 16;

/// How soon a signal, the end of a transaction or `max.block.ms` is noticed while nothing happens.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// How many different errors are printed. A broker's messages may all differ.
const ERRORS_PRINTED_MAX: usize = 20;

const TRANSACTION_DURATION: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
#[command(allow_negative_numbers = true, group = ArgGroup::new("payload").required(true))]
pub struct ProducerPerfTestOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The topic to write to
    #[arg(long, value_name = "topic")]
    topic: String,
    /// How many records to write
    #[arg(long, value_name = "count")]
    num_records: i64,
    /// The limit in records a second; -1 for none
    #[arg(long, value_name = "records/s")]
    throughput: f64,
    /// Write values of so many random letters
    #[arg(long, value_name = "bytes", group = "payload", value_parser = crate::units::parse_bytes::<i32>)]
    record_size: Option<i32>,
    /// Write lines of this UTF-8 file, drawn at random
    #[arg(long, value_name = "file", group = "payload")]
    payload_file: Option<PathBuf>,
    /// Write the numbers 0, 1, 2... as text
    #[arg(long, group = "payload")]
    payload_monotonic: bool,
    /// The text that separates the values in --payload-file, in place of line ends
    #[arg(long, value_name = "regex", allow_hyphen_values = true)]
    payload_delimiter: Option<String>,
    /// Producer properties: acks, batch.size, linger.ms, compression.type...; they win over --command-config
    #[arg(long, value_name = "key=value", num_args = 1..)]
    command_property: Vec<String>,
    /// Deprecated name of --command-property
    #[arg(long, value_name = "key=value", num_args = 1..)]
    producer_props: Vec<String>,
    /// Deprecated name of --command-config
    #[arg(long = "producer.config", value_name = "file")]
    producer_config: Option<PathBuf>,
    /// Write in transactions with this id
    #[arg(long, value_name = "id")]
    transactional_id: Option<String>,
    /// Write in transactions, and commit each after this time [default with an id: 3000]
    #[arg(long, value_name = "ms", value_parser = crate::units::parse_ms::<i64>)]
    transaction_duration_ms: Option<i64>,
    /// Print a second summary without the first so many records
    #[arg(long, value_name = "count", default_value_t = 0)]
    warmup_records: i64,
    /// The time between two lines of progress
    #[arg(long, value_name = "ms", default_value_t = 5000, value_parser = crate::units::parse_ms::<i64>)]
    reporting_interval: i64,
    /// Print the producer's metrics at the end
    #[arg(long)]
    print_metrics: bool,
}

/// The test that the options describe.
#[derive(Debug)]
struct PerfTestPlan {
    count: u64,
    /// The index of the first record after the warm-up, or `u64::MAX` without a warm-up.
    steady_from: u64,
    throttle: ThroughputThrottle,
    /// The time after which each transaction is committed, or `None` without transactions.
    transaction_duration: Option<Duration>,
    max_block: Duration,
}

/// The state of a running test. Its times count from `started_at`.
struct ProducerPerfTest {
    plan: PerfTestPlan,
    producer: Producer<Vec<SentRecords>>,
    payloads: PayloadSource,
    statistics: ProducerStatistics,
    started_at: Instant,
    /// The number of records that the producer has taken.
    sent: u64,
    /// The time since which the next record has waited for room in the buffer.
    blocked_since: Option<Duration>,
    /// The time at which the open transaction got its first record.
    transaction_since: Option<Duration>,
    /// The error of the last batch that has failed.
    error: Option<Arc<client::Error>>,
    printed_errors: BTreeSet<String>,
}

pub(super) async fn run(options: ProducerPerfTestOptions, console: &mut ToolConsole) -> ToolResult {
    let throttle = check(&options)?;
    let (connection, settings, config) = configure(&options, console)?;
    let payloads = payloads(&options, &config, console)?;
    perf_test::warn_of_unused(&settings, console)?;
    let transaction_duration = options.transaction_duration_ms.map(millis);
    let plan = PerfTestPlan {
        count: options.num_records.unsigned_abs(),
        steady_from: match options.warmup_records {
            count @ 1.. => count.unsigned_abs(),
            _ => u64::MAX,
        },
        throttle,
        transaction_duration: (config.transactional_id.is_some())
            .then(|| transaction_duration.unwrap_or(TRANSACTION_DURATION)),
        max_block: config.max_block,
    };
    let client_id = settings.client_id.clone();
    let client = connection.connect(settings, console).await?;
    let producer = Producer::open(client, &options.topic, config).await?;
    if let count @ 1.. = options.warmup_records {
        console.line(&format!(
            "Warmup first {count} records. Steady state results will print after the complete test summary."
        ))?;
    }
    console.flush()?;
    let mut test = ProducerPerfTest {
        plan,
        producer,
        payloads,
        statistics: ProducerStatistics::new(millis(options.reporting_interval)),
        started_at: Instant::now(),
        sent: 0,
        blocked_since: None,
        transaction_since: None,
        error: None,
        printed_errors: BTreeSet::new(),
    };
    let result = test.run(console).await;
    for line in test.statistics.summary(test.now()) {
        console.line(&line)?;
    }
    if options.print_metrics {
        let metrics = test.producer.metrics();
        perf_test::print_metrics("producer-metrics", &client_id, &metrics, console)?;
    }
    result?;
    // Unacknowledged records are a failure. Kafka's tool exits with 0 all the same, and a script would take the result for valid.
    match test.plan.count - test.statistics.count() {
        0 => Ok(()),
        missing => {
            refuse(format!("{missing} of {} records were not acknowledged.", test.plan.count))
        }
    }
}

impl ProducerPerfTest {
    async fn run(&mut self, console: &mut ToolConsole) -> ToolResult {
        let stopping = stop_on_signal();
        while self.sent < self.plan.count && !self.must_stop() && !stopping.load(Ordering::Relaxed)
        {
            let now = self.now();
            self.append_due(now);
            let transaction = self.transaction_since.zip(self.plan.transaction_duration);
            if transaction.is_some_and(|(since, duration)| duration <= now - since) {
                self.flush(console).await?;
                continue;
            }
            let until = match self.blocked_since {
                None => self.plan.throttle.due_time(self.sent),
                Some(since) if now - since <= self.plan.max_block => Duration::MAX,
                Some(_) => {
                    return refuse(format!(
                        "The buffer has had no room for a record within {} ms (buffer.memory, max.block.ms).",
                        self.plan.max_block.as_millis()
                    ));
                }
            };
            if self.sent < self.plan.count {
                self.advance(until.min(now + WAIT_MAX), console).await?;
            }
        }
        self.flush(console).await
    }

    /// Whether an error ends the test. After an error that is not retriable, further records would fail too. Any error aborts a
    /// transaction.
    fn must_stop(&self) -> bool {
        let has_transactions = self.plan.transaction_duration.is_some();
        let error = self.error.as_ref();
        error.is_some_and(|err| has_transactions || !err.is_retriable())
    }

    /// Hands the producer the records that are due, for one turn or until its buffer is full.
    fn append_due(&mut self, now: Duration) {
        let due = self.plan.throttle.due_count(now).min(self.plan.count);
        let timestamp = clock::now();
        let instant = self.started_at + now;
        let mut turn_size = 0;
        while self.sent < due && turn_size < TURN_SIZE {
            if self.sent == self.plan.steady_from {
                self.statistics.end_warmup(now);
            }
            let value = self.payloads.value(self.sent);
            let record = ProducerRecord {
                partition: None,
                timestamp,
                key: None,
                value: Some(value),
                headers: &[],
            };
            let Some(batch) = self.producer.append(&record, instant) else {
                self.blocked_since.get_or_insert(now);
                return;
            };
            let sent = SentRecords {
                at: self.blocked_since.take().unwrap_or(now),
                count: 1,
                size: value.len() as u64,
                is_steady: self.plan.steady_from <= self.sent,
            };
            match batch.last_mut() {
                Some(last) if (last.at, last.is_steady) == (sent.at, sent.is_steady) => {
                    last.count += 1;
                    last.size += sent.size;
                }
                _ => batch.push(sent),
            }
            self.sent += 1;
            self.transaction_since.get_or_insert(now);
            turn_size += value.len() + RECORD_OVERHEAD;
        }
    }

    /// Waits until all batches are complete, and ends the open transaction.
    async fn flush(&mut self, console: &mut ToolConsole) -> ToolResult {
        self.producer.flush();
        while !self.producer.is_empty() {
            self.advance(self.now() + WAIT_MAX, console).await?;
        }
        if self.plan.transaction_duration.is_some() && self.transaction_since.take().is_some() {
            if self.error.is_none() {
                return Ok(self.producer.end_transaction(TransactionOutcome::Commit).await?);
            }
            self.producer.end_transaction(TransactionOutcome::Abort).await?;
            console.error("The last transaction is aborted.");
        }
        Ok(())
    }

    /// Lets the producer send and receive, counts the batches that are complete, and prints the progress.
    async fn advance(&mut self, until: Duration, console: &mut ToolConsole) -> ToolResult {
        let until = until.min(self.statistics.progress_due());
        self.producer.advance(self.started_at + until).await?;
        let now = self.now();
        crate::warn_of_retries(self.producer.warning(), console);
        while let Some(outcome) = self.producer.outcome() {
            let Some(err) = outcome.error else {
                for sent in &outcome.note {
                    self.statistics.acknowledge(sent, now);
                }
                continue;
            };
            let text = err.with_exception();
            self.error = Some(err);
            let printed = &mut self.printed_errors;
            if printed.len() < ERRORS_PRINTED_MAX && printed.insert(text.clone()) {
                console.error(&text);
            }
        }
        for line in self.statistics.progress(now) {
            console.line(&line)?;
            console.flush()?;
        }
        Ok(())
    }

    fn now(&self) -> Duration {
        self.started_at.elapsed()
    }
}

/// Refuses what Kafka's tool refuses, in its words. Returns the throttle, which is valid only for some numbers.
fn check(options: &ProducerPerfTestOptions) -> ToolResult<ThroughputThrottle> {
    for (name, value) in [
        ("num-records", Some(options.num_records)),
        ("record-size", options.record_size.map(i64::from)),
        ("transaction-duration-ms", options.transaction_duration_ms),
        ("reporting-interval", Some(options.reporting_interval)),
    ] {
        if value.is_some_and(|value| value <= 0) {
            return usage(format!("--{name} should be greater than zero."));
        }
    }
    if options.num_records <= options.warmup_records {
        return usage(
            "The value for --warmup-records must be strictly fewer than the number of records in the test, --num-records.",
        );
    }
    if !options.command_property.is_empty() && !options.producer_props.is_empty() {
        return usage("--command-property and --producer-props cannot be specified together.");
    }
    if options.connection.command_config.is_some() && options.producer_config.is_some() {
        return usage("--command-config and --producer.config cannot be specified together.");
    }
    let why = "--throughput should be greater than zero, or -1 for no limit.";
    ThroughputThrottle::new(options.throughput).ok_or_else(|| ToolError::Usage(why.to_owned()))
}

/// Returns the connection options, and the settings of the client and of the producer.
fn configure(
    options: &ProducerPerfTestOptions,
    console: &mut ToolConsole,
) -> ToolResult<(ConnectionOptions, ClientSettings, ProducerConfig)> {
    let file = options.producer_config.as_ref();
    for (is_given, old, new) in [
        (!options.producer_props.is_empty(), "producer-props", "command-property"),
        (file.is_some(), "producer.config", "command-config"),
    ] {
        if is_given {
            console.line(&format!(
                "Option --{old} has been deprecated and will be removed in a future version. Use --{new} instead."
            ))?;
        }
    }
    let pairs = [&options.command_property[..], &options.producer_props].concat();
    let mut given = perf_test::properties(&options.connection, file, &pairs)?;
    let connection =
        options.connection.or_servers(perf_test::take(&mut given, "bootstrap.servers"));
    let mut properties = connection.after_defaults(given)?;
    perf_test::take(&mut properties, "bootstrap.servers");
    let random_id = || format!("performance-producer-{}", Uuid::new_v4());
    let id = perf_test::take(&mut properties, "transactional.id");
    let id = options.transactional_id.clone().or(id);
    let id = id.or_else(|| options.transaction_duration_ms.map(|_| random_id()));
    properties.extend(id.map(|id| ("transactional.id".to_owned(), id)));

    let mut settings = ClientSettings::new("perf-producer-client");
    settings.waits = connection.wait;
    // These are the defaults of Kafka's producer. They limit the throughput where round trips are long.
    settings.send_buffer_size = Some(128 << 10);
    settings.receive_buffer_size = Some(32 << 10);
    let config = ProducerConfig::read(&properties, &mut settings)?;
    Ok((connection, settings, config))
}

fn payloads(
    options: &ProducerPerfTestOptions,
    config: &ProducerConfig,
    console: &mut ToolConsole,
) -> ToolResult<PayloadSource> {
    if options.payload_delimiter.is_some() && options.payload_file.is_none() {
        console.error("Warning: --payload-delimiter has no effect without --payload-file.");
    }
    if let Some(size) = options.record_size {
        let size = size.unsigned_abs() as usize;
        config.check_value_size(size)?;
        return Ok(PayloadSource::letters(size, config.batch_size));
    }
    let payloads = match &options.payload_file {
        Some(file) => read_payloads(file, options.payload_delimiter.as_deref(), console)?,
        None => PayloadSource::Monotonic(Vec::new()),
    };
    config.check_value_size(payloads.sizes().into_iter().max().unwrap_or(0))?;
    Ok(payloads)
}

fn read_payloads(
    file: &Path,
    delimiter: Option<&str>,
    console: &mut ToolConsole,
) -> ToolResult<PayloadSource> {
    let delimiter = delimiter.filter(|it| *it != "\\n").unwrap_or("\r\n|\r|\n");
    let delimiter = Regex::new(delimiter).map_err(|_| {
        ToolError::Usage(format!("--payload-delimiter {delimiter} is an invalid regex."))
    })?;
    let absolute = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    console.line(&format!("Reading payloads from: {}", absolute.display()))?;
    let unreadable = |why: &dyn std::fmt::Display| {
        ToolError::Refused(format!("cannot read {}: {why}", file.display()))
    };
    let text = text_file::read(file).map_err(|err| unreadable(&err))?;
    let payloads = PayloadSource::parts(text, &delimiter);
    let payloads = payloads.ok_or_else(|| unreadable(&"the file has no payload"))?;
    let sizes = payloads.sizes();
    console.line(&format!("Number of records read: {}", sizes.len()))?;
    if let empty @ 1.. = sizes.iter().filter(|size| **size == 0).count() {
        console.error(&format!("Warning: {empty} of the {} payloads are empty.", sizes.len()));
    }
    Ok(payloads)
}

fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.unsigned_abs())
}
