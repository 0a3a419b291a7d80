//! Handshakes in memory, with stores that keytool and openssl have made (`tests/stores/make`).

mod authority;
mod chains;
mod openssl;
mod revocation;
mod trust_stores;

use std::{
    fs,
    io::Write,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use rustls::{
    ClientConfig, ClientConnection, ConnectionCommon, ServerConfig, ServerConnection, SideData,
    SignatureScheme,
    sign::{CertifiedKey, SingleCertAndKey},
};
use security::tls::{TlsClient, TlsError, TlsServer, TlsSettings, server_name};

/// In seconds since the epoch: a day in 2096, before `future.pem` is valid.
const NOW: u64 = 4_000_000_000;

#[test]
fn every_store_gives_the_key_and_its_certificates() {
    // (file, password of the store, of the key)
    let stores = [
        ("openssl.p12", "changeit", ""),
        ("openssl-legacy.p12", "changeit", ""),
        ("openssl-open.p12", "", ""),
        ("keytool.p12", "changeit", ""),
        ("keytool-legacy.p12", "changeit", ""),
        ("keytool.jks", "changeit", ""),
        ("keytool-keypass.jks", "changeit", "keypass"),
        ("server-all.pem", "", ""),
        ("pkcs1-all.pem", "", ""),
        ("sealed-all.pem", "", "keypass"),
        ("sealed-v1-all.pem", "", "keypass"),
        ("sealed-des3-all.pem", "", "keypass"),
    ];
    for (file, password, key_password) in stores {
        let server = [
            ("ssl.keystore.location", path(file)),
            ("ssl.keystore.password", password.to_owned()),
            ("ssl.key.password", key_password.to_owned()),
        ];
        let server =
            TlsServer::open(settings(&server).unwrap()).unwrap_or_else(|err| panic!("{err}"));
        assert_eq!(
            shake(&server, &client("ca.pem", "", "localhost")),
            Ok("User:ANONYMOUS".to_owned()),
            "{file}"
        );
    }
}

#[test]
fn every_trust_store_names_its_authority() {
    for (file, password) in [
        ("trust.p12", "changeit"),
        ("trust-openssl.p12", "changeit"),
        ("trust.jks", "changeit"),
        ("trust.jks", ""),
        ("ca.pem", ""),
    ] {
        let client = [
            ("ssl.truststore.location", path(file)),
            ("ssl.truststore.password", password.to_owned()),
        ];
        let client =
            TlsClient::open(settings(&client).unwrap()).unwrap_or_else(|err| panic!("{err}"));
        assert_eq!(
            shake(&server("server", ""), &(client, "localhost")).as_deref(),
            Ok("User:ANONYMOUS"),
            "{file}"
        );
    }
}

#[test]
fn a_key_may_stand_in_the_settings() {
    let inline = [
        ("ssl.keystore.type", "PEM".to_owned()),
        ("ssl.keystore.key", text("server.key")),
        ("ssl.keystore.certificate.chain", text("server.pem")),
    ];
    let server = TlsServer::open(settings(&inline).unwrap()).unwrap();
    assert!(shake(&server, &client("ca.pem", "", "localhost")).is_ok());
}

#[test]
fn stores_work_without_their_files_once_they_are_pem() {
    let as_pem = |files: &[(&'static str, String)]| {
        settings(&settings(files).unwrap().stores_as_pem().unwrap()).unwrap()
    };
    for (file, password) in [("keytool.jks", "changeit"), ("pkcs1-all.pem", "")] {
        let server = as_pem(&[
            ("ssl.keystore.location", path(file)),
            ("ssl.keystore.password", password.to_owned()),
        ]);
        let client = as_pem(&[
            ("ssl.truststore.location", path("trust.p12")),
            ("ssl.truststore.password", "changeit".to_owned()),
        ]);
        let client = (TlsClient::open(client).unwrap(), "localhost");
        assert!(shake(&TlsServer::open(server).unwrap(), &client).is_ok(), "{file}");
    }
}

/// A properties file joins lines that end with a backslash.
#[test]
fn pem_may_be_on_one_line() {
    for between in [" ", "", "\r\n"] {
        let joined = |file| text(file).replace('\n', between);
        let inline = [
            ("ssl.keystore.key", joined("server.key")),
            ("ssl.keystore.certificate.chain", joined("server.pem")),
            ("ssl.truststore.certificates", joined("trust.pem")),
            ("ssl.client.auth", "required".to_owned()),
        ];
        let server = TlsServer::open(settings(&inline).unwrap()).unwrap();
        for name in ["client", "self-signed"] {
            shake(&server, &client("ca.pem", name, "localhost")).unwrap();
        }
    }
}

#[test]
fn no_part_of_a_damaged_key_is_in_the_error() {
    let key = text("server.key").replace('\n', " ");
    for damaged in
        [key[..500].to_owned(), key.replacen("KEY-----", "KEY", 1), key.replacen("MII", "?", 1)]
    {
        let mut own = of_server("server", "");
        own[0].1 = damaged;
        let refused = TlsServer::open(settings(&own).unwrap()).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "ssl.keystore.key: its PEM section number 1 is incomplete, or is not base64"
        );
    }
}

/// Java does the same. The authority behind the key may be a public one, which issues certificates to any applicant.
#[test]
fn a_key_store_that_is_used_as_trust_store_vouches_only_for_its_own_certificate() {
    for file in ["keytool.p12", "openssl.p12", "keytool.jks", "keytool-keypass.jks"] {
        let mut own = of_server("server", "required");
        own.insert(0, ("ssl.truststore.location", path(file)));
        own.push(("ssl.truststore.password", "changeit".to_owned()));
        let server = TlsServer::open(settings(&own).unwrap()).unwrap();
        let accepts = |name| shake(&server, &client("ca.pem", name, "localhost")).is_ok();
        assert_eq!(["server", "client"].map(accepts), [true, false], "{file}");
    }
}

/// The expected results are those of Apache Kafka, with the same stores.
#[test]
fn clients_are_who_their_certificates_say() {
    let server = server("server", "required");
    let known = [
        ("client", "User:CN=billing,OU=ServiceUsers,O=Acme"),
        // What much copied scripts make.
        ("version-1", "User:CN=localhost,O=Acme"),
        // It says that it may issue others, and is trusted itself.
        ("self-signed", "User:CN=self-signed"),
    ];
    for (name, principal) in known {
        assert_eq!(
            shake(&server, &client("ca.pem", name, "localhost")).as_deref(),
            Ok(principal),
            "{name}"
        );
    }
    for name in ["", "unknown", "server-only", "forged"] {
        let refused = shake(&server, &client("ca.pem", name, "localhost"));
        assert!(refused.is_err(), "{name} is {refused:?}");
    }
}

/// `deep`, `too-deep` and `forged-1` are of version 1.
#[test]
fn a_chain_counts_as_far_as_each_of_its_certificates_may_issue_the_next() {
    // (who is trusted, the client's certificate, is it accepted?)
    let cases = [
        ("root.pem", "deep", true),
        ("root.pem", "many-names", true),
        ("root.pem", "too-deep", false),
        ("root.pem", "forged-1", false),
        ("root.pem", "expired", false),
        ("deep.pem", "deep", true),
        ("deep.pem", "forged-1", false),
        ("ca.pem", "deep", false),
    ];
    let outcomes = cases.map(|(trusted, name, _)| {
        let mut own = of_server("server", "required");
        own.insert(0, ("ssl.truststore.location", path(trusted)));
        let server = TlsServer::open(settings(&own).unwrap()).unwrap();
        let outcome = shake(&server, &client("ca.pem", name, "localhost"));
        (trusted, name, outcome.is_ok())
    });
    assert_eq!(outcomes, cases);
}

#[test]
fn a_server_must_be_the_expected_host_unless_the_check_is_off() {
    // (the server's certificate, the host, is it accepted?)
    let cases = [
        ("server", "127.0.0.1", true),
        ("server", "broker", false),
        ("server", "10.0.0.1", false),
        // It has no alternative names, and its common name is this.
        ("version-1", "localhost", true),
        ("version-1", "127.0.0.1", false),
        ("unknown", "localhost", false),
    ];
    for (name, host, accepted) in cases {
        let outcome = shake(&server(name, ""), &client("ca.pem", "", host));
        assert_eq!(outcome.is_ok(), accepted, "{name} as {host}: {outcome:?}");
    }
    let careless = [
        ("ssl.truststore.location", path("ca.pem")),
        ("ssl.endpoint.identification.algorithm", String::new()),
    ];
    let careless = (TlsClient::open(settings(&careless).unwrap()).unwrap(), "broker");
    assert!(shake(&server("server", ""), &careless).is_ok());
    assert!(shake(&server("unknown", ""), &careless).is_err());
}

#[test]
fn a_certificate_counts_only_together_with_its_key() {
    let shown = |name| {
        let config = client("ca.pem", name, "").0.config();
        let schemes = [SignatureScheme::RSA_PSS_SHA256];
        config.client_auth_cert_resolver.resolve(&[], &schemes).unwrap()
    };
    let stolen = CertifiedKey::new(shown("server").cert.clone(), shown("unknown").key.clone());
    let stolen = Arc::new(SingleCertAndKey::from(stolen));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let mut own = of_server("server", "required");
        own.push(("ssl.enabled.protocols", version.to_owned()));
        let own = settings(&own).unwrap();
        let server = TlsServer::open(own.clone()).unwrap().config();
        let client = TlsClient::open(own).unwrap().config();
        let mut false_server = ServerConfig::clone(&server);
        false_server.cert_resolver = stolen.clone();
        let mut false_client = ClientConfig::clone(&client);
        false_client.client_auth_cert_resolver = stolen.clone();
        for (server, client) in [(false_server.into(), client), (server, false_client.into())] {
            let refusal = connect(server, client, "localhost").unwrap_err();
            assert!(refusal.contains("BadSignature"), "{version}: {refusal}");
        }
    }
}

#[test]
fn names_of_certificates_are_mapped() {
    let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/U".to_owned();
    let mut settings_of_server = of_server("server", "required");
    settings_of_server.push(("ssl.principal.mapping.rules", rules));
    let server = TlsServer::open(settings(&settings_of_server).unwrap()).unwrap();
    assert_eq!(
        shake(&server, &client("ca.pem", "client", "localhost")).as_deref(),
        Ok("User:BILLING")
    );
    let unmapped = shake(&server, &client("ca.pem", "self-signed", "localhost")).unwrap_err();
    assert!(
        unmapped.contains("no rule of ssl.principal.mapping.rules fits CN=self-signed"),
        "{unmapped}"
    );
}

#[test]
fn protocols_and_cipher_suites_are_chosen() {
    let suite = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256";
    let mut only = of_server("server", "");
    only.push(("ssl.enabled.protocols", "TLSv1.2,TLSv1.1".to_owned()));
    only.push(("ssl.cipher.suites", suite.to_owned()));
    let server = TlsServer::open(settings(&only).unwrap()).unwrap();
    assert!(shake(&server, &client("ca.pem", "", "localhost")).is_ok());
    let newer = [
        ("ssl.truststore.location", path("ca.pem")),
        ("ssl.enabled.protocols", "TLSv1.3".to_owned()),
    ];
    let newer = (TlsClient::open(settings(&newer).unwrap()).unwrap(), "localhost");
    assert!(shake(&server, &newer).is_err());
    let mut unknown = of_server("server", "");
    unknown.push(("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA".to_owned()));
    let refused = TlsServer::open(settings(&unknown).unwrap()).unwrap_err().to_string();
    assert!(refused.contains(suite), "{refused}");
}

#[test]
fn what_cannot_be_used_is_said_with_key_and_file_but_not_with_its_password() {
    let secret = "s3cret";
    let keystore = |file: &str, password: &str, key_password: &str| {
        vec![
            ("ssl.keystore.location", path(file)),
            ("ssl.keystore.password", password.to_owned()),
            ("ssl.key.password", key_password.to_owned()),
        ]
    };
    let mut foreign_key = keystore("server-all.pem", "", "");
    foreign_key[0] = ("ssl.keystore.key", text("client.key"));
    foreign_key.push(("ssl.keystore.certificate.chain", text("server.pem")));
    let mut untrusting = keystore("server-all.pem", "", "");
    untrusting.push(("ssl.client.auth", "required".to_owned()));
    let cases = [
        (
            keystore("keytool.jks", secret, ""),
            "ssl.keystore.password: ",
            "keytool.jks: the store's password is wrong",
        ),
        (
            keystore("openssl.p12", secret, ""),
            "ssl.keystore.password: ",
            "openssl.p12: the store's password is wrong",
        ),
        (keystore("openssl.p12", "", ""), "ssl.keystore.password: ", "it is not set"),
        (keystore("keytool-keypass.jks", "changeit", secret), "ssl.key.password: ", "is wrong"),
        (keystore("sealed-all.pem", "", secret), "ssl.key.password: ", "is wrong"),
        (keystore("sealed-v1-all.pem", "", secret), "ssl.key.password: ", "is wrong"),
        (keystore("sealed-all.pem", "", ""), "ssl.key.password: ", "it is not set"),
        (keystore("server-all.pem", secret, ""), "ssl.keystore.password: ", "PEM"),
        (keystore("absent", secret, ""), "ssl.keystore.location: ", "absent: it cannot be read"),
        (keystore("make", "", ""), "ssl.keystore.location: ", "no JKS store"),
        (keystore("trust.jks", "changeit", ""), "ssl.keystore.location: ", "no private key"),
        (
            foreign_key,
            "ssl.keystore.certificate.chain: ",
            "does not belong to the first certificate, CN=broker,OU=Ops,O=Acme\\, Inc,C=DE",
        ),
        (untrusting, "ssl.truststore.location: ", "it is not set"),
        (Vec::new(), "ssl.keystore.location: ", "it is not set"),
        (
            vec![("ssl.keystore.password", secret.to_owned())],
            "ssl.keystore.location: ",
            "not specified",
        ),
    ];
    for (settings_of_server, key, reason) in cases {
        let refused =
            settings(&settings_of_server).and_then(TlsServer::open).unwrap_err().to_string();
        assert!(refused.starts_with(key) && refused.contains(reason), "{refused}");
        assert!(!refused.contains(secret), "{refused}");
    }
}

#[test]
fn a_damaged_store_is_refused_wherever_it_ends() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("store");
    for store in ["keytool.jks", "openssl.p12", "sealed-all.pem"] {
        let whole = fs::read(path(store)).unwrap();
        for size in (0..whole.len()).step_by(97) {
            fs::write(&file, &whole[..size]).unwrap();
            // Without its password a JKS store is read as far as it goes.
            for key in ["ssl.truststore.location", "ssl.keystore.location"] {
                let location = vec![
                    (key, file.display().to_string()),
                    ("ssl.key.password", "keypass".to_owned()),
                ];
                let read = settings(&location).and_then(TlsServer::open);
                assert!(read.is_err(), "{store} up to {size}");
            }
        }
    }
}

#[test]
fn a_certificate_is_exchanged_when_its_file_changes_and_a_bad_one_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("server.pem");
    let write = |text: String| {
        // As tools for certificates do: a new file in the place of the old one.
        let new = dir.path().join("new");
        fs::File::create(&new).unwrap().write_all(text.as_bytes()).unwrap();
        fs::rename(new, &file).unwrap();
    };
    write(text("server-all.pem"));
    let location = |more: &str| {
        vec![
            ("ssl.keystore.location", file.display().to_string()),
            ("ssl.allow.dn.changes", more.to_owned()),
            ("ssl.allow.san.changes", more.to_owned()),
        ]
    };
    let server = TlsServer::open(settings(&location("")).unwrap()).unwrap();
    assert!(!is_outdated(&server));

    write(text("ec.key") + &text("ec.pem"));
    assert!(is_outdated(&server));
    let refused = reload(&server).unwrap_err().to_string();
    assert!(refused.contains("the new certificate is for CN=ec"), "{refused}");
    assert!(!is_outdated(&server), "what was refused is not tried again until it changes");
    assert!(shake(&server, &client("ca.pem", "", "localhost")).is_ok(), "the old one goes on");

    server.reload(settings(&location("true")).unwrap(), NOW).unwrap();
    assert!(shake(&server, &client("ca.pem", "", "localhost")).is_err());
    assert!(shake(&server, &client("ec.pem", "", "localhost")).is_ok());
    assert!(server.expires_at().is_some_and(|end| 4_900_000_000 < end));

    write("nothing".to_owned());
    assert!(reload(&server).unwrap_err().to_string().contains("server.pem"));
    assert!(shake(&server, &client("ec.pem", "", "localhost")).is_ok());
}

/// A renewal often writes the file for another user, and an operator corrects that.
#[test]
fn a_store_is_read_again_when_its_permissions_change() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text("server-all.pem")).unwrap();
    let location = [("ssl.keystore.location", file.path().display().to_string())];
    let server = TlsServer::open(settings(&location).unwrap()).unwrap();
    // The clock of a file system moves in steps.
    let deadline = Instant::now() + Duration::from_secs(5);
    while !is_outdated(&server) {
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(Instant::now() < deadline);
    }
}

#[test]
fn between_nodes_a_certificate_is_taken_when_it_has_become_valid() {
    const VALID: u64 = 4_110_000_000;
    const EXPIRED: u64 = 4_200_000_000;
    let between_nodes = |name: &str, trusted: &[&str]| {
        let own = [
            ("ssl.keystore.key", text("ec.key")),
            ("ssl.keystore.certificate.chain", text(name)),
            ("ssl.truststore.certificates", trusted.iter().copied().map(text).collect()),
            ("ssl.allow.dn.changes", "true".to_owned()),
        ];
        let mut settings = settings(&own).unwrap();
        settings.is_between_nodes = true;
        settings
    };
    let server = TlsServer::open(between_nodes("ec.pem", &["ec.pem"])).unwrap();
    let renewed = between_nodes("future.pem", &["later.pem"]);
    server.reload(renewed.clone(), NOW).unwrap_err();
    assert!(!server.is_outdated(&renewed, NOW) && server.is_outdated(&renewed, VALID));
    server.reload(renewed, VALID).unwrap();

    // The way out of an expired certificate can begin with a new authority.
    let more_trust = between_nodes("future.pem", &["later.pem", "ca.pem"]);
    server.reload(more_trust, EXPIRED).unwrap();
}

/// Would the server read its files again?
fn is_outdated(server: &TlsServer) -> bool {
    server.is_outdated(&server.settings(), NOW)
}

fn reload(server: &TlsServer) -> Result<(), TlsError> {
    server.reload(server.settings(), NOW)
}

fn path(file: &str) -> String {
    let stores = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/stores");
    stores.join(file).display().to_string()
}

fn text(file: &str) -> String {
    fs::read_to_string(path(file)).unwrap()
}

/// Empty values are not set, but for the one that means something empty.
fn settings(pairs: &[(&str, String)]) -> Result<TlsSettings, TlsError> {
    TlsSettings::read(|key| {
        let (_, value) = pairs.iter().find(|(name, _)| *name == key)?;
        let means_something = key == "ssl.endpoint.identification.algorithm";
        (means_something || !value.is_empty()).then(|| value.clone())
    })
}

fn of_server(name: &str, client_auth: &str) -> Vec<(&'static str, String)> {
    vec![
        ("ssl.keystore.key", text(&format!("{name}.key"))),
        ("ssl.keystore.certificate.chain", text(&format!("{name}.pem"))),
        ("ssl.truststore.location", path("trust.pem")),
        ("ssl.client.auth", client_auth.to_owned()),
    ]
}

fn server(name: &str, client_auth: &str) -> TlsServer {
    TlsServer::open(settings(&of_server(name, client_auth)).unwrap()).unwrap()
}

/// A client that trusts the certificates of a file, has its own certificate or none, and expects this host.
fn client<'a>(trusted: &str, name: &str, host: &'a str) -> (TlsClient, &'a str) {
    let mut client = vec![("ssl.truststore.location", path(trusted))];
    if !name.is_empty() {
        client.push(("ssl.keystore.key", text(&format!("{name}.key"))));
        client.push(("ssl.keystore.certificate.chain", text(&format!("{name}.pem"))));
    }
    (TlsClient::open(settings(&client).unwrap()).unwrap(), host)
}

/// Connects, and tells who the server takes the client for, or why there is no connection.
fn shake(server: &TlsServer, (client, host): &(TlsClient, &str)) -> Result<String, String> {
    let there = connect(server.config(), client.config(), host)?;
    Ok(server.principal(there.peer_certificates())?.to_string())
}

fn connect(
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    host: &str,
) -> Result<ServerConnection, String> {
    let mut here = ClientConnection::new(client, server_name(host)?).unwrap();
    let mut there = ServerConnection::new(server).unwrap();
    while here.is_handshaking()
        || there.is_handshaking()
        || here.wants_write()
        || there.wants_write()
    {
        pass(&mut here, &mut there)?;
        pass(&mut there, &mut here)?;
    }
    Ok(there)
}

fn pass<A: SideData, B: SideData>(
    from: &mut ConnectionCommon<A>,
    to: &mut ConnectionCommon<B>,
) -> Result<(), String> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets().map_err(|err| err.to_string())?;
    }
    Ok(())
}
