//! The pages. Each module has the routes of one section.
//!
//! A name is a parameter of the query and never a part of the path, because browsers rewrite paths such as `/group/..`.

mod access;
pub(crate) mod audit;
pub(crate) mod changes;
mod clients;
mod events;
mod groups;
mod nodes;
pub(crate) mod overview;
mod queues;
mod records;
mod schemas;
mod settings;
mod topics;
mod transactions;
mod verdicts;
mod words;

use axum::Router;

use crate::ui::not_found;

pub(crate) fn routes() -> Router {
    Router::new()
        .merge(access::routes())
        .merge(clients::routes())
        .merge(events::routes())
        .merge(changes::routes())
        .merge(schemas::routes())
        .merge(overview::routes())
        .merge(nodes::routes())
        .merge(topics::routes())
        .merge(groups::routes())
        .merge(queues::routes())
        .merge(transactions::routes())
        .merge(records::routes())
        .fallback(async || not_found("There is no such page."))
}
