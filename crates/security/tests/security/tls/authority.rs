//! Certificates and revocation lists that the program `openssl` makes while a test runs.

use std::{cell::Cell, fs, process::Command};

use security::tls::{TlsClient, TlsError, TlsServer, TlsSettings};
use tempfile::TempDir;

use super::{of_server, path, settings, shake};

pub(super) const CA: &str = "basicConstraints=critical,CA:TRUE";
pub(super) const UUID: &str = "2.25.329800735698586629295641978511506172918";
pub(super) const EC: &str = "EC -pkeyopt ec_paramgen_curve:P-256";
pub(super) const EXPIRED_LIST: &str =
    "-crl_lastupdate 20200101000000Z -crl_nextupdate 20200201000000Z";

const CONFIG: &str = "\
oid_section=oids
[oids]
byUuid=2.25.329800735698586629295641978511506172918
byExample=2.999.1
[req]
distinguished_name=any
[ca]
default_ca=own
[own]
database=index
serial=serial
new_certs_dir=.
default_md=default
default_crl_days=30
policy=any
[any]
[acme]
O=Acme
[own_extensions]
";

/// A directory with `NAME.pem` for each certificate.
pub(super) struct Pki {
    dir: TempDir,
    count: Cell<u32>,
}

#[derive(Clone)]
pub(super) struct Holder {
    pub(super) name: String,
    pub(super) key: String,
    serial: String,
}

/// The content of a certificate. The default is a plain one with a new EC key.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Spec<'a> {
    /// Lines of openssl's configuration.
    pub(super) extensions: &'a str,
    /// The parts of the subject before the common name.
    pub(super) subject: &'a str,
    /// Options of `openssl ca`.
    pub(super) options: &'a str,
    /// The algorithm for `openssl genpkey`, or a file `*.key` among the stores.
    pub(super) key: &'a str,
    pub(super) serial: &'a str,
}

pub(super) fn with(extensions: &str) -> Spec<'_> {
    Spec { extensions, ..Spec::default() }
}

impl Pki {
    pub(super) fn new() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), count: Cell::new(0x1000) }
    }

    /// A certificate without an issuer signs itself. A name may end with `~` and a suffix that is not in the subject.
    pub(super) fn issue(&self, name: &str, issuer: Option<&Holder>, spec: Spec<'_>) -> Holder {
        self.count.set(self.count.get() + 1);
        let serial = match spec.serial {
            "" => format!("{:04X}", self.count.get()),
            serial => serial.to_owned(),
        };
        let key = format!("{name}.key");
        if spec.key.ends_with(".key") {
            fs::copy(path(spec.key), self.path(&key)).unwrap();
        } else {
            let algorithm = if spec.key.is_empty() { EC } else { spec.key };
            self.run(&format!("genpkey -algorithm {algorithm} -out {key}"));
        }
        self.write("config", format!("{CONFIG}{}\n", spec.extensions));
        self.write("index", "");
        self.write("serial", format!("{serial}\n"));
        let subject = format!("{}/CN={}", spec.subject, name.split('~').next().unwrap());
        self.run(&format!("req -new -config config -key {key} -subj {subject} -out request"));
        let signer = match issuer {
            Some(issuer) => format!("-cert {}.pem -keyfile {}", issuer.name, issuer.key),
            None => format!("-selfsign -keyfile {key}"),
        };
        self.run(&format!(
            "ca -batch -config config -extensions own_extensions -preserveDN -notext -days 30 -in request -out {name}.pem {signer} {}",
            spec.options
        ));
        let name = name.to_owned();
        Holder { name, key, serial }
    }

    /// A revocation list in PEM.
    pub(super) fn list(&self, issuer: &Holder, revoked: &[&Holder], spec: Spec<'_>) -> String {
        let row = |it: &&Holder| {
            format!(
                "R\t400101000000Z\t200101000000Z,keyCompromise\t{}\tunknown\t/CN={}\n",
                it.serial, it.name
            )
        };
        self.write("index", revoked.iter().map(row).collect::<String>());
        self.write("config", format!("{CONFIG}{}\n", spec.extensions));
        self.run(&format!(
            "ca -gencrl -config config -crlexts own_extensions -cert {}.pem -keyfile {} {}",
            issuer.name, issuer.key, spec.options
        ))
    }

    pub(super) fn path(&self, file: &str) -> String {
        self.dir.path().join(file).display().to_string()
    }

    pub(super) fn write(&self, file: &str, contents: impl AsRef<[u8]>) -> String {
        fs::write(self.path(file), contents).unwrap();
        self.path(file)
    }

    pub(super) fn pem(&self, holders: &[&Holder]) -> String {
        let read = |it: &&Holder| fs::read_to_string(self.path(&format!("{}.pem", it.name)));
        holders.iter().map(|it| read(it).unwrap()).collect()
    }

    /// The output of openssl, as `Err` if it fails.
    pub(super) fn openssl(&self, arguments: &str) -> Result<String, String> {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace()).current_dir(&self.dir);
        let ended = command.output();
        let ended = ended.expect("this test needs OpenSSL 3: run `scripts/prerequisites tests`");
        match ended.status.success() {
            true => Ok(String::from_utf8_lossy(&ended.stdout).into_owned()),
            false => Err(String::from_utf8_lossy(&ended.stderr).into_owned()),
        }
    }

    #[track_caller]
    pub(super) fn run(&self, arguments: &str) -> String {
        self.openssl(arguments).expect(arguments)
    }

    /// The settings of a side that shows this chain, and trusts the authority of the stores.
    pub(super) fn showing(&self, chain: &[&Holder]) -> TlsSettings {
        let key = fs::read_to_string(self.path(&chain[0].key)).unwrap();
        let pairs = [
            ("ssl.keystore.key", key),
            ("ssl.keystore.certificate.chain", self.pem(chain)),
            ("ssl.truststore.location", path("ca.pem")),
        ];
        settings(&pairs).unwrap()
    }

    /// The settings of a side that verifies its peers.
    pub(super) fn judge(&self, trusted: &[&Holder], more: &[(&str, &str)]) -> TlsSettings {
        let mut pairs: Vec<_> = more.iter().map(|it| (it.0, it.1.to_owned())).collect();
        pairs.push(("ssl.truststore.location", String::new()));
        pairs.push(("ssl.truststore.certificates", self.pem(trusted)));
        pairs.push(("ssl.endpoint.identification.algorithm", String::new()));
        pairs.extend(of_server("server", "required"));
        settings(&pairs).unwrap()
    }

    /// The principal of a client that shows this chain.
    pub(super) fn log_in(&self, server: &TlsServer, chain: &[&Holder]) -> Result<String, String> {
        let client = TlsClient::open(self.showing(chain)).map_err(|err| err.to_string())?;
        shake(server, &(client, "localhost"))
    }

    /// The outcome when a client shows the chain, and when a server does.
    pub(super) fn outcomes(
        &self,
        judge: &TlsSettings,
        chain: &[&Holder],
    ) -> [Result<(), String>; 2] {
        let text = |err: TlsError| err.to_string();
        let of_client = || self.log_in(&TlsServer::open(judge.clone()).map_err(text)?, chain);
        let of_server = || {
            let server = TlsServer::open(self.showing(chain)).map_err(text)?;
            shake(&server, &(TlsClient::open(judge.clone()).map_err(text)?, "localhost"))
        };
        [of_client().map(drop), of_server().map(drop)]
    }
}
