//! A consumer, alone or as a member of a group.
//!
//! A member uses the classic protocol and the range assignor, which Kafka's Java clients offer too. It sends heartbeats and
//! commits within [`Consumer::poll`], so the caller must poll more often than the session timeout. It commits only the positions
//! that the caller has passed to [`Consumer::consumed`].

mod assignor;
mod chunk;
mod config;
mod fetcher;
mod membership;

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

pub use self::{chunk::RecordChunk, config::ConsumerConfig};
use self::{fetcher::ConsumerFetcher, membership::GroupMembership};
use crate::{
    Client, CommittedOffset, EARLIEST, Error, Metric, RETRY_PAUSE, TopicPartition, refused,
    retry::is_coordinator_away,
};

/// How long a poll waits for a response.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// The topics or partitions that a consumer reads.
pub enum Subscription {
    /// One topic, which the cluster may create on demand.
    Topic(String),
    /// One partition. Only a consumer without a group can choose it.
    Partition(TopicPartition),
    Matching(TopicPredicate),
}

/// Chooses a topic by its name and by whether it is internal.
pub type TopicPredicate = Box<dyn Fn(&str, bool) -> bool>;

pub struct Consumer {
    subscription: Subscription,
    config: ConsumerConfig,
    fetcher: ConsumerFetcher,
    membership: Option<GroupMembership>,
    /// The partition count of each topic that is read.
    topics: BTreeMap<String, i32>,
    /// Whether the topics have changed since the partitions were assigned.
    topics_changed: bool,
    /// Whether the consumer knows its partitions. It does not before its first assignment, and after a join has failed.
    is_assigned: bool,
    refreshed_at: Instant,
    /// The positions to commit.
    consumed: BTreeMap<TopicPartition, CommittedOffset>,
    /// When records last arrived, or the consumer got its partitions.
    active_at: Instant,
    rebalance_time: Duration,
}

impl Consumer {
    pub fn new(client: Client, subscription: Subscription, config: ConsumerConfig) -> Self {
        let membership = |group: &String| GroupMembership::new(group.clone(), config.clone());
        Self {
            subscription,
            fetcher: ConsumerFetcher::new(client, config.clone()),
            membership: config.group.as_ref().map(membership),
            config,
            topics: BTreeMap::new(),
            topics_changed: false,
            is_assigned: false,
            refreshed_at: Instant::now(),
            consumed: BTreeMap::new(),
            active_at: Instant::now(),
            rebalance_time: Duration::ZERO,
        }
    }

    /// Finds the topics, joins the group, and finds the offsets at which the consumer begins.
    ///
    /// # Errors
    /// If the cluster refuses, or cannot be reached.
    pub async fn subscribe(&mut self) -> Result<(), Error> {
        self.refresh().await?;
        match self.membership {
            None => self.assign_all().await?,
            Some(_) => self.join().await?,
        }
        self.active_at = Instant::now();
        Ok(())
    }

    /// Looks up the partitions of the subscription, including those that other members of the group read.
    ///
    /// # Errors
    /// If the cluster refuses, or cannot be reached.
    pub async fn partitions(&mut self) -> Result<Vec<TopicPartition>, Error> {
        self.refresh().await?;
        Ok(self.subscribed().collect())
    }

    /// Returns the offsets of a timestamp, [`EARLIEST`] or [`crate::LATEST`] at the consumer's isolation level. An offset is -1 if all
    /// records are older than the timestamp.
    ///
    /// # Errors
    /// If a leader refuses, or cannot be reached.
    pub async fn offsets(
        &mut self,
        partitions: &[TopicPartition],
        timestamp: i64,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let wanted = partitions.iter().map(|it| (it.clone(), timestamp)).collect();
        let client = &mut self.fetcher.client;
        client.begin_operation();
        let level = self.config.is_read_committed.into();
        let listed = client.list_offsets_isolated(&wanted, level).await?;
        listed.into_iter().map(|(partition, it)| Ok((partition, it?.offset))).collect()
    }

    /// Makes the consumer read no further than these offsets, and no other partitions. `None` lifts the ends. The caller sets them before
    /// [`Self::subscribe`] or [`Self::seek`].
    pub fn set_ends(&mut self, ends: Option<BTreeMap<TopicPartition, i64>>) {
        self.fetcher.ends = ends;
    }

    /// Makes a consumer without a group read its partitions from these offsets. It takes the place of [`Self::subscribe`].
    ///
    /// # Errors
    /// If the cluster refuses, or cannot be reached.
    pub async fn seek(&mut self, starts: BTreeMap<TopicPartition, i64>) -> Result<(), Error> {
        self.fetcher.forget_all();
        self.fetcher.begin(starts).await?;
        self.assign_all().await?;
        self.active_at = Instant::now();
        Ok(())
    }

    pub fn has_ends(&self) -> bool {
        self.fetcher.ends.is_some()
    }

    /// Whether the consumer has ends, and has returned all records of its partitions before them.
    pub fn is_at_end(&self) -> bool {
        self.is_assigned && self.fetcher.is_at_end()
    }

    /// The number of offsets between the consumer's positions and its ends, or `None` if it has no ends.
    pub fn offsets_left(&self) -> Option<u64> {
        let left = self.fetcher.positions().iter().map(|(partition, position)| {
            u64::try_from(self.fetcher.end_of(partition) - position).unwrap_or(0)
        });
        self.has_ends().then(|| left.sum())
    }

    /// Returns the records that arrive within about 100 ms. A rebalance takes longer.
    ///
    /// # Errors
    /// If a retry cannot help. The consumer outlasts the restart of a broker.
    pub async fn poll(&mut self) -> Result<Vec<RecordChunk>, Error> {
        self.fetcher.client.begin_operation();
        match self.maintain_assignment().await {
            Err(err) if is_outage(&err) => {
                self.fetcher.outage.note(&err);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            kept_up => kept_up?,
        }
        let chunks = self.fetcher.fetch(Instant::now() + POLL_TIMEOUT).await?;
        if chunks.iter().any(|chunk| chunk.headers().next().is_some()) {
            self.active_at = Instant::now();
        }
        Ok(chunks)
    }

    /// Records the position to commit for a partition of the last poll.
    pub fn consumed(&mut self, partition: &TopicPartition, position: CommittedOffset) {
        match self.consumed.get_mut(partition) {
            Some(known) => *known = position,
            None => _ = self.consumed.insert(partition.clone(), position),
        }
    }

    /// Whether no record has arrived for `timeout`. A leader that has yet to respond may have records, so it is waited for.
    pub fn is_idle_for(&self, timeout: Duration) -> bool {
        timeout <= self.active_at.elapsed() && self.fetcher.is_caught_up()
    }

    /// The time that the member has spent without partitions, in all joins.
    pub fn rebalance_time(&self) -> Duration {
        self.rebalance_time
    }

    /// Returns the reason why the consumer retries, once for each outage of a broker.
    pub fn warning(&mut self) -> Option<String> {
        self.fetcher.outage.warning.take()
    }

    /// The metrics of Kafka's group `consumer-fetch-manager-metrics` that this consumer has, sorted.
    pub fn metrics(&self) -> Vec<Metric> {
        self.fetcher.metrics()
    }

    /// Commits and leaves the group, so that the other members need not wait for the session timeout.
    ///
    /// # Errors
    /// If the coordinator refuses the commit, or cannot be reached.
    pub async fn close(mut self) -> Result<(), Error> {
        let client = &mut self.fetcher.client;
        client.begin_operation();
        if let Some(membership) = &mut self.membership {
            if self.config.commits {
                membership.commit(&self.consumed, client).await?;
            }
            membership.leave(client).await?;
        }
        self.fetcher.close().await;
        Ok(())
    }

    /// Refreshes the topics, commits, sends a heartbeat and rejoins the group, as far as each is due.
    async fn maintain_assignment(&mut self) -> Result<(), Error> {
        let has_nothing = self.fetcher.positions().is_empty()
            && (self.membership.is_none() || self.topics.is_empty());
        if has_nothing || self.config.metadata_max_age <= self.refreshed_at.elapsed() {
            self.refresh().await?;
        }
        let Some(membership) = &mut self.membership else {
            if self.topics_changed || has_nothing {
                self.assign_all().await?;
            }
            return Ok(());
        };
        let client = &mut self.fetcher.client;
        if self.config.commits && membership.commit_is_due() {
            membership.commit(&self.consumed, client).await?;
        }
        if membership.heartbeat(client).await? || self.topics_changed {
            if self.config.commits {
                // The next owner of a partition continues from this commit.
                membership.commit(&self.consumed, client).await?;
            }
            self.join().await?;
        }
        Ok(())
    }

    /// Looks up the topics that are to be read, and notes whether they have changed.
    async fn refresh(&mut self) -> Result<(), Error> {
        let client = &mut self.fetcher.client;
        let response = match self.subscription.topic() {
            Some(topic) if self.config.creates_topic => client.metadata_creating(topic).await?,
            Some(topic) => client.metadata(Some(&[topic])).await?,
            None => client.metadata(None).await?,
        };
        let mut found = BTreeMap::new();
        for topic in response.topics {
            let Some(name) = topic.name else { continue };
            if let Subscription::Matching(matches) = &self.subscription
                && (topic.error_code != 0 || !matches(&name, topic.is_internal))
            {
                continue;
            }
            match refused(topic.error_code, None) {
                Ok(()) => {
                    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
                    found.insert(name.to_string(), count);
                }
                // A topic that is being created, or will be, is skipped until a later refresh.
                Err(refusal) if refusal.code.is_retriable() => (),
                Err(refusal) => return Err(refusal.into()),
            }
        }
        self.topics_changed |= found != self.topics;
        self.topics = found;
        self.refreshed_at = Instant::now();
        Ok(())
    }

    /// Makes a consumer without a group read each subscribed partition that it does not read yet.
    async fn assign_all(&mut self) -> Result<(), Error> {
        let known = self.fetcher.positions();
        // A partition that has appeared since the first assignment is read from its start, because all its records are new.
        let start = if known.is_empty() { self.config.start } else { EARLIEST };
        let new = self.subscribed().filter(|partition| !known.contains_key(partition));
        let starts: Vec<(TopicPartition, i64)> = new.map(|partition| (partition, start)).collect();
        self.fetcher.begin(starts).await?;
        self.topics_changed = false;
        self.is_assigned = true;
        Ok(())
    }

    fn subscribed(&self) -> impl Iterator<Item = TopicPartition> {
        let topics = self.topics.iter();
        let all = topics.flat_map(|(topic, count)| (0..*count).map(|index| (topic.clone(), index)));
        all.filter(|partition| match &self.subscription {
            Subscription::Partition(only) => partition == only,
            Subscription::Topic(_) | Subscription::Matching(_) => true,
        })
    }

    /// Becomes a member of the group, or takes part in its rebalance, and begins at the group's offsets.
    async fn join(&mut self) -> Result<(), Error> {
        // Whether or not the join succeeds, this member fetches again only when it knows its partitions and offsets.
        self.fetcher.forget_all();
        self.consumed.clear();
        let joined = self.join_at_committed().await;
        self.is_assigned = joined.is_ok();
        match (&joined, &mut self.membership) {
            (Ok(()), _) => self.topics_changed = false,
            (Err(_), Some(membership)) => {
                membership.lose();
                self.fetcher.forget_all();
            }
            (Err(_), None) => (),
        }
        joined
    }

    async fn join_at_committed(&mut self) -> Result<(), Error> {
        let Some(membership) = &mut self.membership else {
            return Ok(());
        };
        let topics: Vec<String> = match self.subscription.topic() {
            Some(topic) => vec![topic.to_owned()],
            None => self.topics.keys().cloned().collect(),
        };
        let client = &mut self.fetcher.client;
        let begun = Instant::now();
        let assigned = membership.join(&topics, client).await;
        self.rebalance_time += begun.elapsed();
        let assigned = assigned?;
        client.begin_operation();
        let committed = client.committed(membership.group()).await?;
        let starts = assigned.into_iter().map(|partition| {
            let start = committed.get(&partition).map(|at| at.offset);
            (partition, start.unwrap_or(self.config.start))
        });
        self.fetcher.begin(starts).await?;
        // The starting offsets are committed too, so that the group misses no records written before a member returns.
        for (partition, &offset) in self.fetcher.positions() {
            let position = CommittedOffset { offset, leader_epoch: -1 };
            self.consumed.insert(partition.clone(), position);
        }
        Ok(())
    }
}

impl Subscription {
    fn topic(&self) -> Option<&str> {
        match self {
            Self::Topic(topic) | Self::Partition((topic, _)) => Some(topic),
            Self::Matching(_) => None,
        }
    }
}

/// Whether the error is worth a retry. A broker that restarts is unreachable first, and then loads the group's state.
fn is_outage(err: &Error) -> bool {
    match err {
        Error::Refused(refusal) => is_coordinator_away(refusal.code),
        err => err.is_unreachable(),
    }
}
