//! The requests of a round to the brokers of a source.
//!
//! The brokers are called at the same time, and the requests to one are pipelined. A step therefore takes one round trip, even where Apache
//! Kafka 2.8 needs a request for each group. An error is a sentence for the operator.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use client::{
    BrokerError, Client, EARLIEST, Error, LATEST, OffsetQuery, broker_addresses,
    describe_configs_request, list_offsets_request, listed_offsets, metadata_request, refused,
};
use cluster::{ClusterImage, Configs, ResourceKind, mirrors::Mirror};
use protocol::{error::ErrorCode, message::Message};

use super::{
    round::Offsets,
    settings,
    topology::{Copies, Topology},
};
use crate::source::{connect, explain};

/// From the first version with topic ids on.
const METADATA: RangeInclusive<i16> = 10..=12;

/// From the first version with the current leader epoch on.
const LIST_OFFSETS: RangeInclusive<i16> = 4..=7;

const DESCRIBE_CONFIGS: RangeInclusive<i16> = 1..=4;

/// The brokers whose responses are in memory at a time.
const CALLS_MAX: usize = 16;

const BROKERS_MAX: usize = 1_000;

const TOPICS_PER_REQUEST: usize = 500;

const CONSUMER_REPLICA_ID: i32 = -1;

/// With this id, ListOffsets also counts the records above the high watermark. It needs no more permissions than a consumer has.
const DEBUGGING_REPLICA_ID: i32 = -2;

#[derive(Clone, Copy)]
pub(super) enum LogBoundary {
    Start,
    HighWatermark,
    End,
}

/// The requests for each broker.
pub(super) type Requests<R> = BTreeMap<i32, Vec<R>>;

pub(super) struct Reader {
    /// Its addresses are those that any broker has listed in the last metadata.
    client: Client,
}

impl Reader {
    pub(super) async fn connect(mirror: &Mirror) -> Result<Self, String> {
        let mut client = connect(mirror).await.map_err(|err| unreadable(&err))?;
        client.brokers().await.map_err(|err| unreadable(&err))?;
        // The fork has no connection to a bootstrap server, which would stay idle.
        Ok(Self { client: client.fork() })
    }

    /// Whether no broker has responded to the last request for metadata. Only the bootstrap servers can help then.
    pub(super) fn is_lost(&self) -> bool {
        self.client.addresses().is_empty()
    }

    /// Reads the metadata from every broker that any of them lists. Also returns the error of such a broker that has not responded.
    pub(super) async fn topology(
        &mut self,
        mirror: &Mirror,
        image: &ClusterImage,
    ) -> Result<(Topology, Result<(), String>), String> {
        let request = metadata_request(None);
        let mut topology = Topology::default();
        let mut merged = Ok(());
        let mut failure = None;
        let (mut listed, mut called, mut responding) =
            (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        loop {
            let mut requests = self.to_all(&request);
            requests.retain(|id, _| called.insert(*id));
            if requests.is_empty() {
                break;
            }
            let calls = self.call(METADATA, requests, |id, _, response| {
                responding.insert(id);
                for (id, address) in broker_addresses(&response) {
                    if listed.len() <= BROKERS_MAX {
                        listed.insert(id, address);
                    }
                }
                if merged.is_ok() {
                    merged = topology.merge(&response.topics, mirror, image);
                }
                Ok(())
            });
            failure = calls.await.err().or(failure);
            if BROKERS_MAX < listed.len() {
                self.client.set_addresses(BTreeMap::new());
                return Err(format!("The source lists more than {BROKERS_MAX} brokers."));
            }
            self.client.set_addresses(listed.clone());
        }
        merged?;
        let failure = failure.unwrap_or_else(|| "The source lists no broker.".to_owned());
        if self.is_lost() {
            return Err(failure);
        }
        let is_complete = listed.keys().all(|id| responding.contains(id));
        Ok((topology, if is_complete { Ok(()) } else { Err(failure) }))
    }

    /// A list of all topics silently omits those that the mirror may not describe, so these are requested by name.
    pub(super) async fn confirm_deleted(&mut self, topics: &[String]) -> Result<(), String> {
        let requests = topics.chunks(TOPICS_PER_REQUEST).map(|names| {
            metadata_request(Some(&Vec::from_iter(names.iter().map(String::as_str))[..]))
        });
        let requests = self.to_any(requests.collect());
        self.call(METADATA, requests, |_, _, response| {
            let unknown = ErrorCode::UnknownTopicOrPartition.code();
            response.topics.iter().filter(|it| it.error_code != unknown).try_for_each(|topic| {
                let name = topic.name.as_ref().map_or("", |it| it.as_str());
                check(topic.error_code, || format!("the metadata of {name}"))?;
                Err(format!("The source has not listed {name}, though it exists."))
            })
        })
        .await
    }

    /// That boundary of all partitions, from their leaders in the epochs of `copies`.
    pub(super) async fn offsets(
        &mut self,
        copies: &Copies,
        boundary: LogBoundary,
    ) -> Result<Offsets, String> {
        let (timestamp, replica_id) = match boundary {
            LogBoundary::Start => (EARLIEST, CONSUMER_REPLICA_ID),
            LogBoundary::HighWatermark => (LATEST, CONSUMER_REPLICA_ID),
            LogBoundary::End => (LATEST, DEBUGGING_REPLICA_ID),
        };
        let mut by_leader: BTreeMap<i32, Vec<OffsetQuery<'_>>> = BTreeMap::new();
        for (topic, (_, index), leader) in copies.partitions() {
            if leader.id < 0 {
                return Err(format!("{topic}-{index} has no leader at the source."));
            }
            let query = OffsetQuery { topic, index, timestamp, leader_epoch: leader.epoch };
            by_leader.entry(leader.id).or_default().push(query);
        }
        let mut requests = Requests::new();
        for (leader, queries) in by_leader {
            let request = list_offsets_request(&queries).with_replica_id(replica_id.into());
            requests.insert(leader, vec![request]);
        }
        let mut offsets = Offsets::new();
        self.call(LIST_OFFSETS, requests, |_, _, response| {
            for (name, index, listed) in listed_offsets(&response) {
                let subject = || format!("the offsets of {name}-{index}");
                let offset = listed.map_err(|err| refuses(&subject(), &err))?.offset;
                // -1 means unknown. Taken as 0, it would let the offsets of groups overtake the records.
                let key = copies.key(name, index).filter(|_| 0 <= offset);
                offsets.extend(key.map(|key| (key, offset)));
            }
            Ok(())
        })
        .await?;
        let missing = copies.partitions().find(|(_, key, _)| !offsets.contains_key(key));
        let Some((name, (_, index), _)) = missing else { return Ok(offsets) };
        Err(format!("The source knows no offset of {name}-{index}."))
    }

    /// The settings for the copies of these topics. A refusal for one topic does not affect the others.
    pub(super) async fn settings(
        &mut self,
        topics: &[String],
    ) -> Result<BTreeMap<String, Result<Configs, String>>, String> {
        let requests = topics.chunks(TOPICS_PER_REQUEST).map(|names| {
            describe_configs_request(ResourceKind::Topic.id(), names, Some(&settings::KEYS))
        });
        let requests = self.to_any(requests.collect());
        let omitted = |name: &String| {
            (name.clone(), Err(format!("The source has not described the settings of {name}.")))
        };
        let mut described = BTreeMap::from_iter(topics.iter().map(omitted));
        self.call(DESCRIBE_CONFIGS, requests, |_, _, response| {
            for result in &response.results {
                let name = result.resource_name.as_str();
                if let Some(outcome) = described.get_mut(name) {
                    let values = result
                        .configs
                        .iter()
                        .filter_map(|it| Some((it.name.as_str(), it.value.as_deref()?)));
                    let checked = check(result.error_code, || {
                        format!("the settings of {name} (DESCRIBE_CONFIGS)")
                    });
                    *outcome = checked.map(|()| settings::of_copy(values));
                }
            }
            Ok(())
        })
        .await?;
        Ok(described)
    }

    pub(super) fn to_all<R: Clone>(&self, request: &R) -> Requests<R> {
        self.client.addresses().keys().map(|id| (*id, vec![request.clone()])).collect()
    }

    /// Prefers a broker whose last call has succeeded.
    pub(super) fn to_any<R>(&self, requests: Vec<R>) -> Requests<R> {
        let id = self.client.connections().keys().chain(self.client.addresses().keys()).next();
        [(id.copied().unwrap_or(-1), requests)].into()
    }

    /// Whether a connected broker serves this version.
    pub(super) fn serves<R: Message>(&self, id: i32, version: i16) -> bool {
        let peer = self.client.connections().get(&id);
        peer.is_some_and(|it| it.common_version(R::key(), version..=version).is_ok())
    }

    /// Passes each response to `take`, with its broker and its request. An error is returned after all brokers have been called.
    pub(super) async fn call<R: Message>(
        &mut self,
        versions: RangeInclusive<i16>,
        mut requests: Requests<R>,
        mut take: impl FnMut(i32, &R, R::Response) -> Result<(), String>,
    ) -> Result<(), String> {
        requests.retain(|_, it| !it.is_empty());
        let mut outcome = Ok(());
        let calls = Vec::from_iter(requests);
        for calls in calls.chunks(CALLS_MAX) {
            let results = self.client.at_each(versions.clone(), calls).await;
            for ((id, requests), result) in calls.iter().zip(results) {
                let taken = result.map_err(|err| unreadable(&err)).and_then(|responses| {
                    let mut pairs = requests.iter().zip(responses);
                    pairs.try_for_each(|(request, response)| take(*id, request, response))
                });
                outcome = outcome.and(taken);
            }
        }
        outcome
    }
}

/// An error code of the source as a result. `subject` names what was requested.
pub(super) fn check(code: i16, subject: impl FnOnce() -> String) -> Result<(), String> {
    refused(code, None).map_err(|refusal| refuses(&subject(), &refusal))
}

fn refuses(subject: &str, refusal: &BrokerError) -> String {
    format!("The source refuses {subject}: {refusal}")
}

fn unreadable(err: &Error) -> String {
    format!("The source cannot be read: {}", explain(err))
}
