//! Resources of the process rather than of one node: its log, its file descriptors, its memory and its threads.
//!
//! Only `main.rs` sets these up. A program that embeds a broker keeps its own.

pub mod descriptors;
pub(crate) mod log_throttle;
pub mod logging;
pub mod memory;
pub(crate) mod peak;
pub mod resident;
pub mod workers;
pub(crate) mod yield_budget;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex whose data is valid after every statement. A panic ends one connection, and must not spread by poisoning.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
