//! Brokers that also listen for encrypted connections, and the smallest client of them.

use std::{
    net::{Ipv4Addr, TcpStream},
    path::{Path, PathBuf},
    sync::Arc,
};

use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned,
    client::Resumption,
    crypto,
    pki_types::{CertificateDer, pem::PemObject},
};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Side},
    probe,
};

pub(crate) type Encrypted = StreamOwned<ClientConnection, TcpStream>;

/// The ports after those of clients, controllers and metrics.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Listener {
    Ssl = 3,
    /// For clients that log in with SCRAM-SHA-256.
    SaslSsl = 4,
}

impl Listener {
    pub(crate) fn port(self, plain: u16) -> u16 {
        plain + self as u16
    }

    pub(crate) fn address(self, broker: &Broker) -> String {
        format!("127.0.0.1:{}", self.port(broker.port()))
    }
}

/// A file of the product's tests: a certificate for this machine, and who has signed it.
pub(crate) fn store(name: &str) -> PathBuf {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("../security/tests/stores");
    stores.join(name)
}

/// Starts a broker in `dir` that has these listeners beside its own. With Apache Kafka's backlog of 50, a crowd of clients would
/// measure how long TCP waits before it tries again.
pub(crate) fn start(bench: &Bench, side: Side, dir: &Path) -> Result<Broker> {
    let plain = side.port();
    let properties = format!(
        "listeners=PLAINTEXT://127.0.0.1:{plain},CONTROLLER://127.0.0.1:{},SSL://127.0.0.1:{},SASL_SSL://127.0.0.1:{}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
ssl.keystore.type=PEM
ssl.keystore.location={}
socket.listen.backlog.size=1024
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
",
        plain + 1,
        Listener::Ssl.port(plain),
        Listener::SaslSsl.port(plain),
        store("server-all.pem").display()
    );
    Broker::start_with(bench, side, dir, &properties)
}

/// Whom clients trust. Each connection agrees on keys of its own, as those of separate clients do.
pub(crate) struct Tls(Arc<ClientConfig>);

impl Tls {
    pub(crate) fn new() -> Result<Tls> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(store("ca.pem"))?)?;
        let provider = Arc::new(crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider);
        let config = config.with_safe_default_protocol_versions()?;
        let config = config.with_root_certificates(roots);
        let mut config = config.with_no_client_auth();
        config.resumption = Resumption::disabled();
        Ok(Tls(Arc::new(config)))
    }

    /// The handshake comes with the first request.
    pub(crate) fn connect(&self, port: u16) -> Result<Encrypted> {
        let socket = probe::open(port)?;
        socket.set_nodelay(true)?;
        let client = ClientConnection::new(Arc::clone(&self.0), Ipv4Addr::LOCALHOST.into())?;
        Ok(StreamOwned::new(client, socket))
    }
}
