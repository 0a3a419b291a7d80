//! Unsupported settings that are refused, because ignoring them silently would be dangerous.

use cluster::ResourceKind;

use crate::{Config, settings::Reader};

pub(super) fn refuse(read: &mut Reader<'_>, config: &Config) {
    const PRINCIPALS: &str = "principal.builder.class";
    const OTHER_NAMES: &str = "users would have other names";
    const ALLOWED: &str = "everything that it forbids would be allowed. To limit topics, remove the key and set sordini.max.partitions \
                           or sordini.min.replication.factor";
    refuse_class(read, "alter.config.policy.class.name", ALLOWED);
    refuse_class(read, "client.quota.callback.class", "clients would have no limits");
    refuse_class(read, "create.topic.policy.class.name", ALLOWED);
    refuse_class(read, PRINCIPALS, OTHER_NAMES);
    for listener in config.listeners.iter().chain(&config.controller_listeners) {
        read.of_listener(&listener.name, |read| {
            if read.is_own(PRINCIPALS) {
                refuse_class(read, PRINCIPALS, OTHER_NAMES);
            }
        });
    }
}

/// Kafka's default class is accepted: naming it changes nothing.
fn refuse_class(read: &mut Reader<'_>, name: &'static str, result: &str) {
    let default = Config::key(ResourceKind::Broker, name).and_then(|key| key.default);
    let class = read.text(name);
    if !class.is_empty() && default != Some(&class) {
        read.refuse(name, &format!("Java classes cannot be loaded, so {result}"));
    }
}
