//! Damage on real disks, and what an operator sees of it. `tests/simulation` has the rules of the repair.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    path::PathBuf,
};

use protocol::error::ErrorCode;

use crate::{
    common::{TestBroker, batch, http::CONSOLE, values},
    console::until_shown,
    tools::run,
};

/// Above `sordini.fetch.sendfile.min.bytes`.
const VALUE_SIZE: usize = 100_000;

#[test]
fn one_command_repairs_a_follower_and_names_a_broker_that_it_could_not_check() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let mut second = first.join(&[("node.id", "2")]);
    write(&first, &[1, 2]);
    flip_in_second_batch(&second);

    let (output, _, code) = scrub(&first, "t");
    assert!(
        output.ends_with("Damaged files found: 1.\nAll replicas are intact now.\n") && code == 0,
        "{output}"
    );
    assert!(fs::read(segment(&second)).unwrap() == fs::read(segment(&first)).unwrap());
    until_shown(&first.console(), "/node?id=2", "1 found, 1 repaired");

    second.stop();
    until_shown(&first.console(), "/topics", "under-replicated");
    let (output, errors, code) = scrub(&first, "t");
    assert!(output.contains("Broker 2: 0 of 1 replicas checked") && code == 1, "{output}{errors}");
    assert_eq!(scrub(&first, "unknown").2, 1);
}

#[test]
fn a_changed_value_is_not_sent_from_the_file_and_its_offsets_are_shown() {
    let mut broker = TestBroker::start_with(&[CONSOLE]);
    write(&broker, &[1]);
    broker.stop();
    flip_in_second_batch(&broker);
    let broker = broker.restart(&[CONSOLE]);

    let fetched = [0, 1, 2].map(|offset| {
        let partition =
            broker.client().fetch("t", 0, offset).responses.remove(0).partitions.remove(0);
        (
            ErrorCode::try_from_code(partition.error_code),
            values(partition.records.unwrap_or_default()).len(),
        )
    });
    assert_eq!(fetched, [(None, 1), (Some(ErrorCode::CorruptMessage), 0), (None, 1)]);

    let text = "is damaged from offset 1 until 2, and is not repaired: no other replica has these records intact";
    until_shown(&broker.console(), "/", text);
    let (output, _, code) = scrub(&broker, "t");
    assert!(output.contains(text) && code == 1, "{output}");
}

fn write(broker: &TestBroker, replicas: &[i32]) {
    let mut client = broker.client();
    client.create_topic_replicated("t", replicas, &[]);
    for _ in 0..3 {
        let response = client.produce("t", 0, batch(&[&"v".repeat(VALUE_SIZE)]));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

fn segment(broker: &TestBroker) -> PathBuf {
    broker.dir.path().join("data/t-0/00000000000000000000.log")
}

fn flip_in_second_batch(broker: &TestBroker) {
    let file = File::options().write(true).open(segment(broker)).unwrap();
    file.write_all_at(b"w", VALUE_SIZE as u64 + 1000).unwrap();
}

fn scrub(broker: &TestBroker, topic: &str) -> (String, String, i32) {
    run(&["scrub", "--bootstrap-server", &broker.address.to_string(), "--topic", topic], "")
}
