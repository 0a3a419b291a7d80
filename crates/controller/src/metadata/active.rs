//! The location of the active controller, as far as this node knows it.

use tokio::sync::watch;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControllerLocation {
    /// The active controller runs in this process.
    Here,
    /// The active controller listens at this `host:port`.
    At(String),
}

/// A handle that tracks the location of the active controller. Clones share the tracking.
#[derive(Clone)]
pub struct ControllerLocator(watch::Receiver<Option<ControllerLocation>>);

impl ControllerLocator {
    pub(crate) fn new(locations: watch::Receiver<Option<ControllerLocation>>) -> ControllerLocator {
        ControllerLocator(locations)
    }

    /// Waits until an active controller is known.
    pub async fn location(&self) -> ControllerLocation {
        let mut active = self.0.clone();
        let known = active.wait_for(Option::is_some).await;
        match known.ok().and_then(|location| location.clone()) {
            Some(location) => location,
            // The task that tracks the location has stopped. The caller's timeout ends this wait.
            None => std::future::pending().await,
        }
    }

    /// Completes when the active controller is no longer known to be at `location`.
    pub async fn moved_from(&self, location: &ControllerLocation) {
        let mut active = self.0.clone();
        let other = active.wait_for(|known| known.as_ref() != Some(location));
        if other.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
