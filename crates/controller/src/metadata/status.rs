//! A node's state in the controllers' quorum. It is only for metrics: no decision depends on it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use network::mutex::lock;

/// The state of a node in the quorum, and its counters since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub leader: Option<i32>,
    /// In the current epoch. A follower's vote is for its leader.
    pub voted_for: Option<i32>,
    pub epoch: i32,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    /// Requests to controllers, and their responses.
    pub requests: u64,
    pub responses: u64,
    /// The sizes of message bodies, without headers.
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// Records that this node has committed as the leader.
    pub appended_records: u64,
    /// The number of Raft entries with these records, and their total commit latency.
    pub commits: u64,
    pub commit_time: Duration,
    /// Partition leaders that this node has elected from outside the ISR and the ELR.
    pub unclean_elections: u64,
}

/// Apache Kafka's states of a node in the quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    /// A voter that knows no leader.
    Unattached,
    /// Follows the metadata log without a vote.
    #[default]
    Observer,
}

/// Holds the current [`Status`]. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Monitor(Arc<Mutex<Status>>);

impl Monitor {
    pub fn status(&self) -> Status {
        *lock(&self.0)
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Status)) {
        change(&mut lock(&self.0));
    }

    pub(crate) fn sent_request(&self, size: usize) {
        self.update(|status| {
            status.requests += 1;
            status.sent_bytes += size as u64;
        });
    }

    pub(crate) fn received_response(&self, size: usize) {
        self.update(|status| {
            status.responses += 1;
            status.received_bytes += size as u64;
        });
    }

    /// Counts the bytes of another controller's request, and of the response to it.
    pub(crate) fn served(&self, request_size: usize, response_size: usize) {
        self.update(|status| {
            status.received_bytes += request_size as u64;
            status.sent_bytes += response_size as u64;
        });
    }
}
