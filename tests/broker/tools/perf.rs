//! `producer-perf-test` and `consumer-perf-test`: their output, and the records that they really write and read.

use protocol::{batch::Batch, compression::Compression};
use regex::Regex;

use super::{Going, SETTINGS, run, terminate};
use crate::common::{TestBroker, fetch_request, nodes::store, values};

const PRODUCER: &str = "producer-perf-test --topic t";
const CONSUMER: &str = "consumer-perf-test --topic t";

const TIME: &str = r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d:\d{3}";
const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";
const SUMMARY: &str = r"records sent, \d+\.\d{6} records/sec \(\d+\.\d\d MB/sec\), \d+\.\d\d ms avg latency, \d+\.\d\d ms max latency, \d+ ms 50th, \d+ ms 95th, \d+ ms 99th, \d+ ms 99\.9th\.";

/// No line of progress comes between the expected ones, however busy the machine is.
const QUIET: &str = "--reporting-interval 3600000";

fn tool(line: &str) -> (String, String, i32) {
    run(&line.split(' ').collect::<Vec<_>>(), "")
}

/// The output of a command that succeeds without a warning.
#[track_caller]
fn output(broker: &TestBroker, line: &str) -> String {
    let (out, err, code) = tool(&format!("{line} {QUIET} -b {}", broker.address));
    assert_eq!((err.as_str(), code), ("", 0), "{out}");
    out
}

#[track_caller]
fn assert_matches(text: &str, pattern: &str) {
    let regex = Regex::new(&format!(r"\A{pattern}\z")).expect("a pattern");
    assert!(regex.is_match(text), "{text}\nis not\n{pattern}");
}

/// The batches of a partition of the topic `t`, without markers.
fn batches(broker: &TestBroker, index: i32) -> Vec<Batch> {
    let mut request = fetch_request("t", index, 0).with_max_wait_ms(0);
    request.topics[0].partitions[0].partition_max_bytes = 50 << 20;
    let mut response = broker.client().call(12, &request);
    let data = response.responses.remove(0).partitions.remove(0);
    assert_eq!(data.error_code, 0);
    let mut batches = Batch::split(data.records.unwrap_or_default()).expect("whole batches");
    batches.retain(|batch| !batch.header().is_control());
    batches
}

fn texts(batches: &[Batch]) -> Vec<String> {
    let records = batches.iter().flat_map(|it| values(it.bytes().clone()));
    records.map(|(_, value)| value).collect()
}

fn numbers(batches: &[Batch]) -> Vec<u64> {
    let texts = texts(batches).into_iter();
    texts.map(|it| it.parse().expect("a number")).collect()
}

/// A controller that has the groups, and a second broker.
fn two_brokers() -> (TestBroker, TestBroker) {
    let alone = [("offsets.topic.replication.factor", "1")];
    let first = TestBroker::start_with_controller(&[&SETTINGS[..], &alone].concat());
    let group = format!("groups --describe --group g -b {}", first.address);
    assert!(tool(&group).0.contains("not found"));
    let second = first.join(&[]);
    (first, second)
}

#[test]
fn each_record_reaches_one_of_the_leaders_once_and_a_group_reads_each_once() {
    let (first, second) = two_brokers();
    first.client().create_topic_on("t", &[1, 2, 1]);
    let write = format!(
        "{PRODUCER} --num-records 5000 --warmup-records 1000 --throughput -1 --payload-monotonic \
         --command-property batch.size=200"
    );
    assert_matches(
        &output(&first, &write),
        &format!("Warmup first 1000 records.*\n5000 {SUMMARY}\n4000 steady state {SUMMARY}\n"),
    );
    let partitions = [(&first, 0), (&second, 1), (&first, 2)];
    let written = partitions.map(|(leader, index)| numbers(&batches(leader, index)));
    assert!(written.iter().all(|it| !it.is_empty() && it.is_sorted()));
    let mut all = written.concat();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(0..5000));

    let read = format!("{CONSUMER} --group g --fetch-size 1000");
    let rates = r"\d+\.\d{4}, \d+, \d+, \d+\.\d{4}, \d+\.\d{4}";
    assert_matches(
        &output(&first, &format!("{read} --num-records 1234")),
        &format!(
            r"start.time, end.time, {COLUMNS}\n{TIME}, {TIME}, 0\.00\d\d, \d+\.\d{{4}}, 1234, {rates}\n"
        ),
    );
    let rest = format!("{read} --messages 5000 --timeout 200 --show-detailed-stats");
    assert_matches(
        &output(&first, &rest),
        &format!(
            r"Warning: --messages is deprecated.*\ntime, threadId, {COLUMNS}\nWARNING: Exiting before .*\(200 ms\).*\n{TIME}, 0, 0\.01\d\d, \d+\.\d{{4}}, 3766, {rates}\n"
        ),
    );
}

#[test]
fn properties_shape_the_batches_and_those_without_an_effect_are_reported() {
    let broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("t", 1);
    let file = broker.dir.path().join("client.properties");
    std::fs::write(&file, "compression.type=lz4\nacks=all\nlingr.ms=1\n").expect("a file");
    let (out, err, code) = tool(&format!(
        "{PRODUCER} --num-records 100 --record-size 1000 --throughput -1 --print-metrics --producer.config {} \
         --producer-props bootstrap.servers={} acks=1 batch.size=5000 linger.ms=60000 ssl.protocol=TLSv1.3",
        file.display(),
        broker.address
    ));
    let warnings = "Warning: the property lingr.ms has no effect.\nWarning: the property ssl.protocol has no effect.\n";
    assert_eq!((err.as_str(), code), (warnings, 0));
    assert!(out.starts_with("Option --producer-props has been deprecated"));
    let sent = r"(?s).*\nproducer-metrics:record-send-total:\{client-id=perf-producer-client\} +: 100\.000\n.*";
    assert_matches(&out, sent);
    let batches = batches(&broker, 0);
    assert_eq!(batches.len(), 25);
    for header in batches.iter().map(Batch::header) {
        assert_eq!(header.compression(), Compression::Lz4);
        assert!(!header.has_producer());
    }
    assert!(texts(&batches).iter().all(|value| value.len() == 1000));

    let (out, err, code) = tool(&format!(
        "{CONSUMER} --num-records 100 --hide-header --date-format 'at' {QUIET} -b {} \
         --command-property max.poll.records=1 --command-property group.id=g --group h",
        broker.address
    ));
    let warnings = "Warning: the property group.id has no effect. It is h, as --group decides.\n\
                    Warning: the property max.poll.records has no effect.\n";
    assert_eq!((err.as_str(), code), (warnings, 0));
    assert_matches(&out, r"at, at, 0\.0954, [\d.]+, 100, .*\n");
}

#[test]
fn transactions_are_committed_at_each_level_of_the_feature() {
    for level in [2, 0] {
        let broker = TestBroker::start_with(&SETTINGS);
        broker.client().set_feature("transaction.version", level);
        broker.client().create_topic("t", 1);
        // Even a tool that starts late and catches up needs more than a millisecond for 20 MB.
        let write = "--num-records 100 --throughput 1000 --record-size 200000";
        output(&broker, &format!("{PRODUCER} {write} --transaction-duration-ms 1"));
        let batches = batches(&broker, 0);
        assert!(batches.iter().all(|it| it.header().is_transactional()));
        let last = batches.last().expect("a batch").header();
        assert!(100 < last.next_offset(), "no marker is between the records");
        assert_eq!(0 < last.producer_epoch, level == 2);
        let read = "--num-records 100 --command-property isolation.level=read_committed";
        let out = output(&broker, &format!("{CONSUMER} {read} --timeout 60000"));
        assert!(out.contains(", 19.0735, ") && !out.contains("WARN"), "{out}");
    }
}

#[test]
fn both_tools_go_on_through_a_change_of_leader() {
    let (first, mut second) = two_brokers();
    first.client().create_topic_replicated("t", &[2, 1], &[]);
    let start = |line: String| {
        let line = format!("{line} --num-records 100000000 -b {}", first.address);
        Going::start(&line.split(' ').collect::<Vec<_>>())
    };
    let producer = start(format!(
        "{PRODUCER} --throughput 5000 --payload-monotonic --reporting-interval 20 --command-property linger.ms=0"
    ));
    let consumer = start(format!(
        "{CONSUMER} --show-detailed-stats --hide-header --reporting-interval 20 --timeout 60000"
    ));
    let consumed = || -> u64 {
        let row = consumer.prints();
        let count = row.split(", ").nth(4).and_then(|it| it.parse().ok());
        count.expect(&row)
    };
    while consumed() == 0 {}
    second.stop();
    // Only the new leader can have the records beyond those that it has now.
    let replicated = std::fs::metadata(first.dir.path().join("data/t-0/00000000000000000000.log"));
    let at_most = replicated.expect("the replica's segment").len() / 8;
    while consumed() <= at_most {}

    terminate(&producer.child);
    let summary = std::iter::repeat_with(|| producer.prints()).find(|it| it.ends_with("99.9th."));
    let count = summary.and_then(|it| it.split(' ').next()?.parse().ok());
    let count: u64 = count.expect("a summary");
    assert_eq!(producer.ends().1, 1, "records are missing");
    assert_eq!(numbers(&batches(&first, 0)), Vec::from_iter(0..count));
    while consumed() < count {}
    assert_eq!(consumed(), count);
}

#[test]
fn both_tools_authenticate_over_tls() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";";
    let listeners = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", jaas),
        ("ssl.keystore.location", &store("server-all.pem")),
    ];
    let broker = TestBroker::start_with(&[&SETTINGS[..], &listeners].concat());
    let running = broker.running.as_ref().expect("it runs");
    let address = running.address("SASL_SSL").expect("it is bound");
    let secured = format!(
        "--num-records 20 {QUIET} -b {address} --command-property security.protocol=SASL_SSL sasl.mechanism=PLAIN \
         sasl.username=a sasl.password=b ssl.endpoint.identification.algorithm= ssl.truststore.location={}",
        store("ca.pem")
    );
    let write = format!("{PRODUCER} --record-size 300000 --throughput -1");
    for (command, expected) in [(&*write, "20 records sent"), (CONSUMER, ", 5.7220, ")] {
        let (out, err, code) = tool(&format!("{command} {secured}"));
        assert_eq!((err.as_str(), code), ("", 0));
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
fn payloads_are_the_lines_of_a_file_however_it_was_saved() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let file = broker.dir.path().join("payloads");
    let line =
        format!("{PRODUCER} --num-records 50 --throughput -1 --payload-file {}", file.display());
    for (text, more) in [("\u{feff}one\r\nzwö\r\n", ""), ("one;;zwö", " --payload-delimiter ;+")]
    {
        std::fs::write(&file, text).expect("a file");
        let out = output(&broker, &format!("{line}{more}"));
        assert!(out.contains("\nNumber of records read: 2\n50 rec"), "{out}");
    }
    let mut texts = texts(&batches(&broker, 0));
    texts.sort_unstable();
    texts.dedup();
    assert_eq!(texts, ["one", "zwö"]);
}

#[test]
fn records_that_the_broker_refuses_are_not_counted_and_end_the_test() {
    let broker = TestBroker::start();
    let small = [("max.message.bytes", "500")];
    broker.client().create_topic_with("t", 1, &small);
    let (out, err, code) = tool(&format!(
        "{PRODUCER} --num-records 100000000 --record-size 1000 --throughput -1 {QUIET} -b {}",
        broker.address
    ));
    assert_matches(&out, &format!("0 {SUMMARY}\n"));
    let errors =
        "(.*RecordTooLargeException: .*\n)+100000000 of 100000000 records were not acknowledged.\n";
    assert_matches(&err, errors);
    assert_eq!(code, 1);
}

#[test]
fn a_wrong_command_line_is_refused_before_the_tool_connects() {
    let producer = format!("{PRODUCER} --num-records 9 --throughput");
    let sized = format!("{producer} -1 --record-size 9");
    let consumer = format!("{CONSUMER} --num-records 9");
    for (command, wrong, said) in [
        (&producer, "-1", "--payload-monotonic"),
        (&producer, "0 --record-size 9", "--throughput should be"),
        (&producer, "-1 --record-size -5", "--record-size should be"),
        (&producer, "1 --record-size 1048576", "is 1048664 bytes"),
        (&producer, "1 --payload-file /dev/null", "has no payload"),
        (&sized, "--payload-monotonic", "cannot be used with"),
        (&sized, "--warmup-records 9", "strictly fewer"),
        (&sized, "--producer-props acks", "Invalid property: acks"),
        (&sized, "--producer-props acks=2", "Invalid value 2"),
        (&sized, "--producer-props linger.ms=-1", "at least 0"),
        (&consumer, "--messages 9", "[messages], [num-records]"),
        (&consumer, "--include t.*", "[topic], [include]"),
        (&consumer, "--fetch-size -1", "at least 0"),
        (&consumer, "--date-format qq", "character 'q'"),
        (&consumer, "--reporting-interval 0", "greater than 0"),
    ] {
        let (_, err, code) = tool(&format!("{command} {wrong} -b 127.0.0.1:0"));
        assert!(err.contains(said) && code == 1, "{wrong}: {err}");
    }
}
