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

use self::{directory::DirectoryStore, progress::ProgressClock};
use super::{
    BucketSettings, Error, Result,
    checksum::{Checksum, ObjectDigest},
    names::ObjectName,
    settings::{ROOT, StoreKind},
    to_usize,
};

/// The memory of a download outside of the cache: the buffers of its connection, and of an idle one.
const TRANSFER_BYTES: u64 = 2 << 20;

/// The most concurrent downloads. More of them would only use up sockets.
const TRANSFERS_MAX: u64 = 256;

pub(super) struct StoreClient {
    backend: Box<dyn StoreBackend>,
    deadline: StoreTimeout,
    transfers: Semaphore,
    downloads: ProgressClock,
}

/// A download's memory, in units of [`TRANSFER_BYTES`].
#[derive(Clone, Copy)]
pub(super) enum TransferKind {
    Plain = 1,
    /// A compressed download also needs a decoder's window.
    Compressed = 2,
}

/// An object that is written in parts. Dropping it before it is complete aborts it.
pub(super) struct MultipartObject {
    parts: Option<Box<dyn PartWriter>>,
    name: Arc<ObjectName>,
    deadline: StoreTimeout,
}

#[derive(Clone, Copy)]
struct StoreTimeout {
    timeout: Duration,
    /// The setting that says where the store is.
    setting: &'static str,
}

type StoreFuture<'a, T> = BoxFuture<'a, Result<T, StoreFault>>;

trait StoreBackend: Send + Sync {
    /// Returns the key of the setting that says where the store is.
    fn setting(&self) -> &'static str;
    /// Begins to download `range`, which must not be empty, or with `None` the whole object.
    fn get<'a>(&'a self, key: &'a str, range: Option<Range<u64>>) -> StoreFuture<'a, ObjectBody>;
    fn size<'a>(&'a self, key: &'a str) -> StoreFuture<'a, u64>;
    /// Computes the digest of an object that should have `size` bytes. It reads past every cache that can be bypassed.
    fn digest<'a>(&'a self, key: &'a str, size: u64) -> StoreFuture<'a, ObjectDigest>;
    fn put<'a>(&'a self, key: &'a str, pieces: Vec<Bytes>) -> StoreFuture<'a, ()>;
    fn multipart<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Box<dyn PartWriter>>;
    fn delete<'a>(&'a self, key: &'a str) -> StoreFuture<'a, ()>;
    /// Lists the names in a directory, without the directory's own name.
    fn list(&self, directory: &str) -> BoxStream<'static, Result<String, StoreFault>>;
    /// Lists the keys that begin with `prefix`, with their objects' sizes.
    fn list_all<'a>(&'a self, prefix: &'a str) -> BoxStream<'a, Result<(String, u64), StoreFault>>;
}

/// A backend's upload in parts. Each call returns the checksum that the store has computed for the part or the object, if it reports one.
trait PartWriter: Send {
    /// Sends the next part. Parts keep the order of these calls, and may be sent concurrently.
    fn put(&mut self, part: Bytes) -> StoreFuture<'static, Option<Checksum>>;
    fn complete(&mut self) -> StoreFuture<'_, Option<Checksum>>;
    fn abort(&mut self) -> StoreFuture<'_, ()>;
}

struct ObjectBody {
    object_size: u64,
    body: BoxStream<'static, Result<Bytes, StoreFault>>,
}

enum StoreFault {
    /// The bucket exists, and the object does not.
    Missing,
    Damaged(String),
    /// Any other failure. The text has the reason and the setting to check.
    Other(String),
}

impl StoreClient {
    /// Opens the store. Its downloads together take at most `transfer_bytes` outside of the cache.
    pub(super) fn open(settings: &BucketSettings, transfer_bytes: u64) -> Result<StoreClient> {
        let backend: Box<dyn StoreBackend> = match settings.kind {
            StoreKind::Directory if crate::IS_BUILT => Box::new(DirectoryStore::new(
                settings.text(ROOT).unwrap_or_default(),
                settings.attempt_timeout(),
            )),
            #[cfg(feature = "stores")]
            _ => Box::new(cloud::CloudStore::open(settings).map_err(Error::Unavailable)?),
            #[cfg(not(feature = "stores"))]
            _ => {
                let why = "this build has no tiered storage: it needs the cargo feature tiered";
                return Err(Error::Unavailable(why.into()));
            }
        };
        let transfers = transfer_bytes / TRANSFER_BYTES;
        let transfers = transfers.clamp(TransferKind::Compressed as u64, TRANSFERS_MAX);
        Ok(StoreClient {
            deadline: StoreTimeout { timeout: settings.call_timeout(), setting: backend.setting() },
            backend,
            downloads: ProgressClock::new(),
            transfers: Semaphore::new(to_usize(transfers)),
        })
    }

    pub(super) async fn check(&self, directory: &ObjectName) -> Result<()> {
        let mut names = self.backend.list(directory.key());
        match self.deadline.limit(names.try_next()).await {
            Ok(_) | Err(StoreFault::Missing) => Ok(()),
            Err(StoreFault::Damaged(why) | StoreFault::Other(why)) => {
                Err(Error::Unavailable(format!("the bucket cannot be used: {why}")))
            }
        }
    }

    /// Returns the size of an object, or `None` if it is missing.
    pub(super) async fn size(&self, name: &ObjectName) -> Result<Option<u64>> {
        let request = async {
            match self.backend.get(name.key(), None).await {
                Err(StoreFault::Missing) => Ok(None),
                download => Ok(Some(download?.object_size)),
            }
        };
        self.deadline.other("read", name, request).await
    }

    /// Downloads a whole object. Fails if it has more than `size_max` bytes.
    pub(super) async fn whole(&self, name: &ObjectName, size_max: u64) -> Result<Vec<u8>> {
        let _transfer = self.turn(name, TransferKind::Plain).await?;
        let request = async {
            let mut download = self.backend.get(name.key(), None).await?;
            let mut bytes = Vec::new();
            while let Some(piece) = download.body.try_next().await? {
                self.note_download();
                if (bytes.len() + piece.len()) as u64 > size_max {
                    return Err(StoreFault::Damaged(format!("it has over {size_max} bytes")));
                }
                bytes.extend_from_slice(&piece);
            }
            Ok(bytes)
        };
        self.deadline.read(name, request).await
    }

    /// Downloads a range of an object that must have `object_size` bytes. Nothing is allocated before that size is confirmed.
    pub(super) async fn range(
        &self,
        name: &ObjectName,
        object_size: u64,
        range: Range<u64>,
    ) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let size = to_usize(range.end - range.start);
        let sink = |piece: Bytes| {
            bytes.reserve_exact(size - bytes.len());
            bytes.extend_from_slice(&piece);
            Ok(())
        };
        self.stream(name, object_size, range, TransferKind::Plain, sink).await?;
        Ok(bytes)
    }

    /// Works like [`Self::range`], piece by piece. `sink` never gets more than the range.
    pub(super) async fn stream(
        &self,
        name: &ObjectName,
        object_size: u64,
        range: Range<u64>,
        transfer: TransferKind,
        mut sink: impl FnMut(Bytes) -> Result<()>,
    ) -> Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        let mut missing = range.end - range.start;
        let _transfer = self.turn(name, transfer).await?;
        let request = async {
            let mut download = self.backend.get(name.key(), Some(range)).await?;
            if download.object_size != object_size {
                return Err(StoreFault::Damaged(format!(
                    "it has {} bytes, and its manifest says {object_size}",
                    download.object_size
                )));
            }
            let wrong_size =
                || StoreFault::Other("the response is not as long as its range".into());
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
    async fn turn(&self, name: &ObjectName, transfer: TransferKind) -> Result<SemaphorePermit<'_>> {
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
        ProgressClock::current().note();
        self.downloads.note();
    }

    /// Compares an object with what was written. The download's memory counts as the upload's.
    pub(super) async fn read_back(&self, name: &ObjectName, written: &ObjectDigest) -> Result<()> {
        let request = async {
            let read = self.backend.digest(name.key(), written.size()).await?;
            check_size(read.size(), written.size())?;
            if read.checksum() == written.checksum() {
                Ok(())
            } else {
                Err(StoreFault::Damaged(
                    "it was read back with other bytes than were written".into(),
                ))
            }
        };
        self.deadline.other("verify", name, request).await
    }

    pub(super) async fn confirm_size(&self, name: &ObjectName, size: u64) -> Result<()> {
        let request = async { check_size(self.backend.size(name.key()).await?, size) };
        self.deadline.other("verify", name, request).await
    }

    pub(super) async fn put(&self, name: &ObjectName, pieces: Vec<Bytes>) -> Result<()> {
        let request = self.backend.put(name.key(), pieces);
        self.deadline.other("write", name, request).await
    }

    pub(super) async fn multipart(&self, name: &ObjectName) -> Result<MultipartObject> {
        let request = self.backend.multipart(name.key());
        Ok(MultipartObject {
            parts: Some(self.deadline.other("write", name, request).await?),
            name: Arc::new(name.clone()),
            deadline: self.deadline,
        })
    }

    pub(super) async fn delete(&self, name: &ObjectName) -> Result<()> {
        let request = async {
            match self.backend.delete(name.key()).await {
                Err(StoreFault::Missing) => Ok(()),
                result => result,
            }
        };
        self.deadline.other("delete", name, request).await
    }

    /// Visits the names in a directory while `visit` returns true. The timeout applies to each page of the listing.
    pub(super) async fn list(
        &self,
        directory: &ObjectName,
        mut visit: impl FnMut(&str) -> bool,
    ) -> Result<()> {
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
    ) -> Result<()> {
        let mut objects = self.backend.list_all(prefix);
        // An error names the bucket and not the prefix, because the prefix is a setting whose value the node may have to hide.
        while let Some((key, size)) =
            self.deadline.other("list", "the bucket", objects.try_next()).await?
            && visit(&key, size)
        {}
        Ok(())
    }
}

impl MultipartObject {
    pub(super) fn put(&mut self, part: Bytes) -> BoxFuture<'static, Result<Option<Checksum>>> {
        let parts = self.parts.as_mut().expect("only `complete` takes them");
        let request = parts.put(part);
        let name = Arc::clone(&self.name);
        let deadline = self.deadline;
        Box::pin(async move { deadline.other("write", &name, request).await })
    }

    pub(super) async fn complete(mut self) -> Result<Option<Checksum>> {
        let parts = self.parts.as_mut().expect("only `complete` takes them");
        let request = parts.complete();
        let checksum = self.deadline.other("write", &self.name, request).await?;
        self.parts = None;
        Ok(checksum)
    }
}

impl Drop for MultipartObject {
    fn drop(&mut self) {
        if let (Some(mut parts), Ok(runtime)) = (self.parts.take(), Handle::try_current()) {
            let deadline = self.deadline;
            // If the abort fails, only a lifecycle rule of the bucket removes the parts.
            runtime.spawn(async move { deadline.limit(parts.abort()).await.is_ok() });
        }
    }
}

impl StoreTimeout {
    async fn read<T>(
        self,
        name: &ObjectName,
        request: impl Future<Output = Result<T, StoreFault>>,
    ) -> Result<T> {
        self.limit(request).await.map_err(|failure| match failure {
            StoreFault::Missing => Error::Damaged(format!("the object {name} is missing")),
            StoreFault::Damaged(why) => Error::damaged(name, why),
            StoreFault::Other(why) => Error::Unavailable(format!("cannot read {name}: {why}")),
        })
    }

    async fn other<T>(
        self,
        verb: &str,
        name: impl fmt::Display,
        request: impl Future<Output = Result<T, StoreFault>>,
    ) -> Result<T> {
        self.limit(request).await.map_err(|failure| {
            let why = match failure {
                StoreFault::Missing => with_hint("it was not found", self.setting),
                StoreFault::Damaged(why) | StoreFault::Other(why) => why,
            };
            Error::Unavailable(format!("cannot {verb} {name}: {why}"))
        })
    }

    async fn limit<T>(
        self,
        request: impl Future<Output = Result<T, StoreFault>>,
    ) -> Result<T, StoreFault> {
        let result = progress::limit(self.timeout, request).await;
        result.unwrap_or_else(|| Err(StoreFault::Other(self.timed_out())))
    }

    fn timed_out(self) -> String {
        with_hint(&progress::timed_out(self.timeout), self.setting)
    }
}

fn check_size(found: u64, written: u64) -> Result<(), StoreFault> {
    if found == written {
        Ok(())
    } else {
        Err(StoreFault::Damaged(format!("it has {found} bytes, and {written} were written")))
    }
}

fn with_hint(why: &str, setting: &str) -> String {
    format!("{why} (check rsm.config.{setting})")
}
