//! The recent administrative changes of all brokers.

use std::cmp::Reverse;

use maud::{Html, html};
use security::acl::Operation;

use super::access;
use crate::{
    context::PageCx,
    reports::audit::{AuditEntry, AuditOutcome, AuditQuery, ENTRIES_MAX},
    ui::{self, Level, Page, PageResult, Table, fmt, link},
};

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    access::require(&cx, Operation::DESCRIBE_CONFIGS)?;
    let brokers = cx.query_all(&AuditQuery).await;
    let mut rows = Vec::new();
    for (node, entries) in brokers.reports {
        rows.extend(entries.into_iter().map(|entry| (node, entry)));
    }
    rows.sort_by_key(|(_, entry)| Reverse(entry.at_ms));
    let subtitle = html! {
        "Each broker remembers up to " (fmt::count(ENTRIES_MAX as i64)) " changes until it restarts. Older ones are in the nodes' logs, under "
        code { "sordini::audit" } "."
    };
    Ok(access::frame(&cx).subtitle(subtitle).missing(&brokers.missing).body(table(&cx, rows)))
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
        .search(|(_, entry)| &entry.caller.principal)
        .search(|(_, entry)| entry.caller.client_id.as_deref().unwrap_or_default())
        .search(|(_, entry)| &entry.operation)
        .search(|(_, entry)| &entry.resource)
        .search(|(_, entry)| &entry.values)
        .search(|(_, entry)| entry.outcome.name())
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
            html! { .sentence { div { span.muted { (entry.resource_type) } " " (entry.resource) } .mono { (entry.values) } } }
        })
        .column("Outcome", |(_, entry)| outcome(&entry.outcome))
        .sorted_by(|(_, entry)| entry.outcome.name())
        .number("Node", |(node, _)| link::node(*node))
        .empty(ui::empty(html! { "The brokers remember no changes." }, None))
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
