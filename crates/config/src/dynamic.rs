//! Stored dynamic configuration, which may have values that this version would refuse.
//!
//! Another version, such as Kafka before 4.0, may have accepted them before the directory was taken over. A value that cannot be
//! applied counts as unset, key by key: if it invalidated the others, a retention limit that was lifted would be back, and
//! records would be deleted. A value that this version refuses is never stored: see `check`.

use std::{collections::BTreeMap, fmt};

use crate::{
    Config,
    directories::CORDONED_LOG_DIRS,
    error::{ConfigRefusal, Error, request},
    key::Update,
    table::{self, CHANGEABLE, PER_LISTENER},
};

/// Only the broker itself can judge these keys: they must fit its static configuration.
pub(super) const JUDGED_BY_THE_BROKER: [&str; 3] =
    [CORDONED_LOG_DIRS, "listener.security.protocol.map", "listeners"];

/// The scope of a dynamic value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layer {
    AllBrokers,
    ThisBroker,
}

/// A stored value that counts as none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IgnoredValue {
    pub layer: Layer,
    pub key: String,
    pub reason: String,
}

impl IgnoredValue {
    /// Whether the value is valid or not by the static configuration of its own broker, which no other node knows.
    pub fn is_judged_by_broker(&self) -> bool {
        JUDGED_BY_THE_BROKER.contains(&self.key.as_str())
    }
}

impl fmt::Display for IgnoredValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let of = match self.layer {
            Layer::AllBrokers => "all brokers",
            Layer::ThisBroker => "this broker",
        };
        write!(f, "{}, set for {of}: {}", self.key, self.reason)
    }
}

/// Values by name, for all brokers and for this one.
#[derive(Default)]
struct Layers {
    all: BTreeMap<String, String>,
    own: BTreeMap<String, String>,
}

impl Layers {
    fn of(&mut self, layer: Layer) -> &mut BTreeMap<String, String> {
        match layer {
            Layer::AllBrokers => &mut self.all,
            Layer::ThisBroker => &mut self.own,
        }
    }
}

impl Config {
    /// The configuration with every stored dynamic value that can be applied, and the list of those that cannot.
    pub fn following(
        &self,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> (Config, Vec<IgnoredValue>) {
        let mut ignored = Vec::new();
        let mut stored = Layers::default();
        for (layer, values) in [(Layer::AllBrokers, cluster), (Layer::ThisBroker, broker)] {
            for (key, value) in values {
                match never(layer, key) {
                    Some(reason) => ignored.push(IgnoredValue { layer, key: key.clone(), reason }),
                    None => {
                        stored.of(layer).insert(key.clone(), value.clone());
                    }
                }
            }
        }
        if let Ok(config) = self.with_dynamic(&stored.all, &stored.own) {
            return (config, ignored);
        }
        let stored = self.without_bad(stored, &mut ignored);
        // Each value was accepted with the others, so all are. If not, the configuration from startup still holds.
        let config = self.with_dynamic(&stored.all, &stored.own);
        (config.unwrap_or_else(|_| self.clone()), ignored)
    }

    /// Key by key, and again while that lets another one in: some are only right together.
    fn without_bad(&self, stored: Layers, ignored: &mut Vec<IgnoredValue>) -> Layers {
        let all = stored.all.into_iter();
        let all = all.map(|(key, value)| (Layer::AllBrokers, key, value));
        let own = stored.own.into_iter();
        let own = own.map(|(key, value)| (Layer::ThisBroker, key, value));
        // An unknown key is never invalid, and there is no limit on their number.
        let (mut open, unknown): (Vec<_>, Vec<_>) = all.chain(own).partition(|(_, key, _)| {
            table::broker(key).is_some() || table::of_listener(key).is_some()
        });
        let mut good = Layers::default();
        loop {
            let mut refused = Vec::new();
            let mut rest = Vec::new();
            let count = open.len();
            for (layer, key, value) in open {
                good.of(layer).insert(key.clone(), value.clone());
                if let Err(err) = self.with_dynamic(&good.all, &good.own) {
                    good.of(layer).remove(&key);
                    refused.push(IgnoredValue { layer, key: key.clone(), reason: reason(err) });
                    rest.push((layer, key, value));
                }
            }
            if rest.len() == count || rest.is_empty() {
                ignored.append(&mut refused);
                break;
            }
            open = rest;
        }
        for (layer, key, value) in unknown {
            good.of(layer).insert(key, value);
        }
        good
    }
}

/// Why a key is no dynamic one on this layer, whatever its value.
fn never(layer: Layer, key: &str) -> Option<String> {
    if layer == Layer::AllBrokers && is_per_broker(key) {
        return Some("it can only be set for one broker".to_owned());
    }
    match check_names([key]) {
        Ok(()) => None,
        Err(ConfigRefusal::InvalidRequest(why) | ConfigRefusal::InvalidConfig(why)) => Some(why),
    }
}

fn reason(err: Error) -> String {
    match err {
        Error::Invalid(problems) => {
            problems.into_iter().next().map_or_else(String::new, |problem| problem.reason)
        }
        other => other.to_string(),
    }
}

/// Such a key cannot be set for all brokers at once. Of a listener's keys only its limits can.
pub(super) fn is_per_broker(name: &str) -> bool {
    table::broker(name).is_some_and(|key| key.update == Update::PerBroker)
        || table::of_listener(name).is_some_and(|key| !CHANGEABLE.contains(&key.name))
}

/// Checks that these keys can be set while a broker runs, whatever their values.
pub(super) fn check_names<'a>(
    names: impl IntoIterator<Item = &'a str> + Clone,
) -> Result<(), ConfigRefusal> {
    let among = |is_refused: fn(&str) -> bool| -> Vec<&str> {
        let names = names.clone().into_iter();
        names.filter(|name| is_refused(name)).collect()
    };
    let fixed = among(|name| table::broker(name).is_some_and(|key| key.update == Update::ReadOnly));
    if !fixed.is_empty() {
        return request(format!("Cannot update these configs dynamically: [{}]", fixed.join(", ")));
    }
    let bare = among(|name| PER_LISTENER.contains(&name));
    if !bare.is_empty() {
        return request(format!(
            "These security configs can be dynamically updated only per-listener using the listener prefix: [{}]",
            bare.join(", ")
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka before 4.0 accepted segments of half a mebibyte. If all keys were ignored with that one, records that should be kept
    /// for ever would be deleted after five minutes.
    #[test]
    fn a_key_that_cannot_be_read_does_not_take_the_others_with_it() {
        let (config, ignored) = following(
            "log.segment.bytes=524288 log.retention.ms=-1 message.max.bytes=2000 no.such.key=1",
            "message.max.bytes=x log.cleaner.threads=2",
        );
        let topic = config.topic_settings(&BTreeMap::new());
        assert_eq!(topic.log.retention_ms, -1);
        assert_eq!(topic.log.segment_bytes, 1 << 30);
        assert_eq!(topic.max_message_bytes, 2000, "what is set for all holds");
        assert_eq!(config.log_cleaner_threads, 2);
        assert_eq!(
            ignored,
            [
                "log.segment.bytes, set for all brokers: Invalid value 524288 for configuration log.segment.bytes: \
                 Value must be at least 1048576",
                "message.max.bytes, set for this broker: Invalid value x for configuration message.max.bytes: \
                 Not a number of type INT",
            ]
        );
    }

    /// A conflict between two keys is the fault of neither alone, and the other keys are applied.
    #[test]
    fn values_that_contradict_the_static_configuration_are_ignored_too() {
        let (config, ignored) = following("log.roll.ms=0 log.retention.ms=-1", "");
        assert_eq!(config.topic_settings(&BTreeMap::new()).log.retention_ms, -1);
        assert_eq!(ignored.len(), 1, "{ignored:?}");
    }

    #[test]
    fn read_only_keys_keep_their_values_from_startup() {
        let (config, ignored) = following(
            "node.id=7 max.connections.per.ip=5 listeners=PLAINTEXT://:1",
            "listeners=OTHER://:1 ssl.keystore.password=x",
        );
        assert_eq!((config.node_id, config.max_connections_per_ip), (1, 5));
        let keys: Vec<&str> = ignored.iter().filter_map(|one| one.split(',').next()).collect();
        assert_eq!(keys, ["listeners", "node.id", "ssl.keystore.password", "listeners"]);
    }

    /// The configuration, and the messages about the ignored values.
    fn following(cluster: &str, broker: &str) -> (Config, Vec<String>) {
        let fixed = Config::single_node(&[]).expect("the built-in configuration");
        let map = |settings: &str| -> BTreeMap<String, String> {
            let words = settings.split_whitespace().filter_map(|word| word.split_once('='));
            words.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
        };
        let (config, ignored) = fixed.following(&map(cluster), &map(broker));
        (config, ignored.iter().map(IgnoredValue::to_string).collect())
    }
}
