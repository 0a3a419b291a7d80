//! The calls that list and undelete deleted topics.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{Client, Error, own_calls};

own_calls! {
    /// Lists the deleted topics that the client may describe, by name and then by age.
    pub struct ListDeletedTopics {} -> Vec<DeletedTopic>;

    /// Brings a deleted topic back. `topic_id` chooses among deleted topics of one name.
    pub struct UndeleteTopic { pub topic: String, pub topic_id: Option<Uuid>, pub decisions: UndeleteDecisions } -> UndeletedTopic;
}

/// The decisions with which an operator repeats an undelete that was refused.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct UndeleteDecisions {
    /// Whether a partition without a complete copy comes back with the records that are left.
    pub is_partial: bool,
    /// The ids of the producers whose open transactions are committed, if their true outcome is not known.
    pub commit: Vec<i64>,
    /// The ids of the producers whose open transactions are aborted in that case.
    pub abort: Vec<i64>,
}

/// A deleted topic that a broker still keeps. Times are in ms since the epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: String,
    pub topic_id: Uuid,
    pub partition_count: usize,
    /// The sum of the partitions' offset ranges, or `None` if a partition has no complete copy.
    pub record_count: Option<i64>,
    pub deleted_at: i64,
    pub kept_until: i64,
    /// The reason why the topic cannot be undeleted now, if there is one.
    pub obstacle: Option<String>,
}

/// The result of an undelete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndeletedTopic {
    pub partition_count: usize,
    pub record_count: i64,
    /// Sentences that the operator must read.
    pub warnings: Vec<String>,
}

impl Client {
    pub async fn deleted_topics(&mut self) -> Result<Vec<DeletedTopic>, Error> {
        self.call(&ListDeletedTopics {}).await
    }

    pub async fn undelete_topic(
        &mut self,
        topic: &str,
        topic_id: Option<Uuid>,
        decisions: UndeleteDecisions,
    ) -> Result<UndeletedTopic, Error> {
        let topic = topic.to_owned();
        self.call(&UndeleteTopic { topic, topic_id, decisions }).await
    }
}
