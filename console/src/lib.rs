//! The web console: a Kafka client without a socket, which renders what it learns as HTML.
//!
//! It has no account and no permissions. Each request to a broker carries the principal of the person at the browser, and the broker
//! authorizes it as any client's. [`Node`] is all that the console knows of the process that it runs in.

pub mod node;
pub mod records;
pub mod reports;

mod assets;
mod context;
mod guard;
mod login;
mod pages;
mod sessions;
mod ui;

use std::sync::{Arc, Mutex};

use axum::{Router, middleware::from_fn_with_state};
use tokio::sync::Semaphore;

use self::{node::Node, sessions::Sessions};

/// So many pages are made at a time. Further requests wait, so that browsers cannot take the processors from producers.
const PAGES_MAX: usize = 8;

/// So many searches, tails and exports stream at a time. Further ones are refused.
const STREAMS_MAX: usize = 16;

/// The state of one node's console.
struct Console {
    node: Arc<dyn Node>,
    sessions: Mutex<Sessions>,
    pages: Semaphore,
    streams: Arc<Semaphore>,
}

/// The console's routes. Every request needs a [`node::Visitor`] as an extension. The caller refuses foreign hosts and origins.
pub fn routes(node: Arc<dyn Node>) -> Router {
    let console = Arc::new(Console {
        node,
        sessions: Mutex::default(),
        pages: Semaphore::new(PAGES_MAX),
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
    });
    pages::routes()
        .layer(from_fn_with_state(Arc::clone(&console), guard::admit))
        .merge(login::routes().with_state(console))
        .merge(assets::routes())
        .layer(axum::middleware::map_response(guard::add_headers))
}
