//! Logging in by SASL, over the wire: what each mechanism says, and what a client gets that does something wrong.

mod voters;

use std::{
    io,
    time::{Duration, Instant},
};

use config::{Config, Sources};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, ApiVersionsRequest, CreateDelegationTokenRequest,
    DescribeDelegationTokenRequest, DescribeUserScramCredentialsRequest,
    ExpireDelegationTokenRequest, FindCoordinatorRequest, InitProducerIdRequest, ListGroupsRequest,
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
    describe_delegation_token_request::DescribeDelegationTokenOwner,
    describe_user_scram_credentials_request::UserName,
    metadata_request::MetadataRequestTopic,
};
use security::sasl::{
    SaslMechanism, Secret,
    client::{SaslClientStep, SaslCredentials},
    scram::ScramHash,
};

use crate::common::{
    self, Client, TestBroker, batch, framed,
    nodes::{Nodes, brokers},
    quotas::limit,
    topic_name,
    wait::until,
};

const JAAS: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"geheim\";";
const UNSECURED: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredValidatorPrincipalClaimName=sub;";

const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const ILLEGAL_SASL_STATE: i16 = 34;
const UNSUPPORTED_VERSION: i16 = 35;
const SASL_AUTHENTICATION_FAILED: i16 = 58;
const TOKENS_DISABLED: i16 = 61;
const TOKEN_NOT_FOUND: i16 = 62;
const TOKEN_REQUEST_NOT_ALLOWED: i16 = 64;
const RESOURCE_NOT_FOUND: i16 = 91;
const DUPLICATE_RESOURCE: i16 = 92;

/// A broker with a listener that asks for a login, and one that does not.
fn start(properties: &[(&str, &str)]) -> TestBroker {
    let own = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL://127.0.0.1:0"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
        ("listener.name.sasl.plain.sasl.jaas.config", JAAS),
        ("listener.name.sasl.oauthbearer.sasl.jaas.config", UNSECURED),
    ];
    TestBroker::start_with(&[&own, properties].concat())
}

fn client(broker: &TestBroker) -> Client {
    let running = broker.running.as_ref().expect("it runs");
    Client::connect(running.address("SASL").expect("it is bound"))
}

fn handshake(name: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest::default().with_mechanism(name.to_owned().into())
}

fn authenticate(client: &mut Client, message: Vec<u8>) -> SaslAuthenticateResponse {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    client.call(1, &request)
}

/// The error's number and text, and how many messages it took.
fn log_in(client: &mut Client, login: &SaslCredentials) -> Result<(), (i16, String, usize)> {
    let chosen = client.call(1, &handshake(login.mechanism().name()));
    assert_eq!(chosen.error_code, 0, "{chosen:?}");
    let mut step = Some(begin(login));
    let mut count = 0;
    while let Some(SaslClientStep { message, next }) = step {
        count += 1;
        let answer = authenticate(client, message);
        if answer.error_code != 0 {
            let why = answer.error_message.unwrap_or_default().to_string();
            return Err((answer.error_code, why, count));
        }
        step = next.handle_response(&answer.auth_bytes).expect("an answer that fits");
    }
    Ok(())
}

fn begin(login: &SaslCredentials) -> SaslClientStep {
    login.begin("localhost", now()).expect("a message")
}

fn now() -> i64 {
    let since = std::time::UNIX_EPOCH.elapsed().expect("after 1970");
    i64::try_from(since.as_millis()).expect("a while before the end of time")
}

fn login(mechanism: &str, user: &str, password: &str) -> SaslCredentials {
    let mechanism = SaslMechanism::parse(mechanism).expect("a mechanism");
    SaslCredentials::new(mechanism, user, &Secret::new(password)).expect("one with passwords")
}

fn is_served(client: &mut Client) {
    let metadata = client.call(13, &MetadataRequest::default());
    assert_eq!(metadata.brokers.len(), 1);
}

fn set_password(hash: ScramHash, user: &str, password: &str) -> ScramCredentialUpsertion {
    let salted = hash.salted_password(&Secret::new(password), b"salt", 4096);
    ScramCredentialUpsertion::default()
        .with_name(user.to_owned().into())
        .with_mechanism(hash.code())
        .with_iterations(4096)
        .with_salt(b"salt".to_vec().into())
        .with_salted_password(salted.into())
}

#[test]
fn a_client_logs_in_by_a_password_and_asks_for_versions_before_and_after() {
    let broker = start(&[]);
    let mut client = client(&broker);
    let versions = client.call(3, &software());
    assert_eq!(versions.error_code, 0);
    log_in(&mut client, &login("PLAIN", "alice", "geheim")).expect("a login");
    assert_eq!(client.call(3, &software()).error_code, 0);
    is_served(&mut client);
    // A login that does not end cannot be made again.
    let again = client.call(1, &handshake("PLAIN"));
    assert_eq!(again.error_code, ILLEGAL_SASL_STATE);
    is_served(&mut client);
    let logins = "kafka_server_socketservermetrics_successful_authentication_total{listener=\"SASL\",mechanism=\"PLAIN\"}";
    assert_eq!(broker.metric(logins), 1.0);
}

fn software() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name("test".into())
        .with_client_software_version("1".into())
}

/// As clients of before Kafka 1.0 do, and sarama if it is told to.
#[test]
fn after_a_handshake_of_version_0_messages_are_bare() {
    let broker = start(&[]);
    let mut good = client(&broker);
    assert_eq!(good.call(0, &handshake("PLAIN")).error_code, 0);
    good.send_frame(b"\0alice\0geheim");
    assert_eq!(good.receive_frame().expect("an answer").len(), 0);
    is_served(&mut good);
    let mut bad = client(&broker);
    assert_eq!(bad.call(0, &handshake("PLAIN")).error_code, 0);
    bad.send_frame(b"\0alice\0falsch");
    assert!(bad.is_closed());
}

#[test]
fn what_does_not_belong_before_a_login_is_refused() {
    let broker = start(&[]);
    let refused = "kafka_server_socketservermetrics_failed_authentication_total{listener=\"SASL\",mechanism=\"\"}";

    let mut hasty = client(&broker);
    hasty.send(13, &MetadataRequest::default());
    assert!(hasty.is_closed());

    let mut twice = client(&broker);
    // One that is too new is answered in version 0, and asked again.
    let [key, version] = [18_i16, 99].map(i16::to_be_bytes);
    twice.send_frame(&[&key[..], &version, &[0, 0, 0, 7, 255, 255]].concat());
    let frame = twice.receive_frame().expect("an answer");
    assert_eq!(frame[4..6], UNSUPPORTED_VERSION.to_be_bytes());
    assert_eq!(twice.call(3, &software()).error_code, 0);
    twice.send(3, &software());
    assert!(twice.is_closed());

    let mut unknown = client(&broker);
    let answer = unknown.call(1, &handshake("GSSAPI"));
    assert_eq!(answer.error_code, UNSUPPORTED_SASL_MECHANISM);
    assert_eq!(answer.mechanisms.len(), 4);
    assert!(unknown.is_closed());
    assert_eq!(broker.metric(refused), 1.0);

    let mut indecisive = client(&broker);
    assert_eq!(indecisive.call(1, &handshake("PLAIN")).error_code, 0);
    let answer = indecisive.call(1, &handshake("PLAIN"));
    assert_eq!((answer.error_code, answer.mechanisms.len()), (ILLEGAL_SASL_STATE, 0));
    assert!(indecisive.is_closed());

    let mut unannounced = client(&broker);
    unannounced.send(1, &SaslAuthenticateRequest::default());
    assert!(unannounced.is_closed());
}

/// Apache Kafka answers so, and closes the connection afterwards.
#[test]
fn another_request_in_the_middle_of_a_login_is_told_of_it() {
    let broker = start(&[]);
    let told = |ask: &dyn Fn(&mut Client) -> i16| {
        let mut client = client(&broker);
        assert_eq!(client.call(1, &handshake("PLAIN")).error_code, 0);
        assert_eq!(ask(&mut client), ILLEGAL_SASL_STATE);
        assert!(client.is_closed());
    };
    told(&|client| client.call(0, &ApiVersionsRequest::default()).error_code);
    told(&|client| client.call(3, &software()).error_code);
    told(&|client| client.call(13, &MetadataRequest::default()).error_code);
    let orders = MetadataRequestTopic::default().with_name(Some(topic_name("orders")));
    let of_orders = MetadataRequest::default().with_topics(Some(vec![orders]));
    told(&|client| client.call(8, &of_orders).topics[0].error_code);
    let coordinator = FindCoordinatorRequest::default();
    told(&|client| client.call(3, &coordinator.clone().with_key("g".into())).error_code);
    let several = coordinator.clone().with_coordinator_keys(vec!["g".into()]);
    told(&|client| client.call(4, &several).coordinators[0].error_code);
    told(&|client| client.call(0, &ListGroupsRequest::default()).error_code);
    told(&|client| client.call(4, &InitProducerIdRequest::default()).error_code);
    let fetch = common::fetch_request("orders", 0, 0);
    told(&|client| client.call(12, &fetch).responses[0].partitions[0].error_code);
    let refused = "kafka_server_socketservermetrics_failed_authentication_total{listener=\"SASL\",mechanism=\"PLAIN\"}";
    assert_eq!(broker.metric(refused), 9.0);

    // Apache Kafka finds no answer to this one.
    let mut producer = client(&broker);
    assert_eq!(producer.call(1, &handshake("PLAIN")).error_code, 0);
    producer.send(9, &common::produce_request("orders", 0, batch(&["a"])));
    assert!(producer.is_closed());
}

#[test]
fn a_large_frame_before_a_login_is_refused_by_its_length_alone() {
    let broker = start(&[("sasl.server.max.receive.size", "1000")]);
    let mut client = client(&broker);
    client.send_raw(&1001_i32.to_be_bytes()).expect("sent");
    assert!(client.is_closed());
}

#[test]
fn a_token_of_a_megabyte_is_refused_before_it_is_sent() {
    let broker = start(&[]);
    let mut client = client(&broker);
    assert_eq!(client.call(1, &handshake("OAUTHBEARER")).error_code, 0);
    client.send_raw(&1_000_000_i32.to_be_bytes()).expect("sent");
    let err = client.receive_frame().expect_err("no answer");
    assert_eq!(err.kind(), io::ErrorKind::UnexpectedEof);
}

/// Its answer would be sixty times as large, and wait in memory for a client that does not read it.
#[test]
fn only_a_login_itself_may_be_large_before_a_login() {
    let broker = start(&[]);
    let mut client = client(&broker);
    assert_eq!(client.call(1, &handshake("PLAIN")).error_code, 0);
    let keys = vec!["".into(); 10_000];
    client.send(4, &FindCoordinatorRequest::default().with_coordinator_keys(keys));
    assert!(client.is_closed());
}

#[test]
fn the_salt_of_a_token_does_not_tell_whether_a_user_has_its_name() {
    let broker = start(&[]);
    create_account(&broker, "alice", "geheim");
    for user in ["alice", "nobody"] {
        assert_ne!(salt(&broker, user, ""), salt(&broker, user, ",tokenauth=true"), "{user}");
    }
}

/// A salt that changed would tell that there is no such user. One that came from an account would confirm guesses of its password.
#[test]
fn the_salt_of_an_unknown_user_depends_on_the_cluster_and_not_on_its_accounts() {
    let broker = start(&[]);
    let before = salt(&broker, "nobody", "");
    for (user, password) in [("bob", "geheim"), ("bob", "other"), ("alice", "geheim")] {
        create_account(&broker, user, password);
        assert_eq!(salt(&broker, "nobody", ""), before, "{user} {password}");
    }
    assert_ne!(salt(&start(&[]), "nobody", ""), before);
}

fn create_account(broker: &TestBroker, user: &str, password: &str) {
    let account = vec![set_password(ScramHash::Sha256, user, password)];
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(account);
    assert_eq!(broker.client().call(0, &request).results[0].error_code, 0);
}

/// The salt and the iterations with which the broker answers the first message of SCRAM.
fn salt(broker: &TestBroker, user: &str, extension: &str) -> String {
    let mut client = client(broker);
    client.call(1, &handshake("SCRAM-SHA-256"));
    let first = format!("n,,n={user},r=nonce{extension}");
    let answer = authenticate(&mut client, first.into()).auth_bytes;
    let answer = String::from_utf8_lossy(&answer);
    answer.split_once(",s=").expect("a salt").1.to_owned()
}

/// The test would wait for an hour if the one held up the other.
#[test]
fn a_refused_client_waits_for_its_answer_and_others_do_not() {
    let broker = start(&[("connection.failed.authentication.delay.ms", "3600000")]);
    let mut refused = client(&broker);
    assert_eq!(refused.call(1, &handshake("PLAIN")).error_code, 0);
    refused.send(
        1,
        &SaslAuthenticateRequest::default().with_auth_bytes(b"\0alice\0x".to_vec().into()),
    );
    let mut other = client(&broker);
    log_in(&mut other, &login("PLAIN", "alice", "geheim")).expect("a login");
    is_served(&mut other);
    refused.set_timeout(Duration::from_millis(1));
    let err = refused.receive_frame().expect_err("no answer yet");
    assert!(matches!(err.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut), "{err}");
}

#[test]
fn scram_users_log_in_until_they_are_deleted_and_unknown_ones_are_not_told_from_them() {
    let broker = start(&[]);
    let mut admin = broker.client();
    let altered = admin.call(
        0,
        &AlterUserScramCredentialsRequest::default().with_upsertions(vec![
            set_password(ScramHash::Sha256, "alice", "geheim"),
            set_password(ScramHash::Sha512, "bob", "auch"),
        ]),
    );
    assert!(altered.results.iter().all(|it| it.error_code == 0), "{altered:?}");
    let try_login = |mechanism: &str, user: &str, password: &str| {
        let mut client = client(&broker);
        let result = log_in(&mut client, &login(mechanism, user, password));
        match &result {
            Ok(()) => is_served(&mut client),
            Err(_) => assert!(client.is_closed()),
        }
        result
    };
    assert_eq!(try_login("SCRAM-SHA-256", "alice", "geheim"), Ok(()));
    assert_eq!(try_login("SCRAM-SHA-512", "bob", "auch"), Ok(()));
    let told = "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256";
    let refused = Err((SASL_AUTHENTICATION_FAILED, told.to_owned(), 2));
    assert_eq!(try_login("SCRAM-SHA-256", "alice", "falsch"), refused);
    assert_eq!(try_login("SCRAM-SHA-256", "bob", "auch"), refused);
    assert_eq!(try_login("SCRAM-SHA-256", "nobody", "geheim"), refused);

    let asked =
        ["alice", "nobody", "bob", "bob"].map(|it| UserName::default().with_name(it.into()));
    let described = admin
        .call(0, &DescribeUserScramCredentialsRequest::default().with_users(Some(asked.to_vec())));
    let rows = described.results.iter().map(|it| {
        let infos = it.credential_infos.iter().map(|it| (it.mechanism, it.iterations));
        (it.user.to_string(), it.error_code, infos.collect::<Vec<_>>())
    });
    let row = |user: &str, code, infos: &[(i8, i32)]| (user.to_owned(), code, infos.to_vec());
    assert_eq!(
        rows.collect::<Vec<_>>(),
        [
            row("alice", 0, &[(1, 4096)]),
            row("bob", DUPLICATE_RESOURCE, &[]),
            row("nobody", RESOURCE_NOT_FOUND, &[]),
        ]
    );

    let gone = ScramCredentialDeletion::default().with_name("alice".into()).with_mechanism(1);
    let altered =
        admin.call(0, &AlterUserScramCredentialsRequest::default().with_deletions(vec![gone]));
    assert_eq!(altered.results[0].error_code, 0);
    assert_eq!(try_login("SCRAM-SHA-256", "alice", "geheim"), refused);
}

#[test]
fn a_removed_account_loses_its_connections_and_tokens_and_a_changed_password_does_not() {
    let broker = start(&[("delegation.token.secret.key", "secret")]);
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| {
        create_account(&broker, user, "geheim");
        let mut client = client(&broker);
        log_in(&mut client, &login("SCRAM-SHA-256", user, "geheim")).expect("a login");
        client
    });
    let wanted = CreateDelegationTokenRequest::default()
        .with_owner_principal_name(None)
        .with_owner_principal_type(None)
        .with_max_lifetime_ms(-1);
    let [(mut program, by_token, _), (mut leaked, _, hmac)] = [(); 2].map(|()| {
        let token = alice.call(3, &wanted);
        let by_token = SaslCredentials::Scram {
            hash: ScramHash::Sha256,
            user: token.token_id.to_string(),
            password: Secret::new(security::token::to_text(&token.hmac)),
            by_token: true,
        };
        let mut program = client(&broker);
        log_in(&mut program, &by_token).expect("a login by token");
        (program, by_token, token.hmac)
    });
    let ending = ExpireDelegationTokenRequest::default().with_hmac(hmac);
    assert_eq!(alice.call(2, &ending.with_expiry_time_period_ms(-1)).error_code, 0);
    until(|| leaked.try_call(13, &MetadataRequest::default()).is_err());
    is_served(&mut program);

    create_account(&broker, "bob", "anders");
    let gone = ScramCredentialDeletion::default().with_name("alice".into()).with_mechanism(1);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![gone]);
    assert_eq!(broker.client().call(0, &request).results[0].error_code, 0);
    for client in [&mut alice, &mut program] {
        until(|| client.try_call(13, &MetadataRequest::default()).is_err());
    }
    assert!(log_in(&mut client(&broker), &by_token).is_err());
    is_served(&mut bob);
}

#[test]
fn a_client_does_not_evade_its_quota_by_the_client_id_of_a_broker() {
    let broker = start(&[]);
    broker.client().create_topic("t", 1);
    limit(&mut broker.client(), &[("user", "alice")], "producer_byte_rate", 1000.0);
    let mut alice = client(&broker);
    alice.id = "sordini-broker-2";
    log_in(&mut alice, &login("PLAIN", "alice", "geheim")).expect("a login");
    assert!(0 < alice.produce("t", 0, batch(&[&"x".repeat(100_000)])).throttle_time_ms);
}

#[test]
fn a_super_user_counts_as_a_node_without_an_authorizer() {
    let broker = start(&[("super.users", "User:alice")]);
    broker.client().create_topic("t", 1);
    limit(&mut broker.client(), &[("user", "alice")], "producer_byte_rate", 1000.0);
    let mut alice = client(&broker);
    alice.id = "sordini-broker-2";
    log_in(&mut alice, &login("PLAIN", "alice", "geheim")).expect("a login");
    assert_eq!(alice.produce("t", 0, batch(&[&"x".repeat(100_000)])).throttle_time_ms, 0);
}

#[test]
fn an_unsecured_token_names_its_user_and_ends_the_login_with_itself() {
    let broker = start(&[]);
    let own = |lifetime_ms| SaslCredentials::Unsecured { user: "alice".to_owned(), lifetime_ms };
    let mut good = client(&broker);
    assert_eq!(good.call(1, &handshake("OAUTHBEARER")).error_code, 0);
    let answer = authenticate(&mut good, begin(&own(60_000)).message);
    assert_eq!(answer.error_code, 0);
    assert!((1..=60_000).contains(&answer.session_lifetime_ms), "{answer:?}");
    is_served(&mut good);

    let mut late = client(&broker);
    assert_eq!(late.call(1, &handshake("OAUTHBEARER")).error_code, 0);
    let answer = authenticate(&mut late, begin(&own(0)).message);
    let told = r#"{"status":"invalid_token"}"#;
    assert_eq!((answer.error_code, &answer.auth_bytes[..]), (0, told.as_bytes()));
    let answer = authenticate(&mut late, vec![1]);
    assert_eq!(answer.error_code, SASL_AUTHENTICATION_FAILED);
    assert_eq!(answer.error_message.as_deref(), Some(told));
}

/// Without a listener that asks for a login, both requests get an answer, and the connection goes on.
#[test]
fn a_login_where_none_is_needed_is_refused() {
    let broker = start(&[]);
    let mut client = broker.client();
    assert_eq!(client.call(1, &handshake("PLAIN")).error_code, ILLEGAL_SASL_STATE);
    let answer = authenticate(&mut client, framed(b""));
    assert_eq!(answer.error_code, ILLEGAL_SASL_STATE);
    is_served(&mut client);
    let all = client.call(0, &DescribeUserScramCredentialsRequest::default().with_users(None));
    assert_eq!((all.error_code, all.results.len()), (0, 0));
}

/// Of all nodes, and of brokers and controllers alike.
const INNER: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" password=\"geheim\" \
                     user_node=\"geheim\";";

/// Logins between brokers end after a second. Controllers are asked by voters before they know of any account.
#[test]
fn the_nodes_of_a_cluster_log_in_at_each_other() {
    let mut cluster = Nodes::new();
    for id in cluster.ids() {
        let [clients, controllers] = cluster.addresses(id);
        let listeners = format!(
            "listeners=PLAINTEXT://{clients},INNER://127.0.0.1:0,CONTROLLER://{controllers}"
        );
        let jaas = ["inner", "controller"]
            .map(|listener| format!("listener.name.{listener}.plain.sasl.jaas.config={INNER}"));
        cluster.start_but(
            id,
            &[
                &listeners,
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INNER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
                "inter.broker.listener.name=INNER",
                "sasl.enabled.mechanisms=PLAIN",
                "sasl.mechanism.inter.broker.protocol=PLAIN",
                "sasl.mechanism.controller.protocol=PLAIN",
                "listener.name.inner.connections.max.reauth.ms=1000",
                &jaas[0],
                &jaas[1],
            ],
        );
    }
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let mut client = cluster.client(1);
    client.create_topic_replicated("t", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    // The broker that leads may hear of the topic a moment later than the client.
    cluster.until("the topic can be written to", 1, |client| {
        let produced = client.produce("t", 0, batch(&["a"]));
        produced.responses[0].partition_responses[0].error_code == 0
    });
    let began = Instant::now();
    let mut count = 0;
    // Followers log in again and again meanwhile.
    while began.elapsed() < Duration::from_secs(3) {
        let produced = client.produce("t", 0, batch(&["a"]));
        let partition = &produced.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0, "after {count} batches: {produced:?}");
        count += 1;
    }
}

#[test]
fn a_delegation_token_is_a_password_that_its_owner_can_end() {
    let broker = start(&[("delegation.token.secret.key", "secret")]);
    let mut alice = client(&broker);
    log_in(&mut alice, &login("PLAIN", "alice", "geheim")).expect("a login");
    let wanted = CreateDelegationTokenRequest::default()
        .with_owner_principal_name(None)
        .with_owner_principal_type(None)
        .with_max_lifetime_ms(-1);
    let token = alice.call(3, &wanted);
    assert_eq!((token.error_code, &*token.principal_name), (0, "alice"));
    assert_eq!(token.max_timestamp_ms - token.issue_timestamp_ms, 604_800_000);

    let by_token = |hash| SaslCredentials::Scram {
        hash,
        user: token.token_id.to_string(),
        password: Secret::new(security::token::to_text(&token.hmac)),
        by_token: true,
    };
    let mut program = client(&broker);
    log_in(&mut program, &by_token(ScramHash::Sha512)).expect("a login by token");
    is_served(&mut program);
    // Else one token could make others for ever. Nobody who has not said who it is gets one either.
    let listed = DescribeDelegationTokenRequest::default().with_owners(None);
    for other in [&mut program, &mut broker.client()] {
        assert_eq!(other.call(3, &wanted).error_code, TOKEN_REQUEST_NOT_ALLOWED);
        assert_eq!(other.call(3, &listed).error_code, TOKEN_REQUEST_NOT_ALLOWED);
    }
    // Without the extension, an id is the name of a user who does not exist.
    let as_user = login("SCRAM-SHA-512", &token.token_id, &security::token::to_text(&token.hmac));
    assert!(log_in(&mut client(&broker), &as_user).is_err());

    let described = alice.call(3, &listed);
    assert_eq!((described.tokens.len(), &described.tokens[0].hmac), (1, &token.hmac));
    let ended = ExpireDelegationTokenRequest::default()
        .with_hmac(token.hmac.clone())
        .with_expiry_time_period_ms(-1);
    assert_eq!(alice.call(2, &ended).error_code, 0);
    assert_eq!(alice.call(2, &ended).error_code, TOKEN_NOT_FOUND);
    assert!(log_in(&mut client(&broker), &by_token(ScramHash::Sha256)).is_err());
}

#[test]
fn a_token_is_listed_among_those_of_its_owner_and_of_its_requester() {
    let broker = start(&[("delegation.token.secret.key", "secret")]);
    let mut alice = client(&broker);
    log_in(&mut alice, &login("PLAIN", "alice", "geheim")).expect("a login");
    let for_bob = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some("User".into()))
        .with_owner_principal_name(Some("bob".into()));
    assert_eq!(alice.call(3, &for_bob).error_code, 0);
    let counts = ["alice", "bob", "carol"].map(|name| {
        let owner = DescribeDelegationTokenOwner::default()
            .with_principal_type("User".into())
            .with_principal_name(name.into());
        let request = DescribeDelegationTokenRequest::default().with_owners(Some(vec![owner]));
        alice.call(3, &request).tokens.len()
    });
    assert_eq!(counts, [1, 1, 0]);
}

#[test]
fn without_a_secret_there_are_no_tokens() {
    let broker = start(&[]);
    let mut alice = client(&broker);
    log_in(&mut alice, &login("PLAIN", "alice", "geheim")).expect("a login");
    let made = alice.call(2, &CreateDelegationTokenRequest::default());
    assert_eq!(made.error_code, TOKENS_DISABLED);
}

#[test]
fn nodes_without_rights_are_told_what_they_lack() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let mut cluster = Nodes::new();
    for id in cluster.ids() {
        cluster.start_but(id, &[authorizer]);
    }
    cluster.until_told(&[1, 2, 3], "to super.users of every node");
}

#[test]
fn the_users_of_a_file_for_the_bitnami_image_log_in_by_scram() {
    let dir = tempfile::tempdir().expect("a directory");
    let variables = [
        ("KAFKA_CFG_LOG_DIRS", &*dir.path().display().to_string()),
        ("KAFKA_CFG_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_CLIENT_USERS", "alice"),
        ("KAFKA_CLIENT_PASSWORDS", "geheim"),
        ("KAFKA_SORDINI_METRICS_LISTENER", ""),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = Config::load(&Sources { environment: variables.into(), ..Sources::default() });
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let running = runtime.block_on(sordini::start(config.expect("a configuration")));
    let running = running.expect("it starts");
    let address = running.address("SASL_PLAINTEXT").expect("it is bound");
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let alice = login(mechanism, "alice", "geheim");
        log_in(&mut Client::connect(address), &alice).expect(mechanism);
    }
}
