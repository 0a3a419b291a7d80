//! The quota of request time, which needs a real clock. The other quotas are in `tests/simulation/stories/quotas.rs`.

use kafka_protocol::messages::MetadataRequest;

use crate::common::{TestBroker, quotas::limit};

#[test]
fn a_client_that_takes_too_much_time_is_told_to_wait() {
    let broker = TestBroker::start();
    let mut client = broker.client();
    limit(&mut client, &[("user", "*")], "request_percentage", 0.001);
    let mut answers = (0..1000).map(|_| client.call(9, &MetadataRequest::default()));
    assert!(answers.any(|answer| 0 < answer.throttle_time_ms));
}
