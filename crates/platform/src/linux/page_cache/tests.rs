use std::{
    fs,
    io::Read,
    os::unix::fs::FileExt,
    path::Path,
    process::{Command, Stdio},
};

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use tempfile::TempDir;

use super::*;
use crate::linux::skip::skip;

const SIZE: usize = 1 << 20;

/// Keeps the mount until its input ends.
const MOUNT_OVERLAY: &str = "mkdir lower upper work merged
    mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work overlay merged
    echo && cat && chmod -R u+rwx work";

#[test]
fn pages_are_counted_in_the_machines_own_size() {
    for (page_size, count) in [(4096, 256), (16 << 10, 64), (64 << 10, 16)] {
        assert_eq!(page_count(0, SIZE, page_size), count);
        assert_eq!(page_count(page_size - 1, 2, page_size), 2);
    }
    assert!(PAGE_SIZE.is_power_of_two());
}

#[test]
fn a_released_file_is_not_cached_until_it_is_read() {
    if let Some(dir) = on_a_disk() {
        release_and_read(dir.path());
    }
}

#[test]
fn cached_pages_are_found_on_overlayfs() {
    let Some(dir) = on_a_disk() else { return };
    let mut holder = Command::new("unshare")
        .args(["--map-root-user", "--mount", "sh", "-ec", MOUNT_OVERLAY])
        .current_dir(&dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("util-linux");
    match holder.stdout.take().unwrap().read_exact(&mut [0]) {
        Ok(()) => release_and_read(format!("/proc/{}/cwd/merged", holder.id()).as_ref()),
        Err(_) => skip("overlayfs cannot be mounted in a user namespace"),
    }
    holder.wait().unwrap();
}

fn release_and_read(dir: &Path) {
    let path = dir.join("file");
    let mut content = vec![b'x'; SIZE];
    fs::write(&path, &content).unwrap();
    let file = File::options().read(true).write(true).open(path).unwrap();
    if cached_pages(&file, 0, SIZE).is_none() {
        return skip("the kernel has no cachestat");
    }
    assert!(has(&file, 0, SIZE) && has(&file, 5000, 10_000));

    file.sync_all().unwrap();
    release(&file, 0).unwrap();
    assert!(!has(&file, 0, SIZE));
    // A read might read ahead to the end.
    file.write_all_at(&content[..SIZE / 4], 0).unwrap();
    assert!(has(&file, 0, 1) && !has(&file, 0, SIZE));

    file.read_exact_at(&mut content, 0).unwrap();
    assert!(has(&file, 0, SIZE));
}

/// Beside this program, because /tmp is in memory on many machines.
fn on_a_disk() -> Option<TempDir> {
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    if statfs(dir.path()).unwrap().filesystem_type() == TMPFS_MAGIC {
        skip("the build directory is in memory");
        return None;
    }
    Some(dir)
}
