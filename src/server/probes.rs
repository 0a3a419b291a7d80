//! The thread that responds to the probes of witnesses.
//!
//! A stalled disk can hold up every worker, if each waits for the lock of the same log. The broker is then busy, not silent, and its
//! witnesses must still hear it. The thread starts with the first probe, so a single node has none. Nodes in one process share it.

use std::{future::pending, io, sync::LazyLock, thread};

use tokio::{
    runtime::{Builder, Handle},
    task::JoinSet,
};

static RUNTIME: LazyLock<io::Result<Handle>> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let thread = thread::Builder::new().name("probes".to_owned());
    thread.spawn(move || runtime.block_on(pending::<()>()))?;
    Ok(handle)
});

/// Runs `connection` on that thread, or on the workers if it cannot be started. Dropping the future ends the connection.
pub(super) async fn serve(connection: impl Future<Output = ()> + Send + 'static) {
    let mut task = JoinSet::new();
    match &*RUNTIME {
        Ok(runtime) => task.spawn_on(connection, runtime),
        Err(_) => task.spawn(connection),
    };
    task.join_next().await;
}
