//! Checks for settings with which a node would not find the others, or would connect to them less securely than configured.

use crate::{
    Config,
    environment::IMAGE_CLUSTER_ID,
    listeners,
    settings::{Reader, Settings},
};

impl Config {
    /// [`Self::cluster_id`], unless it is only the container image's default.
    pub fn chosen_cluster_id(&self) -> Option<String> {
        self.cluster_id.clone().filter(|it| it != IMAGE_CLUSTER_ID)
    }

    /// A warning if a variable names another cluster than `actual`, the one that the node's volume belongs to.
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
    } else if 1 < voters.len().max(servers) && config.controller_listener_name.is_none() {
        read.refuse(
            "controller.quorum.voters",
            "the other controllers reach this one by a listener that controller.listener.names names",
        );
    }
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
    if config.advertised_listeners.iter().all(|it| it.name != *name) {
        let why = format!(
            "{name} must be among them: other brokers reach this one there (inter.broker.listener.name)"
        );
        read.refuse("advertised.listeners", &why);
    }
    let credentials = &config.inter_broker_credentials;
    if let (Some(credentials), Some(sasl)) = (credentials, config.sasl.get(name))
        && !sasl.mechanisms.contains_key(&credentials.mechanism())
    {
        let why = format!("the listener {name} does not offer it (sasl.enabled.mechanisms)");
        read.refuse("sasl.mechanism.inter.broker.protocol", &why);
    }
}

/// A single node starts without credentials for other brokers. That matters when one joins.
pub(super) fn missing_credentials_warning(settings: &Settings, config: &Config) -> Option<String> {
    const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
    let listener = &config.inter_broker_listener_name;
    let is_meant = settings.is_set(MECHANISM) && config.sasl.contains_key(listener);
    let has_credentials = config.inter_broker_credentials.is_some();
    (is_meant && config.is_broker && !has_credentials).then(|| {
        format!(
            "the JAAS text and token settings of the listener {listener} give no credentials for {MECHANISM}. This node needs none while it \
             is alone, but it cannot replicate from brokers that join it"
        )
    })
}
