//! The settings with which internal topics are created (pure).
//!
//! Kafka gives them three replicas unless told otherwise. A node that is the whole cluster can hold one, and a topic that
//! cannot be made leaves every group and every transactional producer waiting. So the keys default to 1 there, unless the node's
//! configuration shows that other brokers are to come. Once the cluster has three brokers, the topics get three replicas.

use std::sync::Arc;

use cluster::{ClusterImage, ResourceKind, Topic};
use config::{Config, InternalTopic};
use controller::decisions::topics::NewTopic;
use protocol::topic_name;

pub(super) const MIN_ISR: &str = "min.insync.replicas";
pub(crate) const OFFSETS_REPLICATION_FACTOR: &str = "offsets.topic.replication.factor";
pub(crate) const STATE_LOG_REPLICATION_FACTOR: &str = "transaction.state.log.replication.factor";
pub(crate) const STATE_LOG_MIN_ISR: &str = "transaction.state.log.min.isr";
pub(crate) const SHARE_STATE_REPLICATION_FACTOR: &str =
    "share.coordinator.state.topic.replication.factor";
const SHARE_STATE_MIN_ISR: &str = "share.coordinator.state.topic.min.isr";

/// The replication factor that survives the loss of any one broker.
pub(super) const SAFE_FACTOR: usize = 3;

/// The replication factors of the internal topics, and their `min.insync.replicas`.
#[derive(Debug, PartialEq, Eq)]
pub struct InternalReplicas {
    pub offsets: i16,
    pub(crate) state_log: i16,
    pub(crate) state_log_min_isr: i32,
    pub share_state: i16,
    pub(crate) share_state_min_isr: i16,
}

impl InternalReplicas {
    pub fn of(config: &Config, image: &ClusterImage) -> InternalReplicas {
        let is_alone = is_whole_cluster(config, image);
        let is_left_out = |key| is_alone && !config.is_set(key);
        let value = |key, configured: i16| if is_left_out(key) { 1 } else { configured };
        let (groups, transactions, share) = (&config.groups, &config.transactions, &config.share);
        let min_isr = transactions.state_log_min_isr;
        InternalReplicas {
            offsets: value(OFFSETS_REPLICATION_FACTOR, groups.offsets_topic_replication_factor),
            state_log: value(
                STATE_LOG_REPLICATION_FACTOR,
                transactions.state_log_replication_factor,
            ),
            state_log_min_isr: if is_left_out(STATE_LOG_MIN_ISR) { 1 } else { min_isr },
            share_state: value(
                SHARE_STATE_REPLICATION_FACTOR,
                share.state_topic_replication_factor,
            ),
            share_state_min_isr: value(SHARE_STATE_MIN_ISR, share.state_topic_min_isr),
        }
    }
}

/// Whether this node is the whole cluster, and expects no other broker. A client may need a topic before the other brokers have registered.
/// They are expected if the quorum has other voters, or if the operator has set a replication factor that one broker cannot meet.
fn is_whole_cluster(config: &Config, image: &ClusterImage) -> bool {
    let expects_others = 1 < image.voter_nodes().len() && config.zookeeper().is_some();
    let mut brokers = image.brokers.keys();
    config.may_be_whole_cluster() && !expects_others && brokers.all(|id| *id == config.node_id)
}

/// Returns the key of the topic's replication factor, if leaving it unset has given `topic` fewer replicas than Kafka's default would.
pub(crate) fn key_left_out(config: &Config, topic: &NewTopic) -> Option<&'static str> {
    let (key, factor) = match &*topic.name {
        topic_name::OFFSETS => {
            (OFFSETS_REPLICATION_FACTOR, config.groups.offsets_topic_replication_factor)
        }
        topic_name::TRANSACTIONS => {
            (STATE_LOG_REPLICATION_FACTOR, config.transactions.state_log_replication_factor)
        }
        topic_name::SHARE_STATE => {
            (SHARE_STATE_REPLICATION_FACTOR, config.share.state_topic_replication_factor)
        }
        _ => return None,
    };
    (topic.replication_factor < factor).then_some(key)
}

/// The names of the internal topics that have partitions with one replica, in a cluster that could have more. A node creates them so
/// while it is the whole cluster.
pub(crate) fn unreplicated(config: &Config, image: &ClusterImage) -> Option<String> {
    let topics = image.topics().filter(|topic| {
        config.internal_topic(&topic.name).is_some()
            && topic.partitions.values().any(|it| it.replicas.len() == 1)
    });
    let mut names: Vec<&str> = topics.map(|topic| &*topic.name).collect();
    names.sort_unstable();
    (1 < image.brokers.len() && !names.is_empty()).then(|| names.join(", "))
}

/// Returns the internal topics that have one replica only by default, if the cluster has the brokers for [`SAFE_FACTOR`]. A controller that
/// is no broker finds none, because it does not know what the brokers' files have set.
pub(super) fn outgrown<'a>(config: &Config, image: &'a ClusterImage) -> Vec<&'a Arc<Topic>> {
    if !config.is_broker || image.brokers.values().filter(|it| it.is_active()).count() < SAFE_FACTOR
    {
        return Vec::new();
    }
    let is_automatic = |kind| match kind {
        InternalTopic::Offsets | InternalTopic::Schemas => {
            !config.is_chosen(OFFSETS_REPLICATION_FACTOR)
        }
        InternalTopic::Transactions => !config.is_chosen(STATE_LOG_REPLICATION_FACTOR),
        InternalTopic::ShareState => !config.is_chosen(SHARE_STATE_REPLICATION_FACTOR),
        InternalTopic::RemoteLogMetadata => {
            config.tiering.as_ref().is_some_and(|it| it.metadata_replication_factor.is_none())
        }
    };
    let topics = config.balancer.internal_topics.iter().filter_map(|name| image.topic(name));
    topics
        .filter(|topic| config.internal_topic(&topic.name).is_some_and(is_automatic))
        .filter(|topic| topic.partitions.values().all(|it| it.replicas.len() == 1))
        .collect()
}

/// Returns the `min.insync.replicas` to which an internal topic should be raised from 1. That is the value with which it would be created
/// now, provided that it then still survives the loss of a broker.
pub(super) fn higher_min_isr(
    config: &Config,
    image: &ClusterImage,
    topic: &Topic,
) -> Option<usize> {
    let current = image.config(ResourceKind::Topic, &topic.name)?.get(MIN_ISR)?;
    let (_, new) = new_topic(config, image, &topic.name)?
        .configs
        .into_iter()
        .find(|(name, _)| name == MIN_ISR)?;
    let new: usize = new?.parse().ok()?;
    let has_spare = topic.partitions.values().all(|it| new < it.replicas.len());
    (current == "1" && 1 < new && has_spare).then_some(new)
}

/// Returns the settings with which the internal topic `name` is created. Returns `None` for an ordinary topic, and for the topic of tiered
/// storage while that is off.
pub fn new_topic(config: &Config, image: &ClusterImage, name: &str) -> Option<NewTopic> {
    let groups = &config.groups;
    let transactions = &config.transactions;
    let share = &config.share;
    let replicas = InternalReplicas::of(config, image);
    let topic = |partition_count, replication_factor, configs: &[(&str, &dyn ToString)]| {
        let configs = configs.iter();
        let configs = configs.map(|(key, value)| ((*key).to_owned(), Some(value.to_string())));
        Some(NewTopic {
            name: name.to_owned(),
            partition_count,
            replication_factor,
            assignments: Vec::new(),
            configs: configs.collect(),
        })
    };
    match config.internal_topic(name)? {
        InternalTopic::Offsets => topic(
            groups.offsets_topic_num_partitions,
            replicas.offsets,
            &[
                ("compression.type", &"producer"),
                ("segment.bytes", &groups.offsets_topic_segment_bytes),
                ("cleanup.policy", &"compact"),
            ],
        ),
        InternalTopic::Transactions => topic(
            transactions.state_log_num_partitions,
            replicas.state_log,
            &[
                ("compression.type", &"uncompressed"),
                ("min.insync.replicas", &replicas.state_log_min_isr),
                ("segment.bytes", &transactions.state_log_segment_bytes),
                ("unclean.leader.election.enable", &false),
                ("cleanup.policy", &"compact"),
            ],
        ),
        InternalTopic::ShareState => topic(
            share.state_topic_num_partitions,
            replicas.share_state,
            &[
                ("compression.type", &"producer"),
                ("min.insync.replicas", &replicas.share_state_min_isr),
                ("retention.ms", &-1),
                ("segment.bytes", &share.state_topic_segment_bytes),
                // The share coordinator deletes its obsolete records itself.
                ("cleanup.policy", &"delete"),
            ],
        ),
        InternalTopic::RemoteLogMetadata => {
            let tiering = config.tiering.as_ref()?;
            let factor = tiering.metadata_replication_factor;
            let is_alone = is_whole_cluster(config, image) && factor.is_none_or(|it| it == 1);
            let (default_factor, min_isr) = if is_alone { (1, 1) } else { (3, 2) };
            let min_isr = tiering.metadata_min_isr.unwrap_or(min_isr);
            topic(
                tiering.metadata_partitions,
                factor.unwrap_or(default_factor),
                &[
                    ("cleanup.policy", &"delete"),
                    // Replicas delete a local segment once "copy finished" is committed, so a power cut must not take that back.
                    ("flush.messages", &1),
                    ("min.insync.replicas", &min_isr),
                    ("remote.storage.enable", &false),
                    // A lost record makes a remote segment unreadable.
                    ("retention.bytes", &-1),
                    ("retention.ms", &-1),
                ],
            )
        }
        InternalTopic::Schemas => {
            let min_isr = if 3 <= replicas.offsets { 2 } else { 1 };
            let configs: [(_, &dyn ToString); 3] = [
                ("cleanup.policy", &"compact"),
                ("min.insync.replicas", &min_isr),
                ("unclean.leader.election.enable", &false),
            ];
            topic(1, replicas.offsets, &configs)
        }
    }
}

#[cfg(test)]
mod tests {
    use config::Sources;
    use protocol::records::metadata::{MetadataRecord, RegisterBrokerRecord};

    use super::*;

    #[test]
    fn unset_keys_mean_one_replica_on_a_node_that_is_the_whole_cluster() {
        check(&[], &[1], (1, 1, 1));
        check(&["TRANSACTION_STATE_LOG_MIN_ISR=2"], &[1], (1, 1, 2));
        check(
            &["OFFSETS_TOPIC_REPLICATION_FACTOR=3", "TRANSACTION_STATE_LOG_REPLICATION_FACTOR=2"],
            &[1],
            (3, 2, 2),
        );
        check(&["DEFAULT_REPLICATION_FACTOR=1"], &[1], (1, 1, 1));
        check(&["DEFAULT_REPLICATION_FACTOR=3"], &[1], (3, 3, 2));
        check(&["OFFSETS_TOPIC_REPLICATION_FACTOR=3"], &[1], (3, 3, 2));
        check(&[], &[1, 2], (3, 3, 2));
        check(&["OFFSETS_TOPIC_REPLICATION_FACTOR=2"], &[1, 2], (2, 3, 2));
    }

    /// Node 1 with these variables of Apache's image, in a cluster of these brokers.
    #[track_caller]
    fn check(variables: &[&str], brokers: &[i32], want: (i16, i16, i32)) {
        let variables = [&["NODE_ID=1"][..], variables].concat();
        let variables = variables.into_iter().filter_map(|it| it.split_once('='));
        let config = Config::load(&Sources {
            environment: variables
                .map(|(name, value)| (format!("KAFKA_{name}"), value.to_owned()))
                .collect(),
            ..Sources::default()
        });
        let mut image = ClusterImage::empty("cluster");
        for (offset, &broker_id) in (0..).zip(brokers) {
            let broker = MetadataRecord::RegisterBroker(RegisterBrokerRecord {
                broker_id,
                ..RegisterBrokerRecord::default()
            });
            image.replay(offset, &broker).expect("a broker");
        }
        let replicas = InternalReplicas::of(&config.expect("a configuration"), &image);
        let got = (replicas.offsets, replicas.state_log, replicas.state_log_min_isr);
        assert_eq!(got, want);
    }
}
