//! A member of a consumer group that uses the classic protocol.
//!
//! The member sends JoinGroup and waits until all others have. The leader, which may be this member, assigns the partitions. From
//! then on the member sends heartbeats, and learns from their responses when the group rebalances.

use std::{collections::BTreeMap, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest,
        JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
        consumer_protocol_assignment, join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity, sync_group_request::SyncGroupRequestAssignment,
    },
    protocol::{Encodable, StrBytes},
};
use protocol::error::ErrorCode;
use tokio::time::Instant;

use super::{
    ConsumerConfig,
    assignor::{self, MemberSubscription},
};
use crate::{
    Assignment, BrokerError, Client, CommittedOffset, CommitterIdentity, Error, TopicPartition,
    decode_assignment,
    groups::{decode_embedded, group_id},
    property::millis,
    refused,
    retry::RequestRoute,
    topic_name,
};

/// How much longer than the rebalance timeout this member waits for the response to a join.
const JOIN_MARGIN: Duration = Duration::from_secs(10);

/// The assignor that all of Kafka's Java clients offer.
const ASSIGNOR: StrBytes = StrBytes::from_static_str("range");
const PROTOCOL_TYPE: StrBytes = StrBytes::from_static_str("consumer");

/// The version in which subscriptions and assignments are written. This member needs no field of a later one.
const EMBEDDED_VERSION: i16 = 0;

#[derive(Debug)]
pub(super) struct GroupMembership {
    group: String,
    config: ConsumerConfig,
    member_id: StrBytes,
    generation: i32,
    heartbeat_at: Instant,
    committed_at: Instant,
    committed: BTreeMap<TopicPartition, CommittedOffset>,
    /// Whether the member must rejoin, because its last join failed or the coordinator has rejected its id or its generation.
    is_lost: bool,
}

impl GroupMembership {
    pub(super) fn new(group: String, config: ConsumerConfig) -> GroupMembership {
        GroupMembership {
            group,
            config,
            member_id: StrBytes::from_static_str(""),
            generation: -1,
            heartbeat_at: Instant::now(),
            committed_at: Instant::now(),
            committed: BTreeMap::new(),
            is_lost: false,
        }
    }

    pub(super) fn group(&self) -> &str {
        &self.group
    }

    /// Joins or rejoins the group until it is stable. Returns this member's partitions.
    pub(super) async fn join(
        &mut self,
        topics: &[String],
        client: &mut Client,
    ) -> Result<Vec<TopicPartition>, Error> {
        loop {
            let joined = self.join_once(topics, client).await?;
            if let Err(refusal) = refused(joined.error_code, None) {
                self.prepare_rejoin(&joined, refusal)?;
                continue;
            }
            self.member_id = joined.member_id.clone();
            self.generation = joined.generation_id;
            let assignments = if joined.leader == joined.member_id {
                assign(&joined, client).await?
            } else {
                Vec::new()
            };
            let request = SyncGroupRequest::default()
                .with_group_id(group_id(&self.group))
                .with_generation_id(self.generation)
                .with_member_id(self.member_id.clone())
                .with_protocol_type(Some(PROTOCOL_TYPE))
                .with_protocol_name(joined.protocol_name.clone())
                .with_assignments(assignments);
            let route = RequestRoute::GroupCoordinator(&self.group);
            let timeout = self.config.rebalance_timeout + JOIN_MARGIN;
            let (_, synced) =
                client.routed_for(route, 5, &request, |it| it.error_code, timeout).await?;
            match refused(synced.error_code, None) {
                Ok(()) => {
                    self.is_lost = false;
                    self.heartbeat_at = Instant::now();
                    self.committed_at = Instant::now();
                    self.committed.clear();
                    return Ok(partitions(&decode_assignment(synced.assignment)));
                }
                Err(refusal) => self.prepare_rejoin(&joined, refusal)?,
            }
        }
    }

    async fn join_once(
        &self,
        topics: &[String],
        client: &mut Client,
    ) -> Result<JoinGroupResponse, Error> {
        let subscription = ConsumerProtocolSubscription::default()
            .with_topics(topics.iter().map(|topic| topic.clone().into()).collect());
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(ASSIGNOR)
            .with_metadata(encode_embedded(&subscription)?);
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(&self.group))
            .with_session_timeout_ms(millis(self.config.session_timeout))
            .with_rebalance_timeout_ms(millis(self.config.rebalance_timeout))
            .with_member_id(self.member_id.clone())
            .with_protocol_type(PROTOCOL_TYPE)
            .with_protocols(vec![protocol]);
        let route = RequestRoute::GroupCoordinator(&self.group);
        let timeout = self.config.rebalance_timeout + JOIN_MARGIN;
        Ok(client.routed_for(route, 9, &request, |it| it.error_code, timeout).await?.1)
    }

    /// Prepares to rejoin after an error of JoinGroup or SyncGroup. Returns the error if rejoining cannot help.
    fn prepare_rejoin(
        &mut self,
        joined: &JoinGroupResponse,
        refusal: BrokerError,
    ) -> Result<(), Error> {
        match refusal.code {
            // The coordinator assigns an id first, so that a member whose response is lost does not join twice.
            ErrorCode::MemberIdRequired => self.member_id = joined.member_id.clone(),
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                self.member_id = StrBytes::from_static_str("");
                self.generation = -1;
            }
            ErrorCode::RebalanceInProgress => (),
            _ => return Err(refusal.into()),
        }
        Ok(())
    }

    /// Sends a heartbeat if one is due. Returns `true` if the member must rejoin the group.
    pub(super) async fn heartbeat(&mut self, client: &mut Client) -> Result<bool, Error> {
        if self.is_lost {
            return Ok(true);
        }
        if self.heartbeat_at.elapsed() < self.config.heartbeat_interval {
            return Ok(false);
        }
        self.heartbeat_at = Instant::now();
        let request = HeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_generation_id(self.generation)
            .with_member_id(self.member_id.clone());
        let response =
            client.in_group(&self.group, 4, &request, |response| response.error_code).await?;
        match refused(response.error_code, None) {
            Ok(()) => Ok(false),
            Err(refusal) => self.handle_error(refusal).map(|()| true),
        }
    }

    pub(super) fn commit_is_due(&self) -> bool {
        self.config.commit_interval <= self.committed_at.elapsed()
    }

    /// Commits the offsets consumed since the last commit.
    pub(super) async fn commit(
        &mut self,
        consumed: &BTreeMap<TopicPartition, CommittedOffset>,
        client: &mut Client,
    ) -> Result<(), Error> {
        self.committed_at = Instant::now();
        if *consumed == self.committed || self.is_lost || self.generation < 0 {
            return Ok(());
        }
        let committer = CommitterIdentity {
            member_id: self.member_id.to_string(),
            generation: self.generation,
        };
        match client.commit(&self.group, &committer, consumed).await {
            Ok(()) => {
                self.committed.clone_from(consumed);
                Ok(())
            }
            Err(Error::Refused(refusal)) => self.handle_error(refusal),
            Err(err) => Err(err),
        }
    }

    /// Makes the member rejoin. Its last join did not complete, so its assignment is unknown.
    pub(super) fn lose(&mut self) {
        self.is_lost = true;
    }

    /// Handles an error of a heartbeat or a commit. Returns the error if rejoining cannot help.
    fn handle_error(&mut self, refusal: BrokerError) -> Result<(), Error> {
        match refusal.code {
            ErrorCode::RebalanceInProgress => (),
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration => {
                self.is_lost = true;
                if refusal.code == ErrorCode::UnknownMemberId {
                    self.member_id = StrBytes::from_static_str("");
                }
            }
            _ => return Err(refusal.into()),
        }
        Ok(())
    }

    /// Leaves the group, so that the other members need not wait for this member's session timeout.
    pub(super) async fn leave(&mut self, client: &mut Client) -> Result<(), Error> {
        if self.generation < 0 || self.member_id.is_empty() {
            return Ok(());
        }
        let coordinator = client.coordinator(&self.group).await?;
        let version = client.peer(coordinator).await?.version::<LeaveGroupRequest>(5)?;
        let request = LeaveGroupRequest::default().with_group_id(group_id(&self.group));
        let id = self.member_id.clone();
        let request = match version {
            ..3 => request.with_member_id(id),
            _ => request.with_members(vec![MemberIdentity::default().with_member_id(id)]),
        };
        // An error code in the response is ignored: the session expires by itself.
        client.at(coordinator, 5, &request).await?;
        self.generation = -1;
        Ok(())
    }
}

/// Computes each member's assignment when this member is the leader.
async fn assign(
    joined: &JoinGroupResponse,
    client: &mut Client,
) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
    let mut members = Vec::new();
    for member in &joined.members {
        // A malformed subscription has no topics.
        let subscription: ConsumerProtocolSubscription =
            decode_embedded(member.metadata.clone()).unwrap_or_default();
        members.push(MemberSubscription {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_ref().map(|id| id.to_string()),
            topics: subscription.topics.iter().map(|topic| topic.to_string()).collect(),
        });
    }
    let mut topics: Vec<&str> =
        members.iter().flat_map(|member| &member.topics).map(String::as_str).collect();
    topics.sort_unstable();
    topics.dedup();
    let leaders = client.leaders(&topics).await?;
    let count = |topic: &&str| Some(((*topic).to_owned(), leaders.indexes(topic).last()? + 1));
    let counts = BTreeMap::from_iter(topics.iter().filter_map(count));
    let mut assignments = Vec::new();
    for (member, topics) in assignor::range(&members, &counts) {
        let topics = topics.into_iter().map(|(name, partitions)| {
            let topic = consumer_protocol_assignment::TopicPartition::default();
            topic.with_topic(topic_name(&name)).with_partitions(partitions)
        });
        let message =
            ConsumerProtocolAssignment::default().with_assigned_partitions(topics.collect());
        let entry = SyncGroupRequestAssignment::default().with_member_id(member.into());
        assignments.push(entry.with_assignment(encode_embedded(&message)?));
    }
    Ok(assignments)
}

/// Encodes a message of the consumer protocol after its version.
fn encode_embedded(message: &impl Encodable) -> Result<Bytes, Error> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(EMBEDDED_VERSION);
    message.encode(&mut bytes, EMBEDDED_VERSION).map_err(|err| {
        let message = format!("cannot encode the subscription: {err}");
        BrokerError::new(ErrorCode::InvalidRequest, message)
    })?;
    Ok(bytes.freeze())
}

fn partitions(assignment: &Assignment) -> Vec<TopicPartition> {
    let topics = assignment.iter();
    topics.flat_map(|(topic, all)| all.iter().map(|index| (topic.clone(), *index))).collect()
}
