//! Requests to the store, each with a timeout for its progress and with errors for the operator.

#[cfg(feature = "stores")]
mod cloud;
mod directory;
mod progress;

use std::{fmt, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{TryStreamExt, future::BoxFuture, stream::BoxStream};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, SemaphorePermit},
};

use self::{directory::Directory, progress::Progress};
use super::{
    Error, Settings,
    checksum::{Checksum, Digest},
    in_memory,
    names::Name,
    settings::{Kind, ROOT},
};

/// The memory of a download outside of the cache: the buffers of its connection, and of an idle one.
const TRANSFER_BYTES: u64 = 2 << 20;

/// More downloads at once only take sockets.
const TRANSFERS_MAX: u64 = 256;

pub(super) struct Store {
    backend: Box<dyn Backend>,
    deadline: Deadline,
    transfers: Semaphore,
    /// The progress of all downloads together.
    downloads: Progress,
}

/// A download's memory, in units of [`TRANSFER_BYTES`].
#[derive(Clone, Copy)]
pub(super) enum Transfer {
    Plain = 1,
    /// With a decoder's window.
    Compressed = 2,
}

/// An object that is written in parts. Dropping it before it is complete aborts it.
pub(super) struct Multipart {
    parts: Option<Box<dyn Parts>>,
    name: Arc<Name>,
    deadline: Deadline,
}

#[derive(Clone, Copy)]
struct Deadline {
    timeout: Duration,
    /// The setting that says where the store is.
    setting: &'static str,
}

type Request<'a, T> = BoxFuture<'a, Result<T, Failure>>;

trait Backend: Send + Sync {
    /// The setting that says where the store is.
    fn setting(&self) -> &'static str;
    /// `range` is not empty. `None` is the whole object.
    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> Request<'a, Download>;
    fn size<'a>(&'a self, key: &'a str) -> Request<'a, u64>;
    /// Reads an object that should have `size` bytes, past every cache that can be bypassed. Notes its progress.
    fn digest<'a>(&'a self, key: &'a str, size: u64) -> Request<'a, Digest>;
    fn put<'a>(&'a self, key: &'a str, pieces: Vec<Bytes>) -> Request<'a, ()>;
    fn multipart<'a>(&'a self, key: &'a str) -> Request<'a, Box<dyn Parts>>;
    fn delete<'a>(&'a self, key: &'a str) -> Request<'a, ()>;
    /// The names in a directory, without the directory's.
    fn list(&self, directory: &str) -> BoxStream<'static, Result<String, Failure>>;
    /// The keys that begin with `prefix`, with their objects' sizes.
    fn list_all<'a>(&'a self, prefix: &'a str) -> BoxStream<'a, Result<(String, u64), Failure>>;
}

/// A request returns the checksum that the store has computed for the part or for the object, if it reports one.
trait Parts: Send {
    /// Parts are in the order of these calls, and may be sent side by side.
    fn put(&mut self, part: Bytes) -> Request<'static, Option<Checksum>>;
    fn complete(&mut self) -> Request<'_, Option<Checksum>>;
    fn abort(&mut self) -> Request<'_, ()>;
}

struct Download {
    object_size: u64,
    body: BoxStream<'static, Result<Bytes, Failure>>,
}

enum Failure {
    /// The bucket exists, and the object does not.
    Missing,
    Damaged(String),
    /// The reason, with the setting to look at.
    Other(String),
}

impl Store {
    /// Downloads together take at most `transfer_bytes` outside of the cache.
    pub(super) fn open(settings: &Settings, transfer_bytes: u64) -> Result<Store, Error> {
        let backend: Box<dyn Backend> = match settings.kind {
            Kind::Directory if crate::IS_BUILT => Box::new(Directory::new(
                settings.text(ROOT).unwrap_or_default(),
                settings.attempt_timeout(),
            )),
            #[cfg(feature = "stores")]
            _ => Box::new(cloud::Cloud::open(settings).map_err(Error::Unavailable)?),
            #[cfg(not(feature = "stores"))]
            _ => {
                let why = "this build has no tiered storage: it needs the cargo feature tiered";
                return Err(Error::Unavailable(why.into()));
            }
        };
        let transfers = transfer_bytes / TRANSFER_BYTES;
        let transfers = transfers.clamp(Transfer::Compressed as u64, TRANSFERS_MAX);
        Ok(Store {
            deadline: Deadline { timeout: settings.call_timeout(), setting: backend.setting() },
            backend,
            downloads: Progress::new(),
            transfers: Semaphore::new(in_memory(transfers)),
        })
    }

    pub(super) async fn check(&self, directory: &Name) -> Result<(), Error> {
        let mut names = self.backend.list(directory.key());
        match self.deadline.limit(names.try_next()).await {
            Ok(_) | Err(Failure::Missing) => Ok(()),
            Err(Failure::Damaged(why) | Failure::Other(why)) => {
                Err(Error::Unavailable(format!("the bucket cannot be used: {why}")))
            }
        }
    }

    /// The size of an object. `None` if it is missing.
    pub(super) async fn size(&self, name: &Name) -> Result<Option<u64>, Error> {
        let request = async {
            match self.backend.get(name.key(), None).await {
                Err(Failure::Missing) => Ok(None),
                download => Ok(Some(download?.object_size)),
            }
        };
        self.deadline.other("read", name, request).await
    }

    /// An object of at most `size_max` bytes.
    pub(super) async fn whole(&self, name: &Name, size_max: u64) -> Result<Vec<u8>, Error> {
        let _transfer = self.turn(name, Transfer::Plain).await?;
        let request = async {
            let mut download = self.backend.get(name.key(), None).await?;
            let mut bytes = Vec::new();
            while let Some(piece) = download.body.try_next().await? {
                self.note_download();
                if (bytes.len() + piece.len()) as u64 > size_max {
                    return Err(Failure::Damaged(format!("it has over {size_max} bytes")));
                }
                bytes.extend_from_slice(&piece);
            }
            Ok(bytes)
        };
        self.deadline.read(name, request).await
    }

    /// A range of an object that must have `object_size` bytes. Nothing is allocated before that is known.
    pub(super) async fn range(
        &self,
        name: &Name,
        object_size: u64,
        range: Range<u64>,
    ) -> Result<Vec<u8>, Error> {
        let mut bytes = Vec::new();
        let size = in_memory(range.end - range.start);
        let sink = |piece: Bytes| {
            bytes.reserve_exact(size - bytes.len());
            bytes.extend_from_slice(&piece);
            Ok(())
        };
        self.stream(name, object_size, range, Transfer::Plain, sink).await?;
        Ok(bytes)
    }

    /// Works like [`Self::range`], piece by piece. `sink` never gets more than the range.
    pub(super) async fn stream(
        &self,
        name: &Name,
        object_size: u64,
        range: Range<u64>,
        transfer: Transfer,
        mut sink: impl FnMut(Bytes) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if range.is_empty() {
            return Ok(());
        }
        let mut missing = range.end - range.start;
        let _transfer = self.turn(name, transfer).await?;
        let request = async {
            let mut download = self.backend.get(name.key(), Some(range)).await?;
            if download.object_size != object_size {
                return Err(Failure::Damaged(format!(
                    "it has {} bytes, and its manifest says {object_size}",
                    download.object_size
                )));
            }
            let wrong_size = || Failure::Other("the response is not as long as its range".into());
            while let Some(piece) = download.body.try_next().await? {
                self.note_download();
                let rest = missing.checked_sub(piece.len() as u64);
                missing = rest.ok_or_else(wrong_size)?;
                if let Err(err) = sink(piece) {
                    return Ok(Err(err));
                }
            }
            (missing == 0).then_some(Ok(())).ok_or_else(wrong_size)
        };
        self.deadline.read(name, request).await?
    }

    /// Waits for a download's memory, as long as other downloads make progress.
    async fn turn(&self, name: &Name, transfer: Transfer) -> Result<SemaphorePermit<'_>, Error> {
        let permit = self.transfers.acquire_many(transfer as u32);
        match self.downloads.watch(self.deadline.timeout, permit).await {
            Some(Ok(permit)) => Ok(permit),
            _ => Err(Error::Unavailable(format!(
                "cannot read {name}: {}",
                self.deadline.timed_out()
            ))),
        }
    }

    fn note_download(&self) {
        Progress::current().note();
        self.downloads.note();
    }

    /// Compares an object with what was written. The download's memory counts as the upload's.
    pub(super) async fn read_back(&self, name: &Name, written: &Digest) -> Result<(), Error> {
        let request = async {
            let read = self.backend.digest(name.key(), written.size()).await?;
            check_size(read.size(), written.size())?;
            if read.checksum() == written.checksum() {
                Ok(())
            } else {
                Err(Failure::Damaged("it was read back with other bytes than were written".into()))
            }
        };
        self.deadline.other("verify", name, request).await
    }

    pub(super) async fn confirm_size(&self, name: &Name, size: u64) -> Result<(), Error> {
        let request = async { check_size(self.backend.size(name.key()).await?, size) };
        self.deadline.other("verify", name, request).await
    }

    pub(super) async fn put(&self, name: &Name, pieces: Vec<Bytes>) -> Result<(), Error> {
        let request = self.backend.put(name.key(), pieces);
        self.deadline.other("write", name, request).await
    }

    pub(super) async fn multipart(&self, name: &Name) -> Result<Multipart, Error> {
        let request = self.backend.multipart(name.key());
        Ok(Multipart {
            parts: Some(self.deadline.other("write", name, request).await?),
            name: Arc::new(name.clone()),
            deadline: self.deadline,
        })
    }

    pub(super) async fn delete(&self, name: &Name) -> Result<(), Error> {
        let request = async {
            match self.backend.delete(name.key()).await {
                Err(Failure::Missing) => Ok(()),
                result => result,
            }
        };
        self.deadline.other("delete", name, request).await
    }

    /// Goes on while `visit` returns true. The timeout holds for each page of the listing.
    pub(super) async fn list(
        &self,
        directory: &Name,
        mut visit: impl FnMut(&str) -> bool,
    ) -> Result<(), Error> {
        let mut names = self.backend.list(directory.key());
        let deadline = self.deadline;
        while let Some(name) = deadline.other("list", directory, names.try_next()).await?
            && visit(&name)
        {}
        Ok(())
    }

    /// Visits the key and the size of every object whose key begins with `prefix`, in no order, while `visit` returns true.
    pub(super) async fn list_all(
        &self,
        prefix: &str,
        mut visit: impl FnMut(&str, u64) -> bool,
    ) -> Result<(), Error> {
        let mut objects = self.backend.list_all(prefix);
        // The prefix may be masked.
        while let Some((key, size)) =
            self.deadline.other("list", "the bucket", objects.try_next()).await?
            && visit(&key, size)
        {}
        Ok(())
    }
}

impl Multipart {
    pub(super) fn put(
        &mut self,
        part: Bytes,
    ) -> BoxFuture<'static, Result<Option<Checksum>, Error>> {
        let parts = self.parts.as_mut().expect("only `complete` takes them");
        let request = parts.put(part);
        let name = Arc::clone(&self.name);
        let deadline = self.deadline;
        Box::pin(async move { deadline.other("write", &name, request).await })
    }

    pub(super) async fn complete(mut self) -> Result<Option<Checksum>, Error> {
        let parts = self.parts.as_mut().expect("only `complete` takes them");
        let request = parts.complete();
        let checksum = self.deadline.other("write", &self.name, request).await?;
        self.parts = None;
        Ok(checksum)
    }
}

impl Drop for Multipart {
    fn drop(&mut self) {
        if let (Some(mut parts), Ok(runtime)) = (self.parts.take(), Handle::try_current()) {
            let deadline = self.deadline;
            // If this fails too, only a lifecycle rule of the bucket removes the parts.
            runtime.spawn(async move { deadline.limit(parts.abort()).await.is_ok() });
        }
    }
}

impl Deadline {
    async fn read<T>(
        self,
        name: &Name,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Error> {
        self.limit(request).await.map_err(|failure| match failure {
            Failure::Missing => Error::Damaged(format!("the object {name} is missing")),
            Failure::Damaged(why) => Error::damaged(name, why),
            Failure::Other(why) => Error::Unavailable(format!("cannot read {name}: {why}")),
        })
    }

    async fn other<T>(
        self,
        verb: &str,
        name: impl fmt::Display,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Error> {
        self.limit(request).await.map_err(|failure| {
            let why = match failure {
                Failure::Missing => with_hint("it was not found", self.setting),
                Failure::Damaged(why) | Failure::Other(why) => why,
            };
            Error::Unavailable(format!("cannot {verb} {name}: {why}"))
        })
    }

    async fn limit<T>(
        self,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let result = progress::limit(self.timeout, request).await;
        result.unwrap_or_else(|| Err(Failure::Other(self.timed_out())))
    }

    fn timed_out(self) -> String {
        with_hint(&progress::timed_out(self.timeout), self.setting)
    }
}

fn check_size(found: u64, written: u64) -> Result<(), Failure> {
    if found == written {
        Ok(())
    } else {
        Err(Failure::Damaged(format!("it has {found} bytes, and {written} were written")))
    }
}

fn with_hint(why: &str, setting: &str) -> String {
    format!("{why} (check rsm.config.{setting})")
}
