//! `sordini storage`: the equivalent of `kafka-storage.sh`, for use before a first start. A node also formats its own directories when it
//! starts, so formatting only decides the cluster's id, its first users, and the voters with which it begins.

mod scram;

use std::{path::PathBuf, sync::Arc};

use clap::{Args, Subcommand};
use config::{Config, InitialController, Sources, features};
use controller::{
    metadata::snapshot::write_bootstrap_file,
    quorum::formatted::{format_initial_controllers, format_standalone},
};
use network::clock;
use protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use serde_json::{Value, json};
use storage::{
    directory::{self, Directory},
    disk,
    properties::{NodeIdentity, decode_uuid, encode_uuid},
};

use crate::{JsonFlag, ToolConsole, ToolError, ToolResult, features as levels, refuse};

/// The limit on open files. Formatting opens no log, so it needs few.
const FILES_MAX: usize = 16;

const KRAFT_VERSION: &str = "kraft.version";

#[derive(Debug, Args)]
pub struct StorageOptions {
    #[command(subcommand)]
    action: StorageSubcommand,
}

#[derive(Debug, Subcommand)]
enum StorageSubcommand {
    /// Print an id for a new cluster
    RandomUuid,
    /// Format the log directories of a node for a cluster
    Format(FormatOptions),
    /// Show to which cluster the log directories of a node belong
    Info {
        /// The node's configuration
        #[arg(short, long, value_name = "server.properties")]
        config: PathBuf,
        #[command(flatten)]
        json: JsonFlag,
    },
}

#[derive(Debug, Args)]
struct FormatOptions {
    /// The node's configuration
    #[arg(short, long, value_name = "server.properties")]
    config: PathBuf,
    /// The cluster's id, as printed by random-uuid
    #[arg(short = 't', long, value_name = "id")]
    cluster_id: String,
    /// Skip directories that are formatted already
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Begin a dynamic quorum with this controller as its only voter. Format exactly one node of a cluster this way
    #[arg(short, long, group = "quorum")]
    standalone: bool,
    /// Begin a dynamic quorum with these voters. Give the same list on each of them, with directory ids from random-uuid
    #[arg(short = 'I', long, group = "quorum", value_name = "id@host:port:directory,...")]
    initial_controllers: Option<String>,
    /// Format a node that joins a cluster through controller.quorum.bootstrap.servers. A controller is an observer until it is added
    #[arg(short = 'N', long, group = "quorum")]
    no_initial_controllers: bool,
    /// A feature and its level. It must be the level that a new cluster has anyway; may be repeated
    #[arg(short, long, value_name = "feature=level")]
    feature: Vec<String>,
    /// A release. It must have the metadata.version that a new cluster has anyway
    #[arg(short, long, value_name = "release")]
    release_version: Option<String>,
    /// A SCRAM user that is there from the start; may be repeated. Give the same ones on every controller
    #[arg(short = 'S', long, value_name = "SCRAM-SHA-256=[name=...,password=...]")]
    add_scram: Vec<String>,
}

pub(super) fn run(options: StorageOptions, console: &mut ToolConsole) -> ToolResult {
    match options.action {
        StorageSubcommand::RandomUuid => console.line(&random_id()),
        StorageSubcommand::Format(options) => format_directories(&options, console),
        StorageSubcommand::Info { config, json } => {
            json.apply(console);
            info(&load(Some(config))?, console)
        }
    }
}

/// Returns a random UUID as text. It does not begin with a dash, which would look like an option on a command line.
pub(super) fn random_id() -> String {
    let id = encode_uuid(uuid::Uuid::new_v4());
    if id.starts_with('-') { random_id() } else { id }
}

/// Loads a node's configuration as the node does: from the file, and then from the variables of this process.
pub(super) fn load(file: Option<PathBuf>) -> ToolResult<Config> {
    Config::load(&Sources::of_process(file, Vec::new()))
        .map_err(|err| ToolError::Refused(err.to_string().replace('\n', "; ")))
}

fn format_directories(options: &FormatOptions, console: &mut ToolConsole) -> ToolResult {
    let failed = |err: storage::error::Error| ToolError::Refused(err.to_string());
    if decode_uuid(&options.cluster_id).is_none() {
        return refuse(format!(
            "Cluster ID string {} does not appear to be a valid UUID: 22 characters of base64 are expected, as \
             `sordini storage random-uuid` prints them",
            options.cluster_id
        ));
    }
    let users: Result<Vec<_>, _> = options.add_scram.iter().map(|it| scram::user(it)).collect();
    let users = users.map_err(ToolError::Refused)?;
    let config = load(Some(options.config.clone()))?;
    let initial = initial_controllers(options, &config)?;
    check_levels(options, &config, console)?;
    let disk = disk::real();
    let mut new = Vec::new();
    for path in config.all_dirs() {
        match directory::cluster_id(&*disk, path).map_err(failed)? {
            None => new.push(path),
            Some(_) if options.ignore_formatted => (),
            Some(_) => {
                return refuse(format!(
                    "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the \
                     others.",
                    path.display()
                ));
            }
        }
    }
    if new.is_empty() {
        return console.line("All of the log directories are already formatted.");
    }
    let identity = NodeIdentity { cluster_id: options.cluster_id.clone(), node_id: config.node_id };
    for path in new {
        let has_voters =
            *path == config.metadata_log_dir && config.is_controller && !initial.is_empty();
        let own = initial.iter().find(|it| it.id == config.node_id);
        let kind = match (has_voters, own) {
            (false, _) => "data",
            (true, None) => "dynamic metadata",
            (true, Some(_)) => "dynamic metadata voter",
        };
        console.line(&format!("Formatting {kind} directory {}.", path.display()))?;
        directory::create(&*disk, path).map_err(failed)?;
        if has_voters && let Some(listener) = &config.controller_listener_name {
            let voters: Vec<_> = initial.iter().map(|it| it.voter(listener)).collect();
            let written = format_initial_controllers(&*disk, path, &voters);
            written.map_err(ToolError::refused)?;
            if let Some(own) = own {
                directory::format(&*disk, path, &identity, own.directory, clock::now())
                    .map_err(failed)?;
            }
        }
        Directory::open(Arc::clone(&disk), path, &identity, FILES_MAX, clock::now())
            .map_err(failed)?;
    }
    if options.standalone && config.is_controller {
        let written = format_standalone(&*disk, &config.metadata_log_dir);
        written.map_err(ToolError::refused)?;
    }
    if !users.is_empty() && config.is_controller {
        let levels = features::initial().into_iter().filter(|(_, level)| *level != 0);
        let levels = levels.map(|(name, feature_level)| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord { name, feature_level })
        });
        let users = users.into_iter().map(MetadataRecord::UserScramCredential);
        let records: Vec<_> = levels.chain(users).collect();
        let written = write_bootstrap_file(&*disk, &config.metadata_log_dir, &records);
        written.map_err(ToolError::refused)?;
    }
    Ok(())
}

/// Returns the voters to format for: those of the flag, or without any flag those of `sordini.initial.controllers`.
fn initial_controllers(
    options: &FormatOptions,
    config: &Config,
) -> ToolResult<Vec<InitialController>> {
    let configured = &config.initial_controllers;
    let Some(list) = &options.initial_controllers else {
        let has_flag = options.standalone || options.no_initial_controllers;
        return Ok(if has_flag { Vec::new() } else { configured.clone() });
    };
    let initial = InitialController::parse_list(list).map_err(ToolError::Refused)?;
    if initial.is_empty() {
        return refuse("--initial-controllers needs at least one id@host:port:directory.");
    }
    if is_static(config) {
        return refuse(
            "You cannot specify controller.quorum.voters and format the node with --initial-controllers. If you want to use dynamic \
             quorum, please remove controller.quorum.voters and specify controller.quorum.bootstrap.servers instead.",
        );
    }
    if !configured.is_empty() && *configured != initial {
        return refuse(
            "--initial-controllers differs from sordini.initial.controllers. Give the same list, or leave the flag out.",
        );
    }
    if !config.is_controller && initial.iter().any(|it| it.id == config.node_id) {
        return refuse(
            "This node is one of the initial controllers, but process.roles does not contain 'controller'.",
        );
    }
    if config.is_controller && config.controller_listener_name.is_none() {
        return refuse(
            "No controller listeners found. Name the listener of the controllers in controller.listener.names.",
        );
    }
    Ok(initial)
}

fn is_static(config: &Config) -> bool {
    !config.controller_quorum_voters.is_empty() && config.initial_controllers.is_empty()
}

/// Refuses feature levels other than those with which a new cluster begins, because formatting cannot choose them.
fn check_levels(options: &FormatOptions, config: &Config, console: &mut ToolConsole) -> ToolResult {
    let initial = features::initial();
    let mut wanted = levels::parse(&options.feature)?;
    if let Some(release) = &options.release_version {
        let level = levels::metadata_version(release)
            .ok_or_else(|| ToolError::Refused(format!("Unknown release version {release}.")))?;
        wanted.push(("metadata.version".to_owned(), level));
    }
    for (name, level) in wanted {
        if name == KRAFT_VERSION {
            check_kraft_version(level, options, config, console)?;
            continue;
        }
        let begins = initial.get(&name).copied().unwrap_or(0);
        if begins != level {
            return refuse(format!(
                "Cannot format with {name} at {}: a new cluster always begins with {}. `sordini features` can change the \
                 level when the cluster runs, if other levels are supported.",
                levels::level_text(&name, level),
                levels::level_text(&name, begins)
            ));
        }
    }
    Ok(())
}

/// Checks the requested `kraft.version` against the kind of quorum: a static one has 0, and a dynamic one has 1.
fn check_kraft_version(
    level: i16,
    options: &FormatOptions,
    config: &Config,
    console: &mut ToolConsole,
) -> ToolResult {
    let why = match (level, is_static(config)) {
        (0, true) | (1, false) => return Ok(()),
        (0, false) if options.initial_controllers.is_none() => {
            console.error("kraft.version=0 is ignored: without controller.quorum.voters, the quorum is dynamic.");
            return Ok(());
        }
        (0, false) => "Cannot set kraft.version to 0 if controller.quorum.voters is empty. For dynamic controllers support, try \
                       removing the --feature flag for kraft.version.".to_owned(),
        (1, true) => "Cannot set kraft.version to 1 unless controller.quorum.voters is empty. For dynamic controllers support, try \
                      using one of --standalone, --initial-controllers, or --no-initial-controllers and removing controller.quorum.voters.".to_owned(),
        _ => format!("No feature:kraft.version with feature level {level}. The levels are 0 and 1."),
    };
    refuse(why)
}

fn info(config: &Config, console: &mut ToolConsole) -> ToolResult {
    let disk = disk::real();
    let mut formatted = true;
    let mut directories = Vec::new();
    for path in config.all_dirs() {
        let id = directory::cluster_id(&*disk, path).map_err(ToolError::refused)?;
        formatted &= id.is_some();
        directories.push(json!({"directory": path.to_string_lossy(), "cluster_id": id}));
        console.line(&match id {
            Some(id) => format!("{} belongs to the cluster {id}", path.display()),
            None => format!("{} is not formatted", path.display()),
        })?;
    }
    console.document(&Value::from(directories));
    if formatted { Ok(()) } else { Err(ToolError::Reported(1)) }
}
