//! Validation of dynamic configuration changes to a topic, a broker, a group or a client metrics subscription.
//!
//! `proposed` always has every key that would be set, not only the changed ones, because some limits hold between keys. The
//! messages are Kafka's, and so is the choice between the two errors: a broker's invalid configuration is an invalid request
//! (KAFKA-13609), and clients rely on that.

use std::collections::BTreeMap;

use cluster::settings::{MAX_PARTITIONS, MIN_REPLICATION_FACTOR};

use crate::{
    Config, balancing,
    client_metrics::Subscription,
    dynamic::{IgnoredValue, JUDGED_BY_THE_BROKER, Layer, check_names, is_per_broker},
    error::{ConfigRefusal, Error, invalid, invalid_dynamic, request},
    internal_topics::TopicChange,
    key::{Key, Value},
    schema_validation,
    table::{self, topic_key},
    tiering,
};

/// The group keys `TYPE.REST` that the broker bounds by `group.TYPE.min.REST` and `group.TYPE.max.REST`.
const BOUNDED_GROUP_KEYS: [&str; 12] = [
    "consumer.assignment.interval.ms",
    "consumer.heartbeat.interval.ms",
    "consumer.session.timeout.ms",
    "share.assignment.interval.ms",
    "share.delivery.count.limit",
    "share.heartbeat.interval.ms",
    "share.partition.max.record.locks",
    "share.record.lock.duration.ms",
    "share.session.timeout.ms",
    "streams.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.session.timeout.ms",
];

/// The sizes of Kafka's thread pools.
const THREAD_POOLS: [&str; 9] = [
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
    "remote.log.reader.threads",
];

impl Config {
    /// Validates a change of the topic `name`: [`Config::check_topic`], and the rules that depend on the name or on `existing`,
    /// the stored overrides. Those are empty for a new topic.
    pub fn check_topic_change(
        &self,
        name: &str,
        proposed: &BTreeMap<String, String>,
        existing: &BTreeMap<String, String>,
    ) -> Result<(), ConfigRefusal> {
        self.check_topic(proposed)?;
        let [new, old] = [proposed, existing].map(|values| self.resolve(values));
        let is_tiered = new.boolean(tiering::topics::ENABLE);
        let was_tiered = old.boolean(tiering::topics::ENABLE);
        if was_tiered && !is_tiered && !new.boolean(topic_key!("remote.log.delete.on.disable")) {
            return Err(ConfigRefusal::InvalidConfig(
                "It is invalid to disable remote storage without deleting remote data. If you want to keep the remote data and \
                 turn to read only, please set `remote.storage.enable=true,remote.log.copy.disable=true`. If you want to disable \
                 remote storage and delete all remote data, please set \
                 `remote.storage.enable=false,remote.log.delete.on.disable=true`."
                    .to_owned(),
            ));
        }
        if is_tiered && !was_tiered && !self.topic_allows(name, TopicChange::Tier) {
            return Err(ConfigRefusal::InvalidConfig(format!(
                "The internal topic {name} cannot be tiered."
            )));
        }
        self.internal_topic(name).map_or(Ok(()), |it| it.check(name, &new, proposed, existing))
    }

    pub(crate) fn check_topic(
        &self,
        proposed: &BTreeMap<String, String>,
    ) -> Result<(), ConfigRefusal> {
        parse_all(table::TOPIC, proposed, |name| {
            invalid(format!("Unknown topic config name: {name}"))
        })?;
        let topic = self.topic_settings(proposed).log;
        if topic.min_compaction_lag_ms > topic.max_compaction_lag_ms {
            return invalid(format!(
                "conflict topic config setting min.compaction.lag.ms ({}) > max.compaction.lag.ms ({})",
                topic.min_compaction_lag_ms, topic.max_compaction_lag_ms
            ));
        }
        let topic = self.resolve(proposed);
        schema_validation::check(&topic).map_err(ConfigRefusal::InvalidConfig)?;
        tiering::topics::check(&self.settings, &topic).map_err(ConfigRefusal::InvalidConfig)
    }

    /// Validates a change for one broker. `existing` is the stored configuration. The caller is the controller, which may be
    /// another node, so keys that only the broker can judge are left out.
    pub fn check_broker(
        &self,
        proposed: &BTreeMap<String, String>,
        existing: &BTreeMap<String, String>,
    ) -> Result<(), ConfigRefusal> {
        let mut changed =
            proposed.iter().filter(|(name, value)| existing.get(*name) != Some(value));
        if let Some((name, _)) = changed.find(|(name, _)| is_cluster_only(name)) {
            return request(format!("{name} can only be set for all brokers at once."));
        }
        let judged = |settings: &BTreeMap<String, String>| {
            let mut settings = settings.clone();
            settings.retain(|name, _| !JUDGED_BY_THE_BROKER.contains(&name.as_str()));
            settings
        };
        let proposed = &judged(proposed);
        let existing = &judged(existing);
        let (_, ignored) = self.following(&self.settings.cluster, existing);
        let proposed = &without(Layer::ThisBroker, &ignored, proposed, existing);
        check_update(proposed)?;
        self.check_together(&self.settings.cluster, proposed)
    }

    /// Validates a change for all brokers at once. `existing` is the stored configuration.
    pub fn check_broker_defaults(
        &self,
        proposed: &BTreeMap<String, String>,
        existing: &BTreeMap<String, String>,
    ) -> Result<(), ConfigRefusal> {
        let (_, ignored) = self.following(existing, &BTreeMap::new());
        let proposed = &without(Layer::AllBrokers, &ignored, proposed, existing);
        check_update(proposed)?;
        let is_own = |name: &&str| is_per_broker(name);
        let own: Vec<&str> = proposed.keys().map(String::as_str).filter(is_own).collect();
        if !own.is_empty() {
            return request(format!(
                "Cannot update these configs at default cluster level, broker id must be specified: [{}]",
                own.join(", ")
            ));
        }
        self.check_together(proposed, &self.settings.broker)
    }

    pub fn check_group(&self, proposed: &BTreeMap<String, String>) -> Result<(), ConfigRefusal> {
        parse_all(table::GROUP, proposed, |name| {
            invalid(format!("Unknown group config name: {name}"))
        })?;
        for name in BOUNDED_GROUP_KEYS {
            let Some(value) = number(proposed, name) else {
                continue;
            };
            let bound = |infix| self.limit(&format!("group.{}", name.replacen('.', infix, 1)));
            let min = bound(".min.");
            let max = bound(".max.");
            if !(min..=max).contains(&value) {
                return invalid(format!("{name} must be in the range {min} to {max} inclusive."));
            }
        }
        for (name, max) in [
            ("streams.num.standby.replicas", "group.streams.max.standby.replicas"),
            ("streams.num.warmup.replicas", "group.streams.max.warmup.replicas"),
        ] {
            let max = self.limit(max);
            if number(proposed, name).is_some_and(|value| value > max) {
                return invalid(format!("{name} must be less than or equal to {max}"));
            }
        }
        let min = self.limit("group.streams.min.task.offset.interval.ms");
        if number(proposed, "streams.task.offset.interval.ms").is_some_and(|value| value < min) {
            return invalid(format!(
                "streams.task.offset.interval.ms must be greater than or equal to {min}"
            ));
        }
        if let Some(name) = proposed.get("streams.assignor.name") {
            let known = self.settings.set_value("group.streams.assignors").unwrap_or("sticky");
            if !known.split(',').any(|assignor| assignor.trim() == name) {
                return invalid(format!(
                    "streams.assignor.name '{name}' is not a registered task assignor. \
                     Registered assignors are: [{known}]."
                ));
            }
        }
        if proposed
            .get("errors.deadletterqueue.topic.name")
            .is_some_and(|name| name.starts_with("__"))
        {
            return invalid(
                "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'"
                    .to_owned(),
            );
        }
        Ok(())
    }

    pub fn check_client_metrics(
        &self,
        proposed: &BTreeMap<String, String>,
    ) -> Result<(), ConfigRefusal> {
        parse_all(table::CLIENT_METRICS, proposed, |name| {
            request(format!("Unknown client metrics configuration: {name}"))
        })?;
        Subscription::parse(proposed).map(drop)
    }

    fn check_together(
        &self,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> Result<(), ConfigRefusal> {
        match self.with_dynamic(cluster, broker) {
            Err(Error::Invalid(problems)) if !problems.is_empty() => {
                request(problems[0].reason.clone())
            }
            Err(other) => request(other.to_string()),
            Ok(changed) => self.check_change(&changed),
        }
    }

    /// Refuses changes that Kafka refuses though either value is valid: thread pools change by no more than a factor of two at a
    /// time, and a limit on connections must not lock out every client. The limits of tiered topics must fit each other.
    fn check_change(&self, changed: &Config) -> Result<(), ConfigRefusal> {
        for name in THREAD_POOLS {
            let old = self.limit(name);
            let new = changed.limit(name);
            let why = if new < old / 2 {
                format!("value should be at least half the current value {old}")
            } else if old * 2 < new {
                format!("value should not be greater than double the current value {old}")
            } else {
                continue;
            };
            return invalid_dynamic(&format!(
                "Dynamic thread count update validation failed for {name}={new}, {why}"
            ));
        }
        for name in ["max.connections", "max.connection.creation.rate"] {
            let old = self.limit(name);
            let new = changed.limit(name);
            if new != old && new == 0 {
                return invalid_dynamic(&format!("Invalid {name} {new}"));
            }
        }
        tiering::topics::check_changed_defaults(&self.settings, &changed.settings)
            .or_else(|why| invalid_dynamic(&why))
    }

    fn limit(&self, name: &str) -> i64 {
        let value = table::broker(name).and_then(|key| key.parse(self.settings.value(key)?).ok());
        match value {
            Some(Value::Integer(number)) => number,
            _ => 0,
        }
    }
}

/// Leaves out stored values that are ignored and unchanged: they must not block changes to other keys.
fn without(
    layer: Layer,
    ignored: &[IgnoredValue],
    proposed: &BTreeMap<String, String>,
    existing: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut proposed = proposed.clone();
    for one in ignored.iter().filter(|one| one.layer == layer) {
        if proposed.get(&one.key) == existing.get(&one.key) {
            proposed.remove(&one.key);
        }
    }
    proposed
}

/// Refuses keys and values that cannot be set dynamically, whether for one broker or for all.
fn check_update(proposed: &BTreeMap<String, String>) -> Result<(), ConfigRefusal> {
    check_names(proposed.keys().map(String::as_str))?;
    // An unknown key is accepted, as in Kafka: it may belong to a plugin.
    for (name, text) in proposed {
        if let Some(key) = table::broker(name) {
            key.parse(text).map_err(ConfigRefusal::InvalidRequest)?;
        }
    }
    Ok(())
}

/// Only the active controller reads such a key, so a value for one broker would have no effect.
pub(super) fn is_cluster_only(name: &str) -> bool {
    balancing::is_of_controller(name) || [MAX_PARTITIONS, MIN_REPLICATION_FACTOR].contains(&name)
}

/// Refuses the first name that is not among the `keys`, and otherwise the first invalid value.
fn parse_all(
    keys: &'static [Key],
    proposed: &BTreeMap<String, String>,
    refuse_unknown: fn(&str) -> Result<(), ConfigRefusal>,
) -> Result<(), ConfigRefusal> {
    if let Some(name) = proposed.keys().find(|name| table::find(keys, name).is_none()) {
        return refuse_unknown(name);
    }
    for (name, text) in proposed {
        if let Some(key) = table::find(keys, name) {
            key.parse(text).map_err(ConfigRefusal::InvalidConfig)?;
        }
    }
    Ok(())
}

fn number(proposed: &BTreeMap<String, String>, name: &str) -> Option<i64> {
    proposed.get(name)?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sentences are those of Kafka 4.4.0's own validators.
    #[test]
    fn a_topics_values_are_refused_in_kafkas_words() {
        topic("retention.ms=-1", "");
        topic("retention.ms= 5 ", "");
        topic("retention.ms=+5", "");
        topic(
            "retention.ms=x",
            "Invalid value x for configuration retention.ms: Not a number of type LONG",
        );
        topic(
            "retention.ms=-2",
            "Invalid value -2 for configuration retention.ms: Value must be at least -1",
        );
        topic(
            "retention.ms=",
            "Invalid value  for configuration retention.ms: Not a number of type LONG",
        );
        topic(
            "retention.ms=1.5",
            "Invalid value 1.5 for configuration retention.ms: Not a number of type LONG",
        );
        topic(
            "segment.bytes=3000000000",
            "Invalid value 3000000000 for configuration segment.bytes: Not a number of type INT",
        );
        topic(
            "segment.bytes=14",
            "Invalid value 14 for configuration segment.bytes: Value must be at least 1048576",
        );
        topic("cleanup.policy=", "");
        topic("cleanup.policy= delete , compact ", "");
        topic("cleanup.policy=delete,delete", "");
        topic("cleanup.policy=delete,", "Configuration 'cleanup.policy' values must not be empty.");
        topic(
            "cleanup.policy=DELETE",
            "Invalid value DELETE for configuration cleanup.policy: String must be one of: compact, delete",
        );
        topic(
            "compression.type=none",
            "Invalid value none for configuration compression.type: \
             String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
        );
        topic(
            "compression.gzip.level=0",
            "Invalid value 0 for configuration compression.gzip.level: Value must be between 1 and 9 or equal to -1",
        );
        topic("preallocate= TRUE", "");
        topic(
            "preallocate=yes",
            "Invalid value yes for configuration preallocate: Expected value to be either true or false",
        );
        topic("min.cleanable.dirty.ratio=1e-1", "");
        topic(
            "min.cleanable.dirty.ratio=1.5",
            "Invalid value 1.5 for configuration min.cleanable.dirty.ratio: Value must be no more than 1",
        );
        topic("leader.replication.throttled.replicas=0:1, 1:2", "");
        topic("leader.replication.throttled.replicas=*", "");
        topic(
            "leader.replication.throttled.replicas=*,0:1",
            "Invalid value [*, 0:1] for configuration leader.replication.throttled.replicas: \
             leader.replication.throttled.replicas must be the literal '*' or a list of replicas in the following \
             format: [partitionId]:[brokerId],[partitionId]:[brokerId],...",
        );
        topic("message.format.version=3.0", "Unknown topic config name: message.format.version");
        topic(
            "min.compaction.lag.ms=100 max.compaction.lag.ms=50",
            "conflict topic config setting min.compaction.lag.ms (100) > max.compaction.lag.ms (50)",
        );
        topic(
            "remote.storage.enable=true",
            "Tiered Storage functionality is disabled in the broker. \
             Topic cannot be configured with remote log storage.",
        );
    }

    #[test]
    fn a_running_broker_accepts_only_dynamic_keys() {
        broker("message.max.bytes=5", "");
        broker("no.such.key=1", "");
        broker("listener.name.plaintext.ssl.keystore.password=x", "");
        broker("node.id=2", "Cannot update these configs dynamically: [node.id]");
        broker(
            "log.retention.hours=1",
            "Cannot update these configs dynamically: [log.retention.hours]",
        );
        broker(
            "ssl.keystore.password=x",
            "These security configs can be dynamically updated only per-listener using the listener prefix: \
             [ssl.keystore.password]",
        );
        // The broker itself judges these: here is the controller.
        broker("listeners=OTHER://:1", "");
        broker(
            "num.io.threads=0",
            "Invalid value 0 for configuration num.io.threads: Value must be at least 1",
        );
        broker(
            "leader.replication.throttled.rate=-1",
            "Invalid value -1 for configuration leader.replication.throttled.rate: Value must be at least 0",
        );
        broker(
            "log.roll.ms=0",
            "Invalid value 0 for configuration log.roll.ms: log.roll.ms must be greater than or equal to 1",
        );
        let config = single_node();
        assert_eq!(
            config.check_broker_defaults(&map("listeners=PLAINTEXT://:1"), &BTreeMap::new()),
            request(
                "Cannot update these configs at default cluster level, broker id must be specified: [listeners]"
                    .to_owned()
            )
        );
    }

    /// Otherwise nothing could be changed until an operator has found the ignored value.
    #[test]
    fn a_stored_value_that_is_ignored_does_not_keep_others_from_being_changed() {
        let config = single_node();
        let stored = map("log.segment.bytes=1 message.max.bytes=5");
        let none = BTreeMap::new();
        for proposed in [
            "log.segment.bytes=1 message.max.bytes=6",
            "log.segment.bytes=2097152",
            "message.max.bytes=6",
        ] {
            assert_eq!(config.check_broker(&map(proposed), &stored), Ok(()));
            let of_all = config.check_broker_defaults(&map(proposed), &stored);
            assert_eq!(of_all, Ok(()), "{proposed}");
        }
        let worse = map("log.segment.bytes=2 message.max.bytes=6");
        assert!(config.check_broker(&worse, &stored).is_err());
        let wrong = map("log.segment.bytes=1");
        assert!(config.check_broker(&wrong, &none).is_err());
    }

    #[test]
    fn a_group_stays_within_the_brokers_bounds() {
        group("consumer.session.timeout.ms=50000", "");
        group("streams.num.warmup.replicas=20", "");
        group(
            "streams.num.warmup.replicas=21",
            "streams.num.warmup.replicas must be less than or equal to 20",
        );
        group("streams.task.offset.interval.ms=15000", "");
        group(
            "streams.task.offset.interval.ms=10",
            "streams.task.offset.interval.ms must be greater than or equal to 15000",
        );
        group(
            "consumer.session.timeout.ms=5",
            "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
        );
        group(
            "share.delivery.count.limit=1",
            "Invalid value 1 for configuration share.delivery.count.limit: Value must be at least 2",
        );
        group(
            "share.delivery.count.limit=11",
            "share.delivery.count.limit must be in the range 2 to 10 inclusive.",
        );
        group(
            "streams.num.standby.replicas=3",
            "streams.num.standby.replicas must be less than or equal to 2",
        );
        group("share.auto.offset.reset=by_duration:P1DT2H", "");
        group("share.auto.offset.reset=by_duration:P1DT-2H", "");
        group(
            "share.auto.offset.reset=by_duration:PT-1S",
            "Invalid value by_duration:PT-1S for configuration share.auto.offset.reset: Invalid value \
             `by_duration:PT-1S` for configuration share.auto.offset.reset. The value must be either 'earliest', \
             'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
        );
        group(
            "share.auto.offset.reset=by_duration:-P1D",
            "Invalid value by_duration:-P1D for configuration share.auto.offset.reset: Invalid value \
             `by_duration:-P1D` for configuration share.auto.offset.reset. The value must be either 'earliest', \
             'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'.",
        );
        group(
            "streams.assignor.name=x",
            "streams.assignor.name 'x' is not a registered task assignor. Registered assignors are: [sticky].",
        );
        group("nope=1", "Unknown group config name: nope");
    }

    #[test]
    fn a_client_metrics_subscription_selects_by_client_attributes() {
        client_metrics("match=client_id=a.*,client_software_name=b", "");
        client_metrics("metrics=*", "");
        client_metrics("match=foo=bar", "Illegal client matching pattern: foo=bar");
        client_metrics(
            "interval.ms=5",
            "Invalid value 5 for interval.ms, interval must be between 100 and 3600000 (1 hour)",
        );
        client_metrics("nope=1", "Unknown client metrics configuration: nope");
    }

    fn single_node() -> Config {
        Config::single_node(&[]).expect("the built-in configuration")
    }

    #[track_caller]
    fn topic(settings: &str, want: &str) {
        check(single_node().check_topic(&map(settings)), settings, want);
    }

    #[track_caller]
    fn broker(settings: &str, want: &str) {
        let none = BTreeMap::new();
        check(single_node().check_broker(&map(settings), &none), settings, want);
    }

    #[track_caller]
    fn group(settings: &str, want: &str) {
        check(single_node().check_group(&map(settings)), settings, want);
    }

    #[track_caller]
    fn client_metrics(settings: &str, want: &str) {
        check(single_node().check_client_metrics(&map(settings)), settings, want);
    }

    #[track_caller]
    fn check(got: Result<(), ConfigRefusal>, settings: &str, want: &str) {
        let got = match got {
            Ok(()) => String::new(),
            Err(ConfigRefusal::InvalidConfig(message) | ConfigRefusal::InvalidRequest(message)) => {
                message
            }
        };
        assert_eq!(got, want, "for {settings}");
    }

    /// `a=1` alone keeps its blanks; several settings are separated by one.
    fn map(settings: &str) -> BTreeMap<String, String> {
        let many = settings.split(' ').all(|word| word.contains('='));
        let words: Vec<&str> = if many { settings.split(' ').collect() } else { vec![settings] };
        let pair = |word: &&str| {
            word.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        words.iter().filter_map(pair).collect()
    }
}
