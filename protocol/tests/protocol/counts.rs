//! A count that a message only claims reserves little memory. With the system's allocator a large reservation would abort the
//! process.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
};

use bytes::{Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        ConsumerProtocolAssignment, FetchResponse, MetadataResponse, ProduceRequest, RequestHeader,
        consumer_protocol_assignment::TopicPartition,
        fetch_response::{FetchableTopicResponse, NodeEndpoint, PartitionData},
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::{Encodable, HeaderVersion, Message},
};
use sordini_protocol::{codec, request};

/// The largest counts as an INT32 and as a varint, and varints that are too long or have too many bits.
const CLAIMS: [&[u8]; 5] = [
    b"\x7f\xff\xff\xff",
    b"\xff\xff\xff\xff\x0f",
    b"\x80\x80\x80\x80\x01",
    b"\xff\xff\xff\xff\x7f",
    b"\xff\xff\xff\xff\xff",
];

const RESERVATION_MAX: usize = 32 << 20;

#[test]
fn no_count_in_a_response_reserves_much() {
    for version in FetchResponse::VERSIONS.min..=FetchResponse::VERSIONS.max {
        check(&encoded(&fetch_response(version), version), |bytes| {
            codec::decode::<FetchResponse>(bytes, version).is_ok()
        });
    }
}

#[test]
fn no_count_in_an_assignment_reserves_much() {
    let topic = TopicPartition::default().with_partitions(vec![1, 2]);
    let assignment = ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
    check(&encoded(&assignment, 3), |bytes| {
        codec::decode::<ConsumerProtocolAssignment>(bytes, 3).is_ok()
    });
}

#[test]
fn no_count_in_a_request_reserves_much() {
    let topic =
        TopicProduceData::default().with_partition_data(vec![PartitionProduceData::default()]);
    let produce = ProduceRequest::default().with_topic_data(vec![topic]);
    for version in [3, 9] {
        let header = RequestHeader::default().with_request_api_version(version);
        let header = encoded(&header, ProduceRequest::header_version(version));
        let frame = [header, encoded(&produce, version)].concat();
        check(&frame, |bytes| request::parse(bytes).is_ok());
    }
}

#[test]
fn large_values_sizes_and_true_counts_are_decoded_unchanged() {
    for version in [11, 16] {
        let mut response = fetch_response(version).with_session_id(i32::MAX);
        let partitions = &mut response.responses[0].partitions;
        partitions.resize(70_000, PartitionData::default());
        partitions[69_999].records = Some(vec![0xff; 1 << 20].into());
        let decoded = codec::decode::<FetchResponse>(encoded(&response, version), version);
        assert!(decoded.is_ok_and(|it| it == response), "v{version}");
    }
}

#[test]
fn a_tag_above_the_size_of_its_message_is_kept() {
    let response = MetadataResponse::default().with_unknown_tagged_field(10_000, "a".into());
    assert_eq!(codec::decode(encoded(&response, 12), 12), Ok(response));
}

/// Writes each claim over each position of a valid message. `decode` returns whether it accepts the bytes.
#[track_caller]
fn check(message: &[u8], decode: impl Fn(Bytes) -> bool) {
    assert!(decode(Bytes::copy_from_slice(message)));
    for at in 0..message.len() {
        for claim in CLAIMS {
            let rest = message.get(at + claim.len()..).unwrap_or_default();
            LARGEST.set(0);
            decode([&message[..at], claim, rest].concat().into());
            let largest = LARGEST.get();
            assert!(largest <= RESERVATION_MAX, "{claim:x?} at {at} reserves {largest} bytes");
        }
    }
}

/// Has nested arrays, and from version 16 on an array in a tagged field.
fn fetch_response(version: i16) -> FetchResponse {
    let topic = FetchableTopicResponse::default().with_partitions(vec![PartitionData::default()]);
    let endpoints = (16 <= version).then(NodeEndpoint::default);
    FetchResponse::default()
        .with_responses(vec![topic])
        .with_node_endpoints(endpoints.into_iter().collect())
}

fn encoded(message: &impl Encodable, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes, version).expect("it encodes");
    bytes.freeze()
}

thread_local! {
    /// The largest allocation of this thread, in bytes.
    static LARGEST: Cell<usize> = const { Cell::new(0) };
}

/// Whether a large allocation fails depends on the machine, so the tests look at its size.
struct Measuring;

#[global_allocator]
static ALLOCATOR: Measuring = Measuring;

// SAFETY: every call goes to the system's allocator unchanged.
unsafe impl GlobalAlloc for Measuring {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LARGEST.set(LARGEST.get().max(layout.size()));
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}
