//! The read of all of `__transaction_state`, for the outcomes of past transactions. Coordinators keep only each producer's last one.

use coordinator::transaction::outcomes::TxnOutcomeSearch;
use host::Host;
use protocol::{
    error::ErrorCode, records::transaction::TransactionRecord, topic_name::TRANSACTIONS,
};

const FETCH_MAX_BYTES: i32 = 1 << 20;

/// The largest decompressed batch of `__transaction_state`.
const RECORDS_SIZE_MAX: usize = 64 << 20;

/// Passes all committed records to `search`.
pub async fn read(host: &Host, search: &mut TxnOutcomeSearch) -> Result<(), ErrorCode> {
    let image = host.image();
    for index in image.topic(TRANSACTIONS).iter().flat_map(|it| it.partitions.keys()) {
        let leader = host.leader(TRANSACTIONS, *index)?;
        let mut offset = leader.start_offset().await?;
        let end = leader.end_offset().await?;
        while offset < end {
            let batches = leader.fetch(offset, FETCH_MAX_BYTES).await?;
            let next_offset = batches.last().map(|it| it.header().next_offset());
            offset = next_offset.filter(|it| offset < *it).ok_or(ErrorCode::OffsetNotAvailable)?;
            for batch in batches.iter().filter(|it| !it.header().is_control()) {
                for record in
                    batch.records(RECORDS_SIZE_MAX).map_err(|_| ErrorCode::CorruptMessage)?
                {
                    let record = record.map_err(|_| ErrorCode::CorruptMessage)?;
                    let record =
                        TransactionRecord::decode(record.key.unwrap_or_default(), record.value);
                    search.apply(record.map_err(|_| ErrorCode::CorruptMessage)?);
                }
            }
        }
    }
    Ok(())
}
