//! The `server.properties` of each node: the sandbox's defaults, the user's overrides, and what no user may change.
//!
//! If the overrides enable authentication or an authorizer, they apply to the clients' listener alone. The nodes and the sandbox then
//! use two other listeners, as a super user whose password is drawn at the start.

use std::collections::BTreeMap;

use config::properties;
use network::text_file;

use super::{SandboxOptions, node::SandboxNode};
use crate::{ToolResult, connection::target::redirect_key, refuse, usage};

const PROTOCOLS: &str = "listener.security.protocol.map";

/// The super user of a secured sandbox.
const USER: &str = "sordini-sandbox";

/// The value of `sordini.log.dir.reserve.bytes`. The default is 1 GiB, which many CI runners do not have.
const RESERVE_BYTES: &str = "4194304";

type NodeSettings = BTreeMap<String, String>;

/// The settings of `--config` and `--override`.
pub(super) struct SettingOverrides(NodeSettings);

impl SettingOverrides {
    pub(super) fn read(options: &SandboxOptions) -> ToolResult<Self> {
        let mut all = NodeSettings::new();
        if let Some(path) = &options.config {
            let shown = path.display();
            let text = text_file::read_properties(path)
                .or_else(|err| refuse(format!("cannot read {shown}: {err}")))?;
            let lines = properties::parse(&text)
                .or_else(|(line, why)| refuse(format!("{shown}, line {line}: {why}")))?;
            all.extend(lines.into_iter().map(|it| (it.key, it.value)));
        }
        for pair in &options.overrides {
            // The word is not shown, because it may hold a password.
            let Some((key, value)) = pair.split_once('=') else {
                return usage("key=value is expected after each --override");
            };
            all.insert(key.trim().to_owned(), value.to_owned());
        }
        Ok(Self(all))
    }

    pub(super) fn enable_security(&self) -> bool {
        let is_set = |key: &&str| self.0.get(*key).is_some_and(|it| !it.trim().is_empty());
        [PROTOCOLS, "authorizer.class.name"].iter().any(is_set)
    }
}

/// Returns the content of the node's file. The cluster has `count` nodes.
pub(super) fn node_properties(
    node: &SandboxNode,
    voters: &str,
    count: i32,
    overrides: &SettingOverrides,
) -> ToolResult<String> {
    let mut all = defaults(count);
    all.extend(overrides.0.clone());
    if node.id != 1 {
        // Only one node can have a fixed port, so the others take free ones.
        for key in ["sordini.console.listener", "sordini.metrics.listener"] {
            if let Some((host, _)) = all[key].rsplit_once(':') {
                all.insert(key.to_owned(), format!("{host}:0"));
            }
        }
    }
    let mut advertised = format!("PLAINTEXT://{}", node.broker.address);
    if let Some((port, password)) = &node.internal {
        advertised += &format!(",SANDBOX://{}", port.address);
        secure(&mut all, password);
        let has_console = !all["sordini.console.listener"].is_empty();
        let services = [("console", has_console), ("registry", node.registry.is_some())];
        for (name, _) in services.iter().filter(|(_, is_served)| *is_served) {
            let key = format!("sordini.{name}.security.listener");
            all.entry(key).or_insert_with(|| "PLAINTEXT".to_owned());
        }
    }
    let registry = node.registry.as_ref().map(|it| it.address.to_string());
    let fixed = [
        ("process.roles", "broker,controller"),
        ("node.id", &node.id.to_string()),
        ("controller.quorum.voters", voters),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", &format!("{advertised},CONTROLLER://{}", node.controller.address)),
        ("advertised.listeners", &advertised),
        ("sordini.registry.listener", &registry.unwrap_or_default()),
        ("log.dirs", "data"),
        ("metadata.log.dir", "data"),
    ];
    for (key, value) in fixed {
        if all.insert(key.to_owned(), value.to_owned()).is_some() {
            return usage(format!(
                "{key} cannot be overridden, because the sandbox sets it for each node"
            ));
        }
    }
    Ok(all.iter().map(|(key, value)| line(key, value)).collect())
}

/// Returns the client properties of the super user.
pub(super) fn super_user_properties(password: &str) -> [(&'static str, String); 3] {
    [
        ("security.protocol", "SASL_PLAINTEXT".to_owned()),
        ("sasl.mechanism", "PLAIN".to_owned()),
        ("sasl.jaas.config", jaas(password)),
    ]
}

/// Returns the content of the tools' file. It leads them from the clients' `servers` to `admin_servers`, where the super user has its
/// account.
pub(super) fn tool_properties(servers: &str, admin_servers: &str, password: &str) -> String {
    let account = super_user_properties(password).map(|(key, value)| line(key, &value));
    account.concat() + &line(&redirect_key(servers), admin_servers)
}

/// Returns the JAAS text of the super user, for both ends of a connection.
fn jaas(password: &str) -> String {
    format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{USER}\" password=\"{password}\" \
         user_{USER}=\"{password}\";"
    )
}

fn defaults(count: i32) -> NodeSettings {
    let replicas = &*count.min(3).to_string();
    let min_isr = if count < 3 { "1" } else { "2" };
    let defaults = [
        ("group.initial.rebalance.delay.ms", "0"),
        ("default.replication.factor", replicas),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", replicas),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", replicas),
        ("transaction.state.log.min.isr", min_isr),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.replication.factor", replicas),
        ("share.coordinator.state.topic.min.isr", min_isr),
        ("sordini.console.listener", ""),
        ("sordini.log.dir.reserve.bytes", RESERVE_BYTES),
        ("sordini.log.flush.single.replica", "false"),
        ("sordini.metrics.listener", ""),
    ];
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    defaults.into_iter().map(owned).collect()
}

fn secure(all: &mut NodeSettings, password: &str) {
    all.remove("security.inter.broker.protocol");
    let map = all.remove(PROTOCOLS).unwrap_or_default().to_uppercase();
    let mut protocols = map.split(',').filter_map(|it| it.trim().strip_prefix("PLAINTEXT:"));
    let protocol = protocols.next().unwrap_or("PLAINTEXT");
    let others = all.remove("super.users").map(|it| format!(";{it}"));
    let has_authorizer = all.contains_key("authorizer.class.name");
    let mut set = |key: &str, value: &str| all.insert(key.to_owned(), value.to_owned());
    set(
        PROTOCOLS,
        &format!("PLAINTEXT:{protocol},SANDBOX:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"),
    );
    set("inter.broker.listener.name", "SANDBOX");
    set("sasl.mechanism.inter.broker.protocol", "PLAIN");
    set("sasl.mechanism.controller.protocol", "PLAIN");
    for listener in ["sandbox", "controller"] {
        set(&format!("listener.name.{listener}.sasl.enabled.mechanisms"), "PLAIN");
        set(&format!("listener.name.{listener}.plain.sasl.jaas.config"), &jaas(password));
    }
    if has_authorizer || others.is_some() {
        set("super.users", &format!("User:{USER}{}", others.unwrap_or_default()));
    }
}

fn line(key: &str, value: &str) -> String {
    format!("{}={}\n", escape(key), escape(value))
}

/// Escapes a key or a value for a properties file.
fn escape(text: &str) -> String {
    let escaped = |c: char| match c {
        '\n' => "\\n".to_owned(),
        '\r' => "\\r".to_owned(),
        '\\' | ' ' | '\t' | '=' | ':' | '#' | '!' => format!("\\{c}"),
        _ => c.to_string(),
    };
    text.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_node_reads_each_key_and_value_as_it_was_given(key in "[ -~]{1,9}", value in "[ -~\n\r\tä]{0,30}") {
            let read = properties::parse(&format!("{}={}\n", escape(&key), escape(&value))).unwrap();
            prop_assert_eq!(Vec::from_iter(read.into_iter().map(|it| (it.key, it.value))), [(key, value)]);
        }
    }
}
