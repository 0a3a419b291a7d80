//! A follower replicates from a fake leader, which is only a log and a socket. The tests check its requests and its resulting log.

use std::{
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI16, AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use cluster::NO_LEADER;
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, ApiVersionsResponse, FetchRequest, FetchResponse, ListOffsetsRequest,
        ListOffsetsResponse, RequestHeader,
        api_versions_response::ApiVersion,
        fetch_request::FetchPartition,
        fetch_response::{EpochEndOffset, FetchableTopicResponse, PartitionData},
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    },
    protocol::{Decodable, Encodable, HeaderVersion, Request},
};
use network::stream::ConnectionSecurity;
use protocol::{
    api::ApiKey,
    batch::{Batch, BatchBuilder, TimestampType},
    error::ErrorCode,
};
use sordini_replication::{
    admission::AdmissionRules,
    partition::{FetchIsolation, Leadership, LogLocation, Partition, PartitionName},
    replica::fetchers::{FetcherLimits, FetcherSettings, Fetchers},
    watermark::Waiter,
};
use storage::{
    config::LogSettings, directory::Directory, disk, log::Log, properties::NodeIdentity,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Notify,
};
use uuid::Uuid;

const FOLLOWER: i32 = 1;
const LEADER: i32 = 2;
const TOPIC: Uuid = Uuid::from_u128(7);

/// A time longer than any step takes, after which a stuck test fails.
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn records_watermark_and_log_start_are_taken_over() {
    let cluster = Cluster::new("1@0 3@4 6", "").await;
    cluster.follow(3, 6).await;
    assert_eq!(cluster.follower.log().epochs(), [(1, 0), (3, 4)]);
    assert_eq!(bytes(&cluster.follower.log()), bytes(&cluster.leader.log));

    cluster.leader.append(3, 2);
    cluster.leader.commit(7);
    cluster.wait_for_high_watermark(7).await;
    assert_eq!(cluster.follower.log().end_offset(), 8);

    cluster.leader.log.delete_records(5).expect("it is there");
    cluster.leader.append(3, 1);
    cluster.leader.commit(9);
    cluster.wait_for_high_watermark(9).await;
    // The start follows the high watermark.
    wait_until(|| cluster.follower.log().start_offset() == 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_the_new_leader_lacks_are_truncated() {
    // (the leader's log, the follower's)
    for (leader, follower) in [
        ("1@0 3@10 20", "1@0 15"),
        ("1@0 4@10 6@12 20", "1@0 2@8 3@11 5@13 16"),
        ("1@0 9@3 12", "1@0 8@3 20"),
        ("5@0 3", ""),
    ] {
        let cluster = Cluster::new(leader, follower).await;
        let (log, followed) = (&cluster.leader.log, cluster.follower.log());
        cluster.follow(9, log.end_offset()).await;
        assert_eq!(bytes(&followed), bytes(log), "{follower}");
        assert_eq!(followed.epochs(), log.epochs(), "{follower}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_high_watermark_outlives_a_restart_but_not_the_records_below_it() {
    let cluster = Cluster::new("1@0 3@4 20", "1@0 9").await;
    let location = cluster.follower.location();
    location
        .directory
        .checkpoint_high_watermarks(|| [("t-0".to_owned(), 7)].into())
        .expect("it is written");
    cluster.follower.restore_high_watermark();
    assert_eq!(cluster.follower.high_watermark(), 7);
    // After an unclean election the new leader does not have them all, and is the only member of the ISR.
    let unclean = Leadership { isr: vec![LEADER], ..leadership(LEADER, 3) };
    cluster.leader.epoch.store(3, SeqCst);
    cluster.follower.set_leadership(unclean, 0);
    cluster.fetchers.follow([&cluster.follower]);
    cluster.wait_for_high_watermark(20).await;
    assert_eq!(bytes(&location.log), bytes(&cluster.leader.log));
    assert_eq!(location.directory.checkpointed_high_watermark("t-0"), Some(4));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_ended_before_the_leaders_begins_is_begun_anew() {
    let cluster = Cluster::new("1@0 20", "1@0 5").await;
    cluster.leader.log.delete_records(12).expect("it is there");
    cluster.follow(1, 20).await;
    let followed = cluster.follower.log();
    assert_eq!((followed.start_offset(), followed.end_offset()), (12, 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fetch_is_repeated_after_damaged_responses_and_transient_errors() {
    let cluster = Cluster::new("1@0 6", "").await;
    cluster.leader.damaged_responses_left.store(3, SeqCst);
    cluster.follow(1, 6).await;
    assert_eq!(bytes(&cluster.follower.log()), bytes(&cluster.leader.log));
    for transient in [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::UnknownLeaderEpoch,
        ErrorCode::UnknownTopicId,
        ErrorCode::KafkaStorageError,
    ] {
        cluster.leader.refusal.store(transient.code(), SeqCst);
        cluster.leader.append(1, 1);
        let end = cluster.leader.log.end_offset();
        cluster.leader.commit(end);
        cluster.wait_for_high_watermark(end).await;
        assert_eq!(cluster.leader.refusal.load(SeqCst), 0, "{transient:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_takes_nothing_from_the_previous_one() {
    let cluster = Cluster::new("1@0 6", "").await;
    cluster.follow(1, 6).await;
    cluster.lead(FOLLOWER, 2);
    let end = cluster.follower.log().end_offset();
    cluster.leader.append(1, 3);
    cluster.leader.commit(9);
    // The leadership returns to the same broker, in a later epoch.
    cluster.leader.log.assign_epoch(3).expect("it is noted");
    cluster.leader.epoch.store(3, SeqCst);
    assert_eq!(cluster.follower.log().end_offset(), end);
    cluster.lead(LEADER, 3);
    cluster.wait_for_high_watermark(9).await;
    assert_eq!(bytes(&cluster.follower.log()), bytes(&cluster.leader.log));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_leads_everything_has_no_fetchers() {
    let cluster = Cluster::new("1@0 6", "").await;
    cluster.lead(FOLLOWER, 1);
    cluster.lead(NO_LEADER, 2);
    assert_eq!(format!("{:?}", cluster.fetchers), "Fetchers(never needed)");
    cluster.follow(3, 6).await;
    assert_eq!(format!("{:?}", cluster.fetchers), "Fetchers(1)");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_fetcher_goes_on_where_the_one_before_was() {
    let cluster = Cluster::new("1@0 6", "").await;
    cluster.follow(1, 6).await;
    // Some of these numbers of fetchers move the partition to another fetcher.
    for per_broker in 2..20 {
        cluster.fetchers.set_limits(limits(per_broker, None));
        cluster.leader.append(1, 1);
        let end = cluster.leader.log.end_offset();
        cluster.leader.commit(end);
        cluster.wait_for_high_watermark(end).await;
    }
    let followed = cluster.fetchers.followed();
    assert_eq!(followed.len(), 1);
    assert_eq!((followed[0].leader, followed[0].lag), (LEADER, 0));
    assert!(!followed[0].has_failed);
    assert_eq!(bytes(&cluster.follower.log()), bytes(&cluster.leader.log));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_behind_has_another_connection_until_it_is_in_sync() {
    let cluster = Cluster::new("1@0 40", "").await;
    let fetched_by = |id: &str| *cluster.leader.last_client.lock().unwrap() == id;
    let outside = Leadership { isr: vec![LEADER], partition_epoch: 0, ..leadership(LEADER, 1) };
    cluster.follower.set_leadership(outside, 0);
    cluster.fetchers.follow([&cluster.follower]);
    cluster.wait_for_high_watermark(40).await;
    assert!(fetched_by(&format!("broker-{FOLLOWER}-fetcher-0-backlog")));

    cluster.lead(LEADER, 1);
    cluster.leader.append(1, 1);
    wait_until(|| fetched_by(&format!("broker-{FOLLOWER}-fetcher-0"))).await;
    cluster.leader.append(1, 1);
    cluster.leader.commit(42);
    cluster.wait_for_high_watermark(42).await;
    assert_eq!(bytes(&cluster.follower.log()), bytes(&cluster.leader.log));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_partition_comes_slowly() {
    let cluster = Cluster::new("1@0 40", "").await;
    let size = cluster.leader.log.size();
    // At this rate, the whole log takes a tenth of a second.
    cluster.fetchers.set_limits(limits(1, Some(10 * size)));
    let began = tokio::time::Instant::now();
    cluster.follow(1, 40).await;
    let (took, least) = (began.elapsed(), Duration::from_millis(50));
    assert!(least < took, "{took:?}");
    assert!(size <= cluster.fetchers.received_bytes());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_partition_waits_for_the_next_epoch() {
    let cluster = Cluster::new("1@0 6", "").await;
    cluster.follow(1, 6).await;
    cluster.leader.epoch.store(2, SeqCst);
    cluster.leader.append(1, 1);
    wait_until(|| cluster.fetchers.followed()[0].has_failed).await;
    cluster.leader.commit(7);
    cluster.lead(LEADER, 2);
    cluster.wait_for_high_watermark(7).await;
    assert!(!cluster.fetchers.followed()[0].has_failed);
}

/// The leader's machine has vanished. Its connection must not be waited for when it leads again.
#[tokio::test(flavor = "multi_thread")]
async fn a_fetch_is_given_up_when_its_broker_leads_nothing_any_more() {
    let cluster = Cluster::new("1@0 6", "").await;
    cluster.leader.is_silent.store(true, SeqCst);
    cluster.lead(LEADER, 1);
    wait_until(|| cluster.leader.ignored_requests.load(SeqCst) == 1).await;
    cluster.lead(NO_LEADER, 2);
    wait_until(|| cluster.leader.ignored_requests.load(SeqCst) == 0).await;
    cluster.leader.is_silent.store(false, SeqCst);
    cluster.follow(3, 6).await;
}

struct Cluster {
    leader: Arc<FakeLeader>,
    follower: Arc<Partition>,
    fetchers: Fetchers,
    _dirs: (tempfile::TempDir, tempfile::TempDir),
}

impl Cluster {
    /// Logs are written as `epoch@first offset ... end`.
    async fn new(leader: &str, follower: &str) -> Cluster {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let location = open(dirs.0.path(), LEADER);
        fill(&location.log, leader, LEADER);
        let leader = Arc::new(FakeLeader {
            committed: AtomicI64::new(location.log.end_offset()),
            epoch: AtomicI64::new(-1),
            log: location.log,
            damaged_responses_left: AtomicI64::new(0),
            refusal: AtomicI16::new(0),
            is_silent: AtomicBool::new(false),
            ignored_requests: AtomicI64::new(0),
            last_client: Mutex::default(),
            changed: Notify::new(),
            _directory: location.directory,
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        tokio::spawn(Arc::clone(&leader).listen(listener));

        let location = open(dirs.1.path(), FOLLOWER);
        fill(&location.log, follower, FOLLOWER);
        let name = PartitionName { topic: Arc::from("t"), topic_id: TOPIC, index: 0 };
        let follower = Partition::new(name, FOLLOWER, location, rules(), leadership(-1, 0), 0);
        let settings = FetcherSettings {
            node_id: FOLLOWER,
            broker_epoch: Arc::new(AtomicI64::new(5)),
            address_of: Box::new(move |_| Some(address.clone())),
            security: ConnectionSecurity::default(),
            is_throttled: Box::new(|_| true),
            now: || 0,
            wait_max: Duration::from_millis(500),
            min_bytes: 1,
            response_max_bytes: 1 << 20,
            partition_max_bytes: 300,
            backoff_max: Duration::from_millis(50),
            socket_timeout: 2 * TIMEOUT,
            quota_window: (Duration::from_millis(10), 11),
            cached_bytes: None,
        };
        let fetchers = Fetchers::new(settings, limits(1, None));
        Cluster { leader, follower: Arc::new(follower), fetchers, _dirs: dirs }
    }

    fn lead(&self, leader: i32, epoch: i32) {
        self.follower.set_leadership(leadership(leader, epoch), 0);
        self.fetchers.follow([&self.follower]);
    }

    async fn follow(&self, epoch: i32, until: i64) {
        self.leader.epoch.store(i64::from(epoch), SeqCst);
        self.lead(LEADER, epoch);
        self.wait_for_high_watermark(until).await;
    }

    /// Waits until the follower's high watermark is at `offset`.
    async fn wait_for_high_watermark(&self, offset: i64) {
        let waiter = Arc::new(Waiter::default());
        let _listening = self.follower.listen(FetchIsolation::ReadUncommitted, &waiter);
        let reached = async {
            while self.follower.high_watermark() != offset {
                waiter.woken().await;
            }
        };
        let reached = tokio::time::timeout(TIMEOUT, reached).await;
        let log = self.follower.log();
        reached.unwrap_or_else(|_| panic!("{} of {offset}: {:?}", log.end_offset(), log.epochs()));
    }
}

async fn wait_until(condition: impl Fn() -> bool) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while !condition() {
        assert!(tokio::time::Instant::now() < deadline, "it does not happen");
        tokio::task::yield_now().await;
    }
}

fn leadership(leader: i32, leader_epoch: i32) -> Leadership {
    Leadership {
        leader,
        leader_epoch,
        partition_epoch: leader_epoch,
        replicas: vec![LEADER, FOLLOWER],
        isr: vec![LEADER, FOLLOWER],
        min_insync_replicas: 1,
    }
}

fn limits(per_broker: usize, throttled_rate: Option<u64>) -> FetcherLimits {
    FetcherLimits { per_broker, throttled_rate }
}

fn rules() -> AdmissionRules {
    AdmissionRules {
        max_message_bytes: 1 << 20,
        max_decompressed_bytes: 1 << 20,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        compression: None,
        keys_required: false,
        schema_validation: Default::default(),
    }
}

fn open(dir: &Path, node_id: i32) -> LogLocation {
    let identity = NodeIdentity { cluster_id: "cluster".to_owned(), node_id };
    let directory = Directory::open(disk::real(), dir, &identity, 16, 0).unwrap();
    LogLocation {
        log: directory.load_log("t-0", LogSettings::default(), 0).unwrap(),
        directory: Arc::new(directory),
    }
}

/// Writes one record for each offset. From the second epoch on, a record's value is the id of the node that wrote it.
fn fill(log: &Log, text: &str, node: i32) {
    let Some((epochs, end)) = text.rsplit_once(' ') else {
        return;
    };
    let entry = |word: &str| -> (i32, i64) {
        let (epoch, start) = word.split_once('@').expect("epoch@offset");
        (epoch.parse().unwrap(), start.parse().unwrap())
    };
    let epochs: Vec<(i32, i64)> = epochs.split(' ').map(entry).collect();
    let end: i64 = end.parse().expect("an offset");
    for (at, (epoch, start)) in epochs.iter().enumerate() {
        let until = epochs.get(at + 1).map_or(end, |next| next.1);
        let author = if at == 0 { 0 } else { node };
        (*start..until).for_each(|_| append(log, *epoch, author));
    }
}

fn append(log: &Log, epoch: i32, author: i32) {
    let mut batch = BatchBuilder::new();
    batch.push(0, None, Some(format!("{author}").as_bytes()), &[]);
    let batch = batch.build().expect("a small batch");
    log.append(&batch, epoch, 0).expect("it is written");
}

fn bytes(log: &Log) -> Bytes {
    let read = log.read(log.start_offset(), 1 << 20, true, log.end_offset());
    read.and_then(|slice| slice.read()).expect("it is there")
}

struct FakeLeader {
    log: Arc<Log>,
    /// The leader epoch that requests must have, or -1 to accept any.
    epoch: AtomicI64,
    committed: AtomicI64,
    /// The number of further responses that are damaged.
    damaged_responses_left: AtomicI64,
    /// The error code for the partition in the next response, unless it is 0.
    refusal: AtomicI16,
    is_silent: AtomicBool,
    /// The number of open connections with a request that arrived while the leader was silent.
    ignored_requests: AtomicI64,
    /// The client id of the latest request.
    last_client: Mutex<String>,
    changed: Notify,
    _directory: Arc<Directory>,
}

impl FakeLeader {
    fn append(&self, epoch: i32, count: usize) {
        (0..count).for_each(|_| append(&self.log, epoch, LEADER));
        self.changed.notify_waiters();
    }

    fn commit(&self, offset: i64) {
        self.committed.store(offset, SeqCst);
        self.changed.notify_waiters();
    }

    async fn listen(self: Arc<Self>, listener: TcpListener) {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(Arc::clone(&self).serve(socket));
        }
    }

    async fn serve(self: Arc<Self>, mut socket: TcpStream) {
        let sent_watermark = Mutex::new(-1);
        while let Ok(size) = socket.read_u32().await {
            let mut frame = vec![0; size as usize];
            socket.read_exact(&mut frame).await.expect("a request");
            let mut frame = Bytes::from(frame);
            let (key, version) = (frame.slice(0..2).get_i16(), frame.slice(2..4).get_i16());
            if key == FetchRequest::KEY && self.is_silent.load(SeqCst) {
                self.ignored_requests.fetch_add(1, SeqCst);
                socket.read_u8().await.expect_err("one request at a time");
                self.ignored_requests.fetch_sub(1, SeqCst);
                return;
            }
            let mut body = BytesMut::new();
            let correlation_id = frame.slice(4..8).get_i32();
            body.put_i32(correlation_id);
            if key == ApiVersionsRequest::KEY {
                versions().encode(&mut body, version).expect("it encodes");
            } else {
                let header = match key {
                    FetchRequest::KEY => FetchRequest::header_version(version),
                    _ => ListOffsetsRequest::header_version(version),
                };
                let header = RequestHeader::decode(&mut frame, header).expect("a header");
                *self.last_client.lock().unwrap() = header.client_id.unwrap().to_string();
                // The response's header has no tagged fields.
                body.put_u8(0);
                if key == FetchRequest::KEY {
                    let request = FetchRequest::decode(&mut frame, version).expect("a Fetch");
                    assert_eq!(request.replica_state.replica_id.0, FOLLOWER);
                    assert_eq!(request.replica_state.replica_epoch, 5);
                    let response = self.fetch(&request, &sent_watermark).await;
                    response.encode(&mut body, version).expect("it encodes");
                } else {
                    let request = ListOffsetsRequest::decode(&mut frame, version);
                    let response = self.list_offsets(&request.expect("a ListOffsets"));
                    response.encode(&mut body, version).expect("it encodes");
                }
            }
            let size = u32::try_from(body.len()).expect("a small response");
            let mut frame = size.to_be_bytes().to_vec();
            frame.extend_from_slice(&body);
            if socket.write_all(&frame).await.is_err() {
                return;
            }
        }
    }

    /// Serves a Fetch without a session. It responds as soon as it has something that it has not sent on this connection.
    async fn fetch(&self, request: &FetchRequest, sent_watermark: &Mutex<i64>) -> FetchResponse {
        let Some(topic) = request.topics.first() else {
            return FetchResponse::default();
        };
        assert_eq!(topic.topic_id, TOPIC);
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap());
        let deadline = tokio::time::Instant::now() + wait;
        loop {
            let changed = self.changed.notified();
            let data = self.partition(&topic.partitions[0]);
            let has_changed = data.error_code != 0
                || 0 <= data.diverging_epoch.epoch
                || data.records.as_ref().is_some_and(|records| !records.is_empty())
                || *sent_watermark.lock().unwrap() != data.high_watermark;
            if has_changed || tokio::time::timeout_at(deadline, changed).await.is_err() {
                *sent_watermark.lock().unwrap() = data.high_watermark;
                let topic = FetchableTopicResponse::default()
                    .with_topic_id(TOPIC)
                    .with_partitions(vec![data]);
                return FetchResponse::default().with_responses(vec![topic]);
            }
        }
    }

    /// Responds for one partition by the rules of Apache Kafka's leader.
    fn partition(&self, request: &FetchPartition) -> PartitionData {
        let refused = |code: ErrorCode| PartitionData::default().with_error_code(code.code());
        let refusal = self.refusal.swap(0, SeqCst);
        if refusal != 0 {
            return PartitionData::default().with_error_code(refusal);
        }
        let epoch = self.epoch.load(SeqCst);
        if 0 <= epoch && i64::from(request.current_leader_epoch) != epoch {
            return refused(if i64::from(request.current_leader_epoch) < epoch {
                ErrorCode::FencedLeaderEpoch
            } else {
                ErrorCode::UnknownLeaderEpoch
            });
        }
        let (offset, start) = (request.fetch_offset, self.log.start_offset());
        let data = PartitionData::default()
            .with_high_watermark(self.committed.load(SeqCst))
            .with_log_start_offset(start);
        if 0 <= request.last_fetched_epoch {
            let (epoch, end_offset) = self.log.end_offset_for_epoch(request.last_fetched_epoch);
            if epoch < 0 || offset < start {
                return refused(ErrorCode::OffsetOutOfRange);
            }
            if epoch < request.last_fetched_epoch || end_offset < offset {
                let diverging =
                    EpochEndOffset::default().with_epoch(epoch).with_end_offset(end_offset);
                return data.with_diverging_epoch(diverging);
            }
        }
        let max_bytes = usize::try_from(request.partition_max_bytes).unwrap();
        let read = self.log.read(offset, max_bytes, true, self.log.end_offset());
        let Ok(slice) = read else {
            return refused(ErrorCode::OffsetOutOfRange);
        };
        let mut records = slice.read().expect("it is there").to_vec();
        if !records.is_empty() && 0 < self.damaged_responses_left.fetch_sub(1, SeqCst) {
            // The damage is in the first record.
            let last = Batch::whole(records.clone().into()).expect("batches")[0].header().size - 1;
            records[last] ^= 1;
        }
        data.with_records(Some(records.into()))
    }

    fn list_offsets(&self, request: &ListOffsetsRequest) -> ListOffsetsResponse {
        assert_eq!(request.replica_id.0, FOLLOWER);
        let topic = &request.topics[0];
        let offset = match topic.partitions[0].timestamp {
            -1 => self.log.end_offset(),
            -2 => self.log.start_offset(),
            time => panic!("{time} was requested"),
        };
        let partition = ListOffsetsPartitionResponse::default().with_offset(offset);
        let topic = ListOffsetsTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(vec![partition]);
        ListOffsetsResponse::default().with_topics(vec![topic])
    }
}

fn versions() -> ApiVersionsResponse {
    let row = |(key, max): (ApiKey, i16)| {
        ApiVersion::default().with_api_key(key as i16).with_max_version(max)
    };
    let served = [(ApiKey::ApiVersions, 4), (ApiKey::Fetch, 18), (ApiKey::ListOffsets, 10)];
    ApiVersionsResponse::default().with_api_keys(served.into_iter().map(row).collect())
}
