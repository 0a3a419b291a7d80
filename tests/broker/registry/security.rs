//! The broker's accounts, certificates and ACLs at the registry's listener.

use std::sync::Arc;

use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, CreateAclsRequest,
    alter_user_scram_credentials_request::ScramCredentialUpsertion,
    create_acls_request::AclCreation,
};
use network::stream::{ConnectionSecurity, Stream};
use protocol::{
    api::ApiKey,
    between_brokers::{SchemaRegistryRequest, SchemaRegistryResponse, VERSION},
    error::ErrorCode,
};
use security::{
    acl::{Operation, PatternType, Permission, ResourceType},
    sasl::{Secret, oauthbearer::unsecured_token, scram::ScramHash},
    tls,
};
use tokio::io::AsyncReadExt;

use super::{cluster::until, error_code, post};
use crate::common::{
    Client, TestBroker,
    http::{REGISTRY, Response},
    nodes::store,
};

/// The listener PLAINTEXT is for brokers and for the administrator, so the registry takes its security from the other.
pub(crate) const SASL: [(&str, &str); 7] = [
    REGISTRY,
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512,OAUTHBEARER"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=geheim;",
    ),
    (
        "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName=sub;",
    ),
    ("connection.failed.authentication.delay.ms", "0"),
];

pub(crate) const AUTHORIZER: (&str, &str) =
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");

#[test]
fn passwords_and_tokens_are_those_of_the_kafka_listener() {
    let broker = TestBroker::start_with(&SASL);
    let registry = broker.registry();
    let refused = registry.get("/subjects");
    assert_eq!(error_code(&refused), 40101);
    assert!(refused.header("WWW-Authenticate").is_some(), "{refused:?}");

    let status = |user, password| registry.with_password(user, password).get("/").status;
    assert_eq!(status("alice", "geheim"), 200);
    assert_eq!(status("alice", "wrong"), 401);
    assert_eq!(status("bob", "first"), 401);
    set_password(&mut broker.client(), "bob", "first");
    until("the account exists", || status("bob", "first") == 200);
    set_password(&mut broker.client(), "bob", "second");
    until("the password is new", || status("bob", "second") == 200);
    assert_eq!(status("bob", "first"), 401);

    let now = network::clock::now();
    for (issued_at, status) in [(now, 200), (now - 7_200_000, 401)] {
        let token = unsecured_token("carol", issued_at, 3_600_000);
        let bearer = registry.with("Authorization", &format!("Bearer {token}"));
        assert_eq!(bearer.get("/").status, status);
    }
}

#[test]
fn the_acls_of_a_topic_hold_for_its_subjects_also_through_another_broker() {
    let protocols = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
    let own = [
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
        ("listener.security.protocol.map", protocols),
    ];
    let listeners = format!("{},CONTROLLER://127.0.0.1:0", SASL[1].1);
    let controller = [("listeners", &*listeners), ("controller.listener.names", "CONTROLLER")];
    let leader = TestBroker::start_with(&[&SASL[..], &own, &controller].concat());
    // This creates the topic, while the first broker is the only one.
    let at_leader = leader.registry().with_password("alice", "geheim");
    assert_eq!(at_leader.get("/subjects").body, "[]");
    let other = leader.join(&[&SASL[..], &own].concat());
    let alice = other.registry().with_password("alice", "geheim");
    assert_eq!(error_code(&post(&alice, "orders-value", "A")), 40301);

    allow(&mut leader.client(), "User:alice", Operation::WRITE);
    until("the ACL holds", || post(&alice, "orders-value", "A").status == 200);
    assert_eq!(at_leader.get("/subjects").body, "[\"orders-value\"]");
    assert_eq!(error_code(&post(&alice, "refunds-value", "A")), 40301);
    let deleted = alice.call("DELETE", "/subjects/orders-value", "");
    assert_eq!(error_code(&deleted), 40301);
}

#[test]
fn only_a_broker_may_forward_a_request_and_the_leader_authorizes_its_client() {
    for (super_users, error, status) in [
        ("User:root", ErrorCode::ClusterAuthorizationFailed.code(), 0),
        ("User:ANONYMOUS", 0, 403),
        ("User:ANONYMOUS;User:root", 0, 200),
    ] {
        let broker = TestBroker::start_with(&[REGISTRY, AUTHORIZER, ("super.users", super_users)]);
        assert_eq!(broker.registry().get("/subjects").body, "[]");
        let request = SchemaRegistryRequest {
            principal: "User:root".into(),
            client_host: "10.0.0.1".into(),
            method: "POST".into(),
            target: "/subjects/s/versions".into(),
            accept: None,
            body: r#"{"schema":"\"int\""}"#.into(),
        };
        let body = request.encode(VERSION).expect("it encodes");
        let response = (broker.client()).call_own(ApiKey::SchemaRegistry, VERSION, &body);
        let response = SchemaRegistryResponse::decode(response.expect("a response"), VERSION);
        let response = response.expect("it decodes");
        assert_eq!((response.error_code, response.status), (error, status));
    }
}

#[test]
fn a_certificate_names_its_client() {
    let (keystore, truststore) = (store("server-all.pem"), store("ca.pem"));
    let broker = TestBroker::start_with(&[
        REGISTRY,
        AUTHORIZER,
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("inter.broker.listener.name", "PLAINTEXT"),
        ("ssl.keystore.location", &keystore),
        ("ssl.truststore.location", &truststore),
        ("ssl.client.auth", "requested"),
        ("ssl.principal.mapping.rules", "RULE:^.*$/certified/"),
        ("super.users", "User:certified"),
    ]);
    let registry = broker.registry();
    let request = registry.request("PUT", "/config", r#"{"compatibility":"NONE"}"#);
    for (keystore, status) in [(None, 403), (Some(keystore), 200)] {
        let settings = tls::TlsSettings::read(|key| match key {
            "ssl.truststore.location" => Some(truststore.clone()),
            "ssl.keystore.location" => keystore.clone(),
            _ => None,
        });
        let tls = settings.and_then(tls::TlsClient::open).expect("stores");
        let security =
            ConnectionSecurity { tls: Some(Arc::new(tls)), ..ConnectionSecurity::default() };
        let mut text = String::new();
        broker.runtime.block_on(async {
            let stream = Stream::connect(&registry.address.to_string(), &security).await;
            let mut stream = stream.expect("a handshake");
            stream.send(request.as_bytes()).await.expect("it reads");
            stream.read_to_string(&mut text).await.expect("text");
        });
        let response = Response::parse(&text).expect("a response");
        assert_eq!(response.status, status, "{response:?}");
    }
}

pub(crate) fn set_password(client: &mut Client, user: &'static str, password: &str) {
    let salted = ScramHash::Sha512.salted_password(&Secret::new(password), b"salt", 4096);
    let account = ScramCredentialUpsertion::default()
        .with_name(user.into())
        .with_mechanism(ScramHash::Sha512.code())
        .with_iterations(4096)
        .with_salt(b"salt".to_vec().into())
        .with_salted_password(salted.into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![account]);
    assert_eq!(client.call(0, &request).results[0].error_code, 0);
}

/// Allows an operation on the topic `orders`.
pub(crate) fn allow(client: &mut Client, principal: &'static str, operation: Operation) {
    let acl = AclCreation::default()
        .with_resource_type(ResourceType::TOPIC.0)
        .with_resource_name("orders".into())
        .with_resource_pattern_type(PatternType::LITERAL.0)
        .with_principal(principal.into())
        .with_host("127.0.0.1".into())
        .with_operation(operation.0)
        .with_permission_type(Permission::ALLOW.0);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    assert_eq!(client.call(3, &request).results[0].error_code, 0);
}
