//! Logging in by Kerberos over the wire, in a realm of the test's own. CONTRIBUTING.md says what this needs.

mod common;
#[path = "../crates/security/tests/gssapi/realm.rs"]
mod realm;

use common::{Client, TestBroker, batch};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, MetadataRequest, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest,
};
use realm::{jaas, within};
use security::sasl::client::{SaslClientStep, SaslCredentials};

const SASL_AUTHENTICATION_FAILED: i16 = 58;

/// A broker whose keys are in this file.
fn start(keytab: &str) -> Result<TestBroker, String> {
    let jaas = jaas(keytab, "kafka/localhost@EXAMPLE.COM");
    let protocols = "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let started = TestBroker::try_start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
        ("listener.security.protocol.map", protocols),
        ("sasl.enabled.mechanisms", "GSSAPI"),
        ("sasl.kerberos.service.name", "kafka"),
        ("delegation.token.secret.key", "secret"),
        ("listener.name.sasl.gssapi.sasl.jaas.config", &jaas),
    ]);
    started.map_err(|err| err.to_string())
}

/// A client that has chosen the mechanism.
fn client(broker: &TestBroker, version: i16) -> Client {
    let running = broker.running.as_ref().expect("it runs");
    let mut client = Client::connect(running.address("SASL").expect("it is bound"));
    let handshake = SaslHandshakeRequest::default().with_mechanism("GSSAPI".into());
    assert_eq!(client.call(version, &handshake).error_code, 0);
    client
}

fn authenticate(client: &mut Client, message: Vec<u8>) -> SaslAuthenticateResponse {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    client.call(1, &request)
}

/// Says everything that belongs to a login.
fn log_in(login: &SaslCredentials, mut call: impl FnMut(Vec<u8>) -> Vec<u8>) {
    let mut step = Some(login.begin("localhost", 0).expect("a ticket"));
    while let Some(SaslClientStep { message, next }) = step {
        step = next.handle_response(&call(message)).expect("an answer that fits");
    }
}

#[test]
fn a_ticket_logs_its_owner_in_and_nobody_else() {
    within("a_ticket_logs_its_owner_in_and_nobody_else", |realm| {
        let broker = start(&realm.keys("kafka/localhost", "kafka.keytab")).expect("it starts");
        let alice = SaslCredentials::Kerberos(realm.owner("alice"));
        let mut connection = client(&broker, 1);
        log_in(&alice, |message| {
            let answer = authenticate(&mut connection, message);
            assert_eq!(answer.error_code, 0, "{answer:?}");
            answer.auth_bytes.to_vec()
        });
        let token = connection.call(3, &CreateDelegationTokenRequest::default());
        assert_eq!((token.error_code, &*token.principal_name), (0, "alice"));

        // As clients of before Kafka 1.0 do.
        let mut bare = client(&broker, 0);
        log_in(&alice, |message| {
            bare.send_frame(&message);
            bare.receive_frame().expect("an answer").to_vec()
        });
        let metadata = bare.call(13, &MetadataRequest::default());
        assert_eq!(metadata.brokers.len(), 1);
        let logins = "kafka_server_socketservermetrics_successful_authentication_total{listener=\"SASL\",mechanism=\"GSSAPI\"}";
        assert_eq!(broker.metric(logins), 2.0);

        let SaslClientStep { message: token, .. } = alice.begin("localhost", 0).expect("a ticket");
        let mut cut = client(&broker, 1);
        let answer = authenticate(&mut cut, token[..token.len() / 2].to_vec());
        let told = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";
        assert_eq!(
            (answer.error_code, answer.error_message.as_deref()),
            (SASL_AUTHENTICATION_FAILED, Some(told))
        );
        assert!(cut.is_closed());

        // Whoever shows a token that was seen before is told nothing, as in Apache Kafka: honest clients try again with another.
        let mut first = client(&broker, 1);
        assert_eq!(authenticate(&mut first, token.clone()).error_code, 0);
        let mut second = client(&broker, 1);
        let again = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        second.send(1, &again);
        assert!(second.is_closed());
    });
}

#[test]
fn a_broker_does_not_start_without_its_keys() {
    within("a_broker_does_not_start_without_its_keys", |realm| {
        let refused = start(&realm.path("nowhere.keytab")).err().expect("no file");
        assert!(refused.contains("the listener SASL by Kerberos"), "{refused}");
        assert!(refused.contains("nowhere.keytab"), "{refused}");
    });
}

#[test]
fn nodes_log_in_at_each_other() {
    within("nodes_log_in_at_each_other", |realm| {
        let keytab = realm.keys("kafka/127.0.0.1", "kafka.keytab");
        let jaas = jaas(&keytab, "kafka/127.0.0.1@EXAMPLE.COM");
        let protocols = "PLAINTEXT:PLAINTEXT,BROKERS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT";
        let common = [
            ("listener.security.protocol.map", protocols),
            ("inter.broker.listener.name", "BROKERS"),
            ("controller.listener.names", "CONTROLLER"),
            ("sasl.enabled.mechanisms", "GSSAPI"),
            ("sasl.kerberos.service.name", "kafka"),
            ("listener.name.brokers.gssapi.sasl.jaas.config", &jaas),
            ("listener.name.controller.gssapi.sasl.jaas.config", &jaas),
        ];
        let listeners = "PLAINTEXT://127.0.0.1:0,BROKERS://127.0.0.1:0";
        let with_controller = format!("{listeners},CONTROLLER://127.0.0.1:0");
        let own = [("listeners", &*with_controller)];
        let first = TestBroker::start_with(&[&common[..], &own].concat());
        let second = first.join(&[&common[..], &[("listeners", listeners)]].concat());
        let mut client = first.client();
        client.create_topic_replicated("orders", &[1, 2], &[("min.insync.replicas", "2")]);
        let written = client.produce("orders", 0, batch(&["a"]));
        let written = &written.responses[0].partition_responses[0];
        assert_eq!((written.error_code, written.base_offset), (0, 0));
        drop(second);
    });
}
