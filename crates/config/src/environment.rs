//! The variables of a container as properties (pure, but for files that variables name).
//!
//! Files written for `apache/kafka`, `confluentinc/cp-kafka`, `bitnami/kafka` and `wurstmeister/kafka` mean the same here:
//!
//! - `KAFKA_X_Y` is the property `x.y`. The prefix goes, the rest becomes lower case, `_` a dot; then three dots a dash and two
//!   an underscore. So `KAFKA_LISTENER_NAME_TC___0_X` is `listener.name.tc-0.x`.
//! - `KAFKA_CFG_X_Y` is the same, as Bitnami has it.
//! - `SORDINI_DEFAULT_X_Y` holds only if nothing else sets `x.y`. The image's scripts use it.
//! - A few names are meant for Java or for a start script. Those with a meaning act, see the modules below.

mod bitnami;
mod secrets;
mod topics;
mod wurstmeister;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

pub(crate) use self::bitnami::FirstAccount;
pub use self::topics::FirstTopic;
use crate::{jaas_file::JAAS_FILE, java_options, settings::DEFAULT_PREFIX};

const PREFIX: &str = "KAFKA_";
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// The `CLUSTER_ID` of Apache Kafka's image and of ours, unless the user sets another.
pub(super) const IMAGE_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// Variables that belong to start scripts: those of `kafka.docker.Constants` of 4.4.0, then those of the other images. The last
/// one belongs to the tools, which run in the same container.
const NOT_PROPERTIES: [&str; 34] = [
    "KAFKA_VERSION",
    "KAFKA_HEAP_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_BASE_DIR",
    "KAFKA_BROKER_PASSWORD",
    "KAFKA_BROKER_USER",
    "KAFKA_CERTIFICATE_PASSWORD",
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLIENT_PASSWORDS",
    "KAFKA_CLIENT_SASL_MECHANISM",
    "KAFKA_CLIENT_USERS",
    "KAFKA_CLUSTER_ID",
    "KAFKA_CONTROLLER_PASSWORD",
    "KAFKA_CONTROLLER_USER",
    "KAFKA_CREATE_TOPICS",
    "KAFKA_CREATE_TOPICS_SEPARATOR",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_EXTRA_FLAGS",
    "KAFKA_HOME",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_INTER_BROKER_PASSWORD",
    "KAFKA_INTER_BROKER_USER",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_KRAFT_VERSION",
    "KAFKA_VOLUME_DIR",
    "KAFKA_BOOTSTRAP_SERVERS",
];

/// Shell commands that wurstmeister's start script runs.
const COMMANDS: [&str; 4] =
    ["BROKER_ID_COMMAND", "HOSTNAME_COMMAND", "PORT_COMMAND", "RACK_COMMAND"];

/// The settings from the environment.
#[derive(Default)]
pub(super) struct Environment {
    /// By key: the value, and the variable that it comes from.
    pub(super) properties: BTreeMap<String, (String, String)>,
    /// The keys that are only derived from variables. A value in a file takes precedence over them.
    pub(super) derived: BTreeSet<String>,
    /// Like `properties`, but these apply only to keys that no other source sets.
    pub(super) defaults: BTreeMap<String, (String, String)>,
    /// The cluster that a new directory is for.
    pub(super) cluster_id: Option<String>,
    /// `CLUSTER_ID` is the image's default, so a volume of another cluster is no mistake.
    pub(super) has_cluster_id_of_image: bool,
    /// The topics and accounts that are created at the first start.
    pub(super) topics: Vec<FirstTopic>,
    pub(super) accounts: Vec<FirstAccount>,
    /// The JAAS file that `KAFKA_OPTS` names, or one that counts because of where it is mounted.
    pub(super) jaas_file: Option<String>,
    pub(super) warnings: Vec<String>,
}

/// All variables, as start scripts see them.
struct Variables<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Variables<'a> {
    /// The first of these that is set to something.
    fn first(&self, names: &[&'a str]) -> Option<(&'a str, &'a str)> {
        let set = |name: &&'a str| Some((*name, *self.0.get(name)?));
        names.iter().filter_map(set).find(|(_, it)| !it.is_empty())
    }

    fn get(&self, name: &'a str) -> Option<&'a str> {
        self.first(&[name]).map(|(_, value)| value)
    }
}

impl Environment {
    /// `read_file` reads the files that variables name: certificates and their passwords.
    pub(super) fn read(
        variables: &[(String, String)],
        read_file: &dyn Fn(&str) -> io::Result<String>,
    ) -> Self {
        let mut all = Self::default();
        for (variable, value) in variables {
            if let Some(key) = property(variable) {
                all.set(&key, &unescaped(value), variable);
            } else if let Some(name) = variable.strip_prefix(DEFAULT_PREFIX) {
                all.defaults.insert(dotted(name), (value.clone(), variable.clone()));
            }
        }
        all.jaas_file = java_options::read(variables).remove(JAAS_FILE);
        let variables = variables.iter();
        let variables = Variables(variables.map(|(name, value)| (&**name, &**value)).collect());
        all.has_cluster_id_of_image = variables.get("CLUSTER_ID") == Some(IMAGE_CLUSTER_ID);
        let mut names = ["CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"];
        // The image's default comes last.
        names.rotate_left(all.has_cluster_id_of_image.into());
        let cluster_id = variables.first(&names);
        all.cluster_id = cluster_id.map(|(_, id)| id.to_owned());
        wurstmeister::read(&mut all, &variables);
        secrets::read(&mut all, &variables, read_file);
        bitnami::read(&mut all, &variables, read_file);
        topics::read(&mut all, &variables);
        for command in COMMANDS.iter().filter(|name| variables.get(name).is_some()) {
            all.warnings.push(format!(
                "{command} is not run. Write what it prints into the variables that need it"
            ));
        }
        all
    }

    fn set(&mut self, key: &str, value: &str, variable: &str) {
        let set = (value.to_owned(), variable.to_owned());
        self.properties.insert(key.to_owned(), set);
    }

    /// Sets a property that is derived from other variables. An explicit property takes precedence.
    fn derive(&mut self, key: &str, value: &str, variable: &str) {
        if !self.properties.contains_key(key) {
            self.set(key, value, variable);
            self.derived.insert(key.to_owned());
        }
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.properties.get(key).map(|(value, _)| value.as_str())
    }
}

/// The images write values into a properties file, so people continue lines with a backslash, and write `\n` in PEM texts. Other
/// backslashes stay: they may be part of a password.
fn unescaped(value: &str) -> String {
    let mut lines = value.split("\\\n");
    let first = lines.next();
    let joined: String = first.into_iter().chain(lines.map(str::trim_start)).collect();
    if joined.contains("-----BEGIN ") { joined.replace("\\n", "\n") } else { joined }
}

/// The property this variable sets, if it is one that sets a property.
fn property(variable: &str) -> Option<String> {
    let name = variable.strip_prefix(PREFIX)?;
    if name.is_empty() || NOT_PROPERTIES.contains(&variable) || variable.starts_with("KAFKA_TLS_") {
        return None;
    }
    if let Some(name) = variable.strip_prefix(BITNAMI_PREFIX) {
        return Some(bitnami::property(name));
    }
    Some(dotted(name))
}

fn dotted(name: &str) -> String {
    name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}
/// The value of `KAFKA_LISTENERS` when only `KAFKA_ADVERTISED_LISTENERS` was given: the same names and ports on every interface.
pub(super) fn listeners_of(advertised: &str) -> String {
    let on_every_interface = |listener: &str| match listener.split_once("://") {
        Some((name, address)) => match address.rsplit_once(':') {
            Some((_, port)) => format!("{name}://0.0.0.0:{port}"),
            None => listener.to_owned(),
        },
        None => listener.to_owned(),
    };
    advertised.split(',').map(on_every_interface).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_continued_as_in_a_properties_file() {
        for (written, meant) in [
            ("required \\\n   a=b;", "required a=b;"),
            (r"-----BEGIN X-----\nAA==\n", "-----BEGIN X-----\nAA==\n"),
            (r" pass\nword", r" pass\nword"),
        ] {
            assert_eq!(unescaped(written), meant);
        }
    }

    /// The expected values are those of `kafka.docker.KafkaDockerWrapper` of Kafka 4.4.0, except for `KAFKA_CFG_`.
    #[test]
    fn variables_map_as_in_the_images() {
        for (variable, want) in [
            ("KAFKA_NODE_ID", Some("node.id")),
            ("KAFKA_LISTENER_NAME_TC___0_SASL", Some("listener.name.tc-0.sasl")),
            ("KAFKA_A__B", Some("a_b")),
            ("KAFKA_A____B", Some("a-.b")),
            ("KAFKA_A_____B", Some("a-_b")),
            ("KAFKA_KAFKA_METRICS_REPORTERS", Some("kafka.metrics.reporters")),
            ("KAFKA__FOO_", Some(".foo.")),
            ("KAFKA_SORDINI_METRICS_LISTENER", Some("sordini.metrics.listener")),
            ("KAFKA_JMX_PORT", Some("jmx.port")),
            ("KAFKA_HEAP_OPTS", None),
            ("KAFKA_LOG4J_ROOT_LOGLEVEL", None),
            ("kafka_node_id", None),
            ("PATH", None),
            ("KAFKA_CFG_NUM_PARTITIONS", Some("num.partitions")),
            (
                "KAFKA_CFG_LISTENER_NAME_SASL_SSL_PLAIN_SASL_JAAS_CONFIG",
                Some("listener.name.sasl_ssl.plain.sasl.jaas.config"),
            ),
        ] {
            assert_eq!(property(variable).as_deref(), want, "{variable}");
        }
    }

    #[test]
    fn listeners_follow_the_advertised_listeners() {
        assert_eq!(
            listeners_of("PLAINTEXT://localhost:9092,TC-0://broker:19092,V6://[::1]:9093"),
            "PLAINTEXT://0.0.0.0:9092,TC-0://0.0.0.0:19092,V6://0.0.0.0:9093"
        );
    }
}
