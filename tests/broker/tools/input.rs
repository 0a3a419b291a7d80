//! Standard input and files that are too large, or wrong: the tool says where, and exits with code 1.

use std::{io::Write, process::Stdio};

use super::{SETTINGS, run, start};
use crate::common::{TestBroker, values};

#[test]
fn a_line_without_an_end_is_a_record_that_is_too_large() {
    let broker = TestBroker::start();
    broker.client().create_topic("t", 1);
    let address = broker.address.to_string();
    let mut child = start(&["produce", "--topic", "t", "-b", &address], Stdio::piped);
    let mut stdin = child.stdin.take().expect("its input");
    stdin.write_all(b"before\n").expect("it reads");
    let megabyte = vec![b'x'; 1 << 20];
    let taken = (0..64).take_while(|_| stdin.write_all(&megabyte).is_ok());
    let taken = taken.count();
    drop(stdin);
    let output = child.wait_with_output().expect("it ends");
    assert!(taken < 64, "it reads on");
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(err.starts_with("Record too large: line 2 "), "{err}");
    assert_eq!(output.status.code(), Some(1));
    let mut fetched = broker.client().fetch("t", 0, 0);
    let records = fetched.responses[0].partitions[0].records.take();
    assert_eq!(values(records.expect("records")), [(0, "before".into())]);
}

#[test]
fn max_request_size_limits_a_line() {
    let broker = TestBroker::start();
    let line =
        format!("produce --topic t -b {} --command-property max.request.size=5", broker.address);
    let (_, err, code) = run(&line.split(' ').collect::<Vec<_>>(), "12345\n123456\n");
    let said = "Record too large: line 2 has more than 5 bytes";
    assert!(err.starts_with(said) && code == 1, "{err}");
}

#[test]
fn a_file_that_is_too_large_is_not_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("large");
    let file = std::fs::File::create(&path).expect("a file");
    file.set_len(65 << 20).expect("a hole");
    for command in [
        "delete-records --offset-json-file",
        "leader-election --election-type preferred --path-to-json-file",
        "topics --list --command-config",
        "produce --topic t --reader-config",
    ] {
        // The file is read before the tool connects.
        let line = format!("{command} {} -b 127.0.0.1:0", path.display());
        let (out, err, code) = run(&line.split(' ').collect::<Vec<_>>(), "");
        let said = out + &err;
        assert!(said.contains("larger than 64 MiB") && code == 1, "{said}");
    }
}

#[test]
fn a_wrong_row_of_offsets_is_named_with_its_line_and_no_group_is_reset() {
    let broker = TestBroker::start_with(&SETTINGS);
    broker.client().create_topic("orders", 2);
    let file = broker.dir.path().join("offsets.csv");
    let tool = |command: &str| {
        let line = format!("groups -b {} {command}", broker.address);
        run(&line.split(' ').collect::<Vec<_>>(), "")
    };
    for (row, why) in [
        ("b,odrers,0,0", "topic 'odrers' does not exist"),
        ("b,orders,2,0", "topic 'orders' has no partition 2"),
        ("b,or ders,0,0", "topic 'or ders': "),
        ("a,orders,0,7", "line 1 has another offset for orders-0"),
    ] {
        std::fs::write(&file, format!("a,orders,0,0\n\n{row}\n")).expect("a file written");
        let (out, _, code) = tool(&format!(
            "--reset-offsets --execute --group a --group b --from-file {}",
            file.display()
        ));
        let said = format!("{}:3: {why}", file.display());
        assert!(out.contains(&said) && code == 1, "{row}: {out}");
        assert_eq!(tool("--list").0, "", "{row}");
    }
}
