//! The TLS and SASL settings of this node's outgoing connections, by the listener that they connect to.

use config::Config;
use network::stream::ConnectionSecurity;

use super::certificates::Certificates;

/// The TLS and SASL settings for connections to other brokers and to controllers.
#[derive(Debug)]
pub(crate) struct OutgoingSecurity {
    /// The settings for `inter.broker.listener.name`.
    pub(crate) brokers: ConnectionSecurity,
    /// The settings for the first of `controller.listener.names`.
    pub(crate) controllers: ConnectionSecurity,
}

impl OutgoingSecurity {
    pub(crate) fn new(config: &Config, certificates: &Certificates) -> Self {
        let controller_listener = config.controller_listener_name.as_ref();
        Self {
            brokers: ConnectionSecurity {
                credentials: config.inter_broker_credentials.clone(),
                tls: certificates.client(&config.inter_broker_listener_name),
            },
            controllers: ConnectionSecurity {
                credentials: config.controller_credentials.clone(),
                tls: controller_listener.and_then(|name| certificates.client(name)),
            },
        }
    }
}
