//! Lets a test run several controllers on one thread, deterministically.
//!
//! On a thread with a [`Simulator`], a [`Wire`](crate::peer::wire::Wire) is a pipe in memory, and every other outgoing connection closes at
//! once. [`spawn_blocking`](crate::task::spawn_blocking) runs its work on that same thread. Reads and writes of sockets are not affected.

use std::{cell::OnceCell, io, pin::Pin, sync::Arc, time::Duration};

use tokio::io::DuplexStream;

pub type Connecting = Pin<Box<dyn Future<Output = io::Result<DuplexStream>> + Send>>;

pub trait Simulator: Send + Sync {
    /// Connects the caller with this `client.id` to `host:port`.
    fn connect(self: Arc<Self>, client_id: &str, address: &str) -> Connecting;

    /// Returns the time that the next blocking work takes.
    fn blocking_time(&self) -> Duration;
}

thread_local! {
    static SIMULATOR: OnceCell<Arc<dyn Simulator>> = const { OnceCell::new() };
}

/// Installs the simulator on this thread. Only the first call takes effect.
pub fn install(simulator: Arc<dyn Simulator>) {
    SIMULATOR.with(|installed| drop(installed.set(simulator)));
}

pub(crate) fn installed() -> Option<Arc<dyn Simulator>> {
    SIMULATOR.with(|installed| installed.get().cloned())
}
