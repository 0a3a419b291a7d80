//! A member of a classic or a consumer group. It reads its partitions, commits what it has read, and now and then leaves.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    messages::{
        ConsumerGroupHeartbeatRequest, GroupId, HeartbeatRequest, JoinGroupRequest,
        LeaveGroupRequest, SyncGroupRequest, consumer_group_heartbeat_request::TopicPartitions,
        join_group_request::JoinGroupRequestProtocol,
        sync_group_request::SyncGroupRequestAssignment,
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use simulator::{now, random};
use tracing::debug;

use super::{Client, Coordinator, GroupKind, MEMBERS, Pace, consumer, offsets};
use crate::{
    common::topic_name,
    setup::{PLAIN, Partition},
};

const COORDINATOR: Coordinator = Coordinator::Group(MEMBERS);

/// `session.timeout.ms` of a classic member, and the time that any member has for a rebalance.
const TIMEOUT_MS: i32 = 10_000;

/// The member epoch with which a member leaves a consumer group.
const LEAVING: i32 = -1;

struct Member<'a> {
    client: &'a mut Client,
    id: StrBytes,
    /// The generation of a classic group, or the member epoch.
    epoch: i32,
    owned: BTreeMap<Partition, Owned>,
}

struct Owned {
    since: Duration,
    /// `None` until the committed offset is known.
    position: Option<i64>,
}

pub(super) async fn run(mut client: Client, mut pace: Pace, kind: GroupKind) {
    // JoinGroup waits for the other members.
    client.timeout = client.timeout.max(Duration::from_secs(15));
    loop {
        let mut member = Member {
            client: &mut client,
            id: match kind {
                GroupKind::Classic => StrBytes::default(),
                _ => random::within(0..u64::MAX).to_string().into(),
            },
            epoch: 0,
            owned: BTreeMap::new(),
        };
        let outcome = member.live(&mut pace, kind).await;
        debug!(?member.id, ?outcome, "a member ends");
        member.leave(kind).await;
        pace.next().await;
    }
}

impl Member<'_> {
    async fn live(&mut self, pace: &mut Pace, kind: GroupKind) -> Result<(), ErrorCode> {
        for _ in 0..random::within(5..100) {
            match kind {
                GroupKind::Classic => self.keep_generation().await?,
                _ => self.reconcile().await?,
            }
            for partition in Vec::from_iter(self.owned.keys().copied()) {
                match self.consume(partition).await {
                    // The next heartbeat tells what has become of the member.
                    Err(ErrorCode::RebalanceInProgress | ErrorCode::StaleMemberEpoch) => break,
                    outcome => outcome?,
                }
            }
            pace.next().await;
        }
        Ok(())
    }

    /// Joins the next generation of a classic group, unless the member's one goes on.
    async fn keep_generation(&mut self) -> Result<(), ErrorCode> {
        let request = HeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_generation_id(self.epoch);
        let mut outcome = match self.epoch {
            0 => Err(ErrorCode::RebalanceInProgress),
            _ => {
                let beat =
                    self.client.call_coordinator(COORDINATOR, (4, &request), |it| it.error_code);
                beat.await.map(drop)
            }
        };
        while outcome == Err(ErrorCode::RebalanceInProgress) {
            self.owned.clear();
            outcome = self.join().await;
        }
        outcome
    }

    /// An assignment is a byte for each partition. The leader deals them out at random.
    async fn join(&mut self) -> Result<(), ErrorCode> {
        let protocol = JoinGroupRequestProtocol::default().with_name("random".into());
        let request = JoinGroupRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(TIMEOUT_MS)
            .with_rebalance_timeout_ms(TIMEOUT_MS)
            .with_protocol_type("simulation".into())
            .with_protocols(vec![protocol]);
        let joined = self.client.call_coordinator(COORDINATOR, (7, &request), |it| {
            match it.error_code == ErrorCode::MemberIdRequired.code() {
                true => 0,
                false => it.error_code,
            }
        });
        let joined = joined.await?;
        self.id = joined.member_id;
        if joined.error_code != 0 {
            return Err(ErrorCode::RebalanceInProgress);
        }
        self.epoch = joined.generation_id;
        let mut shares = vec![Vec::new(); joined.members.len()];
        for partition in Partition::of(&[PLAIN]) {
            if let Some(share) = shares.get_mut(random::within(0..joined.members.len().max(1))) {
                share.push(u8::try_from(partition.index).unwrap());
            }
        }
        let assignments = joined.members.into_iter().zip(shares).map(|(member, share)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id)
                .with_assignment(Bytes::from(share))
        });
        let request = SyncGroupRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_generation_id(self.epoch)
            .with_assignments(assignments.collect());
        let synced = self.client.call_coordinator(COORDINATOR, (4, &request), |it| it.error_code);
        let assignment = synced.await?.assignment;
        self.own(assignment.iter().map(|it| i32::from(*it)).collect());
        Ok(())
    }

    /// Sends heartbeats to a consumer group until the member has reported its assignment.
    async fn reconcile(&mut self) -> Result<(), ErrorCode> {
        loop {
            let owned = Vec::from_iter(self.owned.keys().map(|it| it.index));
            let topic_id = self.client.topic_ids.get(&format!("{PLAIN}-0"));
            let reported = topic_id.filter(|_| !owned.is_empty()).map(|id| {
                TopicPartitions::default().with_topic_id(*id).with_partitions(owned.clone())
            });
            let request = self
                .heartbeat(self.epoch)
                .with_rebalance_timeout_ms(TIMEOUT_MS)
                .with_subscribed_topic_names(Some(vec![topic_name(PLAIN)]))
                .with_topic_partitions(Some(Vec::from_iter(reported)));
            let response =
                self.client.call_coordinator(COORDINATOR, (1, &request), |it| it.error_code);
            let response = response.await?;
            self.epoch = response.member_epoch;
            let Some(assignment) = response.assignment else {
                return Ok(());
            };
            let mut assigned = Vec::new();
            for topic in assignment.topic_partitions {
                self.client.topic_ids.insert(format!("{PLAIN}-0"), topic.topic_id);
                assigned.extend(topic.partitions);
            }
            assigned.sort_unstable();
            if assigned == owned {
                return Ok(());
            }
            self.own(assigned);
        }
    }

    fn own(&mut self, indexes: Vec<i32>) {
        debug!(?self.id, self.epoch, ?indexes, "an assignment");
        self.owned.retain(|it, _| indexes.contains(&it.index));
        for index in indexes {
            let partition = Partition { topic: PLAIN, index };
            self.owned.entry(partition).or_insert(Owned { since: now(), position: None });
        }
    }

    async fn consume(&mut self, partition: Partition) -> Result<(), ErrorCode> {
        let position = match self.owned[&partition].position {
            Some(position) => position,
            None => self.fetch_offset(partition).await?,
        };
        let read = consumer::fetch(self.client, partition, position).await;
        let end = read.as_ref().map_or(position, |it| it.offsets.end);
        match read {
            Some(read) => self.client.judge.read(partition, &read),
            None => _ = self.client.refresh().await,
        }
        self.owned.entry(partition).and_modify(|it| it.position = Some(end));
        match end == position {
            true => Ok(()),
            false => self.commit(partition, end).await,
        }
    }

    async fn fetch_offset(&mut self, partition: Partition) -> Result<i64, ErrorCode> {
        let (mut request, began) = (offsets::fetch_request(MEMBERS), now());
        request.topics.as_mut().unwrap()[0].partition_indexes = vec![partition.index];
        let response = self.client.call_coordinator(COORDINATOR, (7, &request), |it| {
            offsets::fetched(it).err().map_or(0, |it| it.code())
        });
        let offset = offsets::fetched(&response.await?)?;
        self.client.judge.resume(partition, offset, began);
        Ok(offset.max(0))
    }

    async fn commit(&mut self, partition: Partition, offset: i64) -> Result<(), ErrorCode> {
        let mut request = offsets::commit_request(MEMBERS, offset)
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.epoch);
        request.topics[0].partitions[0].partition_index = partition.index;
        let since = self.owned[&partition].since;
        let commit = self.client.judge.begin_commit(partition, offset, &self.id, since);
        self.client.unanswered = 0;
        let committed = self.client.call_coordinator(COORDINATOR, (9, &request), |it| {
            it.topics[0].partitions[0].error_code
        });
        let outcome = committed.await;
        if outcome.is_ok() {
            self.client.judge.acknowledge_commit(partition, commit);
        }
        match self.client.unanswered {
            0 => outcome.map(drop),
            // A late attempt could overtake the next commit, unless its member is gone by then.
            _ => Err(ErrorCode::RequestTimedOut),
        }
    }

    async fn leave(&mut self, kind: GroupKind) {
        // The member may be unknown by now.
        let _ = match kind {
            GroupKind::Classic => {
                let request = LeaveGroupRequest::default()
                    .with_group_id(group())
                    .with_member_id(self.id.clone());
                let left =
                    self.client.call_coordinator(COORDINATOR, (2, &request), |it| it.error_code);
                left.await.map(drop)
            }
            _ => {
                let request = self.heartbeat(LEAVING);
                let left =
                    self.client.call_coordinator(COORDINATOR, (1, &request), |it| it.error_code);
                left.await.map(drop)
            }
        };
    }

    fn heartbeat(&self, epoch: i32) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
    }
}

pub(super) fn group() -> GroupId {
    GroupId(MEMBERS.into())
}
