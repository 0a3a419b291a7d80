//! Kafka's command line tools, as subcommands: the same flags, the same tables, the same sentences.
//!
//! Each tool has its file. A tool sends requests through [`client`] and prints its results through `Console`. It returns an error
//! as a `Failure`, which is worded here in the manner of Kafka's tool of that name, so that a script which looks for Kafka's
//! words finds them.
//!
//! Differences from Kafka's tools: lists are sorted where theirs are in the order of a hash table, there are no stack traces, and
//! a usage error prints one line instead of the whole help text.
//!
//! `tests/transcripts` holds what Apache Kafka's own tools print, and these must print the same.

mod accounts;
mod acls;
mod api_versions;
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
mod delegation_tokens;
mod delete_records;
mod dump_log;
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

use std::process::ExitCode;

use clap::Subcommand;
use connection::{Connection, EitherConnection};
use console::Console;
use tokio::runtime::Builder;

/// The table of the tools.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create, list, describe, change and delete topics (kafka-topics.sh)
    Topics(topics::Options),
    /// List, describe, reset and delete consumer groups (kafka-consumer-groups.sh)
    Groups(groups::Options),
    /// List, describe, reset and delete share groups (kafka-share-groups.sh)
    ShareGroups(share_groups::Options),
    /// List, describe and delete streams groups (kafka-streams-groups.sh)
    StreamsGroups(streams_groups::Options),
    /// Describe and change configurations (kafka-configs.sh)
    Configs(configs::Options),
    /// List, add and remove access control lists (kafka-acls.sh)
    Acls(acls::Options),
    /// Write records from standard input (kafka-console-producer.sh)
    Produce(produce::Options),
    /// Print records (kafka-console-consumer.sh)
    Consume(consume::Options),
    /// Print records of a share group (kafka-console-share-consumer.sh)
    ShareConsume(share_consume::Options),
    /// List, describe, register, check and delete the schemas of a schema registry
    Schemas(schemas::Options),
    /// Measure the throughput and latency of writing (kafka-producer-perf-test.sh)
    ProducerPerfTest(producer_perf_test::Options),
    /// Measure the throughput of reading (kafka-consumer-perf-test.sh)
    ConsumerPerfTest(consumer_perf_test::Options),
    /// Print the cluster's id, its brokers and its health (kafka-cluster.sh)
    Cluster(cluster::Options),
    /// Print which requests each broker serves (kafka-broker-api-versions.sh)
    ApiVersions(api_versions::Options),
    /// Print offsets: earliest, latest or by time (kafka-get-offsets.sh)
    GetOffsets(get_offsets::Options),
    /// Delete records up to an offset (kafka-delete-records.sh)
    DeleteRecords(delete_records::Options),
    /// Create, renew, expire and describe delegation tokens (kafka-delegation-tokens.sh)
    DelegationTokens(delegation_tokens::Options),
    /// List and describe transactions; find and abort hanging ones (kafka-transactions.sh)
    Transactions(transactions::Options),
    /// Print the sizes of partitions in log directories (kafka-log-dirs.sh)
    LogDirs(log_dirs::Options),
    /// Elect the leaders of partitions (kafka-leader-election.sh)
    LeaderElection(leader_election::Options),
    /// Move partitions to other brokers (kafka-reassign-partitions.sh)
    ReassignPartitions(reassign_partitions::Options),
    /// Describe the quorum of controllers; add and remove voters (kafka-metadata-quorum.sh)
    MetadataQuorum(quorum::Options),
    /// Describe and change the cluster's feature levels (kafka-features.sh)
    Features(features::Options),
    /// Print the content of log files (kafka-dump-log.sh)
    DumpLog(dump_log::Options),
    /// Create a cluster id; format the directories of a node (kafka-storage.sh)
    Storage(storage::Options),
    /// Move a running cluster from Apache Kafka to sordini, and back
    Migrate(migrate::Options),
    /// Subscribe to the metrics of clients (kafka-client-metrics.sh)
    ClientMetrics(Box<client_metrics::Options>),
    /// Make accounts and their ACLs agree with a directory of files
    Accounts(accounts::Options),
    /// Show and even out the load of the brokers
    Balance(balance::Options),
    /// Check all replicas of a topic now, and repair the damaged ones
    Scrub(scrub::Options),
    /// Copy the topics of another cluster with their offsets, and fail over to the copies
    ClusterMirrors(Box<cluster_mirrors::Options>),
    /// Recover a quorum of controllers that has lost its majority
    Metadata(metadata::Options),
    /// Verify tiered storage, rebuild its metadata, restore a topic from the bucket, and delete unknown objects
    Tiered(Box<tiered::Options>),
    /// In a pod: print a field of an object of Kubernetes
    Kubernetes(kubernetes::Options),
    /// Run a command or a test against a new cluster, and remove the cluster afterwards
    Sandbox(sandbox::Options),
}

/// Why a tool failed.
#[derive(Debug)]
enum Failure {
    /// The command line is invalid.
    Usage(String),
    /// The cluster did not do it, or is not there.
    Client(client::Error),
    /// It was seen here that it cannot be done.
    Refused(String),
    /// The errors have been printed already. Only the exit code is left.
    Said(u8),
    /// The reader of standard output has closed it, as in `... | head`.
    Closed,
}

impl Failure {
    fn refused(why: impl ToString) -> Self {
        Self::Refused(why.to_string())
    }
}

impl<E: Into<client::Error>> From<E> for Failure {
    fn from(err: E) -> Self {
        Self::Client(err.into())
    }
}

/// How Kafka's tool says that something failed.
struct Manner {
    /// The start of the error message.
    prefix: &'static str,
    stream: Stream,
    /// Does Kafka's tool begin so too when it sees by itself that something cannot be done?
    before_own_refusals: bool,
    /// Does Kafka's tool end as if all were well after a broker has said no?
    refusal_is_success: bool,
}

#[derive(Debug, Clone, Copy)]
enum Stream {
    Out,
    /// Standard output, after a blank line.
    OutParagraph,
    Err,
}

impl Command {
    /// Runs the tool to its end. `name` is its subcommand.
    pub fn run(self, name: &str) -> ExitCode {
        let mut runtime = match self {
            // Downloads and uploads run as tasks of their own.
            Self::Tiered(_) => Builder::new_multi_thread(),
            // One thread leaves the other cores to a broker that is being measured.
            _ => Builder::new_current_thread(),
        };
        let manner = self.manner();
        let mut console = Console::new();
        let runtime = match signals::exit_on_signal_as_process_1()
            .and_then(|()| runtime.enable_all().build())
        {
            Ok(runtime) => runtime,
            Err(err) => {
                console.error(&format!("cannot start: {err}"));
                return ExitCode::from(failure_code(name));
            }
        };
        let result = runtime.block_on(dispatch(self, &mut console));
        // A thread that waits for standard input or for a name server must not hold up the end.
        runtime.shutdown_background();
        let printed = console.finish(result.is_ok());
        conclude(result.and(printed), &manner, name, &mut console)
    }

    fn manner(&self) -> Manner {
        let (prefix, stream) = match self {
            Self::Topics(_) => ("Error while executing topic command : ", Stream::Out),
            Self::Groups(_) => {
                ("Error: Executing consumer group command failed due to ", Stream::OutParagraph)
            }
            Self::ShareGroups(_) => {
                ("Error: Executing share group command failed due to ", Stream::OutParagraph)
            }
            Self::StreamsGroups(_) => {
                ("Error: Executing streams group command failed due to ", Stream::OutParagraph)
            }
            Self::Configs(_) => ("Error while executing config command: ", Stream::Err),
            Self::ClientMetrics(_) => {
                ("Error while executing client metrics command : ", Stream::Out)
            }
            Self::Acls(_) => ("Error while executing ACL command: ", Stream::Out),
            Self::GetOffsets(_) => ("Error occurred: ", Stream::Err),
            Self::ReassignPartitions(_) => ("Error: ", Stream::Out),
            _ => ("", Stream::Err),
        };
        Manner {
            prefix,
            stream,
            before_own_refusals: !matches!(self, Self::Configs(_) | Self::ClientMetrics(_)),
            refusal_is_success: matches!(self, Self::Groups(_) | Self::ShareGroups(_)),
        }
    }
}

/// The exit code of the subcommand `name` when it fails or its command line is wrong. Kafka's tools all have 1.
pub(crate) fn failure_code(name: &str) -> u8 {
    match name {
        "schemas" => schemas::FAILED,
        _ => 1,
    }
}

async fn dispatch(tool: Command, console: &mut Console) -> Result<(), Failure> {
    match tool {
        Command::Topics(options) => topics::run(options, console).await,
        Command::Groups(options) => groups::run(options, console).await,
        Command::ShareGroups(options) => share_groups::run(options, console).await,
        Command::StreamsGroups(options) => streams_groups::run(options, console).await,
        Command::Configs(options) => configs::run(options, console).await,
        Command::Acls(options) => acls::run(options, console).await,
        Command::Produce(options) => produce::run(options, console).await,
        Command::Consume(options) => consume::run(options, console).await,
        Command::ShareConsume(options) => share_consume::run(options, console).await,
        Command::Schemas(options) => schemas::run(options, console).await,
        Command::ProducerPerfTest(options) => producer_perf_test::run(options, console).await,
        Command::ConsumerPerfTest(options) => consumer_perf_test::run(options, console).await,
        Command::Cluster(options) => cluster::run(options, console).await,
        Command::ApiVersions(options) => api_versions::run(options, console).await,
        Command::GetOffsets(options) => get_offsets::run(options, console).await,
        Command::DeleteRecords(options) => delete_records::run(options, console).await,
        Command::DelegationTokens(options) => delegation_tokens::run(options, console).await,
        Command::Transactions(options) => transactions::run(options, console).await,
        Command::LogDirs(options) => log_dirs::run(options, console).await,
        Command::LeaderElection(options) => leader_election::run(options, console).await,
        Command::ReassignPartitions(options) => reassign_partitions::run(options, console).await,
        Command::MetadataQuorum(options) => quorum::run(options, console).await,
        Command::Migrate(options) => migrate::run(options, console).await,
        Command::Features(options) => features::run(options, console).await,
        Command::DumpLog(options) => dump_log::run(&options, console),
        Command::Storage(options) => storage::run(options, console),
        Command::ClientMetrics(options) => client_metrics::run(*options, console).await,
        Command::Accounts(options) => accounts::run(options, console).await,
        Command::Sandbox(options) => sandbox::run(options, console).await,
        Command::Scrub(options) => scrub::run(options, console).await,
        Command::ClusterMirrors(options) => cluster_mirrors::run(*options, console).await,
        Command::Balance(options) => balance::run(options, console).await,
        Command::Metadata(options) => metadata::run(options, console),
        Command::Kubernetes(options) => kubernetes::run(options, console).await,
        Command::Tiered(options) => tiered::run(*options, console).await,
    }
}

fn conclude(
    result: Result<(), Failure>,
    manner: &Manner,
    name: &str,
    console: &mut Console,
) -> ExitCode {
    let mut prefix = manner.prefix;
    let failure = ExitCode::from(failure_code(name));
    let (text, code) = match result {
        Ok(()) | Err(Failure::Closed) => return ExitCode::SUCCESS,
        Err(Failure::Said(code)) => return ExitCode::from(code),
        Err(Failure::Usage(text)) => {
            console.error(&text);
            console.error(&format!("`sordini {name} --help` lists the options."));
            return failure;
        }
        Err(Failure::Client(client::Error::Refused(refusal))) => {
            // No script expects Kafka's exit code with `--json`, and one that reads JSON must learn that there is none.
            let is_success = manner.refusal_is_success && !console.is_json();
            (refusal.to_string(), if is_success { ExitCode::SUCCESS } else { failure })
        }
        Err(Failure::Client(err)) => (err.to_string(), failure),
        Err(Failure::Refused(text)) => {
            if !manner.before_own_refusals {
                prefix = "";
            }
            (text, failure)
        }
    };
    let text = format!("{prefix}{text}");
    match manner.stream {
        // If standard output is closed, that failure cannot be reported.
        Stream::Out => drop(console.notice(&text).and_then(|()| console.flush())),
        Stream::OutParagraph => {
            drop(console.notice_paragraph(&text).and_then(|()| console.flush()))
        }
        Stream::Err => console.error(&text),
    }
    code
}

/// Prints the warning of a producer or a consumer that waits for a broker.
fn warn_of_retries(warning: Option<String>, console: &mut Console) {
    if let Some(warning) = warning {
        console.error(&format!("Trying again: {warning}"));
    }
}

/// Kafka's tools pass over a property that they do not know. A user who sets a property of Confluent's tools expects serialized records.
fn warn_of_schema_properties(properties: &[String], console: &mut Console) {
    let keys = properties.iter().filter_map(|it| it.split('=').next());
    for key in keys.filter(|it| it.starts_with("schema.registry.") || it.contains(".schema")) {
        console.error(&format!(
            "The property {key} has no effect. For records with a schema, use --registry URL."
        ));
    }
}

/// Fails because the command line is invalid.
fn usage<T>(why: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Usage(why.into()))
}

/// Fails because the tool itself sees that the command cannot be done.
fn refuse<T>(why: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Refused(why.into()))
}

/// The value of an option that must be there.
fn required<'a, T: ?Sized>(value: Option<&'a T>, option: &str) -> Result<&'a T, Failure> {
    value.ok_or_else(|| Failure::Usage(format!("Missing required argument \"[{option}]\"")))
}

/// Refuses two options that exclude each other.
fn not_together(first: (&str, bool), second: (&str, bool)) -> Result<(), Failure> {
    if first.1 && second.1 {
        Err(Failure::Usage(format!(
            "Option \"[{}]\" can't be used with option \"[{}]\"",
            second.0, first.0
        )))
    } else {
        Ok(())
    }
}

/// Refuses a command line that has not exactly one of `actions`. `names` lists them in the words of Kafka's tool.
fn one_action(actions: &[bool], names: &str) -> Result<(), Failure> {
    if actions.iter().filter(|&&given| given).count() == 1 {
        return Ok(());
    }
    let text = format!("Command must include exactly one action: {names}");
    Err(Failure::Usage(text))
}

/// The items with `separator` between them.
fn joined(items: impl IntoIterator<Item: ToString>, separator: &str) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    items.join(separator)
}

/// The trimmed words of a list with commas, without the empty ones.
fn words(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|word| !word.is_empty())
}
