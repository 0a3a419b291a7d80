//! The TLS and SASL settings of this node's outgoing connections, by the listener that they connect to.

use std::sync::Arc;

use config::Config;
use network::stream::Security;
use security::sasl::client::Login;

use super::certificates::Certificates;

#[derive(Debug)]
pub(crate) struct Outgoing {
    /// To `inter.broker.listener.name`.
    pub(crate) brokers: Security,
    /// To the first of `controller.listener.names`.
    pub(crate) controllers: Security,
}

impl Outgoing {
    pub(crate) fn new(config: &Config, certificates: &Certificates) -> Self {
        let with = |login: &Option<Arc<Login>>, tls| Security { login: login.clone(), tls };
        let controllers = config.controller_listener_name.as_ref();
        let controllers = controllers.and_then(|name| certificates.client(name));
        let brokers = certificates.client(&config.inter_broker_listener_name);
        Self {
            brokers: with(&config.inter_broker_login, brokers),
            controllers: with(&config.controller_login, controllers),
        }
    }
}
