//! The budget for requests in memory (`queued.max.request.bytes`).
//!
//! A request is charged twice: for its frame before that is read, and for its decoded form before that is built. Each charge is granted
//! whole, so two requests never wait for each other's second half. Small requests are not charged, and never wait.
//!
//! Charges belong to a [`Class`], by their sender and their stage. Each class has a queue, first come first served, and a share of the
//! budget that no other class takes. The shares add up to half of the budget, and every class may borrow from the other half. A class
//! that holds nothing admits any charge, so a request that is larger than the budget is served alone in its class.
//!
//! No class needs another one to release memory, so a deadlock needs a cycle of holders, and holders wait in one direction only: a frame
//! for its decoded form, a client's request for those of other nodes, and both for replication.
//!
//! The budget takes nothing back. A holder that waits looks every [`TICK`] whether its grant [is contended](Grant::is_contended), and
//! `server::connection::memory` says what it does then.
//!
//! A charge within its class's share takes no lock while no request waits.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU8, AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use config::Config;
use tokio::sync::oneshot;

use crate::process::{lock, memory};

/// How often a holder that waits looks whether its memory is needed.
pub(crate) const TICK: Duration = Duration::from_millis(500);

/// A frame up to this size is not charged.
pub(crate) const FREE_FRAME_MAX: usize = 32 << 10;

/// A decoded request or a response up to this size is not charged.
pub(crate) const FREE_DECODED_MAX: usize = 256 * ELEMENT_SIZE;

/// The memory that an element of a request, such as a partition, takes while it is decoded, served and put into the response.
pub(crate) const ELEMENT_SIZE: usize = 1 << 10;

/// A client's charges above these sizes have classes of their own, so that ordinary requests do not queue behind them.
const ORDINARY_FRAME_MAX: usize = 2 << 20;
const ORDINARY_DECODED_MAX: usize = 8192 * ELEMENT_SIZE;

/// The default budget is the process's memory divided by this. The rest is for the broker's state, the page cache, and the requests that
/// exceed the budget.
const DEFAULT_DIVISOR: usize = 4;

/// The largest default budget. On a large machine, the page cache makes better use of the rest.
const DEFAULT_MAX: usize = 1 << 30;

/// The share of each [`Class`], in 32nds of the budget.
const SHARES: [usize; CLASSES] = [4, 4, 1, 1, 1, 1, 1, 3];
const CLASSES: usize = 8;

/// The sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    Client,
    /// Another node, on behalf of a client: a forwarded request, or a transaction's markers.
    Node,
    /// A follower, or a node that calls the controller. Such a request waits for no other that is charged.
    Replication,
}

/// What a charge is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Frame,
    /// The decoded request, the work of its handler, and its response.
    Decoded,
}

/// The charges that have one queue and one share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Class {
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
pub(crate) struct Budget {
    size: usize,
    /// The bytes that each class holds.
    held: [AtomicUsize; CLASSES],
    /// One bit for each class whose queue is not empty. It changes only under the lock.
    waiting: AtomicU8,
    queues: Mutex<Queues>,
    /// The connections that were closed because they kept memory from other requests.
    pub(crate) evictions: AtomicU64,
}

#[derive(Debug, Default)]
struct Queues {
    waiters: [VecDeque<Waiter>; CLASSES],
    next_id: u64,
    /// Since when requests have been waiting without a break.
    depleted_since: Option<Instant>,
    /// For how long they had waited before that.
    depleted_for: Duration,
}

#[derive(Debug)]
struct Waiter {
    id: u64,
    size: usize,
    grant: oneshot::Sender<Grant>,
}

/// Memory that a request holds. Dropping it releases the memory.
#[derive(Debug)]
pub(crate) struct Grant {
    budget: Arc<Budget>,
    class: Class,
    size: usize,
}

/// A place in a queue, which completes with the grant. Dropping it leaves the queue.
#[derive(Debug)]
pub(crate) struct Turn {
    budget: Arc<Budget>,
    class: Class,
    id: u64,
    grant: oneshot::Receiver<Grant>,
}

/// The classes of some grants. It lets a handler see whether its request's memory is contended.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Held(u8);

/// The state of the budget, for the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) used: usize,
    pub(crate) available: usize,
    pub(crate) waiting: usize,
    /// For how long at least one request has waited, since the start.
    pub(crate) depleted_for: Duration,
}

/// Watches a transfer during which a client keeps memory from other requests.
///
/// The client must keep a rate at which the whole transfer takes [`Self::TRANSFER_TICKS`], and may fall [`Self::LAG_TICKS_MAX`] behind.
/// Speed earns no credit for a later stall. Ticks are counted in place of time, so that a stall of the broker costs the client only one.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    /// The bytes transferred at the last tick.
    done: usize,
    /// The bytes by which the client is behind.
    lag: usize,
}

impl Budget {
    /// The configured budget, or the default for this process. Reads files of `/proc` and `/sys`.
    pub(crate) fn of(config: &Config) -> Arc<Budget> {
        let default = || default_size(memory::limit());
        Budget::new(config.queued_max_request_bytes().unwrap_or_else(default))
    }

    pub(crate) fn new(size: usize) -> Arc<Budget> {
        Arc::new(Budget {
            size,
            held: Default::default(),
            waiting: AtomicU8::new(0),
            queues: Mutex::default(),
            evictions: AtomicU64::new(0),
        })
    }

    /// Grants `size` bytes at once, or returns a place in the queue.
    pub(crate) fn charge(
        self: &Arc<Self>,
        sender: Sender,
        stage: Stage,
        size: usize,
    ) -> Result<Grant, Turn> {
        let class = Class::of(sender, stage, size);
        let is_first = || self.waiting.load(SeqCst) & class.bit() == 0;
        if is_first() && self.take(class, size, self.share(class)) {
            return Ok(self.grant(class, size));
        }
        let (grant, receiver) = oneshot::channel();
        let mut queues = lock(&self.queues);
        if is_first() && self.take(class, size, self.ceiling(class)) {
            return Ok(self.grant(class, size));
        }
        let id = queues.next_id;
        queues.next_id += 1;
        queues.waiters[class as usize].push_back(Waiter { id, size, grant });
        // A release subtracts and then reads this bit. So either it sees the bit and admits, or `admit` here sees its bytes.
        self.waiting.fetch_or(class.bit(), SeqCst);
        self.admit(&mut queues);
        Err(Turn { budget: Arc::clone(self), class, id, grant: receiver })
    }

    /// Does a request wait that memory of these classes could serve?
    pub(crate) fn is_contended(&self, held: Held) -> bool {
        let waiting = self.waiting.load(SeqCst);
        let borrows = |class: Class| held.0 & class.bit() != 0 && 0 < self.borrowed(class);
        waiting & held.0 != 0 || waiting != 0 && Class::ALL.into_iter().any(borrows)
    }

    pub(crate) fn usage(&self) -> Usage {
        let used = self.held.iter().map(|held| held.load(SeqCst)).sum();
        let queues = lock(&self.queues);
        let current = queues.depleted_since.map(|since| since.elapsed());
        Usage {
            used,
            available: self.size.saturating_sub(used),
            waiting: queues.waiters.iter().map(VecDeque::len).sum(),
            depleted_for: queues.depleted_for + current.unwrap_or_default(),
        }
    }

    /// Grants the charges at the front of each queue, as far as they fit.
    fn admit(self: &Arc<Self>, queues: &mut Queues) {
        let mut waiting = 0;
        for class in Class::ALL {
            let queue = &mut queues.waiters[class as usize];
            while let Some(next) = queue.front()
                && self.take(class, next.size, self.ceiling(class))
                && let Some(next) = queue.pop_front()
            {
                // This cannot fail, and so drops no grant under the lock: a turn leaves its queue before its receiver is dropped.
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
    fn take(&self, class: Class, size: usize, max: usize) -> bool {
        let add = |held: usize| held.checked_add(size).filter(|sum| *sum <= max || held == 0);
        let held = &self.held[class as usize];
        held.fetch_update(SeqCst, SeqCst, add).is_ok()
    }

    fn grant(self: &Arc<Self>, class: Class, size: usize) -> Grant {
        Grant { budget: Arc::clone(self), class, size }
    }

    fn share(&self, class: Class) -> usize {
        self.size / 32 * SHARES[class as usize]
    }

    /// The most that a class may hold now: its share, and what the others have left of the common half.
    fn ceiling(&self, class: Class) -> usize {
        let others = Class::ALL.into_iter().filter(|other| *other != class);
        let borrowed = others.map(|other| self.borrowed(other)).sum();
        self.share(class) + (self.size / 2).saturating_sub(borrowed)
    }

    fn borrowed(&self, class: Class) -> usize {
        let held = self.held[class as usize].load(SeqCst);
        held.saturating_sub(self.share(class))
    }
}

impl Grant {
    /// Does a request wait that this memory could serve?
    pub(crate) fn is_contended(&self) -> bool {
        self.budget.is_contended(Held(self.class.bit()))
    }

    /// May the holder keep this memory for its next request? Only while no request needs it, and its class borrows little.
    pub(crate) fn may_be_kept(&self) -> bool {
        !self.is_contended() && self.budget.borrowed(self.class) <= self.budget.size / 4
    }

    /// Is this a client's charge that is not large?
    pub(crate) fn is_ordinary(&self) -> bool {
        matches!(self.class, Class::OrdinaryFrames | Class::OrdinaryDecoded)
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
            budget.admit(&mut lock(&budget.queues));
        }
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl Held {
    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }
}

impl<'a> FromIterator<&'a Grant> for Held {
    fn from_iter<I: IntoIterator<Item = &'a Grant>>(grants: I) -> Held {
        Held(grants.into_iter().fold(0, |bits, grant| bits | grant.class.bit()))
    }
}

impl Future for Turn {
    type Output = Grant;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Grant> {
        match Pin::new(&mut self.grant).poll(cx) {
            Poll::Ready(Ok(grant)) => Poll::Ready(grant),
            // The sender is dropped unused only with this turn.
            Poll::Ready(Err(_)) | Poll::Pending => Poll::Pending,
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut queues = lock(&self.budget.queues);
        let queue = &mut queues.waiters[self.class as usize];
        if let Ok(at) = queue.binary_search_by_key(&self.id, |waiter| waiter.id) {
            queue.remove(at);
            self.budget.admit(&mut queues);
        }
    }
}

impl Class {
    const ALL: [Class; CLASSES] = [
        Class::ReplicationDecoded,
        Class::ReplicationFrames,
        Class::NodeDecoded,
        Class::NodeFrames,
        Class::OrdinaryDecoded,
        Class::OrdinaryFrames,
        Class::LargeDecoded,
        Class::LargeFrames,
    ];

    fn of(sender: Sender, stage: Stage, size: usize) -> Class {
        match (sender, stage) {
            (Sender::Client, Stage::Frame) if size <= ORDINARY_FRAME_MAX => Class::OrdinaryFrames,
            (Sender::Client, Stage::Frame) => Class::LargeFrames,
            (Sender::Client, Stage::Decoded) if size <= ORDINARY_DECODED_MAX => {
                Class::OrdinaryDecoded
            }
            (Sender::Client, Stage::Decoded) => Class::LargeDecoded,
            (Sender::Node, Stage::Frame) => Class::NodeFrames,
            (Sender::Node, Stage::Decoded) => Class::NodeDecoded,
            (Sender::Replication, Stage::Frame) => Class::ReplicationFrames,
            (Sender::Replication, Stage::Decoded) => Class::ReplicationDecoded,
        }
    }

    fn bit(self) -> u8 {
        1 << self as u8
    }
}

impl Pace {
    /// 30 s, the default `request.timeout.ms`: a client has given up on a slower request.
    pub(crate) const TRANSFER_TICKS: usize = 60;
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
