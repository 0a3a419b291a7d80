//! Each event as a sentence with links.

use cluster::NO_LEADER;

use crate::{
    pages::{
        access::{entry, resource},
        words::{self, count},
    },
    reports::events::{Event, EventClient, EventKind, EventPartitions, RefusalReason},
    ui::{Level, Sentence, fmt, link},
};

/// The most partitions that a sentence names.
const NAMED_MAX: usize = 3;

pub(in crate::pages) fn label(kind: &EventKind) -> (Level, &'static str) {
    use Level::{Critical, Good, Info, Warning};
    match kind {
        EventKind::RefusedBatch { reason, .. } => match reason {
            _ if reason.is_unavailable() => (Warning, "Topic unavailable"),
            RefusalReason::TooLarge { .. } => (Warning, "Batch too large"),
            RefusalReason::NotEnoughReplicas { .. } => (Warning, "Too few replicas"),
            RefusalReason::SchemaViolation(_) => (Warning, "Schema violation"),
            RefusalReason::Other { .. } => (Warning, "Batch refused"),
        },
        EventKind::OversizedRequest { .. } => (Warning, "Request too large"),
        EventKind::InvalidRequest { .. } => (Warning, "Invalid request"),
        EventKind::Denial { .. } => (Warning, "Denied"),
        EventKind::FailedAuthentication { .. } => (Warning, "Authentication failed"),
        EventKind::Rebalance { .. } => (Info, "Rebalance"),
        EventKind::LeaderChange { to: NO_LEADER, .. } => (Critical, "Leader lost"),
        EventKind::LeaderChange { .. } => (Info, "Leader changed"),
        EventKind::IsrChange { removed, .. } if removed.is_empty() => (Good, "ISR expanded"),
        EventKind::IsrChange { .. } => (Warning, "ISR shrank"),
        EventKind::Fencing { is_fenced: true, .. } => (Critical, "Fenced"),
        EventKind::Fencing { .. } => (Good, "Unfenced"),
    }
}

pub(in crate::pages) fn sentence(kind: &EventKind) -> Sentence {
    match kind {
        EventKind::RefusedBatch { client, topic, partition, reason } => sentence! {
            (subject(client)) (if reason.is_unavailable() { " could not use " } else { " could not write to " })
            [if *partition < 0 => { "the topic " [Strong: (topic)] } else { (link::partition(topic, *partition)) }]
            ": " (refusal(topic, reason)) "."
        },
        EventKind::OversizedRequest { client, size, max } => sentence! {
            (subject(client)) " could not write: its request has " (count(*size)) " bytes, and "
            [Code: "socket.request.max.bytes"] " is " (count(*max)) ". The broker closed the connection."
        },
        EventKind::InvalidRequest { client, listener, reason } => sentence! {
            (subject(client)) " was disconnected from the listener " (listener) ": " (reason) "."
        },
        EventKind::Denial { client, request, operation, resource_type, resource_name, rule } => {
            sentence! {
                (subject(client)) " was denied " (operation) " on " (resource(resource_type, resource_name)) " at " (request) ": "
                (match rule {
                    Some(rule) => sentence! { "the ACL " (entry(rule)) " denies it." },
                    None if operation == "IDEMPOTENT_WRITE" => sentence! { "no ACL allows it, or WRITE on any topic." },
                    None => sentence! { "no ACL allows it." },
                })
            }
        }
        EventKind::FailedAuthentication { client, listener, mechanism, reason } => sentence! {
            (subject(client)) " failed to authenticate by " (mechanism) " at the listener " (listener) ": " (reason) "."
        },
        EventKind::Rebalance { group, member, cause } => sentence! {
            "The group " (link::group(group)) " rebalanced: " (cause) [if !member.is_empty() => " (" (member) ")"] "."
        },
        EventKind::LeaderChange { partitions, from, to } => sentence! {
            [if *to == NO_LEADER => {
                (listed(partitions)) " lost the leader, node " (link::node(*from)) "."
            } else {
                "Node " (link::node(*to)) " became the leader of " (listed(partitions))
                [if *from == NO_LEADER => { ", which had none." } else { ", after node " (link::node(*from)) "." }]
            }]
        },
        EventKind::IsrChange { partitions, removed, added } => sentence! {
            "The ISR of " (listed(partitions))
            [if !removed.is_empty() => " lost " (nodes(removed))]
            [if !removed.is_empty() && !added.is_empty() => " and"]
            [if !added.is_empty() => " gained " (nodes(added))]
            "."
        },
        EventKind::Fencing { node, is_fenced } => sentence! {
            "Node " (link::node(*node)) (if *is_fenced { " was fenced." } else { " was unfenced." })
        },
    }
}

/// Says how often an event has happened, if it has happened more than once. This follows the event's sentence.
pub(in crate::pages) fn repeats(event: &Event) -> Sentence {
    sentence! { [if 1 < event.count => " " [Muted: (count(event.count)) " times since " (fmt::time(event.first_ms)) "."]] }
}

/// Names nodes with links, as in `node 2` or `nodes 2, 3`.
pub(in crate::pages) fn nodes(ids: &[i32]) -> Sentence {
    sentence! { (if ids.len() == 1 { "node " } else { "nodes " }) (words::nodes(ids)) }
}

pub(in crate::pages) fn subject(client: &EventClient) -> Sentence {
    let EventClient { id, principal, host } = client;
    sentence! {
        [if id.is_empty() => { "A client" } else { "The client " (link::client(id, principal)) }]
        [if principal.is_empty() => { " at " (host) } else { " (" (principal) " at " (host) ")" }]
    }
}

fn refusal(topic: &str, reason: &RefusalReason) -> Sentence {
    match reason {
        RefusalReason::TooLarge { size, max } => sentence! {
            "its batch is too large. It has " (count(*size)) " bytes, and " [Code: "max.message.bytes"] " is " (count(*max))
        },
        RefusalReason::NotEnoughReplicas { in_sync, required } => sentence! {
            (in_sync) (if *in_sync == 1 { " replica was" } else { " replicas were" }) " in sync, and "
            [Code: "min.insync.replicas"] " requires " (required) " for " [Code: "acks=all"]
        },
        RefusalReason::SchemaViolation(fault) => sentence! {
            "its batch failed the " [Link(link::url("/topic/schema", &[("name", topic)])): "schema validation"]
            [if let Some(fault) = fault => " at " (fault)]
        },
        RefusalReason::Other { code, message } => sentence! { (message) " (" (code) ")" },
    }
}

fn listed(partitions: &EventPartitions) -> Sentence {
    let named = partitions.named.iter().take(NAMED_MAX);
    words::first_of(named.map(|(topic, index)| link::partition(topic, *index)), partitions.count)
}
