//! The keys as the operator sees them: the list of their values, and the warnings about those that are unknown or have no effect.

use std::collections::BTreeSet;

use crate::{
    authorizer::{ALLOW_EVERYONE, SUPER_USERS},
    providers::PROVIDERS,
    settings::{Origin, Settings, UsedKeys},
    table, tiering,
};

impl Settings {
    /// Every key of the table, then the known keys outside of it that are set. Secrets are hidden.
    pub(super) fn listing(&self) -> Vec<(&str, Option<String>, Option<&Origin>)> {
        let known =
            table::broker_keys().map(|key| (key.name, self.value(key), !key.is_sensitive()));
        let others = self.fixed.iter();
        let others = others.filter(|(name, _)| table::broker(name).is_none());
        let others = others
            .filter_map(|(name, it)| Some((&**name, Some(&*it.value), self.is_public(name)?)));
        known
            .chain(others)
            .map(|(name, value, is_public)| {
                let value = value.map(|it| if is_public { it } else { "[hidden]" });
                let origin = self.fixed.get(name).map(|setting| &setting.origin);
                (name, value.map(str::to_owned), origin)
            })
            .collect()
    }

    /// Whether the value of a key outside of the table may be printed. `None` if the key is unknown.
    fn is_public(&self, name: &str) -> Option<bool> {
        if self.is_plugin_key(name) {
            Some(tiering::is_public(self, name))
        } else if name.starts_with(PROVIDERS) {
            // A provider's parameter may be a credential.
            Some(name.ends_with(".class"))
        } else if [SUPER_USERS, ALLOW_EVERYONE].contains(&name) {
            Some(true)
        } else {
            table::of_listener(name).map(|key| !key.is_sensitive())
        }
    }

    /// Keys of Kafka that were set dynamically and have no effect. Unknown keys are not among them, because any client can make
    /// up any number of those.
    pub(super) fn idle_dynamic(&self, used: &UsedKeys) -> Vec<String> {
        let set: BTreeSet<&String> = self.cluster.keys().chain(self.broker.keys()).collect();
        // A plug-in's key is read from the static configuration only.
        let is_idle = |name: &&String| match table::broker(name) {
            Some(_) => !used.contains(name.as_str()),
            None => self.is_plugin_key(name) && self.fixed.contains_key(*name),
        };
        set.into_iter().filter(is_idle).cloned().collect()
    }

    fn is_plugin_key(&self, name: &str) -> bool {
        tiering::has_plugin_prefix(self, name) && table::broker(name).is_none()
    }

    /// Unknown keys and values in quotes one by one; keys without effect in one line, since every image of Kafka brings many.
    pub(super) fn warnings(&self, used: &UsedKeys) -> Vec<String> {
        let mut warnings = Vec::new();
        let mut idle = Vec::new();
        let mut of_zookeeper = Vec::new();
        for (name, setting) in &self.fixed {
            if setting.origin == Origin::BuiltIn || name.starts_with(PROVIDERS) {
                continue;
            }
            if used.contains(name.as_str()) {
                // They were meant for a shell. In `log.dirs` they would name another folder, as with Apache Kafka.
                let has_quotes = |quote| {
                    setting.value.len() > 1
                        && setting.value.starts_with(quote)
                        && setting.value.ends_with(quote)
                };
                if has_quotes('"') || has_quotes('\'') {
                    warnings.push(format!(
                        "the quotes around the value of {name} ({}) are taken as part of it",
                        setting.origin
                    ));
                }
                continue;
            }
            if name.starts_with("zookeeper.") {
                of_zookeeper.push(name.as_str());
            } else if table::broker(name).is_some()
                || name.starts_with("listener.name.")
                || self.is_plugin_key(name)
            {
                idle.push(name.as_str());
            } else {
                warnings.push(format!(
                    "unknown configuration key {name} ({}), ignored",
                    setting.origin
                ));
            }
        }
        if !of_zookeeper.is_empty() {
            warnings.push(format!(
                "ZooKeeper holds no metadata, and these have no effect: {}",
                of_zookeeper.join(", ")
            ));
        }
        if !idle.is_empty() {
            warnings
                .push(format!("configuration keys that have no effect here: {}", idle.join(", ")));
        }
        warnings
    }
}
