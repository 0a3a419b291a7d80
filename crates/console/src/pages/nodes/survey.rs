//! The facts about all nodes, gathered at once. They need no active controller.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kafka_protocol::messages::{
    DescribeQuorumRequest,
    describe_quorum_request::{PartitionData, TopicData},
    describe_quorum_response::{self, ReplicaState},
};
use network::clock;
use security::acl::Operation;

use super::coverage::{NodeTimes, SampleCoverage};
use crate::{
    context::{PageCx, TIMEOUT},
    pages::topics::health::HealthSummary,
    reports::{
        QueryError,
        history::{HistoryQuery, HistorySubject, MetricLine, MetricLines},
        last_state::{LastState, LastStatesQuery},
        status::{
            APACHE_KAFKA, AddressWarningsQuery, FullDirectoriesQuery, HungDirectoriesQuery,
            NodeStatus, ScrubsQuery, StatusQuery,
        },
    },
};

/// A voter that is silent for less than this does not count as away, however short `controller.quorum.fetch.timeout.ms` is.
const SILENCE_MIN: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct NodeSurvey {
    /// The time of the survey, in milliseconds since the epoch.
    pub(crate) now: i64,
    pub(crate) brokers: BTreeMap<i32, SurveyedBroker>,
    pub(crate) quorum: QuorumView,
    /// The health of the topics that the user may see.
    pub(crate) health: HealthSummary,
}

#[derive(Debug, Default)]
pub(crate) struct SurveyedBroker {
    pub(crate) is_fenced: bool,
    pub(crate) is_stopping: bool,
    /// The sentence that says why the broker has not responded.
    pub(crate) silence: Option<String>,
    /// The broker's status, or `None` if it has not responded or the user lacks DESCRIBE on the cluster.
    pub(crate) status: Option<NodeStatus>,
    /// The broker's metrics, with the values that its earlier processes have left with other brokers.
    pub(crate) lines: MetricLines,
    /// The last state of the broker's newest process that has stopped or is fenced.
    pub(crate) last_state: Option<LastState>,
    pub(crate) full_directories: Vec<String>,
    pub(crate) hung_directories: Vec<String>,
    pub(crate) address_warnings: Vec<String>,
    pub(crate) scrubs: Vec<client::scrub::ScrubStatus>,
    /// The broker has not reported whether a directory is full, or whether one hangs.
    pub(crate) lacks_directories: bool,
}

#[derive(Debug, Default)]
pub(crate) enum QuorumView {
    /// The user lacks DESCRIBE on the cluster.
    #[default]
    Forbidden,
    /// No active controller has responded. These are the voters, as far as this node knows them.
    Silent(Vec<i32>),
    Led {
        leader: i32,
        epoch: i32,
        high_watermark: i64,
        voters: Vec<Voter>,
    },
}

/// A voter, as the active controller sees it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Voter {
    pub(crate) id: i32,
    /// The number of committed records that the voter lacks, if that is known.
    pub(crate) lag: Option<i64>,
    /// The time of the voter's last response, in milliseconds since the epoch, or `None` if it has not responded since the election.
    pub(crate) heard_at: Option<i64>,
    pub(crate) is_silent: bool,
    /// The voter has lacked records for longer than an election timeout.
    pub(crate) is_behind: bool,
}

impl NodeSurvey {
    pub(crate) async fn take(cx: &PageCx) -> Self {
        let history = HistoryQuery { subject: HistorySubject::Node };
        let (statuses, full, hung, addresses, scrubs, histories, quorum, last_states) = tokio::join!(
            cx.query_all(&StatusQuery),
            cx.query_all(&FullDirectoriesQuery),
            cx.query_all(&HungDirectoriesQuery),
            cx.query_all(&AddressWarningsQuery),
            cx.query_all(&ScrubsQuery),
            cx.query_all(&history),
            QuorumView::describe(cx),
            last_states(cx)
        );
        let image = cx.image();
        let config = cx.config();
        let access = cx.access();
        let mut addresses = BTreeMap::from_iter(addresses.reports);
        let mut statuses_by_id = BTreeMap::from_iter(statuses.reports);
        let mut refusals = BTreeMap::from_iter(statuses.missing);
        let mut full = BTreeMap::from_iter(full.reports);
        let mut hung = BTreeMap::from_iter(hung.reports);
        let mut scrubs = BTreeMap::from_iter(scrubs.reports);
        let mut histories = BTreeMap::from_iter(histories.reports);
        let brokers = image.brokers.iter().map(|(id, registered)| {
            let states = last_states.iter().filter(|it| it.node == *id);
            let mut lines = histories.remove(id).unwrap_or_default();
            for (metric, earlier) in states.clone().flat_map(|it| &it.lines) {
                let line = lines.get(metric).map_or_else(|| earlier.clone(), |it| it.or(earlier));
                lines.insert(metric.clone(), line);
            }
            let broker = SurveyedBroker {
                last_state: states.clone().next().cloned(),
                is_fenced: registered.fenced,
                is_stopping: registered.in_controlled_shutdown,
                silence: match refusals.remove(id) {
                    Some(QueryError::Failed(why)) => Some(why),
                    Some(QueryError::Forbidden(_)) | None => None,
                },
                lacks_directories: !(full.contains_key(id) && hung.contains_key(id)),
                status: statuses_by_id.remove(id),
                hung_directories: hung.remove(id).unwrap_or_default(),
                address_warnings: addresses.remove(id).unwrap_or_default(),
                scrubs: scrubs.remove(id).unwrap_or_default(),
                lines,
                full_directories: full.remove(id).unwrap_or_default(),
            };
            (*id, broker)
        });
        let visible = image.topics().filter(|it| access.sees_topic(&it.name));
        Self {
            now: clock::now(),
            brokers: brokers.collect(),
            quorum,
            health: HealthSummary::of(&image, &config, visible.map(|it| &**it)),
        }
    }

    /// Returns the ids of all brokers and voters.
    pub(crate) fn node_ids(&self) -> BTreeSet<i32> {
        let mut ids: BTreeSet<i32> = self.brokers.keys().copied().collect();
        match &self.quorum {
            QuorumView::Led { voters, .. } => ids.extend(voters.iter().map(|it| it.id)),
            QuorumView::Silent(voters) => ids.extend(voters),
            QuorumView::Forbidden => (),
        }
        ids
    }

    /// Returns the lines of one metric, of the brokers that have it.
    pub(crate) fn lines<'a>(&'a self, metric: &'a str) -> impl Iterator<Item = &'a MetricLine> {
        self.brokers.values().filter_map(move |it| it.lines.get(metric))
    }

    /// Returns the sum of a metric over all of sordini's brokers.
    pub(crate) fn sum(&self, metric: &str) -> MetricLine {
        let brokers = self.brokers.iter().filter(|(_, it)| !it.is_kafka());
        let known = brokers.clone().map(|(id, broker)| {
            let since_ms = broker.lines.get(metric).map(MetricLine::start_ms);
            // A fencing that no broker has seen happened before all samples.
            let fenced_ms = broker.is_fenced.then(|| self.fenced_at(*id).unwrap_or(i64::MIN));
            (*id, NodeTimes { since_ms, fenced_ms })
        });
        SampleCoverage(known.collect()).sum(brokers.map(|(id, it)| (*id, it.lines.get(metric))))
    }

    /// Returns when a fenced broker was fenced, if another one has seen that.
    pub(crate) fn fenced_at(&self, id: i32) -> Option<i64> {
        let statuses = self.brokers.values().filter_map(|it| it.status.as_ref());
        statuses.filter_map(|it| it.fenced_at.get(&id).copied()).min()
    }

    pub(crate) fn voter(&self, id: i32) -> Option<&Voter> {
        match &self.quorum {
            QuorumView::Led { voters, .. } => voters.iter().find(|it| it.id == id),
            QuorumView::Forbidden | QuorumView::Silent(_) => None,
        }
    }

    /// Returns the notice for a page, if the user may not see the nodes' state.
    pub(crate) fn missing(&self) -> Vec<(i32, QueryError)> {
        let refusal = QueryError::Forbidden("DESCRIBE on the cluster".to_owned());
        Vec::from_iter(matches!(self.quorum, QuorumView::Forbidden).then_some((-1, refusal)))
    }
}

impl SurveyedBroker {
    pub(crate) fn is_kafka(&self) -> bool {
        (self.status.as_ref()).is_some_and(|it| it.version == APACHE_KAFKA)
    }

    pub(crate) fn last(&self, metric: &str) -> Option<f64> {
        let line = self.lines.get(metric).filter(|_| self.status.is_some())?;
        line.last().map(f64::from)
    }
}

impl QuorumView {
    async fn describe(cx: &PageCx) -> Self {
        if !cx.access().has_cluster(Operation::DESCRIBE) {
            return Self::Forbidden;
        }
        let topic = TopicData::default()
            .with_topic_name(client::topic_name(controller::metadata::log::TOPIC))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let mut client = cx.client();
        let response = tokio::time::timeout(TIMEOUT, client.any(2, &request)).await;
        let topics = response.into_iter().flatten().flat_map(|it| it.topics);
        let config = cx.config();
        match topics.flat_map(|it| it.partitions).find(|it| it.error_code == 0) {
            Some(quorum) => {
                Self::of(&quorum, config.controller_quorum_fetch_timeout.max(SILENCE_MIN))
            }
            None => {
                let image = cx.image();
                let listener = config.controller_listener_name.as_deref();
                let recorded = image.voters(listener.unwrap_or_default());
                let mut ids: Vec<i32> = recorded.map(|(id, ..)| id).collect();
                if ids.is_empty() {
                    ids.extend(config.controller_quorum_voters.iter().map(|it| it.id));
                }
                Self::Silent(ids)
            }
        }
    }

    fn of(quorum: &describe_quorum_response::PartitionData, timeout: Duration) -> Self {
        // The leader's own entry has the current time by the leader's clock.
        let times = quorum.current_voters.iter().map(|it| it.last_fetch_timestamp);
        let timeout_ms = i64::try_from(timeout.as_millis()).unwrap_or(i64::MAX);
        let overdue = times.max().unwrap_or(0).saturating_sub(timeout_ms);
        let voter = |state: &ReplicaState| {
            let is_known = 0 <= state.log_end_offset;
            let lag =
                is_known.then(|| quorum.high_watermark.saturating_sub(state.log_end_offset).max(0));
            Voter {
                id: state.replica_id.0,
                lag,
                heard_at: Some(state.last_fetch_timestamp).filter(|at| 0 <= *at),
                is_silent: state.last_fetch_timestamp < overdue,
                is_behind: lag != Some(0) && state.last_caught_up_timestamp < overdue,
            }
        };
        Self::Led {
            leader: quorum.leader_id.0,
            epoch: quorum.leader_epoch,
            high_watermark: quorum.high_watermark,
            voters: quorum.current_voters.iter().map(voter).collect(),
        }
    }
}

/// Returns the states that brokers have left with the others, newest first.
pub(crate) async fn last_states(cx: &PageCx) -> Vec<LastState> {
    let reports = cx.query_all(&LastStatesQuery).await.reports.into_iter();
    let mut states: Vec<_> = reports.flat_map(|(_, states)| states).collect();
    states.sort_by_key(|it| Reverse((it.node, it.epoch, it.failure.is_some(), it.at_ms)));
    states.dedup_by_key(|it| (it.node, it.epoch));
    states
}
