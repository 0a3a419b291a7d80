//! The common part of the requests of KRaft, Apache Kafka's Raft protocol.
//!
//! Vote, BeginQuorumEpoch and EndQuorumEpoch come from voters that Apache Kafka runs. They change nothing here, and their
//! responses only tell of the leader. An Apache Kafka process exits if a response
//!
//! - has INVALID_REQUEST beside the process's current epoch;
//! - names another leader than the one that the process knows for that epoch;
//! - names the process itself as the leader of a later epoch;
//! - names a leader for which neither the response nor the process's own list of voters has an address.

use std::collections::BTreeMap;

use controller::error::{ChangeRefusal, RefusalCause};
use host::{
    controller::ActiveController,
    request::{Context, Error},
};
use kafka_protocol::{messages::TopicName, protocol::StrBytes};
use protocol::{error::ErrorCode, records::control::VoterEndpoint};
use uuid::Uuid;

/// The first version of Vote, BeginQuorumEpoch and EndQuorumEpoch with the leader's address (KIP-853).
const ENDPOINTS: i16 = 1;

/// The leader of the quorum, as a response may name it.
pub(crate) struct Leader {
    /// -1 if no leader is named.
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Host and port. Every leader that is named has them, if the response has a place for them.
    pub(crate) address: Option<(String, u16)>,
}

impl Leader {
    /// The leader for a response to Vote, BeginQuorumEpoch or EndQuorumEpoch. It has no address in a version without addresses.
    pub(crate) fn for_response(
        controller: &ActiveController,
        ctx: &Context,
        sender: i32,
        sender_epoch: i32,
    ) -> Self {
        let mut leader = Self::for_voter(controller, &ctx.listener, sender, sender_epoch);
        leader.address.take_if(|_| ctx.version < ENDPOINTS);
        leader
    }

    /// The leader for the voter `sender`, which is in `sender_epoch` and has connected to `listener`.
    pub(crate) fn for_voter(
        controller: &ActiveController,
        listener: &str,
        sender: i32,
        sender_epoch: i32,
    ) -> Self {
        let quorum = controller.decisions().quorum();
        // The sender ignores a response of an earlier epoch, and repeats its request without a pause.
        let epoch = quorum.epoch.max(sender_epoch);
        let id = Some(quorum.leader).filter(|id| *id != sender && quorum.epoch == epoch);
        let mut addresses = controller.controller_addresses(listener).into_iter();
        let found = addresses.find(|(known, host, _)| Some(*known) == id && !host.is_empty());
        Self {
            id: found.as_ref().map_or(-1, |(id, ..)| *id),
            epoch,
            address: found.map(|(_, host, port)| (host, port)),
        }
    }
}

/// A request need not name the cluster.
pub(crate) fn check_cluster_id(
    controller: &ActiveController,
    given: Option<&StrBytes>,
) -> Result<(), Error> {
    let image = controller.image();
    let own = &*image.cluster_id;
    match given.map(|it| &**it) {
        Some(given) if given != own => {
            let why = format!("The given id \"{given}\" doesn't match the cluster id \"{own}\"");
            Err(ChangeRefusal::new(RefusalCause::InconsistentClusterId, why).into())
        }
        _ => Ok(()),
    }
}

/// The first checks of a request that changes the voters, in Apache Kafka's order. `verb` begins the message of a refusal.
pub(crate) fn check_change(
    controller: &ActiveController,
    verb: &str,
    cluster_id: Option<&StrBytes>,
    (id, directory): (i32, Uuid),
) -> Result<(), Error> {
    check_cluster_id(controller, cluster_id)?;
    if !controller.decisions().is_active() {
        return Err(not_active());
    }
    if id < 0 || directory.is_nil() {
        return Err(invalid(format!("{verb} voter request didn't include a valid voter")));
    }
    Ok(())
}

/// A voter's endpoints, from the name, host and port of each of its listeners. One of them must be that of the quorum.
pub(crate) fn endpoints<'a>(
    controller: &ActiveController,
    listeners: impl Iterator<Item = (&'a StrBytes, &'a StrBytes, u16)>,
) -> Result<Vec<VoterEndpoint>, Error> {
    let Some(wanted) = controller.quorum_listener() else {
        return Err(invalid(
            "The active controller has no listener for other controllers. Set controller.listener.names, and restart it.",
        ));
    };
    // Names are in upper case, and the last listener of a name prevails, as in Apache Kafka.
    let by_name: BTreeMap<String, _> =
        listeners.map(|(name, host, port)| (name.to_uppercase(), (host, port))).collect();
    if by_name.get(wanted).is_none_or(|(host, _)| host.is_empty()) {
        return Err(invalid(format!(
            "The voter has no endpoint for the default listener {wanted}"
        )));
    }
    let endpoints = by_name.into_iter().map(|(name, (host, port))| VoterEndpoint {
        name,
        host: host.to_string(),
        port,
    });
    Ok(endpoints.collect())
}

/// The code and the message of a refused change of the voters. KRaft says NOT_LEADER_OR_FOLLOWER where other requests to a
/// controller get NOT_CONTROLLER.
pub(crate) fn refusal(err: &Error) -> (i16, Option<StrBytes>) {
    let code = match err.code() {
        ErrorCode::NotController => ErrorCode::NotLeaderOrFollower,
        code => code,
    };
    (code.code(), err.message_or_default().map(Into::into))
}

pub(crate) fn not_active() -> Error {
    controller::error::Error::NotController { leader: None }.into()
}

fn invalid(why: impl Into<String>) -> Error {
    ChangeRefusal::invalid_request(why).into()
}

pub(crate) fn topic_name() -> TopicName {
    TopicName(controller::metadata::log::TOPIC.into())
}

/// The partition of a Vote, BeginQuorumEpoch or EndQuorumEpoch request. An error if the request is for another cluster, or for
/// anything but the metadata log.
macro_rules! metadata_partition {
    ($controller:ident, $req:ident) => {
        $crate::api::common::kraft::check_cluster_id($controller, $req.cluster_id.as_ref())
            .and_then(|()| {
                let partitions = match &$req.topics[..] {
                    [topic] if topic.topic_name == $crate::api::common::kraft::topic_name() => {
                        &topic.partitions[..]
                    }
                    _ => &[],
                };
                match partitions {
                    [only] if only.partition_index == 0 => Ok(only),
                    _ => Err(::host::request::Error::InvalidRequest(
                        "the request is not for the metadata log",
                    )),
                }
            })
    };
}

/// The response to Vote, BeginQuorumEpoch or EndQuorumEpoch that names a [`Leader`]. The three have the same fields, in types of their
/// own, which are in the module `$parts`.
macro_rules! leader_response {
    ($response:ident, $parts:ident, $leader:ident) => {{
        use kafka_protocol::messages::{BrokerId, $parts};
        let partition = $parts::PartitionData::default()
            .with_leader_id(BrokerId($leader.id))
            .with_leader_epoch($leader.epoch);
        let topic = $parts::TopicData::default()
            .with_topic_name($crate::api::common::kraft::topic_name())
            .with_partitions(vec![partition]);
        let endpoint = $leader.address.map(|(host, port)| {
            $parts::NodeEndpoint::default()
                .with_node_id(BrokerId($leader.id))
                .with_host(host.into())
                .with_port(port)
        });
        $response::default()
            .with_topics(vec![topic])
            .with_node_endpoints(endpoint.into_iter().collect())
    }};
}

pub(crate) use leader_response;
pub(crate) use metadata_partition;
