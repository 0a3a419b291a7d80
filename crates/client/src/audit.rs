//! The recent entries of the audit log, which brokers keep for the console and for `sordini cluster audit`.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{Client, Error, own_calls};

own_calls! {
    /// Searches the entries of all brokers, as [`AuditEntry::matches`] does.
    pub struct SearchAudit { pub search: String } -> AuditSearchResult;
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AuditSearchResult {
    /// The entries, newest first. Each follows the id of the broker that keeps it.
    pub entries: Vec<(i32, AuditEntry)>,
    /// The brokers that have not reported their entries, and the reasons.
    pub missing: Vec<(i32, String)>,
}

/// One change. Brokers store it and send it to those of other releases, so a new field needs a default.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// The time of the change, in milliseconds since the epoch.
    pub at_ms: i64,
    pub caller: AuditCaller,
    /// The name of the API, such as `CreateTopics`.
    pub operation: String,
    pub resource_type: String,
    pub resource: String,
    pub values: String,
    /// The values that the change has replaced, as far as they are known.
    #[serde(default)]
    pub previous: String,
    pub outcome: AuditOutcome,
}

/// The client that has requested a change, or the part of sordini that has made it by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditCaller {
    /// The client's principal, or the name of a part of sordini. Such a name has no colon, so no client can have it.
    pub principal: String,
    /// The client's address, or `None` for a part of sordini.
    pub address: Option<IpAddr>,
    pub client_id: Option<String>,
}

/// The result of a change. The text is the name of the error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AuditOutcome {
    Succeeded,
    Refused(String),
    /// The change may have been made, or may still be made.
    Unknown(String),
}

impl Client {
    pub async fn search_audit(&mut self, search: String) -> Result<AuditSearchResult, Error> {
        self.call(&SearchAudit { search }).await
    }
}

impl AuditEntry {
    /// Whether this is the deletion of processed records, which Kafka Streams repeats in its repartition topics every 30 seconds.
    pub fn is_purge(&self) -> bool {
        self.operation == "DeleteRecords"
            && self.resource.ends_with("-repartition")
            && self.outcome == AuditOutcome::Succeeded
    }

    /// Whether the entry has all words of a search, in any case. An empty search finds all entries but the purges.
    ///
    /// A word matches a whole name, so that `payments` does not find `payments-archive`. With a final `*` it matches the beginning of a
    /// name. A part of the operation or of a setting's key is enough.
    pub fn matches(&self, search: &str) -> bool {
        let search = search.to_lowercase();
        if words(&search).next().is_none() {
            return !self.is_purge();
        }
        let Self { caller, operation, resource_type, resource, values, previous, outcome, .. } =
            self;
        let address = caller.address.map(|it| it.to_string()).unwrap_or_default();
        let fields: [&str; 9] = [
            &caller.principal,
            &address,
            caller.client_id.as_deref().unwrap_or_default(),
            resource_type,
            resource,
            values,
            previous,
            outcome.name(),
            outcome.error().unwrap_or_default(),
        ];
        let text = fields.join(" ").to_lowercase();
        // The last part of `User:alice` and of `topic:LITERAL:orders` is a name too.
        let names = words(&text).flat_map(|it| [it, it.rsplit(':').next().unwrap_or(it)]);
        let keys = values.split(", ").chain(previous.split(", "));
        let keys = keys.filter_map(|it| Some(it.split_once('=')?.0));
        let parts = Vec::from_iter(keys.chain([&**operation])).join(" ").to_lowercase();
        words(&search).all(|word| match word.strip_suffix('*') {
            Some(start) => parts.contains(start) || names.clone().any(|it| it.starts_with(start)),
            None => parts.contains(word) || names.clone().any(|it| it == word),
        })
    }
}

impl AuditOutcome {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Succeeded => "succeeded",
            Self::Refused(_) => "refused",
            Self::Unknown(_) => "unknown",
        }
    }

    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Succeeded => None,
            Self::Refused(error) | Self::Unknown(error) => Some(error),
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> + Clone {
    let words = text.split(|c: char| c.is_whitespace() || ",=\"".contains(c));
    words.filter(|word| !word.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_needs_all_its_words_and_takes_names_whole() {
        let entry = AuditEntry {
            at_ms: 0,
            caller: AuditCaller {
                principal: "User:alice".to_owned(),
                address: Some([10, 0, 0, 71].into()),
                client_id: None,
            },
            operation: "IncrementalAlterConfigs".to_owned(),
            resource_type: "topic".to_owned(),
            resource: "payments.archive".to_owned(),
            values: "retention.ms=1000".to_owned(),
            previous: "retention.ms=9000".to_owned(),
            outcome: AuditOutcome::Succeeded,
        };
        for search in [
            "",
            "Alice retention",
            "User:alice 10.0.0.71",
            "payments.archive alter",
            "payments*",
            "retention.ms=9000",
        ] {
            assert!(entry.matches(search), "{search}");
        }
        for search in ["payments", "archive", "10.0.0.7", "alice refused", "retention.ms=100"] {
            assert!(!entry.matches(search), "{search}");
        }
    }
}
