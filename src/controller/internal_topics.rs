//! The settings of the internal topics in which coordinators keep their state (pure).
//!
//! Kafka gives them three replicas unless told otherwise. A node that is the whole cluster can hold one, and a topic that
//! cannot be made leaves every group and every transactional producer waiting. So the keys default to 1 there, unless the node's
//! configuration shows that other brokers are to come: a topic keeps the replicas that it was created with.

use config::{Config, TieringConfig};
use protocol::topic_name;
use replication::{cluster::ClusterImage, controller::topics::NewTopic};

pub(crate) const OFFSETS_REPLICATION_FACTOR: &str = "offsets.topic.replication.factor";
pub(crate) const STATE_LOG_REPLICATION_FACTOR: &str = "transaction.state.log.replication.factor";
pub(crate) const STATE_LOG_MIN_ISR: &str = "transaction.state.log.min.isr";
pub(crate) const SHARE_STATE_REPLICATION_FACTOR: &str =
    "share.coordinator.state.topic.replication.factor";
const SHARE_STATE_MIN_ISR: &str = "share.coordinator.state.topic.min.isr";

/// How many replicas the topics get, and how many of them must be in sync.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Replicas {
    pub(crate) offsets: i16,
    pub(crate) state_log: i16,
    pub(crate) state_log_min_isr: i32,
    pub(crate) share_state: i16,
    pub(crate) share_state_min_isr: i16,
}

impl Replicas {
    pub(crate) fn of(config: &Config, image: &ClusterImage) -> Replicas {
        let is_alone = is_whole_cluster(config, image);
        let is_left_out = |key| is_alone && !config.is_set(key);
        let (groups, transactions) = (&config.groups, &config.transactions);
        let share = &config.share;
        Replicas {
            offsets: match is_left_out(OFFSETS_REPLICATION_FACTOR) {
                true => 1,
                false => groups.offsets_topic_replication_factor,
            },
            state_log: match is_left_out(STATE_LOG_REPLICATION_FACTOR) {
                true => 1,
                false => transactions.state_log_replication_factor,
            },
            state_log_min_isr: match is_left_out(STATE_LOG_MIN_ISR) {
                true => 1,
                false => transactions.state_log_min_isr,
            },
            share_state: match is_left_out(SHARE_STATE_REPLICATION_FACTOR) {
                true => 1,
                false => share.state_topic_replication_factor,
            },
            share_state_min_isr: match is_left_out(SHARE_STATE_MIN_ISR) {
                true => 1,
                false => share.state_topic_min_isr,
            },
        }
    }
}

/// A client may need a topic before the other brokers have registered. They are expected if the quorum has other voters, or if the
/// operator has set a replication factor that one broker cannot meet.
fn is_whole_cluster(config: &Config, image: &ClusterImage) -> bool {
    let factors = [
        (
            "default.replication.factor",
            config.default_replication_factor,
        ),
        (
            OFFSETS_REPLICATION_FACTOR,
            config.groups.offsets_topic_replication_factor,
        ),
        (
            STATE_LOG_REPLICATION_FACTOR,
            config.transactions.state_log_replication_factor,
        ),
        (
            SHARE_STATE_REPLICATION_FACTOR,
            config.share.state_topic_replication_factor,
        ),
    ];
    let expects_others = factors
        .iter()
        .any(|(key, factor)| 1 < *factor && config.is_set(key));
    let mut brokers = image.brokers.keys();
    config.is_whole_quorum() && !expects_others && brokers.all(|id| *id == config.node_id)
}

/// The unset key, if its default gives `topic` fewer replicas than Kafka's default would.
pub(crate) fn key_left_out(config: &Config, topic: &NewTopic) -> Option<&'static str> {
    let (key, factor) = match &*topic.name {
        topic_name::OFFSETS => (
            OFFSETS_REPLICATION_FACTOR,
            config.groups.offsets_topic_replication_factor,
        ),
        topic_name::TRANSACTIONS => (
            STATE_LOG_REPLICATION_FACTOR,
            config.transactions.state_log_replication_factor,
        ),
        topic_name::SHARE_STATE => (
            SHARE_STATE_REPLICATION_FACTOR,
            config.share.state_topic_replication_factor,
        ),
        _ => return None,
    };
    (topic.replication_factor < factor).then_some(key)
}

/// The names of those that have partitions with one replica, in a cluster that could have more. The first broker of a cluster makes
/// them so if a client comes before the other brokers.
pub(crate) fn unreplicated(image: &ClusterImage) -> Option<String> {
    let has_one_replica = |name: &&str| {
        let topic = image.topic(name);
        topic.is_some_and(|topic| topic.partitions.values().any(|it| it.replicas.len() == 1))
    };
    let all = [
        topic_name::OFFSETS,
        topic_name::TRANSACTIONS,
        topic_name::SHARE_STATE,
    ];
    let names: Vec<&str> = all.into_iter().filter(has_one_replica).collect();
    (1 < image.brokers.len() && !names.is_empty()).then(|| names.join(", "))
}

/// The topic with the metadata of remote segments. A record that it loses makes a segment unreadable, so it keeps all for ever.
pub(crate) fn remote_log_metadata(
    config: &Config,
    tiering: &TieringConfig,
    image: &ClusterImage,
) -> NewTopic {
    let (factor, min_isr) = match is_whole_cluster(config, image)
        && tiering.metadata_replication_factor.is_none_or(|it| it == 1)
    {
        true => (1, 1),
        false => (3, 2),
    };
    let configs = [
        ("cleanup.policy", "delete".to_owned()),
        (
            "min.insync.replicas",
            tiering.metadata_min_isr.unwrap_or(min_isr).to_string(),
        ),
        ("remote.storage.enable", "false".to_owned()),
        ("retention.bytes", "-1".to_owned()),
        ("retention.ms", "-1".to_owned()),
    ];
    NewTopic {
        name: tiered::metadata::TOPIC.to_owned(),
        partition_count: tiering.metadata_partitions,
        replication_factor: tiering.metadata_replication_factor.unwrap_or(factor),
        assignments: Vec::new(),
        configs: configs
            .map(|(key, value)| (key.to_owned(), Some(value)))
            .into(),
    }
}

/// The schema registry's topic. It has as many replicas as that of the groups' offsets.
pub(crate) fn schemas(config: &Config, image: &ClusterImage) -> NewTopic {
    let replication_factor = Replicas::of(config, image).offsets;
    let min_isr = if 3 <= replication_factor { "2" } else { "1" };
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.insync.replicas", min_isr),
        ("unclean.leader.election.enable", "false"),
    ];
    NewTopic {
        name: config.registry.topic.clone(),
        partition_count: 1,
        replication_factor,
        assignments: Vec::new(),
        configs: configs
            .map(|(key, value)| (key.to_owned(), Some(value.to_owned())))
            .into(),
    }
}

/// `None` for a topic that no coordinator here uses.
pub(crate) fn new_topic(config: &Config, image: &ClusterImage, name: &str) -> Option<NewTopic> {
    let (groups, transactions) = (&config.groups, &config.transactions);
    let replicas = Replicas::of(config, image);
    // The share coordinator deletes its obsolete records, and compaction would only get in its way.
    let (mut cleanup_policy, share) = ("compact", &config.share);
    let (partition_count, replication_factor, configs) = match name {
        topic_name::OFFSETS => (
            groups.offsets_topic_num_partitions,
            replicas.offsets,
            vec![
                ("compression.type", "producer".to_owned()),
                (
                    "segment.bytes",
                    groups.offsets_topic_segment_bytes.to_string(),
                ),
            ],
        ),
        topic_name::TRANSACTIONS => (
            transactions.state_log_num_partitions,
            replicas.state_log,
            vec![
                ("compression.type", "uncompressed".to_owned()),
                (
                    "min.insync.replicas",
                    replicas.state_log_min_isr.to_string(),
                ),
                (
                    "segment.bytes",
                    transactions.state_log_segment_bytes.to_string(),
                ),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        ),
        topic_name::SHARE_STATE => {
            cleanup_policy = "delete";
            let configs = vec![
                ("compression.type", "producer".to_owned()),
                (
                    "min.insync.replicas",
                    replicas.share_state_min_isr.to_string(),
                ),
                ("retention.ms", "-1".to_owned()),
                ("segment.bytes", share.state_topic_segment_bytes.to_string()),
            ];
            (
                share.state_topic_num_partitions,
                replicas.share_state,
                configs,
            )
        }
        _ => return None,
    };
    let own = |(key, value): (&str, String)| (key.to_owned(), Some(value));
    let cleanup = ("cleanup.policy", cleanup_policy.to_owned());
    Some(NewTopic {
        name: name.to_owned(),
        partition_count,
        replication_factor,
        assignments: Vec::new(),
        configs: configs.into_iter().chain([cleanup]).map(own).collect(),
    })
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
            &[
                "OFFSETS_TOPIC_REPLICATION_FACTOR=3",
                "TRANSACTION_STATE_LOG_REPLICATION_FACTOR=2",
            ],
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
        let replicas = Replicas::of(&config.expect("a configuration"), &image);
        let got = (
            replicas.offsets,
            replicas.state_log,
            replicas.state_log_min_isr,
        );
        assert_eq!(got, want);
    }
}
