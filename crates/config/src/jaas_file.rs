//! The JAAS file that `-Djava.security.auth.login.config` names in `KAFKA_OPTS`.

use std::{collections::BTreeMap, path::PathBuf};

use network::text_file;
use security::sasl::{
    SaslMechanism,
    jaas::{self, JaasEntry},
};

use crate::java_options::java_property;

/// The property of Java that names it.
pub(super) const JAAS_FILE: &str = "java.security.auth.login.config";

#[derive(Debug, Clone)]
pub struct JaasFile {
    path: PathBuf,
    /// Or why the file cannot be read, which matters only if one of its entries is needed.
    contexts: Result<BTreeMap<String, Vec<JaasEntry>>, String>,
    pub(super) zookeeper: Option<JaasEntry>,
}

impl JaasFile {
    /// The file that this process is told of.
    pub fn of_process() -> Option<Self> {
        Some(Self::read(&java_property(JAAS_FILE)?, java_property))
    }

    /// `property` gives the values of Java's properties, to which the file may refer.
    pub(super) fn read(path: &str, property: impl Fn(&str) -> Option<String>) -> Self {
        let path = PathBuf::from(path.trim_start_matches("file:"));
        let text = text_file::read_properties(&path).map_err(|err| err.to_string());
        let zookeeper = text.as_deref().ok().and_then(jaas::zookeeper_entry);
        let zookeeper = zookeeper.and_then(|mut it| it.expand(&property).is_ok().then_some(it));
        let contexts = text.and_then(|text| {
            let mut contexts = jaas::parse_file(&text).map_err(|err| err.to_string())?;
            for entry in contexts.values_mut().flatten() {
                entry.expand(&property)?;
            }
            Ok(contexts)
        });
        Self { path, contexts, zookeeper }
    }

    /// A listener's own context goes before that of all. Fails with a sentence that names the file.
    pub(super) fn of_listener(
        &self,
        listener: &str,
        mechanism: SaslMechanism,
    ) -> Result<JaasEntry, String> {
        let own = format!("{}.{}", listener.to_lowercase(), jaas::SERVER);
        let has_own = self.contexts.as_ref().is_ok_and(|it| it.contains_key(&own));
        self.entry(if has_own { &own } else { jaas::SERVER }, mechanism)
    }

    /// How the tools log in. Fails with a sentence that names the file.
    pub fn of_client(&self, mechanism: SaslMechanism) -> Result<JaasEntry, String> {
        self.entry("KafkaClient", mechanism)
    }

    fn entry(&self, context: &str, mechanism: SaslMechanism) -> Result<JaasEntry, String> {
        let path = self.path.display();
        let contexts = self.contexts.as_ref();
        let contexts =
            contexts.map_err(|why| format!("The JAAS file {path} cannot be used: {why}"))?;
        let entries = contexts.get(context).into_iter().flatten();
        entries
            .filter(|entry| entry.module.serves(mechanism))
            .cloned()
            .reduce(JaasEntry::followed_by)
            .ok_or_else(|| {
                format!("The JAAS file {path} has no login module of {mechanism} in {context}")
            })
    }
}
