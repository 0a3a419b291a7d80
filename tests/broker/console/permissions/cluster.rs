//! A broker that has one of each fact, and a user for each set of ACLs.

use client::mirrors::{BOOTSTRAP_SERVERS, CreateMirror};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AlterClientQuotasRequest, ApiVersionsRequest, CreateAclsRequest,
    FindCoordinatorRequest, GroupId, InitProducerIdRequest, OffsetCommitRequest, ProducerId,
    SaslAuthenticateRequest, SaslHandshakeRequest, ShareGroupHeartbeatRequest, TransactionalId,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    create_acls_request::AclCreation,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
};
use security::{
    acl::{CLUSTER_NAME, PatternType, Permission, ResourceType},
    sasl::oauthbearer::unsecured_token,
};

use super::{Acl, READ};
use crate::{
    common::{
        Client, TestBroker, batch,
        http::{CONSOLE, Http},
        topic_name,
    },
    console::login::log_in,
    registry::{
        cluster::until,
        security::{SASL, set_password},
    },
};

pub(super) const TOPIC_SETTING: &str = "9007199254740993";
pub(super) const BROKER_SETTING: &str = "987654321987";

const TOPIC: &str = "the-topic";

const SETTINGS: [(&str, &str); 7] = [
    CONSOLE,
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:root"),
    ("connections.max.idle.ms", BROKER_SETTING),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
];

pub(super) struct Cluster {
    broker: TestBroker,
    /// Its connection is one of the facts.
    _client: Client,
}

impl Cluster {
    /// Each ACL holds for all resources of its type.
    pub(super) fn start(users: &[Vec<Acl>]) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let log_dir = dir.path().join("the-directory").display().to_string();
        let settings = [&SASL[..], &SETTINGS, &[("log.dirs", &*log_dir)]].concat();
        let broker = TestBroker::start_in(dir, &settings);
        let mut client = broker.client();
        let software = ApiVersionsRequest::default()
            .with_client_software_name("the-software".into())
            .with_client_software_version("1".into());
        assert_eq!(client.call(3, &software).error_code, 0);

        let mut acls = vec![allow("the-principal", READ)];
        for (number, own) in users.iter().enumerate() {
            acls.extend(own.iter().map(|it| allow(&number.to_string(), *it)));
        }
        let created = client.call(3, &CreateAclsRequest::default().with_creations(acls));
        assert!(created.results.iter().all(|it| it.error_code == 0));
        set_password(&mut client, "the-account", "secret");
        set_quota(&mut client);
        create_mirror(&mut client, &broker);

        client.create_topic_with(TOPIC, 1, &[("retention.ms", TOPIC_SETTING)]);
        client.produce(TOPIC, 0, batch(&["the-record", "unread"]));
        for key_type in [0, 1] {
            let find = FindCoordinatorRequest::default().with_key("any".into());
            let find = find.with_key_type(key_type);
            until("there is a coordinator", || client.call(3, &find).error_code == 0);
        }
        commit(&mut client);
        join_queue(&mut client);
        begin_transaction(&mut client);

        let bearer = format!("Bearer {}", token("root"));
        let registry = broker.registry().with("Authorization", &bearer);
        let schema = r#"{"type":"record","name":"A","fields":[{"name":"the_field","type":"int"}]}"#;
        registry.register("the-topic-value", "AVRO", schema);
        cause_denial(&broker);
        Self { broker, _client: client }
    }

    /// A client of the console, as the user with this index.
    pub(super) fn log_in(&self, number: usize) -> Http {
        let form = format!("token={}", token(&number.to_string()));
        log_in(&self.broker, &form).expect("the token is accepted")
    }
}

fn token(user: &str) -> String {
    unsecured_token(user, network::clock::now(), 3_600_000)
}

fn allow(user: &str, (kind, operation): Acl) -> AclCreation {
    let name = match kind {
        ResourceType::CLUSTER => CLUSTER_NAME,
        _ => "*",
    };
    AclCreation::default()
        .with_resource_type(kind.0)
        .with_resource_name(name.into())
        .with_resource_pattern_type(PatternType::LITERAL.0)
        .with_principal(format!("User:{user}").into())
        .with_host("*".into())
        .with_operation(operation.0)
        .with_permission_type(Permission::ALLOW.0)
}

fn set_quota(client: &mut Client) {
    let entity = EntityData::default()
        .with_entity_type("client-id".into())
        .with_entity_name(Some("the-quota".into()));
    let limit = OpData::default().with_key("producer_byte_rate".into()).with_value(1e6);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![limit]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    assert_eq!(client.call(1, &request).entries[0].error_code, 0);
}

/// The mirror has no topics, so any source will do.
fn create_mirror(client: &mut Client, source: &TestBroker) {
    let connection = [(BOOTSTRAP_SERVERS.to_owned(), source.address.to_string())].into();
    let call = CreateMirror { mirror: "the-mirror".to_owned(), connection };
    client.own_call(call).expect("it is created");
}

fn commit(client: &mut Client) {
    let offset = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let offsets = OffsetCommitRequestTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![offset]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId("the-group".into()))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![offsets]);
    until("the offset is committed", || {
        client.call(8, &request).topics[0].partitions[0].error_code == 0
    });
}

fn join_queue(client: &mut Client) {
    let request = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId("the-queue".into()))
        .with_member_id("member".into())
        .with_subscribed_topic_names(Some(vec![topic_name(TOPIC)]));
    until("the member has its partition", || {
        let assignment = client.call(1, &request).assignment;
        assignment.is_some_and(|it| !it.topic_partitions.is_empty())
    });
}

fn begin_transaction(client: &mut Client) {
    let id = TransactionalId("the-transaction".into());
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(900_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let topic =
        AddPartitionsToTxnTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![0]);
    until("the transaction is open", || {
        let producer = client.call(4, &init);
        let add = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id.clone())
            .with_v3_and_below_producer_id(producer.producer_id)
            .with_v3_and_below_producer_epoch(producer.producer_epoch)
            .with_v3_and_below_topics(vec![topic.clone()]);
        let topics = client.call(3, &add).results_by_topic_v3_and_below;
        topics[0].results_by_partition[0].partition_error_code == 0
    });
}

fn cause_denial(broker: &TestBroker) {
    let running = broker.running.as_ref().expect("it runs");
    let mut client = Client::connect(running.address("SASL_PLAINTEXT").expect("it is bound"));
    client.call(1, &SaslHandshakeRequest::default().with_mechanism("PLAIN".into()));
    let password = SaslAuthenticateRequest::default().with_auth_bytes("\0alice\0geheim".into());
    assert_eq!(client.call(2, &password).error_code, 0);
    client.produce("the-denial", 0, batch(&["refused"]));
}
