use std::path::Path;

use protocol::batch::BatchBuilder;
use storage::{
    config::{LogSettings, Tiering},
    log::LogState,
    producers::{AppendOrigin, ProducerTable},
};
use tempfile::tempdir;

use super::*;
use crate::{
    partition::{
        FetchIsolation, Leadership, PartitionSettings,
        following::LeaderState,
        tests::{MARKER, NODE, leadership, partition},
    },
    replica::{follower::PartitionRequest, leader::FollowerPosition},
};

/// Both clusters have given out this id.
const PRODUCER: i64 = MARKER.producer_id;
const MIRROR_EPOCH: i32 = 4;
const STOP_EPOCH: i32 = 5;
const STOPPED: MirrorPhase = MirrorPhase::Stopped { leader_epoch: STOP_EPOCH };
const TIMESTAMP: i64 = 1000;

#[test]
fn only_the_mirror_takes_offsets() {
    let dir = tempdir().unwrap();
    let partition = with_open_transaction(dir.path());
    assert!(matches!(produce(&partition), Err(Error::Mirrored)));
    assert!(matches!(partition.delete_records(1), Err(Error::Mirrored)));
    let guard = partition.verification_guard(PRODUCER, 0, false, 0);
    assert!(matches!(guard, Err(Error::Mirrored)));
    let marker = partition.append_marker(&MARKER, 0).unwrap();
    assert!(partition.is_committed(&marker, true));
    assert_eq!(describe(&partition), ["0..1 records"]);
    assert_eq!(partition.raise_mirrored_start(9).unwrap(), 1);
}

#[test]
fn an_append_needs_the_position_of_its_fetch_and_enough_replicas() {
    let dir = tempdir().unwrap();
    let partition = mirroring(dir.path());
    let first = partition.mirror_position().unwrap();
    let is_fenced = |at| {
        matches!(partition.append_mirrored(at, &[records(7)], 0), Err(Error::FencedLeaderEpoch))
    };
    assert_eq!(copy(&partition, records(0)).end_offset, 1);
    assert!(is_fenced(first));

    let second = partition.mirror_position().unwrap();
    partition.set_leadership(with_follower(5, &[NODE]), 0);
    assert!(matches!(partition.mirror_position(), Err(Error::NotEnoughReplicas { .. })));
    partition.set_leadership(leadership(NODE, 6), 0);
    assert!(is_fenced(second));

    let third = partition.mirror_position().unwrap();
    partition.set_leadership_in_phase(
        leadership(NODE, 7),
        MirrorPhase::Stopped { leader_epoch: 7 },
        0,
    );
    assert!(is_fenced(third) && is_fenced(MirrorPosition { leader_epoch: 7, end_offset: 2 }));
    assert!(matches!(partition.raise_mirrored_start(1), Err(Error::FencedLeaderEpoch)));
}

#[test]
fn a_stop_aborts_open_transactions_and_lets_a_producer_with_a_copied_id_write() {
    let dir = tempdir().unwrap();
    let partition = with_open_transaction(dir.path());
    assert!(!partition.is_sealed());
    stop(&partition, STOP_EPOCH);
    assert!(partition.is_sealed() && !partition.is_mirroring());
    assert_eq!(describe(&partition), ["0..1 records", "1..2 marker"]);
    assert_eq!(partition.readable_end_offset(FetchIsolation::ReadCommitted, 0).unwrap(), 2);
    assert_eq!(partition.log().aborted(0, 2, 0).unwrap().len(), 1);
    assert_eq!(produce(&partition).unwrap().base_offset, 2);
    assert_eq!(produce(&partition).unwrap().base_offset, 2, "a retry is recognised again");
}

/// A second seal would abort the transactions of this cluster's producers.
#[test]
fn neither_a_later_leader_nor_a_restart_seals_again() {
    let dirs = [tempdir().unwrap(), tempdir().unwrap()];
    let leader = with_open_transaction(dirs[0].path());
    stop(&leader, STOP_EPOCH);
    leader.append_own(&transaction(0), STOP_EPOCH, AppendOrigin::Client, 0).unwrap();
    let follower = partition(dirs[1].path());
    follower.set_leadership_in_phase(leadership(2, STOP_EPOCH), STOPPED, 0);
    fetch(&follower, &leader, 3);
    stop(&follower, 6);
    assert!(follower.is_sealed());
    assert_eq!(describe(&follower), ["0..1 records", "1..2 marker", "2..3 records"]);

    drop(leader);
    let restarted = partition(dirs[0].path());
    stop(&restarted, 6);
    assert!(restarted.is_sealed());
    assert_eq!(restarted.log().end_offset(), 3);
}

#[test]
fn a_later_leader_completes_a_seal_that_it_lacks() {
    for (fetched_end, marker_epoch) in [(1, 6), (2, STOP_EPOCH)] {
        let dirs = [tempdir().unwrap(), tempdir().unwrap()];
        let leader = with_open_transaction(dirs[0].path());
        stop(&leader, STOP_EPOCH);
        let follower = partition(dirs[1].path());
        follower.set_leadership_in_phase(leadership(2, STOP_EPOCH), STOPPED, 0);
        fetch(&follower, &leader, fetched_end);
        assert_eq!(follower.log().end_offset(), fetched_end);
        stop(&follower, 6);
        assert_eq!(describe(&follower), ["0..1 records", "1..2 marker"]);
        assert_eq!(follower.log().epoch_at(1), Some(marker_epoch));
        assert_eq!(produce(&follower).unwrap().base_offset, 2);
    }
}

#[test]
fn a_leader_seals_again_after_a_truncation_has_taken_its_seal() {
    let dir = tempdir().unwrap();
    let partition = with_open_transaction(dir.path());
    stop(&partition, STOP_EPOCH);
    partition.set_leadership(leadership(2, 6), 0);
    let request = PartitionRequest { leader_epoch: 6, position: partition.position() };
    partition.truncate_to(&request, 1, 0).unwrap();
    stop(&partition, 7);
    assert_eq!(describe(&partition), ["0..1 records", "1..2 marker"]);
}

#[test]
fn a_stop_without_open_transactions_writes_nothing_and_a_second_one_forgets_producers_again() {
    let dir = tempdir().unwrap();
    let partition = mirroring(dir.path());
    stop(&partition, STOP_EPOCH);
    assert_eq!((partition.is_sealed(), partition.log().end_offset()), (true, 0));
    assert_eq!(produce(&partition).unwrap().base_offset, 0);
    partition.set_leadership_in_phase(leadership(NODE, 6), MirrorPhase::Mirroring, 0);
    assert!(!partition.is_sealed());
    partition.set_leadership_in_phase(
        leadership(NODE, 7),
        MirrorPhase::Stopped { leader_epoch: 7 },
        0,
    );
    assert_eq!(produce(&partition).unwrap().base_offset, 1);
}

#[test]
fn a_gap_keeps_the_older_records_and_is_never_compared() {
    let dir = tempdir().unwrap();
    let partition = with_open_transaction(dir.path());
    assert_eq!(partition.last_mirrored_batch().unwrap().unwrap().header().base_offset, 0);
    assert_eq!(fill(&partition, 100).unwrap().unwrap().end_offset, 100);
    assert_eq!(partition.last_mirrored_batch().unwrap(), None);
    assert!(!partition.is_sealed());
    copy(&partition, records(100));
    assert_eq!(
        describe(&partition),
        ["0..1 records", "1..2 marker", "2..100 gap", "100..101 records"]
    );
    assert_eq!(partition.readable_end_offset(FetchIsolation::ReadCommitted, 0).unwrap(), 101);
    let after_first = partition.log().offset_for_timestamp(TIMESTAMP + 1).unwrap();
    assert_eq!(after_first.unwrap().offset, 100);
}

#[test]
fn a_first_copy_begins_with_a_gap_of_any_plausible_size() {
    let dir = tempdir().unwrap();
    let partition = mirroring(dir.path());
    assert_eq!(partition.last_mirrored_batch().unwrap(), None);
    for source_start in [i64::MIN, 0, GAP_OFFSETS_MAX + 1, i64::MAX] {
        let refused = fill(&partition, source_start);
        assert!(matches!(refused, Err(Error::Storage(StorageError::InvalidRecord { .. }))));
    }
    let start = 5_000_000_000;
    fill(&partition, start).unwrap().unwrap();
    copy(&partition, records(start));
    assert_eq!(partition.log().offset_for_timestamp(0).unwrap().unwrap().offset, start);
    assert_eq!(partition.raise_mirrored_start(start).unwrap(), start);
    assert_eq!(describe(&partition), ["5000000000..5000000001 records"]);
}

/// The filler ends the transactions without a marker, so any replica that still had their records would show them as committed.
#[test]
fn a_gap_without_room_for_the_markers_waits_until_the_isr_has_deleted_the_older_records() {
    let dir = tempdir().unwrap();
    let partition = mirroring(dir.path());
    partition.set_leadership(with_follower(5, &[NODE, 2]), 0);
    copy(&partition, transaction(0));
    copy(&partition, batch(BatchBuilder::new().producer(PRODUCER + 1, 0, 0).transactional(), 1));
    let fill_after_fetch = |start_offset, end_offset| {
        let position = FollowerPosition {
            broker_id: 2,
            broker_epoch: 7,
            end_offset,
            start_offset,
            may_join: true,
        };
        partition.record_follower_fetch(&position, 5, 0).unwrap();
        fill(&partition, 3)
    };
    assert!(matches!(fill_after_fetch(0, 2), Ok(None)));
    assert_eq!(describe(&partition), ["0..1 records", "1..2 records"], "only a round deletes them");
    partition.raise_mirrored_start(2).unwrap();
    assert!(matches!(fill_after_fetch(0, 2), Err(Error::ReplicationTimedOut)));
    assert!(matches!(fill_after_fetch(2, 2), Ok(Some(_))));
    assert_eq!(describe(&partition), ["2..3 gap"]);
    assert_eq!(partition.log().oldest_transaction(), None);
}

#[test]
fn a_new_configuration_does_not_make_a_mirror_remember_producers() {
    let dir = tempdir().unwrap();
    let partition = mirroring(dir.path());
    configure(&partition, None);
    copy(&partition, batch(BatchBuilder::new().producer(PRODUCER, 0, 0), 0));
    assert_eq!(partition.log().producer_count(), 0);
}

/// Remote storage may have records at the offsets that the seal would take.
#[test]
fn a_tiered_log_is_sealed_only_when_its_end_is_confirmed_or_a_producer_writes() {
    let events: [fn(&Partition); 3] = [
        Partition::confirm_tiered_end,
        |it| configure(it, None),
        |it| assert!(produce(it).is_ok()),
    ];
    for event in events {
        let dir = tempdir().unwrap();
        let partition = held(with_open_transaction(dir.path()));
        stop(&partition, STOP_EPOCH);
        partition.release_hold();
        partition.apply_retention(0).unwrap();
        assert_eq!((partition.is_sealed(), partition.log().end_offset()), (false, 1));
        event(&partition);
        assert!(partition.is_sealed());
        assert_eq!(describe(&partition)[1], "1..2 marker");
    }
}

#[test]
fn a_log_that_resumes_after_remote_storage_aborts_nothing_before_the_stop() {
    for (is_stopped, expected) in [(false, &[][..]), (true, &["10..11 marker"])] {
        let dir = tempdir().unwrap();
        let partition = held(mirroring(dir.path()));
        if is_stopped {
            stop(&partition, STOP_EPOCH);
        }
        let mut producers = ProducerTable::default();
        producers.apply(transaction(9).header(), 9, None, 0);
        let state = LogState {
            offset: 10,
            leader_epochs: "0\n1\n2 0\n".into(),
            producer_snapshot: producers.encode().into(),
        };
        partition.resume_after_remote(partition.leader_end().unwrap(), 0, &state, 0).unwrap();
        assert_eq!(describe(&partition), expected);
        let stable_offset = partition.readable_end_offset(FetchIsolation::ReadCommitted, 0);
        assert_eq!(stable_offset.unwrap(), if is_stopped { 11 } else { 9 });
    }
}

/// The leader's own attempt may have failed on a full disk.
#[test]
fn a_seal_that_is_still_due_precedes_any_write_and_does_not_need_one() {
    let triggers: [fn(&Partition); 4] = [
        |it| assert!(produce(it).is_ok()),
        |it| assert!(it.append_marker(&MARKER, 0).is_ok()),
        |it| assert!(it.verification_guard(PRODUCER, 0, false, 0).is_ok()),
        |it| assert!(it.apply_retention(0).is_ok()),
    ];
    for trigger in triggers {
        let dir = tempdir().unwrap();
        let partition = with_open_transaction(dir.path());
        partition.set_leadership(leadership(NODE, STOP_EPOCH), 0);
        partition.apply_mirror_phase(&partition.lock().unwrap(), STOPPED);
        trigger(&partition);
        assert_eq!(describe(&partition)[..2], ["0..1 records", "1..2 marker"]);
    }
}

fn mirroring(dir: &Path) -> Partition {
    let partition = partition(dir);
    partition.set_leadership_in_phase(leadership(NODE, MIRROR_EPOCH), MirrorPhase::Mirroring, 0);
    partition
}

fn with_open_transaction(dir: &Path) -> Partition {
    let partition = mirroring(dir);
    copy(&partition, transaction(0));
    partition
}

fn held(partition: Partition) -> Partition {
    let tiering = Tiering {
        local_retention_ms: -1,
        local_retention_bytes: -1,
        copy_lag_ms: 0,
        copy_lag_bytes: 0,
        copy_disable: false,
    };
    configure(&partition, Some(tiering));
    partition.hold_if_tiered();
    partition
}

fn configure(partition: &Partition, tiering: Option<Tiering>) {
    partition.set_settings(&PartitionSettings {
        log: LogSettings { tiering, ..LogSettings::default() },
        rules: (*partition.rules()).clone(),
        min_isr: cluster::MinIsr::Fixed(1),
        flushes_single_replica: false,
    });
}

/// Makes this broker the leader of the stopped partition.
fn stop(partition: &Partition, leader_epoch: i32) {
    partition.set_leadership_in_phase(leadership(NODE, leader_epoch), STOPPED, 0);
}

fn with_follower(leader_epoch: i32, isr: &[i32]) -> Leadership {
    Leadership {
        replicas: vec![NODE, 2],
        isr: isr.to_vec(),
        min_insync_replicas: 2,
        ..leadership(NODE, leader_epoch)
    }
}

fn copy(partition: &Partition, batch: Batch) -> AppendedBatch {
    partition.append_mirrored(partition.mirror_position().unwrap(), &[batch], 0).unwrap()
}

fn fill(partition: &Partition, source_start: i64) -> Result<Option<AppendedBatch>, Error> {
    // The clock is ahead of all records.
    partition.fill_mirror_gap(partition.mirror_position().unwrap(), source_start, TIMESTAMP + 500)
}

/// Appends the first batch of this cluster's producer.
fn produce(partition: &Partition) -> Result<AppendedBatch, Error> {
    let batch = batch(BatchBuilder::new().producer(PRODUCER, 0, 0), 0);
    partition.append_own(&batch, partition.leadership().leader_epoch, AppendOrigin::Client, 0)
}

/// Appends the leader's batches below `end_offset` to the follower.
fn fetch(follower: &Partition, leader: &Partition, end_offset: i64) {
    let leader_epoch = follower.leadership().leader_epoch;
    let request = PartitionRequest { leader_epoch, position: follower.position() };
    let mut batches = local_batches(leader);
    batches.retain(|batch| batch.header().base_offset < end_offset);
    let state = LeaderState { high_watermark: end_offset, log_start_offset: 0 };
    follower.append_fetched(&request, &batches, state, 0).unwrap();
}

fn records(offset: i64) -> Batch {
    batch(BatchBuilder::new(), offset)
}

fn transaction(offset: i64) -> Batch {
    batch(BatchBuilder::new().producer(PRODUCER, 0, 0).transactional(), offset)
}

fn batch(builder: BatchBuilder, offset: i64) -> Batch {
    let mut builder = builder.base_offset(offset);
    builder.push(TIMESTAMP + offset, None, Some(b"value"), &[]);
    builder.build().unwrap()
}

fn local_batches(partition: &Partition) -> Vec<Batch> {
    let log = partition.log();
    let mut batches = Vec::new();
    let mut offset = log.local_start_offset();
    while offset < log.end_offset() {
        let slice = log.read(offset, 1 << 20, true, log.end_offset()).unwrap();
        batches.extend(Batch::whole(slice.read().unwrap()).unwrap());
        offset = batches.last().unwrap().header().next_offset();
    }
    batches
}

fn describe(partition: &Partition) -> Vec<String> {
    let describe = |batch: &Batch| {
        let header = batch.header();
        let offsets = header.base_offset..header.next_offset();
        match (header.fills_gap(), header.is_control()) {
            (true, _) => format!("{offsets:?} gap"),
            (false, true) => format!("{offsets:?} marker"),
            (false, false) => format!("{offsets:?} records"),
        }
    };
    local_batches(partition).iter().map(describe).collect()
}
