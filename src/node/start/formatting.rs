//! The cases in which a start writes `meta.properties` with ids that it has not drawn in opening the directory.
//!
//! An initial controller (`sordini.initial.controllers`) is formatted at its first start, so that a container needs no format step.

use std::sync::Arc;

use config::Config;
use controller::quorum::{formatted::format_initial_controllers, opening::cluster_of_journal};
use storage::{
    directory,
    disk::Disk,
    properties::{NodeIdentity, new_directory_id},
};
use tracing::{info, warn};

use super::{StartError, metadata_dir::has_metadata};

/// Does what `sordini storage format --initial-controllers` does to the metadata directory, if this node is an initial controller and
/// the directory is new. Must run before the directory is opened, which would give it a random id.
pub(super) fn format_initial_controller(
    disk: &dyn Disk,
    config: &Config,
    cluster_id: &str,
    now: i64,
) -> Result<(), StartError> {
    let all = &config.initial_controllers;
    let home = &config.metadata_log_dir;
    let own = all.iter().find(|it| it.id == config.node_id);
    let (Some(own), Some(listener)) = (own, &config.controller_listener_name) else {
        return Ok(());
    };
    if directory::cluster_id(disk, home)?.is_some() || has_metadata(disk, home)? {
        return Ok(());
    }
    let voters: Vec<_> = all.iter().map(|it| it.voter(listener)).collect();
    // meta.properties comes last: without it, the next start formats again.
    format_initial_controllers(disk, home, &voters)?;
    let identity = NodeIdentity { cluster_id: cluster_id.to_owned(), node_id: config.node_id };
    directory::format(disk, home, &identity, own.directory, now)?;
    info!(dir = %home.display(), "formatted the metadata directory of an initial controller");
    Ok(())
}

/// Replaces an empty `meta.properties` of the metadata directory, if the controller's journal proves whose directory it is.
pub(super) fn restore_meta(
    disk: &Arc<dyn Disk>,
    config: &Config,
    now: i64,
) -> Result<(), StartError> {
    let home = &config.metadata_log_dir;
    let node_id = config.node_id;
    if directory::has_blank_meta(&**disk, home)
        && !directory::is_in_use(&**disk, home)
        && let Some(cluster_id) = cluster_of_journal(Arc::clone(disk), home, node_id)
    {
        warn!(
            dir = %home.display(),
            cluster_id,
            "meta.properties is empty: writing it again with the cluster id of the controller's journal, and with a new directory id"
        );
        let identity = NodeIdentity { cluster_id, node_id };
        directory::format(&**disk, home, &identity, new_directory_id(), now)?;
    }
    Ok(())
}
