//! Listeners that are added and removed while the broker runs (KIP-226): `listeners` and `listener.security.protocol.map`, set for one
//! broker.
//!
//! An open listener keeps its address, its protocol and its settings until it is closed, as in Kafka. `advertised.listeners` is
//! fixed at startup. An added listener is advertised by its own address.

use std::collections::BTreeMap;

use crate::{
    Config,
    error::{ConfigRefusal, invalid_dynamic},
    listeners::{self, Listener, Protocol},
    table::{self, CHANGEABLE, PER_LISTENER},
};

impl Config {
    /// Merges the listeners of this static configuration into `next`. Advertised listeners stay.
    pub(super) fn with_listeners_of(&self, mut next: Config) -> Config {
        let is_advertised = |it: &&Listener| find(&self.advertised_listeners, &it.name).is_some();
        for listener in self.listeners.iter().filter(is_advertised) {
            if find(&next.listeners, &listener.name).is_none() {
                next.listeners.push(listener.clone());
            }
        }
        let is_added = |it: &&Listener| find(&self.listeners, &it.name).is_none();
        let added = next.listeners.iter().filter(is_added);
        let added = added.map(|it| listeners::reachable(it.clone(), &self.settings));
        next.advertised_listeners =
            self.advertised_listeners.iter().cloned().chain(added).collect();
        next.controller_listeners.clone_from(&self.controller_listeners);
        next.advertised_controller_listeners.clone_from(&self.advertised_controller_listeners);
        next.keeping(self)
    }

    /// Listeners that are open now stay as they are.
    pub fn keeping(mut self, now: &Config) -> Config {
        let keep = |listeners: &mut Vec<Listener>, now: &[Listener]| {
            for listener in listeners {
                if let Some(open) = find(now, &listener.name) {
                    listener.clone_from(open);
                }
            }
        };
        keep(&mut self.listeners, &now.listeners);
        keep(&mut self.advertised_listeners, &now.advertised_listeners);
        for listener in self.listeners.iter().chain(&self.controller_listeners) {
            let name = &listener.name;
            let open = find(&now.listeners, name).or(find(&now.controller_listeners, name));
            if open.is_some() {
                self.sasl.remove(name);
                let sasl = now.sasl.get(name).cloned();
                self.sasl.extend(sasl.map(|sasl| (name.clone(), sasl)));
            }
        }
        self
    }

    /// Checks that `next` keeps the advertised listeners, and changes none that is open `now`. `self` is the static configuration.
    pub fn check_listeners(&self, now: &Config, next: &Config) -> Result<(), ConfigRefusal> {
        let named = next.named();
        let mut advertised = self.advertised_listeners.iter();
        if advertised.any(|it| !named.contains(&it.name)) {
            let advertised = self.advertised_listeners.iter().map(|it| it.name.as_str());
            let advertised = advertised.collect::<Vec<_>>().join(", ");
            let named = named.join(", ");
            return invalid_dynamic(&format!(
                "Advertised listeners '{advertised}' must be a subset of listeners '{named}'"
            ));
        }
        let mut controllers = self.controller_listeners.iter();
        // No setting names the listener of a quorum that was found by ZooKeeper.
        let is_configured = !self.controller_listeners.is_empty() && self.settings.quorum.is_none();
        if is_configured && !controllers.any(|it| named.contains(&it.name)) {
            return Err(ConfigRefusal::InvalidRequest(
                "requirement failed: controller.listener.names must contain at least one value appearing in the 'listeners' \
                 configuration when running the KRaft controller role"
                    .to_owned(),
            ));
        }
        let protocols = next.protocols();
        for listener in now.listeners.iter().filter(|it| named.contains(&it.name)) {
            let name = &listener.name;
            if protocols.get(name).is_some_and(|it| *it != listener.protocol) {
                return invalid_dynamic(&format!(
                    "Security protocol cannot be updated for existing listener ListenerName({name})"
                ));
            }
            let prefix = table::prefix_of(name);
            let is_changed = |key: &str| {
                let own = key.strip_prefix(&prefix);
                let is_fixed = |own| !CHANGEABLE.contains(&own) && !PER_LISTENER.contains(&own);
                own.is_some_and(is_fixed)
                    && now.settings.set_value(key) != next.settings.set_value(key)
            };
            if now.settings.names().chain(next.settings.names()).any(is_changed) {
                return invalid_dynamic(&format!(
                    "Configs cannot be updated dynamically for existing listener ListenerName({name}), restart broker or create a \
                     new listener for update"
                ));
            }
        }
        Ok(())
    }

    /// The names in `listeners`, whether or not they are open.
    fn named(&self) -> Vec<String> {
        let value = table::broker("listeners").and_then(|key| self.settings.value(key));
        let names =
            value.unwrap_or_default().split(',').filter_map(|entry| entry.split_once("://"));
        names.map(|(name, _)| name.trim().to_uppercase()).collect()
    }

    fn protocols(&self) -> BTreeMap<String, Protocol> {
        let map = self.settings.set_value("listener.security.protocol.map");
        map.and_then(|map| listeners::protocols(map).ok()).unwrap_or_default()
    }
}

fn find<'a>(listeners: &'a [Listener], name: &str) -> Option<&'a Listener> {
    listeners.iter().find(|it| it.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_come_and_go_beside_those_that_are_advertised() {
        let fixed = fixed(&[("advertised.listeners", "A://a:1")]);
        let more = with(&fixed, "A://:5,C://h:3", &[]);
        assert_eq!(shown(&more.listeners), "A://:1 C://h:3");
        assert_eq!(shown(&more.advertised_listeners), "A://a:1 C://h:3");
        assert_eq!(fixed.check_listeners(&fixed, &more), Ok(()));
        // While it is open, an added one stays where it is, too.
        let moved = with(&fixed, "A://:5,C://other:4", &[]).keeping(&more);
        assert_eq!(shown(&moved.advertised_listeners), "A://a:1 C://h:3");
        assert_eq!(shown(&with(&fixed, "A://:1", &[]).keeping(&moved).listeners), "A://:1");
    }

    #[test]
    fn all_are_advertised_if_nothing_else_is_said() {
        let fixed = fixed(&[]);
        let fewer = with(&fixed, "A://:1", &[]);
        let refused = format!("{:?}", fixed.check_listeners(&fixed, &fewer));
        assert!(
            refused.contains("Advertised listeners 'A, B' must be a subset of listeners 'A'"),
            "{refused}"
        );
        assert_eq!(shown(&fewer.listeners), "A://:1 B://:2");
    }

    #[test]
    fn a_broker_can_go_back_to_the_default_listener() {
        let fixed = Config::single_node(&[]).expect("a configuration");
        let map = [("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,C:PLAINTEXT")];
        let more = with(&fixed, "PLAINTEXT://:9092,C://h:3", &map);
        assert_eq!(fixed.check_listeners(&more, &fixed), Ok(()));
    }

    #[test]
    fn an_open_listener_keeps_its_protocol_and_its_settings() {
        let fixed = fixed(&[]);
        let check = |settings: &[(&str, &str)]| {
            let next = with(&fixed, "A://:1,B://:2,C://:3", settings);
            fixed.check_listeners(&fixed, &next)
        };
        assert_eq!(check(&[]), Ok(()));
        assert_eq!(check(&[("listener.name.c.sasl.enabled.mechanisms", "PLAIN")]), Ok(()));
        assert_eq!(check(&[("listener.name.a.max.connections", "5")]), Ok(()));
        for (key, value, why) in [
            ("listener.name.a.sasl.enabled.mechanisms", "PLAIN", "create a new listener"),
            (
                "listener.security.protocol.map",
                "A:SASL_PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT",
                "Security protocol",
            ),
        ] {
            let refused = format!("{:?}", check(&[(key, value)]));
            assert!(refused.contains(why), "{refused}");
        }
    }

    fn fixed(settings: &[(&str, &str)]) -> Config {
        let own = [
            ("listeners", "A://:1,B://:2"),
            ("listener.security.protocol.map", "A:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT"),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ];
        Config::single_node(&[&own, settings].concat()).expect("a configuration")
    }

    fn with(fixed: &Config, listeners: &str, settings: &[(&str, &str)]) -> Config {
        let own = [&[("listeners", listeners)], settings].concat();
        let own = own.iter();
        let own = own.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let next = fixed.with_dynamic(&BTreeMap::new(), &own);
        next.expect("a configuration")
    }

    fn shown(listeners: &[Listener]) -> String {
        let shown: Vec<String> = listeners.iter().map(Listener::to_string).collect();
        shown.join(" ")
    }
}
