//! The files of one file system, as the page cache has them and as the device has them.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    mem,
    path::Path,
    sync::Arc,
    time::Duration,
};

use simulator::{now, random};

pub(super) type Inode = usize;

const ROOT: Inode = 0;
const SECTOR: usize = 512;

/// Linux has written back what is older.
const DIRTY_TIME_MAX_MS: u64 = 35_000;

#[derive(Debug, Clone)]
pub(crate) struct Content {
    cached: Vec<Arc<Data>>,
    durable: Vec<Arc<Data>>,
    /// Unsynced, each with its time.
    writes: BTreeMap<Inode, Vec<(Duration, Change)>>,
    /// The same for directories. The changes of one entry reach the device together.
    links: Vec<(Duration, Vec<(Inode, Change)>)>,
}

/// A file or a directory.
#[derive(Debug, Clone, Default)]
pub(super) struct Data {
    pub(super) is_dir: bool,
    pub(super) entries: BTreeMap<String, Inode>,
    /// Zeros follow up to `size`.
    pub(super) bytes: Vec<u8>,
    pub(super) size: usize,
    pub(super) modified_ms: i64,
}

#[derive(Debug, Clone)]
pub(super) enum Change {
    Write(usize, Vec<u8>),
    Resize(usize),
    Link(String, Option<Inode>),
}

impl Content {
    pub(crate) fn empty() -> Self {
        let mut content = Self {
            cached: Vec::new(),
            durable: Vec::new(),
            writes: BTreeMap::new(),
            links: Vec::new(),
        };
        content.allocate(true);
        content
    }

    pub(super) fn data(&self, inode: Inode) -> &Data {
        &self.cached[inode]
    }

    /// The first name of a path is the mount point.
    pub(super) fn find(&self, path: &Path) -> io::Result<Inode> {
        path.iter().skip(2).try_fold(ROOT, |dir, name| {
            let found = self.data(dir).entries.get(&*name.to_string_lossy());
            found.copied().ok_or_else(|| ErrorKind::NotFound.into())
        })
    }

    pub(super) fn allocate(&mut self, is_dir: bool) -> Inode {
        let modified_ms = network::clock::now();
        let data = Arc::new(Data { is_dir, modified_ms, ..Data::default() });
        self.cached.push(Arc::clone(&data));
        self.durable.push(data);
        self.cached.len() - 1
    }

    /// Gives each path an inode, or removes it.
    pub(super) fn link(&mut self, links: &[(&Path, Option<Inode>)]) -> io::Result<()> {
        let mut changes = Vec::new();
        for (path, inode) in links {
            let (dir, name) = path.parent().zip(path.file_name()).expect("a name");
            changes.push((self.find(dir)?, Change::Link(name.display().to_string(), *inode)));
        }
        apply_all(&changes, &mut self.cached);
        self.links.push((now(), changes));
        Ok(())
    }

    pub(super) fn write(&mut self, file: Inode, change: Change) {
        change.apply(&mut self.cached[file]);
        self.writes.entry(file).or_default().push((now(), change));
    }

    /// Makes the changes up to that time durable: those of one file or directory, or all.
    pub(crate) fn sync(&mut self, only: Option<Inode>, until: Duration) {
        let is_meant = |inode: &Inode| only.is_none_or(|it| it == *inode);
        self.writes.retain(|file, writes| {
            if is_meant(file) {
                for (_, change) in writes.extract_if(.., |(at, _)| *at <= until) {
                    change.apply(&mut self.durable[*file]);
                }
            }
            !writes.is_empty()
        });
        let links = self
            .links
            .extract_if(.., |(at, it)| *at <= until && it.iter().any(|(dir, _)| is_meant(dir)));
        links.for_each(|(_, changes)| apply_all(&changes, &mut self.durable));
    }

    /// Discards every write that Linux need not have written back yet. The names of files survive.
    pub(crate) fn discard_dirty_pages(&mut self) {
        self.sync(None, now().saturating_sub(Duration::from_millis(DIRTY_TIME_MAX_MS)));
        self.writes.clear();
        self.sync(None, now());
    }

    /// Empties the page cache. Recent writes survive by sectors and in any order. A file system's journal keeps the order of names.
    pub(crate) fn lose_cache(&mut self) {
        let dirty_time = random::millis(100..DIRTY_TIME_MAX_MS);
        let dirty_time = random::one_of(&[dirty_time, Duration::from_millis(DIRTY_TIME_MAX_MS)]);
        self.sync(None, now().saturating_sub(dirty_time));
        let links = mem::take(&mut self.links);
        for (_, changes) in &links[..random::within(0..links.len() + 1)] {
            apply_all(changes, &mut self.durable);
        }
        for (file, writes) in mem::take(&mut self.writes) {
            let percent = random::one_of(&[0, 0, 50, 95, 100]);
            let sectors = writes.into_iter().flat_map(|(_, it)| it.sectors());
            for change in sectors.filter(|_| random::chance(percent)) {
                change.apply(&mut self.durable[file]);
            }
        }
        self.cached = self.durable.clone();
    }
}

impl Change {
    fn apply(&self, data: &mut Arc<Data>) {
        let data = Arc::make_mut(data);
        data.modified_ms = network::clock::now();
        match self {
            Self::Write(position, bytes) => {
                let end = position + bytes.len();
                let gap = vec![0; end.saturating_sub(data.bytes.len())];
                data.bytes.extend_from_slice(&gap);
                data.bytes[*position..end].copy_from_slice(bytes);
                data.size = data.size.max(end);
            }
            Self::Resize(size) => {
                data.bytes.truncate(*size);
                data.size = *size;
            }
            Self::Link(name, Some(inode)) => _ = data.entries.insert(name.clone(), *inode),
            Self::Link(name, None) => _ = data.entries.remove(name),
        }
    }

    fn sectors(self) -> Vec<Self> {
        let Self::Write(mut position, bytes) = self else {
            return vec![self];
        };
        let (first, rest) = bytes.split_at(bytes.len().min(SECTOR - position % SECTOR));
        let write = |part: &[u8]| {
            position += part.len();
            Self::Write(position - part.len(), part.to_vec())
        };
        [first].into_iter().chain(rest.chunks(SECTOR)).map(write).collect()
    }
}

fn apply_all(changes: &[(Inode, Change)], inodes: &mut [Arc<Data>]) {
    for (inode, change) in changes {
        change.apply(&mut inodes[*inode]);
    }
}
