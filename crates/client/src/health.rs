//! The call that has a broker judge the cluster's health by the rules of the console's overview.

use protocol::error::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::{Client, Error, own_calls};

own_calls! {
    /// Examines the cluster with the client's permissions.
    pub struct DescribeHealth { pub scope: HealthScope } -> HealthReport;
}

/// The subjects that a report covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthScope {
    Everything,
    /// The report covers nodes and topics, but no groups, transactions, refused clients or mirrors.
    WithoutClients,
}

/// The result of a health check. Tools of other releases read it, so a new field needs a default.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HealthReport {
    pub status: HealthStatus,
    /// The findings, with the worst first.
    pub findings: Vec<HealthFinding>,
    /// The size of the cluster, or `None` if the cluster was not examined.
    pub counts: Option<ClusterCounts>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HealthStatus {
    Healthy,
    Unhealthy,
    /// No problem was found, but not everything could be checked.
    #[serde(other)]
    Unknown,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HealthFinding {
    /// The level is `critical`, `warning`, `unknown`, `info` or `good`.
    pub level: String,
    pub message: String,
    /// The trouble as clients notice it.
    #[serde(default)]
    pub effect: Option<String>,
    /// The operator's next step.
    #[serde(default)]
    pub action: Option<String>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ClusterCounts {
    pub brokers: usize,
    /// The brokers that respond and are not fenced.
    pub running_brokers: usize,
    /// Internal topics, and those that the caller may not see, count neither here nor in `partitions`.
    pub topics: usize,
    pub partitions: usize,
}

impl HealthReport {
    /// Returns the report on a cluster that could not be examined.
    pub fn unknown(why: impl Into<String>) -> Self {
        let finding = HealthFinding {
            level: "unknown".to_owned(),
            message: why.into(),
            effect: None,
            action: None,
        };
        Self { status: HealthStatus::Unknown, findings: vec![finding], counts: None }
    }
}

impl Client {
    /// Returns the report of the first broker that makes one. During a migration or an upgrade only some brokers do.
    pub async fn health(&mut self, scope: HealthScope) -> Result<HealthReport, Error> {
        let call = DescribeHealth { scope };
        let unserved = [ErrorCode::UnsupportedVersion, ErrorCode::InvalidRequest];
        let refusal = match self.call(&call).await {
            Err(Error::Refused(refusal)) if unserved.contains(&refusal.code) => refusal,
            report => return report,
        };
        let mut failure = None;
        for broker in self.brokers().await?.into_keys() {
            match self.call_at(broker, &call).await {
                Ok(report) => return Ok(report),
                Err(Error::Refused(refusal)) if unserved.contains(&refusal.code) => (),
                Err(err) => failure = Some(err),
            }
        }
        let why = format!("No broker reports the cluster's health. {refusal}");
        failure.map_or_else(|| Ok(HealthReport::unknown(why)), Err)
    }
}
