//! A directory as a store.
//!
//! The directory must exist, as a bucket must: while it is away, no object counts as missing and none is written in its place.
//! A file is written under its final name. Nothing reads it before the copy is finished, and after a crash it is deleted like
//! any other object, which a temporary file would not be.
//!
//! A part of a key that is too long for a file name, as with a topic name of over 232 characters, becomes nested directories.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    ops::Range,
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use storage::disk::{DIRECTORY_MODE, FILE_MODE};
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::{
    ObjectBody, PartWriter, StoreBackend, StoreFault, StoreFuture,
    progress::{ProgressClock, buffer_time},
    with_hint,
};
use crate::bucket::{
    blocks::BLOCK_SIZE,
    checksum::{Checksum, ObjectDigest},
    settings::ROOT,
    to_usize,
};

/// The most blocking threads. A network file system that hangs keeps its threads, and the broker needs other threads for its logs.
const THREADS_MAX: usize = 64;

/// The number of names that a thread lists at a time.
const PAGE: usize = 1000;

/// The most bytes in a file name, on the usual file systems.
const NAME_MAX: usize = 255;

/// A name above [`NAME_MAX`] is cut after this many bytes, or after the character that they end in.
const NAME_CUT: usize = 200;

/// The suffix of a directory that holds the rest of a name that was cut.
const CONTINUED: &str = "~~";

/// The bytes that one read of a verification takes.
const READ_BACK_SIZE: usize = 1 << 20;

/// Direct I/O needs a buffer whose address is a multiple of the device's block size.
const ALIGNMENT: usize = 4096;

#[derive(Clone)]
pub(super) struct DirectoryStore {
    root: Arc<Path>,
    attempt_timeout: Duration,
    threads: Arc<Semaphore>,
}

struct OpenFile {
    directory: DirectoryStore,
    path: PathBuf,
    file: Arc<File>,
    size: u64,
}

/// A file that is read back. Direct I/O bypasses the page cache, which would only return what was written.
struct ReadBack {
    path: PathBuf,
    file: File,
    buffer: Vec<u8>,
    digest: ObjectDigest,
}

/// A recursive listing. Each directory is kept with the prefix that its keys share.
struct DirectoryWalk {
    prefix: String,
    unread: Vec<(String, PathBuf)>,
    open: Option<(String, fs::ReadDir)>,
}

impl DirectoryStore {
    pub(super) fn new(root: &str, attempt_timeout: Duration) -> DirectoryStore {
        DirectoryStore {
            attempt_timeout,
            root: Path::new(root).into(),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
        }
    }

    /// Runs `work` with the root on a blocking thread.
    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> StoreFuture<'static, T> {
        let DirectoryStore { root, threads, .. } = self.clone();
        Box::pin(async move {
            let thread = threads.acquire_owned().await;
            let done = spawn_blocking(move || {
                let _thread = thread;
                work(&root).map_err(|err| match err.kind() {
                    ErrorKind::NotFound if root.is_dir() => StoreFault::Missing,
                    _ => StoreFault::Other(with_hint(&format!("{}: {err}", root.display()), ROOT)),
                })
            });
            done.await.map_err(|err| StoreFault::Other(err.to_string()))?
        })
    }

    /// Works like [`Self::run`], with extra time for writing `size` bytes, because the kernel does not show the progress of an fsync.
    fn write<T: Send + 'static>(
        &self,
        size: usize,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> StoreFuture<'static, T> {
        let time = buffer_time(size as u64, self.attempt_timeout);
        let written = self.run(work);
        Box::pin(async move {
            ProgressClock::current().allow(time);
            written.await
        })
    }
}

impl StoreBackend for DirectoryStore {
    fn setting(&self) -> &'static str {
        ROOT
    }

    /// Begins a download whose pieces are whole blocks, which the cache keeps as they are.
    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, ObjectBody> {
        let path = path_of(&self.root, key);
        let open = self.run(move |_| {
            let file = File::open(path)?;
            Ok((file.metadata()?.len(), Arc::new(file)))
        });
        let directory = self.clone();
        Box::pin(async move {
            let (object_size, file) = open.await?;
            let Range { start, end } = range.unwrap_or(0..object_size);
            let positions = stream::iter((start..end).step_by(to_usize(BLOCK_SIZE)));
            let body = positions.then(move |position| {
                let file = Arc::clone(&file);
                directory.run(move |_| {
                    let mut piece = vec![0; to_usize(BLOCK_SIZE.min(end - position))];
                    file.read_exact_at(&mut piece, position)?;
                    Ok(Bytes::from(piece))
                })
            });
            let body = body.boxed();
            Ok(ObjectBody { object_size, body })
        })
    }

    fn size<'a>(&'a self, key: &'a str) -> StoreFuture<'a, u64> {
        let path = path_of(&self.root, key);
        // The file is opened, because NFS then contacts its server. It may serve a bare stat from its cache.
        self.run(move |_| Ok(File::open(path)?.metadata()?.len()))
    }

    fn digest<'a>(&'a self, key: &'a str, size: u64) -> StoreFuture<'a, ObjectDigest> {
        let path = path_of(&self.root, key);
        Box::pin(async move {
            let mut file = self.run(move |_| ReadBack::open(path)).await?;
            loop {
                let read;
                (read, file) = self.run(move |_| Ok((file.read()?, file))).await?;
                ProgressClock::current().note();
                if read == 0 || file.digest.size() > size {
                    return Ok(file.digest);
                }
            }
        })
    }

    fn put<'a>(&'a self, key: &'a str, pieces: Vec<Bytes>) -> StoreFuture<'a, ()> {
        let path = path_of(&self.root, key);
        self.write(pieces.iter().map(Bytes::len).sum(), move |root| {
            let mut file = create(root, &path)?;
            pieces.iter().try_for_each(|piece| file.write_all(piece))?;
            sync(root, &path, &file)
        })
    }

    fn multipart<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn PartWriter>> {
        let directory = self.clone();
        let path = path_of(&self.root, key);
        self.run(move |root| {
            Ok(
                Box::new(OpenFile {
                    directory,
                    file: Arc::new(create(root, &path)?),
                    path,
                    size: 0,
                }) as _,
            )
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()> {
        let path = path_of(&self.root, key);
        self.run(move |root| remove(root, &path))
    }

    fn list(&self, directory: &str) -> BoxStream<'static, Result<String, StoreFault>> {
        let this = self.clone();
        let path = path_of(&self.root, directory);
        let pages = stream::try_unfold(None, move |entries: Option<fs::ReadDir>| {
            let path = path.clone();
            this.run(move |root| {
                let mut entries = match entries.map_or_else(|| fs::read_dir(path), Ok) {
                    Err(err) if err.kind() == ErrorKind::NotFound && root.is_dir() => {
                        return Ok(None);
                    }
                    entries => entries?,
                };
                let mut page = Vec::new();
                for entry in entries.by_ref().take(PAGE) {
                    page.push(Ok(entry?.file_name().to_string_lossy().into_owned()));
                }
                Ok((!page.is_empty()).then(|| (stream::iter(page), Some(entries))))
            })
        });
        pages.try_flatten().boxed()
    }

    fn list_all<'a>(&'a self, prefix: &'a str) -> BoxStream<'a, Result<(String, u64), StoreFault>> {
        let first = prefix.rfind('/').map_or("", |end| &prefix[..=end]);
        let walk = DirectoryWalk {
            prefix: prefix.to_owned(),
            unread: vec![(first.to_owned(), path_of(&self.root, first))],
            open: None,
        };
        let pages = stream::try_unfold(walk, |mut walk| {
            self.run(move |root| {
                let page = walk.next_page(root)?;
                Ok(page.map(|page| (stream::iter(page).map(Ok), walk)))
            })
        });
        pages.try_flatten().boxed()
    }
}

impl PartWriter for OpenFile {
    fn put(&mut self, part: Bytes) -> StoreFuture<'static, Option<Checksum>> {
        let file = Arc::clone(&self.file);
        let position = self.size;
        self.size += part.len() as u64;
        self.directory.write(part.len(), move |_| {
            file.write_all_at(&part, position)?;
            // Each part is synced: one fsync of a whole segment could outlast the timeout, and would stall the logs on the same disk.
            file.sync_data().map(|()| None)
        })
    }

    fn complete(&mut self) -> StoreFuture<'_, Option<Checksum>> {
        let path = self.path.clone();
        let file = Arc::clone(&self.file);
        self.directory.run(move |root| sync(root, &path, &file).map(|()| None))
    }

    fn abort(&mut self) -> StoreFuture<'_, ()> {
        let path = self.path.clone();
        self.directory.run(move |root| remove(root, &path))
    }
}

impl ReadBack {
    fn open(path: PathBuf) -> io::Result<ReadBack> {
        // The file is opened in the usual way on a file system that has no direct I/O.
        let file = platform::file::open_direct(&path).or_else(|_| File::open(&path))?;
        Ok(ReadBack {
            path,
            file,
            buffer: vec![0; READ_BACK_SIZE + ALIGNMENT],
            digest: ObjectDigest::new(),
        })
    }

    /// Adds the next piece to the digest, and returns its size.
    fn read(&mut self) -> io::Result<usize> {
        let address = self.buffer.as_ptr().addr();
        let buffer =
            &mut self.buffer[address.next_multiple_of(ALIGNMENT) - address..][..READ_BACK_SIZE];
        let read = match self.file.read_at(buffer, self.digest.size()) {
            // Direct I/O has refused the alignment, as it may at the file's end, so the read goes on without direct I/O.
            Err(err) if err.kind() == ErrorKind::InvalidInput => {
                self.file = File::open(&self.path)?;
                self.file.read_at(buffer, self.digest.size())?
            }
            read => read?,
        };
        self.digest.update(&buffer[..read]);
        Ok(read)
    }
}

impl DirectoryWalk {
    /// Returns the next keys with their sizes, or `None` at the end. A file or a directory that is deleted meanwhile is left out.
    fn next_page(&mut self, root: &Path) -> io::Result<Option<Vec<(String, u64)>>> {
        let is_deleted = |err: &io::Error| err.kind() == ErrorKind::NotFound && root.is_dir();
        let mut page = Vec::new();
        for _ in 0..PAGE {
            let Some((directory, entries)) = &mut self.open else {
                let Some((directory, path)) = self.unread.pop() else {
                    return Ok((!page.is_empty()).then_some(page));
                };
                match fs::read_dir(path) {
                    Err(err) if is_deleted(&err) => {}
                    // This directory of a mount point is skipped, because only root may read it.
                    Err(_) if directory == "lost+found/" => {}
                    entries => self.open = Some((directory, entries?)),
                }
                continue;
            };
            let Some(entry) = entries.next().transpose()? else {
                self.open = None;
                continue;
            };
            let name = entry.file_name().to_string_lossy().into_owned();
            if let Some(head) = name.strip_suffix(CONTINUED).filter(|it| it.len() >= NAME_CUT) {
                self.unread.push((format!("{directory}{head}"), entry.path()));
                continue;
            }
            let key = format!("{directory}{name}");
            if !key.starts_with(&self.prefix) {
                continue;
            }
            match fs::metadata(entry.path()) {
                Err(err) if is_deleted(&err) => {}
                Ok(found) if found.is_dir() => self.unread.push((key + "/", entry.path())),
                found => page.push((key, found?.len())),
            }
        }
        Ok(Some(page))
    }
}

fn path_of(root: &Path, key: &str) -> PathBuf {
    let mut path = root.to_owned();
    for mut name in key.split('/').filter(|name| !name.is_empty()) {
        while name.len() > NAME_MAX
            && let Some((head, rest)) =
                (NAME_CUT..NAME_MAX).find_map(|at| name.split_at_checked(at))
        {
            path.push(format!("{head}{CONTINUED}"));
            name = rest;
        }
        path.push(name);
    }
    path
}

/// Creates the file and its directories, but never the root.
fn create(root: &Path, path: &Path) -> io::Result<File> {
    let attempt = || {
        let parents: Vec<&Path> = parents_below(root, path).collect();
        for parent in parents.into_iter().rev() {
            match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(parent) {
                Err(err) if err.kind() != ErrorKind::AlreadyExists => return Err(err),
                _ => {}
            }
        }
        File::options().write(true).create(true).truncate(true).mode(FILE_MODE).open(path)
    };
    // A deletion may remove an empty directory before the file is created in it, so there is a second attempt.
    attempt().or_else(|_| attempt())
}

/// Makes the file and its name durable. Another upload may have created a directory and not synced it yet, so all are synced.
fn sync(root: &Path, path: &Path, file: &File) -> io::Result<()> {
    file.sync_all()?;
    let mut directories = parents_below(root, path).chain([root]);
    directories.try_for_each(|directory| File::open(directory)?.sync_all())
}

/// Removes the file, and the directories that are empty then.
fn remove(root: &Path, path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    let kept = parents_below(root, path).find(|parent| fs::remove_dir(parent).is_err());
    File::open(kept.unwrap_or(root))?.sync_all()
}

/// Returns the directories between `path` and `root`, the innermost first.
fn parents_below<'a>(root: &'a Path, path: &'a Path) -> impl Iterator<Item = &'a Path> {
    let parents = path.ancestors().skip(1);
    parents.take_while(move |parent| *parent != root)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_recursive_listing_gives_long_keys_as_they_were_written() {
        let root = tempfile::tempdir().unwrap();
        let directory = DirectoryStore::new(root.path().to_str().unwrap(), Duration::from_secs(60));
        let long = format!("p/a{}/0/x", "é".repeat(300));
        let keys = ["p/ab/0/x", &long, "p/b/0/x", "q"];
        for key in keys {
            assert!(directory.put(key, vec!["123".into()]).await.is_ok());
        }
        for prefix in ["", "p", "p/", "p/a", "p/ab/", "r/", &long[..403], &long] {
            let listed = directory.list_all(prefix).try_collect::<Vec<_>>().await;
            let mut listed = listed.ok().unwrap();
            listed.sort();
            let expected = keys.iter().filter(|key| key.starts_with(prefix));
            let expected: Vec<_> = expected.map(|key| (key.to_string(), 3)).collect();
            assert_eq!(listed, expected, "{prefix}");
        }
    }
}
