//! A small file system that a test can fill and freeze: a real ext4 on a loop file of its own, or XFS with `FILE_SYSTEM=xfs`.
//!
//! It needs the right to mount. A guard process thaws and unmounts it when its standard input closes, so a killed test leaves
//! nothing frozen or mounted.

use std::{
    env,
    fs::{self, File},
    io::{ErrorKind, Write},
    os::{
        fd::AsRawFd,
        unix::{fs::MetadataExt, process::CommandExt},
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use nix::{
    fcntl::posix_fallocate,
    sys::{
        stat::{major, minor},
        statvfs::statvfs,
    },
    unistd::syncfs,
};
use tempfile::TempDir;

const BLOCK_SIZE: u64 = 4096;
const IMAGE: &str = "image";
const COPY: &str = "copy";

/// The file of another program. It exists from the start, because a full XFS creates no file.
const FOREIGN: &str = "foreign";

/// `$1` is the mount point, and `$2` the loop file. The unmount is lazy, because a killed test's nodes may still have open files.
const GUARD: &str = r#"
read -r _
if mountpoint -q "$1"; then fsfreeze --unfreeze "$1"; umount --lazy "$1"; fi
rm -f "$2"
rmdir "$1" "${1%/*}"
"#;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileSystem {
    Ext4,
    Xfs,
}

pub(crate) struct SmallDisk {
    file_system: FileSystem,
    path: PathBuf,
    guard: Child,
    /// Holds the loop file and the mount point.
    home: TempDir,
}

impl SmallDisk {
    /// A file system on a device of this size, of which its journal and its inodes take a part. `None`, with a printed reason,
    /// if the machine does not allow it.
    pub(crate) fn new(size_bytes: u64) -> Option<Self> {
        match env::var("FILE_SYSTEM").as_deref() {
            Ok("ext4") | Err(_) => Self::with(FileSystem::Ext4, size_bytes),
            Ok("xfs") => Self::with(FileSystem::Xfs, size_bytes),
            Ok(other) => panic!("FILE_SYSTEM is ext4 or xfs, not {other}"),
        }
    }

    pub(crate) fn with(file_system: FileSystem, size_bytes: u64) -> Option<Self> {
        Self::create(file_system, size_bytes).map_err(super::skip).ok()
    }

    fn create(file_system: FileSystem, size_bytes: u64) -> Result<Self, String> {
        if fs::metadata("/proc/self").is_ok_and(|it| it.uid() != 0) {
            return Err("power cuts, full disks and hung disks need root, to mount a file system"
                .to_owned());
        }
        let home = tempfile::tempdir().expect("a directory");
        let (image, path) = (home.path().join(IMAGE), home.path().join("disk"));
        let sized = File::create(&image).and_then(|file| file.set_len(size_bytes));
        sized.expect("a loop file");
        fs::create_dir(&path).expect("a mount point");
        let (mkfs, options): (_, &[_]) = match file_system {
            // No blocks are reserved for root, who runs these tests.
            FileSystem::Ext4 => ("mkfs.ext4", &["-m0", "-b4096", "-i8192"]),
            // The option allows less than 300 MB.
            FileSystem::Xfs => ("mkfs.xfs", &["--unsupported"]),
        };
        run(Command::new(mkfs).arg("-q").args(options).arg(&image))?;
        let guard = Command::new("sh")
            .args(["-c", GUARD, "guard"])
            .args([&path, &image])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // A signal to the test's process group must not reach it.
            .process_group(0)
            .spawn()
            .map_err(|err| format!("sh: {err}"))?;
        let disk = Self { file_system, path, guard, home };
        let without_paths = |why: String| why.replace(&*disk.home.path().to_string_lossy(), "");
        disk.mount().map_err(without_paths)?;
        let foreign = File::create(disk.path.join(FOREIGN));
        foreign.and_then(|it| it.sync_all()).expect("a file");
        Ok(disk)
    }

    /// The mount point. Put a log directory below it: the root has `lost+found`.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn total_bytes(&self) -> u64 {
        let stat = statvfs(&self.path).expect("it is mounted");
        stat.blocks() * stat.fragment_size()
    }

    /// XFS first takes back what it has preallocated, as it does before it refuses a write.
    pub(crate) fn usable_bytes(&self) -> u64 {
        if self.file_system == FileSystem::Xfs {
            run(Command::new("xfs_spaceman").args(["-c", "prealloc -s"]).arg(&self.path))
                .expect("it is mounted");
        }
        let stat = statvfs(&self.path).expect("it is mounted");
        stat.blocks_available() * stat.fragment_size()
    }

    /// Another program takes every free block.
    pub(crate) fn fill(&self) {
        self.fill_until(0);
        // The last blocks, and those that ext4 has held back for delayed allocations.
        let mut file = self.foreign_file();
        for _ in 0..2 {
            let full = loop {
                if let Err(err) = file.write_all(&[1; 4096]) {
                    break err;
                }
            };
            assert_eq!(full.kind(), ErrorKind::StorageFull);
            syncfs(&file).expect("it is written");
        }
    }

    /// Another program takes all but about so many bytes, at once.
    pub(crate) fn fill_until(&self, usable_bytes: u64) {
        let file = self.foreign_file();
        let end = file.metadata().expect("it is open").len();
        let size = self.usable_bytes().saturating_sub(usable_bytes) / BLOCK_SIZE * BLOCK_SIZE;
        // It may get less: a node writes meanwhile, and the file's extents need blocks too. XFS refuses all of a piece that does not fit.
        for start in (0..size).step_by(1 << 20) {
            let piece = (size - start).min(1 << 20);
            let _ = posix_fallocate(&file, (end + start).cast_signed(), piece.cast_signed());
        }
    }

    /// The other program empties its file.
    pub(crate) fn unfill(&self) {
        self.foreign_file().set_len(0).expect("it needs no space");
    }

    /// Every write to the file system blocks, until [`Self::thaw`]. A process that is blocked so cannot even be killed.
    pub(crate) fn freeze(&self) {
        // A freeze of any other file system could hang the machine.
        assert!(self.is_own_mount(), "{:?} is not mounted", self.path);
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.path)).expect("it freezes");
    }

    /// The file system stops at once, without writing what it has in memory. All calls to it fail until [`Self::restore_power`].
    pub(crate) fn cut_power(&self) {
        const FS_IOC_SHUTDOWN: u32 = 0x8004_587d;
        const WITHOUT_FLUSH: u32 = 2;
        // Any other file system is the machine's.
        assert!(self.is_own_mount(), "{:?} is not mounted", self.path);
        let root = File::open(&self.path).expect("it is mounted");
        // SAFETY: the kernel reads one `u32` during the call.
        let result =
            unsafe { nix::libc::ioctl(root.as_raw_fd(), FS_IOC_SHUTDOWN as _, &WITHOUT_FLUSH) };
        assert_eq!(result, 0, "{}", std::io::Error::last_os_error());
    }

    /// Mounts it again. No process may have a file of it open.
    pub(crate) fn restore_power(&self) {
        run(Command::new("umount").arg(&self.path)).expect("it is unused");
        // Another mount namespace may still have the stopped file system. `mount` would then take it again, unless the file is new.
        self.copy_device();
        self.mount_copy();
    }

    /// Writes all that the page cache has to the device.
    pub(crate) fn write_back(&self) {
        self.freeze();
        self.thaw();
    }

    /// Copies the device, as a snapshot of a volume does.
    pub(crate) fn take_snapshot(&self) {
        self.freeze();
        self.copy_device();
        self.thaw();
    }

    /// Mounts the snapshot in the place of the device. No process may have a file of it open.
    pub(crate) fn restore_snapshot(&self) {
        run(Command::new("umount").arg(&self.path)).expect("it is unused");
        self.mount_copy();
    }

    fn copy_device(&self) {
        let files = [IMAGE, COPY].map(|name| self.home.path().join(name));
        run(Command::new("cp").arg("--sparse=always").args(files)).expect("a copy");
    }

    fn mount_copy(&self) {
        let image = self.home.path().join(IMAGE);
        fs::rename(self.home.path().join(COPY), &image).expect("it replaces the loop file");
        self.mount().expect("it mounts");
    }

    fn mount(&self) -> Result<(), String> {
        let options = match self.file_system {
            FileSystem::Ext4 => ["-t", "ext4", "-o", "loop"],
            // Another mount namespace may still have the original of a copy.
            FileSystem::Xfs => ["-t", "xfs", "-o", "loop,nouuid"],
        };
        let image = self.home.path().join(IMAGE);
        run(Command::new("mount").args(options).args([&image, &self.path]))
    }

    /// Does nothing unless the file system is frozen.
    pub(crate) fn thaw(&self) {
        if self.is_own_mount() {
            let _ = run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.path));
        }
    }

    /// Is the path on a loop device whose file is ours?
    fn is_own_mount(&self) -> bool {
        let backing = fs::metadata(&self.path).and_then(|meta| {
            let (major, minor) = (major(meta.dev()), minor(meta.dev()));
            fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/loop/backing_file"))
        });
        match (backing, self.home.path().join(IMAGE).canonicalize()) {
            (Ok(backing), Ok(image)) => Path::new(backing.trim_end()) == image,
            _ => false,
        }
    }

    pub(crate) fn foreign_file(&self) -> File {
        let file = File::options().append(true).open(self.path.join(FOREIGN));
        file.expect("it is mounted")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Closes the guard's standard input first.
        let _ = self.guard.wait();
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let program = command.get_program().display().to_string();
    match command.stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(format!("{program}: {}", String::from_utf8_lossy(&output.stderr).trim())),
        Err(err) => Err(format!("{program}: {err}")),
    }
}
