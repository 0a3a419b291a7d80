//! A topic's settings for checking its records against the schema registry.
//!
//! Confluent and Redpanda have different names for the same settings. A topic may use either, or both if they agree.

use std::collections::BTreeMap;

use protocol::schema_validation::{Check, Strategy, Validation};

use crate::{Config, key::Key, resolved_values::ResolvedValues, table::topic_key};

/// The settings of keys, or of values. A pair is Confluent's name, then Redpanda's.
struct ValidationKeys {
    id: [&'static Key; 2],
    strategy: [&'static Key; 2],
    payload: &'static Key,
    contract: &'static Key,
}

const KEY: ValidationKeys = ValidationKeys {
    id: [
        topic_key!("confluent.key.schema.validation"),
        topic_key!("redpanda.key.schema.id.validation"),
    ],
    strategy: [
        topic_key!("confluent.key.subject.name.strategy"),
        topic_key!("redpanda.key.subject.name.strategy"),
    ],
    payload: topic_key!("sordini.key.payload.validation"),
    contract: topic_key!("sordini.key.schema.contract"),
};

const VALUE: ValidationKeys = ValidationKeys {
    id: [
        topic_key!("confluent.value.schema.validation"),
        topic_key!("redpanda.value.schema.id.validation"),
    ],
    strategy: [
        topic_key!("confluent.value.subject.name.strategy"),
        topic_key!("redpanda.value.subject.name.strategy"),
    ],
    payload: topic_key!("sordini.value.payload.validation"),
    contract: topic_key!("sordini.value.schema.contract"),
};

impl Config {
    /// The `schema_validation` of [`Config::topic`], without the other settings.
    pub fn schema_validation(&self, overrides: &BTreeMap<String, String>) -> Validation {
        resolve(&self.resolve(overrides))
    }

    /// Whether the schemas of a topic's keys, and those of its values, are a contract.
    pub fn schema_contracts(&self, overrides: &BTreeMap<String, String>) -> [bool; 2] {
        let topic = self.resolve(overrides);
        // The produce path calls this for each batch, and a default would be parsed each time.
        [KEY.contract, VALUE.contract].map(|key| topic.is_set(key) && topic.boolean(key))
    }
}

pub(super) fn resolve(topic: &ResolvedValues<'_>) -> Validation {
    let [key, value] = [KEY, VALUE].map(|keys| {
        let includes_payload = topic.boolean(keys.payload) || topic.boolean(keys.contract);
        let is_on = includes_payload || keys.id.iter().any(|key| topic.boolean(key));
        let set = keys.strategy.into_iter().find(|key| topic.is_set(key));
        is_on.then(|| Check {
            strategy: strategy(topic, set.unwrap_or(keys.strategy[0])),
            includes_payload,
        })
    });
    Validation { key, value }
}

/// Refuses two names of one setting with different values, and a contract whose subject other topics' producers could write.
pub(super) fn check(topic: &ResolvedValues<'_>) -> Result<(), String> {
    for keys in [KEY, VALUE] {
        agree(topic, keys.id, |key| topic.boolean(key))?;
        agree(topic, keys.strategy, |key| strategy(topic, key))?;
        let mut strategies = keys.strategy.into_iter().map(|key| strategy(topic, key));
        if topic.boolean(keys.contract) && strategies.any(|it| it != Strategy::TopicName) {
            return Err(format!(
                "{} needs TopicNameStrategy, because the subjects of the other strategies are not the topic's own",
                keys.contract.name
            ));
        }
    }
    Ok(())
}

fn agree<T: PartialEq>(
    topic: &ResolvedValues<'_>,
    [one, other]: [&Key; 2],
    value: impl Fn(&Key) -> T,
) -> Result<(), String> {
    if topic.is_set(one) && topic.is_set(other) && value(one) != value(other) {
        return Err(format!(
            "{} and {} are the same setting, and have different values",
            one.name, other.name
        ));
    }
    Ok(())
}

fn strategy(topic: &ResolvedValues<'_>, key: &Key) -> Strategy {
    match topic.text(key).rsplit('.').next() {
        Some("RecordNameStrategy") => Strategy::RecordName,
        Some("TopicRecordNameStrategy") => Strategy::TopicRecordName,
        _ => Strategy::TopicName,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `settings` is `name=value`, separated by spaces.
    fn validation(settings: &str) -> Option<Validation> {
        let pairs = settings.split_whitespace().filter_map(|it| it.split_once('='));
        let overrides: BTreeMap<String, String> =
            pairs.map(|(name, value)| (name.into(), value.into())).collect();
        let config = Config::single_node(&[]).expect("a configuration");
        config.check_topic(&overrides).ok()?;
        let described = config.describe_topic(&overrides);
        assert_eq!(described.len(), 37 + overrides.len(), "{settings}");
        Some(config.topic_settings(&overrides).schema_validation)
    }

    #[test]
    fn each_setting_works_under_each_of_its_names() {
        use Strategy::{RecordName, TopicName, TopicRecordName};
        let check = |strategy, includes_payload| Some(Check { strategy, includes_payload });
        let cases = [
            ("", None),
            ("confluent.PART.subject.name.strategy=RecordNameStrategy", None),
            ("confluent.PART.schema.validation=true", check(TopicName, false)),
            ("redpanda.PART.schema.id.validation=TRUE", check(TopicName, false)),
            ("sordini.PART.payload.validation=true", check(TopicName, true)),
            ("sordini.PART.schema.contract=true", check(TopicName, true)),
            (
                "confluent.PART.schema.validation=true redpanda.PART.subject.name.strategy=TopicRecordNameStrategy",
                check(TopicRecordName, false),
            ),
            (
                "sordini.PART.payload.validation=true redpanda.PART.subject.name.strategy=RecordNameStrategy \
                 confluent.PART.subject.name.strategy=io.confluent.kafka.serializers.subject.RecordNameStrategy",
                check(RecordName, true),
            ),
        ];
        for (settings, check) in cases {
            let of =
                |part| validation(&settings.replace("PART", part)).map(|it| (it.key, it.value));
            assert_eq!(of("key"), Some((check, None)), "{settings}");
            assert_eq!(of("value"), Some((None, check)), "{settings}");
        }
    }

    #[test]
    fn an_unknown_strategy_and_names_that_disagree_are_refused() {
        for settings in [
            "confluent.value.subject.name.strategy=com.example.RecordNameStrategy",
            "sordini.key.schema.contract=true redpanda.key.subject.name.strategy=RecordNameStrategy",
            "confluent.key.schema.validation=false redpanda.key.schema.id.validation=true",
            "confluent.value.subject.name.strategy=TopicNameStrategy redpanda.value.subject.name.strategy=RecordNameStrategy",
        ] {
            assert_eq!(validation(settings), None, "{settings}");
        }
    }
}
