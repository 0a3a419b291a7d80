//! The znode with the list of brokers, as JSON. It changes only by compare-and-set, so of two nodes that would begin a cluster one fails.
//!
//! The znode is persistent. An ephemeral one would forget that a stopped broker has metadata.

use config::zookeeper::ZooKeeper;
use network::zookeeper::{self, ZnodeVersion, ZooKeeperSession};

use super::brokers::Brokers;

pub(super) struct Store {
    session: ZooKeeperSession,
    chroot: String,
    /// The znode's version at the last read. `None` if the znode did not exist.
    version: Option<ZnodeVersion>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Session(#[from] zookeeper::Error),
    #[error("the znode /sordini is not a list of brokers, or is full")]
    Malformed,
}

impl Store {
    pub(super) async fn connect(zookeeper: &ZooKeeper) -> Result<Self, Error> {
        let mut session = ZooKeeperSession::connect(&zookeeper.servers).await?;
        if let Some((user, password)) = &zookeeper.credentials {
            match session.authenticate(user, password.reveal()).await {
                // Many files have a password that their ZooKeeper does not require. One that does will refuse the next request.
                Err(zookeeper::Error::Refused(_)) => {
                    session = ZooKeeperSession::connect(&zookeeper.servers).await?
                }
                outcome => outcome?,
            }
        }
        if zookeeper.sets_acl {
            session.keep_private();
        }
        Ok(Self { session, chroot: zookeeper.chroot.clone(), version: None })
    }

    pub(super) async fn read(&mut self) -> Result<Brokers, Error> {
        let (json, version) = self.session.read(&self.path()).await?.unzip();
        self.version = version;
        match json {
            // It may be an ancestor of another cluster's chroot.
            Some(json) if !json.is_empty() => Brokers::parse(&json).ok_or(Error::Malformed),
            _ => Ok(Brokers::default()),
        }
    }

    /// Returns false, and writes nothing, if the list has changed since the last read.
    pub(super) async fn write(&mut self, brokers: &Brokers) -> Result<bool, Error> {
        let json = serde_json::to_vec(brokers).map_err(|_| Error::Malformed)?;
        Brokers::parse(&json).ok_or(Error::Malformed)?;
        let path = self.path();
        let written = self.session.compare_and_set(&path, self.version, &json);
        Ok(written.await?)
    }

    /// Whether brokers of Apache Kafka are registered.
    pub(super) async fn has_apache_kafka(&mut self) -> Result<bool, Error> {
        let path = format!("{}/brokers/ids", self.chroot);
        Ok(self.session.has_children(&path).await?)
    }

    /// Whether Apache Kafka's tools have stored users, as `kafka-configs --zookeeper` does for SCRAM.
    pub(super) async fn has_users(&mut self) -> Result<bool, Error> {
        let path = format!("{}/config/users", self.chroot);
        match self.session.has_children(&path).await {
            Err(zookeeper::Error::Refused(_)) => Ok(false),
            found => Ok(found?),
        }
    }

    fn path(&self) -> String {
        format!("{}/sordini", self.chroot)
    }
}
