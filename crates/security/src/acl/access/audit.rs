//! The authorizer's log of one request, in Apache Kafka's words.
//!
//! A request may name a resource once for each of its partitions, so decisions are counted and written when the request is done: one line
//! for each operation on a resource. The number of lines and their length are bounded, because a client without any ACL chooses both.

use std::{collections::HashMap, fmt, net::IpAddr};

use protocol::api::ApiKey;
use tracing::{debug, enabled, info, trace};

use crate::{
    acl::{Operation, ResourceType, authorizer::DecidingRule},
    escape::Escaped,
    principal::Principal,
};

/// The name of the authorizer's logger in Apache Kafka.
const LOG: &str = "kafka::authorizer::logger";

/// The most lines for one request at each [`DecisionLevel`]. Further decisions are only counted.
const LINES_MAX: usize = 1000;

/// The most bytes of a name, a principal or a rule in a line.
const TEXT_MAX: usize = 1024;

/// The class of a decision, which sets its log level. Each class has its own limit of lines, so other decisions cannot hide a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DecisionLevel {
    /// INFO: the client has named the resource, and is denied.
    Denied,
    /// DEBUG: the client has named the resource, and is allowed.
    Allowed,
    /// TRACE: the decision only selects what a response shows.
    Filtered,
}

const LEVELS: [DecisionLevel; 3] =
    [DecisionLevel::Denied, DecisionLevel::Allowed, DecisionLevel::Filtered];

impl DecisionLevel {
    pub(super) fn is_enabled(self) -> bool {
        match self {
            DecisionLevel::Denied => enabled!(target: LOG, tracing::Level::INFO),
            DecisionLevel::Allowed => enabled!(target: LOG, tracing::Level::DEBUG),
            DecisionLevel::Filtered => enabled!(target: LOG, tracing::Level::TRACE),
        }
    }

    fn log(self, line: fmt::Arguments<'_>) {
        // The line is escaped here, because a program that embeds the broker has its own log subscriber, which may escape nothing.
        let line = Escaped(line);
        match self {
            DecisionLevel::Denied => info!(target: LOG, "{line}"),
            DecisionLevel::Allowed => debug!(target: LOG, "{line}"),
            DecisionLevel::Filtered => trace!(target: LOG, "{line}"),
        }
    }
}

/// The decisions of a request that are yet to be logged.
#[derive(Default)]
pub(super) struct DecisionLog([LevelDecisions; LEVELS.len()]);

#[derive(Default)]
struct LevelDecisions {
    by_resource: HashMap<(Operation, ResourceType, String), LoggedDecision>,
    /// The number of decisions that found no room within [`LINES_MAX`].
    unlisted: u64,
}

struct LoggedDecision {
    /// Lines are in the order in which the request names its resources.
    position: usize,
    is_allowed: bool,
    rule: String,
    count: u64,
}

impl DecisionLog {
    pub(super) fn record(
        &mut self,
        level: DecisionLevel,
        operation: Operation,
        kind: ResourceType,
        name: &str,
        rule: DecidingRule<'_>,
    ) {
        let decisions = &mut self.0[level as usize];
        let position = decisions.by_resource.len();
        let resource = (operation, kind, shortened(name));
        if let Some(known) = decisions.by_resource.get_mut(&resource) {
            known.count += 1;
        } else if position < LINES_MAX {
            let decision = LoggedDecision {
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
                let LoggedDecision { rule, count, .. } = &decision;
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
