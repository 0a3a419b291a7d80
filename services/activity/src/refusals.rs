//! The error codes that this broker has lately sent to its clients, for the console.
//!
//! No handler records them. The server shows every response to [`ConnectionActivity::record_response`], so a new API or a new error needs
//! no code to be seen. A response without an error costs one comparison for each of its error fields.

pub mod fields;
mod inputs;
mod severity;

use std::hash::Hash;

use console::reports::{
    events::EventClient,
    refusals::{
        self, EventSeries, RefusalCode, RefusalReport, RefusedRequest, RefusedResource, Severity,
    },
};
use host::Host;
use network::clock;
use protocol::{api::ApiKey, error::ErrorCode};

use self::fields::{ErrorFields, NamedResource};
pub use self::inputs::RequestInputs;
use super::{
    connection::ConnectionActivity,
    events::{TEXT_MAX, cut},
    ring::{RingItem, SeriesRing},
};

/// Each error code of a response is recorded for at most this many topics or groups.
const NAMED_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct RecentRefusals {
    ring: SeriesRing<RefusedRequest>,
    /// See [`RefusalReport::dropped_ms`].
    dropped_ms: i64,
}

impl RecentRefusals {
    pub fn report(&self, query: &refusals::RefusalsQuery) -> RefusalReport {
        let selected = (self.ring.newest_first()).filter(|it| query.selects(&it.item));
        RefusalReport { refusals: selected.cloned().collect(), dropped_ms: self.dropped_ms }
    }

    fn record(&mut self, key: u64, describe: impl FnOnce() -> RefusedRequest, now: i64) {
        if let Some(EventSeries { last_ms, item, .. }) = self.ring.record(key, describe, now)
            && item.severity == Severity::Lasting
        {
            self.dropped_ms = self.dropped_ms.max(last_ms);
        }
    }
}

impl RingItem for RefusedRequest {
    const PAUSE_MAX_MS: i64 = refusals::PAUSE_MAX_MS;

    /// The class is the error code.
    type Class = i64;

    fn class(&self) -> i64 {
        match self.error {
            RefusalCode::Kafka { code, .. } => code.into(),
            RefusalCode::Registry(code) => code.into(),
            RefusalCode::Throttled { .. } => 0,
        }
    }
}

impl ConnectionActivity {
    /// Records the error codes of a response to this connection.
    pub fn record_response(
        &self,
        host: &Host,
        api_key: ApiKey,
        inputs: &RequestInputs,
        response: &dyn ErrorFields,
    ) {
        let mut errors: Vec<(ErrorCode, Vec<NamedResource<'_>>)> = Vec::new();
        response.each_error(&mut |code, named| {
            let named = inputs.named().unwrap_or(named);
            match errors.iter_mut().find(|(known, _)| *known == code) {
                Some((_, names)) if names.len() == NAMED_MAX || names.contains(&named) => (),
                Some((_, names)) => names.push(named),
                None => errors.push((code, vec![named])),
            }
        });
        let Some((first, _)) = errors.first() else {
            return;
        };
        let now = clock::now();
        self.set_last_error(api_key, first.code(), now);
        for (code, names) in errors {
            let error = RefusalCode::Kafka { api_key: api_key as i16, code: code.code() };
            for named in names {
                let describe = |client| RefusedRequest {
                    client,
                    error,
                    severity: severity::of_kafka(api_key, code, inputs.is_from_node()),
                    resource: resource(host, named),
                    settings: inputs.settings(api_key, code, &host.config()),
                    message: String::new(),
                };
                self.record_refused((error, named), describe, now);
            }
        }
    }

    /// Records an error response of the schema registry. `code` is its `error_code`, and `is_read` holds for a GET.
    pub fn record_registry_error(
        &self,
        (code, message): (u32, &str),
        subject: Option<&str>,
        is_read: bool,
    ) {
        let error = RefusalCode::Registry(code);
        let severity = severity::of_registry(code, is_read);
        let describe = |client| RefusedRequest {
            client,
            error,
            severity,
            resource: subject
                .map_or(RefusedResource::Unnamed, |it| RefusedResource::Subject(cut(it, TEXT_MAX))),
            settings: Vec::new(),
            message: cut(message, TEXT_MAX),
        };
        self.record_refused((error, subject, is_read), describe, clock::now());
    }

    pub(super) fn record_throttling(&self, api_key: ApiKey, now: i64) {
        let error = RefusalCode::Throttled { api_key: api_key as i16 };
        let describe = |client| RefusedRequest {
            client,
            error,
            severity: Severity::Expected,
            resource: RefusedResource::Unnamed,
            settings: Vec::new(),
            message: String::new(),
        };
        self.record_refused(error, describe, now);
    }

    fn record_refused(
        &self,
        key: impl Hash,
        describe: impl FnOnce(EventClient) -> RefusedRequest,
        now: i64,
    ) {
        if self.is_node() {
            return;
        }
        self.with_client(key, |events, key, client| {
            events.refusals.lock().record(key, || describe(client()), now);
        });
    }
}

fn resource(host: &Host, named: NamedResource<'_>) -> RefusedResource {
    match named {
        NamedResource::Nothing | NamedResource::Topic("") => RefusedResource::Unnamed,
        NamedResource::Topic(name) => RefusedResource::Topic(cut(name, TEXT_MAX)),
        NamedResource::TopicId(id) => match host.image().topic_by_id(id) {
            Some(topic) => RefusedResource::Topic(topic.name.to_string()),
            None => RefusedResource::Unnamed,
        },
        NamedResource::Group(id) => RefusedResource::Group(cut(id, TEXT_MAX)),
        NamedResource::TransactionalId(id) => RefusedResource::TransactionalId(cut(id, TEXT_MAX)),
    }
}

#[cfg(test)]
mod tests {
    use console::reports::events::EVENTS_MAX;

    use super::*;

    fn refused(code: u32, severity: Severity) -> RefusedRequest {
        RefusedRequest {
            client: EventClient {
                id: String::new(),
                principal: String::new(),
                host: [10, 0, 0, 1].into(),
            },
            error: RefusalCode::Registry(code),
            severity,
            resource: RefusedResource::Unnamed,
            settings: Vec::new(),
            message: String::new(),
        }
    }

    #[test]
    fn a_flood_displaces_no_other_error_and_the_report_admits_a_lost_refusal() {
        let (mut refusals, all) = (RecentRefusals::default(), refusals::RefusalsQuery::default());
        refusals.record(0, || refused(409, Severity::Lasting), 1);
        for key in 1..2000 {
            refusals.record(key, || refused(404, Severity::Transient), 2);
        }
        let report = refusals.report(&all);
        assert_eq!(report.refusals[EVENTS_MAX - 1].last_ms, 1);
        assert_eq!(report.dropped_ms, 0);

        for key in 2000..4000 {
            refusals.record(key, || refused(409, Severity::Lasting), 3);
        }
        assert_eq!(refusals.report(&all).dropped_ms, 3);
    }
}
