//! OAUTHBEARER with tokens that an issuer has signed. The issuers are in this file, and publish their keys on loopback.

mod console;
mod own;

use std::{
    fs,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, jwk::Jwk};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use network::stream::Stream;
use security::{sasl::oauthbearer::BearerMessage, tls};
use serde_json::{Value, json};
use tokio::{io::AsyncReadExt, net::TcpListener};

use crate::common::{
    Client, TestBroker,
    wait::{WAIT_TIMEOUT, until_within},
};

const SASL_AUTHENTICATION_FAILED: i16 = 58;

const INVALID: &str = r#"{"status":"invalid_token"}"#;

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";

const HANDLER: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler";

/// Signs tokens with one key.
struct Signer {
    id: &'static str,
    key: EncodingKey,
}

impl Signer {
    fn new(id: &'static str) -> Self {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
        let der = pair.to_pkcs8v1().expect("its bytes");
        let key = EncodingKey::from_ec_der(der.as_ref());
        Self { id, key }
    }

    /// What the issuer publishes.
    fn keys(&self) -> String {
        let mut key = Jwk::from_encoding_key(&self.key, Algorithm::ES256).expect("a public key");
        key.common.key_id = Some(self.id.to_owned());
        json!({"keys": [key]}).to_string()
    }

    /// For alice, unless `claims` say otherwise.
    fn token(&self, claims: &Value) -> String {
        let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970").as_secs();
        let mut all = json!({"sub": "alice", "iss": "https://issuer", "aud": "kafka", "iat": now, "exp": now + 3600});
        for (name, value) in claims.as_object().expect("claims") {
            all[name] = value.clone();
        }
        let mut header = Header::new(Algorithm::ES256);
        header.kid = Some(self.id.to_owned());
        encode(&header, &all, &self.key).expect("a token")
    }
}

/// Answers everybody who asks by HTTP the same.
struct Provider {
    url: String,
    answer: Arc<Mutex<Vec<u8>>>,
    asked: Arc<AtomicUsize>,
    _runtime: tokio::runtime::Runtime,
}

impl Provider {
    fn start(answer: &[u8], tls: Option<tls::TlsServer>) -> Self {
        Self::serve("/keys?a=b", answer, tls, |request| {
            assert!(request.starts_with("GET /keys?a=b HTTP/1.1\r\n"), "{request}");
            None
        })
    }

    /// `special` may give a request another answer.
    fn serve(
        path: &str,
        answer: &[u8],
        tls: Option<tls::TlsServer>,
        special: impl Fn(&str) -> Option<Vec<u8>> + Send + 'static,
    ) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let answer = Arc::new(Mutex::new(answer.to_vec()));
        let asked = Arc::new(AtomicUsize::new(0));
        let (now, count) = (Arc::clone(&answer), Arc::clone(&asked));
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let mut stream = match &tls {
                    None => Stream::Plain(socket),
                    Some(tls) => match Stream::accept(socket, tls).await {
                        Ok(stream) => stream,
                        Err(_) => continue,
                    },
                };
                let mut request = Vec::new();
                while !is_whole(&String::from_utf8_lossy(&request))
                    && stream.read_buf(&mut request).await.is_ok_and(|read| 0 < read)
                {
                }
                count.fetch_add(1, Relaxed);
                let answer = special(&String::from_utf8_lossy(&request))
                    .unwrap_or_else(|| now.lock().expect("no panic").clone());
                let _ = stream.send(&answer).await;
                let _ = stream.shutdown().await;
            }
        });
        Self { url: format!("{scheme}://{address}{path}"), answer, asked, _runtime: runtime }
    }

    fn of(signer: &Signer) -> Self {
        Self::start(&page(&signer.keys()), None)
    }

    fn answer(&self, answer: &[u8]) {
        *self.answer.lock().expect("no panic") = answer.to_vec();
    }

    fn asked(&self) -> usize {
        self.asked.load(Relaxed)
    }
}

fn is_whole(request: &str) -> bool {
    request.split_once("\r\n\r\n").is_some_and(|(head, body)| {
        let length = head.lines().find_map(|it| it.strip_prefix("content-length: "));
        length.is_none_or(|length| length == body.len().to_string())
    })
}

fn page(body: &str) -> Vec<u8> {
    let length = body.len();
    format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n{body}").into_bytes()
}

/// A broker as its `server.properties` would have it, with these besides.
fn start(url: &str, properties: &[(&str, &str)]) -> TestBroker {
    let module = format!("{MODULE};");
    let own = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("listener.name.sasl.oauthbearer.sasl.jaas.config", &module),
        ("listener.name.sasl.oauthbearer.sasl.server.callback.handler.class", HANDLER),
        ("sasl.oauthbearer.jwks.endpoint.url", url),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "https://issuer"),
        ("connection.failed.authentication.delay.ms", "1"),
        ("delegation.token.secret.key", "secret"),
    ];
    TestBroker::start_with(&[&own, properties].concat())
}

/// Shows a token. Returns whom the broker takes the client for, or the text of its error.
fn log_in(broker: &TestBroker, token: &str) -> Result<String, String> {
    let running = broker.running.as_ref().expect("it runs");
    let mut client = Client::connect(running.address("SASL").expect("it is bound"));
    let chosen = SaslHandshakeRequest::default().with_mechanism("OAUTHBEARER".into());
    assert_eq!(client.call(1, &chosen).error_code, 0);
    let say = |bytes: Vec<u8>| SaslAuthenticateRequest::default().with_auth_bytes(bytes.into());
    let answer = client.call(2, &say(BearerMessage::new(token).to_bytes()));
    assert_eq!(answer.error_code, 0, "{answer:?}");
    if !answer.auth_bytes.is_empty() {
        assert_eq!(&*answer.auth_bytes, INVALID.as_bytes());
        let refused = client.call(2, &say(vec![1]));
        assert_eq!(refused.error_code, SASL_AUTHENTICATION_FAILED);
        return Err(refused.error_message.unwrap_or_default().to_string());
    }
    assert!(0 < answer.session_lifetime_ms, "the login ends with the token");
    let made = client.call(3, &CreateDelegationTokenRequest::default());
    assert_eq!(made.error_code, 0, "{made:?}");
    Ok(made.principal_name.to_string())
}

#[track_caller]
fn until(is_so: impl FnMut() -> bool) {
    until_within(WAIT_TIMEOUT, "the condition", is_so);
}

#[test]
fn whoever_has_a_token_of_the_issuer_for_this_cluster_is_let_in() {
    let signer = Signer::new("k1");
    let provider = Provider::of(&signer);
    let broker = start(
        &provider.url,
        &[("listener.name.sasl.oauthbearer.sasl.oauthbearer.scope.claim.name", "may")],
    );
    assert_eq!(log_in(&broker, &signer.token(&json!({}))), Ok("alice".to_owned()));
    let unsigned = security::sasl::oauthbearer::unsecured_token("alice", i64::MAX / 4, 0);
    let refused = [
        signer.token(&json!({"aud": "other"})),
        signer.token(&json!({"iss": "other"})),
        signer.token(&json!({"exp": 1})),
        signer.token(&json!({"may": ["read", "read"]})),
        Signer::new("k1").token(&json!({})),
        unsigned,
        "x".repeat(100_000),
    ];
    for token in refused {
        assert_eq!(log_in(&broker, &token), Err(INVALID.to_owned()), "{token:.300}");
    }
    assert_eq!(provider.asked(), 1);
}

#[test]
fn settings_of_a_mechanism_go_before_those_of_all() {
    let signer = Signer::new("k1");
    let provider = Provider::of(&signer);
    let own = "listener.name.sasl.oauthbearer.sasl.oauthbearer";
    let broker = start(
        "http://127.0.0.1:1/none",
        &[
            (&format!("{own}.jwks.endpoint.url"), &provider.url),
            (&format!("{own}.sub.claim.name"), "email"),
            (&format!("{own}.clock.skew.seconds"), "2000000000"),
            ("listener.name.sasl.sasl.oauthbearer.expected.audience", "others, these"),
        ],
    );
    let claims = json!({"email": "a@b.example", "aud": ["x", "these"], "iat": 3_000_000_000_i64});
    assert_eq!(log_in(&broker, &signer.token(&claims)), Ok("a@b.example".to_owned()));
    assert!(log_in(&broker, &signer.token(&json!({"aud": "these"}))).is_err());
}

#[test]
fn a_new_key_is_asked_for_when_a_token_has_it_and_made_up_ones_do_not_flood_the_issuer() {
    let (old, new) = (Signer::new("old"), Signer::new("new"));
    let provider = Provider::of(&old);
    let broker = start(&provider.url, &[]);
    provider.answer(&page(&new.keys()));
    let token = new.token(&json!({}));
    assert!(log_in(&broker, &token).is_err(), "logins do not wait for the issuer");
    until(|| log_in(&broker, &token).is_ok());
    assert_eq!(provider.asked(), 2);

    const NAMES: [&str; 20] = [
        "a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p", "q", "r",
        "s", "t",
    ];
    let begun = Instant::now();
    for name in NAMES {
        assert!(log_in(&broker, &Signer::new(name).token(&json!({}))).is_err());
    }
    let allowed = 2 + begun.elapsed().as_secs() / 10 + 1;
    assert!(provider.asked() as u64 <= allowed, "{} of {allowed}", provider.asked());
    assert!(log_in(&broker, &token).is_ok());
}

#[test]
fn an_issuer_that_is_away_keeps_out_only_those_with_tokens() {
    let signer = Signer::new("k1");
    // It accepts connections, and closes them.
    let provider = Provider::start(b"", None);
    let broker =
        start(&provider.url, &[("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "100")]);
    let token = signer.token(&json!({}));
    assert_eq!(log_in(&broker, &token), Err(INVALID.to_owned()));
    assert_eq!(broker.client().call(13, &MetadataRequest::default()).error_code, 0);
    provider.answer(&page(&signer.keys()));
    until(|| log_in(&broker, &token).is_ok());
}

#[test]
fn nonsense_does_not_take_the_place_of_keys() {
    let signer = Signer::new("k1");
    let provider = Provider::of(&signer);
    let broker = start(
        &provider.url,
        &[
            ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "10"),
            ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10"),
        ],
    );
    let token = signer.token(&json!({}));
    let endless = [&page("")[..17], b"Connection: close\r\n\r\n", &vec![b' '; 3 << 20]].concat();
    for nonsense in [
        b"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n".to_vec(),
        b"HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\nContent-Length: 0\r\n\r\n"
            .to_vec(),
        page("<html>"),
        page(r#"{"error":"busy"}"#),
        page("[").repeat(2),
        endless,
        vec![0; 1 << 20],
    ] {
        provider.answer(&nonsense);
        let before = provider.asked();
        // The last of them was asked for after the answer before it was read.
        until(|| before + 3 <= provider.asked());
        assert!(log_in(&broker, &token).is_ok(), "{}", nonsense[..60].escape_ascii());
    }
}

#[test]
fn tokens_of_a_withdrawn_key_are_refused_from_the_next_refresh_on() {
    let signer = Signer::new("k1");
    let provider = Provider::of(&signer);
    let broker = start(
        &provider.url,
        &[
            ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "10"),
            ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10"),
        ],
    );
    let token = signer.token(&json!({}));
    let only_encrypts = signer.keys().replace(r#""kid""#, r#""use":"enc","kid""#);
    for withdrawn in [r#"{"keys":[]}"#, &only_encrypts] {
        until(|| log_in(&broker, &token).is_ok());
        provider.answer(&page(withdrawn));
        let before = provider.asked();
        // The second request is sent after the response to the first was read.
        until(|| before + 2 <= provider.asked());
        assert_eq!(log_in(&broker, &token), Err(INVALID.to_owned()));
        provider.answer(&page(&signer.keys()));
    }
}

#[test]
fn keys_are_read_from_a_file_too() {
    let signer = Signer::new("k1");
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("keys.json");
    fs::write(&file, signer.keys()).expect("it is written");
    let url = format!("file://{}", file.display());
    let broker = start(&url, &[]);
    assert!(log_in(&broker, &signer.token(&json!({}))).is_ok());
    let other = Signer::new("k2");
    fs::write(&file, other.keys()).expect("it is written");
    until(|| log_in(&broker, &other.token(&json!({}))).is_ok());
}

#[test]
fn an_encrypted_issuer_must_be_one_that_the_login_module_trusts() {
    let store =
        |name: &str| format!("{}/crates/security/tests/stores/{name}", env!("CARGO_MANIFEST_DIR"));
    let settings = tls::TlsSettings::read(|key| {
        (key == "ssl.keystore.location").then(|| store("server-all.pem"))
    });
    let server = settings.and_then(tls::TlsServer::open).expect("stores");
    let signer = Signer::new("k1");
    let provider = Provider::start(&page(&signer.keys()), Some(server));
    for (truststore, is_trusted) in [("ca.pem", true), ("stranger.pem", false)] {
        let module = format!("{MODULE} ssl.truststore.location=\"{}\";", store(truststore));
        let key = "listener.name.sasl.oauthbearer.sasl.jaas.config";
        let broker = start(&provider.url, &[(key, &module)]);
        assert_eq!(log_in(&broker, &signer.token(&json!({}))).is_ok(), is_trusted);
    }
}
