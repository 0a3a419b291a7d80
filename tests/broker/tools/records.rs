//! Records through `consume --json` and `produce --json`, and the options that choose the records.

use std::{
    fs::{self, File},
    io::{BufRead, BufReader, Read},
    process::{Command, Stdio},
};

use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*, strategy::ValueTree, test_runner::TestRunner};
use protocol::batch::{Batch, BatchBuilder};

use super::{SETTINGS, run, start};
use crate::common::{
    NOW, TestBroker, batch,
    http::{CONSOLE, REGISTRY},
    roaming::{Bootstrap, Transactions},
};

const SALE: &str = r#"{"type":"record","name":"Sale","fields":[{"name":"item","type":"string"},
    {"name":"sum","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}}]}"#;

/// The timestamp, the key, the value and the headers.
type Record = (i64, Data, Data, Vec<(Vec<u8>, Data)>);
type Data = Option<Vec<u8>>;

struct Shell(TestBroker);

#[test]
fn a_pipe_keeps_every_byte_of_arbitrary_records() {
    let shell = Shell::start();
    shell.0.registry().register("any-value", "AVRO", SALE);
    shell.0.registry().register(
        "any-key",
        "PROTOBUF",
        "syntax = 'proto3'; message K { map<int32, bool> m = 1; }",
    );
    let mut runner = TestRunner::deterministic();
    let partitions = [0, 1, 2].map(|_| vec(record(), 700).new_tree(&mut runner).unwrap().current());
    shell.create("any", 3);
    for (partition, records) in (0..).zip(&partitions) {
        records.chunks(100).for_each(|it| shell.write("any", partition, it));
    }
    for (copy, registry) in [("plain", ""), ("decoded", "REGISTRY")] {
        shell.create(copy, 3);
        let mut consume = start(
            &shell.words(&format!("consume --topic any --to-end --json {registry}")),
            Stdio::piped,
        );
        let lines = consume.stdout.take().unwrap();
        let (err, code) =
            shell.produce(&format!("--topic {copy} --keep-partition {registry}"), lines.into());
        assert!(code == 0 && consume.wait().unwrap().success(), "{copy}: {err}");
        for (partition, records) in (0..).zip(&partitions) {
            let copied = shell.read(copy, partition);
            let difference = records.iter().zip(&copied).find(|(own, copied)| own != copied);
            assert_eq!((difference, copied.len()), (None, records.len()), "{copy}");
        }
    }
}

#[test]
fn the_console_exports_the_same_lines() {
    let shell = Shell::start();
    shell.0.registry().register("t-value", "AVRO", SALE);
    shell.create("t", 1);
    let header = (b"error".to_vec(), Some(b"a, b: c".to_vec()));
    shell.write(
        "t",
        0,
        &[(NOW, None, Some(b"{\n}".to_vec()), vec![header]), of_value(NOW, &sale(1, "pen"))],
    );
    let export = shell.0.console().get("/topic/records/export?name=t&from=oldest").body;
    let lines = String::from_iter(export.split_inclusive('\n').filter(|it| it.starts_with('{')));
    assert_eq!(shell.succeeds("consume --topic t --to-end --json REGISTRY", ""), lines);
    shell.succeeds("produce --topic copy --json REGISTRY", &lines);
    assert_eq!(shell.read("copy", 0), shell.read("t", 0));
}

#[test]
fn a_decoded_record_is_edited_and_written_where_its_schema_has_another_id() {
    let [source, target] = [Shell::start(), Shell::start()];
    source.0.registry().register("t-value", "AVRO", SALE);
    // The record would fit this schema too, with its fields in the other order.
    let other = r#"{"type":"record","name":"Other","fields":[
        {"name":"sum","type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}},{"name":"item","type":"string"}]}"#;
    target.0.registry().register("other-value", "AVRO", other);
    source.create("t", 1);
    source.write("t", 0, &[of_value(NOW, &sale(1, "pen")), of_value(NOW, &sale(9, "unknown"))]);
    let lines = source.succeeds("consume --topic t --to-end --json REGISTRY", "");
    assert!(
        lines.contains(r#""value":{"item":"pen","sum":12.50},"value_format":"Avro""#),
        "{lines}"
    );
    let lines = lines.replace("pen", "ink");

    target.fails("produce --topic t --json", &lines, "Line 1: the value was decoded by a schema");
    target.fails("produce --topic t --json REGISTRY", &lines, "nor under the subject t-value");
    target.0.registry().register("t-value", "AVRO", SALE);
    target.fails("produce --topic t --json REGISTRY", &lines.replace("12.50", "100"), "precision");
    target.succeeds("produce --topic t --json REGISTRY", &lines);
    assert_eq!(
        target.read("t", 0),
        [of_value(NOW, &sale(2, "ink")), of_value(NOW, &sale(9, "unknown"))]
    );

    target.succeeds(
        "produce --topic t --json REGISTRY",
        r#"{"value": {"item": "cap", "sum": 12.5}, "timestamp": 1}"#,
    );
    assert_eq!(target.read("t", 0)[2].2, Some(sale(2, "cap")));
}

#[test]
fn lines_are_read_however_they_were_saved() {
    let shell = Shell::start();
    let lines = [r#"{"timestamp":1,"value":{"to":"Köln"}}"#, r#"{"timestamp":2,"value":"b"}"#];
    let [first, second] = lines;
    let utf16 = format!("\u{feff}{first}\r\n{second}\r\n");
    let indented = "{\n  \"timestamp\": 1,\n  \"value\": {\n    \"to\": \"K\\u00f6ln\"\n  }\n}\n";
    let files = [
        format!("{first}\n{second}").into_bytes(),
        format!("\u{feff}{first}\r\n\r\n \t\r\n\u{feff}{second} \r\n\r\n").into_bytes(),
        format!("{first}\r{second}\r").into_bytes(),
        format!("{indented}{second}\n").into_bytes(),
        utf16.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        utf16.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ];
    for (index, bytes) in files.iter().enumerate() {
        let topic = format!("t{index}");
        shell.create(&topic, 1);
        let (err, code) = shell.produce(&format!("--topic {topic}"), shell.file(bytes));
        assert_eq!(code, 0, "{index}: {err}");
        let expected = [of_value(1, r#"{"to":"Köln"}"#.as_bytes()), of_value(2, b"b")];
        assert_eq!(shell.read(&topic, 0), expected, "{index}");
    }
}

#[test]
fn a_bad_file_changes_nothing_and_a_pipe_stops_at_its_bad_line() {
    let shell = Shell::start();
    shell.create("t", 1);
    let good = "{\"partition\":0,\"value\":\"a\"}\n";
    for (line, expected) in [
        (&br#"{"partition":0,"val"#[..], "Line 2: EOF"),
        (b"{\n  \"value\": 1", "Line 2: the object does not end"),
        (b"{\"partition\":0,\"value\":\"K\xf6ln\"}", "Line 2: the text is not UTF-8"),
        (
            br#"{"incomplete":"An export stops after 30 s.","next":null}"#,
            "the export is incomplete",
        ),
        (br#"{"value":"a"}"#, "needs the member `partition`"),
        (br#"{"partition":1,"value":"a"}"#, "has no partition 1"),
    ] {
        let file = shell.file(&[good.as_bytes(), line].concat());
        let (err, code) = shell.produce("--topic t --keep-partition", file);
        assert!(code == 1 && err.contains(expected) && err.contains("Nothing was sent."), "{err}");
    }
    let input = format!("{good}{}\n{good}", r#"{"partition":1,"value":"b"}"#);
    shell.fails("produce --topic t --json --keep-partition", &input, "Only the lines before it");
    assert_eq!(shell.read("t", 0).len(), 1);
}

#[test]
fn times_offsets_and_a_filter_choose_the_records() {
    let shell = Shell::start();
    shell.create("t", 2);
    // The timestamps are not in order. The second partition is empty.
    let records = [(1000, "a"), (3000, "b"), (500, "c"), (9000, "d"), (4000, "e")];
    shell.write(
        "t",
        0,
        &records.map(|(time, name)| of_value(time, format!("{{\"n\":\"{name}\"}}").as_bytes())),
    );
    for (options, expected) in [
        ("--to-end", "abcde"),
        ("--from 1 --until 3", "bc"),
        ("--from @3000 --to-end", "bde"),
        ("--from 1970-01-01T00:00:01 --until @9000", "abe"),
        ("--from yesterday --to-end", ""),
        ("--from 7 --to-end", ""),
        ("--until 1h", "abcde"),
        ("--tail 2 --to-end", "de"),
        ("--tail 9 --to-end", "abcde"),
        ("--tail 0 --to-end", ""),
        ("--tail 2 --max-messages 1", "d"),
        ("--partition 0 --offset 3 --to-end", "de"),
        ("--to-end --filter value.n>=d", "de"),
        ("--from-beginning --filter value.n!=a --max-messages 1", "b"),
    ] {
        let out = shell.succeeds(&format!("consume --topic t {options}"), "");
        assert_eq!(String::from_iter(out.lines().map(|it| &it[6..7])), expected, "{options}");
    }
    let (_, err, _) = shell.run("consume --topic t --to-end --filter n=a", "");
    assert!(err.contains("To compare a field, write value.n=a."), "{err}");
    for (options, expected) in [
        ("--topic nosuch --to-end", "no such topic"),
        ("--topic t --partition 2 --tail 1", "no such topic or partition"),
        ("--topic t --from 3 --until 2", "--until is before --from"),
        ("--topic t --from soon", "is not a time"),
        ("--topic t --group g --tail 1", "A group continues at its offsets"),
        ("--topic t --filter value.n=", "wrong at character 9"),
    ] {
        shell.fails(&format!("consume {options}"), "", expected);
    }
}

#[test]
fn a_filter_decodes_by_the_registry_and_says_if_it_has_none() {
    let shell = Shell::start();
    shell.0.registry().register("t-value", "AVRO", SALE);
    shell.create("t", 1);
    shell.write("t", 0, &["pen", "ink"].map(|it| of_value(NOW, &sale(1, it))));
    let command = "consume --topic t --to-end --json --filter value.item!=pen";
    let out = shell.succeeds(&format!("{command} REGISTRY"), "");
    assert!(out.lines().count() == 1 && out.contains("ink"), "{out}");
    let (out, err, _) = shell.run(command, "");
    assert!(
        out.is_empty() && err.contains("2 records") && err.contains("need --registry"),
        "{out}{err}"
    );
}

#[test]
fn the_end_is_that_of_the_start_and_a_group_continues_there() {
    let shell = Shell::start();
    shell.create("t", 1);
    // The tool has to wait for its reader, because the records are larger than a pipe. It has then fetched only some of them.
    let large = "x".repeat(300_000);
    let mut client = shell.0.client();
    (0..12).for_each(|_| drop(client.produce("t", 0, batch(&[&large]))));
    let command = "consume --topic t --group g --to-end";
    let mut consume = start(&shell.words(command), Stdio::piped);
    let mut out = BufReader::new(consume.stdout.take().unwrap());
    out.read_line(&mut String::new()).unwrap();
    client.produce("t", 0, batch(&["later"]));
    let mut rest = String::new();
    out.read_to_string(&mut rest).unwrap();
    assert!(consume.wait().unwrap().success());
    assert_eq!(rest.lines().count(), 11);
    assert_eq!(shell.succeeds(command, ""), "later\n");
    assert_eq!(shell.succeeds(command, ""), "");
}

#[test]
fn a_read_that_cannot_reach_its_end_fails() {
    let first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[]);
    let mut client = first.client();
    client.create_topic_on("t", &[2]);
    let large = "x".repeat(300_000);
    let mut leader = second.client();
    (0..12).for_each(|_| drop(leader.produce("t", 0, batch(&[&large]))));
    let shell = Shell(first);
    let mut consume =
        start(&shell.words("consume --topic t --to-end --timeout-ms 1s"), Stdio::piped);
    consume.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    second.stop();
    let output = consume.wait_with_output().unwrap();
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && err.contains("The end was not reached"), "{err}");
}

#[test]
fn a_tail_counts_records_and_a_copy_has_none_of_an_aborted_transaction() {
    let shell = Shell::start();
    shell.create("t", 1);
    let mut producer = Transactions::begin(&Bootstrap::from([(1, shell.0.address)]), "shop", "t");
    // The records 0 and 5 are aborted, and 7 stays open. Each of the others is followed by a marker.
    (0..7).for_each(|_| producer.write_record_and_end());
    producer.write_record();
    assert_eq!(shell.succeeds("consume --topic t --tail 3 --to-end", ""), "5\n6\n7\n");
    let lines = shell.succeeds("consume --topic t --tail 3 --to-end --json", "");
    let aborted = r#"{"value":"5","transaction":"aborted"}"#;
    let (_, err, code) = shell.run("produce --topic copy --json", &(lines + aborted));
    assert_eq!((&*err, code), ("Left out 1 record of aborted transactions.\n", 0));
    assert_eq!(shell.succeeds("consume --topic copy --to-end", ""), "3\n4\n6\n");
}

#[test]
fn a_record_that_breaks_the_lines_gives_one_warning() {
    let shell = Shell::start();
    shell.create("t", 1);
    let comma = (NOW, None, Some(b"a".to_vec()), vec![(b"error".to_vec(), Some(b"b, c".to_vec()))]);
    let tab = (NOW, Some(b"k\tl".to_vec()), Some(b"a\tb".to_vec()), Vec::new());
    shell.write("t", 0, &[comma, tab, of_value(NOW, b"a\nb"), of_value(NOW, b"a\rb")]);
    for (options, offset) in [
        ("", Some(2)),
        ("--property print.headers=true", Some(0)),
        ("--property print.key=true", Some(1)),
        ("--property line.separator=#", None),
        ("--json", None),
    ] {
        let (_, err, _) = shell
            .run(&format!("consume --topic t --from-beginning --max-messages 4 {options}"), "");
        let warnings = Vec::from_iter(err.lines().filter(|it| it.contains("--json")));
        assert_eq!(warnings.len(), offset.iter().len(), "{options}: {err}");
        assert!(
            offset.is_none_or(|it| warnings[0].contains(&format!("offset {it} of t-0"))),
            "{options}: {err}"
        );
    }
}

#[test]
fn a_share_consumer_prints_the_delivery_count() {
    let shell = Shell::start();
    shell.create("t", 1);
    shell.succeeds("share-groups --reset-offsets --group g --topic t --to-earliest --execute", "");
    shell.write("t", 0, &[of_value(NOW, b"job")]);
    let command = "share-consume --topic t --group g --max-messages 1 --release --property print.delivery=true";
    assert_eq!(shell.succeeds(command, ""), "Delivery:1\tjob\n");
    assert_eq!(shell.succeeds(command, ""), "Delivery:2\tjob\n");
}

impl Shell {
    fn start() -> Self {
        let own = [
            CONSOLE,
            REGISTRY,
            ("log.retention.ms", "-1"),
            ("share.coordinator.state.topic.num.partitions", "1"),
        ];
        Self(TestBroker::start_with(&[&SETTINGS[..], &own].concat()))
    }

    /// `REGISTRY` stands for the option that names the broker's registry.
    fn words(&self, command: &str) -> Vec<String> {
        let command = format!("{command} -b {}", self.0.address);
        let word = |it: &str| match it {
            "REGISTRY" => format!("--registry=http://{}", self.0.registry().address),
            _ => it.to_owned(),
        };
        command.split_whitespace().map(word).collect()
    }

    fn run(&self, command: &str, input: &str) -> (String, String, i32) {
        run(&self.words(command), input)
    }

    #[track_caller]
    fn succeeds(&self, command: &str, input: &str) -> String {
        let (out, err, code) = self.run(command, input);
        assert_eq!(code, 0, "{command}: {out}{err}");
        out
    }

    #[track_caller]
    fn fails(&self, command: &str, input: &str, expected: &str) {
        let (_, err, code) = self.run(command, input);
        assert!(code == 1 && err.contains(expected), "{command}: {code}, {err}");
    }

    /// Runs `produce --json`, and returns its errors and its exit code.
    fn produce(&self, options: &str, input: Stdio) -> (String, i32) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_sordini"));
        let command = command.args(self.words(&format!("produce --json {options}"))).env_clear();
        let output = command.stdin(input).output().unwrap();
        (String::from_utf8_lossy(&output.stderr).into_owned(), output.status.code().unwrap_or(-1))
    }

    fn file(&self, bytes: &[u8]) -> Stdio {
        let path = self.0.dir.path().join("records.jsonl");
        fs::write(&path, bytes).unwrap();
        File::open(path).unwrap().into()
    }

    fn create(&self, topic: &str, partition_count: i32) {
        self.0.client().create_topic(topic, partition_count);
    }

    fn write(&self, topic: &str, partition: i32, records: &[Record]) {
        let mut builder = BatchBuilder::new();
        for (timestamp, key, value, headers) in records {
            let headers =
                Vec::from_iter(headers.iter().map(|(name, value)| (&name[..], value.as_deref())));
            builder.push(*timestamp, key.as_deref(), value.as_deref(), &headers);
        }
        let response =
            self.0.client().produce(topic, partition, builder.build().unwrap().bytes().clone());
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "{response:?}");
    }

    /// Reads a partition that is not empty, and fits into one segment and one response.
    fn read(&self, topic: &str, partition: i32) -> Vec<Record> {
        let mut response = self.0.client().fetch(topic, partition, 0);
        let batches =
            Batch::whole(response.responses[0].partitions[0].records.take().unwrap()).unwrap();
        let records =
            batches.iter().flat_map(|it| it.records(usize::MAX).unwrap()).map(Result::unwrap);
        let data = |bytes: Option<Bytes>| bytes.map(Vec::from);
        let record = |it: protocol::record::Record| {
            let headers =
                it.headers.iter().map(|(name, value)| (name.to_vec(), data(value))).collect();
            (it.timestamp, data(it.key), data(it.value), headers)
        };
        records.map(record).collect()
    }
}

fn of_value(timestamp: i64, value: &[u8]) -> Record {
    (timestamp, None, Some(value.to_vec()), Vec::new())
}

/// A [`SALE`] of 12.50.
fn sale(schema_id: u8, item: &str) -> Vec<u8> {
    let size = u8::try_from(2 * item.len()).unwrap();
    [&[0, 0, 0, 0, schema_id, size][..], item.as_bytes(), b"\x04\x04\xe2"].concat()
}

fn record() -> impl Strategy<Value = Record> {
    let data = || {
        let json = r#"[ \n]?(\{\}|\[[ \r\n\t]?(1\.50|null|"\\u00e4\\/"|18446744073709551617)\]|null|"a")[ \n]?"#;
        let decimal = |(item, sum): (String, Vec<u8>)| {
            let sale = sale(1, &item);
            [&sale[..sale.len() - 3], &[2 * u8::try_from(sum.len()).unwrap()], &sum[..]].concat()
        };
        let entries = |keys: Vec<u8>| {
            [0, 0, 0, 0, 2, 0]
                .into_iter()
                .chain(keys.into_iter().flat_map(|key| [10, 4, 8, key, 16, 1]))
                .collect::<Vec<u8>>()
        };
        option::weighted(
            0.9,
            prop_oneof![
                vec(any::<u8>(), 0..40),
                "(?s).{0,9}".prop_map(String::into_bytes),
                "[,:\t\r\n\"a]{0,9}".prop_map(String::into_bytes),
                json.prop_map(String::into_bytes),
                ("(?s).{0,9}", vec(any::<u8>(), 0..3)).prop_map(decimal),
                vec(0..9_u8, 0..4).prop_map(entries),
            ],
        )
    };
    let name = "(?s).{0,5}".prop_map(String::into_bytes);
    (prop_oneof![Just(-1), 0..NOW], data(), data(), vec((name, data()), 0..3))
}
