//! The recent administrative changes of all brokers.

use std::{cmp::Reverse, sync::Arc};

use client::audit::{AuditEntry, AuditOutcome, AuditSearchResult};
use maud::{Html, html};
use security::acl::Operation;

use super::{access, groups::MissingReports};
use crate::{
    Console,
    context::PageCx,
    node::{BrokerNode, ConsoleUser},
    reports::audit::{AuditQuery, ENTRIES_MAX},
    ui::{self, Level, Page, PageResult, Table, fmt, link},
};

/// Returns the entries that the page shows for a search, for `sordini cluster audit`. The node need not serve a console.
pub async fn search_audit(
    node: Arc<dyn BrokerNode>,
    user: ConsoleUser,
    search: &str,
) -> AuditSearchResult {
    let (mut entries, missing) = gather(&PageCx::without_page(Console::new(node), user)).await;
    entries.retain(|(_, entry)| entry.matches(search));
    let missing = missing.into_iter().map(|(node, why)| (node, why.to_string()));
    AuditSearchResult { entries, missing: missing.collect() }
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    access::require(&cx, Operation::DESCRIBE_CONFIGS)?;
    let (rows, missing) = gather(&cx).await;
    let subtitle = html! {
        "Each broker keeps up to " (fmt::count(ENTRIES_MAX as i64)) " changes. Older ones are in the nodes' logs, under "
        code { "sordini::audit" } ". A search needs all its words, and takes names whole unless they end with " code { "*" }
        ". Only a search shows the purges of Kafka Streams."
    };
    Ok(access::frame(&cx).subtitle(subtitle).missing(&missing).body(table(&cx, rows)))
}

/// Returns the entries of all brokers, newest first.
async fn gather(cx: &PageCx) -> (Vec<(i32, AuditEntry)>, MissingReports) {
    let brokers = cx.query_all(&AuditQuery).await;
    let mut rows = Vec::new();
    for (node, entries) in brokers.reports {
        rows.extend(entries.into_iter().map(|entry| (node, entry)));
    }
    rows.sort_by_key(|(_, entry)| Reverse(entry.at_ms));
    (rows, brokers.missing)
}

/// Renders a link to the changes of the resource `name`. It is empty if the user may not see them.
pub(super) fn link_to_changes(cx: &PageCx, name: &str) -> Html {
    html! {
        @if cx.access().has_cluster(Operation::DESCRIBE_CONFIGS) {
            p { a href=(ui::url("/access/audit", &[("q", name)])) { "Recent changes" } }
        }
    }
}

fn table(cx: &PageCx, rows: Vec<(i32, AuditEntry)>) -> Html {
    Table::new(cx, "", rows)
        .search_by(|(_, entry), search| entry.matches(search))
        .column("Time", |(_, entry)| fmt::time(entry.at_ms))
        .sorted_by(|(_, entry)| entry.at_ms)
        .column("Caller", |(_, AuditEntry { caller, .. })| {
            html! {
                div { (caller.principal) }
                @if let Some(address) = caller.address {
                    .muted { (caller.client_id.as_deref().unwrap_or_default()) " at " (address.to_string()) }
                }
            }
        })
        .sorted_by(|(_, entry)| entry.caller.principal.clone())
        .column("Operation", |(_, entry)| entry.operation.clone())
        .sorted_by(|(_, entry)| entry.operation.clone())
        .column("Change", |(_, entry)| {
            html! {
                .sentence {
                    div { span.muted { (entry.resource_type) } " " (entry.resource) }
                    .mono { (entry.values) }
                    @if !entry.previous.is_empty() { .muted { "before: " span.mono { (entry.previous) } } }
                }
            }
        })
        .column("Outcome", |(_, entry)| outcome(&entry.outcome))
        .sorted_by(|(_, entry)| entry.outcome.name())
        .number("Node", |(node, _)| link::node(*node))
        .empty(ui::empty(html! { "The brokers keep no changes." }, None))
        .render()
}

fn outcome(outcome: &AuditOutcome) -> Html {
    let level = match outcome {
        AuditOutcome::Succeeded => Level::Good,
        AuditOutcome::Refused(_) => Level::Warning,
        AuditOutcome::Unknown(_) => Level::Unknown,
    };
    html! { (ui::badge(level, outcome.name())) @if let Some(error) = outcome.error() { .muted { (error) } } }
}
