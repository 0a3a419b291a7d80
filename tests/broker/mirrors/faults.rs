//! Restarts, new leaders, a source that has lost records, and the mistakes of an operator.

use std::{fs, process::Command};

use nix::sys::signal::Signal;
use protocol::error::ErrorCode;

use super::{
    mirrored,
    site::{Site, assert_has},
    source_with, with_topic,
};
use crate::common::{
    batch,
    nodes::METADATA,
    roaming::{Transactions, are_in_sync, leader},
    wait::{until_equal, until_ok},
};

#[test]
fn a_copy_goes_on_after_a_restart_of_either_side() {
    let (mut source, mut copy) = mirrored();
    source.nodes.kill(1);
    let description = copy.until_description(|it| it["partitions"][0]["error"].is_string());
    assert!(description["partitions"][0]["lag"].is_null(), "{description}");
    source.start(1);
    let mut producer = Transactions::begin(&source.bootstrap(), "shop", "t");
    producer.write_record_and_end();
    producer.write_record();
    copy.until_copied(&source, "t", 0);

    // The new leader must leave the open transaction to the source.
    copy.nodes.kill(1);
    copy.start(1);
    producer.end();
    source.commit("job", "t", 2);
    until_equal(|| copy.read("t").join(" "), "a b c 1".to_owned());
    copy.until_copied(&source, "t", 0);
    copy.until_committed("job", "t", 2);
}

#[test]
fn the_next_leader_of_a_copy_goes_on_and_a_later_one_has_the_seal() {
    let (mut source, mut copy) = (Site::new(), Site::of_three(&["min.insync.replicas=2"]));
    source.client().create_topic("t", 3);
    let mut producer = Transactions::begin(&source.bootstrap(), "shop", "t");
    producer.write_record_and_end();
    producer.write_record();
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);

    let first = kill_leader(&mut copy);
    producer.end();
    source.write_to("t", 1, &["x"]);
    source.write_to("t", 2, &["y"]);
    source.commit("job", "t", 4);
    copy.until_committed("job", "t", 4);
    producer.write_record();
    (0..3).for_each(|index| copy.until_copied(&source, "t", index));

    source.nodes.kill(1);
    copy.mirror("--stop --topics t");
    copy.start(first);
    kill_leader(&mut copy);
    assert_eq!(copy.write("t", &["new"]), 6, "one abort marker follows the copied records");
    assert_eq!(copy.read("t"), ["1", "new"]);
}

/// The other nodes may have stopped the mirror meanwhile, and a producer that gets the refusal of a copy would exit.
#[test]
fn a_leader_that_is_cut_off_lets_producers_look_for_another() {
    let (source, copy) = (source_with(&[]), Site::of_three(&["broker.session.timeout.ms=4000"]));
    copy.copy(&source, "t");
    copy.until_copied(&source, "t", 0);
    let refusal = |id| {
        let response = copy.nodes.client(id).produce("t", 0, batch(&["x"]));
        ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
    };
    let leader = until_ok(|| {
        let leader = copy.nodes.ids().find(|id| refusal(*id) == Some(ErrorCode::InvalidRequest));
        leader.ok_or("no node refuses the write to a copy")
    });

    for id in copy.nodes.ids().filter(|it| *it != leader) {
        copy.nodes.signal(id, Signal::SIGSTOP);
    }
    until_equal(|| refusal(leader), Some(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn a_copy_keeps_its_records_and_fails_when_a_restored_source_writes_others() {
    let (mut source, copy) = mirrored();
    let [data, backup] = [METADATA, "backup"].map(|it| source.nodes.home(1).join(it));
    source.nodes.stop(1);
    assert!(
        Command::new("cp").arg("-pR").args([&data, &backup]).status().expect("cp runs").success()
    );
    source.start(1);
    source.write("t", &["d"]);
    copy.until_copied(&source, "t", 0);

    source.nodes.stop(1);
    source.nodes.lose_metadata(1);
    fs::rename(backup, data).expect("it is restored");
    source.start(1);
    let description =
        copy.until_described("/partitions/0/error", "The source may have lost records");
    assert!(description["partitions"][0]["mark"].is_null(), "{description}");

    source.write("t", &["x"]);
    source.write("t", &["y"]);
    copy.until_described("/partitions/0/mark", "FAILED");
    copy.until_described("/held_back_by", "t-0 has failed");
    assert_eq!(copy.read("t"), ["a", "b", "c", "d"]);

    // The cure, as for any mark.
    assert_has(&copy.mirror("--stop --topics t"), "FAILED");
    copy.run("topics", "--delete --topic t").unwrap();
    copy.mirror("--start --topics t");
    copy.until_copied(&source, "t", 0);
}

#[test]
fn a_copy_outlives_the_deletion_of_its_source_and_takes_nothing_from_a_new_topic_of_that_name() {
    let (source, copy) = mirrored();
    source.run("topics", "--delete --topic t").unwrap();
    source.client().create_topic("t", 1);
    source.write("t", &["a", "b", "c"]);
    source.write("t", &["d"]);
    copy.until_described("/partitions/0/error", "deleted and created again");
    assert_eq!(copy.read("t"), ["a", "b", "c"]);
}

#[test]
fn a_wrong_address_is_named_and_can_be_corrected() {
    let (source, copy) = with_topic();
    let wrong = source.nodes.free_address(1).to_string();
    assert_has(&copy.connect(&wrong, ""), &wrong);
    assert_has(&copy.mirror("--start --topics t"), "The mirror goes on trying");
    copy.until_described("/held_back_by", &wrong);

    assert_eq!(copy.connect(source.servers(), ""), "Replaced the connection of mirror m.\n");
    copy.until_copied(&source, "t", 0);
}

#[test]
fn a_taken_name_is_named_and_copied_once_it_is_free() {
    let (source, copy) = with_topic();
    source.client().create_topic("u", 1);
    source.write("u", &["a"]);
    copy.client().create_topic("t", 1);
    assert_has(&copy.copy(&source, ".*"), "These topics exist here, and are not copied");
    copy.until_copied(&source, "u", 0);
    copy.until_described("/held_back_by", "The name t is taken here");
    assert_eq!(copy.write("t", &["own"]), 0);

    copy.run("topics", "--delete --topic t").unwrap();
    copy.until_recovery_point();
    copy.until_copied(&source, "t", 0);
}

/// Kills the leader of partition 0 of `t` when all replicas are in sync, and returns its id.
fn kill_leader(site: &mut Site) -> i32 {
    site.nodes.ids().for_each(|id| site.nodes.until("all are in sync", id, are_in_sync));
    let id = until_ok(|| leader(&mut site.client(), "t").ok_or("t has no leader"));
    site.nodes.kill(id);
    id
}
