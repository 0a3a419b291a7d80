//! The controller's decisions (pure): an image and a request go in, and records and a response come out.
//!
//! Each module has one subject. None of them does IO or reads a clock, so tests call them directly.

pub(crate) mod acls;
pub(crate) mod balancer;
pub mod brokers;
pub mod configs;
pub(crate) mod controllers;
pub mod directories;
pub mod disks;
pub mod features;
pub mod handovers;
pub mod isr;
pub mod leader_epochs;
pub mod leaders;
pub mod mirrors;
mod partition_change;
pub mod placement;
pub(crate) mod preferred_leaders;
pub mod producer_ids;
pub mod quotas;
pub mod reassignments;
pub mod recovery;
pub mod scram;
#[cfg(test)]
pub(crate) mod script;
pub mod sessions;
pub mod tokens;
mod topic_policy;
pub mod topics;
pub mod undelete;
pub mod witnesses;

use cluster::ClusterImage;
use protocol::records::metadata::MetadataRecord;
use rand::{RngExt, rngs::SmallRng};
use uuid::Uuid;

use self::configs::ConfigRules;
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The inputs of a decision, apart from the request.
pub struct DecisionContext<'a> {
    pub image: &'a ClusterImage,
    pub rules: &'a dyn ConfigRules,
    pub node_id: i32,
    pub(crate) rng: &'a mut SmallRng,
    /// The partitions that their leaders have drained. It is set once the wait for handovers has timed out: see [`handovers::allows`].
    pub(crate) drained: Option<&'a handovers::ByLeader>,
}

/// The records to append, and the response to send once they are committed. There are no records if nothing changes.
#[derive(Debug, Clone, PartialEq)]
pub struct Decision<T> {
    pub records: Vec<MetadataRecord>,
    pub response: T,
}

impl<T> Decision<ChangeOutcome<T>> {
    /// Runs `decide`, which adds the records and returns the response. A refusal drops the records added so far.
    pub(crate) fn all_or_nothing(
        decide: impl FnOnce(&mut Vec<MetadataRecord>) -> ChangeOutcome<T>,
    ) -> Self {
        let mut records = Vec::new();
        match decide(&mut records) {
            Ok(response) => Self::accepted(records, response),
            refusal => Self::refused(refusal),
        }
    }

    pub(crate) fn accepted(records: Vec<MetadataRecord>, response: T) -> Self {
        Self::new(records, Ok(response))
    }

    pub(crate) fn refused_for(reason: RefusalCause, message: impl Into<String>) -> Self {
        Decision::refused(Err(ChangeRefusal::new(reason, message)))
    }
}

impl<T> Decision<T> {
    pub fn new(records: Vec<MetadataRecord>, response: T) -> Self {
        Self { records, response }
    }

    pub fn into_parts(self) -> (Vec<MetadataRecord>, T) {
        (self.records, self.response)
    }

    /// Drops the records of a request that only validates. Its response stays the same.
    fn without_records_if(mut self, validate_only: bool) -> Self {
        if validate_only {
            self.records.clear();
        }
        self
    }

    pub(crate) fn refused(response: T) -> Self {
        Self::new(Vec::new(), response)
    }
}

impl DecisionContext<'_> {
    /// The offset that the first record of this decision will have.
    pub(crate) fn next_offset(&self) -> i64 {
        self.image.offset + 1
    }
}

fn random_uuid(rng: &mut SmallRng) -> Uuid {
    uuid::Builder::from_random_bytes(rng.random()).into_uuid()
}
