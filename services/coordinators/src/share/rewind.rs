//! The rewind of a share group whose partition has lost its tail, by an unclean election, a power cut or a file that was cut.
//!
//! New records take the offsets of the lost ones, and the group would skip them. The stored state names the leader epoch that wrote it.
//! If it reaches beyond the end of that epoch, the group begins anew there, or at its first unfinished record if that is earlier.

use coordinator::share::request::{ShareRequest, ShareResponse, ShareStart};
use protocol::error::ErrorCode;
use storage::log::ShutdownKind;
use tracing::warn;

use super::{
    OpenShare, ShareService,
    partition::{SharePartition, StoredRange},
    persister::{self, call_with_retries},
};

/// Call this before the leader's own read of the state, which replaces the stored leader epoch.
pub(super) async fn rewind_if_truncated(
    shares: &ShareService,
    share: &OpenShare,
) -> Result<(), ErrorCode> {
    let key = || share.key.clone();
    let ShareResponse::Summary(summary) =
        call_with_retries(shares, ShareRequest::Summarize(key())).await?
    else {
        return Err(ErrorCode::UnknownServerError);
    };
    let stored_epoch = summary.leader_epoch;
    if summary.start_offset < 0 || share.leader_epoch <= stored_epoch {
        return Ok(());
    }
    let ShareResponse::State(state) =
        call_with_retries(shares, ShareRequest::Read(key(), stored_epoch)).await?
    else {
        return Err(ErrorCode::UnknownServerError);
    };
    let batches: Vec<StoredRange> = state.batches.iter().filter_map(persister::stored).collect();
    let records = SharePartition::restore(state.start_offset, &batches);
    let log = share.partition.log();
    // Apache Kafka and earlier releases store a reset of the offsets with epoch 0.
    // If the log may have lost records, that is the likelier cause.
    let has_lost_power = share.partition.location().directory.shutdown() == ShutdownKind::PowerLost;
    let may_be_cut = has_lost_power || log.has_lost_end();
    let may_be_reset = stored_epoch <= 0 && batches.is_empty() && !may_be_cut;
    let end = match log.end_offset_for_epoch(stored_epoch) {
        (_, end @ 0..) if !may_be_reset => end,
        _ => log.end_offset(),
    };
    // The log of a replaced leader proves nothing.
    if records.end() <= end || !share.is_current() {
        return Ok(());
    }
    let start_offset = records.start().min(end);
    let initial = ShareStart { state_epoch: state.state_epoch, start_offset };
    call_with_retries(shares, ShareRequest::Initialize(key(), initial)).await?;
    warn!(
        partition = %share.partition.name(),
        group_id = &*share.key.group_id,
        group_offset = records.end(),
        start_offset,
        "a share group has read records that the log has lost, and is moved back"
    );
    Ok(())
}
