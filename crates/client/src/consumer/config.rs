//! The consumer's properties (pure), with the defaults of Kafka's Java consumer.

use std::time::Duration;

use crate::{ClientSettings, EARLIEST, Error, LATEST, property::ClientProperty};

#[derive(Debug, Clone)]
pub struct ConsumerConfig {
    /// `group.id`. A consumer without a group reads all partitions and commits nothing.
    pub group: Option<String>,
    /// The start of a partition that has no committed offset: [`EARLIEST`], [`LATEST`] or an offset.
    pub start: i64,
    /// Whether the consumer lets the cluster create a missing topic, if `auto.create.topics.enable` allows that.
    pub creates_topic: bool,
    pub(super) is_read_committed: bool,
    pub(super) checks_crcs: bool,
    pub(super) fetch_min_bytes: i32,
    pub(super) fetch_max_bytes: i32,
    pub(super) partition_max_bytes: i32,
    /// `fetch.max.wait.ms`
    pub fetch_max_wait: Duration,
    pub(super) commits: bool,
    pub(super) commit_interval: Duration,
    pub(super) session_timeout: Duration,
    pub(super) heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: how long a rebalance waits for this member.
    pub(super) rebalance_timeout: Duration,
    /// How often the consumer looks for new topics and partitions. The Java consumer's default is five minutes.
    pub(super) metadata_max_age: Duration,
}

impl ConsumerConfig {
    /// Reads properties, of which later ones win. Those that are not the consumer's own go to `settings`.
    ///
    /// # Errors
    /// [`Error::Setting`] for a value that is invalid or not supported.
    pub fn read(
        properties: &[(String, String)],
        settings: &mut ClientSettings,
    ) -> Result<Self, Error> {
        let mut config = Self {
            group: None,
            start: LATEST,
            creates_topic: true,
            is_read_committed: false,
            checks_crcs: true,
            fetch_min_bytes: 1,
            fetch_max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            fetch_max_wait: Duration::from_millis(500),
            commits: true,
            commit_interval: Duration::from_secs(5),
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            rebalance_timeout: Duration::from_secs(300),
            metadata_max_age: Duration::from_secs(30),
        };
        for (key, value) in properties {
            config.set(ClientProperty { key, value }, settings)?;
        }
        Ok(config)
    }

    fn set(
        &mut self,
        property: ClientProperty<'_>,
        settings: &mut ClientSettings,
    ) -> Result<(), Error> {
        let size = || property.int(0..=i32::MAX);
        match property.key {
            "group.id" => self.group = Some(property.value.to_owned()),
            "group.protocol" => {
                if property.one_of(&[("classic", false), ("consumer", true)])? {
                    return Err(Error::Setting(
                        "group.protocol=consumer is not supported: this tool joins groups with the classic protocol"
                            .to_owned(),
                    ));
                }
            }
            "auto.offset.reset" => {
                let start = property.one_of(&[("earliest", EARLIEST), ("latest", LATEST)]);
                self.start =
                    start.map_err(|_| property.invalid("earliest or latest is expected"))?;
            }
            "isolation.level" => {
                let levels = [("read_committed", true), ("read_uncommitted", false)];
                self.is_read_committed = property.one_of(&levels)?;
            }
            "check.crcs" => self.checks_crcs = property.boolean()?,
            "fetch.min.bytes" => self.fetch_min_bytes = size()?,
            "fetch.max.bytes" => self.fetch_max_bytes = size()?,
            "max.partition.fetch.bytes" => self.partition_max_bytes = size()?,
            "fetch.max.wait.ms" => self.fetch_max_wait = property.duration()?,
            "enable.auto.commit" => self.commits = property.boolean()?,
            "auto.commit.interval.ms" => self.commit_interval = property.duration()?,
            "session.timeout.ms" => self.session_timeout = property.duration()?,
            "heartbeat.interval.ms" => self.heartbeat_interval = property.duration()?,
            "max.poll.interval.ms" => self.rebalance_timeout = property.duration()?,
            "metadata.max.age.ms" => self.metadata_max_age = property.duration()?,
            key => settings.set(key, property.value)?,
        }
        Ok(())
    }
}
