//! Clients without transactions: idempotent producers, each with several batches on their way, and a consumer that reads
//! along and remembers what it was shown.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kafka_protocol::messages::InitProducerIdRequest;
use protocol::{
    batch::{Batch, BatchBuilder},
    error::ErrorCode,
};

use crate::{
    check::{Outcome, Place},
    clients::{FETCH_BYTES, fetch},
    common::{produce_request, requests::Random},
    link::{Halt, Link, Shared, Wanted, rest},
    replicas::{Shown, checksum},
};

/// What these producers write.
pub(crate) const TOPIC: &str = "plain";
pub(crate) const PARTITIONS: i32 = 2;

/// Brokers know so many batches of a producer again.
const ON_THEIR_WAY_MAX: usize = 5;

/// A batch, and its place in the journal.
type Sent = (usize, Bytes);

/// Writes to one partition with `acks=all` until the test ends. To the checker each batch is a transaction.
pub(crate) fn produce(shared: &Shared, number: i32, seed: u64) {
    let mut random = Random::new(seed);
    let mut link = Link::new(shared, seed);
    let place = (TOPIC.to_owned(), number % PARTITIONS);
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let Ok(given) = link.ask(&Wanted::Anybody, 4, &request, |answer| answer.error_code) else {
        return;
    };
    let (mut batch_number, mut next_sequence) = (0, 0);
    while !shared.is_stopped() {
        // A broker takes any first batch of a producer. It must be the first one.
        let count = match batch_number {
            0 => 1,
            _ => 1 + random.below(ON_THEIR_WAY_MAX),
        };
        let batches = (0..count).map(|_| {
            let name = format!("plain-{number}/{batch_number}");
            batch_number += 1;
            let mut batch = BatchBuilder::new().producer(
                given.producer_id.0,
                given.producer_epoch,
                next_sequence,
            );
            let at = shared.begin(&name);
            for record in 0..=random.below(3) {
                let value = format!("{name} {record} {}", "x".repeat(300));
                batch.push(now(), None, Some(value.as_bytes()), &[]);
                next_sequence += 1;
                shared.note(at, |noted| noted.records.push((place.clone(), value)));
            }
            shared.note(at, |noted| noted.outcome = Outcome::Unknown);
            (at, batch.build().expect("a batch").bytes().clone())
        });
        let batches: Vec<Sent> = batches.collect();
        let mut rest_of_them = &batches[..];
        while !rest_of_them.is_empty() && !shared.is_stopped() {
            let acknowledged = send(&mut link, &place, rest_of_them);
            for (at, _) in &rest_of_them[..acknowledged] {
                shared.note_committed(*at);
            }
            rest_of_them = &rest_of_them[acknowledged..];
        }
    }
}

/// Sends all at once; returns how many of the first ones were acknowledged. The others must be sent again.
fn send(link: &mut Link<'_>, place: &Place, batches: &[Sent]) -> usize {
    let leader = Wanted::Leader(place.clone());
    let Some(mut client) = link.connect(&leader) else {
        rest();
        return 0;
    };
    for (_, batch) in batches {
        let request = produce_request(&place.0, place.1, batch.clone());
        if client.try_send(9, &request).is_err() {
            // Answers to those before it may still come, and are not needed: the broker knows these batches again.
            link.avoid(&leader);
            return 0;
        }
    }
    for acknowledged in 0..batches.len() {
        let Ok(answer) = client.try_receive::<kafka_protocol::messages::ProduceRequest>(9) else {
            link.avoid(&leader);
            return acknowledged;
        };
        let code = answer.responses[0].partition_responses[0].error_code;
        match ErrorCode::try_from_code(code) {
            None | Some(ErrorCode::DuplicateSequenceNumber) => (),
            // What follows is refused too, because this one is missing.
            Some(code) if link.wait_out(&leader, code) => return acknowledged,
            Some(code) => panic!("{code:?} to who writes to {place:?}"),
        }
    }
    link.keep(&leader, client);
    batches.len()
}

fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(now.expect("a time after 1970").as_millis()).expect("a date")
}

/// Reads all these partitions, also what is in transactions that are open or aborted, until the test ends.
pub(crate) fn read_along(shared: &Shared, places: &[Place], seed: u64) -> Vec<Shown> {
    let mut link = Link::new(shared, seed);
    let mut positions = vec![0; places.len()];
    let mut all_shown = Vec::new();
    loop {
        let mut is_new = false;
        for (place, position) in places.iter().zip(&mut positions) {
            let partition = match fetch(&mut link, place, *position, 0, FETCH_BYTES) {
                Ok(partition) => partition,
                Err(Halt::Stopped) => return all_shown,
                Err(halt) => panic!("{halt:?} to who reads"),
            };
            let records = partition.records.unwrap_or_default();
            for batch in Batch::whole(records).expect("batches") {
                let header = batch.header();
                if header.next_offset() <= *position {
                    continue;
                }
                all_shown.push(Shown {
                    place: place.clone(),
                    offset: header.base_offset,
                    checksum: checksum(batch.bytes()),
                });
                *position = header.next_offset();
                is_new = true;
            }
        }
        if !is_new {
            rest();
        }
    }
}
