//! The requests that carry out the steps of a plan.

use balancer::status::BalancerCall;
use client::{BrokerError, Client, Error, refused, topic_name};
use kafka_protocol::{
    messages::{
        AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreatePartitionsRequest,
        CreateTopicsRequest, IncrementalAlterConfigsRequest,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
        create_partitions_request::CreatePartitionsTopic,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        incremental_alter_configs_request::AlterConfigsResource,
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use security::sasl::scram::{ITERATIONS, ScramHash, new_salt};

use super::{
    ClusterClients, FileLine, SettingsHolder, TopicDefinition,
    marker::{self, MarkerOwner, OwnedItem, OwnershipMarker},
    step::{CountChange, HolderChange, NewSecret, PlanStep},
};
use crate::{
    acls::{AclBinding, requests},
    configs,
    topics::delete_named,
};

/// Whether a request makes its changes, or only has them checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestMode {
    Change,
    ValidateOnly,
}

/// Carries out one step. The steps of a plan must follow each other in their order, and end at the first error.
pub(crate) async fn step(
    clients: &mut ClusterClients,
    owner: &MarkerOwner,
    step: &PlanStep,
) -> Result<(), Error> {
    let client = &mut clients.brokers;
    client.begin_operation();
    match step {
        PlanStep::Mark(items) | PlanStep::Adopt(items) => {
            let (users, acls) = markers(owner, items);
            add_marker_users(client, users).await?;
            if !acls.is_empty() {
                requests::create(client, &acls).await?;
            }
            Ok(())
        }
        PlanStep::Unmark(items) => {
            let (users, acls) = markers(owner, items);
            remove_passwords(client, users, marker::HASH).await?;
            if !acls.is_empty() {
                requests::delete(client, &acls).await?;
            }
            Ok(())
        }
        PlanStep::SetPassword { user, hash, secret: NewSecret::Password(password), .. } => {
            client.set_password(user, *hash, *ITERATIONS.start(), password).await
        }
        PlanStep::SetPassword { user, hash, secret: NewSecret::Credential(credential), .. } => {
            client.import_credential(user, *hash, credential.reveal()).await
        }
        PlanStep::RemovePassword { user, hash } => {
            remove_passwords(client, vec![user.clone()], *hash).await
        }
        PlanStep::AddAcls(acls) => requests::create(client, acls).await,
        PlanStep::RemoveAcls(acls) => requests::delete(client, acls).await,
        PlanStep::CreateTopics(_) | PlanStep::AddPartitions(_) | PlanStep::ChangeSettings(_) => {
            let refusals = send_validated(client, step, RequestMode::Change).await?;
            refusals.into_iter().next().map_or(Ok(()), |it| Err(it.into()))
        }
        PlanStep::SetFactor(changes) => {
            let factor =
                changes.first().and_then(|it| usize::try_from(it.new).ok()).unwrap_or_default();
            let topics = changes.iter().map(|it| it.topic.clone()).collect();
            client.call_balancer(&BalancerCall::SetFactor { topics, factor }).await.map(drop)
        }
        PlanStep::DeleteTopics(names) => delete_named(names, client).await,
        PlanStep::ChangeRegistry(_, requests) => {
            let unnamed = || Error::Setting("nothing names the schema registry".to_owned());
            let registry = clients.registry.as_mut().ok_or_else(unnamed)?;
            let mut outcome = Ok(());
            for request in requests {
                let sent = registry
                    .send(request.method.clone(), &request.path, request.body.clone())
                    .await;
                outcome = outcome.and(sent.map(drop));
            }
            Ok(outcome?)
        }
    }
}

/// Sends the request of a step that a cluster can validate, and returns its refusals with their places in the files. Other steps have none.
pub(super) async fn send_validated(
    client: &mut Client,
    step: &PlanStep,
    mode: RequestMode,
) -> Result<Vec<BrokerError>, Error> {
    let validate_only = mode == RequestMode::ValidateOnly;
    match step {
        PlanStep::CreateTopics(topics) => create_topics(client, topics, validate_only).await,
        PlanStep::AddPartitions(changes) => add_partitions(client, changes, validate_only).await,
        PlanStep::ChangeSettings(changes)
            if changes.iter().all(|it| it.holder.kind().is_some()) =>
        {
            alter_configs(client, changes, validate_only).await
        }
        PlanStep::ChangeSettings(changes) => alter_quotas(client, changes, validate_only).await,
        _ => Ok(Vec::new()),
    }
}

async fn create_topics(
    client: &mut Client,
    topics: &[(String, TopicDefinition)],
    validate_only: bool,
) -> Result<Vec<BrokerError>, Error> {
    let creatable = topics.iter().map(|(name, topic)| {
        let configs = topic.settings.iter().map(|(key, it)| {
            CreatableTopicConfig::default()
                .with_name(key.clone().into())
                .with_value(Some(it.text.clone().into()))
        });
        // -1 stands for the cluster's default.
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.factor.unwrap_or(-1))
            .with_configs(configs.collect())
    });
    let request = CreateTopicsRequest::default()
        .with_topics(creatable.collect())
        .with_timeout_ms(client.timeout_ms())
        .with_validate_only(validate_only);
    let response = client.any(7, &request).await?;
    let refusals = response.topics.iter().filter_map(|result| {
        let name = result.name.as_str();
        located(result.error_code, result.error_message.as_ref(), || {
            (topics.iter().find(|it| it.0 == name).map(|it| &it.1.line), format!("topic {name}"))
        })
    });
    Ok(refusals.collect())
}

async fn add_partitions(
    client: &mut Client,
    changes: &[CountChange],
    validate_only: bool,
) -> Result<Vec<BrokerError>, Error> {
    let topics = changes.iter().map(|it| {
        CreatePartitionsTopic::default()
            .with_name(topic_name(&it.topic))
            .with_count(it.new)
            .with_assignments(None)
    });
    let request = CreatePartitionsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(client.timeout_ms())
        .with_validate_only(validate_only);
    let response = client.any(3, &request).await?;
    let refusals = response.results.iter().filter_map(|result| {
        let name = result.name.as_str();
        located(result.error_code, result.error_message.as_ref(), || {
            (changes.iter().find(|it| it.topic == name).map(|it| &it.line), format!("topic {name}"))
        })
    });
    Ok(refusals.collect())
}

async fn alter_configs(
    client: &mut Client,
    changes: &[HolderChange],
    validate_only: bool,
) -> Result<Vec<BrokerError>, Error> {
    let resources = changes.iter().filter_map(|change| {
        let SettingsHolder::Config(resource) = &change.holder else { return None };
        let operations = change.changes.iter().map(|it| configs::change(&it.key, it.new.clone()));
        let altered = AlterConfigsResource::default().with_resource_type(resource.kind.id());
        Some(
            altered
                .with_resource_name(resource.name.clone().into())
                .with_configs(operations.collect()),
        )
    });
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(resources.collect())
        .with_validate_only(validate_only);
    let response = match changes.first().and_then(|it| it.holder.broker()) {
        Some(broker) => client.at(broker, 1, &request).await?,
        None => client.any(1, &request).await?,
    };
    let refusals = response.responses.iter().filter_map(|result| {
        let is_meant = |holder: &SettingsHolder| matches!(holder, SettingsHolder::Config(it) if it.name == result.resource_name.as_str());
        let message = result.error_message.as_ref();
        located(result.error_code, message, || place_among(changes, &is_meant, message))
    });
    Ok(refusals.collect())
}

async fn alter_quotas(
    client: &mut Client,
    changes: &[HolderChange],
    validate_only: bool,
) -> Result<Vec<BrokerError>, Error> {
    let entries = changes.iter().filter_map(|change| {
        let SettingsHolder::Quota(entity) = &change.holder else { return None };
        let parts = entity.iter().map(|(kind, name)| {
            EntityData::default()
                .with_entity_type(kind.clone().into())
                .with_entity_name(name.clone().map(Into::into))
        });
        let operations = change.changes.iter().map(|it| {
            let limit = it.new.as_ref().and_then(|it| it.parse().ok()).unwrap_or_default();
            OpData::default()
                .with_key(it.key.clone().into())
                .with_value(limit)
                .with_remove(it.new.is_none())
        });
        Some(EntryData::default().with_entity(parts.collect()).with_ops(operations.collect()))
    });
    let request = AlterClientQuotasRequest::default()
        .with_entries(entries.collect())
        .with_validate_only(validate_only);
    let response = client.any(1, &request).await?;
    let refusals = response.entries.iter().filter_map(|result| {
        let message = result.error_message.as_ref();
        located(result.error_code, message, || {
            let parts = result.entity.iter().map(|it| {
                (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned))
            });
            let meant = SettingsHolder::Quota(parts.collect());
            place_among(changes, &|holder| *holder == meant, message)
        })
    });
    Ok(refusals.collect())
}

/// Returns the line and the name of the holder that a refusal is about. The line is that of the key which its `message` names, if any.
fn place_among<'a>(
    changes: &'a [HolderChange],
    is_meant: &dyn Fn(&SettingsHolder) -> bool,
    message: Option<&StrBytes>,
) -> (Option<&'a FileLine>, String) {
    let Some(HolderChange { holder, changes }) = changes.iter().find(|it| is_meant(&it.holder))
    else {
        return (None, "a setting".to_owned());
    };
    let named = changes
        .iter()
        .filter(|it| message.is_some_and(|message| message.contains(it.key.as_str())));
    (named.chain(changes).find_map(|it| it.line.as_ref()), holder.to_string())
}

/// Returns the refusal of a response, if it has one. Its message begins with the line and the name that `place` returns.
fn located<'a>(
    code: i16,
    message: Option<&StrBytes>,
    place: impl FnOnce() -> (Option<&'a FileLine>, String),
) -> Option<BrokerError> {
    let refusal = refused(code, message).err()?;
    let (line, name) = place();
    let why = format!("{name}: {refusal}");
    Some(BrokerError::new(refusal.code, line.map_or(why.clone(), |it| it.error(&why))))
}

/// Returns the markers that are users, and those that are ACLs.
fn markers(owner: &MarkerOwner, items: &[OwnedItem]) -> (Vec<String>, Vec<AclBinding>) {
    let (mut users, mut acls) = (Vec::new(), Vec::new());
    for item in items {
        match owner.marker(item) {
            OwnershipMarker::User(user) => users.push(user),
            OwnershipMarker::Acl(acl) => acls.push(acl),
        }
    }
    (users, acls)
}

/// The salted password of a marker is random, so it belongs to no password.
async fn add_marker_users(client: &mut Client, users: Vec<String>) -> Result<(), Error> {
    let upsertions = users.into_iter().map(|user| {
        ScramCredentialUpsertion::default()
            .with_name(user.into())
            .with_mechanism(marker::HASH.code())
            .with_iterations(ITERATIONS.start().cast_signed())
            .with_salt(new_salt().into())
            .with_salted_password(new_salt().into())
    });
    alter_credentials(
        client,
        AlterUserScramCredentialsRequest::default().with_upsertions(upsertions.collect()),
    )
    .await
}

async fn remove_passwords(
    client: &mut Client,
    users: Vec<String>,
    hash: ScramHash,
) -> Result<(), Error> {
    let deletion = |user: String| {
        ScramCredentialDeletion::default().with_name(user.into()).with_mechanism(hash.code())
    };
    let deletions = users.into_iter().map(deletion).collect();
    alter_credentials(client, AlterUserScramCredentialsRequest::default().with_deletions(deletions))
        .await
}

async fn alter_credentials(
    client: &mut Client,
    request: AlterUserScramCredentialsRequest,
) -> Result<(), Error> {
    if request.upsertions.is_empty() && request.deletions.is_empty() {
        return Ok(());
    }
    for result in client.any(0, &request).await?.results {
        // A password may be gone already, because a killed run's last request can take effect after this run has read the cluster.
        if result.error_code != ErrorCode::ResourceNotFound.code() {
            refused(result.error_code, result.error_message.as_ref())?;
        }
    }
    Ok(())
}
