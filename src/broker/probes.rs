//! The thread that responds to the probes of witnesses.
//!
//! A stalled disk can hold up every worker, if each waits for the lock of the same log. The broker is then busy, not silent, and its
//! witnesses must still hear it. The thread exists while a witness is connected, so a single node has none.

use std::{
    io,
    sync::{Arc, Weak},
    thread,
};

use parking_lot::Mutex;
use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::oneshot,
    task::JoinSet,
};

#[derive(Default)]
pub(crate) struct Probes(Mutex<Weak<ProbeThread>>);

struct ProbeThread {
    runtime: Handle,
    /// Dropping it ends the thread.
    _running: oneshot::Sender<()>,
}

impl Probes {
    /// Runs `connection` on that thread, or on the workers if it cannot be started. Dropping the future ends the connection.
    pub(crate) async fn serve(&self, connection: impl Future<Output = ()> + Send + 'static) {
        let thread = self.thread();
        let mut task = JoinSet::new();
        match &thread {
            Ok(thread) => task.spawn_on(connection, &thread.runtime),
            Err(_) => task.spawn(connection),
        };
        task.join_next().await;
    }

    fn thread(&self) -> io::Result<Arc<ProbeThread>> {
        let mut current = self.0.lock();
        if let Some(thread) = current.upgrade() {
            return Ok(thread);
        }
        // The thread comes first: if it cannot start, a runtime would be dropped within a task, which panics.
        let (hand_over, handed) = oneshot::channel::<Runtime>();
        let (running, ended) = oneshot::channel();
        let run = move || handed.blocking_recv().map(|it| it.block_on(ended));
        let builder = thread::Builder::new().name("probes".to_owned());
        builder.spawn(run)?;
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let thread = Arc::new(ProbeThread { runtime: runtime.handle().clone(), _running: running });
        // The thread waits for it.
        let _ = hand_over.send(runtime);
        *current = Arc::downgrade(&thread);
        Ok(thread)
    }
}
