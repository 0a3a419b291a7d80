use std::{cell::Cell, sync::Arc};

use proptest::{collection::vec, prelude::any, prop_assert_eq, proptest};
use protocol::batch::BatchBuilder;
use registry::schema::{ParsedSchema, SchemaType};

use super::*;
use crate::reports::records::ScanReport;

fn query(filter: &str, order: ScanOrder, hits_max: usize) -> ScanQuery {
    ScanQuery {
        topic: String::new(),
        filter: filter.to_owned(),
        since_ms: None,
        spans: Vec::new(),
        order,
        detail: HitDetail::Preview,
        hits_max,
        surplus: SurplusHits::Keep,
    }
}

fn scan(
    query: &ScanQuery,
    span: OffsetSpan,
    bytes: Vec<u8>,
    is_late: &dyn Fn() -> bool,
) -> ScanResult {
    let long = |_, _| Ok(Arc::new(ParsedSchema::parse(SchemaType::Avro, "\"long\"", &[]).unwrap()));
    let scanner = RecordScanner {
        query,
        filter: &RecordFilter::parse(&query.filter).unwrap(),
        schemas: &ScanSchemas::new(&long),
        is_late,
    };
    scanner.scan(span, bytes.into(), span.end)
}

fn batch(base_offset: i64, codec: Compression, values: &[&[u8]]) -> Batch {
    let mut builder = BatchBuilder::new().base_offset(base_offset).compression(codec, None);
    for (at, value) in (0..).zip(values) {
        // Timestamps go up and down.
        builder.push((base_offset + at) * 7 % 5, None, Some(value), &[]);
    }
    builder.build().unwrap()
}

#[test]
fn a_number_is_found_in_avro_although_the_batch_lacks_its_digits() {
    let batch = batch(0, Compression::None, &[b"x", b"\0\0\0\0\x01\xce\x49"]);
    let query = query("4711", ScanOrder::OldestFirst, 10);
    let found = scan(&query, OffsetSpan::new(0, 0, 2), batch.bytes().to_vec(), &|| false);
    assert_eq!(found.hits[0].value.as_ref().unwrap().text, "4711");
}

#[test]
fn a_compression_bomb_and_a_damaged_batch_are_reported_and_passed() {
    let bomb = batch(0, Compression::Zstd, &[&vec![b'x'; DECOMPRESSED_MAX]]);
    let mut bytes = bomb.bytes().to_vec();
    bytes.extend(batch(1, Compression::None, &[b"x"]).bytes());
    *bytes.last_mut().unwrap() ^= 1;
    bytes.extend(batch(2, Compression::None, &[b"x"]).bytes());
    let query = query("x", ScanOrder::OldestFirst, 10);
    let found = scan(&query, OffsetSpan::new(0, 0, 3), bytes, &|| false);
    assert_eq!((found.counts.unreadable, found.hits[0].offset), (2, 2));
    assert!(found.damage.unwrap().starts_with("offset 1 of partition 0"));
}

proptest! {
    /// The log has holes, reads are short, and steps end early.
    #[test]
    fn the_steps_find_each_hit_once_and_in_order(
        sizes in vec((0..100_i64, 1..300_usize), 1..6),
        (start, length) in (0..300_i64, 1..2000_i64),
        (is_backward, batches_per_read, hits_max, calls_per_step) in (any::<bool>(), 1..4_usize, 1..9_usize, 20..500_u32),
    ) {
        let mut log = Vec::new();
        let mut end = 0;
        let mut expected = Vec::new();
        for (hole, count) in sizes {
            let offsets = (end + hole..).take(count);
            let values = offsets.clone().map(|it| if it % 37 == 0 { &b"hit"[..] } else { b"no" });
            log.push(batch(end + hole, Compression::None, &values.collect::<Vec<_>>()));
            expected.extend(offsets.filter(|it| it % 37 == 0 && (start..start + length).contains(it)));
            end += hole + count as i64;
        }
        let order = if is_backward { ScanOrder::NewestFirst } else { ScanOrder::OldestFirst };
        let query = query("hit", order, hits_max + 1);
        let calls = Cell::new(0_u32);
        let mut span = OffsetSpan::new(0, start, end.min(start + length));
        let mut offsets = Vec::new();
        while !span.is_empty() {
            let from = next_read(&span, order);
            let read = log.iter().filter(|it| from <= it.header().last_offset()).take(batches_per_read);
            let bytes = read.flat_map(|it| it.bytes().to_vec()).collect();
            let found = scan(&query, span, bytes, &|| calls.replace(calls.get() + 1).is_multiple_of(calls_per_step));
            let mut scanned = ScanReport { hits: found.hits, spans: vec![found.span], ..ScanReport::default() };
            scanned.trim(order, hits_max, SurplusHits::Keep);
            offsets.extend(scanned.hits.iter().map(|it| it.offset));
            span = scanned.spans[0];
        }
        if is_backward {
            expected.reverse();
        }
        prop_assert_eq!(offsets, expected);
    }
}
