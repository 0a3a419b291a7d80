//! `sordini storage`: the equivalent of `kafka-storage.sh`, for use before a first start. A node also formats its own directories when it
//! starts, so formatting only decides the cluster's id, its first users, and whether the node is meant to be the only controller.

mod scram;

use std::{path::PathBuf, sync::Arc};

use clap::{Args, Subcommand};
use config::{Config, Sources, features};
use network::clock;
use protocol::records::metadata::{FeatureLevelRecord, MetadataRecord};
use replication::controller::{format_standalone, write_beginning};
use storage::{
    directory::{self, Directory},
    disk,
    properties::{Identity, decode_uuid, encode_uuid},
};

use crate::{Failure, console::Console, features as levels};

/// Enough for formatting: no log is opened.
const FILES_MAX: usize = 16;

#[derive(Debug, Args)]
pub struct Options {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print an id for a new cluster
    RandomUuid,
    /// Format the log directories of a node for a cluster
    Format(Format),
    /// Show to which cluster the log directories of a node belong
    Info {
        /// The node's configuration
        #[arg(short, long, value_name = "server.properties")]
        config: PathBuf,
    },
}

#[derive(Debug, Args)]
struct Format {
    /// The node's configuration
    #[arg(short, long, value_name = "server.properties")]
    config: PathBuf,
    /// The cluster's id, as printed by random-uuid
    #[arg(short = 't', long, value_name = "id")]
    cluster_id: String,
    /// Skip directories that are formatted already
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// Begin a cluster with this node as the only controller, even if controller.quorum.bootstrap.servers has an address that the
    /// node does not know as its own
    #[arg(short, long)]
    standalone: bool,
    /// For a node that joins a cluster, as without a flag. A controller needs controller.quorum.voters to join one
    #[arg(short = 'N', long, conflicts_with = "standalone")]
    no_initial_controllers: bool,
    /// A feature and its level. It must be the level that a new cluster has anyway; may be repeated
    #[arg(short, long, value_name = "feature=level")]
    feature: Vec<String>,
    /// A release. It must have the metadata.version that a new cluster has anyway
    #[arg(short, long, value_name = "release")]
    release_version: Option<String>,
    /// A SCRAM user that is there from the start; may be repeated. Give the same ones on every controller
    #[arg(
        short = 'S',
        long,
        value_name = "SCRAM-SHA-256=[name=...,password=...]"
    )]
    add_scram: Vec<String>,
}

pub(super) fn run(options: Options, console: &mut Console) -> Result<(), Failure> {
    match options.action {
        Action::RandomUuid => {
            // One that begins with - would look like an option on a command line.
            let mut ids = std::iter::repeat_with(|| encode_uuid(uuid::Uuid::new_v4()));
            match ids.find(|id| !id.starts_with('-')) {
                Some(id) => console.line(&id),
                None => Ok(()),
            }
        }
        Action::Format(options) => format_directories(&options, console),
        Action::Info { config } => info(&load(config)?, console),
    }
}

fn load(file: PathBuf) -> Result<Config, Failure> {
    Config::load(&Sources::of_process(Some(file), Vec::new()))
        .map_err(|err| Failure::Refused(err.to_string().replace('\n', "; ")))
}

fn format_directories(options: &Format, console: &mut Console) -> Result<(), Failure> {
    let failed = |err: storage::error::Error| Failure::Refused(err.to_string());
    if decode_uuid(&options.cluster_id).is_none() {
        return Err(Failure::Refused(format!(
            "Cluster ID string {} does not appear to be a valid UUID: 22 characters of base64 are expected, as \
             `sordini storage random-uuid` prints them",
            options.cluster_id
        )));
    }
    check_levels(options)?;
    let users: Result<Vec<_>, _> = options.add_scram.iter().map(|it| scram::user(it)).collect();
    let users = users.map_err(Failure::Refused)?;
    let config = load(options.config.clone())?;
    let disk = disk::real();
    let mut new = Vec::new();
    for path in config.all_dirs() {
        match directory::cluster_id(&*disk, path).map_err(failed)? {
            None => new.push(path),
            Some(_) if options.ignore_formatted => (),
            Some(_) => {
                return Err(Failure::Refused(format!(
                    "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the \
                     others.",
                    path.display()
                )));
            }
        }
    }
    if new.is_empty() {
        return console.line("All of the log directories are already formatted.");
    }
    let identity = Identity {
        cluster_id: options.cluster_id.clone(),
        node_id: config.node_id,
    };
    for path in new {
        console.line(&format!("Formatting data directory {}.", path.display()))?;
        directory::create(&*disk, path).map_err(failed)?;
        Directory::open(Arc::clone(&disk), path, &identity, FILES_MAX, clock::now())
            .map_err(failed)?;
    }
    if options.standalone && config.is_controller {
        let written = format_standalone(&*disk, &config.metadata_log_dir);
        written.map_err(|err| Failure::Refused(err.to_string()))?;
    }
    if !users.is_empty() && config.is_controller {
        let levels = features::initial()
            .into_iter()
            .filter(|(_, level)| *level != 0);
        let levels = levels.map(|(name, feature_level)| {
            MetadataRecord::FeatureLevel(FeatureLevelRecord {
                name,
                feature_level,
            })
        });
        let users = users.into_iter().map(MetadataRecord::UserScramCredential);
        let records: Vec<_> = levels.chain(users).collect();
        let written = write_beginning(&*disk, &config.metadata_log_dir, &records);
        written.map_err(|err| Failure::Refused(err.to_string()))?;
    }
    Ok(())
}

/// Formatting decides no levels, so it takes only those that a new cluster begins with.
fn check_levels(options: &Format) -> Result<(), Failure> {
    let initial = features::initial();
    let mut wanted = levels::parse(&options.feature)?;
    if let Some(release) = &options.release_version {
        let level = levels::metadata_version(release)
            .ok_or_else(|| Failure::Refused(format!("Unknown release version {release}.")))?;
        wanted.push(("metadata.version".to_owned(), level));
    }
    for (name, level) in wanted {
        let begins = initial.get(&name).copied().unwrap_or(0);
        if begins != level {
            return Err(Failure::Refused(format!(
                "Cannot format with {name} at {}: a new cluster always begins with {}. `sordini features` can change the \
                 level when the cluster runs, if other levels are supported.",
                levels::level_text(&name, level),
                levels::level_text(&name, begins)
            )));
        }
    }
    Ok(())
}

fn info(config: &Config, console: &mut Console) -> Result<(), Failure> {
    let disk = disk::real();
    let mut formatted = true;
    for path in config.all_dirs() {
        let id =
            directory::cluster_id(&*disk, path).map_err(|err| Failure::Refused(err.to_string()))?;
        formatted &= id.is_some();
        console.line(&match id {
            Some(id) => format!("{} belongs to the cluster {id}", path.display()),
            None => format!("{} is not formatted", path.display()),
        })?;
    }
    match formatted {
        true => Ok(()),
        false => Err(Failure::Said(1)),
    }
}
