//! Every API is sent a request that is refused, and the console shows each error.

use std::{collections::BTreeSet, net::SocketAddr};

use kafka_protocol::messages::{ApiVersionsRequest, ListTransactionsRequest};
use protocol::{
    api::{
        ApiKey,
        versions::{PASSED_ON, SERVED},
    },
    error::ErrorCode,
};
use regex::regex;

use super::{
    AUTHORIZER, CLIENT, Site,
    requests::{self, Row, Rows},
};
use crate::{
    common::{
        Client, TestBroker,
        http::{CONSOLE, Http},
    },
    console::until_shown,
};

fn start() -> (TestBroker, SocketAddr) {
    let no_telemetry = ("sordini.telemetry.enable", "false");
    let broker =
        TestBroker::start_with_controller(&[&AUTHORIZER[..], &[CONSOLE, no_telemetry]].concat());
    let running = broker.running.as_ref().expect("it runs");
    let controller = running.address("CONTROLLER").expect("it is bound");
    (broker, controller)
}

/// Sends the requests without any permission, and finds each error code of the responses on the client's page. Returns the APIs that
/// have refused a request.
fn refuse(console: &Http, address: SocketAddr, rows: Vec<Row>) -> BTreeSet<ApiKey> {
    let mut refused = BTreeSet::new();
    for Row { key, ask, .. } in rows {
        let response = ask(&mut Client::connect_from(CLIENT.into(), address)).expect("a response");
        for found in regex!(r"error_code: (-?\d+)").captures_iter(&response) {
            if let Some(code) = ErrorCode::try_from_code(found[1].parse().expect("a code")) {
                let page = format!("/client?id=test&principal=User:ANONYMOUS&errors.q={key:?}");
                until_shown(console, &page, &format!(" {key:?} {code:?} "));
                refused.insert(key);
            }
        }
    }
    refused
}

#[test]
fn the_console_shows_a_refusal_of_every_api() {
    let (broker, controller) = start();
    let topic_id = Site::new(broker.address, controller).prepare();
    // These APIs need no permission.
    let mut invalid = Rows(Vec::new());
    invalid.add("", 3, ApiVersionsRequest::default());
    let pattern =
        ListTransactionsRequest::default().with_transactional_id_pattern(Some("(".into()));
    invalid.add("", 2, pattern);
    let mut rows = requests::of_brokers(topic_id);
    rows.extend(requests::between_brokers(topic_id));
    rows.extend(invalid.0);

    let console = broker.console();
    let mut refused = refuse(&console, broker.address, rows);
    refused.extend(refuse(&console, controller, requests::of_controllers()));
    let served = SERVED.iter().map(|(key, _)| *key);
    let others = Vec::from_iter(served.filter(|key| !refused.contains(key)));
    // It fails only while a coordinator loads, whatever the request says.
    assert_eq!(others, [ApiKey::ListGroups]);
}

#[test]
fn the_console_shows_a_refusal_of_every_api_that_a_remote_controller_serves() {
    let (first, controller) = start();
    let topic_id = Site::new(first.address, controller).prepare();
    let second = first.join(&AUTHORIZER);
    let mut rows = requests::of_brokers(topic_id);
    rows.retain(|row| PASSED_ON.contains(&row.key));
    let refused = refuse(&first.console(), second.address, rows);
    assert_eq!(refused, BTreeSet::from_iter(PASSED_ON.iter().copied()));
}
