//! The log directories and their roles.

use std::{
    fs,
    path::{Path, PathBuf},
    time::SystemTime,
};

use crate::{Config, settings::Reader};

pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

pub(super) const DEFAULT_DIR: &str = "./data";

/// Apache Kafka's default, which earlier releases used for a node with settings.
pub(super) const KAFKAS_DIR: &str = "/tmp/kafka-logs";

impl Config {
    /// A controller's `metadata.log.dir`, if it is not one of `log.dirs`.
    pub fn separate_metadata_dir(&self) -> Option<&PathBuf> {
        Some(&self.metadata_log_dir)
            .filter(|dir| self.is_controller && !self.log_dirs.contains(dir))
    }

    /// Every directory that belongs to the node's cluster, and has a `meta.properties`.
    pub fn all_dirs(&self) -> impl Iterator<Item = &PathBuf> {
        self.log_dirs.iter().chain(self.separate_metadata_dir())
    }
}

/// Chooses the directory of a node whose settings name none: `new`, unless `old` has later data. A warning says that `old` has data.
pub(super) fn choose<'a>(new: &'a str, old: &'a str) -> (&'a str, Option<String>) {
    let (dir, why) = match [new, old].map(|dir| last_modified(Path::new(dir))) {
        [_, None] => return (new, None),
        [None, _] => (old, "it has data. The system may empty that directory".to_owned()),
        [of_new, of_old] => (
            if of_new < of_old { old } else { new },
            format!("both {new} and {old} have data, and it was modified last"),
        ),
    };
    (dir, Some(format!("log.dirs is not set, and this node uses {dir}, because {why}")))
}

/// When an entry of the directory last changed. `None` if no node has used the directory.
fn last_modified(dir: &Path) -> Option<SystemTime> {
    dir.join("meta.properties").metadata().ok()?;
    let entries = fs::read_dir(dir).ok()?.flatten();
    entries.filter_map(|it| it.metadata().ok()?.modified().ok()).max()
}

pub(super) fn log_dirs(read: &mut Reader<'_>) -> Vec<PathBuf> {
    let older = read.list("log.dir");
    let dirs = read.list("log.dirs");
    let dirs = if dirs.is_empty() { older } else { dirs };
    dirs.iter().map(PathBuf::from).collect()
}

pub(super) fn metadata_log_dir(read: &mut Reader<'_>) -> PathBuf {
    match read.optional_text("metadata.log.dir") {
        Some(dir) => PathBuf::from(dir),
        None => log_dirs(read).into_iter().next().unwrap_or_default(),
    }
}

pub(super) fn cordoned_log_dirs(read: &mut Reader<'_>) -> Vec<PathBuf> {
    const KEY: &str = CORDONED_LOG_DIRS;
    const ALL: &str = "*";
    let dirs = log_dirs(read);
    let cordoned = read.list(KEY);
    if cordoned == [ALL] {
        return dirs;
    }
    if cordoned.iter().any(|entry| entry == ALL) {
        let why = format!("When {KEY} is set to {ALL}, it must not contain other values");
        read.refuse_together(KEY, &why);
        return Vec::new();
    }
    // As they are written: `/a/` and `/a` compare as paths, and a real broker compares text.
    let is_missing = |entry: &&String| !dirs.iter().any(|dir| dir.as_os_str() == entry.as_str());
    let missing: Vec<&str> = cordoned.iter().filter(is_missing).map(String::as_str).collect();
    if !missing.is_empty() {
        let why = format!(
            "All entries in {KEY} must be present in log.dirs or log.dir. Missing entries : {}",
            missing.join(", ")
        );
        read.refuse_together(KEY, &why);
    }
    cordoned.iter().map(PathBuf::from).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_node_goes_on_where_its_latest_data_is() {
        for (written_at, chosen, warns) in [
            ([None, None], 0, false),
            ([Some(1), None], 0, false),
            ([None, Some(1)], 1, true),
            ([Some(1), Some(2)], 1, true),
            ([Some(2), Some(1)], 0, true),
        ] {
            let dirs = written_at.map(|seconds| {
                let dir = tempfile::tempdir().expect("a directory");
                if let Some(seconds) = seconds {
                    let file = fs::File::create(dir.path().join("meta.properties"));
                    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
                    file.and_then(|it| it.set_modified(time)).expect("a file");
                }
                dir
            });
            let paths = dirs.each_ref().map(|it| it.path().to_str().expect("UTF-8"));
            let (dir, warning) = choose(paths[0], paths[1]);
            assert_eq!((dir, warning.is_some()), (paths[chosen], warns), "{written_at:?}");
        }
    }
}
