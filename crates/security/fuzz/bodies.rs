//! The properties that must hold for any bytes whatever. Run by cargo-fuzz (`targets/`) and, bounded, by `tests/security/fuzz.rs`.

use std::{
    fs,
    sync::{Arc, LazyLock},
};

use rustls::{
    ClientConfig, ClientConnection, Connection, ServerConnection, SignatureScheme,
    sign::{CertifiedKey, SingleCertAndKey},
};
use security::{
    sasl::{
        jaas,
        oauthbearer::{BearerMessage, JwkSet, UnsecuredValidator},
        plain,
        scram::{self, ClientFirst, ScramCredential, ScramHash},
    },
    tls::{TlsClient, TlsError, TlsServer, TlsSettings, server_name},
};

/// Each account of a text that is accepted can log in.
pub(crate) fn jaas(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let of_file = jaas::parse_file(&text).unwrap_or_default();
    for entry in of_file.into_values().flatten().chain(jaas::parse(&text)) {
        let accounts = plain::PlainAccounts::of(&entry);
        for (option, password) in entry.options() {
            if let Some(user) = option.strip_prefix("user_") {
                assert!(accounts.has(user, password));
            }
        }
    }
}

/// No message logs in without the password, and a token is passed on as it came.
pub(crate) fn sasl(data: &[u8]) {
    static ACCOUNTS: LazyLock<plain::PlainAccounts> = LazyLock::new(|| {
        let text =
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=geheim;";
        plain::PlainAccounts::of(&jaas::parse(text).expect("an entry"))
    });
    if let Ok(user) = ACCOUNTS.check(data) {
        assert!(user == "alice" && data.ends_with(b"\0geheim"));
    }

    let first = ClientFirst::parse(data).or_else(|_| ClientFirst::parse(b"n,,n=alice,r=abc"));
    let first = first.expect("the second one is well-formed");
    let account = ScramCredential::salted_by_name(ScramHash::Sha256, &first.user, None);
    let (server, _) = scram::ScramServer::begin(ScramHash::Sha256, &first, account, "XYZ");
    assert!(server.finish(data).is_err());

    if let Ok(message) = BearerMessage::parse(data) {
        let again = BearerMessage::parse(&message.to_bytes()).expect("what this side writes");
        assert_eq!(again.token, message.token);
        let unsecured = UnsecuredValidator::of(None).expect("the defaults");
        if let Ok(claims) = unsecured.validate(&message.token, 0) {
            assert!(!claims.user.is_empty());
        }
    }
    let _ = JwkSet::parse(&String::from_utf8_lossy(data));
}

/// A store is read, or refused by the name of a setting.
pub(crate) fn store(data: &[u8]) {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, data).expect("it is written");
    let path = file.path().display().to_string();
    for kind in ["ssl.keystore", "ssl.truststore"] {
        let [location, password] = ["location", "password"].map(|key| format!("{kind}.{key}"));
        let both = [(&*location, &*path), (&*password, "changeit")];
        for pairs in [&both[..1], &both] {
            if let Err(refused) = settings(pairs).and_then(TlsClient::open) {
                assert!(refused.to_string().starts_with("ssl."), "{refused}");
            }
        }
    }
}

/// A client shows these bytes as its certificate and as that of its issuer. Its key is of no authority, so it is refused.
pub(crate) fn certificate(data: &[u8]) {
    const CERTIFICATE: &str = include_str!("../tests/stores/ec.pem");
    const OWN: [(&str, &str); 2] = [
        ("ssl.keystore.key", include_str!("../tests/stores/ec.key")),
        ("ssl.keystore.certificate.chain", CERTIFICATE),
    ];
    static SIDES: LazyLock<(TlsClient, TlsServer)> = LazyLock::new(|| {
        let client = [
            ("ssl.truststore.certificates", CERTIFICATE),
            ("ssl.endpoint.identification.algorithm", ""),
        ];
        let server = [
            ("ssl.truststore.certificates", include_str!("../tests/stores/ca.pem")),
            ("ssl.client.auth", "required"),
        ];
        let client = settings(&[OWN, client].concat()).and_then(TlsClient::open);
        let server = settings(&[OWN, server].concat()).and_then(TlsServer::open);
        (client.expect("stores"), server.expect("stores"))
    });
    let (client, server) = &*SIDES;
    let chain = vec![data.to_vec().into(); 2];
    let _ = server.principal(Some(&chain));

    let mut config = ClientConfig::clone(&client.config());
    let schemes = [SignatureScheme::ECDSA_NISTP256_SHA256];
    let own = config.client_auth_cert_resolver.resolve(&[], &schemes);
    let shown = CertifiedKey::new(chain, Arc::clone(&own.expect("its key").key));
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(shown));
    let name = server_name("localhost").expect("a name");
    let client = ClientConnection::new(Arc::new(config), name).expect("a client");
    let server = ServerConnection::new(server.config()).expect("a server");
    let (mut client, mut server) = (client.into(), server.into());
    pass(&mut client, &mut server).expect("the server takes a hello");
    pass(&mut server, &mut client).expect("the client trusts the server");
    assert!(pass(&mut client, &mut server).is_err());
}

fn pass(from: &mut Connection, to: &mut Connection) -> Result<(), Box<dyn std::error::Error>> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest)?;
        to.process_new_packets()?;
    }
    Ok(())
}

fn settings(pairs: &[(&str, &str)]) -> Result<TlsSettings, TlsError> {
    TlsSettings::read(|key| {
        let (_, value) = pairs.iter().find(|(name, _)| *name == key)?;
        Some((*value).to_owned())
    })
}
