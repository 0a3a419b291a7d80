//! The audit log: a line for each administrative change, with its caller and its outcome. A broker also keeps the latest entries.
//!
//! - `server::audit` reports the changes of Kafka requests. The schema registry, the automatic creation of topics and the controller's
//!   own tasks report theirs.
//! - Only refusals are ever left out. Values that do not fit into a line continue in the next one.
//! - Every text is a quoted field, so a client cannot forge a field or a line. Error messages are not logged, because they may quote a
//!   secret.

mod file;
mod recent;
mod refusal_limit;

use std::net::IpAddr;

use client::audit::AuditEntry;
pub use client::audit::{AuditCaller, AuditOutcome};
use cluster::ResourceKind;
use config::Config;
use network::clock;
use parking_lot::Mutex;
use protocol::error::ErrorCode;
use tokio::sync::Notify;
use tracing::info;

use self::{file::AuditFile, recent::RecentEntries, refusal_limit::RefusalLimit};
use super::Context;

const LOG: &str = "sordini::audit";

/// The size limit in bytes of a principal, a client id, a resource's name, a key and a value. Every valid topic name fits.
const TEXT_MAX: usize = 512;

/// A line takes no further value when its values have this many bytes.
const VALUES_MAX: usize = 2048;

#[derive(Debug, Default)]
pub struct AuditLog {
    recent: Mutex<RecentEntries>,
    refusal_limit: Mutex<RefusalLimit>,
    /// The state of the file, or `None` until it has been read. Only [`Self::save`] takes the lock.
    file: Mutex<Option<AuditFile>>,
    has_unsaved: Notify,
}

/// An operation on one resource.
#[derive(Debug, Clone, Copy)]
pub struct ResourceChange<'a> {
    pub operation: &'a str,
    pub resource_type: &'a str,
    pub resource: &'a str,
    /// The new values, without secrets.
    pub values: &'a [String],
    /// The values that the change replaces, without secrets.
    pub previous: &'a [String],
}

impl AuditLog {
    /// Logs a change, and keeps it for the console.
    pub fn record(&self, caller: &AuditCaller, change: ResourceChange<'_>, outcome: &AuditOutcome) {
        if matches!(outcome, AuditOutcome::Refused(_)) && !self.refusal_limit.lock().admit(caller) {
            return;
        }
        for entry in entries(caller, change, outcome, clock::now()) {
            write(&entry);
            self.recent.lock().push(entry);
        }
        self.has_unsaved.notify_one();
    }

    /// Keeps a change for the console that another node has logged.
    pub fn keep(&self, caller: &AuditCaller, change: ResourceChange<'_>, outcome: &AuditOutcome) {
        for entry in entries(caller, change, outcome, clock::now()) {
            self.recent.lock().push(entry);
        }
        self.has_unsaved.notify_one();
    }

    /// Returns the entries that are kept, newest first.
    pub fn recent(&self) -> Vec<AuditEntry> {
        let mut entries = self.recent.lock().since(0);
        entries.reverse();
        entries
    }

    /// Returns when an entry may have been added since the last call.
    pub async fn added(&self) {
        self.has_unsaved.notified().await;
    }

    /// Logs how many refusals were left out, and admits new ones. The node calls this once a minute.
    pub fn end_interval(&self) {
        let limit = std::mem::take(&mut *self.refusal_limit.lock());
        for (client, omitted) in limit.omitted() {
            let principal = client.map(|(principal, _)| principal.as_str());
            let client_address =
                client.and_then(|(_, address)| Some(address.as_ref()?.to_string()));
            info!(target: LOG, principal, client_address, omitted, "refusals were left out");
        }
    }
}

/// The client that has sent a request.
pub fn sender(ctx: &Context) -> AuditCaller {
    client(ctx.principal.as_str(), ctx.peer, ctx.client_id.as_deref())
}

pub fn client(principal: &str, address: IpAddr, client_id: Option<&str>) -> AuditCaller {
    AuditCaller {
        principal: cut(principal, TEXT_MAX),
        address: Some(address),
        client_id: client_id.map(|id| cut(id, TEXT_MAX)),
    }
}

/// A part of sordini that makes changes by itself, such as `balancer`.
pub fn component(name: &'static str) -> AuditCaller {
    AuditCaller { principal: name.to_owned(), address: None, client_id: None }
}

/// The outcome that a response's error code stands for.
pub fn outcome_of(code: i16) -> AuditOutcome {
    use ErrorCode as E;
    match ErrorCode::try_from_code(code) {
        None => AuditOutcome::Succeeded,
        // These errors can also follow an append that is committed later.
        Some(
            error @ (E::RequestTimedOut
            | E::NotController
            | E::NotLeaderOrFollower
            | E::NotCoordinator
            | E::CoordinatorNotAvailable
            | E::KafkaStorageError
            | E::UnknownServerError),
        ) => AuditOutcome::Unknown(format!("{error:?}")),
        Some(error) => AuditOutcome::Refused(format!("{error:?}")),
    }
}

/// The outcome of a proposal that the controller has not decided.
pub(crate) fn outcome_of_failure(err: &controller::error::Error) -> AuditOutcome {
    match err {
        controller::error::Error::TooLarge { .. } => outcome_of(ErrorCode::PolicyViolation.code()),
        _ => no_response(),
    }
}

/// The outcome of a change that was abandoned before its response.
pub fn no_response() -> AuditOutcome {
    AuditOutcome::Unknown("NoResponse".to_owned())
}

/// Describes the change of a setting. Its value is hidden unless the key is known to hold no secret, because an unknown key may be a
/// misspelt password, or that of a plugin.
pub fn setting(kind: ResourceKind, name: &str, operator: &str, value: Option<&str>) -> String {
    let of_listener = name.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let key = Config::key(kind, of_listener.map_or(name, |(_listener, name)| name));
    let value = match value {
        None => "[null]".to_owned(),
        Some(value) if key.is_some_and(|key| !key.is_sensitive()) => word(value),
        Some(_) => "[hidden]".to_owned(),
    };
    format!("{}{operator}{value}", word(name))
}

/// Describes the size of a new topic, without the numbers that are left to the cluster's defaults.
pub fn topic_size(partition_count: i32, factor: i16) -> impl Iterator<Item = String> {
    let sizes = [("partitions", partition_count), ("replication.factor", factor.into())];
    sizes.into_iter().filter(|(_, size)| *size != -1).map(|(key, size)| format!("{key}={size}"))
}

/// Returns `key=value`. A client's text that could pass for several values is quoted.
pub fn pair(key: &str, value: &str) -> String {
    format!("{}={}", word(key), word(value))
}

/// Returns a client's text as one word, in quotes if it needs them.
pub fn word(text: &str) -> String {
    let text = cut(text, TEXT_MAX);
    let is_plain = |c: char| c.is_alphanumeric() || "._-:/*@+".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text;
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn cut(text: &str, size_max: usize) -> String {
    match text.floor_char_boundary(size_max) {
        end if end < text.len() => format!("{}…", &text[..end]),
        _ => text.to_owned(),
    }
}

/// A change has several entries only if its values need them. A refusal always has one, of bounded size.
fn entries(
    caller: &AuditCaller,
    change: ResourceChange<'_>,
    outcome: &AuditOutcome,
    now: i64,
) -> Vec<AuditEntry> {
    let (values, previous) = match outcome {
        AuditOutcome::Refused(_) => {
            (Vec::from_iter(lines(change.values).next().map(|it| cut(&it, TEXT_MAX))), Vec::new())
        }
        _ => (lines(change.values).collect(), Vec::from_iter(lines(change.previous))),
    };
    let entry = |at: usize| AuditEntry {
        at_ms: now,
        caller: caller.clone(),
        operation: change.operation.to_owned(),
        resource_type: change.resource_type.to_owned(),
        resource: cut(change.resource, TEXT_MAX),
        values: values.get(at).cloned().unwrap_or_default(),
        previous: previous.get(at).cloned().unwrap_or_default(),
        outcome: outcome.clone(),
    };
    (0..values.len().max(previous.len()).max(1)).map(entry).collect()
}

/// Joins values to lines of about [`VALUES_MAX`] bytes.
fn lines(values: &[String]) -> impl Iterator<Item = String> {
    let mut values = values.iter();
    std::iter::from_fn(move || {
        let mut line = cut(values.next()?, VALUES_MAX);
        while line.len() < VALUES_MAX
            && let Some(value) = values.next()
        {
            line.push_str(", ");
            line.push_str(&cut(value, VALUES_MAX));
        }
        Some(line)
    })
}

fn write(entry: &AuditEntry) {
    info!(
        target: LOG,
        principal = entry.caller.principal,
        client_address = entry.caller.address.map(|it| it.to_string()),
        client_id = entry.caller.client_id,
        operation = entry.operation,
        resource_type = entry.resource_type,
        resource = entry.resource,
        values = entry.values,
        previous = Some(&*entry.previous).filter(|it| !it.is_empty()),
        outcome = entry.outcome.name(),
        error = entry.outcome.error(),
        "administrative change"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(values: &[String], outcome: &AuditOutcome) -> Vec<String> {
        let change = ResourceChange {
            operation: "A",
            resource_type: "topic",
            resource: "t",
            values,
            previous: &[],
        };
        let entries = entries(&component("test"), change, outcome, 0);
        entries.into_iter().map(|entry| entry.values).collect()
    }

    #[test]
    fn many_values_continue_in_further_lines_unless_they_were_refused() {
        let values: Vec<String> = (0..2000).map(|index| format!("{index}=7")).collect();
        let succeeded = lines(&values, &AuditOutcome::Succeeded);
        assert_eq!(succeeded.join(", "), values.join(", "));
        assert!(succeeded.iter().all(|line| line.len() < VALUES_MAX + 10));
        let refused = lines(&values, &AuditOutcome::Refused(String::new()));
        assert!(
            matches!(&refused[..], [line] if line.ends_with('…') && line.len() < TEXT_MAX + 10)
        );
    }

    #[test]
    fn only_the_values_of_known_and_harmless_settings_are_shown() {
        use ResourceKind::{Broker, Topic};
        for (kind, name, is_shown) in [
            (Topic, "retention.ms", true),
            (Topic, "ssl.key.password", false),
            (Broker, "log.retention.ms", true),
            (Broker, "ssl.keystore.password", false),
            (Broker, "ssl.keystore.pasword", false),
            (Broker, "listener.name.outer.ssl.keystore.location", true),
            (Broker, "listener.name.outer.ssl.keystore.key", false),
            (Broker, "listener.name.outer.plain.sasl.jaas.config", false),
            (Broker, "rsm.config.storage.aws.secret.access.key", false),
        ] {
            let value = if is_shown { "text" } else { "[hidden]" };
            assert_eq!(setting(kind, name, "=", Some("text")), format!("{name}={value}"));
        }
    }

    #[test]
    fn a_value_cannot_pass_for_two() {
        assert_eq!(pair("retention.ms", "-1"), "retention.ms=-1");
        assert_eq!(pair("a", "1, b=\"2\""), r#"a="1, b=\"2\"""#);
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(cut(&"€".repeat(10_000), TEXT_MAX), format!("{}…", "€".repeat(170)));
    }

    #[test]
    fn a_timeout_is_not_a_refusal() {
        let codes = [0, ErrorCode::RequestTimedOut.code(), ErrorCode::PolicyViolation.code()];
        assert_eq!(codes.map(|it| outcome_of(it).name()), ["succeeded", "unknown", "refused"]);
    }
}
