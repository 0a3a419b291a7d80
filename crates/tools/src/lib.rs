//! Kafka's command line tools as subcommands, with the same flags, tables and messages.
//!
//! Each tool has its file. A tool sends requests through [`client`] and prints its results through `ToolConsole`. It returns a failure as a
//! `ToolError`. This file words that as Kafka's tool of the same name does, so that a script which looks for Kafka's words finds them.
//!
//! Unlike Kafka's, the tools sort their lists, print no stack traces, print one line for a usage error, and exit with an error after
//! every refusal.
//!
//! `tests/transcripts` holds what Apache Kafka's own tools print, and these must print the same.

mod accounts;
mod acls;
mod api_versions;
mod apply;
mod balance;
pub mod cli;
mod client_metrics;
mod cluster;
mod cluster_mirrors;
mod configs;
mod connection;
mod console;
mod consume;
mod consumer_perf_test;
mod definition;
mod delegation_tokens;
mod delete_records;
mod dump_log;
mod export;
mod features;
mod get_offsets;
mod groups;
mod json_file;
mod json_flag;
mod kinds_of_groups;
mod kubernetes;
mod leader_election;
mod log_dirs;
mod metadata;
mod migrate;
mod perf_test;
mod produce;
mod producer_perf_test;
mod quorum;
mod reassign_partitions;
mod references;
mod sandbox;
mod schemas;
mod scrub;
mod share_consume;
mod share_groups;
mod signals;
mod storage;
mod streams_groups;
mod table;
mod tiered;
mod topic_filter;
mod topics;
mod transactions;
mod tuning;
mod units;

use std::process::ExitCode;

use clap::Subcommand;
use connection::{BrokerOrControllerOptions, ConnectionOptions};
use console::ToolConsole;
use json_flag::JsonFlag;
use tokio::runtime::Builder;

/// The subcommand of each tool.
#[derive(Debug, Subcommand)]
pub enum ToolCommand {
    /// Create, list, describe, change and delete topics (kafka-topics.sh)
    Topics(topics::TopicsOptions),
    /// List, describe, reset and delete consumer groups (kafka-consumer-groups.sh)
    Groups(groups::GroupsOptions),
    /// List, describe, reset and delete share groups (kafka-share-groups.sh)
    ShareGroups(share_groups::ShareGroupsOptions),
    /// List, describe and delete streams groups (kafka-streams-groups.sh)
    StreamsGroups(streams_groups::StreamsGroupsOptions),
    /// Describe and change configurations (kafka-configs.sh)
    Configs(configs::ConfigsOptions),
    /// List, add and remove access control lists (kafka-acls.sh)
    Acls(acls::AclsOptions),
    /// Write records from standard input (kafka-console-producer.sh)
    Produce(produce::ProduceOptions),
    /// Print records (kafka-console-consumer.sh)
    Consume(consume::ConsumeOptions),
    /// Print records of a share group (kafka-console-share-consumer.sh)
    ShareConsume(share_consume::ShareConsumeOptions),
    /// List, describe, register, check and delete the schemas of a schema registry
    Schemas(schemas::SchemasOptions),
    /// Measure the throughput and latency of writing (kafka-producer-perf-test.sh)
    ProducerPerfTest(producer_perf_test::ProducerPerfTestOptions),
    /// Measure the throughput of reading (kafka-consumer-perf-test.sh)
    ConsumerPerfTest(consumer_perf_test::ConsumerPerfTestOptions),
    /// Print the cluster's id, its brokers and its health (kafka-cluster.sh)
    Cluster(cluster::ClusterOptions),
    /// Print which requests each broker serves (kafka-broker-api-versions.sh)
    ApiVersions(api_versions::ApiVersionsOptions),
    /// Print offsets: earliest, latest or by time (kafka-get-offsets.sh)
    GetOffsets(get_offsets::GetOffsetsOptions),
    /// Delete records up to an offset (kafka-delete-records.sh)
    DeleteRecords(delete_records::DeleteRecordsOptions),
    /// Create, renew, expire and describe delegation tokens (kafka-delegation-tokens.sh)
    DelegationTokens(delegation_tokens::DelegationTokensOptions),
    /// List and describe transactions; find and abort hanging ones (kafka-transactions.sh)
    Transactions(transactions::TransactionsOptions),
    /// Print the sizes of partitions in log directories (kafka-log-dirs.sh)
    LogDirs(log_dirs::LogDirsOptions),
    /// Elect the leaders of partitions (kafka-leader-election.sh)
    LeaderElection(leader_election::LeaderElectionOptions),
    /// Move partitions to other brokers (kafka-reassign-partitions.sh)
    ReassignPartitions(reassign_partitions::ReassignPartitionsOptions),
    /// Describe the quorum of controllers; add and remove voters (kafka-metadata-quorum.sh)
    MetadataQuorum(quorum::QuorumOptions),
    /// Describe and change the cluster's feature levels (kafka-features.sh)
    Features(features::FeaturesOptions),
    /// Print the content of log files (kafka-dump-log.sh)
    DumpLog(dump_log::DumpLogOptions),
    /// Create a cluster id; format the directories of a node (kafka-storage.sh)
    Storage(storage::StorageOptions),
    /// Move a running cluster from Apache Kafka to sordini, and back
    Migrate(migrate::MigrateOptions),
    /// Subscribe to the metrics of clients (kafka-client-metrics.sh)
    ClientMetrics(Box<client_metrics::ClientMetricsOptions>),
    /// Make accounts and their ACLs agree with a directory of files
    Accounts(accounts::AccountsOptions),
    /// Print the topics, accounts, ACLs, quotas, settings and schemas as YAML
    Export(export::ExportOptions),
    /// Make a cluster agree with YAML files
    Apply(apply::ApplyOptions),
    /// Show and even out the load of the brokers
    Balance(balance::BalanceOptions),
    /// Check all replicas of a topic now, and repair the damaged ones
    Scrub(scrub::ScrubOptions),
    /// Copy the topics of another cluster with their offsets, and fail over to the copies
    ClusterMirrors(Box<cluster_mirrors::ClusterMirrorsOptions>),
    /// Recover a quorum of controllers that has lost its majority
    Metadata(metadata::MetadataOptions),
    /// Verify tiered storage, rebuild its metadata, restore a topic from the bucket, and delete unknown objects
    Tiered(Box<tiered::TieredOptions>),
    /// In a pod: print a field of an object of Kubernetes
    Kubernetes(kubernetes::KubernetesOptions),
    /// Run a command or a test against a new cluster, and remove the cluster afterwards
    Sandbox(sandbox::SandboxOptions),
}

/// The reason why a tool has failed.
#[derive(Debug)]
enum ToolError {
    /// The command line is invalid.
    Usage(String),
    /// The cluster has refused a request, or cannot be reached.
    Client(client::Error),
    /// The tool itself has found that the command cannot be done. The text says why.
    Refused(String),
    /// The tool has printed its errors already, and exits with this code.
    Reported(u8),
    /// The reader of standard output has closed it, as in `... | head`.
    OutputClosed,
}

type ToolResult<T = ()> = Result<T, ToolError>;

impl ToolError {
    fn refused(why: impl ToString) -> Self {
        Self::Refused(why.to_string())
    }
}

impl<E: Into<client::Error>> From<E> for ToolError {
    fn from(err: E) -> Self {
        Self::Client(err.into())
    }
}

/// The way in which Kafka's tool of the same name reports a failure.
struct ErrorStyle {
    /// The start of the error message.
    prefix: &'static str,
    stream: ErrorStream,
    /// Whether the prefix also precedes the errors that the tool finds by itself.
    prefixes_own_errors: bool,
}

#[derive(Debug, Clone, Copy)]
enum ErrorStream {
    Out,
    /// Standard output, after a blank line.
    OutParagraph,
    Err,
}

impl ToolCommand {
    /// Runs the tool, and returns its exit code. `name` is its subcommand.
    pub fn run(self, name: &str) -> ExitCode {
        let mut runtime = match self {
            // Downloads and uploads run as tasks of their own.
            Self::Tiered(_) => Builder::new_multi_thread(),
            // One thread leaves the other cores to a broker that is being measured.
            _ => Builder::new_current_thread(),
        };
        let style = self.error_style();
        let mut console = ToolConsole::new();
        let runtime = match signals::exit_on_signal_as_process_1()
            .and_then(|()| runtime.enable_all().build())
        {
            Ok(runtime) => runtime,
            Err(err) => {
                console.error(&format!("cannot start: {err}"));
                return ExitCode::from(failure_code(name));
            }
        };
        if !self.needs_terminal() {
            console.show_activity();
        }
        let result = runtime.block_on(dispatch(self, &mut console));
        // The runtime is not awaited, because a thread that waits for standard input or for a name server would hold up the exit.
        runtime.shutdown_background();
        let printed = console.finish(result.is_ok());
        conclude(result.and(printed), &style, name, &mut console)
    }

    /// Whether the tool reads or prints for as long as it runs, so that a line of progress would be in the way.
    fn needs_terminal(&self) -> bool {
        matches!(
            self,
            Self::Produce(_)
                | Self::Consume(_)
                | Self::ShareConsume(_)
                | Self::ProducerPerfTest(_)
                | Self::ConsumerPerfTest(_)
                | Self::DumpLog(_)
                | Self::Sandbox(_)
        )
    }

    fn error_style(&self) -> ErrorStyle {
        let (prefix, stream) = match self {
            Self::Topics(_) => ("Error while executing topic command : ", ErrorStream::Out),
            Self::Groups(_) => (
                "Error: Executing consumer group command failed due to ",
                ErrorStream::OutParagraph,
            ),
            Self::ShareGroups(_) => {
                ("Error: Executing share group command failed due to ", ErrorStream::OutParagraph)
            }
            Self::StreamsGroups(_) => {
                ("Error: Executing streams group command failed due to ", ErrorStream::OutParagraph)
            }
            Self::Configs(_) => ("Error while executing config command: ", ErrorStream::Err),
            Self::ClientMetrics(_) => {
                ("Error while executing client metrics command : ", ErrorStream::Out)
            }
            Self::Acls(_) => ("Error while executing ACL command: ", ErrorStream::Out),
            Self::GetOffsets(_) => ("Error occurred: ", ErrorStream::Err),
            Self::ReassignPartitions(_) => ("Error: ", ErrorStream::Out),
            _ => ("", ErrorStream::Err),
        };
        ErrorStyle {
            prefix,
            stream,
            prefixes_own_errors: !matches!(self, Self::Configs(_) | Self::ClientMetrics(_)),
        }
    }
}

/// Returns the exit code of the subcommand `name` when it fails or its command line is wrong. Kafka's tools all have 1.
pub(crate) fn failure_code(name: &str) -> u8 {
    match name {
        "schemas" => schemas::FAILED,
        _ => 1,
    }
}

async fn dispatch(tool: ToolCommand, console: &mut ToolConsole) -> ToolResult {
    match tool {
        ToolCommand::Topics(options) => topics::run(options, console).await,
        ToolCommand::Groups(options) => groups::run(options, console).await,
        ToolCommand::ShareGroups(options) => share_groups::run(options, console).await,
        ToolCommand::StreamsGroups(options) => streams_groups::run(options, console).await,
        ToolCommand::Configs(options) => configs::run(options, console).await,
        ToolCommand::Acls(options) => acls::run(options, console).await,
        ToolCommand::Produce(options) => produce::run(options, console).await,
        ToolCommand::Consume(options) => consume::run(options, console).await,
        ToolCommand::ShareConsume(options) => share_consume::run(options, console).await,
        ToolCommand::Schemas(options) => schemas::run(options, console).await,
        ToolCommand::ProducerPerfTest(options) => producer_perf_test::run(options, console).await,
        ToolCommand::ConsumerPerfTest(options) => consumer_perf_test::run(options, console).await,
        ToolCommand::Cluster(options) => cluster::run(options, console).await,
        ToolCommand::ApiVersions(options) => api_versions::run(options, console).await,
        ToolCommand::GetOffsets(options) => get_offsets::run(options, console).await,
        ToolCommand::DeleteRecords(options) => delete_records::run(options, console).await,
        ToolCommand::DelegationTokens(options) => delegation_tokens::run(options, console).await,
        ToolCommand::Transactions(options) => transactions::run(options, console).await,
        ToolCommand::LogDirs(options) => log_dirs::run(options, console).await,
        ToolCommand::LeaderElection(options) => leader_election::run(options, console).await,
        ToolCommand::ReassignPartitions(options) => {
            reassign_partitions::run(options, console).await
        }
        ToolCommand::MetadataQuorum(options) => quorum::run(options, console).await,
        ToolCommand::Migrate(options) => migrate::run(options, console).await,
        ToolCommand::Features(options) => features::run(options, console).await,
        ToolCommand::DumpLog(options) => dump_log::run(&options, console),
        ToolCommand::Storage(options) => storage::run(options, console),
        ToolCommand::ClientMetrics(options) => client_metrics::run(*options, console).await,
        ToolCommand::Accounts(options) => accounts::run(options, console).await,
        ToolCommand::Export(options) => export::run(options, console).await,
        ToolCommand::Apply(options) => apply::run(options, console).await,
        ToolCommand::Sandbox(options) => sandbox::run(options, console).await,
        ToolCommand::Scrub(options) => scrub::run(options, console).await,
        ToolCommand::ClusterMirrors(options) => cluster_mirrors::run(*options, console).await,
        ToolCommand::Balance(options) => balance::run(options, console).await,
        ToolCommand::Metadata(options) => metadata::run(options, console),
        ToolCommand::Kubernetes(options) => kubernetes::run(options, console).await,
        ToolCommand::Tiered(options) => tiered::run(*options, console).await,
    }
}

fn conclude(
    result: ToolResult,
    style: &ErrorStyle,
    name: &str,
    console: &mut ToolConsole,
) -> ExitCode {
    let mut prefix = style.prefix;
    let failure = ExitCode::from(failure_code(name));
    let text = match result {
        Ok(()) | Err(ToolError::OutputClosed) => return ExitCode::SUCCESS,
        Err(ToolError::Reported(code)) => return ExitCode::from(code),
        Err(ToolError::Usage(text)) => {
            console.error(&text);
            console.error(&format!("`sordini {name} --help` lists the options."));
            return failure;
        }
        Err(ToolError::Client(client::Error::Refused(refusal))) => refusal.to_string(),
        Err(ToolError::Client(err)) => err.to_string(),
        Err(ToolError::Refused(text)) => {
            if !style.prefixes_own_errors {
                prefix = "";
            }
            text
        }
    };
    let text = format!("{prefix}{text}");
    match style.stream {
        // If standard output is closed, that failure cannot be reported.
        ErrorStream::Out => drop(console.notice(&text).and_then(|()| console.flush())),
        ErrorStream::OutParagraph => {
            drop(console.notice_paragraph(&text).and_then(|()| console.flush()))
        }
        ErrorStream::Err => console.error(&text),
    }
    failure
}

/// Prints the warning of a producer or a consumer that waits for a broker.
fn warn_of_retries(warning: Option<String>, console: &mut ToolConsole) {
    if let Some(warning) = warning {
        console.error(&format!("Trying again: {warning}"));
    }
}

/// Warns of the properties of Confluent's tools. Kafka's tools ignore unknown properties, but a user who sets these expects serialized
/// records.
fn warn_of_schema_properties(properties: &[String], console: &mut ToolConsole) {
    let keys = properties.iter().filter_map(|it| it.split('=').next());
    for key in keys.filter(|it| it.starts_with("schema.registry.") || it.contains(".schema")) {
        console.error(&format!(
            "The property {key} has no effect. For records with a schema, use --registry URL."
        ));
    }
}

/// Fails because the command line is invalid.
fn usage<T>(why: impl Into<String>) -> ToolResult<T> {
    Err(ToolError::Usage(why.into()))
}

/// Fails because the tool itself sees that the command cannot be done.
fn refuse<T>(why: impl Into<String>) -> ToolResult<T> {
    Err(ToolError::Refused(why.into()))
}

/// Ends a command that has gone on after refusals, and has printed them.
fn fail_if(has_refusals: bool) -> ToolResult {
    if has_refusals { Err(ToolError::Reported(1)) } else { Ok(()) }
}

/// Returns the value of a required option, or fails if it is missing.
fn required<'a, T: ?Sized>(value: Option<&'a T>, option: &str) -> ToolResult<&'a T> {
    value.ok_or_else(|| ToolError::Usage(format!("Missing required argument \"[{option}]\"")))
}

/// Refuses two options that exclude each other.
fn not_together(first: (&str, bool), second: (&str, bool)) -> ToolResult {
    if first.1 && second.1 {
        Err(ToolError::Usage(format!(
            "Option \"[{}]\" can't be used with option \"[{}]\"",
            second.0, first.0
        )))
    } else {
        Ok(())
    }
}

/// Refuses a command line that does not have exactly one of `actions`. `names` lists them in the words of Kafka's tool.
fn one_action(actions: &[bool], names: &str) -> ToolResult {
    if actions.iter().filter(|&&given| given).count() == 1 {
        return Ok(());
    }
    let text = format!("Command must include exactly one action: {names}");
    Err(ToolError::Usage(text))
}

/// Formats a partition as `topic-index`.
fn partition_name((topic, index): &client::TopicPartition) -> String {
    format!("{topic}-{index}")
}

/// Returns the ending of a noun for this count.
fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

/// Joins the items, with `separator` between them.
fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(separator)
}

/// Splits a list at its commas into trimmed words, and skips the empty ones.
fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}
