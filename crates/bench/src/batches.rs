//! Ready record batches.

use std::{
    hash::{DefaultHasher, Hasher},
    io::Write,
    ops::Range,
    time::UNIX_EPOCH,
};

use bytes::Bytes;
use protocol::{
    batch::{BatchBuilder, HEADER_SIZE},
    compression::Compression,
};

use crate::{Result, client::KEY_SIZE};

/// A record for each key, whose key and value have `size` bytes together.
pub(crate) fn plain(keys: Range<u64>, size: usize) -> Result<Bytes> {
    let (mut batch, value, now) = (BatchBuilder::new(), vec![b'x'; size - KEY_SIZE], now()?);
    for key in keys {
        batch.push(now, Some(&key.to_be_bytes()), Some(&value), &[]);
    }
    Ok(batch.build().ok_or("the batch is empty")?.bytes().clone())
}

/// 1,000 JSON records of about 200 bytes. lz4 has the content checksum that Go's clients write, and zstd streams as Java's does.
pub(crate) fn json(codec: Compression) -> Result<Bytes> {
    let (mut batch, mut hasher, now) = (BatchBuilder::new(), DefaultHasher::new(), now()?);
    for order in 1_000_000..1_001_000 {
        let mut below = |bound: u64| {
            hasher.write_u32(order);
            hasher.finish() % bound
        };
        let (customer, ms, cents, sku, count) =
            (below(1 << 32), below(1000), below(90_000), below(100_000), below(9));
        let status = ["open", "paid", "sent"][usize::try_from(below(3))?];
        let value = format!(
            r#"{{"order":{order},"customer":"{customer:08x}","time":"2026-03-14T09:26:53.{ms:03}Z","status":"{status}","#
        ) + &format!(
            r#""currency":"EUR","cents":{cents},"items":[{{"sku":"A-{sku:05}","count":{count}}}],"#
        ) + r#""channel":"web","delivery":"standard"}"#;
        batch.push(now, Some(&order.to_be_bytes()), Some(value.as_bytes()), &[]);
    }
    let batch = batch.build().ok_or("the batch is empty")?;
    let (header, records) = batch.bytes().split_at(HEADER_SIZE);
    let mut bytes = [header, &compress(codec, records)?].concat();
    // The length, the attributes and the CRC.
    let length = u32::try_from(bytes.len() - 12)?;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[21..23].copy_from_slice(&codec.id().to_be_bytes());
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    Ok(bytes.into())
}

/// In ms since the epoch.
pub(crate) fn now() -> Result<i64> {
    Ok(UNIX_EPOCH.elapsed()?.as_millis().try_into()?)
}

fn compress(codec: Compression, records: &[u8]) -> Result<Vec<u8>> {
    match codec {
        Compression::Lz4 => {
            let mut encoder = lz4::EncoderBuilder::new()
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                .build(Vec::new())?;
            encoder.write_all(records)?;
            let (frame, finished) = encoder.finish();
            Ok(finished.map(|()| frame)?)
        }
        Compression::Zstd => Ok(zstd::encode_all(records, 3)?),
        codec => Ok(protocol::compression::compress(codec, None, records)),
    }
}
