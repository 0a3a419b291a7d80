//! The web console: a Kafka client without a socket, which renders what it learns as HTML.
//!
//! It has no account and no permissions. Each request to a broker carries the principal of the person at the browser, and the broker
//! authorizes it as any client's. [`BrokerNode`] is all that the console knows of the process that it runs in.
//!
//! ```text
//! guard     the login, the read-only mode, the content security policy
//! pages     a file for each section: facts in, findings and HTML out
//! health    the overview's findings as text, for `sordini cluster health`
//! ui        the parts of pages, and the sentences of findings as data
//! context   a page's requests to the cluster, all in its user's name
//! slots     the shares of users in pages, streams and scans
//! reports   the queries for what only a broker knows, and their reports
//! scan      the search of one read of a log                                   pure
//! ```
//!
//! - The console uses the tools' client, with a relay in place of its connections. Each request reaches the broker's dispatch table
//!   with the user's principal and address, so ACLs, quotas and the audit log need no second implementation. Between brokers it travels
//!   in a request of `protocol::between_brokers`, whose sender needs CLUSTER_ACTION.
//! - The broker that has a fact authorizes it. The exception is the cluster image, which a page filters by the user's `Access`.
//! - A broker of Apache Kafka cannot take such a request. The console's own broker authorizes the user, and queries it by Kafka's requests
//!   (`src/api/console/kafka.rs`).
//! - Each broker leaves its last state with two others, because a node that has stopped cannot say why
//!   (`services/activity/src/last_states.rs`).
//! - A list costs a constant number of requests for each broker. They are sent together, and the page names a broker that has not
//!   responded in 2 s.
//! - A change is kept as a draft at the node that previews it, so that it is made only once (`pages/changes.rs`).
//! - A search leaves no state at a broker. It runs in steps of 200 ms, each authorized again, and its URL holds the remaining offsets.
//! - The server renders everything, so no number passes through JavaScript's floats, and pages work without script.

#[macro_use]
mod ui;

pub mod health;
pub mod node;
pub mod reports;
pub mod scan;
pub mod slots;

mod assets;
mod context;
mod guard;
mod login;
mod pages;
mod sessions;

use std::sync::Arc;

use axum::{Router, middleware::from_fn_with_state};
use parking_lot::Mutex;

pub use self::{context::CLIENT_ID, pages::audit::search_audit};
use self::{node::BrokerNode, pages::changes::ChangeDrafts, sessions::Sessions, slots::FairSlots};

/// The most pages that are rendered at a time. Further requests wait, so that browsers cannot take the CPUs from producers.
const PAGES_MAX: usize = 8;

/// The most searches, tails and exports that stream at a time. Further ones are refused.
const STREAMS_MAX: usize = 16;

/// The most forms without a login that are read at a time.
const LATE_FORMS_MAX: usize = 2;

/// The state of one node's console.
struct Console {
    node: Arc<dyn BrokerNode>,
    sessions: Mutex<Sessions>,
    drafts: ChangeDrafts,
    pages: FairSlots,
    late_forms: FairSlots,
    streams: FairSlots,
}

/// Returns the console's routes. Every request needs a [`node::HttpVisitor`] as an extension. The caller refuses foreign hosts and origins.
pub fn routes(node: Arc<dyn BrokerNode>) -> Router {
    let console = Console::new(node);
    pages::routes()
        .layer(from_fn_with_state(Arc::clone(&console), guard::admit))
        .merge(login::routes().with_state(console))
        .merge(assets::routes())
        .layer(axum::middleware::map_response(guard::add_headers))
}

impl Console {
    fn new(node: Arc<dyn BrokerNode>) -> Arc<Self> {
        Arc::new(Self {
            node,
            sessions: Mutex::default(),
            drafts: ChangeDrafts::default(),
            pages: FairSlots::new(PAGES_MAX),
            late_forms: FairSlots::new(LATE_FORMS_MAX),
            streams: FairSlots::new(STREAMS_MAX),
        })
    }
}
