//! The way to the active controller, as far as this node knows it.

use tokio::sync::watch;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Way {
    /// It is in this process.
    Here,
    /// To `host:port`.
    To(String),
}

/// The way to the active controller, while one is known. Clones are the same.
#[derive(Clone)]
pub struct Active(watch::Receiver<Option<Way>>);

impl Active {
    pub(crate) fn new(ways: watch::Receiver<Option<Way>>) -> Active {
        Active(ways)
    }

    /// Waits until there is one.
    pub async fn way(&self) -> Way {
        let mut active = self.0.clone();
        let known = active.wait_for(Option::is_some).await;
        match known.ok().and_then(|way| way.clone()) {
            Some(way) => way,
            // Nobody looks for one any more: the caller's time ends this.
            None => std::future::pending().await,
        }
    }

    /// Completes when another way leads there.
    pub async fn left(&self, way: &Way) {
        let mut active = self.0.clone();
        let other = active.wait_for(|known| known.as_ref() != Some(way));
        if other.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
