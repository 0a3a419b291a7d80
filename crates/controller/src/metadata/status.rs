//! A node's state in the controllers' quorum. It is only for metrics: no decision depends on it.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

/// The state of a node in the quorum, and its counters since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    pub role: RaftRole,
    pub leader: Option<i32>,
    /// The candidate that has this node's vote in the current epoch. A follower's vote is for its leader.
    pub voted_for: Option<i32>,
    pub epoch: i32,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    /// The numbers of requests to controllers, and of their responses.
    pub requests: u64,
    pub responses: u64,
    /// The sizes of message bodies, without headers.
    pub sent_bytes: u64,
    pub received_bytes: u64,
    /// The number of records that this node has committed as the leader.
    pub appended_records: u64,
    /// The number of Raft entries with these records, and their total commit latency.
    pub commits: u64,
    pub commit_time: Duration,
    /// The number of partition leaders that this node has elected from outside the ISR and the ELR.
    pub unclean_elections: u64,
}

/// Apache Kafka's states of a node in the quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RaftRole {
    Leader,
    Follower,
    Candidate,
    /// A voter that knows no leader.
    Unattached,
    /// A node that follows the metadata log without a vote.
    #[default]
    Observer,
}

/// A handle on the current [`QuorumStatus`]. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct QuorumMonitor(Arc<Mutex<QuorumStatus>>);

impl QuorumMonitor {
    pub fn status(&self) -> QuorumStatus {
        *self.0.lock()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut QuorumStatus)) {
        change(&mut self.0.lock());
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
