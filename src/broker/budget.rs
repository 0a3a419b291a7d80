//! The memory budget for requests (`queued.max.request.bytes`).
//!
//! A request is charged twice: for its frame before that is read, and for its decoded form before that is built. Each charge is granted
//! whole, so two requests never wait for each other's second half. Small requests are not charged, and never wait.
//!
//! Each charge belongs to a [`ChargeClass`], by its sender and its stage. Each class has a FIFO queue, and a share of the budget that no
//! other class takes. The shares add up to half of the budget, and every class may borrow from the other half. A class that holds nothing
//! admits any charge, so a request that is larger than the budget is served alone in its class.
//!
//! No class needs another one to release memory, so a deadlock needs a cycle of holders, and holders wait in one direction only: a frame
//! for its decoded form, a client's request for those of other nodes, and both for replication.
//!
//! The budget never revokes a grant. A holder that waits checks every [`TICK`] whether its grant [is contended](MemoryGrant::is_contended),
//! and `server::connection::memory` says what it does then.
//!
//! A charge within its class's share takes no lock while no request waits.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use config::Config;
use host::process::memory;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The interval at which a waiting holder of memory checks whether other requests need that memory.
pub(crate) const TICK: Duration = Duration::from_millis(500);

/// A frame of up to this many bytes is not charged.
pub(crate) const FREE_FRAME_MAX: usize = 32 << 10;

/// A decoded request or a response of up to this many bytes is not charged.
pub(crate) const FREE_DECODED_MAX: usize = 256 * ELEMENT_SIZE;

/// The bytes that are charged for each element of a request, such as a partition. They cover its decoding, its handling and its part of the
/// response.
pub(crate) const ELEMENT_SIZE: usize = 1 << 10;

/// A client's charges of more than these many bytes have classes of their own, so that ordinary requests do not queue behind them.
const ORDINARY_FRAME_MAX: usize = 2 << 20;
const ORDINARY_DECODED_MAX: usize = 8192 * ELEMENT_SIZE;

/// The default budget is the process's memory divided by this. The rest is for the broker's state, the page cache, and the requests that
/// exceed the budget.
const DEFAULT_DIVISOR: usize = 4;

/// The largest default budget, in bytes. On a large machine, the page cache makes better use of the rest.
const DEFAULT_MAX: usize = 1 << 30;

/// The share of each [`ChargeClass`], in 32nds of the budget.
const SHARES: [usize; CLASSES] = [4, 4, 1, 1, 1, 1, 1, 3];
const CLASSES: usize = 8;

/// The sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestSender {
    Client,
    /// Another node, on behalf of a client: a forwarded request, or a transaction's markers.
    Node,
    /// A follower, or a node that calls the controller. Such a request waits for no other that is charged.
    Replication,
}

/// The stage of a request that a charge pays for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChargeStage {
    /// The buffer into which the request's bytes are read.
    Frame,
    /// The decoded request, the work of its handler, and its response.
    Decoded,
}

/// A group of charges that have one queue and one share of the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ChargeClass {
    OrdinaryFrames,
    OrdinaryDecoded,
    LargeFrames,
    LargeDecoded,
    NodeFrames,
    NodeDecoded,
    ReplicationFrames,
    ReplicationDecoded,
}

#[derive(Debug)]
pub(crate) struct MemoryBudget {
    size: usize,
    /// The bytes that each class holds.
    held: [AtomicUsize; CLASSES],
    /// One bit for each class whose queue is not empty. It changes only under the lock.
    waiting: AtomicU8,
    queues: Mutex<WaitQueues>,
    /// The number of connections that were closed because they kept memory from other requests.
    pub(crate) evictions: AtomicU64,
}

#[derive(Debug, Default)]
struct WaitQueues {
    waiters: [VecDeque<QueuedCharge>; CLASSES],
    next_id: u64,
    /// The time since which requests have been waiting without a break.
    depleted_since: Option<Instant>,
    /// The total length of the earlier periods in which requests waited.
    depleted_for: Duration,
}

#[derive(Debug)]
struct QueuedCharge {
    id: u64,
    size: usize,
    grant: oneshot::Sender<MemoryGrant>,
}

/// Memory that a request holds. Dropping it releases the memory.
#[derive(Debug)]
pub(crate) struct MemoryGrant {
    budget: Arc<MemoryBudget>,
    class: ChargeClass,
    size: usize,
}

/// A charge that waits in a queue. The future completes with the grant, and dropping it leaves the queue.
#[derive(Debug)]
pub(crate) struct PendingGrant {
    budget: Arc<MemoryBudget>,
    class: ChargeClass,
    id: u64,
    grant: oneshot::Receiver<MemoryGrant>,
}

/// The classes in which a connection holds grants, with one bit for each. It lets a handler see whether its request's memory is contended.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct HeldMemory(u8);

/// The state of the budget, for the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BudgetUsage {
    pub(crate) used: usize,
    pub(crate) available: usize,
    pub(crate) waiting: usize,
    /// The total time during which at least one request has waited, since the start.
    pub(crate) depleted_for: Duration,
}

/// Measures the rate of a transfer during which a client keeps memory from other requests.
///
/// The client must keep a rate at which the whole transfer takes [`Self::TRANSFER_TICKS`], and may fall [`Self::LAG_TICKS_MAX`] behind.
/// Speed earns no credit for a later stall. Ticks are counted in place of time, so that a stall of the broker costs the client only one.
#[derive(Debug, Default)]
pub(crate) struct TransferPace {
    /// The bytes transferred at the last tick.
    done: usize,
    /// The bytes by which the client is behind.
    lag: usize,
}

impl MemoryBudget {
    /// Returns the configured budget, or the default for this process. Reads files of `/proc` and `/sys`.
    pub(crate) fn of(config: &Config) -> Arc<MemoryBudget> {
        let default = || default_size(memory::limit());
        MemoryBudget::new(config.queued_max_request_bytes().unwrap_or_else(default))
    }

    pub(crate) fn new(size: usize) -> Arc<MemoryBudget> {
        Arc::new(MemoryBudget {
            size,
            held: Default::default(),
            waiting: AtomicU8::new(0),
            queues: Mutex::default(),
            evictions: AtomicU64::new(0),
        })
    }

    /// Grants `size` bytes at once, or queues the charge and returns it as the error.
    pub(crate) fn charge(
        self: &Arc<Self>,
        sender: RequestSender,
        stage: ChargeStage,
        size: usize,
    ) -> Result<MemoryGrant, PendingGrant> {
        let class = ChargeClass::of(sender, stage, size);
        let is_first = || self.waiting.load(SeqCst) & class.bit() == 0;
        if is_first() && self.take(class, size, self.share(class)) {
            return Ok(self.grant(class, size));
        }
        let (grant, receiver) = oneshot::channel();
        let mut queues = self.queues.lock();
        if is_first() && self.take(class, size, self.ceiling(class)) {
            return Ok(self.grant(class, size));
        }
        let id = queues.next_id;
        queues.next_id += 1;
        queues.waiters[class as usize].push_back(QueuedCharge { id, size, grant });
        // A release subtracts and then reads this bit. So either it sees the bit and admits, or `admit` here sees its bytes.
        self.waiting.fetch_or(class.bit(), SeqCst);
        self.admit(&mut queues);
        Err(PendingGrant { budget: Arc::clone(self), class, id, grant: receiver })
    }

    /// Whether a request is waiting that memory of these classes could serve.
    pub(crate) fn is_contended(&self, held: HeldMemory) -> bool {
        let waiting = self.waiting.load(SeqCst);
        let borrows = |class: ChargeClass| held.0 & class.bit() != 0 && 0 < self.borrowed(class);
        waiting & held.0 != 0 || waiting != 0 && ChargeClass::ALL.into_iter().any(borrows)
    }

    pub(crate) fn usage(&self) -> BudgetUsage {
        let used = self.held.iter().map(|held| held.load(SeqCst)).sum();
        let queues = self.queues.lock();
        let current = queues.depleted_since.map(|since| since.elapsed());
        BudgetUsage {
            used,
            available: self.size.saturating_sub(used),
            waiting: queues.waiters.iter().map(VecDeque::len).sum(),
            depleted_for: queues.depleted_for + current.unwrap_or_default(),
        }
    }

    /// Grants the charges at the front of each queue, as far as they fit.
    fn admit(self: &Arc<Self>, queues: &mut WaitQueues) {
        let mut waiting = 0;
        for class in ChargeClass::ALL {
            let queue = &mut queues.waiters[class as usize];
            while let Some(next) = queue.front()
                && self.take(class, next.size, self.ceiling(class))
                && let Some(next) = queue.pop_front()
            {
                // This cannot fail, and so drops no grant under the lock: a `PendingGrant` leaves its queue before its receiver is dropped.
                let _ = next.grant.send(self.grant(class, next.size));
            }
            if !queue.is_empty() {
                waiting |= class.bit();
            }
        }
        self.waiting.store(waiting, SeqCst);
        if waiting != 0 {
            queues.depleted_since.get_or_insert_with(Instant::now);
        } else if let Some(since) = queues.depleted_since.take() {
            queues.depleted_for += since.elapsed();
        }
    }

    /// Adds `size` to what the class holds, if the sum is at most `max` or the class holds nothing.
    fn take(&self, class: ChargeClass, size: usize, max: usize) -> bool {
        let add = |held: usize| held.checked_add(size).filter(|sum| *sum <= max || held == 0);
        let held = &self.held[class as usize];
        held.try_update(SeqCst, SeqCst, add).is_ok()
    }

    fn grant(self: &Arc<Self>, class: ChargeClass, size: usize) -> MemoryGrant {
        MemoryGrant { budget: Arc::clone(self), class, size }
    }

    fn share(&self, class: ChargeClass) -> usize {
        self.size / 32 * SHARES[class as usize]
    }

    /// Returns the most bytes that a class may hold now: its share, and the part of the common half that the others have not borrowed.
    fn ceiling(&self, class: ChargeClass) -> usize {
        let others = ChargeClass::ALL.into_iter().filter(|other| *other != class);
        let borrowed = others.map(|other| self.borrowed(other)).sum();
        self.share(class) + (self.size / 2).saturating_sub(borrowed)
    }

    fn borrowed(&self, class: ChargeClass) -> usize {
        let held = self.held[class as usize].load(SeqCst);
        held.saturating_sub(self.share(class))
    }
}

impl MemoryGrant {
    /// Whether a request is waiting that this memory could serve.
    pub(crate) fn is_contended(&self) -> bool {
        self.budget.is_contended(HeldMemory(self.class.bit()))
    }

    /// Whether the holder may keep this memory for its next request. It may while no request needs the memory, and its class borrows at
    /// most a quarter of the budget.
    pub(crate) fn may_be_kept(&self) -> bool {
        !self.is_contended() && self.budget.borrowed(self.class) <= self.budget.size / 4
    }

    /// Whether this is a client's charge of ordinary size.
    pub(crate) fn is_ordinary(&self) -> bool {
        matches!(self.class, ChargeClass::OrdinaryFrames | ChargeClass::OrdinaryDecoded)
    }

    /// Releases all but `size` bytes.
    pub(crate) fn shrink_to(&mut self, size: usize) {
        let released = self.size.saturating_sub(size);
        if released == 0 {
            return;
        }
        self.size = size;
        let budget = &self.budget;
        budget.held[self.class as usize].fetch_sub(released, SeqCst);
        if budget.waiting.load(SeqCst) != 0 {
            budget.admit(&mut budget.queues.lock());
        }
    }
}

impl Drop for MemoryGrant {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl HeldMemory {
    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl<'a> FromIterator<&'a MemoryGrant> for HeldMemory {
    fn from_iter<I: IntoIterator<Item = &'a MemoryGrant>>(grants: I) -> HeldMemory {
        HeldMemory(grants.into_iter().fold(0, |bits, grant| bits | grant.class.bit()))
    }
}

impl Future for PendingGrant {
    type Output = MemoryGrant;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<MemoryGrant> {
        match Pin::new(&mut self.grant).poll(cx) {
            Poll::Ready(Ok(grant)) => Poll::Ready(grant),
            // The sender is dropped unused only when this future is dropped.
            Poll::Ready(Err(_)) | Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for PendingGrant {
    fn drop(&mut self) {
        let mut queues = self.budget.queues.lock();
        let queue = &mut queues.waiters[self.class as usize];
        if let Ok(at) = queue.binary_search_by_key(&self.id, |waiter| waiter.id) {
            queue.remove(at);
            self.budget.admit(&mut queues);
        }
    }
}

impl ChargeClass {
    const ALL: [ChargeClass; CLASSES] = [
        ChargeClass::ReplicationDecoded,
        ChargeClass::ReplicationFrames,
        ChargeClass::NodeDecoded,
        ChargeClass::NodeFrames,
        ChargeClass::OrdinaryDecoded,
        ChargeClass::OrdinaryFrames,
        ChargeClass::LargeDecoded,
        ChargeClass::LargeFrames,
    ];

    fn of(sender: RequestSender, stage: ChargeStage, size: usize) -> ChargeClass {
        match (sender, stage) {
            (RequestSender::Client, ChargeStage::Frame) if size <= ORDINARY_FRAME_MAX => {
                ChargeClass::OrdinaryFrames
            }
            (RequestSender::Client, ChargeStage::Frame) => ChargeClass::LargeFrames,
            (RequestSender::Client, ChargeStage::Decoded) if size <= ORDINARY_DECODED_MAX => {
                ChargeClass::OrdinaryDecoded
            }
            (RequestSender::Client, ChargeStage::Decoded) => ChargeClass::LargeDecoded,
            (RequestSender::Node, ChargeStage::Frame) => ChargeClass::NodeFrames,
            (RequestSender::Node, ChargeStage::Decoded) => ChargeClass::NodeDecoded,
            (RequestSender::Replication, ChargeStage::Frame) => ChargeClass::ReplicationFrames,
            (RequestSender::Replication, ChargeStage::Decoded) => ChargeClass::ReplicationDecoded,
        }
    }

    fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl TransferPace {
    /// The ticks that a whole transfer may take. They are 30 s, the default `request.timeout.ms`, after which a client has given up anyway.
    pub(crate) const TRANSFER_TICKS: usize = 60;
    /// A client that falls further behind than this many ticks is too slow.
    const LAG_TICKS_MAX: usize = 4;

    /// Records a tick at which `done` of `size` bytes are transferred. Returns whether the client is too slow.
    pub(crate) fn is_too_slow(&mut self, done: usize, size: usize, is_contended: bool) -> bool {
        let progress = done.saturating_sub(std::mem::replace(&mut self.done, done));
        let due = size.div_ceil(Self::TRANSFER_TICKS);
        self.lag = if is_contended { (self.lag + due).saturating_sub(progress) } else { 0 };
        Self::LAG_TICKS_MAX * due < self.lag
    }
}

fn default_size(memory: Option<usize>) -> usize {
    memory.map_or(DEFAULT_MAX, |bytes| DEFAULT_MAX.min(bytes / DEFAULT_DIVISOR))
}

#[cfg(test)]
mod tests;
