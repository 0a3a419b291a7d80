//! The changes that sordini's own calls would make. Their [table](crate::server::own_calls) names these functions.

use balancer::status::BalancerCall;
use client::{
    balancing::CallBalancer,
    credentials::{ExportCredentials, ImportCredential},
    mirrors::{
        BOOTSTRAP_SERVERS, CreateMirror, DeleteMirror, GROUPS_EXCLUDE, GROUPS_INCLUDE, SOURCE_KEYS,
        StartMirror, StopMirror,
    },
    undelete::UndeleteTopic,
};
use host::request::audit::pair;
use storage::properties::encode_uuid;

use super::{RequestedChange, cluster, mechanism, node, topic};

/// The name of a call's operation in the audit log, and its changes.
pub(in crate::server) type AuditedCall = (&'static str, Vec<RequestedChange>);

pub(in crate::server) fn undelete_topic(call: UndeleteTopic) -> AuditedCall {
    let decisions = call.decisions;
    let change = topic(&call.topic.into())
        .values(call.topic_id.map(|id| format!("topic.id={}", encode_uuid(id))))
        .values(decisions.is_partial.then(|| "partial=true".to_owned()))
        .values(decisions.commit.iter().map(|id| format!("commit producer {id}")))
        .values(decisions.abort.iter().map(|id| format!("abort producer {id}")));
    ("UndeleteTopic", vec![change])
}

/// Returns `None` for a call that changes nothing.
pub(in crate::server) fn call_balancer(call: CallBalancer) -> Option<AuditedCall> {
    Some(match call.call {
        BalancerCall::Describe | BalancerCall::Plan { .. } => return None,
        BalancerCall::Execute => ("StartBalancing", vec![cluster()]),
        BalancerCall::Cancel => ("CancelBalancing", vec![cluster()]),
        BalancerCall::Decommission { id, ignores_racks } => {
            let change = node("broker", id).values([format!("ignore.racks={ignores_racks}")]);
            ("DecommissionBroker", vec![change])
        }
        BalancerCall::Recommission { id } => ("RecommissionBroker", vec![node("broker", id)]),
        BalancerCall::SetFactor { topics, factor } => {
            let change =
                |name: String| topic(&name.into()).values([format!("replication.factor={factor}")]);
            ("SetReplicationFactor", topics.into_iter().map(change).collect())
        }
    })
}

pub(in crate::server) fn create_mirror(call: CreateMirror) -> AuditedCall {
    let settings = call.connection.iter().filter_map(|(key, value)| source_setting(key, value));
    ("CreateMirror", vec![mirror(call.mirror).values(settings)])
}

pub(in crate::server) fn start_mirror(call: StartMirror) -> AuditedCall {
    let change = mirror(call.mirror).values([pair("topics", &call.topics)]);
    let change = change.values(call.exclude.map(|it| pair("exclude", &it)));
    ("StartMirror", vec![change.values(call.takes_over.then(|| pair("take-over", "true")))])
}

pub(in crate::server) fn stop_mirror(call: StopMirror) -> AuditedCall {
    ("StopMirror", vec![mirror(call.mirror).values([pair("topics", &call.topics)])])
}

pub(in crate::server) fn delete_mirror(call: DeleteMirror) -> AuditedCall {
    ("DeleteMirror", vec![mirror(call.mirror)])
}

/// The export changes nothing, but it hands out secrets.
pub(in crate::server) fn export_credentials(call: ExportCredentials) -> AuditedCall {
    let user = |name: String| RequestedChange::new("user", &name.into());
    ("ExportCredentials", call.users.into_iter().map(user).collect())
}

pub(in crate::server) fn import_credential(call: ImportCredential) -> AuditedCall {
    let value = format!("set {}", mechanism(call.credential.mechanism));
    let change = RequestedChange::new("user", &call.credential.user.into()).values([value]);
    ("ImportCredential", vec![change])
}

fn mirror(name: String) -> RequestedChange {
    RequestedChange::new("mirror", &name.into())
}

/// Leaves an unknown key out, because it may be a line of a private key that a properties file has broken up.
fn source_setting(key: &str, value: &str) -> Option<String> {
    match key {
        BOOTSTRAP_SERVERS | GROUPS_INCLUDE | GROUPS_EXCLUDE | "security.protocol"
        | "sasl.mechanism" => Some(pair(key, value)),
        _ => SOURCE_KEYS.contains(&key).then(|| format!("{key}=[hidden]")),
    }
}
