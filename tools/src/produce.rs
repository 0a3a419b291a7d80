//! `sordini produce`: the equivalent of `kafka-console-producer.sh`. Each line of standard input becomes a record.
//!
//! Lines are read by a thread of their own and gathered for as long as `--timeout` says or until a batch is full,
//! then written to the partitions' leaders, idempotently unless told otherwise.

mod input;
mod lines;

use std::{
    io::{IsTerminal, Write},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use client::{
    Client, literal_properties,
    producer::{Config, Producer, Record},
};
use input::Input;
use lines::Format;
use network::clock;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc},
    time::Instant,
};

use crate::{Connection, Failure, console::Console, required};

/// Lines that have been read and not been taken yet.
const LINES_WAITING: usize = 1024;

/// Their bytes. A longer line waits alone.
const BYTES_WAITING: u32 = 8 << 20;

/// Bytes of a line unless `max.request.size` is set. It is the default of Kafka's `buffer.memory`, so up to here the topic decides.
const LINE_SIZE_MAX: usize = 32 << 20;

/// How long the producer may wait for an event. A line ends the wait too.
const WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct Options {
    #[command(flatten)]
    connection: Connection,
    /// The topic to write to
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// How to read a line: parse.key, key.separator, parse.headers, headers.delimiter, headers.separator,
    /// headers.key.separator, null.marker, ignore.error; may be repeated
    #[arg(long = "reader-property", alias = "property", value_name = "key=value")]
    reader_property: Vec<String>,
    /// The same from a file
    #[arg(long, value_name = "file")]
    reader_config: Option<PathBuf>,
    /// Only Kafka's own LineMessageReader is supported
    #[arg(long, value_name = "class", hide = true)]
    line_reader: Option<String>,
    /// Producer properties: acks, compression.type, linger.ms, batch.size, enable.idempotence...; may be repeated
    #[arg(
        long = "command-property",
        alias = "producer-property",
        value_name = "key=value"
    )]
    command_property: Vec<String>,
    /// The same from a file
    #[arg(long = "producer.config", value_name = "file", hide = true)]
    producer_config: Option<PathBuf>,
    /// Compress with none, gzip, snappy, lz4 or zstd; gzip if no name follows
    #[arg(long, value_name = "codec", num_args = 0..=1, default_missing_value = "gzip")]
    compression_codec: Option<String>,
    /// Send each line in a request of its own, and wait for the answer
    #[arg(long)]
    sync: bool,
    /// The size of a batch
    #[arg(long, value_name = "bytes", alias = "max-partition-memory-bytes")]
    batch_size: Option<usize>,
    /// How long to collect lines for a batch
    #[arg(long, value_name = "ms")]
    timeout: Option<u64>,
    /// Acknowledgements to wait for: 0, 1 or all
    #[arg(long, value_name = "acks", allow_negative_numbers = true)]
    request_required_acks: Option<String>,
    /// How long to wait for the answer to a request
    #[arg(long, value_name = "ms")]
    request_timeout_ms: Option<u64>,
    /// How long to wait for the topic
    #[arg(long, value_name = "ms", default_value_t = 60_000)]
    max_block_ms: u64,
    /// How many times to retry a batch
    #[arg(long, value_name = "count")]
    message_send_max_retries: Option<u32>,
    /// These four set buffer.memory, metadata.max.age.ms, retry.backoff.ms and send.buffer.bytes
    #[arg(long, value_name = "bytes", hide = true)]
    max_memory_bytes: Option<u64>,
    #[arg(long, value_name = "ms", hide = true)]
    metadata_expiry_ms: Option<u64>,
    #[arg(long, value_name = "ms", hide = true)]
    retry_backoff_ms: Option<u64>,
    #[arg(long, value_name = "bytes", hide = true)]
    socket_buffer_size: Option<u64>,
}

/// The sizes of the keys and values in a batch, for the error messages if it fails.
type Sizes = Vec<[Option<usize>; 2]>;

/// Writes records, and reports those that fail.
struct Writer<'a> {
    producer: Producer<Sizes>,
    topic: &'a str,
    has_lost: bool,
}

pub(super) async fn run(options: Options, console: &mut Console) -> Result<(), Failure> {
    let servers = options.connection.servers()?;
    let topic = required(options.topic.as_deref(), "topic")?.to_owned();
    if let Some(class) = options.line_reader.as_deref()
        && !class.ends_with("LineMessageReader")
    {
        return Err(Failure::Refused(format!(
            "--line-reader {class}: Java classes cannot be loaded. Lines are read as by Kafka's LineMessageReader"
        )));
    }
    let format = format(&options)?;
    let mut settings = options.connection.settings("sordini-produce")?;
    let properties = properties(&options)?;
    let config = Config::read(&properties, &mut settings)?;
    if let Some(id) = &config.transactional_id {
        return Err(Failure::Refused(format!(
            "Invalid value {id} for configuration transactional.id: this tool does not support transactions"
        )));
    }
    let line_size_max = match properties.iter().any(|(key, _)| key == "max.request.size") {
        true => config.request_size_max,
        false => LINE_SIZE_MAX,
    };
    let parse = |line: Result<Line, input::Error>, number| match line {
        Ok(line) => format.parse(&line.text, number),
        Err(input::Error::TooLong) => Err(format!(
            "Record too large: line {number} has more than {line_size_max} bytes (max.request.size). The rest of the input was not read."
        )),
        Err(input::Error::Io(err)) => Err(format!("cannot read standard input: {err}")),
    };
    let client = crate::connect(servers, settings, console).await?;
    let mut lines = read_lines(line_size_max);

    // The topic is not created before there is a record for it.
    let Some(first) = lines.recv().await else {
        return Ok(());
    };
    let mut record = parse(first, 1).map_err(Failure::Refused)?;
    let mut writer = Writer::open(client, &topic, config).await?;
    for number in 2.. {
        writer.add(&record, console).await?;
        if options.sync {
            writer.flush(console).await?;
        }
        let line = loop {
            tokio::select! {
                line = lines.recv() => break line,
                advanced = writer.advance(console) => advanced?,
            }
        };
        match line.map(|line| parse(line, number)) {
            None => break,
            Some(Ok(next)) => record = next,
            Some(Err(wrong)) => {
                writer.flush(console).await?;
                return Err(Failure::Refused(wrong));
            }
        }
    }
    writer.flush(console).await?;
    match writer.has_lost {
        false => Ok(()),
        // Kafka's tool ends well all the same; a script had better know.
        true => Err(Failure::Said(1)),
    }
}

impl<'a> Writer<'a> {
    async fn open(client: Client, topic: &'a str, config: Config) -> Result<Self, Failure> {
        Ok(Self {
            producer: Producer::open(client, topic, config).await?,
            topic,
            has_lost: false,
        })
    }

    /// Waits while the producer's buffer is full.
    async fn add(&mut self, record: &lines::Record, console: &mut Console) -> Result<(), Failure> {
        let headers = record.headers.iter();
        let headers: Vec<_> = headers.map(|(k, v)| (&k[..], v.as_deref())).collect();
        let record = Record {
            timestamp: clock::now(),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        loop {
            if let Some(sizes) = self.producer.append(&record, Instant::now()) {
                sizes.push([record.key, record.value].map(|part| part.map(<[u8]>::len)));
                return Ok(());
            }
            self.advance(console).await?;
        }
    }

    async fn flush(&mut self, console: &mut Console) -> Result<(), Failure> {
        self.producer.flush();
        while !self.producer.is_empty() {
            self.advance(console).await?;
        }
        self.report(console)
    }

    /// It may be cancelled at any time.
    async fn advance(&mut self, console: &mut Console) -> Result<(), Failure> {
        self.producer.advance(Instant::now() + WAIT).await?;
        self.report(console)
    }

    /// The tool goes on after a broker has refused a batch. Any other failure of a batch ends it.
    fn report(&mut self, console: &mut Console) -> Result<(), Failure> {
        crate::warn_of_retries(self.producer.warning(), console);
        let mut fatal = None;
        while let Some(outcome) = self.producer.outcome() {
            let Some(err) = outcome.error else { continue };
            self.has_lost = true;
            let size = |size: Option<usize>| size.map_or("null".into(), |it| format!("{it} bytes"));
            for [key, value] in outcome.note {
                console.error(&format!(
                    "Error when sending message to topic {} with key: {}, value: {} with error: {}",
                    self.topic,
                    size(key),
                    size(value),
                    err.with_exception()
                ));
            }
            if !matches!(*err, client::Error::Refused(_)) {
                fatal = Some(Failure::Refused(err.to_string()));
            }
        }
        fatal.map_or(Ok(()), Err)
    }
}

/// A line that has been read.
struct Line {
    text: Vec<u8>,
    /// Its share of [`BYTES_WAITING`].
    _room: Option<OwnedSemaphorePermit>,
}

/// Reads lines until the end of standard input, with a prompt if it is a terminal.
fn read_lines(size_max: usize) -> mpsc::Receiver<Result<Line, input::Error>> {
    let room = Arc::new(Semaphore::new(BYTES_WAITING as usize));
    let runtime = tokio::runtime::Handle::current();
    let (sender, receiver) = mpsc::channel(LINES_WAITING);
    std::thread::spawn(move || {
        let stdin = std::io::stdin();
        let is_person = stdin.is_terminal();
        let mut input = Input::new(stdin.lock(), size_max);
        loop {
            if is_person {
                // A failure to show the prompt is harmless.
                let _ = std::io::stdout()
                    .write_all(b">")
                    .and_then(|()| std::io::stdout().flush());
            }
            let Some(read) = input.line().transpose() else {
                return;
            };
            let read = read.map(|text| {
                let size = u32::try_from(text.len()).unwrap_or(u32::MAX);
                let share = Arc::clone(&room).acquire_many_owned(size.min(BYTES_WAITING));
                Line {
                    text,
                    _room: runtime.block_on(share).ok(),
                }
            });
            let failed = read.is_err();
            if sender.blocking_send(read).is_err() || failed {
                return;
            }
        }
    });
    receiver
}

fn format(options: &Options) -> Result<Format, Failure> {
    let mut format = Format::default();
    if let Some(file) = &options.reader_config {
        for (key, value) in literal_properties(file)? {
            format.set(&key, &value).map_err(Failure::Refused)?;
        }
    }
    for property in &options.reader_property {
        // A property without a value has the empty one, as in Kafka's tool.
        let (key, value) = property.split_once('=').unwrap_or((property, ""));
        format.set(key, value).map_err(Failure::Refused)?;
    }
    format.check().map_err(Failure::Refused)?;
    Ok(format)
}

/// The producer's properties. The options have names of their own for some, and count for less, as with Kafka's tool.
fn properties(options: &Options) -> Result<Vec<(String, String)>, Failure> {
    fn text(value: Option<impl ToString>) -> Option<String> {
        value.map(|value| value.to_string())
    }
    let named = [
        ("compression.type", options.compression_codec.clone()),
        ("batch.size", text(options.batch_size)),
        ("linger.ms", text(options.timeout.or(Some(1000)))),
        ("acks", options.request_required_acks.clone()),
        ("request.timeout.ms", text(options.request_timeout_ms)),
        (
            "retries",
            text(options.message_send_max_retries.or(Some(3))),
        ),
        ("max.block.ms", text(Some(options.max_block_ms))),
        ("buffer.memory", text(options.max_memory_bytes)),
        ("metadata.max.age.ms", text(options.metadata_expiry_ms)),
        ("retry.backoff.ms", text(options.retry_backoff_ms)),
        ("send.buffer.bytes", text(options.socket_buffer_size)),
    ];
    let named = named
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    let (file, pairs) = (options.producer_config.as_ref(), &options.command_property);
    let properties = options.connection.properties(file, pairs)?;
    Ok(named.chain(properties).collect())
}
