//! The settings of a broker that names a ZooKeeper and no quorum. The node finds its quorum there while it starts.

use std::{collections::BTreeMap, time::Duration};

use security::sasl::Secret;
use storage::{directory, disk};

use crate::{
    Config,
    address::{host_and_port, is_loopback},
    error::Error,
    listeners::Listener,
    settings::{Origin, Reader, Setting, ZooKeeperQuorum, milliseconds},
};

const CONNECT: &str = "zookeeper.connect";
const TIMEOUT: &str = "zookeeper.connection.timeout.ms";
const SET_ACL: &str = "zookeeper.set.acl";

/// Apache Kafka's defaults.
const TIMEOUT_MS: i64 = 18_000;
const PORT: u16 = 2181;
pub const FIRST_GENERATED_ID: i32 = 1001;

#[derive(Debug, Clone)]
pub struct ZooKeeper {
    /// `host:port`
    pub servers: Vec<String>,
    /// Empty, or a path without a slash at its end.
    pub chroot: String,
    pub connection_timeout: Duration,
    /// The settings require TLS, or ACLs on znodes without a password. The client has neither TLS nor Kerberos.
    pub is_secured: bool,
    /// The user and the password for DIGEST-MD5.
    pub credentials: Option<(String, Secret)>,
    /// Only that user may use the znodes that this broker creates.
    pub sets_acl: bool,
    /// No setting gives this broker an id.
    pub generates_id: bool,
    /// All servers are on loopback. Testcontainers names such a server, and expects the image to have it.
    pub is_on_loopback: bool,
    /// `zookeeper.connection.timeout.ms` is set.
    pub has_timeout: bool,
    /// This machine's name.
    pub own_host: String,
}

impl Config {
    /// `Some` if ZooKeeper is the only place where the settings expect other nodes.
    pub fn zookeeper(&self) -> Option<&ZooKeeper> {
        self.zookeeper.as_ref()
    }

    /// Makes this node a member of a dynamic quorum, also in the configurations that follow from this one. Returns the new warnings.
    ///
    /// # Errors
    /// If the node joins others, and its settings only suffice for a single one.
    pub fn set_quorum(&mut self, quorum: ZooKeeperQuorum) -> Result<Vec<String>, Error> {
        self.set_node_id(quorum.node_id);
        quorum.apply(self);
        self.settings.quorum = Some(quorum);
        let mut checked = Config::build(self.settings.clone())?;
        self.tls = checked.tls;
        checked.warnings.retain(|it| !self.warnings.contains(it));
        Ok(checked.warnings)
    }

    /// A generated id stays with its volume, also for the tools and after `zookeeper.connect` was removed.
    pub(super) fn restore_generated_id(&mut self) {
        if self.settings.is_built_in("node.id")
            && let Some(id @ FIRST_GENERATED_ID..) =
                directory::node_id(&*disk::real(), &self.metadata_log_dir)
        {
            self.set_node_id(id);
        }
    }

    fn set_node_id(&mut self, id: i32) {
        if std::mem::replace(&mut self.node_id, id) != id {
            for key in ["node.id", "broker.id"] {
                let id = Setting::new(&id.to_string(), Origin::BuiltIn);
                self.settings.fixed.insert(key.to_owned(), id);
            }
        }
    }
}

impl ZooKeeper {
    pub(super) fn read(read: &mut Reader<'_>, config: &Config) -> Option<Self> {
        let settings = read.settings();
        let value = |key: &str| settings.fixed.get(key).map_or("", |it| it.value.trim());
        let connect = value(CONNECT);
        if connect.is_empty()
            || !config.controller_quorum_voters.is_empty()
            || !config.controller_quorum_bootstrap_servers.is_empty()
        {
            return None;
        }
        read.mark_used(CONNECT);
        let timeout_ms = value(TIMEOUT).parse().ok();
        if timeout_ms.is_some() {
            read.mark_used(TIMEOUT);
        }
        let (servers, chroot) = connect.split_at(connect.find('/').unwrap_or(connect.len()));
        let servers = Vec::from_iter(crate::key::split(servers).into_iter().map(with_port));
        let is_on = |key| value(key).eq_ignore_ascii_case("true");
        let is_local = |it: &String| host_and_port(it).is_some_and(|(host, _)| is_loopback(&host));
        // The keys `zookeeper.user`, `zookeeper.password` and `zookeeper.protocol` come from Bitnami's variables.
        let of_variables = Some(value("zookeeper.user")).filter(|it| !it.is_empty());
        let of_variables =
            of_variables.map(|it| (it.to_owned(), Secret::new(value("zookeeper.password"))));
        let of_file =
            settings.jaas_file.as_ref().and_then(|it| it.zookeeper.as_ref()?.credentials());
        let credentials =
            of_file.map(|(user, password)| (user.to_owned(), password.clone())).or(of_variables);
        if credentials.is_some() {
            for key in ["zookeeper.user", "zookeeper.password", SET_ACL] {
                read.mark_used(key);
            }
        }
        Some(Self {
            chroot: chroot.trim_end_matches('/').to_owned(),
            connection_timeout: milliseconds(timeout_ms.unwrap_or(TIMEOUT_MS)),
            is_secured: is_on("zookeeper.ssl.client.enable")
                || is_on(SET_ACL) && credentials.is_none()
                || value("zookeeper.protocol").contains("SSL"),
            credentials,
            sets_acl: is_on(SET_ACL),
            generates_id: settings.is_built_in("node.id"),
            is_on_loopback: servers.iter().all(is_local),
            has_timeout: timeout_ms.is_some(),
            own_host: dns_lookup::get_hostname().unwrap_or_default(),
            servers,
        })
    }
}

impl ZooKeeperQuorum {
    pub(super) fn apply(&self, config: &mut Config) {
        if config.controller_listeners.is_empty() {
            add_controller_listener(config, self.port);
        }
        for listener in &mut config.advertised_controller_listeners {
            listener.host.clone_from(&self.host);
        }
        // Other brokers replicate from this address. Clients of a broker that may be the only one are still told `localhost`.
        if config.advertises_localhost {
            config.advertises_localhost = self.bootstrap_servers.is_empty();
            for listener in &mut config.advertised_listeners {
                listener.host.clone_from(&self.host);
            }
        }
        (config.controller_quorum_bootstrap_servers).clone_from(&self.bootstrap_servers);
        config.controller_quorum_auto_join = true;
    }
}

/// With ZooKeeper, `broker.id=-1` requests a generated id.
pub(super) fn unset_generated_id(fixed: &mut BTreeMap<String, Setting>) {
    if fixed.contains_key(CONNECT) {
        fixed.retain(|key, it| (&**key, it.value.trim()) != ("broker.id", "-1"));
    }
}

/// The listener has the interfaces and the security of the inter-broker listener, so it admits no client that the other does not.
fn add_controller_listener(config: &mut Config, port: u16) {
    let find = |name: &str| config.listeners.iter().find(|it| it.name == name);
    let Some(model) = find(&config.inter_broker_listener_name) else {
        return;
    };
    let mut name = "CONTROLLER".to_owned();
    // `control.plane.listener.name` usually has this name.
    while find(&name).is_some() {
        name.push('_');
    }
    let listener = Listener { name: name.clone(), port, ..model.clone() };
    let sasl = config.sasl.get(&model.name).cloned();
    let tls = config.tls.get(&model.name).cloned();
    config.sasl.extend(sasl.map(|it| (name.clone(), it)));
    config.tls.extend(tls.map(|it| (name.clone(), it)));
    config.controller_credentials = config.inter_broker_credentials.clone();
    config.controller_listener_name = Some(name);
    config.controller_listeners = vec![listener.clone()];
    config.advertised_controller_listeners = vec![listener];
}

fn with_port(server: String) -> String {
    match host_and_port(&server) {
        Some(_) => server,
        None => format!("{server}:{PORT}"),
    }
}
