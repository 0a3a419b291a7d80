//! The cache of downloads, with one bound for all of them.
//!
//! Room is reserved before a download begins, and is free again when the last holder drops the value. A reader holds one block
//! at a time, and none while it waits for room, so readers cannot deadlock.
//!
//! An entry is protected for a while after its last use, or until its reader releases it. Reading ahead takes only room that
//! is free or unprotected. A reader that waits for an entry takes any room, the unprotected first.

use std::{
    any::Any,
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore, watch},
    task::unconstrained,
    time::{Instant, sleep, timeout},
};
use uuid::Uuid;

use super::{BucketSettings, Error, Result};

/// How long an entry is protected. A consumer that pauses for longer may lose what was read ahead for it.
pub(super) const PROTECTION: Duration = Duration::from_secs(10);

/// The bytes of one permit. It also covers the bookkeeping of an entry.
const UNIT: usize = 1024;

/// A cached part of a segment. Each part has one type of value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CachedPart {
    Manifest,
    Offsets,
    Times,
    Aborted,
    Block(u64),
}

/// A segment's id, and one of its parts.
pub(super) type CacheKey = (Uuid, CachedPart);

pub(super) struct DownloadCache {
    room: Arc<Semaphore>,
    units: u32,
    state: Mutex<CacheContents>,
    /// Notified when a download ends, because there is then something new to evict.
    settled: Notify,
    retention: Option<Duration>,
    timeout: Duration,
}

#[derive(Default)]
struct CacheContents {
    entries: BTreeMap<CacheKey, CacheEntry>,
    /// The finished entries in the order of eviction: by the end of their protection, and their number.
    order: BTreeMap<(Instant, u64), CacheKey>,
    entry_count: u64,
    has_sweeper: bool,
}

struct CacheEntry {
    outcome: PendingEntry,
    /// The number distinguishes the entry from a later one with the same key.
    number: u64,
    /// The end of the entry's protection, or `None` during its download.
    protected_until: Option<Instant>,
}

/// A value with its room in the cache.
#[derive(derive_more::Deref)]
pub(super) struct CachedValue<T> {
    #[deref]
    value: T,
    _room: Option<OwnedSemaphorePermit>,
}

type DownloadOutcome = Option<Result<Arc<dyn Any + Send + Sync>>>;

/// The readers' end of an entry.
#[derive(Clone)]
pub(super) struct PendingEntry(watch::Receiver<DownloadOutcome>);

/// The download's end of an entry. Dropping it without a value removes the entry.
pub(super) struct EntryPromise {
    cache: Arc<DownloadCache>,
    key: CacheKey,
    number: u64,
    room: Option<OwnedSemaphorePermit>,
    outcome: watch::Sender<DownloadOutcome>,
}

impl DownloadCache {
    pub(super) fn new(settings: &BucketSettings, capacity_bytes: u64) -> Arc<DownloadCache> {
        let units = u32::try_from(capacity_bytes / UNIT as u64).unwrap_or(u32::MAX);
        Arc::new(DownloadCache {
            room: Arc::new(Semaphore::new(units as usize)),
            units,
            state: Mutex::default(),
            settled: Notify::new(),
            retention: settings.cache_retention(),
            timeout: settings.call_timeout(),
        })
    }

    pub(super) fn capacity_bytes(&self) -> u64 {
        u64::from(self.units) * UNIT as u64
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.capacity_bytes() - (self.room.available_permits() * UNIT) as u64
    }

    /// Returns the entry. If no reader has begun its download, waits for room for `size` bytes, and also returns the promise to fulfil.
    pub(super) async fn demand(
        self: &Arc<Self>,
        key: CacheKey,
        size: usize,
    ) -> Result<(PendingEntry, Option<EntryPromise>)> {
        if let Some(pending) = self.state.lock().touch(key, Instant::now() + PROTECTION) {
            return Ok((pending, None));
        }
        let room = self.reserve(size).await?;
        Ok(self.insert(key, room))
    }

    /// Returns the promise of a new entry, or `None` if the entry exists or there is no room without evicting a protected one.
    pub(super) fn offer(self: &Arc<Self>, key: CacheKey, size: usize) -> Option<EntryPromise> {
        if self.contains(key) {
            return None;
        }
        loop {
            match Arc::clone(&self.room).try_acquire_many_owned(self.units_of(size)) {
                Ok(room) => return self.insert(key, room).1,
                Err(_) if self.state.lock().evict(Some(Instant::now())) => {}
                Err(_) => return None,
            }
        }
    }

    pub(super) fn contains(&self, key: CacheKey) -> bool {
        self.state.lock().entries.contains_key(&key)
    }

    /// Ends the entry's protection, because its reader has consumed it.
    pub(super) fn release(&self, key: CacheKey) {
        self.state.lock().touch(key, Instant::now());
    }

    /// Removes the segment's entries. Downloads in flight still reach the readers that wait for them.
    pub(super) fn forget(&self, segment_id: Uuid) {
        let all = (segment_id, CachedPart::Manifest)..=(segment_id, CachedPart::Block(u64::MAX));
        let mut state = self.state.lock();
        while let Some((&key, _)) = state.entries.range(all.clone()).next() {
            state.remove(key);
        }
    }

    /// Waits for room, which readers get in the order of their calls. The timeout begins again whenever a download ends.
    async fn reserve(&self, size: usize) -> Result<OwnedSemaphorePermit> {
        let acquire = Arc::clone(&self.room).acquire_many_owned(self.units_of(size));
        // Without `unconstrained`, a task that has used up its tokio budget would see a full cache, and evict everything.
        let mut acquire = pin!(unconstrained(acquire));
        let full =
            || Error::Unavailable("the cache is full of downloads that do not finish".into());
        loop {
            let settled = self.settled.notified();
            if let Some(room) = acquire.as_mut().now_or_never() {
                return room.map_err(|_| full());
            }
            if !self.state.lock().evict(None) {
                tokio::select! {
                    room = &mut acquire => return room.map_err(|_| full()),
                    settled = timeout(self.timeout, settled) => settled.map_err(|_| full())?,
                }
            }
        }
    }

    /// Returns the permits for `size` bytes, at most three quarters of all permits, because the value's reader also holds a manifest. A
    /// larger value then exceeds the cache's bound, rather than being unreadable.
    fn units_of(&self, size: usize) -> u32 {
        let units = u32::try_from(size.div_ceil(UNIT) + 1).unwrap_or(u32::MAX);
        units.min(self.units / 4 * 3)
    }

    fn insert(
        self: &Arc<Self>,
        key: CacheKey,
        room: OwnedSemaphorePermit,
    ) -> (PendingEntry, Option<EntryPromise>) {
        let mut state = self.state.lock();
        if let Some(entry) = state.entries.get(&key) {
            return (entry.outcome.clone(), None);
        }
        let (sender, receiver) = watch::channel(None);
        state.entry_count += 1;
        let number = state.entry_count;
        let entry =
            CacheEntry { outcome: PendingEntry(receiver.clone()), number, protected_until: None };
        state.entries.insert(key, entry);
        if let Some(retention) = self.retention.filter(|_| !state.has_sweeper) {
            state.has_sweeper = true;
            tokio::spawn(sweep(Arc::downgrade(self), retention));
        }
        let promise = EntryPromise {
            cache: Arc::clone(self),
            key,
            number,
            room: Some(room),
            outcome: sender,
        };
        (PendingEntry(receiver), Some(promise))
    }
}

/// Gives the memory of unused entries back. Ends when the cache is empty, so that an idle broker has no timer.
async fn sweep(cache: Weak<DownloadCache>, retention: Duration) {
    loop {
        sleep((retention / 4).clamp(Duration::from_millis(100), PROTECTION)).await;
        let Some(cache) = cache.upgrade() else {
            return;
        };
        let mut state = cache.state.lock();
        if let Some(limit) = Instant::now().checked_sub(retention) {
            while state.evict(Some(limit)) {}
        }
        if state.entries.is_empty() {
            state.has_sweeper = false;
            return;
        }
    }
}

impl CacheContents {
    fn touch(&mut self, key: CacheKey, protected_until: Instant) -> Option<PendingEntry> {
        let entry = self.entries.get_mut(&key)?;
        if let Some(until) = &mut entry.protected_until {
            self.order.remove(&(*until, entry.number));
            *until = protected_until;
            self.order.insert((*until, entry.number), key);
        }
        Some(entry.outcome.clone())
    }

    /// Evicts the first entry in `order`, unless it is protected beyond `limit`. Returns whether it has evicted one.
    fn evict(&mut self, limit: Option<Instant>) -> bool {
        match self.order.first_key_value() {
            Some((&(until, _), &key)) if limit.is_none_or(|limit| until <= limit) => {
                self.remove(key);
                true
            }
            _ => false,
        }
    }

    fn remove(&mut self, key: CacheKey) {
        if let Some(entry) = self.entries.remove(&key)
            && let Some(until) = entry.protected_until
        {
            self.order.remove(&(until, entry.number));
        }
    }
}

impl PendingEntry {
    pub(super) async fn wait<T: Send + Sync + 'static>(mut self) -> Result<Arc<CachedValue<T>>> {
        let outcome = self.0.wait_for(Option::is_some).await;
        let outcome = outcome.ok().and_then(|outcome| outcome.clone());
        let value = outcome.transpose()?.and_then(|value| value.downcast().ok());
        value.ok_or_else(|| Error::Unavailable("the download was cancelled".into()))
    }
}

impl EntryPromise {
    /// Corrects the reserved room, once the value's size is known.
    pub(super) async fn resize(&mut self, size: usize) -> Result<()> {
        let units = self.cache.units_of(size) as usize;
        // The old room is dropped before any wait for more.
        self.room = self.room.take().and_then(|mut room| room.split(units));
        if self.room.is_none() {
            self.room = Some(self.cache.reserve(size).await?);
        }
        Ok(())
    }

    /// Delivers the download's result to the waiting readers. An error is not cached.
    pub(super) fn settle<T: Send + Sync + 'static>(mut self, result: Result<T>) {
        let mut state = self.cache.state.lock();
        let entry = state.entries.get_mut(&self.key);
        if let Some(entry) = entry.filter(|entry| entry.number == self.number) {
            if result.is_ok() {
                let until = Instant::now() + PROTECTION;
                entry.protected_until = Some(until);
                state.order.insert((until, self.number), self.key);
            } else {
                state.remove(self.key);
            }
        }
        drop(state);
        let _room = self.room.take();
        let held = result.map(|value| Arc::new(CachedValue { value, _room }) as _);
        self.outcome.send_replace(Some(held));
    }
}

impl Drop for EntryPromise {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        let entry = state.entries.get(&self.key);
        if entry.is_some_and(|it| it.number == self.number && it.protected_until.is_none()) {
            state.remove(self.key);
        }
        drop(state);
        self.cache.settled.notify_waiters();
    }
}
