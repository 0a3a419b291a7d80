//! Explanations for the operator of why this process cannot use a path, or would lose its data there.
//!
//! "Permission denied" may come from an owner, from a directory above, or from systemd's sandbox. The sandbox is read from the mounts,
//! so the advice holds for any unit and its drop-ins.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    libc,
    sys::statvfs::{FsFlags, statvfs},
    unistd::{AccessFlags, access},
};

/// The largest number of symbolic links that Linux follows in one path.
const LINKS_MAX: usize = 40;

#[derive(Debug, PartialEq, Eq)]
enum SystemdSandbox {
    PrivateTmp,
    Hidden,
}

/// A line of `/proc/self/mountinfo`.
struct MountEntry<'a> {
    id: &'a str,
    parent: &'a str,
    /// The mounted path within its file system.
    source: &'a str,
    point: PathBuf,
    is_writable: bool,
    is_in_memory: bool,
}

impl MountEntry<'_> {
    /// Whether a new container would find the mount's files. The volumes that an engine makes for the image's `VOLUME` have names of 64 hex
    /// digits.
    fn outlives_container(&self) -> bool {
        let mut names = self.source.split("/volumes/").skip(1);
        let is_discarded = names.any(|name| {
            let name = name.trim_end_matches("/_data");
            name.starts_with("kubernetes.io~empty-dir/")
                || name.len() == 64 && name.bytes().all(|it| it.is_ascii_hexdigit())
        });
        self.point.parent().is_some() && !self.is_in_memory && !is_discarded
    }

    /// Whether the user may have meant the mount for data. A doubtful one counts, because a needless warning costs less than the records.
    fn may_be_for_data(&self) -> bool {
        const SYSTEM: [&str; 4] = ["/dev", "/proc", "/run", "/sys"];
        const SETTINGS: [&str; 6] =
            ["certs", "config", "docker-entrypoint-initdb.d", "scripts", "secrets", "ssl"];
        self.is_writable
            && self.outlives_container()
            && !SYSTEM.iter().any(|it| self.point.starts_with(it))
            && !SETTINGS.iter().any(|it| self.point.ends_with(it))
            && !self.point.is_file()
    }
}

/// Whether the process runs in sordini's container image, whose Dockerfile sets this variable.
pub fn is_in_image() -> bool {
    std::env::var_os("SORDINI_IMAGE").is_some()
}

/// Returns a warning if the user has given the container volumes, and `dir` is in none of them.
pub fn warning_of_volumes(dir: &Path) -> Option<String> {
    is_in_image().then_some(())?;
    let mountinfo = platform::process::kernel_file("/proc/self/mountinfo")?;
    let volumes = missed_volumes(&mountinfo, &nearest(dir))?;
    Some(format!(
        "{} is outside of the mounted volumes ({volumes}): its data is lost when the container is removed. To keep the data, copy it \
         out of the stopped container into an empty volume, and mount that volume at this path",
        dir.display()
    ))
}

/// Whether systemd deletes the path when the service stops.
pub fn is_in_private_tmp(path: &Path) -> bool {
    sandbox(&nearest(path)) == Some(SystemdSandbox::PrivateTmp)
}

/// Whether the system may delete the path, at a boot or by age.
pub fn is_temporary(path: &Path) -> bool {
    let path = nearest(path);
    path.starts_with("/tmp") || path.starts_with("/var/tmp")
}

/// Explains how systemd hides the path, or returns `None` if it does not.
pub fn why_hidden(path: &Path) -> Option<String> {
    let shown = path.display();
    Some(match sandbox(&nearest(path))? {
        SystemdSandbox::PrivateTmp => format!(
            "systemd hides {shown} from this service (PrivateTmp). Move it out of /tmp and /var/tmp"
        ),
        SystemdSandbox::Hidden => format!(
            "systemd hides {shown} from this service (ProtectHome or InaccessiblePaths). Move it, or lift that setting with \
             `systemctl edit`, as by ProtectHome=false"
        ),
    })
}

/// Explains why the data directory `dir` cannot be made or written. `failed` is the path of an error, which may be a file in it.
pub fn why_unusable(dir: &Path, failed: Option<&Path>) -> Option<String> {
    let found = nearest(failed.filter(|it| it.starts_with(dir)).unwrap_or(dir));
    let metadata = found.metadata().ok()?;
    let mut needed = AccessFlags::R_OK | AccessFlags::W_OK;
    needed.set(AccessFlags::X_OK, metadata.is_dir());
    let refusal = access(&found, needed).err()?;
    if let Some(why) = why_hidden(dir) {
        return Some(why);
    }
    if statvfs(&found).is_ok_and(|it| it.flags().contains(FsFlags::ST_RDONLY)) {
        let shown = dir.display();
        let systemd = if super::systemd::is_service() {
            format!(
                ". If the unit's ProtectSystem makes it so, create it, and add ReadWritePaths={shown} with `systemctl edit`"
            )
        } else {
            String::new()
        };
        return Some(format!("{shown} is on a file system that is mounted read-only{systemd}"));
    }
    (refusal == Errno::EACCES).then(|| why_denied(dir, &found, metadata.uid()))
}

/// Explains that the permissions of `found` are in the way, and suggests a remedy. Only a directory that holds nothing but the node's files
/// may be given to its user.
fn why_denied(dir: &Path, found: &Path, owner: u32) -> String {
    // SAFETY: the call has no arguments, and cannot fail.
    let user = unsafe { libc::geteuid() };
    let shown = dir.display();
    let is_above = !dir.exists();
    let remedy = if is_above && access(found, AccessFlags::X_OK).is_err() {
        format!("Let user {user} pass through it to {shown}")
    } else if is_above {
        format!("Create the directory (install -d -o {user} {shown})")
    } else if owner == user {
        "Let its owner read and write it (chmod u+rwX)".to_owned()
    } else if is_only_for_data(dir) {
        format!("Give the directory to user {user} (chown -R {user} {shown})")
    } else {
        "Give the node a directory of its own".to_owned()
    };
    let found = found.display();
    if owner == user {
        format!("the mode of {found} shuts out this process. {remedy}")
    } else {
        format!(
            "{found} belongs to user {owner}, and this process runs as user {user}. {remedy}, or run as user {owner}: in a container \
             with --user {owner}"
        )
    }
}

/// Whether the directory holds nothing but a node's data, unlike `/var/lib` for example.
fn is_only_for_data(dir: &Path) -> bool {
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    dir.join("meta.properties").exists() || entries.all(|it| it.file_name() == "lost+found")
}

/// The longest part of `path` that this process can see, without symbolic links. A link is followed even if its target is hidden.
fn nearest(path: &Path) -> PathBuf {
    let mut path = Path::new(".").join(path);
    let mut links = 0;
    loop {
        if let Ok(found) = path.canonicalize() {
            return found;
        }
        let target = path.components().as_path().read_link();
        if !path.pop() {
            return path;
        }
        if let Ok(target) = target
            && links < LINKS_MAX
        {
            path.push(target);
            links += 1;
        }
    }
}

/// Returns the part of systemd's sandbox that covers the path. A system without `/proc/self/mountinfo` has no systemd either.
fn sandbox(path: &Path) -> Option<SystemdSandbox> {
    let mounts = platform::process::kernel_file("/proc/self/mountinfo")?;
    sandbox_in(&mounts, path)
}

fn sandbox_in(mountinfo: &str, path: &Path) -> Option<SystemdSandbox> {
    let mounts = mounts(mountinfo);
    let top = visible(&mounts, path)?;
    if top.source.contains("/systemd-private-") {
        return Some(SystemdSandbox::PrivateTmp);
    }
    top.source.contains("/inaccessible/").then_some(SystemdSandbox::Hidden)
}

/// The mount points of the user's volumes, unless there are none or `path` is in one.
fn missed_volumes(mountinfo: &str, path: &Path) -> Option<String> {
    let mounts = mounts(mountinfo);
    let volumes = mounts.iter().filter(|it| it.may_be_for_data());
    let points: Vec<_> = volumes.map(|it| it.point.to_string_lossy()).collect();
    (!points.is_empty() && !visible(&mounts, path)?.outlives_container()).then(|| points.join(", "))
}

fn mounts(mountinfo: &str) -> Vec<MountEntry<'_>> {
    mountinfo
        .lines()
        .filter_map(|line| match Vec::from_iter(line.split(' '))[..] {
            [id, parent, _, source, point, options, ..] => Some(MountEntry {
                id,
                parent,
                source,
                point: point.replace(r"\040", " ").into(),
                is_writable: options.starts_with("rw"),
                // A folder that is bound from the host's tmpfs stays.
                is_in_memory: source == "/" && line.contains(" - tmpfs "),
            }),
            _ => None,
        })
        .collect()
}

/// Returns the mount in which `path` lies. A mount covers its parent, and also the parent's other mounts below it, which stay in the list.
/// So this descends as the kernel does.
fn visible<'a>(mounts: &'a [MountEntry<'a>], path: &Path) -> Option<&'a MountEntry<'a>> {
    let mut above = Vec::from_iter(mounts.iter().filter(|it| path.starts_with(&it.point)));
    above.sort_by_key(|it| it.point.as_os_str().len());
    let mut top = *above.first()?;
    while let Some(next) = above.iter().find(|it| it.parent == top.id && it.id != top.id) {
        top = next;
    }
    Some(top)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_volume_that_outlives_the_container_keeps_data() {
        let name = "0f".repeat(32);
        let without_volume = format!(
            "2 1 0:40 / / rw\n\
             3 2 0:41 / /proc rw\n\
             4 2 8:1 /docker/volumes/{name}/_data /anonymous rw\n\
             5 2 8:1 /containerd/containers/{name}/volumes/{name} /of-image rw\n\
             6 2 8:1 /kubelet/pods/1/volumes/kubernetes.io~empty-dir/a /empty rw\n\
             7 2 8:1 /kubelet/pods/1/volumes/kubernetes.io~configmap/a /settings ro\n\
             8 2 8:1 /home/a/keys /etc/kafka/secrets rw\n\
             9 2 0:42 / /memory rw - tmpfs tmpfs rw\n"
        );
        let with_volume = format!(r"{without_volume}10 2 8:2 / /my\040disk rw");
        for path in ["/logs", "/anonymous", "/of-image", "/empty/a", "/memory"].map(Path::new) {
            assert_eq!(missed_volumes(&without_volume, path), None);
            assert_eq!(missed_volumes(&with_volume, path).as_deref(), Some("/my disk"));
        }
        assert_eq!(missed_volumes(&with_volume, Path::new("/my disk/a")), None);
    }

    #[test]
    fn the_visible_mount_decides() {
        let mountinfo = "\
            2 1 8:1 / / rw\n\
            3 2 0:30 / /tmp rw\n\
            4 3 8:2 / /tmp/covered rw\n\
            5 3 0:30 /systemd-private-1f-sordini.service-a/tmp /tmp rw\n\
            6 5 8:3 /logs /tmp/bound rw\n\
            7 2 0:25 /systemd/inaccessible/dir /home ro";
        for (path, wanted) in [
            ("/tmp/kafka-logs", Some(SystemdSandbox::PrivateTmp)),
            ("/tmp/covered", Some(SystemdSandbox::PrivateTmp)),
            ("/tmp/bound/a", None),
            ("/tmp2", None),
            ("/home", Some(SystemdSandbox::Hidden)),
        ] {
            assert_eq!(sandbox_in(mountinfo, Path::new(path)), wanted, "{path}");
        }
    }
}
