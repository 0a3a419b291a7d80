//! The append of a request's batches to their partitions, with its metrics and its log of refusals.

use std::sync::atomic::Ordering::Relaxed;

use activity::connection::ConnectionActivity;
use host::{
    metrics::TopicCounters,
    request::{ClientSoftware, Error},
};
use protocol::{error::ErrorCode, topic_name};
use replication::{partition::group_commit::GroupCommit, partitions::TopicPartitions};

use super::{
    Acks, DelayedProduce, PartitionBatch, PartitionWrite, ProduceOutcome, ProduceStage,
    ResolvedRequest, TopicBatches, TopicWrites, producer_order::ProducerOrder,
};
use crate::broker::Broker;

/// Appends the batches of one request.
struct Appender<'a> {
    broker: &'a Broker,
    activity: Option<&'a ConnectionActivity>,
    client_id: Option<&'a str>,
    software: ClientSoftware,
    acks: Acks,
    now_ms: i64,
    /// The first error of a request with `acks=0`, for which the connection is closed.
    close_reason: Option<String>,
}

impl ResolvedRequest {
    /// Appends to all partitions before it waits for any, so that the waits overlap.
    pub(super) fn append(
        self,
        broker: &Broker,
        activity: Option<&ConnectionActivity>,
    ) -> ProduceStage {
        let mut appender = Appender {
            broker,
            activity,
            client_id: self.client_id.as_deref(),
            software: self.software,
            acks: self.acks,
            now_ms: self.now_ms,
            close_reason: None,
        };
        let topics: Vec<TopicWrites> =
            self.topics.into_iter().map(|topic| appender.append_topic(topic)).collect();
        if let Some(reason) = appender.close_reason {
            let reason = format!("a produce with acks=0 failed for {reason}");
            return ProduceStage::Done(ProduceOutcome::Close(reason));
        }

        // A planned change of leader (a handover) may have begun during the append. A write with `acks=1` then waits for the replicas too,
        // as it does when this broker is about to stop, or may have been replaced as the leader.
        let waits_for_replicas = self.acks == Acks::All
            || self.acks == Acks::Leader
                && (broker.may_be_replaced() || broker.is_leaving() || has_handover(&topics));
        let mut delayed = DelayedProduce {
            topics,
            waits_for_replicas,
            group_commit: GroupCommit::default(),
            deadline: self.deadline,
            version: self.version,
            listener: self.listener,
        };
        if delayed.writes().all(|write| write.is_committed(waits_for_replicas)) {
            return ProduceStage::Done(match self.acks {
                Acks::None => ProduceOutcome::NoResponse,
                _ => ProduceOutcome::Response(delayed.into_response(broker)),
            });
        }

        delayed.group_commit =
            GroupCommit::begin(delayed.writes().filter_map(PartitionWrite::appended));
        if self.acks == Acks::None {
            return ProduceStage::Flushing(delayed);
        }
        // The topic names are copied, because each is a slice of the request's frame, and would keep the records in memory during the wait.
        for topic in &mut delayed.topics {
            topic.name.0 = topic.name.to_string().into();
        }
        ProduceStage::Waiting(delayed)
    }
}

impl Appender<'_> {
    fn append_topic(&mut self, topic: TopicBatches) -> TopicWrites {
        let partitions = topic.partitions.as_deref().ok();
        let writes: Vec<PartitionWrite> =
            topic.batches.into_iter().map(|batch| self.append_batch(batch, partitions)).collect();
        let name = match partitions {
            Some(partitions) => {
                self.record_metrics(partitions, &writes);
                &**partitions.name()
            }
            None => topic_name::shown(&topic.name),
        };
        for write in &writes {
            if let Err(err) = &write.outcome {
                self.report_refusal(name, write.index, err);
            }
        }
        TopicWrites { name: topic.name, id: topic.id, writes }
    }

    fn append_batch(
        &self,
        batch: PartitionBatch,
        topic: Option<&TopicPartitions>,
    ) -> PartitionWrite {
        let Self { broker, activity, acks, now_ms, .. } = *self;
        let PartitionBatch { index, records, target, validated } = batch;
        let mut producer_order = ProducerOrder::new(broker, activity, self.software);
        let (partition, origin) = match target {
            Ok(target) => target,
            Err(err) => {
                let err = self.retriable_if_stale(err);
                let partition = topic.and_then(|topic| topic.get(index).ok());
                producer_order.record_refusal(partition.as_deref(), &records, &err, now_ms);
                return PartitionWrite { index, partition: None, size: 0, outcome: Err(err) };
            }
        };
        let validated =
            validated.unwrap_or(Err(Error::Unprocessable("the batch has not been validated")));
        let outcome = validated.and_then(|admitted| {
            if let Some(record_count) = admitted.recompressed_records() {
                broker.metrics().recompressed(record_count);
            }
            let header = admitted.batch.header();
            let append = |checks| partition.append(&admitted, checks, acks == Acks::All, now_ms);
            let appended = producer_order.append(&partition, origin, header, append)?;
            broker.services.history.expired.note(&partition, header.max_timestamp, now_ms);
            Ok(appended)
        });
        let outcome = outcome.map_err(|err| self.retriable_if_stale(err));
        if let Err(err) = &outcome {
            producer_order.record_refusal(Some(&partition), &records, err, now_ms);
        }
        PartitionWrite { index, partition: Some(partition), size: records.len(), outcome }
    }

    /// A producer exits when a copy refuses it. A leader without a lease may not know that the mirror has stopped, so it sends the producer
    /// to look for another leader instead.
    fn retriable_if_stale(&self, err: Error) -> Error {
        let is_stale = matches!(err, Error::Partition(replication::partition::Error::Mirrored))
            && self.broker.may_be_replaced();
        if is_stale { Error::MayBeReplaced } else { err }
    }

    fn record_metrics(&self, topic: &TopicPartitions, writes: &[PartitionWrite]) {
        self.broker.metrics().count(topic.name(), |counts| add_to_topic_metrics(counts, writes));
        if let Some(activity) = self.activity {
            let appended = writes.iter().filter(|write| write.outcome.is_ok());
            activity.count_append(topic.id(), appended.map(|write| write.size).sum(), self.now_ms);
        }
    }

    /// Logs a refused batch, and records it for the console.
    fn report_refusal(&mut self, topic: &str, index: i32, err: &Error) {
        self.broker.log_refusal(self.client_id, (topic, index), err);
        if let Some(activity) = self.activity {
            activity.record_refusal((topic, index), err, self.now_ms);
            // Stale metadata makes these errors ordinary. The partition is therefore recorded as unavailable only if a refresh would not
            // lead the client to a leader either.
            if matches!(
                err.code(),
                ErrorCode::UnknownTopicOrPartition | ErrorCode::NotLeaderOrFollower
            ) && let Err(code) = self.broker.leader(topic, index)
            {
                activity.record_unavailable((topic, index), code);
            }
        }
        if self.acks == Acks::None && self.close_reason.is_none() {
            self.close_reason = Some(format!("{topic}-{index}: {err}"));
        }
    }
}

/// Whether a partition that has taken a batch is being handed over to its next leader.
fn has_handover(topics: &[TopicWrites]) -> bool {
    topics
        .iter()
        .flat_map(|topic| &topic.writes)
        .filter_map(PartitionWrite::appended)
        .any(|(partition, _)| partition.is_handing_over())
}

/// Adds the appends of one topic to its metrics.
fn add_to_topic_metrics(counts: &TopicCounters, writes: &[PartitionWrite]) {
    for write in writes {
        counts.produce_requests.fetch_add(1, Relaxed);
        match &write.outcome {
            Ok(appended) => {
                let records = appended.end_offset - appended.base_offset;
                counts.appended(records.unsigned_abs(), write.size);
            }
            Err(err) => {
                counts.produce_failures.fetch_add(1, Relaxed);
                if err.code() == ErrorCode::MessageTooLarge {
                    counts.bytes_rejected.fetch_add(write.size as u64, Relaxed);
                }
            }
        }
    }
}
