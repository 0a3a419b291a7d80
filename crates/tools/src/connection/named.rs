//! The clusters of `--cluster NAME`. Each is a file of client properties with `bootstrap.servers`, in the user's configuration directory.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use super::target::{TargetCluster, TargetOrigin};
use crate::{joined, tuning::Properties};

pub(super) const SERVERS_KEY: &str = "bootstrap.servers";

const EXTENSION: &str = ".properties";

/// Looks up a cluster. The error is a sentence for the user.
pub(super) fn find(name: &str) -> Result<TargetCluster, String> {
    let directory = directory()?;
    let file = directory.join(format!("{name}{EXTENSION}"));
    if name.contains('/') || matches!(file.try_exists(), Ok(false)) {
        return Err(format!(
            "There is no cluster '{name}'. A cluster is a file NAME{EXTENSION} with {SERVERS_KEY} in {}, which has {}.",
            directory.display(),
            names(&directory)
        ));
    }
    let properties = properties(&file)?;
    let Some((_, servers)) = properties.into_iter().rfind(|(key, _)| key == SERVERS_KEY) else {
        return Err(format!("{} has no {SERVERS_KEY}.", file.display()));
    };
    let servers = servers.trim().to_owned();
    if let Err(err) = client::server_addresses(&servers) {
        return Err(format!("{SERVERS_KEY} in {} is invalid: {err}", file.display()));
    }
    Ok(TargetCluster { servers, origin: TargetOrigin::Named, config: Some(file), notice: None })
}

/// Reads a cluster's file. The relative paths of its stores begin at the file, so that the name works in every directory.
pub(super) fn properties(file: &Path) -> Result<Properties, String> {
    let mut properties = client::resolved_properties(file).map_err(|err| err.to_string())?;
    for (key, value) in &mut properties {
        if key.ends_with(".location") && !value.trim().is_empty() && !value.starts_with('/') {
            // The key for revocation lists takes several files.
            let directory = file.parent().unwrap_or(file);
            let paths = value.split(',').map(|it| directory.join(it.trim()).display().to_string());
            *value = joined(paths, ",");
        }
    }
    Ok(properties)
}

/// Follows the XDG Base Directory Specification, by which an empty or relative `XDG_CONFIG_HOME` does not count.
fn directory() -> Result<PathBuf, String> {
    let chosen = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let base = chosen.or_else(|| Some(env::home_dir()?.join(".config")));
    let base = base.ok_or("--cluster needs the variable HOME or XDG_CONFIG_HOME.")?;
    Ok(base.join("sordini/clusters"))
}

/// Lists the clusters for an error message.
fn names(directory: &Path) -> String {
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    let names =
        files.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(EXTENSION)?.to_owned()));
    let mut names = Vec::from_iter(names);
    names.sort_unstable();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}
