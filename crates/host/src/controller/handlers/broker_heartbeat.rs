//! BrokerHeartbeat (key 63), v0-v2: a broker is alive, and wants to serve, to be fenced or to stop.
//!
//! Version 1 adds the directories that have failed (KIP-858), and version 2 those that take no new partitions (KIP-1066).
//!
//! In every version tagged fields of sordini's own carry the reports of a witness, the ends of logs without a leader, the states of
//! directories, the lease, the request for a report of the load, and the request of a broker that stops to stay listed.

use bytes::Bytes;
use controller::decisions::{
    disks, recovery::BrokerReport, sessions::BrokerHeartbeat, witnesses::WitnessReport,
};
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use protocol::extensions::tag;
use replication::lease::LeaseGrant;
use uuid::Uuid;

use crate::{
    controller::{ActiveController, BrokerStatus},
    request::Error,
};

pub async fn handle(
    controller: &ActiveController,
    req: BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    let mut response = BrokerHeartbeatResponse::default();
    if let Some(field) = req.unknown_tagged_fields.get(&tag::WITNESS_REPORTS)
        && controller.take_reports(req.broker_id.0, req.broker_epoch, &WitnessReport::decode(field))
    {
        response = response.with_unknown_tagged_field(tag::WITNESS_REPORTS, Bytes::new());
    }
    let status = apply_heartbeat(controller, &req, &mut response).await;
    if req.unknown_tagged_fields.contains_key(&tag::LEASE) {
        response = response.with_unknown_tagged_field(tag::LEASE, grant(controller).encode());
    }
    if controller.loads.wants(req.broker_id.0, req.broker_epoch) {
        response = response.with_unknown_tagged_field(tag::LOAD_REPORT, Bytes::new());
    }
    match status {
        Ok(status) => response
            .with_is_caught_up(status.is_caught_up)
            .with_is_fenced(status.is_fenced)
            .with_should_shut_down(status.should_shut_down),
        Err(err) => response.with_error_code(err.code().code()),
    }
}

async fn apply_heartbeat(
    controller: &ActiveController,
    req: &BrokerHeartbeatRequest,
    response: &mut BrokerHeartbeatResponse,
) -> Result<BrokerStatus, Error> {
    let id = req.broker_id.0;
    let epoch = req.broker_epoch;
    let decisions = controller.decisions();
    let image = controller.image();
    // Each heartbeat repeats the offline and the cordoned directories, but only a change is decided.
    if let Some(known) = image.brokers.get(&id) {
        let is_online = |one: &&Uuid| !req.offline_log_dirs.contains(one);
        let online: Vec<Uuid> = known.log_dirs.iter().filter(is_online).copied().collect();
        if online != known.log_dirs {
            decisions.fail_directories(id, epoch, online).await??;
        }
        if let Some(cordoned) = &req.cordoned_log_dirs
            && *cordoned != known.cordoned()
        {
            decisions.cordon_directories(id, epoch, cordoned.clone()).await??;
        }
    }
    let heartbeat = BrokerHeartbeat {
        broker_id: id,
        offset: req.current_metadata_offset,
        wants_fence: req.want_fence,
        wants_shutdown: req.want_shut_down,
    };
    let redirects = req.unknown_tagged_fields.contains_key(&tag::REDIRECTS_CLIENTS);
    let status = controller.heartbeat(heartbeat, epoch, redirects).await?;
    let field = |tag| req.unknown_tagged_fields.get(&tag).map_or(&[][..], |it| it);
    let report = disks::DiskHealthReport::decode(field(tag::DISK_REPORT))
        .with_encoded_damaged(field(tag::DAMAGED_LOGS));
    controller.take_disk_report(id, epoch, report).await?;
    if let Some(report) = BrokerReport::decode(&req.unknown_tagged_fields) {
        let deletions = decisions.report_logs(id, epoch, report).await?;
        if !deletions.logs.is_empty() {
            response.unknown_tagged_fields.extend(deletions.encode());
        }
    }
    Ok(status)
}

fn grant(controller: &ActiveController) -> LeaseGrant {
    let age = controller.decisions().since_confirmed();
    let age_ms = age.and_then(|it| i64::try_from(it.as_millis()).ok());
    LeaseGrant { offset: controller.image().offset, age_ms: age_ms.unwrap_or(i64::MAX) }
}
