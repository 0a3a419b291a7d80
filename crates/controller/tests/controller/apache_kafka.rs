//! A broker follows the metadata of Apache Kafka's controllers. The controllers here are mocks that respond as Apache Kafka 4.4.0 does.
//!
//! `kafka/` has the metadata log of such a cluster, and one of its snapshots. Its quorum is dynamic (`kraft.version` 1). The metadata
//! includes an ACL, a quota and a SCRAM user.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use cluster::ClusterImage;
use controller::metadata::{
    self, ControllerAddress, ControllerLocation, ControllerLocator, FollowedMetadata,
    FollowerSetup, ImageChannel,
};
use kafka_protocol::{
    messages::{
        ApiVersionsRequest, ApiVersionsResponse, BrokerId, FetchRequest, FetchResponse,
        FetchSnapshotRequest, FetchSnapshotResponse, RequestHeader,
        api_versions_response::ApiVersion,
        fetch_request::FetchPartition,
        fetch_response::{
            EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
            SnapshotId,
        },
        fetch_snapshot_response::{PartitionSnapshot, TopicSnapshot},
    },
    protocol::{Decodable, Encodable, Request},
};
use network::stream::ConnectionSecurity;
use protocol::{api::ApiKey, batch::Batch, error::ErrorCode};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
};
use uuid::Uuid;

const CLUSTER_ID: &str = "sordini-compat-testsAA";

const LOG: &[u8] = include_bytes!("kafka/00000000000000000000.log");

/// The state that the log has before `SNAPSHOT_END`.
const SNAPSHOT: &[u8] = include_bytes!("kafka/00000000000000000125-0000000002.checkpoint");
const SNAPSHOT_END: i64 = 125;

/// The epoch of the log's records.
const EPOCH: i32 = 2;

/// Two batches of the log end here. The second creates the topic `txn-commit`.
const BEFORE_TOPIC: i64 = 175;
const END: i64 = 179;

const BROKER: i32 = 11;

/// Longer than any step takes, for a test that would otherwise never end.
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_told_of_one_controller_finds_the_active_one_and_its_metadata() {
    let quorum = Quorum::start(2).await;
    quorum.commit(-1);
    let follow = tokio::spawn(metadata::follow(quorum.setup(&[1])));
    quorum.until_fetched(SNAPSHOT_END).await;
    assert!(!follow.is_finished(), "the high watermark is still unknown");
    quorum.commit(BEFORE_TOPIC);
    let FollowedMetadata { images, active, .. } =
        follow.await.expect("no panic").expect("the metadata");

    let image = images.current();
    assert_eq!(image.offset, BEFORE_TOPIC - 1);
    assert_eq!(image.brokers.keys().copied().collect::<Vec<_>>(), [10, 11, 12]);
    let topic = image.topic("t").expect("the topic");
    assert_eq!(topic.partitions.len(), 4);
    assert_eq!(image.feature("metadata.version"), 33);
    assert_eq!((image.acls.len(), image.quotas().len(), image.credentials().len()), (1, 1, 1));
    assert!(image.topic("txn-commit").is_none());
    assert_eq!(active.location().await, quorum.location(2));

    quorum.commit(END);
    until(&images, |image| image.topic("txn-commit").is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_controller_is_found_by_what_the_others_say() {
    let quorum = Quorum::start(2).await;
    let FollowedMetadata { images, active, .. } = quorum.follow(&[1]).await;
    quorum.elect(3, EPOCH + 1);
    left(&active, quorum.location(2)).await;
    assert_eq!(active.location().await, quorum.location(3));
    quorum.commit(END);
    until(&images, |image| image.topic("txn-commit").is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_has_lost_what_was_committed_is_not_followed() {
    let quorum = Quorum::start(1).await;
    let followed = quorum.follow(&[1]).await;
    quorum.state.send_modify(|state| state.is_cut = true);
    let why = tokio::time::timeout(TIMEOUT, followed.task.failed()).await;
    let why = why.expect("the broker finds it").to_string();
    assert!(why.contains("has lost records"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn controllers_of_another_cluster_are_refused() {
    let quorum = Quorum::start(1).await;
    let mut setup = quorum.setup(&[1]);
    setup.cluster_id = "another".to_owned();
    let refused = metadata::follow(setup).await.err().expect("a refusal");
    assert!(refused.to_string().contains("another cluster"), "{refused}");
}

/// Apache Kafka's controllers would take its questions for those of the controller.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_the_id_of_a_controller_is_refused() {
    let quorum = Quorum::start(1).await;
    for id in [1, 3] {
        let mut setup = quorum.setup(&[1]);
        setup.node_id = id;
        let refused = metadata::follow(setup).await.err().expect("a refusal");
        let why = format!("node {id} is a controller of this cluster");
        assert!(refused.to_string().starts_with(&why), "{refused}");
    }
}

async fn until(images: &ImageChannel, is_so: impl Fn(&ClusterImage) -> bool) {
    let mut images = images.watch();
    let wait = images.wait_for(|image| is_so(image));
    tokio::time::timeout(TIMEOUT, wait).await.expect("it becomes so").expect("it is followed");
}

async fn left(active: &ControllerLocator, location: ControllerLocation) {
    let left = tokio::time::timeout(TIMEOUT, active.moved_from(&location));
    left.await.expect("another controller is found");
}

/// Three controllers.
struct Quorum {
    addresses: BTreeMap<i32, SocketAddr>,
    state: watch::Sender<State>,
    /// The highest fetch offset that the broker has sent.
    fetch_offset: watch::Sender<i64>,
}

#[derive(Debug, Clone, Copy)]
struct State {
    leader: i32,
    epoch: i32,
    high_watermark: i64,
    /// Has the active controller less than was committed?
    is_cut: bool,
}

impl Quorum {
    async fn start(leader: i32) -> Arc<Quorum> {
        let mut listeners = BTreeMap::new();
        for id in 1..=3 {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            listeners.insert(id, listener);
        }
        let address = |(id, it): (&i32, &TcpListener)| (*id, it.local_addr().expect("an address"));
        let quorum = Arc::new(Quorum {
            addresses: listeners.iter().map(address).collect(),
            state: watch::Sender::new(State {
                leader,
                epoch: EPOCH,
                high_watermark: BEFORE_TOPIC,
                is_cut: false,
            }),
            fetch_offset: watch::Sender::new(0),
        });
        for (id, listener) in listeners {
            let quorum = Arc::clone(&quorum);
            tokio::spawn(async move {
                while let Ok((socket, _)) = listener.accept().await {
                    tokio::spawn(Arc::clone(&quorum).serve(id, socket));
                }
            });
        }
        quorum
    }

    fn commit(&self, high_watermark: i64) {
        self.state.send_modify(|state| state.high_watermark = high_watermark);
    }

    fn elect(&self, leader: i32, epoch: i32) {
        self.state.send_modify(|state| {
            state.leader = leader;
            state.epoch = epoch;
        });
    }

    fn location(&self, id: i32) -> ControllerLocation {
        ControllerLocation::At(self.addresses[&id].to_string())
    }

    /// Returns the setup of a broker that is told of these controllers, as by `controller.quorum.bootstrap.servers`.
    fn setup(&self, known: &[i32]) -> FollowerSetup {
        let address =
            |id: &i32| ControllerAddress { id: None, address: self.addresses[id].to_string() };
        FollowerSetup {
            node_id: BROKER,
            cluster_id: CLUSTER_ID.to_owned(),
            directory: Uuid::from_u128(7),
            controllers: known.iter().map(address).collect(),
            listener: Some("CONTROLLER".to_owned()),
            security: ConnectionSecurity::default(),
        }
    }

    async fn follow(&self, known: &[i32]) -> FollowedMetadata {
        let follow = metadata::follow(self.setup(known));
        let followed = tokio::time::timeout(TIMEOUT, follow).await;
        followed.expect("in time").expect("the metadata")
    }

    async fn until_fetched(&self, offset: i64) {
        let mut offsets = self.fetch_offset.subscribe();
        let wait = offsets.wait_for(|it| offset <= *it);
        let fetched = tokio::time::timeout(TIMEOUT, wait).await;
        fetched.expect("in time").expect("it is served");
    }

    async fn serve(self: Arc<Self>, id: i32, mut socket: TcpStream) {
        while let Ok(size) = socket.read_u32().await {
            let mut frame = vec![0; size as usize];
            socket.read_exact(&mut frame).await.expect("a request");
            let mut frame = Bytes::from(frame);
            let (key, version) = (frame.slice(0..2).get_i16(), frame.slice(2..4).get_i16());
            let mut response = BytesMut::new();
            response.put_i32(frame.slice(4..8).get_i32());
            let encoded = match key {
                ApiVersionsRequest::KEY => versions().encode(&mut response, version),
                FetchRequest::KEY => {
                    let request: FetchRequest = request(&mut frame, version);
                    response.put_u8(0);
                    self.fetch(id, &request).await.encode(&mut response, version)
                }
                _ => {
                    let request: FetchSnapshotRequest = request(&mut frame, version);
                    response.put_u8(0);
                    snapshot(&request).encode(&mut response, version)
                }
            };
            encoded.expect("it encodes");
            let size = u32::try_from(response.len()).expect("a small response");
            let mut frame = size.to_be_bytes().to_vec();
            frame.extend_from_slice(&response);
            if socket.write_all(&frame).await.is_err() {
                return;
            }
        }
    }

    /// Mirrors `KafkaRaftClient.handleFetchRequest`.
    async fn fetch(&self, id: i32, request: &FetchRequest) -> FetchResponse {
        if request.cluster_id.as_deref() != Some(CLUSTER_ID) {
            let code = ErrorCode::InconsistentClusterId.code();
            return FetchResponse::default().with_error_code(code);
        }
        assert!(0 < request.replica_state.replica_id.0);
        let requested = &request.topics[0].partitions[0];
        let mut states = self.state.subscribe();
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).expect("a time"));
        let deadline = tokio::time::Instant::now() + wait;
        loop {
            let state = *states.borrow_and_update();
            let data = partition(id, requested, state);
            let is_news = data.error_code != 0
                || data.snapshot_id != SnapshotId::default()
                || data.diverging_epoch != EpochEndOffset::default()
                || data.records.as_ref().is_some_and(|it| !it.is_empty())
                || requested.high_watermark < data.high_watermark;
            if is_news || tokio::time::timeout_at(deadline, states.changed()).await.is_err() {
                self.fetch_offset.send_if_modified(|known| {
                    let is_more = *known < requested.fetch_offset;
                    *known = requested.fetch_offset.max(*known);
                    is_more
                });
                let address = self.addresses[&state.leader];
                let endpoint = NodeEndpoint::default()
                    .with_node_id(BrokerId(state.leader))
                    .with_host(address.ip().to_string().into())
                    .with_port(address.port().into());
                let topic = FetchableTopicResponse::default()
                    .with_topic_id(request.topics[0].topic_id)
                    .with_partitions(vec![data]);
                return FetchResponse::default()
                    .with_responses(vec![topic])
                    .with_node_endpoints(vec![endpoint]);
            }
        }
    }
}

fn partition(id: i32, requested: &FetchPartition, state: State) -> PartitionData {
    let leader = LeaderIdAndEpoch::default()
        .with_leader_id(BrokerId(state.leader))
        .with_leader_epoch(state.epoch);
    let data = PartitionData::default().with_current_leader(leader);
    let refused = |code: ErrorCode| data.clone().with_error_code(code.code());
    if requested.current_leader_epoch < state.epoch {
        return refused(ErrorCode::FencedLeaderEpoch);
    }
    assert_eq!(requested.current_leader_epoch, state.epoch);
    if id != state.leader {
        return refused(ErrorCode::NotLeaderOrFollower);
    }
    if state.is_cut {
        let end = EpochEndOffset::default().with_epoch(EPOCH).with_end_offset(SNAPSHOT_END);
        return data.with_diverging_epoch(end);
    }
    let data = data.with_high_watermark(state.high_watermark);
    if requested.fetch_offset == 0 {
        let id = SnapshotId::default().with_end_offset(SNAPSHOT_END).with_epoch(EPOCH);
        return data.with_snapshot_id(id);
    }
    assert_eq!(requested.last_fetched_epoch, EPOCH);
    // Also what is not committed yet.
    let batches = Batch::split(Bytes::from_static(LOG)).expect("batches");
    let new = batches.iter();
    let new = new.filter(|batch| requested.fetch_offset <= batch.header().last_offset());
    let records: Vec<u8> = new.flat_map(|batch| batch.bytes().to_vec()).collect();
    data.with_records(Some(records.into()))
}

/// In pieces that end anywhere.
fn snapshot(request: &FetchSnapshotRequest) -> FetchSnapshotResponse {
    const PIECE: usize = 1000;
    let requested = &request.topics[0].partitions[0];
    assert_eq!(requested.snapshot_id.end_offset, SNAPSHOT_END);
    let from = usize::try_from(requested.position).expect("a position");
    let to = SNAPSHOT.len().min(from + PIECE);
    let partition = PartitionSnapshot::default()
        .with_size(i64::try_from(SNAPSHOT.len()).expect("a small file"))
        .with_position(requested.position)
        .with_unaligned_records(Bytes::from_static(&SNAPSHOT[from..to]));
    let topic = TopicSnapshot::default()
        .with_name(request.topics[0].name.clone())
        .with_partitions(vec![partition]);
    FetchSnapshotResponse::default().with_topics(vec![topic])
}

fn request<R: Request>(frame: &mut Bytes, version: i16) -> R {
    RequestHeader::decode(frame, R::header_version(version)).expect("a header");
    R::decode(frame, version).expect("a request")
}

fn versions() -> ApiVersionsResponse {
    let served =
        [(ApiKey::ApiVersions, 0, 4), (ApiKey::Fetch, 4, 18), (ApiKey::FetchSnapshot, 0, 1)];
    let served = served.map(|(key, min, max)| {
        ApiVersion::default().with_api_key(key as i16).with_min_version(min).with_max_version(max)
    });
    ApiVersionsResponse::default().with_api_keys(served.to_vec())
}
