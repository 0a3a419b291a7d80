//! The requests of a round to the brokers of a source. Nothing here knows the destination.
//!
//! - The brokers are called at the same time, and the requests to one are pipelined. A step therefore takes one round trip, even where
//!   Apache Kafka 2.8 needs a request for each group.
//! - A frozen broker accepts requests and never responds. The reader stops waiting for it once the other brokers say that it has left.
//! - An error is a sentence for the operator.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

use client::{
    BrokerDialer, BrokerError, Client, EARLIEST, Error, LATEST, OffsetQuery, broker_addresses,
    list_offsets_request, listed_offsets, metadata_request, refused,
};
use cluster::Configs;
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use kafka_protocol::messages::DescribeClusterRequest;
use network::peer::Peer;
use protocol::{message::Message, topic_name::OFFSETS};
use tokio::time::{sleep, timeout};

use super::{
    round::PartitionOffsets,
    topology::{SourceTopology, TopicSet},
};
use crate::{source::explain, topic_settings};

/// These versions have topic ids.
pub(super) const METADATA: RangeInclusive<i16> = 10..=12;

pub(super) const DESCRIBE_CLUSTER: RangeInclusive<i16> = 0..=1;

/// These versions have the current leader epoch.
const LIST_OFFSETS: RangeInclusive<i16> = 4..=7;

/// The most brokers whose responses are in memory at a time.
const CALLS_MAX: usize = 16;

const BROKERS_MAX: usize = 1_000;

/// While a broker does not respond, the reader checks at this interval whether it has left. The other brokers get the timeout for that.
const DEPARTURE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const DEPARTURE_CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// The operator is told of a broker that has not responded for this long.
const SILENCE_REPORTED_AFTER: Duration = Duration::from_secs(2);

const CONSUMER_REPLICA_ID: i32 = -1;

/// With this id, ListOffsets also counts the records above the high watermark. It needs no more permissions than a consumer has.
const DEBUGGING_REPLICA_ID: i32 = -2;

/// The offset of a log that [`SourceReader::offsets`] reads.
#[derive(Clone, Copy)]
pub(super) enum LogBoundary {
    Start,
    HighWatermark,
    End,
}

/// The requests for each broker, by its id.
pub(super) type BrokerRequests<R> = BTreeMap<i32, Vec<R>>;

/// The topics whose metadata [`SourceReader::topology`] reads.
pub(super) struct TopicQuery<'a> {
    /// These topics are requested by name, which reveals whether the source lacks them or hides them.
    pub(super) names: BTreeSet<String>,
    /// Whether the brokers also list all their topics.
    pub(super) lists_all: bool,
    pub(super) is_wanted: &'a (dyn Fn(&str) -> bool + Sync),
}

/// The connections to the brokers of one source.
pub(crate) struct SourceReader {
    dialer: Arc<BrokerDialer>,
    /// The `host:port` of each broker that the last metadata has listed.
    addresses: BTreeMap<i32, String>,
    /// The connections whose last call has succeeded.
    peers: BTreeMap<i32, Peer>,
    /// The brokers that have failed since the metadata was last read. Further calls to them fail at once, without another timeout.
    failures: BTreeMap<i32, String>,
    /// The source logs each denial, so the reader requests `__consumer_offsets` by name only until the first.
    hides_offsets_topic: bool,
    /// The number of topics, partitions and groups that the source has had to describe although they are not copied.
    pub(super) uncopied_count: usize,
    on_silence: Box<dyn Fn(&str) + Send + Sync>,
}

impl SourceReader {
    /// Finds the brokers through `client`. `on_silence` gets a sentence while a broker keeps a call waiting.
    pub(crate) async fn new(
        client: &mut Client,
        on_silence: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Self, Error> {
        Ok(Self {
            addresses: client.brokers().await?,
            dialer: client.dialer(),
            peers: BTreeMap::new(),
            failures: BTreeMap::new(),
            hides_offsets_topic: false,
            uncopied_count: 0,
            on_silence: Box::new(on_silence),
        })
    }

    /// Whether no broker has responded to the last request for metadata. Only the bootstrap servers can help then.
    pub(super) fn is_lost(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Reads the metadata from every broker that any of them lists. The topology also has `__consumer_offsets`, if the source shows it.
    pub(super) async fn topology(
        &mut self,
        query: &TopicQuery<'_>,
    ) -> Result<SourceTopology, String> {
        self.failures.clear();
        let mut names = Vec::from_iter(query.names.iter().map(String::as_str));
        names.extend((!self.hides_offsets_topic).then_some(OFFSETS));
        let is_wanted = |name: &str| name == OFFSETS || (query.is_wanted)(name);
        let request = metadata_request((!query.lists_all).then_some(&names[..]));
        let mut topology = SourceTopology::default();
        let (mut merged, mut failure, mut uncopied_count) = (Ok(()), None, 0);
        let (mut listed, mut called, mut responding) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        loop {
            let mut requests = self.to_all(&request);
            requests.retain(|id, _| called.insert(*id));
            if requests.is_empty() {
                break;
            }
            let calling = self.call(METADATA, requests, |id, _, response| {
                responding.insert(id);
                for (id, address) in broker_addresses(&response) {
                    if listed.len() <= BROKERS_MAX {
                        listed.insert(id, address);
                    }
                }
                match topology.merge(&response.topics, is_wanted) {
                    Ok(count) => uncopied_count = count.max(uncopied_count),
                    Err(why) => merged = Err(why),
                }
                Ok(())
            });
            failure = calling.await.err().or(failure);
            if BROKERS_MAX < listed.len() {
                self.addresses.clear();
                return Err(format!("The source lists more than {BROKERS_MAX} brokers."));
            }
            self.addresses.clone_from(&listed);
        }
        self.peers.retain(|id, _| listed.contains_key(id));
        self.uncopied_count += uncopied_count;
        merged?;
        let failure = failure.unwrap_or_else(|| "The source lists no broker.".to_owned());
        if self.is_lost() {
            return Err(failure);
        }
        let silent = BTreeSet::from_iter(listed.into_keys().filter(|id| !responding.contains(id)));
        if !silent.is_empty() && !self.forget_if_departed(&silent).await {
            topology.silence = Some(failure);
        }
        names.retain(|it| !topology.has(it));
        if query.lists_all && !names.is_empty() {
            let requests = self.to_any(vec![metadata_request(Some(&names[..]))]);
            let calling = self.call(METADATA, requests, |_, _, response| {
                topology.merge(&response.topics, is_wanted).map(drop)
            });
            calling.await?;
        }
        self.hides_offsets_topic = topology.settle_offsets_topic(self.hides_offsets_topic);
        Ok(topology)
    }

    /// Reads one boundary of all partitions, from the leaders that `topics` names and in their epochs.
    pub(super) async fn offsets(
        &mut self,
        topics: &TopicSet,
        boundary: LogBoundary,
    ) -> Result<PartitionOffsets, String> {
        let (timestamp, replica_id) = match boundary {
            LogBoundary::Start => (EARLIEST, CONSUMER_REPLICA_ID),
            LogBoundary::HighWatermark => (LATEST, CONSUMER_REPLICA_ID),
            LogBoundary::End => (LATEST, DEBUGGING_REPLICA_ID),
        };
        let mut by_leader: BTreeMap<i32, Vec<OffsetQuery<'_>>> = BTreeMap::new();
        for (topic, (_, index), leader) in topics.partitions() {
            if leader.id < 0 {
                return Err(format!("{topic}-{index} has no leader at the source."));
            }
            let query = OffsetQuery { topic, index, timestamp, leader_epoch: leader.epoch };
            by_leader.entry(leader.id).or_default().push(query);
        }
        let mut requests = BrokerRequests::new();
        for (leader, queries) in by_leader {
            let request = list_offsets_request(&queries).with_replica_id(replica_id.into());
            requests.insert(leader, vec![request]);
        }
        let mut offsets = PartitionOffsets::new();
        self.call(LIST_OFFSETS, requests, |_, _, response| {
            for (name, index, listed) in listed_offsets(&response) {
                let subject = || format!("the offsets of {name}-{index}");
                let offset = listed.map_err(|err| refuses(&subject(), &err))?.offset;
                // -1 means unknown. Taken as 0, it would let the offsets of groups overtake the records.
                let key = topics.key(name, index).filter(|_| 0 <= offset);
                offsets.extend(key.map(|key| (key, offset)));
            }
            Ok(())
        })
        .await?;
        let missing = topics.partitions().find(|(_, key, _)| !offsets.contains_key(key));
        let Some((name, (_, index), _)) = missing else { return Ok(offsets) };
        Err(format!("The source knows no offset of {name}-{index}."))
    }

    /// Reads the settings of each topic, or the reason why they are unknown.
    ///
    /// `leaders` has the leader of each topic's first partition. Another broker could be cut off, and still have old settings.
    pub(super) async fn settings(
        &mut self,
        leaders: &BTreeMap<String, i32>,
    ) -> BTreeMap<String, Result<Configs, String>> {
        let mut by_broker: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        for (name, leader) in leaders {
            let broker = if *leader < 0 { self.any_broker() } else { *leader };
            by_broker.entry(broker).or_default().push(name.clone());
        }
        let requests = by_broker.iter().map(|(id, names)| (*id, topic_settings::requests(names)));
        let requests = BrokerRequests::from_iter(requests);
        let mut described = BTreeMap::new();
        let calling = self.call(topic_settings::VERSIONS, requests, |_, _, response| {
            for result in &response.results {
                let name = result.resource_name.as_str();
                if leaders.contains_key(name) {
                    let subject = || format!("the settings of {name} (DESCRIBE_CONFIGS)");
                    let checked = check(result.error_code, subject);
                    described.insert(
                        name.to_owned(),
                        checked.map(|()| topic_settings::translate(result)),
                    );
                }
            }
            Ok(())
        });
        let failure = calling.await.err();
        for name in leaders.keys() {
            let omitted = || format!("The source has not described the settings of {name}.");
            described
                .entry(name.clone())
                .or_insert_with(|| Err(failure.clone().unwrap_or_else(omitted)));
        }
        described
    }

    pub(super) fn to_all<R: Clone>(&self, request: &R) -> BrokerRequests<R> {
        self.addresses.keys().map(|id| (*id, vec![request.clone()])).collect()
    }

    pub(super) fn to_any<R>(&self, requests: Vec<R>) -> BrokerRequests<R> {
        [(self.any_broker(), requests)].into()
    }

    /// Prefers a broker whose last call has succeeded.
    pub(super) fn any_broker(&self) -> i32 {
        self.peers.keys().chain(self.addresses.keys()).next().copied().unwrap_or(-1)
    }

    /// Whether a connected broker serves this version.
    pub(super) fn serves<R: Message>(&self, id: i32, version: i16) -> bool {
        self.peers.get(&id).is_some_and(|it| it.common_version(R::key(), version..=version).is_ok())
    }

    /// Passes each response to `take`, with its broker and its request. The first error is returned after all brokers have been called.
    pub(super) async fn call<R: Message>(
        &mut self,
        versions: RangeInclusive<i16>,
        requests: BrokerRequests<R>,
        mut take: impl FnMut(i32, &R, R::Response) -> Result<(), String>,
    ) -> Result<(), String> {
        let dialer = Arc::clone(&self.dialer);
        let mut unsent = requests.iter();
        let (mut calls, mut pending) = (FuturesUnordered::new(), BTreeSet::new());
        let mut outcome = Ok(());
        loop {
            while pending.len() < CALLS_MAX
                && let Some((&id, requests)) = unsent.next()
            {
                if requests.is_empty() {
                    continue;
                }
                if let Some(why) = self.failures.get(&id) {
                    outcome = outcome.and(Err(why.clone()));
                    continue;
                }
                pending.insert(id);
                let calling =
                    exchange(&dialer, self.take_connection(id), versions.clone(), requests);
                calls.push(async move { (id, requests, calling.await) });
            }
            if pending.is_empty() {
                return outcome;
            }
            let ended = tokio::select! {
                biased;
                ended = calls.next() => ended,
                () = self.wait_for_departure(&pending) => None,
            };
            let Some((id, requests, result)) = ended else {
                calls.clear();
                let id = std::mem::take(&mut pending).pop_first().unwrap_or(-1);
                outcome = outcome.and(Err(format!("Broker {id} has left the source's cluster.")));
                continue;
            };
            pending.remove(&id);
            let taken = match result {
                Ok((peer, responses)) => {
                    self.peers.insert(id, peer);
                    let mut pairs = requests.iter().zip(responses);
                    pairs.try_for_each(|(request, response)| take(id, request, response))
                }
                Err(err) => {
                    if err.is_retriable() {
                        self.failures.insert(id, unreadable(&err));
                    }
                    Err(unreadable(&err))
                }
            };
            outcome = outcome.and(taken);
        }
    }

    /// Returns when all these brokers have left the source's cluster.
    async fn wait_for_departure(&mut self, silent: &BTreeSet<i32>) {
        let began = Instant::now();
        loop {
            sleep(DEPARTURE_CHECK_INTERVAL).await;
            if let Some(id) = silent.first().filter(|_| SILENCE_REPORTED_AFTER <= began.elapsed()) {
                (self.on_silence)(&format!("Broker {id} of the source does not respond."));
            }
            if self.forget_if_departed(silent).await {
                return;
            }
        }
    }

    /// Forgets these brokers and returns true if others have responded, and none of those counts any of them as alive.
    ///
    /// Metadata cannot tell that, because sordini goes on listing a crashed broker for a while. DescribeCluster omits every fenced broker.
    async fn forget_if_departed(&mut self, silent: &BTreeSet<i32>) -> bool {
        let dialer = Arc::clone(&self.dialer);
        let requests = [DescribeClusterRequest::default()];
        let mut others = Vec::from_iter(self.addresses.keys().copied());
        others.retain(|id| !silent.contains(id) && !self.failures.contains_key(id));
        others.truncate(CALLS_MAX);
        let mut calls = Vec::new();
        for id in &others {
            let calling = exchange(&dialer, self.take_connection(*id), DESCRIBE_CLUSTER, &requests);
            calls.push(timeout(DEPARTURE_CHECK_TIMEOUT, calling));
        }
        let results = join_all(calls).await;
        let mut alive = BTreeSet::new();
        for (id, result) in others.into_iter().zip(results) {
            if let Ok(Ok((peer, responses))) = result {
                self.peers.insert(id, peer);
                alive.extend(responses.iter().flat_map(|it| &it.brokers).map(|it| it.broker_id.0));
            }
        }
        let have_departed = !alive.is_empty() && alive.is_disjoint(silent);
        if have_departed {
            self.addresses.retain(|id, _| !silent.contains(id));
        }
        have_departed
    }

    fn take_connection(&mut self, id: i32) -> BrokerConnection {
        BrokerConnection {
            id,
            address: self.addresses.get(&id).cloned(),
            peer: self.peers.remove(&id),
        }
    }
}

/// A broker's address and connection, which belong to one call while it lasts.
struct BrokerConnection {
    id: i32,
    address: Option<String>,
    peer: Option<Peer>,
}

/// Sends the requests to one broker. The result includes the connection only if it can be used again.
async fn exchange<R: Message>(
    dialer: &BrokerDialer,
    BrokerConnection { id, address, peer }: BrokerConnection,
    versions: RangeInclusive<i16>,
    requests: &[R],
) -> Result<(Peer, Vec<R::Response>), Error> {
    let address = address.ok_or(Error::NoBroker(id))?;
    let mut peer = match peer.and_then(Peer::if_open).filter(|it| it.address() == address) {
        Some(peer) => peer,
        None => {
            let connected = dialer.connect(&address).await;
            connected.map_err(|source| Error::Unreachable { node: id, source })?
        }
    };
    let version = peer.common_version(R::key(), versions)?;
    let responses = peer.call_each(version, requests, dialer.request_timeout).await?;
    Ok((peer, responses))
}

/// Turns an error code of the source into a result. `subject` names what was requested.
pub(super) fn check(code: i16, subject: impl FnOnce() -> String) -> Result<(), String> {
    refused(code, None).map_err(|refusal| refuses(&subject(), &refusal))
}

fn refuses(subject: &str, refusal: &BrokerError) -> String {
    format!("The source refuses {subject}: {refusal}")
}

pub(super) fn unreadable(err: &Error) -> String {
    format!("The source cannot be read: {}", explain(err))
}
