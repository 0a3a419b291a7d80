//! The features that differ between file systems.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
};

use nix::{
    libc,
    sys::statfs::{self, FsType},
};

/// `nix` lacks it on musl.
const XFS: FsType = FsType(0x5846_5342);

/// The `syncfs` of any other file system may succeed without reaching the disk, as that of FUSE does.
const WITH_SYNCFS: [FsType; 6] = [
    statfs::EXT4_SUPER_MAGIC,
    XFS,
    statfs::BTRFS_SUPER_MAGIC,
    statfs::F2FS_SUPER_MAGIC,
    statfs::OVERLAYFS_SUPER_MAGIC,
    statfs::TMPFS_MAGIC,
];

/// Writes out the file system that has this file. That is only a hint, unless [`has_reliable_sync`].
pub fn sync(file: &File) -> io::Result<()> {
    Ok(nix::unistd::syncfs(file)?)
}

/// Whether [`sync`] makes all files durable, and reports the writes that have failed since `file` was opened.
pub fn has_reliable_sync(file: &File) -> bool {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    syncfs_reports_failed_writes(&release)
        && statfs::fstatfs(file).is_ok_and(|it| WITH_SYNCFS.contains(&it.filesystem_type()))
}

/// Whether the file system gives a growing file blocks beyond its end, and takes them back before it refuses a write.
pub fn preallocates(path: &Path) -> bool {
    statfs::statfs(path).is_ok_and(|it| it.filesystem_type() == XFS)
}

/// A number that is new each time a block device is mounted: the inode of the folder that its file system then gets in sysfs. The id
/// of a mount would also change with each start of a container.
pub fn superblock(device: u64) -> Option<u64> {
    let major = libc::major(device);
    let minor = libc::minor(device);
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    let folder = |kind| fs::metadata(Path::new("/sys/fs").join(kind).join(link.file_name()?)).ok();
    Some(["ext4", "xfs", "f2fs"].into_iter().find_map(folder)?.ino())
}

/// Since Linux 5.8, by syncfs(2). `release` is as `uname -r` prints it; one that says nothing is taken for an old one.
fn syncfs_reports_failed_writes(release: &str) -> bool {
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|number| number.parse::<u32>().unwrap_or(0));
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    (5, 8) <= version
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_newer_kernels_report_failed_writes_for_a_whole_file_system() {
        for release in ["5.8.0", "5.15.0-91-generic", "6.1.0-18-arm64\n", "10.0"] {
            assert!(syncfs_reports_failed_writes(release), "{release}");
        }
        for release in ["5.7.19", "4.19.0-27-amd64", "4.18.0-553.el8.x86_64", "", "?"] {
            assert!(!syncfs_reports_failed_writes(release), "{release}");
        }
    }
}
