//! The schema registry's IO. The crate `registry` decides, and this module reads and writes its topic.
//!
//! ```text
//! request -> a known id? -> catch up -> decide -> no records? -> response
//!                                                 records:  at the leader: decide again -> append -> commit -> replay
//! ```
//!
//! - Every broker replays the committed records. Its state may be old, but it is never rolled back.
//! - Only the leader of the topic's partition appends, and only behind a log that it has replayed to its last record. The leader
//!   epoch fences an earlier leader, so no two decisions rest on the same state.
//! - A stale state serves only hits. A known id is served from any snapshot. Before a 404, a list or the refusal of a record, the
//!   broker reads up to the leader's high watermark, after the ISR has confirmed that leader.
//! - A snapshot is published after each replay, so reads and the produce path take no lock.
//!
//! The registry does not use the coordinators' runtime, because every broker has its state and a decision can take long. Decisions run
//! on blocking threads.

mod audit;
mod forwarder;
mod readable;
mod replay;
mod turns;
mod writer;

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use cluster::{ClusterImage, ResourceKind};
use config::Config;
use host::{Host, process::version::BuildInfo, replay::ReplayReader};
use hyper::http;
use network::task;
use protocol::{api::ApiKey, error::ErrorCode, schema_validation::Validation};
use registry::{
    framing::RecordPart,
    rest::{self, RestDecision, RestOperation, RestRequest, RestResource, ServerInfo},
    source::InvalidInput,
    state::RegistryState,
    validation::subjects,
};
use security::{
    acl::{self, access::RequestAccess},
    principal::Principal,
};
use tokio::sync::{Notify, Semaphore};
use uuid::Uuid;

pub use self::readable::{ReadableSchemas, UnreadableSchema};
use self::{audit::AuditedChange, turns::ValidationThreads};

/// The error codes of Confluent's registry.
const NOT_PERMITTED: u32 = 42205;
const STORE_FAILED: u32 = 50001;
const TIMED_OUT: u32 = 50002;
const FORWARDING_FAILED: u32 = 50003;
const NO_LEADER: u32 = 50004;

/// The longest wait of a request for a blocking thread.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

/// The room in a batch for its header and those of its records, in bytes.
const BATCH_OVERHEAD: usize = 1024;

type Response = http::Response<Bytes>;

/// A broker's copy of the registry. Without a listener it stays empty until a topic's validation needs it.
pub struct SchemaRegistry {
    host: Arc<Host>,
    snapshot: ArcSwap<RegistrySnapshot>,
    reader: ReplayReader,
    /// Starts the task that follows the topic.
    needed: Notify,
    writing: Semaphore,
    /// Each of these permits one blocking thread: for GET requests, for other requests, and for the leader's decisions. The last two may
    /// compare schemas for seconds. None of the three waits for another, and the other CPUs are for producers and consumers.
    getting: Arc<Semaphore>,
    proposing: Arc<Semaphore>,
    leading: Arc<Semaphore>,
    /// The blocking threads that check records against schemas.
    pub validating: ValidationThreads,
    skipped_count: AtomicU64,
    /// The number of responses, by the first digit of the HTTP status.
    response_counts: [AtomicU64; 6],
}

/// The state after a part of the committed log.
#[derive(Clone, Default, derive_more::Deref)]
pub struct RegistrySnapshot {
    #[deref]
    state: RegistryState,
    /// The id of the registry's topic, or nil while it does not exist.
    topic_id: Uuid,
    next_offset: i64,
    /// The leader epoch of the last stop of the topic's mirror for which the state has skipped ids.
    skipped_for_stop_epoch: Option<i32>,
}

/// A request with its authenticated client.
pub struct RegistryCall {
    /// The original request, for forwarding to the leader.
    http: http::Request<Bytes>,
    request: RestRequest,
    principal: Principal,
    host: IpAddr,
}

impl SchemaRegistry {
    pub fn new(host: &Arc<Host>) -> Self {
        Self {
            host: Arc::clone(host),
            snapshot: ArcSwap::default(),
            reader: ReplayReader::default(),
            needed: Notify::new(),
            writing: Semaphore::new(1),
            getting: Arc::new(Semaphore::new(1)),
            proposing: Arc::new(Semaphore::new(1)),
            leading: Arc::new(Semaphore::new(1)),
            validating: ValidationThreads::default(),
            skipped_count: AtomicU64::default(),
            response_counts: Default::default(),
        }
    }

    /// Returns the state as far as this broker has read it. [`Self::catch_up`] returns a current one.
    pub fn state(&self) -> Guard<Arc<RegistrySnapshot>> {
        self.snapshot.load()
    }

    /// Serves a request to the REST API.
    pub async fn serve(&self, call: RegistryCall) -> Result<Response, rest::Error> {
        let host = &*self.host;
        let server = server(host);
        let permissions = call.permissions(host);
        if let Some(response) = call.request.known(&self.state(), &server, &permissions) {
            return Ok(response);
        }
        let call = Arc::new(call);
        let snapshot = match self.catch_up().await {
            Ok(snapshot) => snapshot,
            Err(code) => {
                let snapshot = self.snapshot.load_full();
                let known = move || call.request.known_slowly(&snapshot, &server, &permissions);
                let known = blocking(&self.getting, known).await?;
                return known.ok_or_else(|| unavailable(host, code));
            }
        };
        let thread = if call.http.method().is_safe() { &self.getting } else { &self.proposing };
        let decision = decide(host, &call, &snapshot, thread).await?;
        // Producers register their schemas at each start, which changes nothing and is not audited.
        if decision.records.is_empty() && decision.response.status().is_success() {
            return Ok(decision.response);
        }
        let attempt = AuditedChange::begin(host.audit_log(), &call, &snapshot);
        let served = if decision.records.is_empty() {
            Ok(decision.response)
        } else {
            self.write(&call, (snapshot, decision)).await
        };
        match (attempt, &served) {
            (Some(attempt), Ok(response)) => attempt.end(response),
            (Some(attempt), Err(err)) => attempt.end(&err.response()),
            (None, _) => (),
        }
        served
    }

    /// Returns the topics whose validation would use a schema that cannot check any payload, each with the reason. The registry never
    /// blocks a topic's creation: if it cannot be read the last known state decides, and if it is busy the result is empty.
    pub async fn uncheckable(
        &self,
        topics: Vec<(String, Validation)>,
    ) -> Vec<(String, InvalidInput)> {
        let snapshot = self.catch_up().await;
        let snapshot = snapshot.unwrap_or_else(|_| self.snapshot.load_full());
        let faults = blocking(&self.proposing, move || subjects::uncheckable(&snapshot, topics));
        faults.await.unwrap_or_default()
    }

    pub fn count_response(&self, status: http::StatusCode) {
        if let Some(count) = self.response_counts.get(usize::from(status.as_u16() / 100)) {
            count.fetch_add(1, Relaxed);
        }
    }

    /// Returns the number of responses whose status begins with `digit`, which is at most 5.
    pub fn response_count(&self, digit: usize) -> u64 {
        self.response_counts[digit].load(Relaxed)
    }

    /// Returns the number of unreadable records that the replay has skipped.
    pub fn skipped_count(&self) -> u64 {
        self.skipped_count.load(Relaxed)
    }

    /// Returns the time since this broker last had all committed records, or `None` before the first complete read.
    pub fn age(&self) -> Option<Duration> {
        self.reader.current_at().map(|at| at.elapsed())
    }
}

impl RegistryCall {
    /// Fails if the request has no route, or a malformed parameter or body.
    pub fn new(
        http: http::Request<Bytes>,
        principal: Principal,
        host: IpAddr,
    ) -> Result<Self, rest::Error> {
        Ok(Self { request: RestRequest::parse(&http)?, http, principal, host })
    }

    pub fn subject(&self, state: &RegistryState) -> Option<String> {
        self.request.subject(state).map(str::to_owned)
    }

    fn permissions(&self, host: &Host) -> RegistryPermissions {
        RegistryPermissions::new(
            host,
            host.access(&self.principal, self.host, ApiKey::SchemaRegistry),
        )
    }
}

/// Kafka's ACLs and the settings of topics, as the registry consults them.
struct RegistryPermissions {
    access: RequestAccess,
    image: Arc<ClusterImage>,
    config: Arc<Config>,
}

impl RegistryPermissions {
    fn new(host: &Host, access: RequestAccess) -> Self {
        Self { access, image: host.image(), config: Arc::clone(&host.config()) }
    }
}

impl rest::RestAuthorizer for RegistryPermissions {
    fn allows(&self, operation: RestOperation, resource: RestResource<'_>) -> bool {
        let operation = match operation {
            RestOperation::Describe => acl::Operation::DESCRIBE,
            RestOperation::Write => acl::Operation::WRITE,
            RestOperation::Delete => acl::Operation::DELETE,
            RestOperation::AlterConfigs => acl::Operation::ALTER_CONFIGS,
        };
        match resource {
            RestResource::Topic(name) => self.access.topic(operation, name).is_ok(),
            RestResource::Cluster => self.access.cluster(operation).is_ok(),
        }
    }

    fn shows(&self, topic: &str) -> bool {
        self.access.sees_topic(topic)
    }

    fn validation(&self, topic: &str) -> Validation {
        let overrides = self.image.config(ResourceKind::Topic, topic);
        overrides.map_or_else(Validation::default, |it| self.config.schema_validation(it))
    }

    fn is_contract(&self, topic: &str, part: RecordPart) -> bool {
        is_contract(&self.config, &self.image, topic, part)
    }
}

/// Returns whether the schemas of the topic's keys or values are a contract.
pub fn is_contract(config: &Config, image: &ClusterImage, topic: &str, part: RecordPart) -> bool {
    image.config(ResourceKind::Topic, topic).is_some_and(|overrides| {
        let [key, value] = config.schema_contracts(overrides);
        match part {
            RecordPart::Key => key,
            RecordPart::Value => value,
        }
    })
}

async fn decide(
    host: &Host,
    call: &Arc<RegistryCall>,
    snapshot: &Arc<RegistrySnapshot>,
    thread: &Arc<Semaphore>,
) -> Result<RestDecision, rest::Error> {
    let server = server(host);
    let permissions = call.permissions(host);
    let call = Arc::clone(call);
    let snapshot = Arc::clone(snapshot);
    blocking(thread, move || call.request.decide(&snapshot, &server, &permissions)).await
}

async fn blocking<T: Send + 'static>(
    thread: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, rest::Error> {
    let permit = tokio::time::timeout(QUEUE_TIMEOUT, Arc::clone(thread).acquire_owned()).await;
    let permit = permit
        .map_err(|_| rest::Error::new(TIMED_OUT, "The registry is busy with other requests."))?;
    // The thread holds the permit, because it goes on when the client disconnects.
    let done = task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    let failed = |_| rest::Error::new(500, "Internal Server Error");
    done.await.map_err(failed)
}

fn server(host: &Host) -> ServerInfo {
    let config = &host.fixed_config().registry;
    // Only the leader's limit counts, and it has a replica.
    let replica = host.partition(&config.topic, 0);
    let batch_size_max = replica.map_or(usize::MAX, |it| it.max_message_bytes());
    ServerInfo {
        cluster_id: host.image().cluster_id.to_string(),
        version: BuildInfo::current().version.to_owned(),
        commit_id: BuildInfo::current().commit.to_owned(),
        compatibility: (config.compatibility_level.parse()).expect("the config checks the level"),
        records_size_max: batch_size_max.saturating_sub(BATCH_OVERHEAD),
    }
}

/// Returns the error for a topic that cannot be read or written. Clients retry it.
fn unavailable(host: &Host, code: ErrorCode) -> rest::Error {
    let number = match code {
        ErrorCode::LeaderNotAvailable | ErrorCode::NotLeaderOrFollower => NO_LEADER,
        ErrorCode::RequestTimedOut => TIMED_OUT,
        _ => STORE_FAILED,
    };
    rest::Error::new(number, reason(&host.fixed_config().registry.topic, code))
}

fn reason(topic: &str, code: ErrorCode) -> String {
    match code {
        ErrorCode::UnknownTopicOrPartition => {
            format!(
                "The topic {topic} does not exist yet. Its creation needs as many brokers as offsets.topic.replication.factor says."
            )
        }
        ErrorCode::TopicAuthorizationFailed => {
            format!("The principal of this broker needs READ on the topic {topic}.")
        }
        ErrorCode::ClusterAuthorizationFailed => {
            "The principal of this broker needs CLUSTER_ACTION on the cluster.".to_owned()
        }
        code => format!("The partition {topic}-0 is not available: {code:?}."),
    }
}
