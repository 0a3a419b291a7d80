//! Many large requests at once stay within the budget for requests, and all of them get a response.

use std::{sync::mpsc, thread, time::Duration};

use kafka_protocol::messages::ProduceRequest;

use super::{TURN, elements::produce, process::Broker};
use crate::common::produce_request;

const MIB: u64 = 1 << 20;

/// From one response to the next. The last request waits for all others, which can take a debug build more than ten minutes.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);

#[test]
fn sixteen_requests_of_90_mb_are_served_under_a_cap_of_a_gibibyte() {
    let _turn = TURN.lock();
    let peak = flood(&Broker::capped_at(1024 * MIB), 16, &of_size(90_000_000));
    assert!(peak < 256 * MIB, "{peak} bytes");
}

#[test]
fn six_requests_with_490_000_partitions_are_served_under_a_cap_of_a_gibibyte() {
    let _turn = TURN.lock();
    let peak = flood(&Broker::capped_at(1024 * MIB), 6, &produce(490_000));
    assert!(peak < 512 * MIB, "{peak} bytes");
}

#[test]
fn hundreds_of_ordinary_requests_stay_within_the_budget() {
    let _turn = TURN.lock();
    let peak = flood(&Broker::with_budget(32 * MIB), 300, &of_size(1_000_000));
    // The code of a debug build takes about 70 MiB, and each connection has a small buffer that is not charged.
    assert!(peak < 160 * MIB, "{peak} bytes");
}

fn of_size(size: usize) -> ProduceRequest {
    produce_request("t", 0, vec![0; size].into())
}

/// Sends the request on `count` connections at once. Returns the broker's peak resident memory.
fn flood(broker: &Broker, count: usize, request: &ProduceRequest) -> u64 {
    let frame = broker.client().encode(9, request).freeze();
    let prefix = u32::try_from(frame.len()).expect("a size").to_be_bytes();
    let clients: Vec<_> = (0..count).map(|_| broker.client()).collect();
    let (sender, responses) = mpsc::channel();
    for mut client in clients {
        let (frame, sender) = (frame.clone(), sender.clone());
        client.set_timeout(Duration::MAX);
        // After a failure the broker is killed, which ends the thread.
        thread::spawn(move || {
            let sent = client.send_raw(&prefix).and(client.send_raw(&frame));
            _ = sender.send(sent.and_then(|()| client.receive_frame()).map(|_| client));
        });
    }
    // Idle connections count for the peak too.
    let mut served = Vec::new();
    while served.len() < count {
        let next = responses.recv_timeout(RESPONSE_TIMEOUT);
        served.push(next.expect("no deadlock").expect("a response"));
    }
    broker.peak_bytes()
}
