//! Listing and undeleting deleted topics, which only sordini can do.
//!
//! A call is JSON in a tagged field of a CreateTopics request without topics, and so is its outcome in the response. Any other broker
//! ignores the field, creates nothing, and responds without an outcome.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::{error::ErrorCode, extensions::tag};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use uuid::Uuid;

use crate::{Client, Error, BrokerError};

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// Returns [`DeletedTopic`]s.
    List,
    /// Returns [`UndeletedTopic`]. The id chooses among deleted topics of one name.
    Undelete { topic: String, topic_id: Option<Uuid>, decisions: Decisions },
}

/// An operator's decisions after a refusal.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Decisions {
    /// Partitions without a complete copy come back with what is left.
    pub is_partial: bool,
    /// The ids of producers whose open transactions get this outcome, if the true one is not known.
    pub commit: Vec<i64>,
    pub abort: Vec<i64>,
}

/// A deleted topic of which a broker has a note. Times are in ms since the epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: String,
    pub topic_id: Uuid,
    pub partition_count: usize,
    /// The sum of its partitions' offset ranges. Unknown if a partition has no complete copy.
    pub record_count: Option<i64>,
    pub deleted_at: i64,
    pub kept_until: i64,
    /// Why it cannot come back now.
    pub obstacle: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndeletedTopic {
    pub partition_count: usize,
    pub record_count: i64,
    /// Sentences that the operator must read.
    pub warnings: Vec<String>,
}

/// An error is a Kafka error code with its message.
type Outcome<T> = Result<T, (i16, Option<String>)>;

impl Client {
    /// The deleted topics that the user may describe, by name and then by age.
    pub async fn deleted_topics(&mut self) -> Result<Vec<DeletedTopic>, Error> {
        self.call_extension(&Call::List).await
    }

    pub async fn undelete_topic(
        &mut self,
        topic: &str,
        topic_id: Option<Uuid>,
        decisions: Decisions,
    ) -> Result<UndeletedTopic, Error> {
        let topic = topic.to_owned();
        self.call_extension(&Call::Undelete { topic, topic_id, decisions }).await
    }

    async fn call_extension<T: DeserializeOwned>(&mut self, call: &Call) -> Result<T, Error> {
        let request = request(tag::UNDELETE, call).with_timeout_ms(self.timeout_ms());
        Ok(outcome(&self.any(7, &request).await?, "The broker")?)
    }
}

pub fn request(tag: i32, call: &impl Serialize) -> CreateTopicsRequest {
    CreateTopicsRequest::default().with_unknown_tagged_fields(field(tag, call))
}

pub fn response<T: Serialize>(outcome: Result<T, BrokerError>) -> CreateTopicsResponse {
    response_in(tag::UNDELETE, outcome)
}

pub(crate) fn response_in<T: Serialize>(
    tag: i32,
    outcome: Result<T, BrokerError>,
) -> CreateTopicsResponse {
    let outcome: Outcome<T> = outcome.map_err(|it| (it.code.code(), it.message));
    CreateTopicsResponse::default().with_unknown_tagged_fields(field(tag, &outcome))
}

/// `node` names the sender of the response at the start of a sentence. UNSUPPORTED_VERSION means that it does not know the call.
pub fn outcome<T: DeserializeOwned>(
    response: &CreateTopicsResponse,
    node: &str,
) -> Result<T, BrokerError> {
    outcome_in(tag::UNDELETE, response, node, "cannot undelete topics")
}

/// `inability` says what a node that responds without an outcome cannot do.
pub(crate) fn outcome_in<T: DeserializeOwned>(
    tag: i32,
    response: &CreateTopicsResponse,
    node: &str,
    inability: &str,
) -> Result<T, BrokerError> {
    let field = response.unknown_tagged_fields.get(&tag);
    match field.and_then(|it| serde_json::from_slice::<Outcome<T>>(it).ok()) {
        Some(outcome) => outcome.map_err(|(code, message)| BrokerError {
            code: ErrorCode::try_from_code(code).unwrap_or(ErrorCode::UnknownServerError),
            message,
        }),
        None => Err(BrokerError::new(
            ErrorCode::UnsupportedVersion,
            format!("{node} {inability}: it is Apache Kafka."),
        )),
    }
}

fn field(tag: i32, value: &impl Serialize) -> BTreeMap<i32, Bytes> {
    // All keys are strings or numbers, so this does not fail.
    [(tag, serde_json::to_vec(value).unwrap_or_default().into())].into()
}
