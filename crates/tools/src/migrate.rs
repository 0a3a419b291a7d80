//! `sordini migrate`: the checks and steps of a move from Apache Kafka, and of the way back.
//!
//! `cluster`, `files` and `metadata_log` gather [`facts`] and judge nothing. `rules`, `settings`, `tiering`, `health` and `status` are
//! pure.

mod cluster;
mod facts;
mod files;
mod finding;
mod health;
mod metadata_log;
mod releases;
mod revert;
mod rules;
mod settings;
mod status;
mod tiering;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use client::ClientSettings;
use serde_json::{Value, json};

use self::{
    cluster::ClusterSurvey,
    finding::{FindingKind, MigrationFinding},
    releases::KafkaRelease,
    status::{MigrationDirection, MigrationStatus},
};
use crate::{ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, usage};

const CLIENT_ID: &str = "sordini-migrate";

/// The exit code of `status` while no node may be swapped. 1 means that the cluster was not reached.
const NOT_YET: u8 = 3;

#[derive(Debug, Args)]
pub struct MigrateOptions {
    #[command(subcommand)]
    action: MigrateSubcommand,
}

#[derive(Debug, Subcommand)]
enum MigrateSubcommand {
    /// Name every obstacle to a move, and change nothing. Exits with 0 only if there is none
    Check {
        #[command(flatten)]
        connections: MigrateConnectionOptions,
        /// A variable that the nodes are started with, such as KAFKA_OPTS. Without a value, that of this process; may be repeated
        #[arg(long, value_name = "NAME[=value]")]
        env: Vec<String>,
        /// The file of each node, or a copy of it
        #[arg(value_name = "server.properties")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Show which program runs each node. Exits with 0 if the next node may be swapped or none is left, and with 3 if not yet
    Status {
        #[command(flatten)]
        connections: MigrateConnectionOptions,
        /// The cluster is on its way back to Apache Kafka
        #[arg(long)]
        back: bool,
        /// The release of Apache Kafka to go back to, such as 3.9
        #[arg(long, value_name = "release", value_parser = KafkaRelease::named)]
        release_version: Option<KafkaRelease>,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Prepare a stopped node for Apache Kafka. Run it on the node's machine, as the node's user
    Revert {
        /// The node's file
        #[arg(value_name = "server.properties")]
        file: PathBuf,
        /// The release of Apache Kafka that will run, such as 3.9. The default is the newest known
        #[arg(long, value_name = "release", value_parser = KafkaRelease::named)]
        release_version: Option<KafkaRelease>,
    },
}

#[derive(Debug, Args)]
struct MigrateConnectionOptions {
    #[command(flatten)]
    brokers: ConnectionOptions,
    /// Client properties for the controllers' listeners, if they differ from --command-config
    #[arg(long, value_name = "file")]
    controller_config: Option<PathBuf>,
}

pub(super) async fn run(options: MigrateOptions, console: &mut ToolConsole) -> ToolResult {
    match options.action {
        MigrateSubcommand::Check { connections, env, files, json } => {
            json.apply(console);
            check(&connections, &env, &files, console).await
        }
        MigrateSubcommand::Status { connections, back, release_version, json } => {
            json.apply(console);
            let direction =
                if back { MigrationDirection::Back } else { MigrationDirection::Forward };
            let cluster = connections.survey(console).await?.cluster;
            let status = MigrationStatus::of(&cluster, direction, release_version);
            let code = if status.is_ready { 0 } else { NOT_YET };
            console.document(&status.json);
            conclude(&status.lines, code, console)
        }
        MigrateSubcommand::Revert { file, release_version } => {
            revert::run(&file, release_version.unwrap_or(releases::NEWEST), console)
        }
    }
}

async fn check(
    connections: &MigrateConnectionOptions,
    variables: &[String],
    paths: &[PathBuf],
    console: &mut ToolConsole,
) -> ToolResult {
    let environment: Result<Vec<_>, _> = variables.iter().map(|it| variable(it)).collect();
    let environment = environment?;
    let mut survey = connections.survey(console).await?;
    survey.read_settings().await;
    let mut files = Vec::new();
    for path in paths {
        let mut file = files::read(path, &environment, &survey.cluster.id);
        files::try_credentials(&mut file, &mut survey.cluster).await;
        files.push(file);
    }
    let findings = rules::findings(&survey.cluster, &files);
    let has_obstacle = findings.iter().any(|it| it.kind != FindingKind::Note);
    console.document(&json!({"can_move": !has_obstacle, "findings": Value::from_iter(findings.iter().map(MigrationFinding::json))}));
    conclude(&finding::report(&findings), has_obstacle.into(), console)
}

/// Prints the lines, and ends the command with `code`. A reader that closes standard output early, as `head` does, must not turn a failure
/// into exit code 0.
fn conclude(lines: &[String], code: u8, console: &mut ToolConsole) -> ToolResult {
    let printed = lines.iter().try_for_each(|line| console.line(line));
    let printed = printed.and_then(|()| console.flush());
    match code {
        0 => printed,
        code => Err(ToolError::Reported(code)),
    }
}

fn variable(text: &str) -> ToolResult<(String, String)> {
    if let Some((name, value)) = text.split_once('=') {
        return Ok((name.to_owned(), value.to_owned()));
    }
    match std::env::var(text) {
        Ok(value) => Ok((text.to_owned(), value)),
        Err(err) => usage(format!("--env {text}: {err}")),
    }
}

impl MigrateConnectionOptions {
    async fn survey(&self, console: &mut ToolConsole) -> ToolResult<ClusterSurvey> {
        let brokers = self.brokers.settings(CLIENT_ID)?;
        let mut controllers = brokers.clone();
        if let Some(file) = &self.controller_config {
            controllers = ClientSettings::new(CLIENT_ID);
            controllers.read(file)?;
        }
        let client = self.brokers.open(CLIENT_ID, console).await?;
        Ok(ClusterSurvey::take(client, &brokers.security()?, &controllers.security()?).await?)
    }
}
