//! The properties that must hold for arbitrary bytes. cargo-fuzz runs them (`targets/`), and so does `tests/protocol/fuzz.rs` on a bounded
//! number of inputs.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::RequestKind;
use sordini_protocol::{
    api::{ApiKey, versions},
    batch::{Batch, BatchHeader, HEADER_SIZE},
    compression::Compression,
    fetch::FetchResponse,
    frame::FrameBuffer,
    records::{
        control::ControlRecord, group::GroupRecord, metadata::MetadataRecord,
        remote_log::RemoteLogRecord, transaction::TransactionRecord,
    },
    request::{self, RequestBody},
    validate::{self, BatchRefusal, ValidationRules},
};

/// Frames are the same however the stream is cut, and none is larger than allowed.
pub(crate) fn frame(data: &[u8]) {
    let Some((&piece, stream)) = data.split_first() else {
        return;
    };
    let max = 1000;
    let whole = frames(&mut stream.chunks(16 << 10), max);
    let cut = frames(&mut stream.chunks(usize::from(piece) + 1), max);
    assert_eq!(whole, cut);
}

fn frames(pieces: &mut dyn Iterator<Item = &[u8]>, max: usize) -> (Vec<Bytes>, bool) {
    let mut inbox = FrameBuffer::default();
    let mut frames = Vec::new();
    for piece in pieces {
        inbox.room().put_slice(piece);
        loop {
            match inbox.next(max) {
                Ok(Some(frame)) => {
                    assert!(frame.len() <= max);
                    frames.push(frame);
                }
                Ok(None) => break,
                Err(refused) => {
                    assert!(refused.size > max);
                    return (frames, false);
                }
            }
        }
    }
    (frames, true)
}

/// A frame is refused or is a request of a version we serve, which encodes to bytes that are the
/// same request again.
pub(crate) fn request(data: &[u8]) {
    let Ok(request) = request::parse(Bytes::copy_from_slice(data)) else {
        return;
    };
    let (key, version) = (request.header.api_key, request.header.version);
    let served = versions::served(key).expect("what is not served is not decoded");
    if !served.contains(version) {
        assert_eq!(key, ApiKey::ApiVersions);
        return;
    }
    let (Some(key), RequestBody::Codec(decoded)) = (key.in_codec(), request.body) else {
        // The codec lacks our own requests, so there is nothing to compare them with.
        return;
    };
    let mut body = BytesMut::new();
    // Null where a later version may have it decodes, but does not encode.
    if decoded.encode(&mut body, version).is_ok() {
        let again = RequestKind::decode(key, &mut body.freeze(), version)
            .expect("what was encoded decodes");
        assert_eq!(again, decoded);
    }
}

/// Bytes are either refused or a batch. A batch that may be appended can be read back, and the validating pass and the reader agree on its
/// records.
pub(crate) fn batch(data: &[u8]) {
    checked(Bytes::copy_from_slice(data));
    // Few bytes have the right length and CRC by chance.
    if data.len() >= HEADER_SIZE {
        let mut mended = data.to_vec();
        let length = i32::try_from(data.len() - 12).expect("fuzzers send less than 2 GiB");
        mended[8..12].copy_from_slice(&length.to_be_bytes());
        mended[16] = 2;
        let crc = crc32c::crc32c(&mended[21..]);
        mended[17..21].copy_from_slice(&crc.to_be_bytes());
        checked(mended.into());
    }
}

fn checked(bytes: Bytes) {
    let header = BatchHeader::parse(&bytes);
    let split = Batch::split(bytes.clone());
    let Ok(batch) = Batch::parse(bytes.clone()) else {
        return;
    };
    assert_eq!(header.as_ref(), Ok(batch.header()));
    assert_eq!(split.as_deref(), Ok(&[batch.clone()][..]));
    assert_eq!(batch.header().encode()[..], bytes[..HEADER_SIZE]);
    assert!(batch.header().next_offset() > batch.header().base_offset);

    let limit = 100_000;
    let read = batch.records(limit).and_then(|records| records.collect::<Result<Vec<_>, _>>());
    if let Ok(records) = &read {
        assert_eq!(records.len(), usize::try_from(batch.header().record_count).unwrap());
        for record in records {
            assert_eq!(record.headers.iter().count(), record.headers.len());
        }
    }

    let rules = ValidationRules {
        keyed: true,
        timestamps: Some(0..=i64::MAX),
        record_max: limit,
        decompressed_max: limit,
    };
    let walked = validate::inspected_batch(&batch, &rules, None);
    let inspected = validate::inspected_batch(&batch, &rules, Some(&mut |_| ()));
    assert_eq!(walked.as_ref().ok(), inspected.as_ref().ok());
    match walked {
        Ok(summary) => {
            let records = read.expect("a batch that may be appended can be read");
            let deltas = records.iter().map(|record| record.offset_delta);
            assert!(deltas.eq(0..batch.header().record_count));
            assert!(records.iter().all(|record| record.key.is_some()));
            let latest = records.iter().map(|record| record.timestamp).max();
            assert_eq!(latest.map(|latest| latest.max(-1)), Some(summary.max_timestamp));
            let kept = batch.with_create_time(summary.max_timestamp);
            assert_eq!(Batch::parse(kept.bytes().clone()).as_ref(), Ok(&kept));
        }
        // An uncompressed batch has no limit on what it holds.
        Err(BatchRefusal::Malformed(_)) if batch.header().compression() != Compression::None => {
            assert!(read.is_err(), "the reader takes what the walk refuses");
        }
        Err(BatchRefusal::Malformed(_)) => assert!(read.is_err()),
        Err(_) => (),
    }
}

/// Records of Kafka's internal logs and responses of its brokers are either refused or decoded. A decoded record is the same after it is
/// written and read again.
pub(crate) fn record(data: &[u8]) {
    if let Ok(record) = MetadataRecord::decode(Bytes::copy_from_slice(data)) {
        let again = MetadataRecord::decode(record.encode()).expect("what was encoded decodes");
        // By their text: a quota may be NaN.
        assert_eq!(format!("{again:?}"), format!("{record:?}"));
    }
    if let Ok(record) = RemoteLogRecord::decode(Bytes::copy_from_slice(data))
        && let Ok(value) = record.encode_version(0)
    {
        assert_eq!(RemoteLogRecord::decode(value), Ok(record));
    }
    if let Some((key, value)) = data.split_at_checked(4)
        && let Ok(record) =
            ControlRecord::decode(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
    {
        let (key, value) = record.encode();
        assert_eq!(ControlRecord::decode(key, value), Ok(record));
    }
    if let Some((&size, rest)) = data.split_first()
        && let Some((key, value)) = rest.split_at_checked(usize::from(size))
        && let Some(version) = value.first_chunk()
    {
        let (key, version) = (Bytes::copy_from_slice(key), i16::from_be_bytes(*version));
        let value = Some(Bytes::copy_from_slice(value));
        if let Ok(record) = GroupRecord::decode(key.clone(), value.clone())
            && let Ok((key, value)) = record.encoded(version)
        {
            assert_eq!(GroupRecord::decode(key, value), Ok(record));
        }
        if let Ok(record) = TransactionRecord::decode(key, value)
            && let Ok((key, value)) = record.encoded(version)
        {
            assert_eq!(TransactionRecord::decode(key, value), Ok(record));
        }
    }
    if let Some((&version, body)) = data.split_first() {
        let _ = FetchResponse::decode(Bytes::copy_from_slice(body), i16::from(version % 20));
    }
}
