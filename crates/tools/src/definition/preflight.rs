//! The checks of a plan that only the cluster can make. None of them changes anything.

use client::{BrokerError, Client, Error, metadata_request, own_call::check_served};
use kafka_protocol::messages::DescribeClusterRequest;
use protocol::{api::ApiKey, error::ErrorCode};
use security::acl::Operation;

use super::{
    execute::{RequestMode, send_validated},
    plan::ClusterPlan,
    step::{NewSecret, PlanStep},
};

/// Returns the reasons for which the cluster would refuse steps of the plan.
pub(crate) async fn check(
    client: &mut Client,
    plan: &ClusterPlan,
) -> Result<Vec<BrokerError>, Error> {
    let mut refusals = Vec::new();
    let mut alters_cluster = false;
    let mut own_calls = Vec::new();
    for step in &plan.steps {
        match step {
            PlanStep::CreateTopics(_)
            | PlanStep::AddPartitions(_)
            | PlanStep::ChangeSettings(_) => {
                refusals.extend(send_validated(client, step, RequestMode::ValidateOnly).await?);
            }
            PlanStep::DeleteTopics(names) => refusals.extend(check_deletions(client, names).await?),
            // The plan has tried these on a copy of the registry.
            PlanStep::ChangeRegistry(..) => (),
            _ => alters_cluster = true,
        }
        match step {
            PlanStep::SetFactor(changes) => own_calls.extend(
                changes.first().map(|it| (ApiKey::CallBalancer, it.line.error("a new factor"))),
            ),
            PlanStep::SetPassword { user, secret: NewSecret::Credential(_), .. } => {
                own_calls.push((ApiKey::ImportCredential, format!("the credentials of {user}")));
            }
            _ => (),
        }
    }
    own_calls.dedup_by_key(|it| it.0);
    for (key, what) in own_calls {
        let served = check_served(key, client.versions().await?, "The broker");
        refusals.extend(
            served.err().map(|it| BrokerError::new(it.code, format!("{what} cannot be set. {it}"))),
        );
    }
    if alters_cluster {
        let request =
            DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
        if !includes(
            client.describe_cluster(&request).await?.cluster_authorized_operations,
            Operation::ALTER,
        ) {
            let why = "Cluster authorization failed: these changes need ALTER on the cluster.";
            refusals.push(BrokerError::new(ErrorCode::ClusterAuthorizationFailed, why));
        }
    }
    Ok(refusals)
}

/// Whether a refusal only says that the caller lacks a permission. A user who may only read gets those in a dry run.
pub(crate) fn is_denial(refusal: &BrokerError) -> bool {
    use ErrorCode::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    };
    matches!(
        refusal.code,
        ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed
    )
}

async fn check_deletions(client: &mut Client, names: &[String]) -> Result<Vec<BrokerError>, Error> {
    let names = Vec::from_iter(names.iter().map(String::as_str));
    let request = metadata_request(Some(&names)).with_include_topic_authorized_operations(true);
    let topics = client.any(12, &request).await?.topics.into_iter();
    let denied = topics.filter(|it| !includes(it.topic_authorized_operations, Operation::DELETE));
    let refusals = denied.filter_map(|it| it.name).map(|name| {
        let why =
            format!("Topic authorization failed: deleting {} needs DELETE on it.", name.as_str());
        BrokerError::new(ErrorCode::TopicAuthorizationFailed, why)
    });
    Ok(refusals.collect())
}

/// Whether a field of authorized operations has this one.
fn includes(operations: i32, operation: Operation) -> bool {
    operations & (1 << operation.0) != 0
}
