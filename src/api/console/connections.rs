//! The query for this broker's connections.

use std::collections::HashMap;

use activity::connection::topic_key;
use console::reports::{
    QueryResult,
    connections::{ClientConnection, ConnectionReport, ConnectionsQuery, LISTED_MAX},
};
use network::clock;
use security::acl::access::RequestAccess;

use super::QueryCall;
use crate::broker::Broker;

pub(super) async fn handle(
    call: QueryCall<'_>,
    query: ConnectionsQuery,
) -> QueryResult<ConnectionReport> {
    call.describe_cluster()?;
    call.blocking(move |broker, access| report(broker, access, &query)).await
}

fn report(broker: &Broker, access: &RequestAccess, query: &ConnectionsQuery) -> ConnectionReport {
    let image = broker.image();
    let now = clock::now();
    let names = image.topics().map(|it| (topic_key(it.id), &*it.name));
    let names: HashMap<u64, &str> = names.collect();
    let topic_name = |key: u64| {
        let name = names.get(&key).filter(|name| access.sees_topic(name))?;
        Some((*name).to_owned())
    };
    let is_wanted = |it: &ClientConnection| {
        let client = query.client.as_ref();
        let topic = query.topic.as_ref();
        client.is_none_or(|(id, principal)| *id == it.client_id && *principal == it.principal)
            && topic.is_none_or(|name| it.topics.iter().any(|written| written.topic == *name))
    };
    let activities = broker.connections.activities();
    let connections =
        activities.iter().filter(|it| !it.is_node()).filter_map(|it| it.report(topic_name, now));
    let mut connections: Vec<ClientConnection> = connections.filter(is_wanted).collect();
    connections.sort_by(|a, b| {
        let bytes = |it: &ClientConnection| it.rates.bytes_in + it.rates.bytes_out;
        let by_throttling = b.throttling.is_some().cmp(&a.throttling.is_some());
        by_throttling.then(bytes(b).total_cmp(&bytes(a)))
    });
    let unlisted = connections.len().saturating_sub(LISTED_MAX);
    connections.truncate(LISTED_MAX);
    ConnectionReport { connections, unlisted }
}
