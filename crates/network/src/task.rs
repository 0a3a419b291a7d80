//! Spawns tokio tasks behind trait objects, to keep the binary small.
//!
//! tokio compiles its whole task machinery up to four times for each type of future or closure. With a separate type at each call, that
//! would be a fifth of the node's code. These functions cost an allocation or two for each task instead.

use std::{any::Any, pin::Pin};

use tokio::task::{JoinError, JoinHandle};

/// Like [`tokio::spawn`], but compiled only once for each type of output.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    let task: Pin<Box<dyn Future<Output = T> + Send>> = Box::pin(task);
    tokio::spawn(task)
}

/// Like [`tokio::task::spawn_blocking`], but compiled only once. The work starts at once, and continues if the future is dropped.
///
/// # Errors
/// If the work panics, or the runtime shuts down before it has started.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> + Send {
    let task = spawn_erased(Box::new(move || Box::new(work())));
    async move { Ok(*task.await?.downcast().expect("`work` returns a `T`")) }
}

type ErasedOutput = Box<dyn Any + Send>;

fn spawn_erased(work: Box<dyn FnOnce() -> ErasedOutput + Send>) -> JoinHandle<ErasedOutput> {
    let Some(simulator) = crate::simulation::installed() else {
        return tokio::task::spawn_blocking(work);
    };
    let time = simulator.blocking_time();
    spawn(async move {
        tokio::time::sleep(time).await;
        work()
    })
}
