//! Lets a test run several controllers on one thread, deterministically.
//!
//! On a thread with a [`Simulator`], a [`Wire`](crate::peer::wire::Wire) is a pipe in memory, every other connection of a caller
//! ends at once, and
//! [`spawn_blocking`](crate::task::spawn_blocking) works on that thread. Reads and writes of sockets do not look here.

use std::{cell::OnceCell, io, pin::Pin, sync::Arc, time::Duration};

use tokio::io::DuplexStream;

pub type Connecting = Pin<Box<dyn Future<Output = io::Result<DuplexStream>> + Send>>;

pub trait Simulator: Send + Sync {
    /// Connects the caller with this `client.id` to `host:port`.
    fn connect(self: Arc<Self>, client_id: &str, address: &str) -> Connecting;

    /// How long the next blocking work takes.
    fn blocking_time(&self) -> Duration;
}

thread_local! {
    static SIMULATOR: OnceCell<Arc<dyn Simulator>> = const { OnceCell::new() };
}

/// Simulates on this thread from now on. Only the first call counts.
pub fn install(simulator: Arc<dyn Simulator>) {
    SIMULATOR.with(|installed| drop(installed.set(simulator)));
}

pub(crate) fn installed() -> Option<Arc<dyn Simulator>> {
    SIMULATOR.with(|installed| installed.get().cloned())
}
