//! Trust stores as people keep them.

use std::fs;

use security::tls::{DefaultTrust, TlsClient, TlsServer, TlsSettings};

use super::{client, of_server, path, server, settings, shake, text};

#[test]
fn text_around_the_certificates_of_a_pem_file_is_ignored() {
    let ca = text("ca.pem");
    let before = |text: &[u8]| [text, ca.as_bytes()].concat();
    let utf16 = format!("\u{feff}{ca}");
    let utf16 = utf16.encode_utf16().flat_map(u16::to_le_bytes);
    let files = [
        ("Latin-1", before(b"# Z\xfcrich\n")),
        ("a title", before(b"01 Root CA\n")),
        ("a byte order mark", before(b"\xef\xbb\xbf")),
        ("UTF-16", utf16.collect()),
        ("a marker", before(b"# From -----BEGIN to -----END\n")),
        ("another section", before(b"-----BEGIN NOTE-----\nBy: me\n-----END NOTE-----\n")),
        ("no padding", ca.replace('=', "").into()),
        ("old label", ca.replace(" CERT", " X509 CERT").into()),
        ("openssl's label", text("trusted.pem").into()),
        ("one line", format!("### Root ### {}", ca.replace('\n', " ")).into()),
    ];
    let wrong = files.iter().map(|(name, file)| (name, trusts(file)));
    let wrong: Vec<_> = wrong.filter(|(_, it)| *it != Ok([true; 2])).collect();
    assert_eq!(wrong, []);
}

#[test]
fn a_certificate_that_is_commented_out_is_not_trusted() {
    let (ca, other) = (text("ca.pem"), text("stranger.pem"));
    let every_line = |mark: &str| -> String {
        let lines = ca.lines();
        lines.map(|line| format!("{mark}{line}\n")).collect()
    };
    for old in [
        every_line("#"),
        every_line("  # "),
        every_line("\u{feff}#"),
        every_line("#").replace('\n', "\r"),
        format!("#{ca}"),
        format!("# {}\n", ca.replace('\n', " ")),
    ] {
        let without = format!("{old}{other}");
        assert_eq!(trusts(without.as_bytes()), Ok([false; 2]), "{old}");
        let with = format!("{old}{ca}");
        assert_eq!(trusts(with.as_bytes()), Ok([true; 2]), "{old}");
    }
    // As the value of a setting has it.
    let joined = |rest: &str| (every_line("#") + rest).replace('\n', " ");
    assert_eq!(trusts(joined(&other).as_bytes()), Ok([false; 2]));
    assert_eq!(trusts(joined(&ca).as_bytes()), Ok([true; 2]));
    let first_line = format!("#{ca}{other}").replace('\n', " ");
    assert_eq!(trusts(first_line.as_bytes()), Ok([false; 2]));
}

#[test]
fn a_trusted_certificate_does_not_count_for_a_purpose_that_it_rejects_or_omits() {
    for name in ["trusted-not-for-clients.pem", "trusted-for-servers.pem"] {
        let file = text(name) + &text("stranger.pem");
        assert_eq!(trusts(file.as_bytes()), Ok([false, true]), "{name}");
    }
}

/// That store usually has the public authorities.
#[test]
fn javas_trust_store_verifies_servers_and_admits_no_client() {
    let (ca, stranger) = (path("trust.p12"), path("stranger.pem"));
    let java = [("", &*ca), ("Password", "changeit"), ("Type", "pkcs12")];
    TlsClient::open(with_java("", "", &java)).unwrap();
    let refusal = TlsServer::open(with_java("", "required", &java)).unwrap_err().to_string();
    assert!(refusal.starts_with("ssl.truststore.location"), "{refusal}");
    assert_eq!(accepts(with_java(&stranger, "required", &java)), Ok([false; 2]));
}

#[test]
fn javas_trust_store_must_be_usable_only_where_it_is_needed() {
    let (absent, sealed) = (path("absent"), path("trust.p12"));
    for (java, key) in [
        ([("", &*absent), ("Type", "")], "trustStore: "),
        ([("", &*sealed), ("Password", "x")], "trustStorePassword: "),
        ([("", "NONE"), ("Type", "PKCS11")], "trustStoreType: "),
    ] {
        let refusal = TlsClient::open(with_java("", "", &java)).unwrap_err().to_string();
        assert!(refusal.starts_with(&format!("javax.net.ssl.{key}")), "{refusal}");
        TlsServer::open(with_java("", "", &java)).unwrap();
        TlsClient::open(with_java(&path("ca.pem"), "", &java)).unwrap();
    }
}

/// The names in `java` follow `javax.net.ssl.trustStore`.
fn with_java(location: &str, client_auth: &str, java: &[(&str, &str)]) -> TlsSettings {
    let mut own = of_server("server", client_auth);
    own.insert(0, ("ssl.truststore.location", location.to_owned()));
    let default = DefaultTrust::read(|name| {
        let name = name.strip_prefix("javax.net.ssl.trustStore")?;
        Some(java.iter().find(|(it, _)| *it == name)?.1.to_owned())
    });
    settings(&own).unwrap().or_trusting(&default)
}

/// Does a trust store accept the client, and the server, whose certificates `ca.pem` has issued?
fn trusts(store: &[u8]) -> Result<[bool; 2], String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, store).unwrap();
    accepts(with_java(&file.path().display().to_string(), "required", &[]))
}

fn accepts(own: TlsSettings) -> Result<[bool; 2], String> {
    let as_server = TlsServer::open(own.clone()).map_err(|err| err.to_string())?;
    let as_client = TlsClient::open(own).map_err(|err| err.to_string())?;
    Ok([
        shake(&as_server, &client("ca.pem", "client", "localhost")).is_ok(),
        shake(&server("server", ""), &(as_client, "localhost")).is_ok(),
    ])
}
