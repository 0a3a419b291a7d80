//! The call that has a broker judge the cluster's health by the rules of the console's overview.
//!
//! The call is a [`Scope`] in a tagged field of a DescribeCluster request, and the report is JSON in that field of the response. Apache
//! Kafka ignores the field.

use bytes::Bytes;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use protocol::extensions::tag;
use serde::{Deserialize, Serialize};

use crate::{Client, Error, refused};

/// The subjects that a report covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Everything,
    /// Nodes and topics, without groups, transactions and refused clients.
    WithoutClients,
}

impl Scope {
    pub fn decode(field: &[u8]) -> Self {
        if field.is_empty() { Self::Everything } else { Self::WithoutClients }
    }

    fn encode(self) -> Bytes {
        Bytes::from_static(if self == Self::Everything { &[] } else { &[1] })
    }
}

/// It travels between releases, so a new field needs a default.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Report {
    pub status: Status,
    /// The worst come first.
    pub findings: Vec<Finding>,
    /// `None` if the cluster was not examined.
    pub counts: Option<Counts>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Healthy,
    Unhealthy,
    /// No problem was found, but not everything could be checked.
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Finding {
    /// `critical`, `warning`, `unknown`, `info` or `good`.
    pub level: String,
    pub message: String,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Counts {
    pub brokers: usize,
    /// The brokers that respond and are not fenced.
    pub running_brokers: usize,
    /// Internal topics, and those that the caller may not see, count neither here nor in `partitions`.
    pub topics: usize,
    pub partitions: usize,
}

impl Report {
    /// The report on a cluster that could not be examined.
    pub fn unknown(why: impl Into<String>) -> Self {
        let finding = Finding { level: "unknown".to_owned(), message: why.into() };
        Self { status: Status::Unknown, findings: vec![finding], counts: None }
    }

    /// The value of the tagged field.
    pub fn encode(&self) -> Bytes {
        // A report has only strings and numbers, so this does not fail.
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    fn of(response: &DescribeClusterResponse) -> Result<Option<Self>, Error> {
        refused(response.error_code, response.error_message.as_ref())?;
        let field = response.unknown_tagged_fields.get(&tag::HEALTH);
        Ok(field.and_then(|it| serde_json::from_slice(it).ok()))
    }
}

impl Client {
    /// Returns the report of the first broker that makes one. During a migration or an upgrade only some brokers do.
    pub async fn health(&mut self, scope: Scope) -> Result<Report, Error> {
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(tag::HEALTH, scope.encode());
        let first = self.any(2, &request).await?;
        if let Some(report) = Report::of(&first)? {
            return Ok(report);
        }
        let mut failure = None;
        for broker in first.brokers {
            match self.at(broker.broker_id.0, 2, &request).await.and_then(|it| Report::of(&it)) {
                Ok(Some(report)) => return Ok(report),
                Ok(None) => (),
                Err(err) => failure = Some(err),
            }
        }
        let why = "No broker reports the cluster's health: the brokers run Apache Kafka.";
        failure.map_or_else(|| Ok(Report::unknown(why)), Err)
    }
}
