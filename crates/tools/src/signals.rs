//! How SIGINT and SIGTERM end a tool.

use std::{
    io, process,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
};

use tokio::{
    runtime::Builder,
    signal::unix::{SignalKind, signal},
};

const KINDS: [SignalKind; 2] = [SignalKind::interrupt(), SignalKind::terminate()];

/// The tool has called [`leave_to_tool`].
static STOPS_BY_ITSELF: AtomicBool = AtomicBool::new(false);

/// Returns a flag that becomes true at SIGINT or SIGTERM.
pub(crate) fn stop_on_signal() -> Arc<AtomicBool> {
    let stopping = Arc::new(AtomicBool::new(false));
    for kind in KINDS {
        // If no handler can be installed, the signal keeps its default action, which kills the process.
        let Ok(mut signal) = signal(kind) else {
            continue;
        };
        let stopping = Arc::clone(&stopping);
        tokio::spawn(async move {
            signal.recv().await;
            stopping.store(true, Ordering::Relaxed);
            // A second signal exits at once, without waiting for a response.
            signal.recv().await;
            process::exit(130);
        });
    }
    leave_to_tool();
    stopping
}

/// Declares that the tool handles the signals, so that they no longer end process 1 at once.
pub(crate) fn leave_to_tool() {
    STOPS_BY_ITSELF.store(true, Ordering::Relaxed);
}

/// Lets the signals end process 1 of a container, to which the kernel delivers only those that have a handler.
///
/// The handlers run on a thread of their own, because a tool may block its thread.
pub(crate) fn exit_on_signal_as_process_1() -> io::Result<()> {
    if process::id() != 1 {
        return Ok(());
    }
    let runtime = Builder::new_current_thread().enable_io().build()?;
    for kind in KINDS {
        let mut signal = runtime.block_on(async { signal(kind) })?;
        runtime.spawn(async move {
            signal.recv().await;
            if !STOPS_BY_ITSELF.load(Ordering::Relaxed) {
                process::exit(128 + kind.as_raw_value());
            }
        });
    }
    thread::Builder::new().spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(())
}
