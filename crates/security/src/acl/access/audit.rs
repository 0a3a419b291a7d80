//! The authorizer's log of one request, in Apache Kafka's words.
//!
//! A request may name a resource once for each of its partitions, so decisions are counted and written when the request is done: one line
//! for each operation on a resource. The number of lines and their length are bounded, because a client without any ACL chooses both.

use std::{collections::HashMap, fmt, net::IpAddr};

use protocol::api::ApiKey;
use tracing::{debug, enabled, info, trace};

use crate::{
    acl::{Operation, ResourceType, authorizer::Rule},
    escape::Escaped,
    principal::Principal,
};

/// The name of Apache Kafka's logger for this.
const LOG: &str = "kafka::authorizer::logger";

/// Lines for one request at each [`Level`]. Further decisions are only counted.
const LINES_MAX: usize = 1000;

/// Bytes of a name, a principal or a rule in a line.
const TEXT_MAX: usize = 1024;

/// Which decisions are logged at which level. Each level has its own lines, so that no number of other decisions hides a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Level {
    /// INFO: the client has named the resource, and is denied.
    Denied,
    /// DEBUG: the client has named the resource, and is allowed.
    Allowed,
    /// TRACE: the decision only selects what a response shows.
    Filtered,
}

const LEVELS: [Level; 3] = [Level::Denied, Level::Allowed, Level::Filtered];

impl Level {
    pub(super) fn is_enabled(self) -> bool {
        match self {
            Level::Denied => enabled!(target: LOG, tracing::Level::INFO),
            Level::Allowed => enabled!(target: LOG, tracing::Level::DEBUG),
            Level::Filtered => enabled!(target: LOG, tracing::Level::TRACE),
        }
    }

    fn log(self, line: fmt::Arguments<'_>) {
        // A program that embeds the broker has its own subscriber, which may escape nothing.
        let line = Escaped(line);
        match self {
            Level::Denied => info!(target: LOG, "{line}"),
            Level::Allowed => debug!(target: LOG, "{line}"),
            Level::Filtered => trace!(target: LOG, "{line}"),
        }
    }
}

/// The decisions of a request that are yet to be logged.
#[derive(Default)]
pub(super) struct Audit([Decisions; LEVELS.len()]);

#[derive(Default)]
struct Decisions {
    by_resource: HashMap<(Operation, ResourceType, String), Decision>,
    /// Decisions about resources beyond [`LINES_MAX`].
    unlisted: u64,
}

struct Decision {
    /// Lines are in the order in which the request names its resources.
    position: usize,
    is_allowed: bool,
    rule: String,
    count: u64,
}

impl Audit {
    pub(super) fn record(
        &mut self,
        level: Level,
        operation: Operation,
        kind: ResourceType,
        name: &str,
        rule: Rule<'_>,
    ) {
        let decisions = &mut self.0[level as usize];
        let position = decisions.by_resource.len();
        let resource = (operation, kind, shortened(name));
        if let Some(known) = decisions.by_resource.get_mut(&resource) {
            known.count += 1;
        } else if position < LINES_MAX {
            let decision = Decision {
                position,
                is_allowed: rule.allows(),
                rule: shortened(&rule.to_string()),
                count: 1,
            };
            decisions.by_resource.insert(resource, decision);
        } else {
            decisions.unlisted += 1;
        }
    }

    pub(super) fn write(self, principal: &Principal, host: IpAddr, api_key: ApiKey) {
        let principal = shortened(principal.as_str());
        for (level, decisions) in LEVELS.into_iter().zip(self.0) {
            let mut listed: Vec<_> = decisions.by_resource.into_iter().collect();
            listed.sort_unstable_by_key(|(_, decision)| decision.position);
            for ((operation, kind, name), decision) in listed {
                let Decision { rule, count, .. } = &decision;
                let outcome = if decision.is_allowed { "Allowed" } else { "Denied" };
                level.log(format_args!(
                    "Principal = {principal} is {outcome} operation = {operation} from host = {host} on resource = \
                     {}:LITERAL:{name} for request = {api_key:?} with resourceRefCount = {count} based on rule {rule}",
                    kind.word()
                ));
            }
            if decisions.unlisted != 0 {
                level.log(format_args!(
                    "Principal = {principal} is {level:?} {} more times from host = {host} for request = {api_key:?}, on \
                     resources beyond the first {LINES_MAX}",
                    decisions.unlisted
                ));
            }
        }
    }
}

fn shortened(text: &str) -> String {
    if text.len() <= TEXT_MAX {
        return text.to_owned();
    }
    format!("{}... ({} bytes)", &text[..text.floor_char_boundary(TEXT_MAX)], text.len())
}
