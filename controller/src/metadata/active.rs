//! The way to the active controller, as far as this node knows it.

use tokio::sync::watch;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// It is in this process.
    Here,
    /// To `host:port`.
    To(String),
}

/// The way to the active controller, while one is known. Clones are the same.
#[derive(Clone)]
pub struct ActiveController(watch::Receiver<Option<Location>>);

impl ActiveController {
    pub(crate) fn new(locations: watch::Receiver<Option<Location>>) -> ActiveController {
        ActiveController(locations)
    }

    /// Waits until there is one.
    pub async fn location(&self) -> Location {
        let mut active = self.0.clone();
        let known = active.wait_for(Option::is_some).await;
        match known.ok().and_then(|location| location.clone()) {
            Some(location) => location,
            // Nobody looks for one any more: the caller's time ends this.
            None => std::future::pending().await,
        }
    }

    /// Completes when another way leads there.
    pub async fn moved_from(&self, location: &Location) {
        let mut active = self.0.clone();
        let other = active.wait_for(|known| known.as_ref() != Some(location));
        if other.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
