//! The settings of the schema registry.

use protocol::topic_name;

use crate::{
    http::{HttpListener, Keys, Listeners},
    settings::Reader,
};

const KEYS: Keys = Keys {
    listener: "sordini.registry.listener",
    security_listener: "sordini.registry.security.listener",
    hosts: "sordini.registry.hosts",
};

const TOPIC: &str = "sordini.registry.topic";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryConfig {
    /// `sordini.registry.listener` is set. A broker then writes the topic, and every node guards it.
    pub is_on: bool,
    /// Where a broker serves the registry. Only the configuration of the start has it.
    pub listener: Option<HttpListener>,
    /// The topic with the schemas. Validation reads it also while another registry writes it.
    pub topic: String,
    /// The level of subjects without a config, in upper case: `BACKWARD`, `FULL_TRANSITIVE` and so on.
    pub compatibility_level: String,
}

impl RegistryConfig {
    pub(super) fn read(read: &mut Reader<'_>, listeners: Listeners<'_>) -> Self {
        let topic = read.text(TOPIC);
        match topic_name::check(&topic) {
            Err(why) => read.refuse(TOPIC, why),
            Ok(()) if topic.starts_with("__") => {
                read.refuse(TOPIC, "names that begin with __ are for Kafka's own topics");
            }
            Ok(()) => (),
        }
        Self {
            is_on: !read.text(KEYS.listener).is_empty(),
            listener: HttpListener::read(read, &KEYS, listeners),
            topic,
            compatibility_level: (read.text("sordini.registry.compatibility.level")).to_uppercase(),
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let listener = self.listener.as_ref().filter(|it| it.exposes_passwords())?;
        Some(format!(
            "the schema registry's clients send their passwords unencrypted, because the listener {} has no TLS ({})",
            listener.security.name, KEYS.security_listener
        ))
    }
}
