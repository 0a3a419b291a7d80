//! `sordini reassign-partitions`: the equivalent of `kafka-reassign-partitions.sh`.
//!
//! The cluster moves the partitions. This tool proposes an assignment, starts and cancels reassignments, and shows their progress. It also
//! sets the replication throttles, and clears them when everything is done.

pub(super) mod cluster;
pub(super) mod plan;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use clap::Args;
use client::{BrokerError, Client, TopicPartition};
use protocol::error::ErrorCode;
use serde_json::json;

use self::{
    cluster::ReplicaLogDirs,
    plan::{PartitionReplica, ReassignmentPlan},
};
use crate::{
    BrokerOrControllerOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined,
    json_file::read, partition_name, plural, refuse, required, usage,
};

/// The pause between two attempts to move a replica to a directory of a broker that does not have the replica yet.
const PAUSE: Duration = Duration::from_millis(100);

// The statuses in the JSON of `--verify`.
const IN_PROGRESS: &str = "in-progress";
const COMPLETED: &str = "completed";
const DIFFERS: &str = "differs";

#[derive(Debug, Args)]
pub struct ReassignPartitionsOptions {
    #[command(flatten)]
    connection: BrokerOrControllerOptions,
    /// Propose where the partitions of topics go; move nothing
    #[arg(long)]
    generate: bool,
    /// Start the moves that --reassignment-json-file says
    #[arg(long)]
    execute: bool,
    /// Say how far the moves are; take limits off when all are done
    #[arg(long)]
    verify: bool,
    /// Cancel the moves that --reassignment-json-file says
    #[arg(long)]
    cancel: bool,
    /// List all moves that are under way
    #[arg(long)]
    list: bool,
    /// {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "any"]}]}
    #[arg(long, value_name = "file")]
    reassignment_json_file: Option<PathBuf>,
    /// {"version": 1, "topics": [{"topic": "t"}]}
    #[arg(long, value_name = "file")]
    topics_to_move_json_file: Option<PathBuf>,
    /// The brokers that --generate may choose
    #[arg(long, value_name = "0,1,...")]
    broker_list: Option<String>,
    /// Propose brokers without regard to their racks
    #[arg(long)]
    disable_rack_aware: bool,
    /// Limit moves between brokers, in bytes a second
    #[arg(long, value_name = "bytes", value_parser = crate::units::parse_bytes::<i64>)]
    throttle: Option<i64>,
    /// Limit moves between the directories of a broker, in bytes a second
    #[arg(long, value_name = "bytes", value_parser = crate::units::parse_bytes::<i64>)]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// How long to wait until moves between directories can begin, in ms
    #[arg(long, value_name = "ms", value_parser = crate::units::parse_ms::<u64>)]
    timeout: Option<u64>,
    /// Start moves although others are under way, or change their limits
    #[arg(long)]
    additional: bool,
    /// Leave the limits as they are
    #[arg(long)]
    preserve_throttles: bool,
    /// Refuse to change the number of replicas
    #[arg(long)]
    disallow_replication_factor_change: bool,
    #[command(flatten)]
    json: JsonFlag,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReassignAction {
    Generate,
    Execute,
    Verify,
    Cancel,
    List,
}

pub(super) async fn run(
    options: ReassignPartitionsOptions,
    console: &mut ToolConsole,
) -> ToolResult {
    let action = options.action()?;
    options.check(action)?;
    let has_json =
        matches!(action, ReassignAction::List | ReassignAction::Verify | ReassignAction::Generate);
    options.json.apply_to("--list, --verify or --generate", has_json, console)?;
    let plan = match &options.reassignment_json_file {
        Some(file) => ReassignmentPlan::parse(&read(file)?).map_err(ToolError::Refused)?,
        None => ReassignmentPlan::default(),
    };
    // `--verify` removes throttles, so it must not guess its cluster.
    let connection = options
        .connection
        .guessing_if(matches!(action, ReassignAction::Generate | ReassignAction::List));
    let mut client = connection.open("sordini-reassign-partitions", console).await?;
    match action {
        ReassignAction::Generate => generate(&options, &mut client, console).await,
        ReassignAction::Execute => execute(&options, plan, &mut client, console).await,
        ReassignAction::Verify => verify(&options, &plan, &mut client, console).await,
        ReassignAction::Cancel => cancel(&options, &plan, &mut client, console).await,
        ReassignAction::List => list(&mut client, console).await,
    }
}

impl ReassignPartitionsOptions {
    fn action(&self) -> ToolResult<ReassignAction> {
        let actions = [
            (self.generate, ReassignAction::Generate),
            (self.execute, ReassignAction::Execute),
            (self.verify, ReassignAction::Verify),
            (self.cancel, ReassignAction::Cancel),
            (self.list, ReassignAction::List),
        ];
        let mut chosen = actions.iter().filter(|(is_given, _)| *is_given);
        match (chosen.next(), chosen.next()) {
            (Some((_, action)), None) => Ok(*action),
            _ => usage(
                "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list",
            ),
        }
    }

    /// Refuses an action that lacks a required option, or has one that it does not use.
    fn check(&self, action: ReassignAction) -> ToolResult {
        use ReassignAction::{Cancel, Execute, Generate, List, Verify};
        match action {
            Generate => {
                required(self.broker_list.as_ref(), "broker-list")?;
                required(self.topics_to_move_json_file.as_ref(), "topics-to-move-json-file")?;
            }
            Execute | Verify | Cancel => {
                required(self.reassignment_json_file.as_ref(), "reassignment-json-file")?;
            }
            List => (),
        }
        let uses: [(&str, bool, &[ReassignAction]); 11] = [
            ("additional", self.additional, &[Execute]),
            ("bootstrap-controller", self.connection.bootstrap_controller.is_some(), &[List]),
            ("broker-list", self.broker_list.is_some(), &[Generate]),
            ("disable-rack-aware", self.disable_rack_aware, &[Generate]),
            (
                "disallow-replication-factor-change",
                self.disallow_replication_factor_change,
                &[Execute],
            ),
            ("preserve-throttles", self.preserve_throttles, &[Verify, Cancel]),
            (
                "reassignment-json-file",
                self.reassignment_json_file.is_some(),
                &[Execute, Verify, Cancel],
            ),
            (
                "replica-alter-log-dirs-throttle",
                self.replica_alter_log_dirs_throttle.is_some(),
                &[Execute],
            ),
            ("throttle", self.throttle.is_some(), &[Execute]),
            ("timeout", self.timeout.is_some(), &[Execute, Cancel]),
            ("topics-to-move-json-file", self.topics_to_move_json_file.is_some(), &[Generate]),
        ];
        for (option, is_given, actions) in uses {
            if is_given && !actions.contains(&action) {
                let action = format!("{action:?}").to_lowercase();
                return usage(format!(
                    "Option \"[{option}]\" can't be used with action \"[{action}]\""
                ));
            }
        }
        Ok(())
    }

    fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout.unwrap_or(10_000))
    }
}

async fn generate(
    options: &ReassignPartitionsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let brokers = options.broker_list.as_deref().unwrap_or_default();
    let brokers = plan::brokers(brokers).map_err(ToolError::Refused)?;
    let file = required(options.topics_to_move_json_file.as_ref(), "topics-to-move-json-file")?;
    let topics = plan::topics(&read(file)?).map_err(ToolError::Refused)?;
    let current = cluster::replicas(&topics, client).await?;
    let racks = cluster::racks(&brokers, client).await?;
    let racks =
        plan::usable_racks(racks, options.disable_rack_aware).map_err(ToolError::Refused)?;
    let proposed = plan::propose(&current, &racks, u64::from(std::process::id()))
        .map_err(ToolError::Refused)?;
    let replica_dirs = cluster::replica_log_dirs(plan::replicas(&current), client).await?;
    let current = plan::to_json(&current, &replica_dirs);
    let proposed = plan::to_json(&proposed, &BTreeMap::new());
    console.document(&format!(r#"{{"current":{current},"proposed":{proposed}}}"#));
    console.line("Current partition replica assignment")?;
    console.line(&current)?;
    console.paragraph("Proposed partition reassignment configuration")?;
    console.line(&proposed)
}

async fn execute(
    options: &ReassignPartitionsOptions,
    plan: ReassignmentPlan,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let targets = plan.targets().map_err(ToolError::Refused)?;
    let underway = cluster::ongoing_reassignments(client.timeout_ms(), client).await?;
    if !options.additional && !underway.is_empty() {
        console.line(
            "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create \
             a new partition assignment in addition to the existing one. The --additional flag can also be used to change the \
             throttle by resubmitting the current reassignment.",
        )?;
        return Err(ToolError::Reported(1));
    }
    let brokers = client.brokers().await?;
    let mut wanted = targets.values().flatten();
    if let Some(unknown) = wanted.find(|id| !brokers.contains_key(id)) {
        return refuse(format!("Unknown broker id {unknown}"));
    }
    let topics: BTreeSet<String> = targets.keys().map(|(topic, _)| topic.clone()).collect();
    let mut current = cluster::replicas(&topics, client).await?;
    current.retain(|partition, _| targets.contains_key(partition));
    if let Some((topic, index)) = targets.keys().find(|it| !current.contains_key(*it)) {
        return refuse(format!("Unable to find partition: {topic}-{index}"));
    }
    let replica_dirs = cluster::replica_log_dirs(plan::replicas(&current), client).await?;
    console.line("Current partition replica assignment")?;
    console.paragraph(&plan::to_json(&current, &replica_dirs))?;
    console.paragraph("Save this to use as the --reassignment-json-file option during rollback")?;

    let between_brokers = options.throttle.filter(|rate| 0 <= *rate);
    let between_dirs = options.replica_alter_log_dirs_throttle.filter(|rate| 0 <= *rate);
    if between_brokers.or(between_dirs).is_some() {
        console.line(
            "Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.",
        )?;
    }
    if let Some(rate) = between_brokers {
        let moves = plan::moves(&underway, &current, &targets);
        cluster::throttle_moves(&moves, rate, client, console).await?;
        console.line(&format!("The inter-broker throttle limit was set to {rate} B/s"))?;
    }
    if let Some(rate) = between_dirs {
        let brokers = plan.directories.keys().map(|(_, _, broker)| *broker);
        cluster::throttle_directory_moves(&brokers.collect(), rate, client, console).await?;
        console.line(&format!("The replica-alter-dir throttle limit was set to {rate} B/s"))?;
    }
    let may_change = !options.disallow_replication_factor_change;
    let wanted = targets.iter().map(|(partition, replicas)| (partition, Some(&replicas[..])));
    let refusals = cluster::reassign(wanted.collect(), may_change, client).await?;
    if !refusals.is_empty() {
        console.line("Error reassigning partition(s):")?;
        return report_refusals(&refusals, console);
    }
    console.line(&format!(
        "Successfully started partition reassignment{} for {}",
        plural(targets.len()),
        joined(targets.keys().map(partition_name), ",")
    ))?;
    move_to_directories(plan.directories, options.timeout(), client, console).await
}

async fn verify(
    options: &ReassignPartitionsOptions,
    plan: &ReassignmentPlan,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let underway = cluster::ongoing_reassignments(client.timeout_ms(), client).await?;
    let topics: BTreeSet<String> = plan.topics();
    let current = cluster::describe(&topics, client).await?.0;
    console.line("Status of partition reassignment:")?;
    let targets: BTreeMap<&TopicPartition, &Vec<i32>> =
        plan.partitions.iter().map(|(it, to)| (it, to)).collect();
    let mut partitions = Vec::new();
    for (partition, target) in targets {
        let name = partition_name(partition);
        let there = current.get(partition).map_or(&[][..], Vec::as_slice);
        let (status, line) = match () {
            () if underway.contains_key(partition) => {
                (IN_PROGRESS, format!("Reassignment of partition {name} is still in progress."))
            }
            () if there == target => {
                (COMPLETED, format!("Reassignment of partition {name} is completed."))
            }
            () => (
                DIFFERS,
                format!(
                    "There is no active reassignment of partition {name}, but replica set is {} rather than {}.",
                    joined(there, ","),
                    joined(target, ",")
                ),
            ),
        };
        console.line(&line)?;
        let (topic, index) = partition;
        partitions.push(json!({"topic": topic, "partition": index, "status": status, "replicas": there, "target_replicas": target}));
    }
    let replica_dirs = cluster::replica_log_dirs(plan.directories.keys().cloned(), client).await?;
    if plan.directories.is_empty() {
        console.line("")?;
    }
    let mut is_moving = false;
    let mut log_dirs = Vec::new();
    for (replica, target) in &plan.directories {
        let dirs = replica_dirs.get(replica);
        is_moving |= dirs.is_some_and(|dirs| dirs.future.is_some());
        let (status, line) = state(replica, target, dirs);
        console.line(&line)?;
        log_dirs.push(json!({
            "topic": replica.0,
            "partition": replica.1,
            "broker": replica.2,
            "status": status,
            "log_dir": dirs.map(|it| &it.current),
            "future_log_dir": dirs.and_then(|it| it.future.as_ref()),
            "target_log_dir": target,
        }));
    }
    let clears = underway.is_empty() && !is_moving && !options.preserve_throttles;
    if clears {
        clear_throttles(plan, client, console).await?;
    }
    console.document(
        &json!({"partitions": partitions, "log_dirs": log_dirs, "are_throttles_cleared": clears}),
    );
    Ok(())
}

/// Returns how far the move of a replica to another directory is, as a status and as a sentence.
fn state(
    (topic, index, broker): &PartitionReplica,
    target: &str,
    dirs: Option<&ReplicaLogDirs>,
) -> (&'static str, String) {
    let replica = format!("{topic}-{index}-{broker}");
    let Some(ReplicaLogDirs { current, future }) = dirs else {
        let line = format!(
            "Partition {topic}-{index} is not found in any live log dir on broker {broker}. There is likely an offline log \
             directory on the broker."
        );
        return (DIFFERS, line);
    };
    match future.as_deref() {
        Some(future) if future == target => {
            (IN_PROGRESS, format!("Reassignment of replica {replica} is still in progress."))
        }
        Some(future) => (
            DIFFERS,
            format!(
                "Partition {topic}-{index} on broker {broker} is being moved to log dir {future} instead of {target}."
            ),
        ),
        None if current == target => {
            (COMPLETED, format!("Reassignment of replica {replica} completed successfully."))
        }
        None => (
            DIFFERS,
            format!(
                "Partition {topic}-{index} on broker {broker} is not being moved from log dir {current} to {target}."
            ),
        ),
    }
}

async fn cancel(
    options: &ReassignPartitionsOptions,
    plan: &ReassignmentPlan,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let underway = cluster::ongoing_reassignments(client.timeout_ms(), client).await?;
    let partitions = plan.partitions.iter().map(|(partition, _)| partition);
    let active: BTreeSet<&TopicPartition> =
        partitions.filter(|it| underway.contains_key(*it)).collect();
    if active.is_empty() {
        console.line("None of the specified partition reassignments are active.")?;
    } else {
        let cancelled = active.iter().map(|partition| (*partition, None));
        let refusals = cluster::reassign(cancelled.collect(), true, client).await?;
        if !refusals.is_empty() {
            console.line(&format!(
                "Error cancelling partition reassignment{} for:",
                plural(refusals.len())
            ))?;
            return report_refusals(&refusals, console);
        }
        console.line(&format!(
            "Successfully cancelled partition reassignment{} for: {}",
            plural(active.len()),
            joined(active.into_iter().map(partition_name), ",")
        ))?;
    }
    // Moving a replica to its current directory cancels its move.
    let replica_dirs = cluster::replica_log_dirs(plan.directories.keys().cloned(), client).await?;
    let moving = replica_dirs.into_iter().filter(|(_, dirs)| dirs.future.is_some());
    let moving: BTreeMap<PartitionReplica, String> =
        moving.map(|(it, dirs)| (it, dirs.current)).collect();
    if moving.is_empty() {
        console.line("None of the specified partition moves are active.")?;
    }
    move_to_directories(moving, options.timeout(), client, console).await?;
    if options.preserve_throttles { Ok(()) } else { clear_throttles(plan, client, console).await }
}

async fn list(client: &mut Client, console: &mut ToolConsole) -> ToolResult {
    let underway = cluster::ongoing_reassignments(client.timeout_ms(), client).await?;
    if underway.is_empty() {
        return console.line("No partition reassignments found.");
    }
    console.line("Current partition reassignments:")?;
    for (partition, moving) in &underway {
        console.item(json!({
            "topic": partition.0,
            "partition": partition.1,
            "replicas": moving.replicas,
            "adding_replicas": moving.adding,
            "removing_replicas": moving.removing,
        }));
        let part = |word: &str, ids: &[i32]| match ids {
            [] => String::new(),
            _ => format!(" {word}: {}.", joined(ids, ",")),
        };
        console.line(&format!(
            "{}: replicas: {}.{}{}",
            partition_name(partition),
            joined(&moving.replicas, ","),
            part("adding", &moving.adding),
            part("removing", &moving.removing)
        ))?;
    }
    Ok(())
}

/// Starts to move replicas to other directories of their brokers. The request is retried for a replica that is not on its broker yet.
async fn move_to_directories(
    mut waiting: BTreeMap<PartitionReplica, String>,
    timeout: Duration,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let deadline = tokio::time::Instant::now() + timeout;
    while !waiting.is_empty() {
        for (replica, refusal) in cluster::move_to_directories(&waiting, client).await? {
            let (topic, index, broker) = &replica;
            match refusal {
                None => {
                    let dir = waiting.remove(&replica).unwrap_or_default();
                    console.line(&format!(
                        "Successfully started moving log directory to {dir} for replica {topic}-{index} with broker {broker} "
                    ))?;
                }
                Some(refusal) if refusal.code == ErrorCode::ReplicaNotAvailable => (),
                Some(refusal) => {
                    return refuse(format!(
                        "Failed to alter dir for {topic}-{index}-{broker}: {refusal}"
                    ));
                }
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        if deadline <= tokio::time::Instant::now() {
            let replicas = waiting.keys();
            let replicas =
                replicas.map(|(topic, index, broker)| format!("{topic}-{index}-{broker}"));
            console.line(&format!(
                "Timed out before log directory move{} could be started for: {}",
                plural(waiting.len()),
                joined(replicas, ",")
            ))?;
            return Err(ToolError::Reported(1));
        }
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn clear_throttles(
    plan: &ReassignmentPlan,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut brokers: BTreeSet<i32> = client.brokers().await?.into_keys().collect();
    brokers.extend(plan.partitions.iter().flat_map(|(_, replicas)| replicas));
    console.line(&format!(
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&brokers, ",")
    ))?;
    cluster::clear_broker_throttles(&brokers, client, console).await?;
    let topics = plan.topics();
    console.line(&format!(
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&topics, ",")
    ))?;
    cluster::clear_topic_throttles(&topics, client, console).await
}

/// Prints which partitions were refused and why, and fails.
fn report_refusals(
    refusals: &BTreeMap<TopicPartition, BrokerError>,
    console: &mut ToolConsole,
) -> ToolResult {
    for (partition, refusal) in refusals {
        console.line(&format!("{}: {refusal}", partition_name(partition)))?;
    }
    Err(ToolError::Reported(1))
}
