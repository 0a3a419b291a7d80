//! The fuzz bodies, each on a bounded number of inputs: good ones with a few bytes changed.

use proptest::{collection::vec, prelude::*, sample};
use rustls::pki_types::{CertificateDer, pem::PemObject};

#[path = "../../fuzz/bodies.rs"]
mod bodies;

const JAAS: [&str; 2] = [
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="a\"b" user_bob=c;"#,
    r#"KafkaServer { /* a */ org.apache.kafka.common.security.plain.PlainLoginModule required user_a='b'; };"#,
];

const SASL_MESSAGES: [&str; 4] = [
    "alice\0alice\0geheim",
    "n,a=alice,n=alice,r=abc,tokenauth=true",
    "c=biws,r=abcXYZ,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
    "n,,\x01auth=Bearer eyJhbGciOiJub25lIn0.eyJzdWIiOiJhIiwiZXhwIjo5fQ.\x01a=b\x01\x01",
];

proptest! {
    #[test]
    fn jaas_texts(data in changed(JAAS.map(Vec::from))) {
        bodies::jaas(&data);
    }

    #[test]
    fn sasl_messages(data in changed(SASL_MESSAGES.map(Vec::from))) {
        bodies::sasl(&data);
    }

    #[test]
    fn stores(data in changed(["keytool.jks", "trust.jks", "openssl.p12", "server-all.pem"].map(store))) {
        bodies::store(&data);
    }

    #[test]
    fn certificates_of_clients(data in changed(["ec.pem", "client.pem", "version-1.pem", "deep.pem"].map(certificate))) {
        bodies::certificate(&data);
    }
}

/// One of these with one to three other bytes.
fn changed(good: impl Into<Vec<Vec<u8>>>) -> impl Strategy<Value = Vec<u8>> {
    let changes = vec(any::<(sample::Index, u8)>(), 1..4);
    (sample::select(good.into()), changes).prop_map(|(mut bytes, changes)| {
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        bytes
    })
}

fn store(name: &str) -> Vec<u8> {
    let path = format!("{}/tests/stores/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(path).unwrap()
}

fn certificate(name: &str) -> Vec<u8> {
    CertificateDer::from_pem_slice(&store(name)).unwrap().to_vec()
}
