//! A member of a group of the classic protocol.
//!
//! Data from requests and records is copied: a slice would keep the whole frame, or the whole buffer read from the log,
//! alive for as long as the member exists.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::records::group::MemberMetadata;

use super::super::request::GroupClient;
use crate::Ticket;

#[derive(Debug, Default)]
pub(super) struct ClassicMember {
    pub(super) instance_id: Option<Arc<str>>,
    client_id: Arc<str>,
    client_host: Box<str>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    /// The assignment protocols that the member supports, in order of preference.
    protocols: Box<[SupportedProtocol]>,
    pub(super) assignment: Bytes,
    /// The member has joined but is in no generation yet, so it cannot send heartbeats.
    pub(super) is_new: bool,
    /// The member's waiting JoinGroup, which gets its response when the generation begins.
    pub(super) joining: Option<Ticket>,
    /// The member's waiting SyncGroup, which gets its response when the leader has sent the assignment.
    pub(super) syncing: Option<Ticket>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct SupportedProtocol {
    name: Box<str>,
    metadata: Bytes,
}

impl ClassicMember {
    pub(super) fn new(client: &GroupClient, join: &JoinGroupRequest) -> Self {
        let mut member = Self {
            instance_id: join.group_instance_id.as_ref().map(|id| Arc::from(&**id)),
            client_id: Arc::clone(&client.id),
            client_host: client.host().into(),
            is_new: true,
            ..Self::default()
        };
        member.update(join);
        member
    }

    /// Builds a member from its record, in a group that has chosen `protocol`.
    pub(super) fn loaded(metadata: &MemberMetadata, protocol: &str) -> Self {
        let mut member = Self::default();
        member.apply_record(metadata, protocol);
        member
    }

    /// Applies the member's record. The member keeps its waiting requests, and its other protocols unless the record has another
    /// subscription. A record that was just built from this member therefore changes only the assignment.
    pub(super) fn apply_record(&mut self, metadata: &MemberMetadata, protocol: &str) {
        self.instance_id = metadata.group_instance_id.as_deref().map(Arc::from);
        if *self.client_id != *metadata.client_id {
            self.client_id = Arc::from(&*metadata.client_id);
        }
        if *self.client_host != *metadata.client_host {
            self.client_host = (&*metadata.client_host).into();
        }
        self.session_timeout_ms = metadata.session_timeout;
        // Old records have no rebalance timeout, and the session timeout takes its place.
        self.rebalance_timeout_ms = match metadata.rebalance_timeout {
            -1 => metadata.session_timeout,
            timeout => timeout,
        };
        if self.metadata(protocol) != Some(&metadata.subscription) {
            self.protocols = Box::new([SupportedProtocol {
                name: protocol.into(),
                metadata: copied(&metadata.subscription),
            }]);
        }
        self.assignment = copied(&metadata.assignment);
    }

    /// Updates the member from its latest JoinGroup.
    pub(super) fn update(&mut self, join: &JoinGroupRequest) {
        self.rebalance_timeout_ms = join.rebalance_timeout_ms;
        self.session_timeout_ms = join.session_timeout_ms;
        if !self.matches(join) {
            let protocols = join.protocols.iter().map(|protocol| SupportedProtocol {
                name: (&*protocol.name).into(),
                metadata: copied(&protocol.metadata),
            });
            self.protocols = protocols.collect();
        }
    }

    /// Returns the replacement of this static member, which has the metadata of `join` and keeps the assignment.
    pub(super) fn replaced_by(&self, join: &JoinGroupRequest) -> Self {
        let mut member = Self {
            instance_id: self.instance_id.clone(),
            client_id: Arc::clone(&self.client_id),
            client_host: self.client_host.clone(),
            protocols: self.protocols.clone(),
            assignment: self.assignment.clone(),
            ..Self::default()
        };
        member.update(join);
        member
    }

    /// Returns whether `join` has the protocols and the metadata that the member already has.
    pub(super) fn matches(&self, join: &JoinGroupRequest) -> bool {
        let same = |(own, sent): (&SupportedProtocol, &JoinGroupRequestProtocol)| {
            *own.name == *sent.name && own.metadata == sent.metadata
        };
        self.protocols.len() == join.protocols.len()
            && self.protocols.iter().zip(&join.protocols).all(same)
    }

    /// Returns the names of the member's protocols, in order of preference.
    pub(super) fn protocols(&self) -> impl Iterator<Item = &str> + Clone {
        self.protocols.iter().map(|protocol| &*protocol.name)
    }

    pub(super) fn protocols_with_metadata(&self) -> impl Iterator<Item = (&str, &Bytes)> {
        let protocols = self.protocols.iter();
        protocols.map(|protocol| (&*protocol.name, &protocol.metadata))
    }

    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        let mut found = self.protocols.iter();
        let found = found.find(|own| *own.name == *protocol)?;
        Some(&found.metadata)
    }

    pub(super) fn client_id(&self) -> &str {
        &self.client_id
    }

    pub(super) fn client_host(&self) -> &str {
        &self.client_host
    }

    /// A member with a waiting request counts as alive, unless it is new: a new member's connection may have closed,
    /// and it cannot know the id under which it waits.
    pub(super) fn is_alive_without_heartbeats(&self) -> bool {
        !self.is_new && (self.joining.is_some() || self.syncing.is_some())
    }

    /// Returns the member's record, with this assignment.
    pub(super) fn record(&self, id: &str, protocol: &str, assignment: Bytes) -> MemberMetadata {
        MemberMetadata {
            member_id: id.to_owned(),
            group_instance_id: self.instance_id.as_deref().map(str::to_owned),
            client_id: (*self.client_id).to_owned(),
            client_host: (*self.client_host).to_owned(),
            rebalance_timeout: self.rebalance_timeout_ms,
            session_timeout: self.session_timeout_ms,
            subscription: self.metadata(protocol).cloned().unwrap_or_default(),
            assignment,
        }
    }
}

pub(super) fn copied(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
