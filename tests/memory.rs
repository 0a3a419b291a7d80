//! The memory of a broker. Large requests are not kept when the broker has no more use for them.
//!
//! The broker runs in this process, so the tests take turns.

#[path = "memory/background.rs"]
mod background;
mod common;
#[path = "memory/elements.rs"]
mod elements;
#[path = "memory/floods.rs"]
mod floods;
#[path = "memory/process.rs"]
mod process;
#[path = "memory/turns.rs"]
mod turns;

use std::sync::Mutex;

use common::{
    Client, TestBroker, batch,
    nodes::store,
    peers::{heartbeat, register},
    produce_request, resident_bytes,
    wait::{WAIT_TIMEOUT, poll},
};
use kafka_protocol::messages::ProduceRequest;

/// The allocator gives so large a block back to the system at once.
const REQUEST_SIZE: usize = 16 << 20;
const REQUESTS: usize = 12;
/// Half of all requests.
const GROWTH_MAX: u64 = (REQUESTS * REQUEST_SIZE / 2) as u64;
const LARGE_BATCHES: (&str, &str) = ("message.max.bytes", "20000000");

static TURN: Mutex<()> = Mutex::new(());

fn large_request() -> ProduceRequest {
    produce_request("t", 0, batch(&[&"x".repeat(REQUEST_SIZE)]))
}

#[test]
fn silent_producers_keep_no_buffers() {
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[LARGE_BATCHES]);
    broker.client().create_topic("t", 1);
    let request = large_request();
    let before = resident_bytes();
    let mut producers: Vec<_> = (0..REQUESTS).map(|_| broker.client()).collect();
    for producer in &mut producers {
        let answer = producer.call(9, &request);
        assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
    }
    let released = poll(WAIT_TIMEOUT, || match resident_bytes().saturating_sub(before) {
        grown @ GROWTH_MAX.. => Err(grown),
        _ => Ok(()),
    });
    released.unwrap_or_else(|grown| panic!("they keep {grown} bytes"));
}

#[test]
fn a_handshake_that_is_never_finished_takes_little_memory() {
    const CLIENTS: usize = 400;
    const EACH_MAX: u64 = 64 << 10;
    let _turn = TURN.lock();
    let broker = TestBroker::start_with(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &store("server-all.pem")),
    ]);
    let address = broker.running.as_ref().and_then(|it| it.address("SSL"));
    let connect = |bytes: &[u8]| {
        let mut client = Client::connect(address.expect("it is bound"));
        client.send_raw(bytes).expect("it reads");
        client
    };
    // The broker closes such a connection when its turn has come, so it has read those before it.
    let catch_up =
        || connect(&[22, 3, 1, 0, 4, 0xff, 0, 0, 0]).receive_frame().expect_err("no frame");
    catch_up();
    let before = resident_bytes();
    // A record of 16 KiB begins, with a ClientHello of 64 KiB.
    let begun = [22, 3, 1, 0x40, 0, 1, 0, 0xff, 0xff];
    let _clients: Vec<_> = (0..CLIENTS).map(|_| connect(&begun)).collect();
    catch_up();
    let each = resident_bytes().saturating_sub(before) / CLIENTS as u64;
    assert!(each < EACH_MAX, "each takes {each} bytes");
}

#[test]
fn requests_that_wait_for_a_follower_do_not_keep_their_records() {
    let _turn = TURN.lock();
    let never = ("broker.session.timeout.ms", "3600000");
    let broker = TestBroker::start_with_controller(&[LARGE_BATCHES, never]);
    let mut follower = broker.controller_client();
    let epoch = register(&mut follower, &broker, 2, 1).broker_epoch;
    heartbeat(&mut follower, 2, epoch, 1000, |it| it);
    let mut producer = broker.client();
    producer.create_topic_replicated("t", &[1, 2], &[]);
    let request = large_request().with_acks(-1).with_timeout_ms(60_000);
    let before = resident_bytes();
    // A socket holds less than one of them, so the broker has read the others.
    for _ in 0..REQUESTS {
        producer.send(9, &request);
    }
    let grown = resident_bytes().saturating_sub(before);
    assert!(grown < GROWTH_MAX, "they keep {grown} bytes");
}
