//! The errors in responses to clients: which of them are trouble, and their sentences.

use std::{cmp::Reverse, collections::BTreeMap, net::IpAddr};

use maud::{Html, html};
use protocol::{
    api::ApiKey,
    error::{self, ErrorCode},
};

use super::diagnosis::{Diagnosis, EARLIER, RECENT_MS};
use crate::{
    context::PageCx,
    pages::{
        events::{self, sentence::subject},
        words::count,
    },
    reports::{
        connections::Throttling,
        events::EventKind,
        refusals::{
            EventSeries, PAUSE_MAX_MS, RefusalCode, RefusedRequest, RefusedResource, Severity,
        },
    },
    ui::{Level, Sentence, Table, fmt, link},
};

/// A client that has got the same transient error for this long does not recover.
const PERSISTENT_MS: i64 = 60_000;

/// A client is in trouble if this many of its recent commits on one host were refused in the same way, with pauses between them.
const COMMITS_MIN: usize = 4;

/// An event and the response that it has led to are at most this far apart.
const SAME_REQUEST_MS: i64 = 5000;

/// A series of refusals, and the broker that has recorded it.
pub(super) type BrokerRefusals = (i32, EventSeries<RefusedRequest>);

/// Returns one cause for each error and resource of one client, newest first. `refusals` are newest first. A refusal is left out if one of
/// the client's `events` tells more about it.
pub(super) fn causes(
    refusals: &[BrokerRefusals],
    events: &[events::BrokerEvent],
    now: i64,
) -> Vec<Diagnosis> {
    let mut commits: BTreeMap<_, usize> = BTreeMap::new();
    for key in refusals.iter().filter_map(|(_, it)| recent_commit(it, now)) {
        *commits.entry(key).or_default() += 1;
    }
    let mut merged: BTreeMap<_, EventSeries<RefusedRequest>> = BTreeMap::new();
    for (_, series) in refusals {
        let repeats = recent_commit(series, now).and_then(|key| commits.get(&key));
        let is_trouble = is_trouble(series, now) || Some(&COMMITS_MIN) <= repeats;
        if is_trouble && !events.iter().any(|it| explains(it, series)) {
            merged
                .entry((series.item.error, &series.item.resource))
                .and_modify(|newest| {
                    newest.count = newest.count.saturating_add(series.count);
                    newest.first_ms = newest.first_ms.min(series.first_ms);
                })
                .or_insert_with(|| series.clone());
        }
    }
    let mut merged = Vec::from_iter(merged.into_values());
    merged.sort_by_key(|it| Reverse(it.last_ms));
    merged.iter().map(|it| cause(it, now)).collect()
}

/// Returns when a quota last delayed the client, on any connection. The sum of the delays is not known, and is 0.
pub(super) fn throttling(refusals: &[BrokerRefusals]) -> Option<Throttling> {
    refusals.iter().find_map(|(_, series)| match series.item.error {
        RefusalCode::Throttled { api_key } => {
            Some(Throttling { last_ms: series.last_ms, request: api_name(api_key), total_ms: 0 })
        }
        _ => None,
    })
}

/// Renders all errors, including those that are no trouble.
pub(super) fn table(cx: &PageCx, refusals: Vec<BrokerRefusals>) -> Html {
    let rows = refusals.into_iter().map(|(node, series)| {
        let (request, error) = names(series.item.error);
        (request, error, node, series)
    });
    Table::new(cx, "errors", rows.collect())
        .search(|(request, ..)| request)
        .search(|(_, error, ..)| error)
        .search(|(.., it)| it.item.resource.name())
        .column("Time", |(.., it)| fmt::time(it.last_ms))
        .sorted_by(|(.., it)| it.last_ms)
        .column("Request", |(request, ..)| request.clone())
        .column("Error", |(_, error, ..)| error.clone())
        .column("For", |(.., it)| resource(&it.item.resource))
        .number("Count", |(.., it)| count(it.count))
        .sorted_by(|(.., it)| it.count)
        .number("Node", |(_, _, node, _)| link::node(*node))
        .empty(html! { p.muted { "None." } })
        .render()
}

fn is_trouble(series: &EventSeries<RefusedRequest>, now: i64) -> bool {
    match series.item.severity {
        Severity::Expected => false,
        Severity::Transient => {
            PERSISTENT_MS <= series.last_ms.saturating_sub(series.first_ms)
                && now.saturating_sub(series.last_ms) <= PAUSE_MAX_MS
        }
        Severity::Lasting => true,
    }
}

/// Returns the key that a refused commit shares with its repeats. A client may commit so rarely that each refusal is its own series.
fn recent_commit(
    series: &EventSeries<RefusedRequest>,
    now: i64,
) -> Option<(RefusalCode, &RefusedResource, IpAddr)> {
    let it = &series.item;
    let is_commit = matches!(it.error.api_and_code(), Some((ApiKey::OffsetCommit, _)));
    let is_recent = now.saturating_sub(series.last_ms) < RECENT_MS;
    (is_commit && is_recent && it.severity == Severity::Transient).then_some((
        it.error,
        &it.resource,
        it.client.host,
    ))
}

fn explains((_, event): &events::BrokerEvent, series: &EventSeries<RefusedRequest>) -> bool {
    use ErrorCode as E;
    let Some((_, code)) = series.item.error.api_and_code() else {
        return false;
    };
    let is_denial = matches!(
        code,
        E::TopicAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::ClusterAuthorizationFailed
            | E::TransactionalIdAuthorizationFailed
            | E::DelegationTokenAuthorizationFailed
    );
    series.last_ms.saturating_sub(event.last_ms) <= SAME_REQUEST_MS
        && match &event.kind {
            EventKind::Denial { .. } => is_denial,
            EventKind::RefusedBatch { topic, reason, .. } => {
                topic == series.item.resource.name() && reason.code() == Some(code)
            }
            _ => false,
        }
}

fn cause(series: &EventSeries<RefusedRequest>, now: i64) -> Diagnosis {
    let (level, label) = if now.saturating_sub(series.last_ms) < RECENT_MS {
        label(&series.item)
    } else {
        (Level::Info, EARLIER)
    };
    let sentence = sentence! {
        (sentence(&series.item)) " "
        [Muted:
            "Last at " (fmt::time(series.last_ms)) "."
            [if 1 < series.count => " " (count(series.count)) " times since " (fmt::time(series.first_ms)) "."]
        ]
        [if Level::Warning <= level =>
            [Effect { [if series.item.severity == Severity::Transient => {
                "The client retries, and makes no progress meanwhile."
            } else {
                "The application gets this error, and a retry meets it again."
            }] } Action {
                "Look for this error in the application's log, and correct its settings or its request. The "
                [Link(link::url("/client", &[("id", &series.item.client.id), ("principal", &series.item.client.principal)])): "client's page"]
                " in the console has all its errors."
            }]
        ]
    };
    Diagnosis::new(level, label, sentence)
}

/// Returns the level and the label of a refusal. It is critical if it keeps an application from writing or reading.
fn label(refused: &RefusedRequest) -> (Level, &'static str) {
    use ApiKey as A;
    use Level::{Critical, Warning};
    match (refused.error, refused.error.api_and_code()) {
        _ if refused.severity == Severity::Transient => (Warning, "Keeps failing"),
        (RefusalCode::Registry(_), _) => (Critical, "Refused by the registry"),
        (_, Some((A::Fetch, ErrorCode::OffsetOutOfRange))) => (Warning, "Offset out of range"),
        (_, Some((A::Produce, _))) => (Critical, "Batch refused"),
        (_, Some((A::Fetch | A::ShareFetch | A::ShareAcknowledge, _))) => {
            (Critical, "Fetch refused")
        }
        (_, Some((A::OffsetCommit, _))) => (Critical, "Commit refused"),
        (
            _,
            Some((
                A::JoinGroup
                | A::SyncGroup
                | A::Heartbeat
                | A::ConsumerGroupHeartbeat
                | A::ShareGroupHeartbeat
                | A::StreamsGroupHeartbeat,
                _,
            )),
        ) => (Critical, "Member refused"),
        (
            _,
            Some((
                A::InitProducerId
                | A::AddPartitionsToTxn
                | A::AddOffsetsToTxn
                | A::TxnOffsetCommit
                | A::EndTxn,
                _,
            )),
        ) => (Critical, "Producer refused"),
        _ => (Warning, "Request refused"),
    }
}

fn sentence(refused: &RefusedRequest) -> Sentence {
    let (request, error) = names(refused.error);
    sentence! {
        (subject(&refused.client))
        [if matches!(refused.error, RefusalCode::Registry(_)) => { " was refused by the schema registry" } else { " was refused at " (request) }]
        [if refused.resource != RefusedResource::Unnamed => " for " (resource(&refused.resource))]
        ": " (error) "."
        [if let Some((api_key, code)) = refused.error.api_and_code() => " " (explanation(api_key, code))]
        [if !refused.message.is_empty() => " " (refused.message.trim_end_matches('.')) "."]
        [for (at, (key, value)) in refused.settings.iter().enumerate() =>
            (if at == 0 { " " } else { ", and " })
            [Code: (key)] " is " (value)
        ]
        [if !refused.settings.is_empty() => "."]
    }
}

fn explanation(api_key: ApiKey, code: ErrorCode) -> Sentence {
    use ErrorCode as E;
    match (api_key, code) {
        (_, E::InconsistentGroupProtocol) => sentence! {
            "The client has no assignor in common with the group's members, or the group is of another type."
        },
        (_, E::UnsupportedAssignor) => sentence! { "The brokers do not have this assignor." },
        (_, E::InvalidSessionTimeout | E::InvalidTransactionTimeout) => {
            sentence! { "The broker does not allow this timeout." }
        }
        (_, E::FencedInstanceId | E::UnreleasedInstanceId) => {
            sentence! { "Another member has the same instance id." }
        }
        (_, E::ProducerFenced | E::InvalidProducerEpoch) => sentence! {
            "Another producer has the same " [Code: "transactional.id"] ", or the transaction has exceeded "
            [Code: "transaction.timeout.ms"] "."
        },
        (_, E::OffsetMetadataTooLarge) => {
            sentence! { "The commit's metadata exceeds " [Code: "offset.metadata.max.bytes"] "." }
        }
        (_, E::GroupIdNotFound) => sentence! { "The group does not exist, or is of another type." },
        (ApiKey::Fetch, E::OffsetOutOfRange) => sentence! {
            "The log does not have the consumer's offset. The consumer continues as its " [Code: "auto.offset.reset"] " says."
        },
        (ApiKey::ConsumerGroupHeartbeat, E::UnsupportedVersion) => sentence! {
            "The cluster does not offer " [Code: "group.protocol=consumer"] "."
        },
        _ => sentence! { (error::sentence(code).unwrap_or_default()) },
    }
}

/// Returns the names of the API and of the error.
fn names(error: RefusalCode) -> (String, String) {
    match (error, error.api_and_code()) {
        (_, Some((api_key, code))) => (format!("{api_key:?}"), format!("{code:?}")),
        (RefusalCode::Kafka { api_key, code }, _) => (api_name(api_key), format!("error {code}")),
        (RefusalCode::Registry(code), _) => ("Schema registry".to_owned(), format!("error {code}")),
        (RefusalCode::Throttled { api_key }, _) => (api_name(api_key), "Throttled".to_owned()),
    }
}

fn api_name(api_key: i16) -> String {
    ApiKey::try_from(api_key).map_or_else(|_| format!("API {api_key}"), |it| format!("{it:?}"))
}

fn resource(resource: &RefusedResource) -> Sentence {
    match resource {
        RefusedResource::Unnamed => Sentence::default(),
        RefusedResource::Topic(name) => sentence! { "the topic " (link::topic(name)) },
        RefusedResource::Group(id) => sentence! { "the group " (link::group(id)) },
        RefusedResource::TransactionalId(id) => {
            sentence! { "the transactional id " (link::transaction(id)) }
        }
        RefusedResource::Subject(name) => sentence! { "the subject " (link::subject(name)) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reports::events::{Event, EventClient, RefusalReason};

    const NOW: i64 = 1_000_000;

    fn series(code: ErrorCode, severity: Severity, first_ms: i64, last_ms: i64) -> BrokerRefusals {
        let item = RefusedRequest {
            client: EventClient {
                id: "shop".to_owned(),
                principal: "User:alice".to_owned(),
                host: [10, 0, 0, 1].into(),
            },
            error: RefusalCode::Kafka { api_key: ApiKey::Produce as i16, code: code.code() },
            severity,
            resource: RefusedResource::Topic("orders".to_owned()),
            settings: Vec::new(),
            message: String::new(),
        };
        let series = EventSeries { first_ms, last_ms, count: 2, item };
        (1, series)
    }

    #[test]
    fn a_transient_error_is_trouble_only_while_it_persists() {
        use Severity::{Expected, Lasting, Transient};
        for (severity, first_ms, last_ms, expected) in [
            (Expected, 0, NOW, None),
            (Transient, NOW - PERSISTENT_MS + 1, NOW, None),
            (Transient, NOW - PERSISTENT_MS, NOW, Some(Level::Warning)),
            (Transient, 0, NOW - PAUSE_MAX_MS - 1, None),
            (Lasting, NOW, NOW, Some(Level::Critical)),
            (Lasting, 0, NOW - RECENT_MS, Some(Level::Info)),
        ] {
            let series = series(ErrorCode::RequestTimedOut, severity, first_ms, last_ms);
            let level = causes(&[series], &[], NOW).first().map(|it| it.level);
            assert_eq!(level, expected, "{severity:?} from {first_ms} to {last_ms}");
        }
    }

    #[test]
    fn commits_that_are_refused_again_and_again_are_trouble_despite_their_pauses() {
        let level = |api_key: ApiKey, count: i64| {
            let refusals = (0..count).map(|at| {
                let code = ErrorCode::UnknownMemberId;
                let ms = NOW - at * 30_000;
                let mut seen = series(code, Severity::Transient, ms, ms);
                seen.1.item.error =
                    RefusalCode::Kafka { api_key: api_key as i16, code: code.code() };
                seen
            });
            causes(&Vec::from_iter(refusals), &[], NOW).first().map(|it| it.level)
        };
        assert_eq!(level(ApiKey::OffsetCommit, 4), Some(Level::Warning));
        assert_eq!(level(ApiKey::OffsetCommit, 3), None);
        assert_eq!(level(ApiKey::Heartbeat, 4), None);
    }

    #[test]
    fn an_event_replaces_only_the_refusal_that_it_explains() {
        let refusals = [ErrorCode::MessageTooLarge, ErrorCode::InvalidTimestamp]
            .map(|code| series(code, Severity::Lasting, NOW, NOW));
        let event = Event {
            first_ms: NOW,
            last_ms: NOW,
            count: 2,
            kind: EventKind::RefusedBatch {
                client: refusals[0].1.item.client.clone(),
                topic: "orders".to_owned(),
                partition: 0,
                reason: RefusalReason::TooLarge { size: 2, max: 1 },
            },
        };
        let causes = causes(&refusals, &[(1, event)], NOW);
        assert_eq!(causes.len(), 1);
        assert!(causes[0].sentence.to_text().contains("InvalidTimestamp"));
    }
}
