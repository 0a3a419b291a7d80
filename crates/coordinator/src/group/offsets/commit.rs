//! Offset commits: OffsetCommit, and TxnOffsetCommit in a transaction.
//!
//! - A request is refused as a whole, except that oversized metadata fails only its partition.
//! - A commit to a group that does not exist creates the group, unless the sender claims to be a member.

use kafka_protocol::{
    messages::{
        OffsetCommitRequest, OffsetCommitResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
        txn_offset_commit_response::{
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        },
    },
    protocol::StrBytes,
};
use protocol::{
    error::ErrorCode,
    records::group::{GroupRecord, OffsetCommitKey, OffsetCommitValue},
};
use uuid::Uuid;

use super::super::{
    Effects, Group, GroupCoordinator, OffsetCommitter,
    request::{ClientRequest, GroupResponse},
};
use crate::{Env, ProducerIdAndEpoch, Ticket};

/// The first versions that return GROUP_ID_NOT_FOUND for a missing group. Older ones get ILLEGAL_GENERATION.
const GROUP_ID_NOT_FOUND: i16 = 9;
const GROUP_ID_NOT_FOUND_IN_TRANSACTION: i16 = 6;

/// The retention time with which a client leaves the expiry to the broker.
const DEFAULT_RETENTION: i64 = -1;

/// The expiry timestamp of an offset that expires by the broker's rules.
const NO_EXPIRY: i64 = -1;

/// The size of a record's key and value without their strings, in any version.
const RECORD_BYTES_MIN: usize = 34;

/// One offset of an OffsetCommit or a TxnOffsetCommit.
struct NewOffset<'a> {
    topic: &'a StrBytes,
    topic_id: Uuid,
    partition: i32,
    offset: i64,
    leader_epoch: i32,
    metadata: Option<StrBytes>,
}

/// The part of a request that will be committed.
struct AcceptedOffsets<'a, 'env> {
    group_id: StrBytes,
    expire_timestamp: i64,
    records: Vec<GroupRecord>,
    /// A lower bound for the encoded size of `records`.
    bytes: usize,
    env: &'a Env<'env>,
}

/// Checks the sender of an OffsetCommit or a TxnOffsetCommit, whose fields have the same names.
macro_rules! check_sender {
    ($coordinator:expr, $group_id:expr, $body:ident, $version:expr, $transactional:expr) => {{
        let partitions = |each: &mut dyn FnMut(Uuid, i32)| {
            for topic in &$body.topics {
                for partition in &topic.partitions {
                    each(topic.topic_id, partition.partition_index);
                }
            }
        };
        let committer = OffsetCommitter {
            member_id: &$body.member_id,
            group_instance_id: $body.group_instance_id.as_deref(),
            epoch: $body.generation_id_or_member_epoch,
            transactional: $transactional,
            version: $version,
            partitions: &partitions,
        };
        $coordinator.check_commit($group_id, &committer)
    }};
}

/// Adds the offsets of either request to `$accepted`, and yields the topics of its response.
macro_rules! accept_offsets {
    ($accepted:ident, $body:ident, $topic:ident, $partition:ident) => {
        $body.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| {
                let index = partition.partition_index;
                let code = $accepted.add(NewOffset {
                    topic: &topic.name,
                    topic_id: topic.topic_id,
                    partition: index,
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata,
                });
                $partition::default().with_partition_index(index).with_error_code(code)
            });
            let partitions = partitions.collect();
            let response = $topic::default().with_name(topic.name);
            response.with_topic_id(topic.topic_id).with_partitions(partitions)
        })
    };
}

impl GroupCoordinator {
    pub(crate) fn commit(
        &mut self,
        ticket: Ticket,
        commit: ClientRequest<OffsetCommitRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let ClientRequest { client, body } = commit;
        let group_id = body.group_id.0;
        if let Err(code) = check_sender!(self, &group_id, body, client.version, false) {
            return Effects::respond(ticket, Err(code));
        }
        if let Some(Group::Classic(_)) = self.groups.get(&*group_id) {
            self.classic_committed(&group_id, &body.member_id, env);
        }

        let expire_timestamp = match body.retention_time_ms {
            DEFAULT_RETENTION => NO_EXPIRY,
            retention_ms => env.now.saturating_add(retention_ms),
        };
        let mut accepted =
            AcceptedOffsets { group_id, expire_timestamp, records: Vec::new(), bytes: 0, env };
        let topics = accept_offsets!(
            accepted,
            body,
            OffsetCommitResponseTopic,
            OffsetCommitResponsePartition
        );
        let response = OffsetCommitResponse::default().with_topics(topics.collect());
        let records = accepted.records;
        self.stats.offset_commits.add(records.len());
        Effects::append(records, ticket, GroupResponse::Commit(response))
    }

    /// Handles TxnOffsetCommit. Its offsets take effect when the producer's transaction commits.
    pub(crate) fn commit_in_transaction(
        &mut self,
        ticket: Ticket,
        commit: ClientRequest<TxnOffsetCommitRequest>,
        env: &mut Env<'_>,
    ) -> Effects {
        let ClientRequest { client, body } = commit;
        let group_id = body.group_id.0;
        if let Err(code) = check_sender!(self, &group_id, body, client.version, true) {
            return Effects::respond(ticket, Err(code));
        }

        let mut accepted = AcceptedOffsets {
            group_id,
            expire_timestamp: NO_EXPIRY,
            records: Vec::new(),
            bytes: 0,
            env,
        };
        let topics = accept_offsets!(
            accepted,
            body,
            TxnOffsetCommitResponseTopic,
            TxnOffsetCommitResponsePartition
        );
        let response = TxnOffsetCommitResponse::default().with_topics(topics.collect());
        let records = accepted.records;
        self.stats.offset_commits.add(records.len());
        Effects {
            producer: Some(ProducerIdAndEpoch::new(body.producer_id.0, body.producer_epoch)),
            ..Effects::append(records, ticket, GroupResponse::CommitInTransaction(response))
        }
    }

    fn check_commit(
        &self,
        group_id: &str,
        committer: &OffsetCommitter<'_>,
    ) -> Result<(), ErrorCode> {
        let is_old = if committer.transactional {
            committer.version < GROUP_ID_NOT_FOUND_IN_TRANSACTION
        } else {
            committer.version < GROUP_ID_NOT_FOUND
        };
        match self.groups.get(group_id) {
            Some(group) => group.check_commit(committer).map_err(|code| match code {
                // Old versions of TxnOffsetCommit know no member epochs, so they get the error for a wrong generation.
                ErrorCode::StaleMemberEpoch if is_old && committer.transactional => {
                    ErrorCode::IllegalGeneration
                }
                code => code,
            }),
            // The sender is an admin tool, or a consumer that assigns its own partitions. Replaying the record creates the group.
            None if committer.epoch < 0 => Ok(()),
            None if is_old => Err(ErrorCode::IllegalGeneration),
            None => Err(ErrorCode::GroupIdNotFound),
        }
    }
}

impl AcceptedOffsets<'_, '_> {
    /// Returns the partition's error code: 0 if the offset will be committed.
    fn add(&mut self, new: NewOffset<'_>) -> i16 {
        let metadata = new.metadata.unwrap_or_default();
        // Java measures a string in UTF-16 code units, and there are never more of those than bytes.
        let max = self.env.config.groups.offset_metadata_max_bytes;
        if metadata.len() > max && metadata.encode_utf16().count() > max {
            return ErrorCode::OffsetMetadataTooLarge.code();
        }
        // The append will fail as a whole, so the remaining records need not be built. There may be millions, because a request may repeat
        // a partition.
        if self.env.records_bytes_max < self.bytes {
            return 0;
        }
        let texts = self.group_id.len() + new.topic.len() + metadata.len();
        self.bytes += RECORD_BYTES_MIN + texts;
        self.records.push(GroupRecord::OffsetCommit {
            key: OffsetCommitKey {
                group: self.group_id.clone(),
                topic: new.topic.clone(),
                partition: new.partition,
            },
            value: Some(OffsetCommitValue {
                offset: new.offset,
                leader_epoch: new.leader_epoch,
                metadata,
                commit_timestamp: self.env.now,
                expire_timestamp: self.expire_timestamp,
                topic_id: new.topic_id,
            }),
        });
        0
    }
}
