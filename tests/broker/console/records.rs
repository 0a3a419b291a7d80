//! Finding, following, exporting and resending records.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

use kafka_protocol::messages::{
    CreateAclsRequest, CreatePartitionsRequest, create_acls_request::AclCreation,
    create_partitions_request::CreatePartitionsTopic,
};
use network::clock;
use protocol::batch::{Batch, BatchBuilder};
use regex::Regex;
use security::{
    acl::{Operation, PatternType, Permission, ResourceType},
    sasl::oauthbearer::unsecured_token,
};

use super::{
    changes::{confirm, preview},
    forms::SentForm,
    login::log_in,
    until_shown,
};
use crate::{
    common::{
        Client, NOW, TestBroker, batch,
        http::{CONSOLE, Http, REGISTRY, Response},
        nodes::{Nodes, brokers, have_voters_caught_up},
        produce_request,
        roaming::{Bootstrap, Link, Transactions, Wanted, are_in_sync},
        topic_name,
        wait::WAIT_TIMEOUT,
    },
    registry::{cluster::until, security::SASL},
};

const ORDER: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"id","type":["null","long"]}]}"#;

/// The order 4711.
fn order(schema_id: i32) -> Vec<u8> {
    [&[0][..], &schema_id.to_be_bytes(), b"\x02\xce\x49"].concat()
}

fn write(client: &mut Client, topic: &str, partition: i32, time: i64, value: &[u8]) {
    let mut builder = BatchBuilder::new();
    let headers: [(&[u8], _); 2] = [(b"trace", Some(&b"\xff"[..])), (b"none", None)];
    builder.push(time, Some(b"<k>"), Some(value), &headers);
    let batch = builder.build().expect("a record").bytes().clone();
    let response = client.produce(topic, partition, batch);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// The first group of each match in the body.
fn all(response: &Response, pattern: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).expect("it is valid");
    let found = pattern.captures_iter(&response.body);
    found.map(|it| it[1].replace("&amp;", "&")).collect()
}

fn set_acl(client: &mut Client, topic: &'static str, operation: Operation, permission: Permission) {
    let acl = AclCreation::default()
        .with_resource_type(ResourceType::TOPIC.0)
        .with_resource_name(topic.into())
        .with_resource_pattern_type(PatternType::LITERAL.0)
        .with_principal("User:alice".into())
        .with_host("*".into())
        .with_operation(operation.0)
        .with_permission_type(permission.0);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    assert_eq!(client.call(3, &request).results[0].error_code, 0);
}

/// Opens the stream of a page. The result reads up to the next line with a text.
pub(crate) fn follow(console: &Http, page: &str) -> impl FnMut(&str) + use<> {
    let target = &all(&console.get(page), r#"data-stream="([^"]*)""#)[0];
    let mut socket = TcpStream::connect(console.address).expect("it listens");
    socket.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a timeout");
    let request = console.request("GET", target, "");
    socket.write_all(request.as_bytes()).expect("it reads");
    let mut lines = BufReader::new(socket).lines().map_while(Result::ok);
    move |text| assert!(lines.any(|line| line.contains(text)), "no {text:?}")
}

#[test]
fn an_order_is_found_decoded_exported_and_sent_again() {
    let broker = TestBroker::start_with(&[CONSOLE, REGISTRY]);
    let (mut client, console) = (broker.client(), broker.console());
    client.create_topic("orders", 3);
    client.create_topic("retries", 1);
    let id = broker.registry().register("orders-value", "AVRO", ORDER);
    write(&mut client, "orders", 0, NOW, b"{\"id\":\n9007199254740993}");
    write(&mut client, "orders", 2, NOW, &order(id + 1));
    write(&mut client, "orders", 2, NOW, &order(id));

    for filter in ["4711", "value.id+%3D+4711"] {
        let target = format!("/topic/records?name=orders&filter={filter}");
        let text = until_shown(&console, &target, "4711: offset 1 of orders-2");
        assert!(text.contains("Avro, schema 1, 8 B"), "{text}");
        assert!(text.contains("1 record could not be decoded"), "{text}");
    }
    let undecodable = "/record?topic=orders&partition=2&offset=0";
    let reason = "schema 2: the registry does not have it. 00 00 00 00 02 02 ce 49";
    until_shown(&console, undecodable, reason);
    let wrong = console.get("/topic/records?name=orders&filter=value.id+4711");
    assert!(wrong.status == 400 && wrong.body.contains("value.id <mark>4711</mark>"));
    let beyond = console.get("/record?topic=orders&partition=2&offset=2");
    assert_eq!(beyond.status, 404);

    let export = console.get("/topic/records/export?name=orders&partition=0");
    let line = r#""value":{"id": 9007199254740993},"value_format":"JSON""#;
    assert!(export.body.contains(line), "{export:?}");
    let download = console.get("/record/download?topic=orders&partition=0&offset=0&part=key");
    let content_type = download.header("Content-Type");
    assert_eq!(content_type, Some("application/octet-stream"));
    assert_eq!(download.body, "<k>");

    let again = "send-again?topic=orders&partition=2&offset=1&to=retries";
    let previewed = preview(&console, again);
    assert!(previewed.text().contains("This appends one record to retries-0"));
    assert_eq!(confirm(&console, again, &previewed).status, 200);
    let mut last = |topic, partition, offset| {
        let response = client.fetch(topic, partition, offset);
        let bytes = response.responses[0].partitions[0].records.clone();
        let batch = Batch::parse(bytes.expect("records")).expect("one batch");
        let record = batch.records(usize::MAX).expect("it is plain").next();
        let record = record.expect("a record").expect("it is valid");
        (record.key, record.value, record.headers)
    };
    assert_eq!(last("retries", 0, 0), last("orders", 2, 1));
}

const SALE: &str = r#"{"type":"record","name":"Sale","fields":[{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
    {"name":"sum","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}]}"#;

/// Starts a broker whose topic `t` has these keys, values and headers `source`. The values are timed 3, 1, 2 and so on.
fn with_records(records: &[(&str, &[u8], Option<&str>)]) -> TestBroker {
    let broker = TestBroker::start_with(&[CONSOLE, REGISTRY]);
    assert_eq!(broker.registry().register("t-value", "AVRO", SALE), 1);
    let (mut client, mut builder) = (broker.client(), BatchBuilder::new());
    client.create_topic("t", 1);
    for ((key, value, source), time) in records.iter().zip([3, 1, 2].into_iter().cycle()) {
        let headers = Vec::from_iter(source.map(|it| (&b"source"[..], Some(it.as_bytes()))));
        builder.push(NOW + time, Some(key.as_bytes()), Some(value), &headers);
    }
    client.produce("t", 0, builder.build().expect("a record").bytes().clone());
    broker
}

/// Returns the offsets that an export of `t` has. The filter needs no other escapes than these.
fn exported(console: &Http, filter: &str, more: &str) -> Vec<String> {
    let filter = [("=", "%3D"), (">", "%3E"), (" ", "+")]
        .iter()
        .fold(filter.to_owned(), |it, (from, to)| it.replace(from, to));
    all(
        &console.get(&format!("/topic/records/export?name=t&filter={filter}&{more}")),
        r#""offset":(\d+)"#,
    )
}

/// A [`SALE`] of 12.50, at 12:00:00.123 on the first day of 1970.
const A_SALE: &[u8] = b"\0\0\0\0\x01\xf6\xb9\x99\x29\x04\x04\xe2";

#[test]
fn a_record_without_a_field_differs_from_any_value() {
    let broker = with_records(&[
        ("a", b"{\"n\":1}", Some("web")),
        ("b", b"{}", Some("app")),
        ("c", b"text", None),
    ]);
    for filter in ["header.source != web", "value.n != 1", "value.n = null"] {
        assert_eq!(exported(&broker.console(), filter, "from=oldest"), ["1", "2"], "{filter}");
    }
}

#[test]
fn the_times_of_avro_compare_as_times() {
    let broker = with_records(&[("a", A_SALE, None)]);
    for filter in ["value.at >= 1970-01-01T12:00:00Z", "value.at = 1970-01-01T11:00:00.123-01:00"] {
        assert_eq!(exported(&broker.console(), filter, ""), ["0"], "{filter}");
    }
}

#[test]
fn a_key_that_looks_like_a_number_equals_only_itself() {
    let broker = with_records(&[("1.1", b"", None), ("1.10", b"", None), ("11e-1", b"", None)]);
    assert_eq!(exported(&broker.console(), "key = 1.1", ""), ["0"]);
}

#[test]
fn a_search_from_a_time_has_no_older_records() {
    let broker = with_records(&[("a", b"", None), ("b", b"", None), ("c", b"", None)]);
    assert_eq!(exported(&broker.console(), "", &format!("time={}", NOW + 2)), ["0", "2"]);
}

#[test]
fn a_comparison_without_its_part_finds_nothing_and_gets_a_hint() {
    let broker = with_records(&[("a", br#"{"order":{"id":4711}}"#, None)]);
    for filter in ["order.id%3D4711", "order.id+%3D4711", "order.id+%3D+4711"] {
        let text = broker.console().get(&format!("/topic/records?name=t&filter={filter}")).text();
        assert!(
            text.contains("write value.order.id") || text.contains("as in value.order.id."),
            "{text}"
        );
    }
}

#[test]
fn a_decimal_is_exported_as_its_number() {
    let broker = with_records(&[("a", A_SALE, None)]);
    let export = broker.console().get("/topic/records/export?name=t").body;
    assert!(export.contains(r#""value":{"at":43200123,"sum":12.50}"#), "{export}");
}

#[test]
fn a_decimal_beyond_its_precision_is_not_written() {
    let broker = with_records(&[("a", A_SALE, None)]);
    for (sum, fits) in [("99.99", true), ("100", false)] {
        let form = format!(
            "/change/write-record?topic=t&value_format=schema&value=%7B%22at%22:0,%22sum%22:{sum}%7D"
        );
        let text = broker.console().submit(&form, "step=preview").text();
        assert_eq!(text.contains("The value does not fit the schema"), !fits, "{text}");
    }
}

#[test]
fn a_search_an_export_and_a_tail_go_on_after_their_leader_is_killed() {
    let mut nodes = Nodes::new();
    let address = nodes.free_address(1);
    nodes.start_but(1, &[&format!("sordini.console.listener={address}")]);
    [2, 3].into_iter().for_each(|id| nodes.start(id));
    let mut client = nodes.client(1);
    until("the cluster is whole", || {
        brokers(&mut client).len() == 3 && have_voters_caught_up(&mut client)
    });
    client.create_topic_replicated("t", &[2, 1, 3], &[]);
    let mut leader = Link::new(&nodes.bootstrap(), Wanted::Leader("t", 0));
    let mut write = |values: &[&str]| {
        let request = produce_request("t", 0, batch(values));
        leader.call(9, &request, |it| it.responses[0].partition_responses[0].error_code);
    };
    let values = Vec::from_iter((0..120).map(|it| format!("v{it}")));
    write(&Vec::from_iter(values.iter().map(String::as_str)));
    until("all replicas are in sync", || are_in_sync(&mut client));
    let console = Http::new(address).with("Sec-Fetch-Site", "same-origin");
    let mut until_sent = follow(&console, "/topic/records?name=t&from=tail");
    let search = "/topic/records?name=t&from=oldest";
    let rest = |page: &Response| all(page, r#"href="([^"]*rest=[^"]*)""#).pop();
    let first = console.get(search);
    let export = rest(&first).expect("a second page").replace("/records?", "/records/export?");
    let first = all(&first, r"<code>(v\d+)</code>");

    nodes.kill(2);
    // Until the next leader serves, each response says where to go on.
    let (mut found, mut next) = (first.clone(), Some(export.replace("/export?", "?")));
    until("the search ends", || {
        let page = console.get(next.as_ref().expect("a link"));
        found.extend(all(&page, r"<code>(v\d+)</code>"));
        next = rest(&page);
        if found.len() == first.len() {
            let lines = console.get(&export).body;
            assert!(lines.contains("v119") || lines.contains(r#"{"incomplete":"#), "{lines}");
        }
        next.is_none()
    });
    assert_eq!(found, values);
    assert_eq!([first, all(&console.get(&export), r#""value":"(v\d+)""#)].concat(), values);
    write(&["later"]);
    until_sent("<code>later</code>");
}

#[test]
fn links_and_the_stream_go_through_all_partitions_by_time() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let (mut client, console) = (broker.client(), broker.console());
    client.create_topic("orders", 3);
    for at in 0..70 {
        let (time, value) = (NOW + i64::from(at), format!("v{at}"));
        write(&mut client, "orders", at % 3, time, value.as_bytes());
    }
    let walk = |params: &str| {
        let mut next = Some(format!("/topic/records?name=orders&{params}"));
        let mut found: Vec<i32> = Vec::new();
        while let Some(target) = next {
            let page = console.get(&target);
            let values = all(&page, r"<code>v(\d+)</code>").into_iter();
            found.extend(values.map(|it| it.parse::<i32>().expect("digits")));
            next = all(&page, r#"href="([^"]*rest=[^"]*)""#).pop();
        }
        // A busy machine ends steps early, and then only the order within a partition holds.
        found.sort_by_key(|it| it % 3);
        found
    };
    let expected = |mut values: Vec<i32>| {
        values.sort_by_key(|it| it % 3);
        values
    };
    assert_eq!(walk(""), expected((0..70).rev().collect()));
    let since = format!("from=time&time={}", NOW + 5);
    assert_eq!(walk(&since), expected((5..70).collect()));
    assert_eq!(walk("partition=1&offset=21"), [64, 67]);
    follow(&console, "/topic/records?name=orders&filter=v")("70 records match");
}

#[test]
fn a_tail_follows_a_partition_that_is_added() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let mut client = broker.client();
    client.create_topic("orders", 1);
    let mut until_sent = follow(&broker.console(), "/topic/records?name=orders&from=tail");

    let more = CreatePartitionsTopic::default()
        .with_name(topic_name("orders"))
        .with_assignments(None)
        .with_count(2);
    let more = CreatePartitionsRequest::default().with_topics(vec![more]).with_timeout_ms(10_000);
    assert_eq!(client.call(3, &more).results[0].error_code, 0);
    until("the partition takes records", || {
        let response = client.produce("orders", 1, batch(&["first"]));
        response.responses[0].partition_responses[0].error_code == 0
    });
    until_sent("<code>first</code>");
}

#[test]
fn a_tail_follows_a_partition_that_gets_a_leader() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let mut second = first.join(&[]);
    first.client().create_topic_on("orders", &[2]);
    second.stop();
    let (console, tail) = (first.console(), "/topic/records?name=orders&from=tail");
    until_shown(&console, tail, "Records of orders-0 are missing here");
    let mut until_sent = follow(&console, tail);

    let second = first.rejoin(second, 2);
    // A status without a finding.
    until_sent(r#"data: <div class="record-progress">"#);
    second.client().produce("orders", 0, batch(&["back"]));
    until_sent("<code>back</code>");
}

#[test]
fn records_of_open_and_aborted_transactions_are_marked() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    broker.client().create_topic("orders", 1);
    let mut producer =
        Transactions::begin(&Bootstrap::from([(1, broker.address)]), "shop", "orders");
    let record = |offset| format!("/record?topic=orders&partition=0&offset={offset}");
    producer.write();
    until_shown(&broker.console(), &record(0), "is still open");
    producer.end();
    producer.run_one();
    until_shown(&broker.console(), &record(0), "was aborted");
    until_shown(&broker.console(), &record(2), ", committed");
}

#[test]
fn records_need_read_at_every_step_and_a_foreign_schema_needs_describe() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let own = [CONSOLE, ("authorizer.class.name", authorizer), ("super.users", "User:ANONYMOUS")];
    let broker = TestBroker::start_with(&[&SASL[..], &own].concat());
    let mut admin = broker.client();
    admin.create_topic("orders", 1);
    let login = (broker.console()).call("POST", "/login", "user=alice&password=geheim");
    let cookie = login.header("Set-Cookie").and_then(|it| it.split(';').next());
    let alice = broker.console().with("Cookie", cookie.expect("a cookie"));

    set_acl(&mut admin, "secret", Operation::WRITE, Permission::ALLOW);
    set_acl(&mut admin, "orders", Operation::DESCRIBE, Permission::ALLOW);
    let (page, needs_read) = ("/topic/records?name=orders", "READ on the topic orders");
    until_shown(&alice, page, needs_read);
    let registry = broker.registry().with_password("alice", "geheim");
    let id = registry.register("secret-value", "AVRO", ORDER);
    write(&mut admin, "orders", 0, NOW, &order(id));
    let place = "topic=orders&partition=0&offset=0&name=orders&part=key";
    for path in ["/record", "/record/download", "/topic/records/export"] {
        assert_eq!(alice.get(&format!("{path}?{place}")).status, 403, "{path}");
    }

    set_acl(&mut admin, "orders", Operation::READ, Permission::ALLOW);
    until_shown(&alice, page, "4711");
    assert_eq!(alice.submit("/change/send-again?to=orders", place).status, 403);
    set_acl(&mut admin, "secret", Operation::DESCRIBE, Permission::DENY);
    let text = until_shown(&alice, page, "needs DESCRIBE on the topic of its subject");
    assert!(!text.contains("\"long\""), "{text}");

    let tail = "/topic/records?name=orders&from=tail&filter=new";
    let mut until_sent = follow(&alice, tail);
    let values = [&["old"; 50][..], &["new"; 1000]].concat();
    admin.produce("orders", 0, batch(&values));
    until_sent("skipped, because a tail shows at most 100 a second");
    set_acl(&mut admin, "orders", Operation::READ, Permission::DENY);
    until_sent("The tail has ended. This needs READ on the topic orders.");
}

#[test]
fn escapes_and_numeric_keys_are_found_and_the_user_can_choose_the_decoder() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let mut client = broker.client();
    client.create_topic("orders", 1);
    // A time in milliseconds begins like a schema's id.
    let records: [(&[u8], &[u8]); 3] = [
        (&4711_i32.to_be_bytes(), br#"{"customer":"AT\u0026T"}"#),
        (&1_900_000_000_000_i64.to_be_bytes(), &1.5_f64.to_be_bytes()),
        (b"plain", b"other"),
    ];
    for (key, value) in records {
        let mut builder = BatchBuilder::new();
        builder.push(NOW, Some(key), Some(value), &[]);
        client.produce("orders", 0, builder.build().expect("a record").bytes().clone());
    }
    for (query, expected) in [
        ("filter=AT%26T", "One record matches AT&T: offset 0"),
        ("filter=4711", "Key 32-bit number, 4 B Download 4711"),
        ("filter=key+%3D+1900000000000", "Key 64-bit number, 8 B Download 1900000000000"),
        ("filter=1.5&value_as=float", "Value 64-bit number, 8 B Download 1.5"),
        ("filter=other&key_as=hex", "Key hex, 5 B Download 70 6c 61 69 6e"),
        ("filter=other&key_as=integer", "its bytes are no such number"),
        ("filter=4711+or+plain", "2 records match"),
        ("filter=(4711+or+plain)+and+not+plain", "One record matches"),
    ] {
        let text = broker.console().get(&format!("/topic/records?name=orders&{query}")).text();
        assert!(text.contains(expected), "{query}: {text}");
    }
    let export = |query: &str| {
        let path = format!("/topic/records/export?name=orders&filter=4711{query}");
        broker.console().get(&path).body
    };
    assert!(export("").contains(r#""key":"AAASZw==""#));
    assert!(export("&key_as=integer").contains(r#""key":4711"#));
}

#[test]
fn a_regex_that_explodes_in_one_record_is_given_up_there_and_the_search_goes_on() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let mut client = broker.client();
    client.create_topic("orders", 1);
    let letters = (0..900_000_u32).map(|at| if at.count_ones() % 2 == 0 { 'a' } else { 'b' });
    client.produce("orders", 0, batch(&[&String::from_iter(letters), "found"]));
    let export = "/topic/records/export?name=orders&from=oldest&filter=/a[ab]{12000}c|found/";
    let body = broker
        .console()
        .get(&export.replace('|', "%7C").replace('{', "%7B").replace('}', "%7D"))
        .body;
    assert!(
        body.contains(r#""value":"found""#) && body.contains("could not decode or finish: 1."),
        "{body}"
    );
}

#[test]
fn the_tails_of_one_user_leave_room_for_those_of_another() {
    let broker = TestBroker::start_with(&[&SASL[..], &[CONSOLE]].concat());
    broker.client().create_topic("orders", 1);
    let console_of = |user| {
        let token = unsecured_token(user, clock::now(), 600_000);
        log_in(&broker, &format!("token={token}")).expect("it is right")
    };
    let tail = |console: &Http, expected: &str| {
        let mut stream = follow(console, "/topic/records?name=orders&from=tail");
        stream(expected);
        stream
    };
    let alice = console_of("alice");
    let _open: Vec<_> = (0..8).map(|_| tail(&alice, "Waiting for new records")).collect();
    drop(tail(&alice, "too many searches"));
    drop(tail(&console_of("bob"), "Waiting for new records"));
}

#[test]
fn a_topic_names_its_contract_and_a_new_record_begins_with_a_sample_that_fits_it() {
    let broker = TestBroker::start_with(&[CONSOLE, REGISTRY]);
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("orders", 1);
    let form = || {
        let target =
            all(&console.get("/topic?name=orders"), r#"href="([^"]*)"[^>]*>Write a record"#);
        console.get(&target[0])
    };
    assert!(!form().body.contains("<option selected>schema"));
    broker.registry().register("orders-value", "AVRO", ORDER);
    assert!(!console.get("/topic?name=orders").text().contains("contract"));

    let set = "set-config?name=orders&key=sordini.value.schema.contract&value=true";
    assert_eq!(confirm(&console, set, &preview(&console, set)).status, 200);
    for page in ["/topic?name=orders", "/topic/schema?name=orders"] {
        until_shown(&console, page, "orders-value is a contract");
    }
    let preview = SentForm::of(&form(), &[]).send(&console);
    assert_eq!(confirm(&console, "write-record?", &preview).status, 200);
    until_shown(&console, "/topic/records?name=orders&filter=value.id+%3D+0", "One record matches");
}

#[test]
fn a_record_is_written_for_its_schema_and_an_edit_keeps_what_is_not_changed() {
    let broker = TestBroker::start_with(&[CONSOLE, REGISTRY]);
    let (console, mut client) = (broker.console(), broker.client());
    client.create_topic("orders", 1);
    let id = broker.registry().register("orders-value", "AVRO", ORDER);
    let shop = "syntax = \"proto3\"; message A {} message B { int32 n = 1; }";
    let protobuf = broker.registry().register("orders-key", "PROTOBUF", shop);
    let stored = |client: &mut Client, offset: i64| {
        let bytes = client.fetch("orders", 0, offset).responses[0].partitions[0]
            .records
            .clone()
            .expect("records");
        let size = protocol::batch::BatchHeader::parse(&bytes).expect("a batch").size;
        let records = Batch::parse(bytes.slice(..size))
            .expect("a batch")
            .records(usize::MAX)
            .expect("records");
        let record = records.views().next().expect("a record").expect("it is whole");
        let headers: Vec<_> = record
            .headers()
            .map(|(name, value)| (name.to_vec(), value.map(<[u8]>::to_vec)))
            .collect();
        (record.key.map(<[u8]>::to_vec), record.value.map(<[u8]>::to_vec), headers)
    };

    let new = format!(
        "write-record?topic=orders&value_format=schema&value=%7B%22id%22:4711%7D&key_format=schema&key=%7B%7D&key_schema={protobuf}+B"
    );
    assert_eq!(confirm(&console, &new, &preview(&console, &new)).status, 200);
    let key = [&[0][..], &protobuf.to_be_bytes(), b"\x02\x02"].concat();
    assert_eq!(stored(&mut client, 0), (Some(key.clone()), Some(order(id)), Vec::new()));
    let misfit =
        console.submit(&format!("/change/{}", new.replace("4711", "true")), "step=preview");
    assert!(misfit.text().contains("The value does not fit the schema"), "{}", misfit.text());
    assert!(
        preview(&console, "write-record?topic=orders&value=x")
            .text()
            .contains("Consumers may fail on it")
    );

    let values: [&[u8]; 6] =
        [b"two\nlines <&>", b"\nfirst", b"a\r\n", b"", b"\xff", &7_i64.to_be_bytes()];
    values.iter().for_each(|value| write(&mut client, "orders", 0, NOW, value));
    let edit = |offset: i64, change: fn(String) -> String| {
        let form =
            console.get(&format!("/change/edit-record?topic=orders&partition=0&offset={offset}"));
        let preview =
            console.submit("/change/write-record", &change(SentForm::of(&form, &[]).body));
        assert_eq!(confirm(&console, "write-record?", &preview).status, 200, "{}", preview.text());
    };
    for offset in 0..7 {
        edit(offset, |sent| sent);
        assert_eq!(stored(&mut client, 7 + offset), stored(&mut client, offset));
    }
    edit(0, |sent| sent.replace("%34%37%31%31", "1"));
    assert_eq!(stored(&mut client, 14).1, Some([&order(id)[..5], b"\x02\x02"].concat()));

    // The schema lacks this field, so the key's JSON does not have it.
    let (mut builder, key) = (BatchBuilder::new(), [&key[..], b"\x78\x01"].concat());
    builder.push(NOW, Some(&key), Some(b"v"), &[]);
    client.produce("orders", 0, builder.build().expect("a record").bytes().clone());
    edit(15, |sent| sent);
    assert_eq!(stored(&mut client, 16).0, Some(key));
}
