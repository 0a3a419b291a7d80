//! The memory that this process may use.

use std::path::Path;

use nix::sys::resource::{Resource, getrlimit};

/// Sizes the caches, tables and buffers of all crates by the memory limit. Call it before the configuration is loaded.
pub fn follow_limit() {
    if let Some(limit) = limit() {
        protocol::memory::set_limit(limit);
    }
}

/// The least of the machine's memory, the limits of the process's control groups, `RLIMIT_AS` and `RLIMIT_DATA`, in bytes.
pub fn limit() -> Option<usize> {
    let read = |path: &Path| platform::process::kernel_file(path);
    let soft = |resource| getrlimit(resource).ok().map(|(soft, _)| soft);
    let limits = [
        of_machine(&read),
        of_control_groups(&read),
        soft(Resource::RLIMIT_AS),
        soft(Resource::RLIMIT_DATA),
    ];
    // No limit shows as a number near 2^63 or 2^64.
    let least = limits.into_iter().flatten().filter(|it| *it < 1 << 62).min();
    least.map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}

type Read<'a> = &'a dyn Fn(&Path) -> Option<String>;

fn of_machine(read: Read<'_>) -> Option<u64> {
    let text = read(Path::new("/proc/meminfo"))?;
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = total.trim_end_matches("kB").trim().parse().ok()?;
    kib.checked_mul(1024)
}

/// The least limit of the process's groups and of their ancestors, in cgroup v1 and v2.
///
/// A container may see its own group at the root of the mount, and yet the host's path in `/proc/self/cgroup`. That path does not exist
/// then, and the root is read as its last ancestor.
fn of_control_groups(read: Read<'_>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let of_group = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        let (mount, files): (_, &[_]) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            _ if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"])
            }
            _ => return None,
        };
        let groups = Path::new(group.trim_start_matches('/')).ancestors();
        let paths = groups.flat_map(|group| {
            files.iter().map(move |file| Path::new(mount).join(group).join(file))
        });
        // Without a limit, v2 has `max`.
        paths.filter_map(|path| read(&path)?.trim().parse::<u64>().ok()).min()
    };
    groups.lines().filter_map(of_group).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_of(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        of_control_groups(&|path| match path.strip_prefix("/sys/fs/cgroup") {
            Ok(path) => {
                let file = files.iter().find(|(name, _)| Path::new(name) == path);
                file.map(|(_, text)| format!("{text}\n"))
            }
            Err(_) => Some(groups.to_owned()),
        })
    }

    #[test]
    fn the_least_limit_of_a_group_and_its_ancestors_holds() {
        assert_eq!(limit_of("0::/\n", &[("memory.max", "1000")]), Some(1000));
        assert_eq!(limit_of("0::/\n", &[("memory.max", "max")]), None);
        let nested = [
            ("a/b/memory.max", "max"),
            ("a/b/memory.high", "3000"),
            ("a/memory.max", "2000"),
            ("c/memory.max", "1"),
        ];
        assert_eq!(limit_of("0::/a/b\n", &nested), Some(2000));
        assert_eq!(limit_of("0::/a/b\n", &nested[..2]), Some(3000));
    }

    #[test]
    fn version_1_is_read_on_a_host_and_in_a_container() {
        let groups = "5:cpu:/other\n4:memory:/docker/1\n0::/\n";
        let on_host = [
            ("memory/memory.limit_in_bytes", "9223372036854771712"),
            ("memory/docker/1/memory.limit_in_bytes", "1000"),
        ];
        assert_eq!(limit_of(groups, &on_host), Some(1000));
        let inside = [("memory/memory.limit_in_bytes", "1000")];
        assert_eq!(limit_of(groups, &inside), Some(1000));
    }

    #[test]
    fn no_limit_exceeds_the_machine() {
        let text = "MemTotal:       2048 kB\nMemFree: 1 kB\n";
        assert_eq!(of_machine(&|_| Some(text.to_owned())), Some(2 << 20));
        let machine = of_machine(&|path| std::fs::read_to_string(path).ok());
        assert!(limit().expect("Linux tells") as u64 <= machine.expect("Linux tells"));
    }
}
