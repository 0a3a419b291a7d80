//! Each event as a sentence with links.

use cluster::NO_LEADER;

use crate::{
    pages::{
        access::{entry, resource},
        words::{self, count},
    },
    reports::events::{Client, Event, Kind, Partitions, Reason},
    ui::{Level, Sentence, fmt, link},
};

/// The most partitions that a sentence names.
const NAMED_MAX: usize = 3;

pub(in crate::pages) fn label(kind: &Kind) -> (Level, &'static str) {
    use Level::{Critical, Good, Info, Warning};
    match kind {
        Kind::RefusedBatch { reason, .. } => match reason {
            _ if reason.is_unavailable() => (Warning, "Topic unavailable"),
            Reason::TooLarge { .. } => (Warning, "Batch too large"),
            Reason::NotEnoughReplicas { .. } => (Warning, "Too few replicas"),
            Reason::SchemaViolation(_) => (Warning, "Schema violation"),
            Reason::Other { .. } => (Warning, "Batch refused"),
        },
        Kind::OversizedRequest { .. } => (Warning, "Request too large"),
        Kind::InvalidRequest { .. } => (Warning, "Invalid request"),
        Kind::Denial { .. } => (Warning, "Denied"),
        Kind::FailedAuthentication { .. } => (Warning, "Authentication failed"),
        Kind::Rebalance { .. } => (Info, "Rebalance"),
        Kind::LeaderChange { to: NO_LEADER, .. } => (Critical, "Leader lost"),
        Kind::LeaderChange { .. } => (Info, "Leader changed"),
        Kind::IsrChange { removed, .. } if removed.is_empty() => (Good, "ISR expanded"),
        Kind::IsrChange { .. } => (Warning, "ISR shrank"),
        Kind::Fencing { is_fenced: true, .. } => (Critical, "Fenced"),
        Kind::Fencing { .. } => (Good, "Unfenced"),
    }
}

pub(in crate::pages) fn sentence(kind: &Kind) -> Sentence {
    match kind {
        Kind::RefusedBatch { client, topic, partition, reason } => sentence! {
            (subject(client)) (if reason.is_unavailable() { " could not use " } else { " could not write to " })
            [if *partition < 0 => { "the topic " [Strong: (topic)] } else { (link::partition(topic, *partition)) }]
            ": " (refusal(topic, reason)) "."
        },
        Kind::OversizedRequest { client, size, max } => sentence! {
            (subject(client)) " could not write: its request has " (count(*size)) " bytes, and "
            [Code: "socket.request.max.bytes"] " is " (count(*max)) ". The broker closed the connection."
        },
        Kind::InvalidRequest { client, listener, reason } => sentence! {
            (subject(client)) " was disconnected from the listener " (listener) ": " (reason) "."
        },
        Kind::Denial { client, request, operation, resource_type, resource_name, rule } => {
            sentence! {
                (subject(client)) " was denied " (operation) " on " (resource(resource_type, resource_name)) " at " (request) ": "
                (match rule {
                    Some(rule) => sentence! { "the ACL " (entry(rule)) " denies it." },
                    None if operation == "IDEMPOTENT_WRITE" => sentence! { "no ACL allows it, or WRITE on any topic." },
                    None => sentence! { "no ACL allows it." },
                })
            }
        }
        Kind::FailedAuthentication { client, listener, mechanism, reason } => sentence! {
            (subject(client)) " failed to authenticate by " (mechanism) " at the listener " (listener) ": " (reason) "."
        },
        Kind::Rebalance { group, member, cause } => sentence! {
            "The group " (link::group(group)) " rebalanced: " (cause) [if !member.is_empty() => " (" (member) ")"] "."
        },
        Kind::LeaderChange { partitions, from, to } => sentence! {
            [if *to == NO_LEADER => {
                (listed(partitions)) " lost the leader, node " (link::node(*from)) "."
            } else {
                "Node " (link::node(*to)) " became the leader of " (listed(partitions))
                [if *from == NO_LEADER => { ", which had none." } else { ", after node " (link::node(*from)) "." }]
            }]
        },
        Kind::IsrChange { partitions, removed, added } => sentence! {
            "The ISR of " (listed(partitions))
            [if !removed.is_empty() => " lost " (nodes(removed))]
            [if !removed.is_empty() && !added.is_empty() => " and"]
            [if !added.is_empty() => " gained " (nodes(added))]
            "."
        },
        Kind::Fencing { node, is_fenced } => sentence! {
            "Node " (link::node(*node)) (if *is_fenced { " was fenced." } else { " was unfenced." })
        },
    }
}

/// Follows the sentence of an event that has happened more than once.
pub(in crate::pages) fn repeats(event: &Event) -> Sentence {
    sentence! { [if 1 < event.count => " " [Muted: (count(event.count)) " times since " (fmt::time(event.first_ms)) "."]] }
}

/// Reads `node 2` or `nodes 2, 3`.
pub(in crate::pages) fn nodes(ids: &[i32]) -> Sentence {
    sentence! { (if ids.len() == 1 { "node " } else { "nodes " }) (words::nodes(ids)) }
}

pub(in crate::pages) fn subject(client: &Client) -> Sentence {
    let Client { id, principal, host } = client;
    sentence! {
        [if id.is_empty() => { "A client" } else { "The client " (link::client(id, principal)) }]
        [if principal.is_empty() => { " at " (host) } else { " (" (principal) " at " (host) ")" }]
    }
}

fn refusal(topic: &str, reason: &Reason) -> Sentence {
    match reason {
        Reason::TooLarge { size, max } => sentence! {
            "its batch is too large. It has " (count(*size)) " bytes, and " [Code: "max.message.bytes"] " is " (count(*max))
        },
        Reason::NotEnoughReplicas { in_sync, required } => sentence! {
            (in_sync) (if *in_sync == 1 { " replica was" } else { " replicas were" }) " in sync, and "
            [Code: "min.insync.replicas"] " requires " (required) " for " [Code: "acks=all"]
        },
        Reason::SchemaViolation(fault) => sentence! {
            "its batch failed the " [Link(link::url("/topic/schema", &[("name", topic)])): "schema validation"]
            [if let Some(fault) = fault => " at " (fault)]
        },
        Reason::Other { code, message } => sentence! { (message) " (" (code) ")" },
    }
}

fn listed(partitions: &Partitions) -> Sentence {
    let named = partitions.named.iter().take(NAMED_MAX);
    words::first_of(named.map(|(topic, index)| link::partition(topic, *index)), partitions.count)
}
