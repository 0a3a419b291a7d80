//! `sordini tiered`: the checks and repairs of tiered storage, and the restore of a topic from the bucket.
//!
//! The tool is an ordinary client of the cluster and of the bucket. It keeps no state, so every command can be interrupted and repeated.
//!
//! Every command lists the bucket before it reads the metadata. A broker records a copy before it writes the first object, so a listed
//! object without metadata is no copy in progress.

mod clean;
mod cluster;
mod histories;
mod progress;
mod rebuild;
mod restore;
mod survey;
mod verify;

use std::{ops::Range, path::PathBuf};

use ::storage::properties::decode_uuid;
use ::tiered::bucket::{self, Bucket, ListedSegment};
use clap::{Args, Subcommand};
use config::{Config, Sources, TieringConfig};
use uuid::Uuid;

use self::{cluster::TieredCluster, progress::ProgressReporter};
use crate::{ConnectionOptions, ToolConsole, ToolError, ToolResult};

const CLIENT_ID: &str = "sordini-tiered";

const ENABLE: &str = "remote.log.storage.system.enable";

/// The exit code of a command that ran to its end, and found or left a problem. 1 means that the command failed.
const PROBLEMS: u8 = 3;

const EXIT_CODES: &str = "\
Exit codes:
  0  no problem was found, or all is done; without --execute, all can be done
  1  the command failed, and can be repeated
  3  the command ran to its end, and names problems that remain";

#[derive(Debug, Args)]
#[command(after_help = EXIT_CODES)]
pub struct TieredOptions {
    #[command(subcommand)]
    action: TieredSubcommand,
}

#[derive(Debug, Subcommand)]
enum TieredSubcommand {
    /// Compare the metadata with the bucket, and name missing, damaged and unknown objects. Changes nothing
    #[command(after_help = EXIT_CODES)]
    Verify(verify::VerifyOptions),
    /// Write lost metadata again from the bucket, for topics that exist
    #[command(after_help = EXIT_CODES)]
    Rebuild(rebuild::RebuildOptions),
    /// Create a topic from the objects of an old one, which are only read
    #[command(after_help = EXIT_CODES)]
    Restore(restore::RestoreOptions),
    /// Delete second copies and failed uploads, or else the objects that you name
    #[command(after_help = EXIT_CODES)]
    Clean(clean::CleanOptions),
}

/// The options of all commands.
#[derive(Debug, Args)]
struct CommonOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// How many segments are read, copied or deleted at a time
    #[arg(long, value_name = "count", default_value_t = 8, value_parser = clap::value_parser!(u8).range(1..=64))]
    concurrency: u8,
    /// A broker's file, for the store and its credentials. KAFKA_* variables apply as they do for a broker
    #[arg(value_name = "server.properties")]
    file: Option<PathBuf>,
}

/// A command's connections to the cluster and to its bucket.
struct TieredSession<'a> {
    cluster: TieredCluster,
    bucket: Bucket,
    config: TieringConfig,
    progress: ProgressReporter<'a>,
}

pub(super) async fn run(options: TieredOptions, console: &mut ToolConsole) -> ToolResult {
    match options.action {
        TieredSubcommand::Verify(options) => verify::run(options, console).await,
        TieredSubcommand::Rebuild(options) => rebuild::run(options, console).await,
        TieredSubcommand::Restore(options) => restore::run(options, console).await,
        TieredSubcommand::Clean(options) => clean::run(options, console).await,
    }
}

impl CommonOptions {
    /// Opens the bucket, and connects to the cluster. `topic` limits the survey to one topic name.
    async fn open<'a>(
        &self,
        topic: Option<&str>,
        console: &'a mut ToolConsole,
    ) -> ToolResult<TieredSession<'a>> {
        self.connection.require_servers()?;
        if let Some(topic) = topic {
            check_name(topic)?;
        }
        let (bucket, config) =
            open_bucket(&Sources::of_process(self.file.clone(), Vec::new())).await?;
        let client = self.connection.open(CLIENT_ID, console).await?;
        Ok(TieredSession {
            cluster: TieredCluster::new(client, topic),
            bucket,
            config,
            progress: ProgressReporter::new(console, self.concurrency.into()),
        })
    }
}

impl TieredSession<'_> {
    /// Lists the bucket, and then surveys the cluster. See [`Bucket::inventory`].
    async fn survey_bucket(
        &mut self,
        key_prefix: Option<&str>,
        topic: Option<&str>,
    ) -> ToolResult<Vec<ListedSegment>> {
        let listed = self.progress.list(&self.bucket, key_prefix, topic).await?;
        self.cluster.refresh(topic_names(&listed), &mut self.progress).await?;
        self.cluster.check_topic_is_known(!listed.is_empty())?;
        self.cluster.find_deleted_topics(&listed).await?;
        Ok(listed)
    }
}

async fn open_bucket(sources: &Sources) -> ToolResult<(Bucket, TieringConfig)> {
    let config = Config::load(sources)
        .map_err(|err| ToolError::Refused(err.to_string().replace('\n', "; ")))?;
    let config = config.tiering.ok_or_else(|| {
        ToolError::Usage(format!(
            "No store is configured. Name the server.properties of a broker that has {ENABLE}=true, or set its KAFKA_* variables."
        ))
    })?;
    let bucket = Bucket::open(&config.bucket).map_err(store_failure)?;
    bucket.check().await.map_err(store_failure)?;
    Ok((bucket, config))
}

/// Returns the distinct topic names of a listing.
fn topic_names(listed: &[ListedSegment]) -> impl Iterator<Item = &str> {
    let topics = listed.chunk_by(|a, b| a.topic() == b.topic());
    topics.map(|segments| segments[0].topic())
}

/// Separates damage, which is a result, from a failure of the store, which ends the command.
fn or_damage<T>(result: Result<T, bucket::Error>) -> Result<Result<T, String>, bucket::Error> {
    match result {
        Err(bucket::Error::Damaged(why)) => Ok(Err(why)),
        result => result.map(Ok),
    }
}

#[allow(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn store_failure(err: bucket::Error) -> ToolError {
    ToolError::Refused(format!("The store failed: {err}"))
}

fn conclude(problem_count: usize) -> ToolResult {
    match problem_count {
        0 => Ok(()),
        _ => Err(ToolError::Reported(PROBLEMS)),
    }
}

fn check_name(topic: &str) -> ToolResult {
    let checked = protocol::topic_name::check(topic);
    checked.map_err(|_| ToolError::Usage(format!("\"{topic}\" is not a valid topic name.")))
}

fn parse_id(text: &str) -> Result<Uuid, &'static str> {
    decode_uuid(text).ok_or("an id has 22 characters, as `sordini tiered verify` prints it")
}

fn format_time(ms: i64) -> Option<impl std::fmt::Display> {
    Some(chrono::DateTime::from_timestamp_millis(ms)?.format("%Y-%m-%dT%H:%M:%SZ"))
}

fn format_offsets(range: &Range<i64>) -> String {
    format!("offsets {} to {}", range.start, range.end - 1)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", crate::plural(count))
}
