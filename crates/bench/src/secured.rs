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

use crate::{Result, broker::Side, probe};

pub(crate) type Encrypted = StreamOwned<ClientConnection, TcpStream>;

/// The port after those of clients, controllers and metrics.
pub(crate) fn port(side: Side) -> u16 {
    side.port() + 3
}

/// A file of the product's tests: a certificate for this machine, and who has signed it.
pub(crate) fn store(name: &str) -> PathBuf {
    let stores = Path::new(env!("CARGO_MANIFEST_DIR")).join("../security/tests/stores");
    stores.join(name)
}

/// The lines of `server.properties` that give a single node a listener for TLS.
pub(crate) fn properties(side: Side) -> String {
    let plain = side.port();
    format!(
        "listeners=PLAINTEXT://127.0.0.1:{plain},CONTROLLER://127.0.0.1:{},SSL://127.0.0.1:{}
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL
ssl.keystore.type=PEM
ssl.keystore.location={}
",
        plain + 1,
        port(side),
        store("server-all.pem").display()
    )
}

/// The clients' TLS configuration. Each connection agrees on keys of its own, as those of separate clients do.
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
