//! A directory as a store.
//!
//! The directory must exist, as a bucket must: while it is away, no object counts as missing and none is written in its place.
//! A file is written under its final name. Nothing reads it before the copy is finished, and after a crash it is deleted like
//! any other object, which a temporary file would not be.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use tokio::{sync::Semaphore, task::spawn_blocking};

use super::{Backend, Download, Failure, Parts, Request, with_hint};
use crate::bucket::{blocks::BLOCK_SIZE, in_memory, settings::ROOT};

/// A network file system that hangs keeps its threads, and the broker needs the rest for its logs.
const THREADS_MAX: usize = 64;

/// The names that a thread lists at a time.
const PAGE: usize = 1000;

#[derive(Clone)]
pub(super) struct Directory {
    root: Arc<Path>,
    threads: Arc<Semaphore>,
}

struct OpenFile {
    directory: Directory,
    path: PathBuf,
    file: Arc<File>,
    size: u64,
}

/// A recursive listing. Directories are named by the beginning of their keys, which is empty or ends with `/`.
struct Walk {
    prefix: String,
    unread: Vec<String>,
    open: Option<(String, fs::ReadDir)>,
}

impl Directory {
    pub(super) fn new(root: &str) -> Directory {
        Directory {
            root: Path::new(root).into(),
            threads: Arc::new(Semaphore::new(THREADS_MAX)),
        }
    }

    /// Runs `work` with the root on a blocking thread.
    fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Request<'static, T> {
        let Directory { root, threads } = self.clone();
        Box::pin(async move {
            let thread = threads.acquire_owned().await;
            let done = spawn_blocking(move || {
                let _thread = thread;
                work(&root).map_err(|err| match err.kind() {
                    ErrorKind::NotFound if root.is_dir() => Failure::Missing,
                    _ => Failure::Other(with_hint(&format!("{}: {err}", root.display()), ROOT)),
                })
            });
            done.await.map_err(|err| Failure::Other(err.to_string()))?
        })
    }
}

impl Backend for Directory {
    fn setting(&self) -> &'static str {
        ROOT
    }

    /// The body's pieces are blocks, which the cache keeps as they are.
    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Request<'a, Download> {
        let path = self.root.join(key);
        let open = self.run(move |_| {
            let file = File::open(path)?;
            Ok((file.metadata()?.len(), Arc::new(file)))
        });
        let directory = self.clone();
        Box::pin(async move {
            let (object_size, file) = open.await?;
            let Range { start, end } = range.unwrap_or(0..object_size);
            let positions = stream::iter((start..end).step_by(in_memory(BLOCK_SIZE)));
            let body = positions.then(move |position| {
                let file = Arc::clone(&file);
                directory.run(move |_| {
                    let mut piece = vec![0; in_memory(BLOCK_SIZE.min(end - position))];
                    file.read_exact_at(&mut piece, position)?;
                    Ok(Bytes::from(piece))
                })
            });
            let body = body.boxed();
            Ok(Download { object_size, body })
        })
    }

    fn put<'a>(&'a self, key: &'a str, pieces: Vec<Bytes>) -> Request<'a, ()> {
        let path = self.root.join(key);
        self.run(move |root| {
            let mut file = create(root, &path)?;
            pieces.iter().try_for_each(|piece| file.write_all(piece))?;
            sync(root, &path, &file)
        })
    }

    fn multipart<'a>(&'a self, key: &'a str) -> Request<'a, Box<dyn Parts>> {
        let (directory, path) = (self.clone(), self.root.join(key));
        self.run(move |root| {
            Ok(Box::new(OpenFile {
                directory,
                file: Arc::new(create(root, &path)?),
                path,
                size: 0,
            }) as _)
        })
    }

    fn delete<'a>(&'a self, key: &'a str) -> Request<'a, ()> {
        let path = self.root.join(key);
        self.run(move |root| remove(root, &path))
    }

    fn list(&self, directory: &str) -> BoxStream<'static, Result<String, Failure>> {
        let (this, path) = (self.clone(), self.root.join(directory));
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

    fn list_all<'a>(&'a self, prefix: &'a str) -> BoxStream<'a, Result<(String, u64), Failure>> {
        let first = prefix.rfind('/').map_or("", |end| &prefix[..=end]);
        let walk = Walk {
            prefix: prefix.to_owned(),
            unread: vec![first.to_owned()],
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

impl Parts for OpenFile {
    fn put(&mut self, part: Bytes) -> Request<'static, ()> {
        let (file, position) = (Arc::clone(&self.file), self.size);
        self.size += part.len() as u64;
        self.directory.run(move |_| {
            file.write_all_at(&part, position)?;
            // One fsync of a whole segment could outlast the timeout, and would stall the logs on the same disk.
            file.sync_data()
        })
    }

    fn complete(&mut self) -> Request<'_, ()> {
        let (path, file) = (self.path.clone(), Arc::clone(&self.file));
        self.directory.run(move |root| sync(root, &path, &file))
    }

    fn abort(&mut self) -> Request<'_, ()> {
        let path = self.path.clone();
        self.directory.run(move |root| remove(root, &path))
    }
}

impl Walk {
    /// `None` at the end. A file or a directory that is deleted meanwhile is left out.
    fn next_page(&mut self, root: &Path) -> io::Result<Option<Vec<(String, u64)>>> {
        let is_deleted = |err: &io::Error| err.kind() == ErrorKind::NotFound && root.is_dir();
        let mut page = Vec::new();
        for _ in 0..PAGE {
            let Some((directory, entries)) = &mut self.open else {
                let Some(directory) = self.unread.pop() else {
                    return Ok((!page.is_empty()).then_some(page));
                };
                match fs::read_dir(root.join(&directory)) {
                    Err(err) if is_deleted(&err) => {}
                    // A mount point has such a directory, and only root may read it.
                    Err(_) if directory == "lost+found/" => {}
                    entries => self.open = Some((directory, entries?)),
                }
                continue;
            };
            let Some(entry) = entries.next().transpose()? else {
                self.open = None;
                continue;
            };
            let key = format!("{directory}{}", entry.file_name().to_string_lossy());
            if !key.starts_with(&self.prefix) {
                continue;
            }
            match fs::metadata(entry.path()) {
                Err(err) if is_deleted(&err) => {}
                Ok(found) if found.is_dir() => self.unread.push(key + "/"),
                found => page.push((key, found?.len())),
            }
        }
        Ok(Some(page))
    }
}

/// Creates the file and its directories, but never the root.
fn create(root: &Path, path: &Path) -> io::Result<File> {
    let attempt = || {
        let parents: Vec<&Path> = parents_below(root, path).collect();
        for parent in parents.into_iter().rev() {
            match fs::create_dir(parent) {
                Err(err) if err.kind() != ErrorKind::AlreadyExists => return Err(err),
                _ => {}
            }
        }
        File::create(path)
    };
    // A deletion may remove an empty directory between the two steps.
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

/// The innermost first.
fn parents_below<'a>(root: &'a Path, path: &'a Path) -> impl Iterator<Item = &'a Path> {
    let parents = path.ancestors().skip(1);
    parents.take_while(move |parent| *parent != root)
}
