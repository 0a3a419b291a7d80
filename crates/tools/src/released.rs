//! Released names that the product no longer uses. Only programs outside this workspace do.

use std::process::ExitCode;

use clap::{Subcommand, builder::StyledStr};

use crate::Command;

macro_rules! released_tools {
    ($($variant:ident($module:ident) $name:literal)*) => {
        /// The tools of the last release. The program has all of them.
        #[derive(Debug, Subcommand)]
        pub enum Tool {
            $(#[command(about = about($name))] $variant(crate::$module::Options),)*
        }

        /// Runs a tool to its end.
        pub fn run(tool: Tool) -> ExitCode {
            match tool {
                $(Tool::$variant(options) => Command::$variant(options).run($name),)*
            }
        }
    };
}

released_tools! {
    Topics(topics) "topics" Groups(groups) "groups" ShareGroups(share_groups) "share-groups"
    StreamsGroups(streams_groups) "streams-groups" Configs(configs) "configs" Acls(acls) "acls"
    Produce(produce) "produce" Consume(consume) "consume" ShareConsume(share_consume) "share-consume"
    Schemas(schemas) "schemas" ProducerPerfTest(producer_perf_test) "producer-perf-test" ConsumerPerfTest(consumer_perf_test) "consumer-perf-test"
    Cluster(cluster) "cluster" ApiVersions(api_versions) "api-versions" GetOffsets(get_offsets) "get-offsets"
    DeleteRecords(delete_records) "delete-records" DelegationTokens(delegation_tokens) "delegation-tokens" Transactions(transactions) "transactions"
    LogDirs(log_dirs) "log-dirs" LeaderElection(leader_election) "leader-election" ReassignPartitions(reassign_partitions) "reassign-partitions"
    MetadataQuorum(quorum) "metadata-quorum" Features(features) "features" DumpLog(dump_log) "dump-log"
    Storage(storage) "storage" Migrate(migrate) "migrate"
}

fn about(name: &str) -> StyledStr {
    let all = Command::augment_subcommands(clap::Command::default());
    let about = all.find_subcommand(name).and_then(clap::Command::get_about);
    about.cloned().unwrap_or_default()
}
