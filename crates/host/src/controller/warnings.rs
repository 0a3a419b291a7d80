//! Startup warnings about problems that show only in the cluster's metadata (pure).

use std::collections::BTreeMap;

use cluster::{ClusterImage, ResourceKind};
use config::Config;
use protocol::topic_name;

use super::internal_topics::{
    InternalReplicas, OFFSETS_REPLICATION_FACTOR, SHARE_STATE_REPLICATION_FACTOR,
    STATE_LOG_MIN_ISR, STATE_LOG_REPLICATION_FACTOR,
};

/// The largest number of topics that a warning names.
const NAMES_MAX: usize = 10;

/// Returns warnings about topics that cannot be created as the configuration says, or that have fewer replicas than it requires.
pub fn of_replication(config: &Config, image: &ClusterImage) -> Vec<String> {
    // Remote brokers may still be starting. A topic that cannot be created then is logged when a client requests it.
    let is_alone = config.is_broker && config.is_whole_quorum() && image.voter_nodes().len() < 2;
    // The empty name stands for any topic that a client may name.
    let topics = [topic_name::OFFSETS, topic_name::TRANSACTIONS, ""].into_iter();
    let missing = topics.filter(|name| is_alone && image.topic(name).is_none());
    missing
        .filter_map(|name| of_factor(config, image, name))
        .chain(of_state_log_min_isr(config, image))
        .chain(of_min_isr(config, image))
        .chain(of_remote_metadata(config, image))
        .collect()
}

/// Returns a warning if `topic` is to be created with more replicas than there are active brokers.
pub(crate) fn of_factor(config: &Config, image: &ClusterImage, topic: &str) -> Option<String> {
    let replicas = InternalReplicas::of(config, image);
    let (key, factor, consequence) = match topic {
        topic_name::OFFSETS => (
            OFFSETS_REPLICATION_FACTOR,
            replicas.offsets,
            "__consumer_offsets cannot be created, and consumer groups wait for it",
        ),
        topic_name::TRANSACTIONS => (
            STATE_LOG_REPLICATION_FACTOR,
            replicas.state_log,
            "__transaction_state cannot be created, and transactional producers wait for it",
        ),
        topic_name::SHARE_STATE => (
            SHARE_STATE_REPLICATION_FACTOR,
            replicas.share_state,
            "__share_group_state cannot be created, and share groups wait for it",
        ),
        _ => (
            "default.replication.factor",
            config.default_replication_factor,
            "topics cannot be created automatically",
        ),
    };
    let brokers = image.brokers.values();
    let brokers = brokers.filter(|broker| broker.is_active()).count();
    if usize::try_from(factor).is_ok_and(|factor| factor <= brokers) {
        return None;
    }
    Some(format!(
        "{key} is {factor} ({}), and the cluster has fewer brokers: {consequence}. Set it to {brokers} only if no more \
         brokers will join",
        origin(config, key)
    ))
}

/// Returns a warning if `__transaction_state` is to be created with fewer replicas than its `min.insync.replicas`.
fn of_state_log_min_isr(config: &Config, image: &ClusterImage) -> Option<String> {
    let replicas = InternalReplicas::of(config, image);
    let factor = i32::from(replicas.state_log);
    let min_isr = replicas.state_log_min_isr;
    let is_there = image.topic(topic_name::TRANSACTIONS).is_some();
    (!is_there && factor < min_isr).then(|| {
        format!(
            "{STATE_LOG_MIN_ISR} is {min_isr} ({}), and __transaction_state will have fewer replicas: it is written \
             with {factor} in sync",
            origin(config, STATE_LOG_MIN_ISR)
        )
    })
}

/// Returns a warning if topics have fewer replicas than their `min.insync.replicas`. A partition requires no more replicas than it has.
fn of_min_isr(config: &Config, image: &ClusterImage) -> Option<String> {
    const KEY: &str = "min.insync.replicas";
    let inherited = config.topic_settings(&BTreeMap::new()).min_insync_replicas;
    let is_short = |name: &str, replicas: usize| {
        let own = image.config(ResourceKind::Topic, name);
        let own = own.and_then(|configs| configs.get(KEY)?.trim().parse().ok());
        replicas < own.unwrap_or(inherited)
    };
    let short = image.topics().filter(|topic| {
        let mut partitions = topic.partitions.values();
        partitions.any(|partition| is_short(&topic.name, partition.replicas.len()))
    });
    let names: Vec<&str> = short.map(|topic| &*topic.name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "{} topics have fewer replicas than {KEY}, and acknowledge writes with acks=all with the replicas that they have. \
             `sordini reassign-partitions` adds replicas: {}",
            names.len(),
            listed(&names)
        )
    })
}

/// Returns warnings about unsafe settings of a replicated `__remote_log_metadata`. A single replica is synced before it is read, and has no
/// elections.
fn of_remote_metadata(config: &Config, image: &ClusterImage) -> Vec<String> {
    const TOPIC: &str = tiered::metadata::TOPIC;
    let topic = image.topic(TOPIC);
    if !topic.is_some_and(|topic| topic.partitions.values().any(|it| 1 < it.replicas.len())) {
        return Vec::new();
    }
    let overrides = image.config(ResourceKind::Topic, TOPIC).cloned();
    let topic = config.topic_settings(&overrides.unwrap_or_default());
    let unsynced = (topic.log.flush_messages != 1).then(|| {
        format!(
            "{TOPIC} lacks flush.messages=1, so a power cut can lose the metadata of segments that are only in remote storage. \
             `sordini configs --topic {TOPIC} --alter --add-config flush.messages=1` changes that"
        )
    });
    let unclean = topic.unclean_leader_election_enable.then(|| {
        format!(
            "unclean.leader.election.enable=true has no effect on {TOPIC}: only `sordini leader-election` forces an election there. \
             `sordini configs --topic {TOPIC} --alter --add-config unclean.leader.election.enable=false` ends this warning"
        )
    });
    unsynced.into_iter().chain(unclean).collect()
}

/// Returns a warning if the node was started with a higher `min.insync.replicas` than the one that an operator has set for all brokers.
pub fn of_overridden_min_isr(fixed: &Config, current: &Config) -> Option<String> {
    let [wanted, holds] =
        [fixed, current].map(|it| it.topic_settings(&BTreeMap::new()).min_insync_replicas);
    (holds < wanted).then(|| {
        format!(
            "min.insync.replicas={wanted} ({}) has no effect, because the cluster's own value is {holds}. `sordini configs \
             --broker-defaults --alter --add-config min.insync.replicas={wanted}` changes that",
            origin(fixed, "min.insync.replicas")
        )
    })
}

fn origin(config: &Config, key: &str) -> String {
    match config.origin(key) {
        Some(origin) => origin.to_string(),
        None => "default".to_owned(),
    }
}

fn listed(names: &[&str]) -> String {
    let mut text = names[..names.len().min(NAMES_MAX)].join(", ");
    if NAMES_MAX < names.len() {
        text += ", ...";
    }
    text
}

/// Returns a warning if the cluster has ACLs, and this broker enforces none.
pub fn of_rules(config: &Config, image: &ClusterImage) -> Option<String> {
    let acls = match config.authorizer {
        Some(_) => 0,
        None => image.acls.len(),
    };
    (0 < acls).then(|| {
        format!(
            "the cluster has {acls} ACLs (authorizer.class.name is not set), and this broker enforces none: any client that can connect to it may do everything"
        )
    })
}

#[cfg(test)]
mod tests {
    use protocol::records::metadata::{
        AccessControlEntryRecord, MetadataRecord, PartitionRecord, RegisterBrokerRecord,
        TopicRecord,
    };
    use uuid::Uuid;

    use super::*;

    #[test]
    fn more_replicas_than_brokers_are_warned_of_with_what_to_set() {
        let config =
            |settings: &[(&str, &str)]| Config::single_node(settings).expect("a configuration");
        let mut image = image();
        assert_eq!(of_replication(&config(&[]), &image), [""; 0]);
        let three = config(&[
            ("default.replication.factor", "3"),
            ("offsets.topic.replication.factor", "3"),
            ("transaction.state.log.replication.factor", "1"),
            ("transaction.state.log.min.isr", "2"),
        ]);
        assert_eq!(
            of_replication(&three, &image),
            [
                "offsets.topic.replication.factor is 3 (--override), and the cluster has fewer brokers: __consumer_offsets \
                 cannot be created, and consumer groups wait for it. Set it to 1 only if no more brokers will join",
                "default.replication.factor is 3 (--override), and the cluster has fewer brokers: topics cannot be created \
                 automatically. Set it to 1 only if no more brokers will join",
                "transaction.state.log.min.isr is 2 (--override), and __transaction_state will have fewer replicas: it is \
                 written with 1 in sync",
            ]
        );
        let one_of_three = config(&[
            ("offsets.topic.replication.factor", "3"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "PLAINTEXT://:0,CONTROLLER://:0"),
            ("controller.quorum.voters", "1@a:1,2@b:1,3@c:1"),
        ]);
        assert_eq!(of_replication(&one_of_three, &image), [""; 0]);
        let only_controller = config(&[
            ("offsets.topic.replication.factor", "3"),
            ("process.roles", "controller"),
            ("controller.listener.names", "CONTROLLER"),
            ("listeners", "CONTROLLER://:0"),
            ("controller.quorum.voters", "1@a:1"),
        ]);
        assert_eq!(of_replication(&only_controller, &image), [""; 0]);
        for (offset, name) in [(1, topic_name::OFFSETS), (2, topic_name::TRANSACTIONS)] {
            create(&mut image, offset, name);
        }
        assert_eq!(of_replication(&three, &image).len(), 1, "both are there");
    }

    #[test]
    fn topics_that_need_more_replicas_in_sync_than_they_have_are_named() {
        let config = |value| Config::single_node(&[("min.insync.replicas", value)]);
        let mut image = image();
        create(&mut image, 1, "t");
        let one = config("1").expect("a configuration");
        assert_eq!(of_replication(&one, &image), [""; 0]);
        let two = config("2").expect("a configuration");
        let warnings = of_replication(&two, &image);
        assert!(
            matches!(&*warnings, [one] if one.starts_with("1 topics") && one.ends_with(": t")),
            "{warnings:?}"
        );
    }

    #[test]
    fn unclean_elections_are_warned_of_if_the_remote_metadata_has_several_replicas() {
        let warnings = |unclean, replicas: &[i32]| {
            let config = Config::single_node(&[
                ("log.flush.interval.messages", "1"),
                ("unclean.leader.election.enable", unclean),
            ]);
            let mut image = image();
            create_on(&mut image, 1, tiered::metadata::TOPIC, replicas);
            of_replication(&config.expect("a configuration"), &image).concat()
        };
        assert!(warnings("true", &[1, 2]).contains("has no effect on __remote_log_metadata"));
        assert_eq!(warnings("true", &[1]), "");
        assert_eq!(warnings("false", &[1, 2]), "");
    }

    #[test]
    fn a_minimum_that_the_cluster_lowers_is_warned_of() {
        let fixed = Config::single_node(&[("min.insync.replicas", "2")]).expect("a configuration");
        let is_told = ["1", "2", "3"].map(|value| {
            let cluster = [("min.insync.replicas".to_owned(), value.to_owned())].into();
            let (current, _) = fixed.following(&cluster, &BTreeMap::new());
            of_overridden_min_isr(&fixed, &current).is_some()
        });
        assert_eq!(is_told, [true, false, false]);
    }

    #[test]
    fn acls_that_only_other_brokers_enforce_are_warned_of() {
        let mut image = image();
        let config = Config::single_node(&[]).expect("a configuration");
        assert_eq!(of_rules(&config, &image), None);
        let acl = MetadataRecord::AccessControlEntry(AccessControlEntryRecord::default());
        image.replay(1, &acl).expect("an ACL");
        let warning = of_rules(&config, &image).expect("a warning");
        assert!(
            warning
                .starts_with("the cluster has 1 ACLs (authorizer.class.name is not set), and this"),
            "{warning}"
        );
        let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        let config = Config::single_node(&[("authorizer.class.name", class)]);
        assert_eq!(of_rules(&config.expect("a configuration"), &image), None);
    }

    /// With one partition on the only broker.
    fn create(image: &mut ClusterImage, offset: i64, name: &str) {
        create_on(image, offset, name, &[1]);
    }

    fn create_on(image: &mut ClusterImage, offset: i64, name: &str, replicas: &[i32]) {
        let topic_id = Uuid::from_u128(offset.unsigned_abs().into());
        let topic = MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id });
        let partition = MetadataRecord::Partition(PartitionRecord {
            topic_id,
            replicas: replicas.to_vec(),
            ..PartitionRecord::default()
        });
        for record in [topic, partition] {
            image.replay(offset, &record).expect("a topic");
        }
    }

    /// A cluster of one broker.
    fn image() -> ClusterImage {
        let mut image = ClusterImage::empty("cluster");
        let broker = MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: 1,
            fenced: false,
            ..RegisterBrokerRecord::default()
        });
        image.replay(0, &broker).expect("a broker");
        image
    }
}
