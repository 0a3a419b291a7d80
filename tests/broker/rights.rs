//! Which right each API needs, and what a client without it is told: every API, without any right and with each single one.
//!
//! `tests/broker/rights/answers.txt` has the answers of Apache Kafka 4.4.0. A row begins with what a client without rights gets:
//! the error codes of the answer in their order, then which of the names it shows that the request is about, then the
//! authorized operations. Rights follow that change the answer.
//!
//! All clients are `User:ANONYMOUS`; the administrator comes from another address than the client.

mod console;
pub(crate) mod requests;

use std::{
    collections::BTreeSet,
    env, fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, FetchRequest, InitProducerIdRequest,
    MetadataRequest, OffsetCommitRequest, ProducerId, TransactionalId,
    create_acls_request::AclCreation,
    delete_acls_request::DeleteAclsFilter,
    metadata_request::MetadataRequestTopic,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
};
use protocol::api::{ApiKey, versions::SERVED};
use regex::regex;
use requests::{GROUP, Row, TOPIC, TRANSACTIONAL_ID};
use security::acl::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};

use crate::common::{
    Client, TestBroker, batch, fetch_request, topic_name,
    wait::{WAIT_TIMEOUT, until_within},
};

const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("allow.everyone.if.no.acl.found", "true"),
];

const ADMINISTRATOR: &str = "127.0.0.1";
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 9);

/// Every right that an operation on a resource can need.
pub(crate) fn rights() -> Vec<(ResourceType, Operation)> {
    use Operation as O;
    let of = |kind, operations: &[Operation]| {
        let operations = operations.iter().map(|operation| (kind, *operation));
        operations.collect::<Vec<_>>()
    };
    let configs = [O::DESCRIBE_CONFIGS, O::ALTER_CONFIGS];
    let topic = [O::READ, O::WRITE, O::CREATE, O::DELETE, O::ALTER, O::DESCRIBE];
    let cluster =
        [O::CREATE, O::DELETE, O::ALTER, O::DESCRIBE, O::CLUSTER_ACTION, O::IDEMPOTENT_WRITE];
    [
        of(ResourceType::TOPIC, &[&topic[..], &configs].concat()),
        of(ResourceType::GROUP, &[&[O::READ, O::DELETE, O::DESCRIBE][..], &configs].concat()),
        of(ResourceType::CLUSTER, &[&cluster[..], &configs].concat()),
        of(ResourceType::TRANSACTIONAL_ID, &[O::WRITE, O::DESCRIBE]),
    ]
    .concat()
}

fn name_of(kind: ResourceType) -> &'static str {
    match kind {
        ResourceType::TOPIC => TOPIC,
        ResourceType::GROUP => GROUP,
        ResourceType::CLUSTER => CLUSTER_NAME,
        _ => TRANSACTIONAL_ID,
    }
}

fn entry(kind: ResourceType, name: &str, host: &str, operation: Operation) -> AclCreation {
    AclCreation::default()
        .with_resource_type(kind.0)
        .with_resource_name(name.to_owned().into())
        .with_resource_pattern_type(PatternType::LITERAL.0)
        .with_principal("User:ANONYMOUS".into())
        .with_host(host.to_owned().into())
        .with_operation(operation.0)
        .with_permission_type(Permission::ALLOW.0)
}

/// A cluster where the administrator may do everything, and the client nothing.
struct Site {
    address: SocketAddr,
    controller: SocketAddr,
    administrator: Client,
}

impl Site {
    fn new(address: SocketAddr, controller: SocketAddr) -> Site {
        let mut site = Site { administrator: Client::connect(address), address, controller };
        let everything = [
            (ResourceType::TOPIC, "*"),
            (ResourceType::GROUP, "*"),
            (ResourceType::TRANSACTIONAL_ID, "*"),
            (ResourceType::CLUSTER, CLUSTER_NAME),
        ];
        let entries =
            everything.map(|(kind, name)| entry(kind, name, ADMINISTRATOR, Operation::ALL));
        site.create(entries.to_vec());
        site
    }

    fn create(&mut self, entries: Vec<AclCreation>) {
        let count = self.count() + entries.len();
        let created = CreateAclsRequest::default().with_creations(entries);
        let created = self.administrator.call(3, &created);
        assert!(created.results.iter().all(|it| it.error_code == 0), "{created:?}");
        self.wait_for(count);
    }

    /// Takes everything back that the client was allowed.
    fn revoke(&mut self) {
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(Some(CLIENT.to_string().into()))
            .with_operation(1)
            .with_permission_type(1);
        let count = self.count();
        let request = DeleteAclsRequest::default().with_filters(vec![filter]);
        let deleted = self.administrator.call(3, &request);
        self.wait_for(count - deleted.filter_results[0].matching_acls.len());
    }

    /// Apache Kafka answers before its broker decides by what was changed.
    fn wait_for(&mut self, count: usize) {
        until_within(Duration::from_secs(20), "the change arrives", || self.count() == count);
    }

    fn count(&mut self) -> usize {
        let everything = DescribeAclsRequest::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1);
        let described = self.administrator.call(3, &everything);
        assert_eq!(described.error_code, 0, "{described:?}");
        described.resources.iter().map(|it| it.acls.len()).sum()
    }

    /// Makes what the requests are about. Returns the topic's id.
    fn prepare(&mut self) -> uuid::Uuid {
        let administrator = &mut self.administrator;
        administrator.create_topic(TOPIC, 1);
        until_within(WAIT_TIMEOUT, "the topic takes a record", || {
            administrator.produce(TOPIC, 0, batch(&["a"])).responses[0].partition_responses[0]
                .error_code
                == 0
        });
        let offset = OffsetCommitRequestPartition::default().with_committed_offset(1);
        let offsets = OffsetCommitRequestTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![offset]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(kafka_protocol::messages::GroupId(GROUP.into()))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![offsets]);
        for key_type in [0, 1] {
            let find = kafka_protocol::messages::FindCoordinatorRequest::default()
                .with_key("any".into())
                .with_key_type(key_type);
            until_within(WAIT_TIMEOUT, "there is a coordinator", || {
                administrator.call(3, &find).error_code == 0
            });
        }
        until_within(WAIT_TIMEOUT, "the offset is committed", || {
            administrator.call(8, &commit).topics[0].partitions[0].error_code == 0
        });
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(TRANSACTIONAL_ID.into())))
            .with_transaction_timeout_ms(10_000)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        until_within(WAIT_TIMEOUT, "there is a producer id", || {
            administrator.call(4, &init).error_code == 0
        });
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
        let metadata = MetadataRequest::default().with_topics(Some(vec![topic]));
        administrator.call(12, &metadata).topics[0].topic_id
    }

    /// The answers to all requests, from a client with these rights.
    fn ask(&self, rows: &[(bool, Row)]) -> Vec<String> {
        let (broker, controller) = (self.address, self.controller);
        let rows = rows.iter().map(|(is_for_controller, row)| {
            let address = match is_for_controller {
                true => controller,
                false => broker,
            };
            let mut client = Client::connect_from(IpAddr::V4(CLIENT), address);
            match (row.ask)(&mut client) {
                Some(answer) if row.depends => match essence(&answer) {
                    refused if refused.contains("31") || refused == "30" => refused,
                    _ => "served".to_owned(),
                },
                Some(answer) => essence(&answer),
                None => "closed".to_owned(),
            }
        });
        rows.collect()
    }

    /// What becomes of entries and filters that make no sense, or look as if they did not.
    fn odd_entries(&self) -> Vec<String> {
        let usual = entry(ResourceType::TOPIC, "t", "*", Operation::READ);
        let host = |host: &'static str| usual.clone().with_host(host.into());
        let principal = |principal: &'static str| usual.clone().with_principal(principal.into());
        let entries = [
            (
                "the cluster by another name",
                entry(ResourceType::CLUSTER, "c", "*", Operation::READ),
            ),
            ("no name", usual.clone().with_resource_name("".into())),
            ("any type", usual.clone().with_resource_type(1)),
            ("an unknown type", usual.clone().with_resource_type(99)),
            ("any pattern", usual.clone().with_resource_pattern_type(1)),
            ("an unknown pattern", usual.clone().with_resource_pattern_type(99)),
            ("any operation", usual.clone().with_operation(1)),
            ("an operation that topics do not have", usual.clone().with_operation(9)),
            ("any permission", usual.clone().with_permission_type(1)),
            ("a principal without a type", principal("alice")),
            ("a principal without a name", principal("User:")),
            ("a principal of another type", principal("Group:a")),
            ("no host", host("")),
            ("a name of a host", host("localhost")),
            ("a range", host("10.0.0.0/8")),
            ("a range that is too narrow", host("10.0.0.0/33")),
            ("a range without a width", host("10.0.0.0/")),
            ("a range of names", host("localhost/8")),
            ("a range of IPv6", host("fd00::/8")),
            ("a range that begins within itself", host("10.1.2.3/8")),
        ];
        let mut lines = Vec::new();
        for (title, entry) in entries {
            let mut client = Client::connect(self.address);
            let request = CreateAclsRequest::default().with_creations(vec![entry]);
            let answer = match client.try_call(3, &request) {
                Ok(created) => {
                    let result = &created.results[0];
                    let why = result.error_message.as_deref().unwrap_or("-");
                    // Java says what is wrong with a range.
                    let why = why.split_once("': ").map_or(why, |(why, _)| why);
                    format!("{} {}", result.error_code, why.trim_end_matches('\''))
                }
                Err(_) => "closed".to_owned(),
            };
            lines.push(format!("an entry with {title}: {answer}"));
        }
        let everything = DeleteAclsFilter::default()
            .with_resource_type_filter(1)
            .with_resource_name_filter(Some("missing".into()))
            .with_pattern_type_filter(1)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(1)
            .with_permission_type(1);
        let filters = [
            ("an unknown type", everything.clone().with_resource_type_filter(99)),
            ("an unknown pattern", everything.clone().with_pattern_type_filter(0)),
            ("an unknown operation", everything.clone().with_operation(99)),
            ("a principal without a type", everything.with_principal_filter(Some("a".into()))),
        ];
        for (title, filter) in filters {
            let mut client = Client::connect(self.address);
            let request = DeleteAclsRequest::default().with_filters(vec![filter]);
            let answer = match client.try_call(3, &request) {
                Ok(deleted) => {
                    let result = &deleted.filter_results[0];
                    let why = result.error_message.as_deref().unwrap_or("-");
                    format!("{} {why}", result.error_code)
                }
                Err(_) => "closed".to_owned(),
            };
            lines.push(format!("a filter with {title}: {answer}"));
        }
        lines
    }

    /// The whole table.
    fn table(&mut self) -> String {
        let topic_id = self.prepare();
        let of_brokers = requests::of_brokers(topic_id).into_iter();
        let of_brokers = of_brokers.map(|row| (false, row));
        let of_controllers = requests::of_controllers().into_iter();
        let of_states = requests::between_brokers(topic_id).into_iter();
        let of_brokers = of_brokers.chain(of_states.map(|row| (false, row)));
        let rows: Vec<(bool, Row)> =
            of_brokers.chain(of_controllers.map(|row| (true, row))).collect();
        let without = self.ask(&rows);
        let mut lines: Vec<String> = rows
            .iter()
            .zip(&without)
            .map(|((is_for_controller, row), answer)| {
                let at = if *is_for_controller { " at a controller" } else { "" };
                format!("{}{at}: {answer}", row.title)
            })
            .collect();
        for (kind, operation) in rights() {
            self.create(vec![entry(kind, name_of(kind), &CLIENT.to_string(), operation)]);
            for ((line, before), answer) in lines.iter_mut().zip(&without).zip(self.ask(&rows)) {
                if answer != *before {
                    *line += &format!("\n    {operation} {kind}: {answer}");
                }
            }
            self.revoke();
        }
        lines.extend(self.odd_entries());
        lines.join("\n") + "\n"
    }
}

/// Codes, names and operations: what depends on rights.
fn essence(answer: &str) -> String {
    let codes: Vec<&str> = regex!(r"error_code: (-?\d+)")
        .captures_iter(answer)
        .filter_map(|found| found.get(1))
        .map(|code| code.as_str())
        .collect();
    let names = [TOPIC, GROUP, TRANSACTIONAL_ID].into_iter();
    let names = names.filter(|name| answer.contains(&format!("\"{name}\"")));
    let operations = regex!(r"authorized_operations: (\d+)")
        .captures_iter(answer)
        .filter_map(|found| found.get(1));
    let operations: BTreeSet<&str> = operations.map(|bits| bits.as_str()).collect();
    let parts = [codes.join(" ")].into_iter();
    let parts = parts.chain(names.map(str::to_owned));
    let parts = parts.chain(operations.into_iter().map(|bits| format!("operations {bits}")));
    let parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
    match parts.is_empty() {
        true => "nothing".to_owned(),
        false => parts.join(", "),
    }
}

#[test]
fn an_undelete_needs_create_and_alter_and_the_list_needs_describe() {
    use client::undelete::{ListDeletedTopics, UndeleteTopic};
    use protocol::{
        api::OWN_CALLS,
        error::ErrorCode,
        own_call::{CallRequest, CallResponse, VERSION},
    };

    const ALTER: (ResourceType, Operation) = (ResourceType::CLUSTER, Operation::ALTER);
    let broker = TestBroker::start_with(&AUTHORIZER);
    let mut site = Site::new(broker.address, broker.address);
    site.administrator.create_topic_with(TOPIC, 1, &[("file.delete.delay.ms", "3600000")]);
    crate::undelete::delete(broker.address, TOPIC);
    let mut client = Client::connect_from(IpAddr::V4(CLIENT), broker.address);
    let undelete =
        UndeleteTopic { topic: TOPIC.to_owned(), topic_id: None, decisions: Default::default() };
    let singles = rights().into_iter().map(|right| vec![right]);
    for granted in singles.chain([vec![ALTER, (ResourceType::TOPIC, Operation::CREATE)]]) {
        let allow = |(kind, operation): &(ResourceType, Operation)| {
            entry(*kind, name_of(*kind), &CLIENT.to_string(), *operation)
        };
        site.create(granted.iter().map(allow).collect());
        let (kind, operation) = granted[0];
        let implying = [
            Operation::READ,
            Operation::WRITE,
            Operation::DELETE,
            Operation::ALTER,
            Operation::DESCRIBE,
        ];
        let listed = client.own_call(ListDeletedTopics {}).expect("every client may list");
        assert_eq!(
            listed.len() == 1,
            kind == ResourceType::TOPIC && implying.contains(&operation),
            "{granted:?}"
        );

        let unreadable = CallRequest::default().encode(VERSION).expect("it encodes");
        for key in OWN_CALLS.iter().filter(|key| ApiKey::ReportDeletedCopies <= **key) {
            let response = client.call_own(*key, VERSION, &unreadable).expect("a response");
            let code = CallResponse::decode(response, VERSION).expect("it decodes").error_code;
            let is_admitted = code != ErrorCode::ClusterAuthorizationFailed.code();
            assert_eq!(is_admitted, operation == Operation::CLUSTER_ACTION, "{key:?} {granted:?}");
        }

        let expected = match granted[..] {
            [_, _] => None,
            [(_, Operation::CREATE)] => Some(ErrorCode::ClusterAuthorizationFailed),
            _ => Some(ErrorCode::TopicAuthorizationFailed),
        };
        let undeleted = client.own_call(undelete.clone());
        assert_eq!(undeleted.err().map(|it| it.code), expected, "{granted:?}");
        site.revoke();
    }
}

#[test]
fn every_api_asks_for_its_rights_and_answers_as_apache_kafka_does() {
    let broker = TestBroker::start_with_controller(&AUTHORIZER);
    let running = broker.running.as_ref().expect("it runs");
    let controller = running.address("CONTROLLER").expect("it is bound");
    let table = Site::new(broker.address, controller).table();
    let expected = include_str!("rights/answers.txt");
    // Brokers of ours ask controllers which cluster it is, so they may.
    let known = "    CLUSTER_ACTION CLUSTER: 0\nBrokerRegistration at a controller";
    let ours = table.replace(known, "BrokerRegistration at a controller");
    let (mut ours, mut theirs) = (ours.lines(), expected.lines());
    let mut title = "";
    loop {
        let (our, their) = (ours.next(), theirs.next());
        // Where Apache Kafka trips over a request or closes the connection, it is refused here.
        let trips = |line: &str| line.ends_with(": -1 -") || line.ends_with(": closed");
        if let (Some(our), Some(their)) = (our, their)
            && trips(their)
        {
            let (what, _) = their.split_once(": ").expect("an answer");
            assert!(our.starts_with(&format!("{what}: 42 ")), "{our}");
            continue;
        }
        title = our.filter(|line| !line.starts_with(' ')).unwrap_or(title);
        assert_eq!(our, their, "below `{title}` in\n{table}");
        if our.is_none() {
            break;
        }
    }
}

#[test]
fn a_fetch_session_follows_the_rights_of_its_reader() {
    let broker = TestBroker::start_with(&AUTHORIZER);
    let mut site = Site::new(broker.address, broker.address);
    site.administrator.create_topic(TOPIC, 1);
    let produced = site.administrator.produce(TOPIC, 0, batch(&["a"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    let mut reader = Client::connect_from(IpAddr::V4(CLIENT), broker.address);
    let open = fetch_request(TOPIC, 0, 0).with_max_wait_ms(0);
    let opened = reader.call(12, &open.with_session_epoch(0));
    assert_ne!(opened.session_id, 0);
    let next = FetchRequest::default().with_session_id(opened.session_id).with_max_bytes(1 << 20);
    let mut epoch = 0;
    let mut fetch = |reader: &mut Client| {
        epoch += 1;
        let answer = reader.call(12, &next.clone().with_session_epoch(epoch));
        let partition = answer.responses.first().map(|topic| topic.partitions[0].clone());
        partition.map(|it| (it.error_code, it.records.is_some_and(|it| !it.is_empty())))
    };
    assert_eq!(opened.responses[0].partitions[0].error_code, 29);
    assert_eq!(fetch(&mut reader), Some((29, false)), "it is told again");
    let host = CLIENT.to_string();
    site.create(vec![entry(ResourceType::TOPIC, TOPIC, &host, Operation::READ)]);
    assert_eq!(fetch(&mut reader), Some((0, true)));
    site.revoke();
    assert_eq!(fetch(&mut reader), Some((29, false)));
}

#[test]
fn a_topic_is_created_by_asking_for_it_only_with_the_right_to_create_it() {
    let broker = TestBroker::start_with(&AUTHORIZER);
    let mut site = Site::new(broker.address, broker.address);
    let mut client = Client::connect_from(IpAddr::V4(CLIENT), broker.address);
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(TOPIC)));
    let metadata = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(true);
    let host = CLIENT.to_string();
    let mut allow =
        |operation| site.create(vec![entry(ResourceType::TOPIC, TOPIC, &host, operation)]);
    assert_eq!(client.call(12, &metadata).topics[0].error_code, 29);
    allow(Operation::DESCRIBE);
    assert_eq!(client.call(12, &metadata).topics[0].error_code, 29);
    allow(Operation::CREATE);
    until_within(WAIT_TIMEOUT, "the topic is created", || {
        client.call(12, &metadata).topics[0].error_code == 0
    });
}

/// The controller decides by who the client is, and not by who the broker is that passes the request on.
#[test]
fn a_request_that_is_passed_on_keeps_its_sender() {
    let first = TestBroker::start_with_controller(&AUTHORIZER);
    let mut site = Site::new(first.address, first.address);
    let second = first.join(&AUTHORIZER);
    let mut client = Client::connect_from(IpAddr::V4(CLIENT), second.address);
    let new = Client::new_topic(TOPIC, 1, &[]);
    assert_eq!(client.call(7, &new).topics[0].error_code, 29);
    let host = CLIENT.to_string();
    site.create(vec![entry(ResourceType::TOPIC, TOPIC, &host, Operation::CREATE)]);
    assert_eq!(client.call(7, &new).topics[0].error_code, 0);
}

#[test]
fn without_an_authorizer_there_are_no_access_control_lists() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    let described = client.call(3, &DescribeAclsRequest::default().with_operation(1));
    let why = described.error_message.as_deref();
    assert_eq!((described.error_code, why), (54, Some("No Authorizer is configured.")));
    let creation = entry(ResourceType::TOPIC, TOPIC, "*", Operation::READ);
    let create = CreateAclsRequest::default().with_creations(vec![creation]);
    assert_eq!(client.call(3, &create).results[0].error_code, 54);
    let filter = DeleteAclsFilter::default().with_operation(1);
    let delete = DeleteAclsRequest::default().with_filters(vec![filter]);
    assert_eq!(client.call(3, &delete).filter_results[0].error_code, 54);
}

#[test]
fn no_api_is_missing_in_the_table() {
    let rows = requests::of_brokers(uuid::Uuid::nil()).into_iter();
    let asked: BTreeSet<i16> = rows
        .chain(requests::between_brokers(uuid::Uuid::nil()))
        .chain(requests::of_controllers())
        .map(|row| row.key as i16)
        .collect();
    let missing = SERVED.iter().map(|(key, _)| *key);
    let missing: Vec<ApiKey> = missing.filter(|key| !asked.contains(&(*key as i16))).collect();
    assert!(missing.is_empty(), "tests/broker/rights/requests.rs lacks {missing:?}");
}

/// Writes the answers of the Apache Kafka whose broker and controller `KAFKA` names, with a space between them. It needs the
/// settings in [`AUTHORIZER`], and no topics, groups or access control lists.
#[test]
#[ignore = "needs an Apache Kafka"]
fn write_down_what_apache_kafka_answers() {
    let addresses = env::var("KAFKA").expect("two addresses");
    let mut addresses = addresses.split(' ').map(|it| it.parse().expect("host:port"));
    let mut next = || addresses.next().expect("two addresses");
    let table = Site::new(next(), next()).table();
    fs::write("tests/broker/rights/answers.txt", table).expect("it is written");
}
