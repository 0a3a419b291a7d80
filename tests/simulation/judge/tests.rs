//! The judge finds each kind of broken promise.

use protocol::batch::BatchBuilder;

use super::*;
use crate::setup::PLAIN;

const PARTITION: Partition = Partition { topic: PLAIN, index: 0 };

#[test]
fn a_whole_log_passes() {
    audit(&two_records(None), &[0, 1]);
}

#[test]
#[should_panic = "lost: record 1"]
fn a_lost_record_is_found() {
    audit(&two_records(None), &[0]);
}

#[test]
#[should_panic = "doubled"]
fn a_doubled_record_is_found() {
    audit(&two_records(None), &[0, 1, 1]);
}

#[test]
#[should_panic = "reordered"]
fn reordered_records_are_found() {
    audit(&two_records(None), &[1, 0]);
}

#[test]
#[should_panic = "dirty read"]
fn an_aborted_record_is_found() {
    audit(&two_records(Some(Outcome::NotCommitted)), &[0]);
}

#[test]
#[should_panic = "lost: record 1"]
fn a_transaction_in_doubt_must_be_whole() {
    audit(&two_records(Some(Outcome::InDoubt)), &[0]);
}

#[test]
#[should_panic = "offset lost"]
fn a_lost_offset_is_found() {
    two_records(Some(Outcome::Committed)).read_offset("group", None);
}

#[test]
#[should_panic = "undeleted"]
fn a_deleted_record_that_returns_is_found() {
    let judge = two_records(None);
    judge.acknowledge_deletion(PARTITION, 1);
    audit(&judge, &[0, 1]);
}

/// Both are acknowledged. With an outcome they are in a transaction.
fn two_records(outcome: Option<Outcome>) -> Judge {
    let judge = Judge::default();
    let transaction = outcome.map(|outcome| {
        let transaction = judge.begin("group");
        judge.end(transaction, outcome);
        transaction
    });
    judge.acknowledge(judge.send(PARTITION, Some(7), transaction, 2), None);
    judge
}

/// A consumer reads these records, and then the auditor does.
fn audit(judge: &Judge, log: &[RecordId]) {
    let read = Read {
        began: Duration::MAX,
        offsets: 0..10,
        stable_offset: 10,
        records: (0..).zip(log.iter().copied()).collect(),
    };
    judge.read(PARTITION, &read);
    judge.audit(PARTITION, judge.promises(PARTITION), &read, 9);
}

#[test]
#[should_panic = "two owners"]
fn two_members_that_commit_one_partition_are_found() {
    let judge = Judge::default();
    for member in ["a", "b"] {
        let commit = judge.begin_commit(PARTITION, 1, member, Duration::ZERO);
        judge.acknowledge_commit(PARTITION, commit);
    }
}

#[test]
#[should_panic = "skipped"]
fn a_member_that_resumes_beyond_the_last_commit_is_found() {
    committed_at_5().resume(PARTITION, 6, Duration::MAX);
}

#[test]
#[should_panic = "delivered again"]
fn a_member_that_resumes_before_the_last_commit_is_found() {
    committed_at_5().resume(PARTITION, 4, Duration::MAX);
}

#[test]
#[should_panic = "delivered again: record 1"]
fn an_accepted_record_that_comes_again_is_found() {
    let judge = two_records(None);
    judge.accept(&[1]);
    judge.deliver(PARTITION, &[0, 1], Duration::MAX);
}

#[test]
fn a_record_that_the_share_group_skips_is_found() {
    let judge = two_records(None);
    judge.deliver(PARTITION, &[0], Duration::MAX);
    assert_eq!(judge.undelivered_record(Duration::MAX), Some(1));
}

/// A power cut takes only the marker at the end of the log, which the share group has passed.
#[test]
fn the_share_group_may_skip_only_the_record_that_replaces_a_lost_marker() {
    let judge = Judge::default();
    let mut marker = BatchBuilder::new().base_offset(5).producer(7, 0, -1).control();
    marker.push(0, Some(&[0, 0, 0, 1][..]), Some(&[0; 6][..]), &[]);
    judge.history().destroy(&PARTITION.to_string(), &marker.build().unwrap(), Exception::EveryDisk);

    judge.acknowledge(judge.send(PARTITION, None, None, 2), Some(5));
    assert_eq!(judge.undelivered_record(Duration::MAX), Some(1));
    judge.deliver(PARTITION, &[1], Duration::MAX);
    assert_eq!(judge.undelivered_record(Duration::MAX), None);

    let other = Partition { index: 1, ..PARTITION };
    judge.acknowledge(judge.send(other, None, None, 1), Some(5));
    assert_eq!(judge.undelivered_record(Duration::MAX), Some(2));
}

fn committed_at_5() -> Judge {
    let judge = Judge::default();
    judge.acknowledge_commit(PARTITION, judge.begin_commit(PARTITION, 5, "a", Duration::ZERO));
    judge
}
