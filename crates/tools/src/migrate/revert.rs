//! `sordini migrate revert`: prepares a stopped node for Apache Kafka.
//!
//! The journals of its log directories are replayed, and a controller's metadata is rewritten. A node of sordini also starts with files and
//! directories that Apache Kafka refuses. The command names those first, while sordini can still be started again.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use config::{Config, Origin};
use controller::quorum::{
    migration::revert::{self, RevertOutcome},
    opening::{FoundMetadata, opening},
};
use network::clock;
use storage::{
    directory::{self, Directory},
    disk,
    properties::NodeIdentity,
};

use super::{
    files::names,
    finding::short_list,
    metadata_log::{self, LOG_NAME},
    releases::KafkaRelease,
};
use crate::{ToolConsole, ToolError, ToolResult, refuse};

pub(super) fn run(file: &Path, release: KafkaRelease, console: &mut ToolConsole) -> ToolResult {
    let config = crate::storage::load(Some(file.to_owned()))?;
    let id = config.node_id;
    let disk = disk::real();
    let mut dirs: Vec<&PathBuf> = config.log_dirs.iter().collect();
    dirs.extend(Some(&config.metadata_log_dir).filter(|it| !config.log_dirs.contains(it)));
    if let Some(dir) = dirs.iter().find(|it| directory::is_in_use(&*disk, it)) {
        let dir = dir.display();
        return refuse(format!("A process uses {dir}. Stop node {id} first."));
    }
    let mut cluster_ids = Vec::new();
    for dir in &dirs {
        cluster_ids.push(directory::cluster_id(&*disk, dir).map_err(ToolError::refused)?);
    }
    let Some(cluster_id) = cluster_ids.iter().flatten().next().cloned() else {
        return refuse(format!(
            "No directory of node {id} is formatted. Run the command on the node's machine."
        ));
    };

    let mut obstacles = check_settings(&config);
    for (dir, found) in dirs.iter().zip(&cluster_ids) {
        obstacles.extend(check_directory(dir, &config).map_err(ToolError::refused)?);
        if found.is_none() {
            obstacles.push(format!(
                "{} is not formatted. Run: kafka-storage.sh format --ignore-formatted --cluster-id {cluster_id} --config {}",
                dir.display(),
                file.display()
            ));
        }
    }
    // Only a controller's feature levels are checked, because a broker's copy of the metadata log is out of date, if it has one.
    if config.is_controller {
        // `revert::revert` judges a log that cannot be read here, because it reads the journal too.
        let metadata = metadata_log::read(&config.metadata_log_dir).ok().flatten();
        let lacking = release.lacks(&metadata.unwrap_or_default().features);
        if !lacking.is_empty() {
            obstacles.push(format!(
                "That release does not support {}. Go back to a newer one.",
                short_list(&lacking)
            ));
        }
    }
    if !obstacles.is_empty() {
        console.error(&format!(
            "Apache Kafka {release} would not start as node {id}. Nothing has been changed."
        ));
        obstacles.iter().for_each(|it| console.error(&format!("  - {it}")));
        return Err(ToolError::Reported(1));
    }

    let identity = NodeIdentity { cluster_id, node_id: id };
    for dir in dirs.iter().filter(|it| directory::has_journal(&*disk, it)) {
        replay_journal(dir, &identity).map_err(ToolError::refused)?;
        console.line(&format!("Replayed the journal in {}.", dir.display()))?;
    }
    let outcome = if config.is_controller {
        let reverted =
            revert::revert(disk, &config.metadata_log_dir, &identity, release.metadata_version);
        match reverted.map_err(ToolError::refused)? {
            RevertOutcome::Unchanged => {
                format!("The metadata of node {id} is ready for Apache Kafka already.")
            }
            RevertOutcome::Written { end_offset, epoch } => {
                format!(
                    "Reverted node {id}: its metadata log ends at offset {end_offset}, in epoch {epoch}."
                )
            }
        }
    } else {
        format!("Node {id} is only a broker, so nothing needs to be reverted.")
    };
    if let Some(path) = dirs.iter().find_map(|dir| file_of_another_user(dir)) {
        console.error(&format!(
            "{} has another owner than its directory. Give all files to Apache Kafka's user before you start it (chown -R).",
            path.display()
        ));
    }
    console.line(&format!("{outcome} Start Apache Kafka with the same file."))
}

/// Moves the journal's records into the segments. Apache Kafka does not read the journal, which may have the only copy of acknowledged
/// records.
fn replay_journal(dir: &Path, identity: &NodeIdentity) -> Result<(), storage::error::Error> {
    const FILES_MAX: usize = 16;
    let directory = Directory::open(disk::real(), dir, identity, FILES_MAX, clock::now())?;
    directory.close(directory.previous_broker_epoch().unwrap_or(-1))
}

/// Returns an obstacle for each missing setting that Apache Kafka needs and sordini does without.
fn check_settings(config: &Config) -> Vec<String> {
    let is_set = |key: &&str| config.origin(key).is_some_and(|it| it != Origin::BuiltIn);
    let needed: [&[&str]; 4] = [
        &["process.roles"],
        &["node.id"],
        &["controller.listener.names"],
        &["controller.quorum.voters", "controller.quorum.bootstrap.servers"],
    ];
    let missing = needed.into_iter().filter(|keys| !keys.iter().any(is_set));
    let mut obstacles: Vec<String> =
        missing.map(|keys| format!("Set {} in the file.", keys.join(" or "))).collect();
    if config.is_controller && config.controller_listeners.is_empty() {
        obstacles.push("Add the controller's listener to listeners.".to_owned());
    }
    obstacles
}

fn check_directory(dir: &Path, config: &Config) -> Result<Vec<String>, String> {
    let names = names(dir).map_err(|err| format!("cannot list {}: {err}", dir.display()))?;
    let foreign = names.iter().filter(|it| !is_kafkas_folder(it) && dir.join(it).is_dir());
    let mut obstacles: Vec<String> = foreign
        .map(|it| {
            format!("{} is not the folder of a partition. Move it away.", dir.join(it).display())
        })
        .collect();
    // Metadata outside of `metadata.log.dir` is an obstacle: sordini finds it in any of `log.dirs`, but Kafka would begin an empty log.
    let home = &config.metadata_log_dir;
    if config.is_controller
        && dir != home
        && matches!(opening(&*disk::real(), dir), Ok(FoundMetadata::Ours | FoundMetadata::Kafkas))
    {
        let log = dir.join(LOG_NAME);
        let dir = dir.display();
        obstacles
            .push(format!("The metadata is in {}. Set metadata.log.dir={dir}.", log.display()));
    }
    Ok(obstacles)
}

/// Whether Apache Kafka accepts a folder of this name in a log directory. It exits if there is any other, such as `lost+found`, but ignores
/// files.
fn is_kafkas_folder(name: &str) -> bool {
    let (topic, last) = name.rsplit_once('-').unwrap_or_default();
    let is_log = last.parse::<u32>().is_ok() || ["delete", "future", "stray"].contains(&last);
    is_log && !topic.is_empty() || name == "remote-log-index-cache"
}

/// Finds a file that has another owner than `dir`. The node or this command leaves such files if it runs as root.
fn file_of_another_user(dir: &Path) -> Option<PathBuf> {
    let owner = |path: &Path| fs::metadata(path).ok().map(|it| it.uid());
    let inside =
        |dir: PathBuf| names(&dir).unwrap_or_default().into_iter().map(move |it| dir.join(it));
    let expected = owner(dir)?;
    let mut paths = inside(dir.to_owned()).flat_map(|it| inside(it.clone()).chain([it]));
    paths.find(|it| owner(it).is_some_and(|it| it != expected))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_folders_of_logs_are_kafkas() {
        for name in
            ["a-b-0", LOG_NAME, "a-0.0123-delete", "a-0.0123-stray", "remote-log-index-cache"]
        {
            assert!(is_kafkas_folder(name), "{name}");
        }
        for name in ["lost+found", "backup-old", "-1"] {
            assert!(!is_kafkas_folder(name), "{name}");
        }
    }

    #[test]
    fn a_node_without_configuration_lacks_all_that_kafka_needs() {
        assert_eq!(
            check_settings(&Config::single_node(&[]).unwrap())[..2],
            ["Set process.roles in the file.", "Set node.id in the file."]
        );
    }
}
