//! This node's part in the controllers' quorum, under the names of Apache Kafka's KRaft.

use std::time::Instant;

use controller::metadata::{QuorumStatus, RaftRole};
use host::metrics::{RecentRate, Scrape, list};

pub(super) struct Quorum {
    appended: RecentRate,
    fetched: RecentRate,
    commits: RecentRate,
    commit_time: RecentRate,
}

impl Quorum {
    /// Rates begin at `status`: what a start has replayed is no traffic.
    pub(super) fn since(status: &QuorumStatus) -> Quorum {
        let now = Instant::now();
        let [appended, fetched, commits, commit_time] =
            totals(status).map(|total| RecentRate::starting(now, total));
        Quorum { appended, fetched, commits, commit_time }
    }

    pub(super) fn scrape(&self, status: &QuorumStatus, to: &mut Scrape<'_>) {
        let state = match status.role {
            RaftRole::Leader => "leader",
            RaftRole::Follower => "follower",
            RaftRole::Candidate => "candidate",
            RaftRole::Unattached => "unattached",
            RaftRole::Observer => "observer",
        };
        to.gauge(&list::RAFT_STATE, &[("current_state", state)], 1.0);
        let now = to.now();
        let [appended, fetched, commits, commit_ms] = totals(status);
        // NaN without a recent commit, as in Kafka.
        let commit_latency =
            self.commit_time.per_second(now, commit_ms) / self.commits.per_second(now, commits);
        for (metric, value) in [
            (&list::RAFT_LEADER, f64::from(status.leader.unwrap_or(-1))),
            (&list::RAFT_VOTE, f64::from(status.voted_for.unwrap_or(-1))),
            (&list::RAFT_EPOCH, f64::from(status.epoch)),
            (&list::RAFT_HIGH_WATERMARK, status.high_watermark as f64),
            (&list::RAFT_LOG_END_OFFSET, status.log_end_offset as f64),
            (&list::RAFT_APPEND_RATE, self.appended.per_second(now, appended)),
            (&list::RAFT_FETCH_RATE, self.fetched.per_second(now, fetched)),
            (&list::RAFT_COMMIT_LATENCY, commit_latency),
        ] {
            to.gauge(metric, &[], value);
        }
        for (metric, count) in [
            (&list::RAFT_REQUESTS, status.requests),
            (&list::RAFT_RESPONSES, status.responses),
            (&list::RAFT_BYTES_IN, status.received_bytes),
            (&list::RAFT_BYTES_OUT, status.sent_bytes),
            (&list::UNCLEAN_ELECTIONS, status.unclean_elections),
        ] {
            to.counter(metric, &[], count as f64);
        }
    }
}

/// In the order of the fields of [`Quorum`]. Every record that this node has not appended has come from a leader.
fn totals(status: &QuorumStatus) -> [f64; 4] {
    let appended = status.appended_records as f64;
    [
        appended,
        status.log_end_offset as f64 - appended,
        status.commits as f64,
        status.commit_time.as_secs_f64() * 1000.0,
    ]
}
