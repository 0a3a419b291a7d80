//! The formatting of an initial controller at its first start (`sordini.initial.controllers`), so that a container needs no format step.

use config::Config;
use controller::quorum::formatted::format_initial_controllers;
use storage::{directory, disk::Disk, properties::Identity};
use tracing::info;

use super::{LOG, StartError, metadata_dir::has_metadata};

/// Does what `sordini storage format --initial-controllers` does to the metadata directory, if this node is an initial controller and
/// the directory is new. Must run before the directory is opened, which would give it a random id.
pub(super) fn format_initial_controller(
    disk: &dyn Disk,
    config: &Config,
    cluster_id: &str,
    now: i64,
) -> Result<(), StartError> {
    let (all, home) = (&config.initial_controllers, &config.metadata_log_dir);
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
    let identity = Identity {
        cluster_id: cluster_id.to_owned(),
        node_id: config.node_id,
    };
    directory::format(disk, home, &identity, own.directory, now)?;
    info!(target: LOG, dir = %home.display(), "formatted the metadata directory of an initial controller");
    Ok(())
}
