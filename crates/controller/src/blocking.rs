//! Runs file IO on tokio's blocking pool, so that it does not stall the threads that serve requests.

use network::task;

use crate::error::Error;

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match task::spawn_blocking(work).await {
        Ok(done) => done,
        Err(err) => match err.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The task was cancelled: the runtime is shutting down.
            Err(_) => Err(Error::Stopped),
        },
    }
}
