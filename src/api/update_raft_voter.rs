//! UpdateRaftVoter (key 82), v0: a voter tells the leader its endpoints, and the levels of `kraft.version` that it supports (KIP-853).
//!
//! INVALID_REQUEST comes without the leader and its epoch. With them it would end the process of an Apache Kafka voter.

use std::cmp::Ordering;

use controller::active::NewVoter;
use host::{controller::ActiveController, request::Error};
use kafka_protocol::messages::{
    BrokerId, UpdateRaftVoterRequest, UpdateRaftVoterResponse,
    update_raft_voter_response::CurrentLeader,
};
use protocol::error::ErrorCode;
use replication::partition;

use super::common::kraft::{self, Leader};

pub(crate) async fn handle(
    controller: &ActiveController,
    req: UpdateRaftVoterRequest,
) -> UpdateRaftVoterResponse {
    let outcome = update(controller, &req).await;
    let code = outcome.map_or_else(|err| kraft::refusal(&err).0, |()| 0);
    let response = UpdateRaftVoterResponse::default().with_error_code(code);
    if code == ErrorCode::InvalidRequest.code() {
        return response;
    }
    let listener = controller.quorum_listener().unwrap_or_default();
    // This response has the epoch that is known here, also for a sender that is ahead.
    let leader = Leader::for_voter(controller, listener, req.voter_id, 0);
    let (host, port) = leader.address.unwrap_or_default();
    response.with_current_leader(
        CurrentLeader::default()
            .with_leader_id(BrokerId(leader.id))
            .with_leader_epoch(leader.epoch)
            .with_host(host.into())
            .with_port(port.into()),
    )
}

async fn update(controller: &ActiveController, req: &UpdateRaftVoterRequest) -> Result<(), Error> {
    kraft::check_cluster_id(controller, req.cluster_id.as_ref())?;
    match req.current_leader_epoch.cmp(&controller.decisions().quorum().epoch) {
        Ordering::Less => return Err(partition::Error::FencedLeaderEpoch.into()),
        Ordering::Greater => return Err(partition::Error::UnknownLeaderEpoch.into()),
        Ordering::Equal => (),
    }
    let id = req.voter_id;
    let directory = req.voter_directory_id;
    kraft::check_change(controller, "Update", None, (id, directory))?;
    let range = &req.k_raft_version_feature;
    let min = range.min_supported_version;
    let max = range.max_supported_version;
    if min < 0 || max < min {
        return Err(Error::InvalidRequest("the range of kraft.version is invalid"));
    }
    let listeners = req.listeners.iter().map(|it| (&it.name, &it.host, it.port));
    let voter = NewVoter {
        id,
        directory,
        endpoints: kraft::endpoints(controller, listeners)?,
        kraft_versions: (min, max),
    };
    Ok(controller.decisions().update_voter(voter).await??)
}

impl_response!(UpdateRaftVoterResponse, quota: exempt, errors: []);
