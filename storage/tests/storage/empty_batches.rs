//! Reads that leave out the batches without records.

use protocol::batch::BatchBuilder;
use storage::{
    config::LogSettings,
    disk,
    log::{Log, LogSlice, RecoveryInput},
};

use crate::common::{NOW, whole_batches};

#[test]
fn empty_batches_are_left_out_wherever_they_are() {
    assert_eq!(sent("..r.r...rr.."), [2, 4, 8, 9]);
}

#[test]
fn the_last_empty_batch_stays_if_there_is_no_other() {
    assert_eq!(sent("..."), [2]);
}

#[test]
fn a_slice_with_very_many_gaps_ends_early() {
    let expected = Vec::from_iter((0..=512).step_by(2));
    assert_eq!(sent(&"r.".repeat(300)), expected);
}

/// Writes a batch for each character, with a record for `r`. Returns the offsets of the batches that a consumer gets.
fn sent(batches: &str) -> Vec<i64> {
    let dir = tempfile::tempdir().unwrap();
    let settings = LogSettings::default();
    let log = Log::load(disk::real(), dir.path(), settings, RecoveryInput::clean(), NOW).unwrap();
    for (offset, kind) in (0..).zip(batches.chars()) {
        let mut batch = BatchBuilder::new().base_offset(offset).spanning(0);
        if kind == 'r' {
            batch.push_at(0, NOW, None, Some(b"value"), &[]);
        }
        log.append_assigned(&[batch.build().unwrap()], NOW).unwrap();
    }
    let slice = log.read(0, 1 << 20, true, log.end_offset()).unwrap();
    assert!(slice.may_have_empty_batches());
    let batches = whole_batches(copy(&slice.without_empty_batches().unwrap()).into());
    batches.iter().map(|it| it.header().base_offset).collect()
}

/// Copies in small parts, as a connection with TLS does when its block is nearly full.
fn copy(slice: &LogSlice) -> Vec<u8> {
    let (mut bytes, mut room) = (Vec::new(), [0; 50]);
    while let count @ 1.. = slice.copy(bytes.len(), &mut room).unwrap() {
        bytes.extend_from_slice(&room[..count]);
    }
    assert_eq!(bytes.len(), slice.size());
    bytes
}
