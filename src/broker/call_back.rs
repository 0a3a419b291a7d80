//! The call back, by which a node learns whether another one reaches it.
//!
//! A node cannot find that out alone. After a move to another address, name servers give the old one for a while, and a pod resolves its
//! own name without them.
//!
//! The call is a tagged field of DescribeCluster, with JSON in it. Both kinds of listener serve that request, and Apache Kafka and earlier
//! releases ignore the field. The called node connects only to an address that the cluster's metadata or its own configuration has.

use std::time::Duration;

use bytes::Bytes;
use host::{
    request::{Context, ListenerRole},
    router::{Route, check},
};
use kafka_protocol::messages::DescribeClusterRequest;
use protocol::{extensions::tag, program::Part};
use serde::{Deserialize, Serialize};

use super::Broker;

/// The endpoint types of DescribeCluster.
pub(crate) const BROKERS: i8 = 1;
pub(crate) const CONTROLLERS: i8 = 2;

/// The timeout of a call back. A call that requests one waits twice as long.
const TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Serialize, Deserialize)]
struct Request {
    /// The node to call back, at its listener of the same kind.
    caller: Option<i32>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Response {
    /// An address that is out of date may lead to another node.
    node_id: i32,
    /// The offset of the last metadata record that the node has.
    pub(super) offset: i64,
    pub(super) has_vote: bool,
    /// The node probes each of its neighbours. The sandbox waits for that.
    is_witness: bool,
    /// The reason why the call back has failed, if it has.
    pub(super) error: Option<String>,
}

impl Broker {
    /// Calls node `id` at its listener for `role`, and has it call back if `caller` is set. The result is `None` if that node responds, but
    /// does not know the field.
    pub(super) async fn call_node(
        &self,
        id: i32,
        role: ListenerRole,
        caller: Option<i32>,
    ) -> Result<Option<Response>, String> {
        let address = (self.link().own()).and_then(|own| own.decisions().voter_address(id));
        let (route, endpoint_type) = match (role, &address) {
            (ListenerRole::Broker, _) => (Route::Broker(id), BROKERS),
            (ListenerRole::Controller, Some(address)) => (Route::Voter(address), CONTROLLERS),
            (ListenerRole::Controller, None) => return Err("it is not a voter".to_owned()),
        };
        let request = DescribeClusterRequest::default()
            .with_endpoint_type(endpoint_type)
            .with_unknown_tagged_field(tag::CALL_BACK, encode(&Request { caller }));
        let timeout = TIMEOUT * (1 + u32::from(caller.is_some()));
        let response = tokio::time::timeout(timeout, self.router().call(route, &request)).await;
        let response = response.or(Err("it does not respond"))?;
        let response = response.map_err(|err| err.to_string())?;
        check(response.error_code).map_err(|code| code.to_string())?;
        let Some(field) = response.unknown_tagged_fields.get(&tag::CALL_BACK) else {
            return Ok(None);
        };
        let own: Response = serde_json::from_slice(field).map_err(|err| err.to_string())?;
        if own.node_id == id && *response.cluster_id == *self.image().cluster_id {
            Ok(Some(own))
        } else {
            Err("its address leads to another node".to_owned())
        }
    }

    /// Serves the field of a request, and returns that of the response.
    pub(crate) async fn call_back(&self, ctx: &Context, field: &[u8]) -> Bytes {
        let called = async {
            let request: Request = serde_json::from_slice(field).map_err(|err| err.to_string())?;
            let Some(caller) = request.caller else {
                return Ok(());
            };
            let admitted = self.admit_node(ctx);
            admitted.or(Err("the caller has no CLUSTER_ACTION"))?;
            self.call_node(caller, ctx.role, None).await.map(drop)
        };
        encode(&Response {
            error: called.await.err(),
            node_id: self.node_id(),
            offset: self.image().offset,
            is_witness: self.probes_all_neighbours(),
            has_vote: (self.link().own()).is_some_and(|it| it.decisions().part() == Part::Voter),
        })
    }
}

fn encode(field: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(field);
    json.expect("numbers and texts have a form in JSON").into()
}
