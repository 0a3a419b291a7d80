//! The state that a broker leaves with others, so that the console can tell what happened before it stopped.
//!
//! A broker sends it to the next two brokers by id that take it, every [`INTERVAL`] and when it fails. It is kept only in memory.

use std::{collections::BTreeMap, time::Duration};

use cluster::ClusterImage;
use console::reports::{
    history::HistorySubject,
    last_state::LastState,
    status::{DirectoryReport, ReportedSpace},
};
use futures_util::future::join_all;
use host::{Host, router::Route};
use network::clock;
use parking_lot::Mutex;
use protocol::{between_brokers::ConsoleRequest, error::ErrorCode};
use tokio::time::{sleep, timeout};

use super::{events::RecentEvents, history::MetricHistory};

/// The name of the Console request's query that carries a state. It is sent without a user.
pub const KEEP: &str = "keep-state";

const INTERVAL: Duration = Duration::from_secs(10);

/// The longest time for which a failed broker delays its exit to send its state.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

const KEEPERS: usize = 2;
const EVENTS_MAX: usize = 100;

/// The size limit of a state's JSON.
const SIZE_MAX: usize = 1 << 20;

/// The most past processes of one node that are remembered, and the time for which they are shown after the node runs again.
const PROCESSES_MAX: usize = 3;
const KEPT_MS: i64 = 3_600_000;

/// The states that other brokers have left here, by node id and oldest first.
#[derive(Debug, Default)]
pub struct LastStates(Mutex<BTreeMap<i32, Vec<LastState>>>);

/// The parts of a broker from which its state is read.
#[derive(Clone, Copy)]
pub struct LastStateSources<'a> {
    pub host: &'a Host,
    pub events: &'a RecentEvents,
    pub history: &'a MetricHistory,
}

pub async fn share_regularly(sources: LastStateSources<'_>) {
    loop {
        sleep(INTERVAL).await;
        // A keeper that has missed this state gets the next.
        let _ = timeout(INTERVAL, share(sources, None)).await;
    }
}

pub async fn share_last(sources: LastStateSources<'_>, failure: String) {
    let _ = timeout(EXIT_TIMEOUT, share(sources, Some(failure))).await;
}

/// Sends this broker's state to its keepers. It makes no call that a disk could block.
async fn share(sources: LastStateSources<'_>, failure: Option<String>) {
    let host = sources.host;
    let image = host.image();
    let others = image.brokers.values().filter(|it| !it.fenced && it.id != host.node_id());
    let mut keepers: Vec<i32> = others.map(|it| it.id).collect();
    if keepers.is_empty() || !host.fixed_config().is_broker {
        return;
    }
    keepers.sort_by_key(|id| *id < host.node_id());
    let Ok(body) = serde_json::to_vec(&state(sources, failure)) else {
        return;
    };
    let request =
        ConsoleRequest { query: Some(KEEP.into()), body: body.into(), ..ConsoleRequest::default() };
    // A broker that refuses the state is skipped, because it may be Apache Kafka, which keeps none.
    let candidates = Mutex::new(keepers.into_iter());
    let next = || candidates.lock().next();
    let find_keeper = || async {
        while let Some(id) = next() {
            let response = host.router().call(Route::Broker(id), &request).await;
            if response.is_ok_and(|it| it.error_code == 0) {
                break;
            }
        }
    };
    join_all([(); KEEPERS].map(|()| find_keeper())).await;
}

fn state(sources: LastStateSources<'_>, failure: Option<String>) -> LastState {
    let mut state = LastState {
        node: sources.host.node_id(),
        epoch: sources.host.epoch(),
        at_ms: clock::now(),
        failure,
        events: sources.events.newest(|_| true, EVENTS_MAX),
        lines: sources.history.lines(&HistorySubject::Node),
        ..LastState::default()
    };
    for directory in sources.host.partitions().directories() {
        let path = directory.path().to_string_lossy().into_owned();
        let space = directory.estimated_space();
        let is_full = directory.file_system().is_some_and(|it| it.is_full());
        state.full_directories.extend(is_full.then(|| path.clone()));
        state.hung_directories.extend(directory.is_hung().then(|| path.clone()));
        let space = (!directory.is_offline()).then_some(ReportedSpace {
            total_bytes: space.map_or(0, |it| it.total),
            usable_bytes: space.map_or(0, |it| it.usable),
        });
        state.directories.push(DirectoryReport { path, space, ..DirectoryReport::default() });
    }
    state
}

impl LastStates {
    /// Stores another broker's state. Fails with INVALID_REQUEST if `json` is malformed or too large.
    pub fn keep(&self, json: &[u8], image: &ClusterImage) -> Result<(), ErrorCode> {
        let state =
            (json.len() <= SIZE_MAX).then(|| serde_json::from_slice::<LastState>(json).ok());
        let state = state.flatten().ok_or(ErrorCode::InvalidRequest)?;
        let mut nodes = self.0.lock();
        let states = nodes.entry(state.node).or_default();
        match states.iter_mut().find(|it| it.epoch == state.epoch) {
            // A periodic state may arrive after the one that reports the failure.
            Some(kept) if kept.failure.is_some() => (),
            Some(kept) => *kept = state,
            None => states.push(state),
        }
        states.drain(..states.len().saturating_sub(PROCESSES_MAX));
        nodes.retain(|id, _| image.brokers.contains_key(id));
        Ok(())
    }

    /// Returns the states of the processes that no longer serve.
    pub fn of_stopped(&self, image: &ClusterImage, now: i64) -> Vec<LastState> {
        let has_stopped = |state: &&LastState| match image.brokers.get(&state.node) {
            Some(broker) if broker.epoch == state.epoch => broker.fenced || state.failure.is_some(),
            Some(broker) => broker.fenced || now.saturating_sub(state.at_ms) < KEPT_MS,
            None => false,
        };
        self.0.lock().values().flatten().filter(has_stopped).cloned().collect()
    }
}
