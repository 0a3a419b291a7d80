//! Clients of a cluster that go on as real ones do: when a broker is gone, or says that it is not in charge, they ask all
//! brokers who is.

use std::{
    collections::BTreeMap,
    fmt, io,
    net::SocketAddr,
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        EndTxnRequest, FindCoordinatorRequest, GroupId, InitProducerIdRequest, MetadataRequest,
        MetadataResponse, ProducerId, TransactionalId, TxnOffsetCommitRequest,
        metadata_request::MetadataRequestTopic,
        txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic},
    },
    protocol::Request,
};
use protocol::{batch::BatchBuilder, error::ErrorCode};

use super::{
    Client, fetch_request, produce_request, read_committed, topic_name, wait::WAIT_TIMEOUT,
};

/// Before a request is sent again.
const BACKOFF: Duration = Duration::from_millis(2);

/// Where clients find the brokers, whether they run or not.
pub(crate) type Bootstrap = BTreeMap<i32, SocketAddr>;

/// Whom a client has something to ask.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Wanted {
    Leader(&'static str, i32),
    /// The coordinator of a group.
    Group(&'static str),
    /// The coordinator of a transactional id.
    Transactions(&'static str),
}

/// A connection to whoever is in charge.
pub(crate) struct Link {
    bootstrap: Bootstrap,
    wanted: Wanted,
    client: Option<Client>,
}

impl Link {
    pub(crate) fn new(bootstrap: &Bootstrap, wanted: Wanted) -> Self {
        Self { bootstrap: bootstrap.clone(), wanted, client: None }
    }

    /// Sends a request until it is done. An error that the client's user would see fails the test.
    pub(crate) fn call<R: Request + fmt::Debug>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if let Some(answer) = self.try_call(version, request, &code) {
                return answer;
            }
            assert!(
                Instant::now() < deadline,
                "{:?} is not to be had for {request:?}",
                self.wanted
            );
            // Time must pass, as with `retry.backoff.ms` in a real client: no event announces the next leader to a client.
            thread::park_timeout(BACKOFF);
        }
    }

    fn try_call<R: Request + fmt::Debug>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Option<R::Response> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.wanted.connect(&self.bootstrap)?,
        };
        let answer = client.try_call(version, request).ok()?;
        match ErrorCode::try_from_code(code(&answer)) {
            None => {
                self.client = Some(client);
                Some(answer)
            }
            // The same broker will have an answer.
            Some(ErrorCode::ConcurrentTransactions) => {
                self.client = Some(client);
                None
            }
            Some(err) => {
                assert!(err.is_retriable(), "{err:?} to {request:?}");
                None
            }
        }
    }
}

impl Wanted {
    pub(crate) fn connect(self, bootstrap: &Bootstrap) -> Option<Client> {
        let addresses = bootstrap.values();
        let mut brokers = addresses.filter_map(|address| Client::try_connect(*address).ok());
        let id = brokers.find_map(|mut broker| self.ask(&mut broker))?;
        Client::try_connect(*bootstrap.get(&id)?).ok()
    }

    /// Who it is, if this broker knows.
    pub(crate) fn ask(self, broker: &mut Client) -> Option<i32> {
        let (key_type, key) = match self {
            Self::Leader(topic, index) => {
                let index = usize::try_from(index).ok()?;
                let described = describe(broker, Some(topic)).ok()?;
                let leader = described.topics[0].partitions.get(index)?.leader_id.0;
                return (0 <= leader).then_some(leader);
            }
            Self::Group(id) => (0, id),
            Self::Transactions(id) => (1, id),
        };
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![key.into()]);
        let found = broker.try_call(4, &request).ok()?.coordinators.remove(0);
        (found.error_code == 0).then_some(found.node_id.0)
    }
}

/// A topic as this broker knows it, or all.
fn describe(broker: &mut Client, topic: Option<&str>) -> io::Result<MetadataResponse> {
    let named = |name| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let topics = topic.map(|name| vec![named(name)]);
    broker.try_call(12, &MetadataRequest::default().with_topics(topics))
}

/// Are all replicas of all partitions in sync, as this broker knows them?
pub(crate) fn are_in_sync(broker: &mut Client) -> bool {
    let Ok(described) = describe(broker, None) else {
        return false;
    };
    let mut partitions = described.topics.iter().flat_map(|it| &it.partitions);
    partitions.all(|it| it.isr_nodes.len() == it.replica_nodes.len())
}

pub(crate) fn leader(broker: &mut Client, topic: &'static str) -> Option<i32> {
    Wanted::Leader(topic, 0).ask(broker)
}

fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(now.expect("a time after 1970").as_millis()).expect("a date")
}

/// An idempotent producer that writes 0, 1, 2, ... with `acks=all`, each when the one before is acknowledged.
pub(crate) struct Producer {
    link: Link,
    topic: &'static str,
    id: i64,
    epoch: i16,
    pub(crate) next: i32,
}

impl Producer {
    pub(crate) fn new(bootstrap: &Bootstrap, topic: &'static str) -> Self {
        let mut link = Link::new(bootstrap, Wanted::Leader(topic, 0));
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let given = link.call(4, &request, |answer| answer.error_code);
        Self { link, topic, id: given.producer_id.0, epoch: given.producer_epoch, next: 0 }
    }

    pub(crate) fn write(&mut self) {
        let mut builder = BatchBuilder::new().producer(self.id, self.epoch, self.next);
        let value = self.next.to_string();
        builder.push(now(), None, Some(value.as_bytes()), &[]);
        let batch: Bytes = builder.build().expect("a record").bytes().clone();
        let request = produce_request(self.topic, 0, batch);
        self.link.call(9, &request, |answer| {
            let code = answer.responses[0].partition_responses[0].error_code;
            // It was written, and the answer was lost.
            let is_known = code == ErrorCode::DuplicateSequenceNumber.code();
            if is_known { 0 } else { code }
        });
        self.next += 1;
    }
}

/// Reads what is committed of a partition.
pub(crate) struct Reader {
    link: Link,
    topic: &'static str,
    pub(crate) offset: i64,
    pub(crate) read: Vec<String>,
}

impl Reader {
    pub(crate) fn new(bootstrap: &Bootstrap, topic: &'static str) -> Self {
        Self {
            link: Link::new(bootstrap, Wanted::Leader(topic, 0)),
            topic,
            offset: 0,
            read: Vec::new(),
        }
    }

    /// Reads until there are this many records, and then to the end. The markers of a transaction may still be on their way
    /// when its producer hears that it has ended.
    pub(crate) fn read_all(&mut self, count: usize) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.read() || self.read.len() < count && Instant::now() < deadline {}
    }

    /// Reads on, and returns whether there was anything.
    pub(crate) fn read(&mut self) -> bool {
        let request =
            fetch_request(self.topic, 0, self.offset).with_isolation_level(1).with_max_wait_ms(0);
        let fetched =
            self.link.call(12, &request, |answer| answer.responses[0].partitions[0].error_code);
        let (records, next) = read_committed(&fetched.responses[0].partitions[0]);
        // A batch comes whole.
        let new = records.into_iter().filter(|(at, _)| self.offset <= *at);
        self.read.extend(new.map(|(_, value)| value));
        let next = next.filter(|next| self.offset < *next);
        self.offset = next.unwrap_or(self.offset);
        next.is_some()
    }
}

/// A producer that writes 0, 1, 2, ... in a transaction each. Every fifth is aborted.
pub(crate) struct Transactions {
    topic: &'static str,
    transactional_id: &'static str,
    coordinator: Link,
    leader: Link,
    /// Of the group whose offsets are committed in the same transactions.
    group: Link,
    id: ProducerId,
    epoch: i16,
    next: i32,
    pub(crate) committed: Vec<String>,
}

impl Transactions {
    pub(crate) fn begin(
        bootstrap: &Bootstrap,
        transactional_id: &'static str,
        topic: &'static str,
    ) -> Self {
        let mut coordinator = Link::new(bootstrap, Wanted::Transactions(transactional_id));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(transactional_id.into())))
            .with_transaction_timeout_ms(60_000);
        let given = coordinator.call(4, &request, |answer| answer.error_code);
        Self {
            topic,
            transactional_id,
            coordinator,
            leader: Link::new(bootstrap, Wanted::Leader(topic, 0)),
            group: Link::new(bootstrap, Wanted::Group(transactional_id)),
            id: given.producer_id,
            epoch: given.producer_epoch,
            next: 0,
            committed: Vec::new(),
        }
    }

    pub(crate) fn run_one(&mut self) {
        self.write();
        self.end();
    }

    /// Runs a transaction without an offset.
    pub(crate) fn write_record_and_end(&mut self) {
        self.write_record();
        self.end();
    }

    /// Writes a record and an offset.
    pub(crate) fn write(&mut self) {
        self.write_record();
        self.write_offset();
    }

    pub(crate) fn write_record(&mut self) {
        let transactional_id = TransactionalId(self.transactional_id.into());
        let value = self.next.to_string();
        let mut batch = BatchBuilder::new().producer(self.id.0, self.epoch, 0).transactional();
        batch.push(now(), Some(value.as_bytes()), Some(value.as_bytes()), &[]);
        let batch = batch.build().expect("a record").bytes().clone();
        let request =
            produce_request(self.topic, 0, batch).with_transactional_id(Some(transactional_id));
        // This version adds the partition to the transaction (KIP-890).
        self.leader
            .call(12, &request, |answer| answer.responses[0].partition_responses[0].error_code);
    }

    fn write_offset(&mut self) {
        let transactional_id = TransactionalId(self.transactional_id.into());
        let partition =
            TxnOffsetCommitRequestPartition::default().with_committed_offset(self.next.into());
        let read = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(self.topic))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(transactional_id)
            .with_group_id(GroupId(self.transactional_id.into()))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_topics(vec![read]);
        self.group.call(5, &request, |answer| answer.topics[0].partitions[0].error_code);
    }

    /// Aborts the first transaction and each fifth after it, and commits the others.
    pub(crate) fn end(&mut self) {
        let commits = self.next % 5 != 0;
        let request = EndTxnRequest::default()
            .with_transactional_id(TransactionalId(self.transactional_id.into()))
            .with_producer_id(self.id)
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        let ended = self.coordinator.call(5, &request, |answer| answer.error_code);
        (self.id, self.epoch) = (ended.producer_id, ended.producer_epoch);
        if commits {
            self.committed.push(self.next.to_string());
        }
        self.next += 1;
    }
}
