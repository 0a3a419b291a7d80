//! The location of the active controller, as far as this node knows it.

use tokio::sync::watch;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// The active controller runs in this process.
    Here,
    /// The active controller listens at this `host:port`.
    To(String),
}

/// A handle that tracks the location of the active controller. Clones share the tracking.
#[derive(Clone)]
pub struct ActiveController(watch::Receiver<Option<Location>>);

impl ActiveController {
    pub(crate) fn new(locations: watch::Receiver<Option<Location>>) -> ActiveController {
        ActiveController(locations)
    }

    /// Waits until an active controller is known.
    pub async fn location(&self) -> Location {
        let mut active = self.0.clone();
        let known = active.wait_for(Option::is_some).await;
        match known.ok().and_then(|location| location.clone()) {
            Some(location) => location,
            // The task that tracks the location has stopped. The caller's timeout ends this wait.
            None => std::future::pending().await,
        }
    }

    /// Completes when the active controller is no longer known to be at `location`.
    pub async fn moved_from(&self, location: &Location) {
        let mut active = self.0.clone();
        let other = active.wait_for(|known| known.as_ref() != Some(location));
        if other.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
