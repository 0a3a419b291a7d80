//! The disks of a node, in memory. Their calls take simulated time, and can block or fail.

mod calls;
mod content;

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use nix::errno::Errno;
use simulator::{Process, now, pause, random};

pub(crate) use self::content::Content;
use self::content::{Change, Inode};

pub(crate) const SIZE_BYTES: u64 = 256 << 20;

/// Its base offset and its bytes.
type Segment = (i64, Vec<u8>);

/// All disks of a node. The first one is mounted at `/disk0`.
#[derive(Debug, Clone)]
pub(crate) struct Disks(pub(crate) Vec<Volume>);

#[derive(Debug, Clone)]
pub(crate) struct Volume {
    pub(crate) log_dir: PathBuf,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) content: Content,
    pub(crate) health: Health,
    pub(crate) free_bytes: u64,
    pub(crate) sync_time_max: Duration,
    /// The process freezes in place of the call at which this count ends, so that a fault can strike between any two steps. Writes to
    /// open files do not count, because they would hide the rare calls.
    pub(crate) calls_until_freeze: Option<u32>,
    /// The files of this folder are never in the page cache, and a read of records from them takes this long.
    pub(crate) slow_folder: Option<(&'static str, Duration)>,
    /// Another program takes all space but these bytes, which include the files of this folder.
    pub(crate) tight_folder: Option<(&'static str, u64)>,
    /// The next look into the page cache misses these files.
    evicted: BTreeSet<Inode>,
    mounts: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Health {
    Good,
    /// Every change blocks.
    Hung,
    /// Calls fail with EIO if their path has this text.
    Failed(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Read,
    Write,
    /// A sync, or a change of a name or a size.
    Step,
}

impl Disks {
    pub(crate) fn new(count: usize) -> Self {
        let volume = |index| Volume {
            log_dir: format!("/disk{index}/data").into(),
            state: Arc::new(Mutex::new(State {
                content: Content::empty(),
                health: Health::Good,
                free_bytes: SIZE_BYTES,
                sync_time_max: Duration::from_millis(1),
                calls_until_freeze: None,
                slow_folder: None,
                tight_folder: None,
                evicted: BTreeSet::new(),
                mounts: 0,
            })),
        };
        Self((0..count).map(volume).collect())
    }
}

impl Volume {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Loses all recent writes that were not synced, so that a story does not depend on chance. The node must not run.
    pub(crate) fn remount_without_recent_writes(&self) {
        self.state().content.discard_dirty_pages();
        self.remount();
    }

    /// Loses a random part of what was not synced. The node must not run.
    pub(crate) fn remount(&self) {
        let mut state = self.state();
        state.content.lose_cache();
        state.mounts += 1;
    }

    /// Folders of the log directory, each with its segments in order.
    ///
    /// The complete copies of a swap count too, because a running node may already have renamed the segments that they replace.
    pub(crate) fn segments(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<(String, Vec<Segment>)> {
        let content = &self.state().content;
        let entries = |dir| content.data(dir).entries.iter();
        let segments = |dir| {
            let are_complete = entries(dir).all(|(name, _)| !name.ends_with(".cleaned"));
            let segment = |(name, file): (&String, &Inode)| {
                let name = name.strip_suffix(".swap").filter(|_| are_complete).unwrap_or(name);
                let base_offset = name.strip_suffix(".log")?.parse().ok()?;
                Some((base_offset, content.data(*file).bytes.clone()))
            };
            entries(dir).filter_map(segment).collect()
        };
        let folders = content.find(&self.log_dir).into_iter().flat_map(entries);
        let wanted = folders.filter(|(name, _)| is_wanted(name));
        wanted.map(|(name, dir)| (name.clone(), segments(*dir))).collect()
    }

    /// The files of a folder that have this suffix, in the order of their names.
    pub(crate) fn files(&self, folder: &str, suffix: &str) -> Vec<PathBuf> {
        let (content, dir) = (&self.state().content, self.log_dir.join(folder));
        let names = content.find(&dir).into_iter().flat_map(|it| content.data(it).entries.keys());
        names
            .map(|it| dir.join(it))
            .filter(|it| it.extension().is_some_and(|it| it == suffix))
            .collect()
    }

    pub(crate) fn bytes(&self, path: &Path) -> Option<Vec<u8>> {
        let content = &self.state().content;
        Some(content.data(content.find(path).ok()?).bytes.clone())
    }

    /// The records below this offset are deleted, and were synced before. No gap there is from a power cut.
    pub(crate) fn deleted_and_synced(&self, partition: &str) -> Option<i64> {
        let start_offset = self.checkpointed("log-start-offset-checkpoint", partition);
        start_offset.min(self.checkpointed("recovery-point-offset-checkpoint", partition))
    }

    /// `None` if the volume has no such log.
    pub(crate) fn start_offset(&self, partition: &str) -> Option<i64> {
        let (_, segments) = self.segments(|it| it == partition).pop()?;
        let first = segments.first().map(|(base_offset, _)| *base_offset);
        first.max(self.checkpointed("log-start-offset-checkpoint", partition))
    }

    fn checkpointed(&self, file: &str, partition: &str) -> Option<i64> {
        let checkpoint = self.bytes(&self.log_dir.join(file))?;
        let (topic, index) = partition.rsplit_once('-')?;
        let (text, name) = (String::from_utf8_lossy(&checkpoint), format!("{topic} {index} "));
        text.lines().find_map(|it| it.strip_prefix(&name)?.parse().ok())
    }

    /// Flips a bit on the device, and takes the file out of the page cache.
    pub(crate) fn flip(&self, path: &Path, position: usize, bit: usize) {
        let mut state = self.state();
        let file = state.content.find(path).unwrap();
        let byte = state.content.data(file).bytes[position] ^ 1 << bit;
        state.content.write(file, Change::Write(position, vec![byte]));
        state.content.sync(Some(file), now());
        state.evicted.insert(file);
    }

    /// Cuts a file on the device, or removes it without a size.
    pub(crate) fn cut(&self, path: &Path, size: Option<usize>) {
        let content = &mut self.state().content;
        match size {
            Some(size) => content.write(content.find(path).unwrap(), Change::Resize(size)),
            None => content.link(&[(path, None)]).unwrap(),
        }
        content.sync(None, now());
    }

    /// Replaces the content of a file on the device.
    pub(crate) fn overwrite(&self, path: &Path, bytes: &[u8]) {
        self.cut(path, Some(0));
        let content = &mut self.state().content;
        content.write(content.find(path).unwrap(), Change::Write(0, bytes.to_vec()));
        content.sync(None, now());
    }

    pub(crate) fn folder_size(&self, folder: &str) -> u64 {
        let content = &self.state().content;
        let dir = content.find(&self.log_dir.join(folder));
        let files = dir.into_iter().flat_map(|it| content.data(it).entries.values());
        files.map(|it| content.data(*it).size as u64).sum()
    }

    /// Leaves so much room for a copy of the folder's log, beside the reserve and its margin.
    pub(crate) fn tighten(&self, folder: &'static str, room_bytes: u64) {
        let limit = SIZE_BYTES / 20 + SIZE_BYTES / 100 + self.folder_size(folder) + room_bytes;
        self.state().tight_folder = Some((folder, limit));
    }

    /// The metadata log from this byte on. It is empty on a node that has begun with a snapshot of the metadata.
    pub(crate) fn metadata_from(&self, position: usize) -> Vec<u8> {
        let content = &self.state().content;
        let file =
            content.find(&self.log_dir.join("__cluster_metadata-0/00000000000000000000.log"));
        let bytes = file.into_iter().find_map(|it| content.data(it).bytes.get(position..));
        bytes.unwrap_or_default().to_vec()
    }

    fn enter(&self, call: Call, path: &Path) -> io::Result<MutexGuard<'_, State>> {
        simulator::preempt();
        while call != Call::Read && self.state().health == Health::Hung {
            pause(Duration::from_millis(100));
        }
        let left = self.state().calls_until_freeze;
        if let (Call::Step, Some(left)) = (call, left) {
            self.state().calls_until_freeze = left.checked_sub(1);
            if left == 0 {
                Process::current().freeze();
            }
        }
        let state = self.state();
        match state.health {
            Health::Failed(part) if path.to_string_lossy().contains(part) => Err(Errno::EIO.into()),
            _ => Ok(state),
        }
    }

    /// What is written while it waits does not become durable.
    fn sync(&self, path: &Path, only: Option<Inode>) -> io::Result<()> {
        let (began, time_max) = (now(), self.state().sync_time_max);
        pause(random::within(time_max / 10..time_max));
        self.enter(Call::Step, path)?.content.sync(only, began);
        Ok(())
    }
}
