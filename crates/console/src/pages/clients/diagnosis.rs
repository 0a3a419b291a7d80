//! Why a client is refused or slowed down, whether that still holds, and which change would end it (pure).

use std::{
    cell::OnceCell,
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use cluster::{ClusterImage, ResourceKind};
use protocol::error::ErrorCode;
use security::{
    acl::{
        Operation, ResourceType,
        access::RequestAccess,
        authorizer::{self, Authorizer},
    },
    principal::Principal,
    quotas::{key::QuotaKey, rules::QuotaRules},
};

use crate::{
    context::CLIENT_ID,
    pages::{
        access::{Remedy, limit},
        changes::command::ToolCommand,
        events::{
            self, BrokerEvent,
            sentence::{label, nodes, repeats, sentence},
        },
        words::counted,
    },
    reports::{
        connections::Throttling,
        events::{Event, EventClient, EventKind, RefusalReason},
    },
    ui::{Level, Sentence, fmt, link},
};

/// A problem that has not occurred for this long counts as past.
pub(super) const RECENT_MS: i64 = 300_000;

/// The label of a refusal that has not occurred lately.
pub(super) const EARLIER: &str = "Refused earlier";

/// A client is in trouble if it has looked up a missing topic this often, or has failed this often before its authentication.
const ATTEMPTS_MAX: u64 = 3;

/// The state of the cluster that a diagnosis compares events with.
pub(super) struct ClusterFacts<'a> {
    image: &'a ClusterImage,
    authorizer: Option<&'a Authorizer>,
    /// The permissions of the console's user.
    access: &'a RequestAccess,
    /// The quotas, which are indexed only if a client is throttled.
    quotas: OnceCell<QuotaRules>,
    now: i64,
}

pub(super) struct Diagnosis {
    pub(super) level: Level,
    pub(super) label: &'static str,
    pub(super) sentence: Sentence,
    pub(super) remedies: Vec<Remedy>,
    /// The refusal is recent, and is listed beside the troubles, but it [shows none](is_stray).
    pub(super) is_stray: bool,
}

/// The outlook for a refusal, judged by the cluster's state.
enum RefusalOutlook {
    /// The same request would pass now, for this reason.
    Resolved(&'static str),
    /// The request may still be refused. The sentence is empty unless the cluster's state explains more.
    Open(Sentence, Vec<Remedy>),
}

impl Diagnosis {
    pub(super) fn new(level: Level, label: &'static str, sentence: Sentence) -> Self {
        Self { level, label, sentence, remedies: Vec::new(), is_stray: false }
    }
}

impl<'a> ClusterFacts<'a> {
    pub(super) fn new(
        image: &'a ClusterImage,
        authorizer: Option<&'a Authorizer>,
        access: &'a RequestAccess,
        now: i64,
    ) -> Self {
        Self { image, authorizer, access, quotas: OnceCell::new(), now }
    }

    /// Returns the causes of one client's refusals, worst first and then newest first. `events` are newest first.
    pub(super) fn causes(&self, events: &[BrokerEvent]) -> Vec<Diagnosis> {
        let events = merged(events);
        let mut causes: Vec<Diagnosis> = events.iter().map(|it| self.refusal(it)).collect();
        causes.sort_by_key(|cause| Reverse(cause.level));
        causes
    }

    fn refusal(&self, event: &Event) -> Diagnosis {
        // Tools look for a topic before they create it. A client that needs the topic keeps looking it up.
        let is_lookup = matches!(&event.kind, EventKind::RefusedBatch { partition: ..0, reason, .. } if reason.is_unavailable())
            && event.count < ATTEMPTS_MAX;
        let is_recent = self.now - event.last_ms < RECENT_MS && !is_lookup;
        let is_stray = is_recent && is_stray(event);
        let (level, more, remedies) = match self.outlook(&event.kind) {
            RefusalOutlook::Resolved(why) => (Level::Good, sentence! { " " (why) }, Vec::new()),
            RefusalOutlook::Open(more, remedies) if is_recent && !is_stray => {
                (Level::Critical, more, remedies)
            }
            RefusalOutlook::Open(more, remedies) => (Level::Info, more, remedies),
        };
        Diagnosis {
            level,
            label: match level {
                Level::Info if !is_stray => EARLIER,
                _ => label(&event.kind).1,
            },
            sentence: sentence! {
                (sentence(&event.kind)) (more) " " [Muted: "Last at " (fmt::time(event.last_ms)) "."] (repeats(event))
                [if level == Level::Critical => (advice(&event.kind))]
            },
            remedies,
            is_stray,
        }
    }

    fn outlook(&self, kind: &EventKind) -> RefusalOutlook {
        let open = |remedies| RefusalOutlook::Open(Sentence::default(), remedies);
        match kind {
            EventKind::RefusedBatch { topic, partition, reason, .. } => {
                match (reason, reason.code()) {
                    (RefusalReason::TooLarge { size, .. }, _) => self.size_outlook(topic, *size),
                    (RefusalReason::NotEnoughReplicas { required, .. }, _) => {
                        self.isr_outlook(topic, *required)
                    }
                    (_, Some(ErrorCode::UnknownTopicOrPartition)) => {
                        self.missing_topic_outlook(topic, *partition)
                    }
                    (_, Some(ErrorCode::LeaderNotAvailable)) => self.leader_outlook(topic),
                    _ => open(Vec::new()),
                }
            }
            EventKind::Denial {
                client,
                request,
                operation,
                resource_type,
                resource_name,
                rule,
            } => {
                if self.allows(client, operation, resource_type, resource_name) == Some(true) {
                    return RefusalOutlook::Resolved("The ACLs allow it now.");
                }
                let allow = |operation: &str| {
                    Remedy::allow(&client.principal, operation, resource_type, resource_name)
                };
                open(match (rule, &**operation, &**resource_type, &**request) {
                    (Some(rule), ..) => vec![Remedy::remove(rule)],
                    // Producers and consumers both begin with Metadata, so WRITE and READ are both offered. Either implies DESCRIBE.
                    (_, "DESCRIBE", "TOPIC", "Metadata") => vec![allow("WRITE"), allow("READ")],
                    (_, "DESCRIBE", "GROUP", "FindCoordinator") => vec![allow("READ")],
                    (_, "DESCRIBE", "TRANSACTIONAL_ID", "FindCoordinator") => vec![allow("WRITE")],
                    // The request names no topic, so the form has a field for it.
                    (_, "IDEMPOTENT_WRITE", ..) => vec![Remedy {
                        label: "Allow WRITE on a topic".to_owned(),
                        ..Remedy::allow(&client.principal, "WRITE", "TOPIC", "")
                    }],
                    _ => vec![allow(operation)],
                })
            }
            _ => open(Vec::new()),
        }
    }

    fn missing_topic_outlook(&self, topic: &str, partition: i32) -> RefusalOutlook {
        let Some(known) = self.image.topic(topic) else {
            let remedy = Remedy {
                label: "Create the topic".to_owned(),
                action: "create-topic",
                params: vec![("topic", topic.to_owned())],
            };
            let more = sentence! { " There is still no such topic: compare the name with the " [Link("/topics"): "topics"] "." };
            return RefusalOutlook::Open(more, vec![remedy]);
        };
        if partition < 0 || known.partitions.contains_key(&partition) {
            RefusalOutlook::Resolved("It exists now.")
        } else {
            RefusalOutlook::Open(
                sentence! { " The topic has " (counted(known.partitions.len(), "partition", "partitions")) "." },
                Vec::new(),
            )
        }
    }

    fn leader_outlook(&self, topic: &str) -> RefusalOutlook {
        let partitions = self.image.topic(topic).into_iter().flat_map(|it| it.partitions.values());
        let offline = partitions.filter(|it| it.leader < 0);
        let replicas: BTreeSet<i32> = offline.flat_map(|it| it.replicas.iter().copied()).collect();
        match &Vec::from_iter(replicas)[..] {
            [] => RefusalOutlook::Resolved("The topic lacks no leader now."),
            replicas => RefusalOutlook::Open(
                sentence! { " The offline partitions have their replicas on " (nodes(replicas)) "." },
                Vec::new(),
            ),
        }
    }

    fn size_outlook(&self, topic: &str, size: usize) -> RefusalOutlook {
        const KEY: &str = "max.message.bytes";
        // The size is compared only with the topic's own limit, because the brokers' defaults may differ.
        let configs = self.image.config(ResourceKind::Topic, topic);
        let max = configs.and_then(|configs| configs.get(KEY)?.trim().parse::<usize>().ok());
        if max.is_some_and(|max| size <= max) {
            return RefusalOutlook::Resolved("The topic allows this size now.");
        }
        let proposed = size.checked_next_power_of_two().and_then(|it| i32::try_from(it).ok());
        let remedy = Remedy {
            label: format!("Raise {KEY}"),
            action: "set-config",
            params: vec![
                ("type", "topics".to_owned()),
                ("name", topic.to_owned()),
                ("key", KEY.to_owned()),
                ("value", proposed.unwrap_or(i32::MAX).to_string()),
            ],
        };
        RefusalOutlook::Open(Sentence::default(), vec![remedy])
    }

    fn isr_outlook(&self, topic: &str, required: usize) -> RefusalOutlook {
        let Some(topic) = self.image.topic(topic) else {
            return RefusalOutlook::Open(Sentence::default(), Vec::new());
        };
        let short = topic.partitions.values().filter(|it| it.isr.len() < required);
        if short.clone().next().is_none() {
            return RefusalOutlook::Resolved("Enough replicas are in sync now.");
        }
        let behind = short.flat_map(|it| it.replicas.iter().filter(|id| !it.isr.contains(id)));
        let behind = Vec::from_iter(behind.copied().collect::<BTreeSet<i32>>());
        let more =
            sentence! { [if !behind.is_empty() => " The ISR still lacks " (nodes(&behind)) "."] };
        RefusalOutlook::Open(more, Vec::new())
    }

    /// Returns whether the ACLs allow the operation now, or `None` without an authorizer or if a newer broker's texts cannot be parsed.
    fn allows(
        &self,
        client: &EventClient,
        operation: &str,
        kind: &str,
        name: &str,
    ) -> Option<bool> {
        let rules = self.authorizer?;
        let acls = &*self.image.acls;
        let operation = Operation::parse(operation)?;
        let kind = ResourceType::parse(kind)?;
        let principal = Principal::parse(&client.principal)?;
        let who = authorizer::ClientIdentity { principal: &principal, host: client.host };
        let writes_any = || {
            let own = acls.of_principal(principal.as_str());
            rules.allows_any(acls, own, who, Operation::WRITE, ResourceType::TOPIC)
        };
        let is_allowed = rules.decide(acls, who, operation, kind, name).allows();
        Some(is_allowed || operation == Operation::IDEMPOTENT_WRITE && writes_any())
    }

    /// Explains which quotas throttle a client. `last` is the client's latest delay.
    pub(super) fn throttling(
        &self,
        client_id: &str,
        principal: &str,
        last: &Throttling,
    ) -> Diagnosis {
        let user = principal.split_once(':').map_or("", |(_, name)| name);
        let own_key = match &*last.request {
            "Produce" => Some(QuotaKey::ProducerByteRate),
            "Fetch" | "ShareFetch" => Some(QuotaKey::ConsumerByteRate),
            "CreateTopics" | "CreatePartitions" | "DeleteTopics" => {
                Some(QuotaKey::ControllerMutationRate)
            }
            _ => None,
        };
        let quotas = self.quotas.get_or_init(|| QuotaRules::new(self.image.quotas().iter()));
        let keys = own_key.into_iter().chain([QuotaKey::RequestPercentage]);
        let rules = keys.filter_map(|key| Some((key, quotas.of(key, user, client_id)?)));
        let mut rules: Vec<_> = rules.collect();
        let has_quota = !rules.is_empty();
        if !self.access.has_cluster(Operation::DESCRIBE_CONFIGS) {
            rules.clear();
        }
        let sentence = sentence! {
            "The client " (link::client(client_id, principal)) " (" (principal) ") "
            [if has_quota => { "is throttled by " [Link("/access/quotas"): "a quota"] } else { "was throttled by a quota that is gone now" }]
            [for (at, (key, rule)) in rules.iter().enumerate() =>
                (if at == 0 { ": " } else { ", or " })
                [Code: (key.name())] " is " (limit(*key, rule.limit)) " for each broker"
            ]
            ". "
            [if 0 < last.total_ms => "One connection has waited " (fmt::duration(last.total_ms)) " in all. "]
            [Muted: "Last at " (fmt::time(last.last_ms)) ", after " (last.request) "."]
            [if has_quota =>
                [Effect { "The client's requests are delayed, and may time out." }
                Action { "Raise the quota, or have the client send less. " [Command: "sordini configs --describe --entity-type users"] " lists the users' quotas." }]
            ]
        };
        let remedies = rules.iter().map(|(key, rule)| Remedy {
            label: format!("Change {}", key.name()),
            action: "set-quota",
            params: vec![
                ("user", rule.user.unwrap_or_default().to_owned()),
                ("client", rule.client_id.unwrap_or_default().to_owned()),
                ("key", key.name().to_owned()),
                ("value", rule.limit.to_string()),
            ],
        });
        Diagnosis {
            level: if has_quota { Level::Warning } else { Level::Good },
            label: "Throttled",
            sentence,
            remedies: remedies.collect(),
            is_stray: false,
        }
    }
}

/// Whether a refusal shows no trouble of an application: a person has mistyped a password, or a stranger has tried a port. An application
/// tries again.
fn is_stray(event: &Event) -> bool {
    match &event.kind {
        EventKind::FailedAuthentication { client, mechanism, .. }
            if mechanism == "HTTP" && client.id == CLIENT_ID =>
        {
            true
        }
        EventKind::FailedAuthentication { .. } | EventKind::InvalidRequest { .. } => {
            event.count < ATTEMPTS_MAX
        }
        _ => false,
    }
}

fn advice(kind: &EventKind) -> Sentence {
    let unwritten = "The producer gets an error, and its records are not written.";
    let (effect, action) = match kind {
        EventKind::RefusedBatch { topic, reason, .. } => {
            let tool = |name, words| ToolCommand::bare(name).words(words).option("topic", topic);
            match reason {
                _ if reason.is_unavailable() => (
                    "The client can neither read nor write there.",
                    sentence! {
                        "Correct the name, create the topic, or start its brokers. " [Command: (tool("topics", "--describe"))] " shows what there is."
                    },
                ),
                RefusalReason::NotEnoughReplicas { .. } => (
                    unwritten,
                    sentence! {
                        "Start the brokers that the ISR lacks. " [Command: (tool("topics", "--describe"))] " shows them."
                    },
                ),
                RefusalReason::TooLarge { .. } => (
                    unwritten,
                    sentence! {
                        "Send smaller batches, or raise the limit with " [Command: (tool("configs", "--alter --add-config max.message.bytes=BYTES"))] "."
                    },
                ),
                RefusalReason::SchemaViolation(_) | RefusalReason::Other { .. } => (
                    unwritten,
                    sentence! {
                        "Correct the producer's records. " [Command: (tool("configs", "--describe"))] " shows the topic's rules."
                    },
                ),
            }
        }
        EventKind::OversizedRequest { .. } => {
            (unwritten, sentence! { "Lower the producer's " [Code: "max.request.size"] "." })
        }
        EventKind::Denial { client, .. } => (
            "The client gets an authorization error, which it does not recover from.",
            sentence! {
                "If the client should have this permission, change its ACLs. "
                [Command: (ToolCommand::bare("acls").words("--list").option("principal", &client.principal))] " lists them."
            },
        ),
        _ => (
            "The client cannot connect.",
            sentence! {
                "Compare its port, its " [Code: "security.protocol"] " and its credentials with the listener's. The "
                [Link("/events"): "events"] " and the node's log have each attempt."
            },
        ),
    };
    sentence! { [Effect { (effect) } Action { (action) }] }
}

/// Returns one event for each cause, newest first: a client meets the same cause at several brokers, and from several hosts.
fn merged(events: &[BrokerEvent]) -> Vec<Event> {
    let mut by_cause: BTreeMap<_, Event> = BTreeMap::new();
    for (_, event) in events {
        let detail = match &event.kind {
            EventKind::Denial { operation, resource_type, .. } => (&**operation, &**resource_type),
            EventKind::RefusedBatch { reason: RefusalReason::Other { code, .. }, .. } => {
                (&**code, "")
            }
            EventKind::FailedAuthentication { listener, reason, .. } => (&**listener, &**reason),
            _ => ("", ""),
        };
        let cause = (label(&event.kind).1, events::resource(&event.kind), detail);
        let add = |newest: &mut Event| {
            newest.count = newest.count.saturating_add(event.count);
            newest.first_ms = newest.first_ms.min(event.first_ms);
        };
        by_cause.entry(cause).and_modify(add).or_insert_with(|| event.clone());
    }
    let mut events: Vec<Event> = by_cause.into_values().collect();
    events.sort_by_key(|event| Reverse(event.last_ms));
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    fn denial(request: &str, operation: &str, last_ms: i64) -> BrokerEvent {
        let kind = EventKind::Denial {
            client: EventClient {
                id: "shop".to_owned(),
                principal: "User:alice".to_owned(),
                host: [10, 0, 0, 1].into(),
            },
            request: request.to_owned(),
            operation: operation.to_owned(),
            resource_type: "TOPIC".to_owned(),
            resource_name: "orders".to_owned(),
            rule: None,
        };
        (1, Event { first_ms: last_ms, last_ms, count: 2, kind })
    }

    fn causes(authorizer: &Authorizer, events: &[BrokerEvent]) -> Vec<Diagnosis> {
        let image = ClusterImage::empty("cluster");
        let access = RequestAccess::default();
        ClusterFacts::new(&image, Some(authorizer), &access, NOW).causes(events)
    }

    #[test]
    fn a_denial_at_several_brokers_is_one_cause_and_an_old_one_is_history() {
        let events = [
            denial("Metadata", "DESCRIBE", NOW),
            denial("Metadata", "DESCRIBE", NOW - 1),
            denial("Produce", "WRITE", NOW - RECENT_MS),
        ];
        let causes = causes(&Authorizer::default(), &events);
        let levels: Vec<Level> = causes.iter().map(|it| it.level).collect();
        assert_eq!(levels, [Level::Critical, Level::Info]);
        assert!(causes[0].sentence.to_text().contains("4 times since"));
        let remedies: Vec<&str> = causes[0].remedies.iter().map(|it| &*it.label).collect();
        assert_eq!(remedies, ["Allow WRITE", "Allow READ"]);
    }

    #[test]
    fn a_denial_that_no_longer_holds_needs_no_remedy() {
        let authorizer = Authorizer { allow_if_no_acl: true, ..Authorizer::default() };
        let causes = causes(&authorizer, &[denial("Produce", "WRITE", NOW)]);
        assert_eq!((causes[0].level, causes[0].remedies.len()), (Level::Good, 0));
    }
}
