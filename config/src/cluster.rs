//! Checks for settings with which a node would not find the others, or would connect to them less securely than configured.

use crate::{
    Config,
    environment::IMAGE_CLUSTER_ID,
    listeners,
    settings::{Reader, Settings},
};

/// A node cannot tell whether other brokers have the same `zookeeper.connect`.
pub(super) const ALONE: &str = "this broker is a cluster of its own, also if others have the same zookeeper.connect. Several brokers need \
                                controller.quorum.voters (KAFKA_CONTROLLER_QUORUM_VOTERS)";

impl Config {
    /// A warning if a variable names another cluster than `actual`, the one that the node's volume belongs to.
    #[doc(hidden)]
    pub fn warning_of_cluster_id(&self, actual: &str) -> Option<String> {
        let named = self.cluster_id.as_deref()?;
        (named != actual && named != IMAGE_CLUSTER_ID).then(|| {
            format!(
                "KAFKA_KRAFT_CLUSTER_ID or KAFKA_CLUSTER_ID is {named}, but this node belongs to the cluster {actual}. With an empty \
                 volume it would not join that cluster. Set the variable to {actual}"
            )
        })
    }
}

pub(super) fn refuse(read: &mut Reader<'_>, config: &Config) {
    refuse_quorum(read, config);
    refuse_zookeeper(read, config);
    // A single node talks to no other broker, and needs none of these settings.
    if config.is_broker && !config.is_whole_quorum() {
        refuse_inter_broker(read, config);
    }
}

fn refuse_quorum(read: &mut Reader<'_>, config: &Config) {
    let roles = read.list("process.roles");
    let id = read.int("node.id");
    let voters = listeners::voters(read);
    let servers = config.controller_quorum_bootstrap_servers.len();
    let is_told = 0 < servers;
    if roles == ["broker"] {
        if voters.is_empty() && !is_told || voters.iter().any(|voter| voter.id == id) {
            read.refuse(
                "process.roles",
                "a node that is only a broker needs the controllers of its cluster in controller.quorum.voters or \
                 controller.quorum.bootstrap.servers, and must not be one of them",
            );
        }
    } else if (roles == ["controller"] && !is_told || !voters.is_empty())
        && voters.iter().all(|voter| voter.id != id)
    {
        read.refuse(
            "controller.quorum.voters",
            &format!("node {id} has the role of a controller, and is not among the voters"),
        );
    } else if 1 < voters.len().max(servers) && read.list("controller.listener.names").is_empty() {
        read.refuse(
            "controller.quorum.voters",
            "the other controllers reach this one by a listener that controller.listener.names names",
        );
    }
}

/// Brokers that expect to meet in ZooKeeper would each be a cluster, and clients would take those for one.
fn refuse_zookeeper(read: &mut Reader<'_>, config: &Config) {
    const OFFSETS: &str = "offsets.topic.replication.factor";
    const REPLICAS: [&str; 5] = [
        "default.replication.factor",
        "min.insync.replicas",
        OFFSETS,
        "transaction.state.log.min.isr",
        "transaction.state.log.replication.factor",
    ];
    let settings = read.settings();
    let is_several = |key: &&str| {
        let value = settings
            .fixed
            .get(*key)
            .and_then(|it| it.value.trim().parse().ok());
        value.is_some_and(|count: i32| 1 < count)
    };
    // Brokers are usually numbered from 0 or 1, and a single one must lower Kafka's default of three replicas.
    let is_later_broker =
        (2..10).contains(&config.node_id) && !settings.fixed.contains_key(OFFSETS);
    let key = REPLICAS
        .into_iter()
        .find(is_several)
        .or(is_later_broker.then_some(OFFSETS));
    if let Some(key) = key.filter(|_| relies_on_zookeeper(settings, config)) {
        read.refuse(
            key,
            "it needs several brokers, and they do not find each other by zookeeper.connect. In its place, give each broker \
             KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka1:9093,2@kafka2:9093,3@kafka3:9093 with your ids and hosts, and \
             KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER. Add CONTROLLER://:9093 to KAFKA_LISTENERS, and CONTROLLER:PLAINTEXT to \
             KAFKA_LISTENER_SECURITY_PROTOCOL_MAP. If this is the only broker, set the value to 1",
        );
    }
}

pub(super) fn warning_of_zookeeper(settings: &Settings, config: &Config) -> Option<String> {
    relies_on_zookeeper(settings, config).then(|| ALONE.to_owned())
}

/// Is ZooKeeper the only place where the settings expect other nodes?
fn relies_on_zookeeper(settings: &Settings, config: &Config) -> bool {
    settings
        .set_value("zookeeper.connect")
        .is_some_and(|it| !it.trim().is_empty())
        && config.controller_quorum_voters.is_empty()
        && config.controller_quorum_bootstrap_servers.is_empty()
}

fn refuse_inter_broker(read: &mut Reader<'_>, config: &Config) {
    const PROTOCOL: &str = "security.inter.broker.protocol";
    let name = &config.inter_broker_listener_name;
    let Some(listener) = config.listeners.iter().find(|it| it.name == *name) else {
        return;
    };
    let wanted = read.text(PROTOCOL);
    if read.settings().is_set(PROTOCOL)
        && *name != wanted
        && listener.protocol.to_string() != wanted
    {
        read.refuse(PROTOCOL, "no listener has this protocol");
    }
    if config
        .advertised_listeners
        .iter()
        .all(|it| it.name != *name)
    {
        let why = format!(
            "{name} must be among them: other brokers reach this one there (inter.broker.listener.name)"
        );
        read.refuse("advertised.listeners", &why);
    }
    if let (Some(login), Some(sasl)) = (&config.inter_broker_login, config.sasl.get(name))
        && !sasl.mechanisms.contains_key(&login.mechanism())
    {
        let why = format!("the listener {name} does not offer it (sasl.enabled.mechanisms)");
        read.refuse("sasl.mechanism.inter.broker.protocol", &why);
    }
}

/// A single node starts without credentials for other brokers. That matters when one joins.
pub(super) fn warning_of_login(settings: &Settings, config: &Config) -> Option<String> {
    const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
    let listener = &config.inter_broker_listener_name;
    let is_meant = settings.is_set(MECHANISM) && config.sasl.contains_key(listener);
    (is_meant && config.is_broker && config.inter_broker_login.is_none()).then(|| {
        format!(
            "the JAAS text and token settings of the listener {listener} give no login by {MECHANISM}. This node needs none while it \
             is alone, but it cannot replicate from brokers that join it"
        )
    })
}
