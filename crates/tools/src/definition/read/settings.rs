//! Reads the settings of topics, brokers and groups, and the quotas.

use std::collections::{BTreeMap, BTreeSet};

use client::{BrokerError, Client, Error, describe_configs_request, refused};
use cluster::ResourceKind;
use config::Source;
use kafka_protocol::messages::{
    DescribeClientQuotasRequest, ListConfigResourcesRequest,
    describe_configs_response::DescribeConfigsResourceResult,
};
use protocol::error::ErrorCode;

use crate::{
    ToolResult,
    configs::{ConfigResourceType, resource_names},
    definition::{SettingsHolder, snapshot::FoundSettings},
};

/// The number of resources in one DescribeConfigs, whose response has all keys of each.
const RESOURCES_PER_REQUEST: usize = 500;

type SettingsByHolder = BTreeMap<SettingsHolder, FoundSettings>;

pub(super) async fn read(
    client: &mut Client,
    holders: &BTreeSet<SettingsHolder>,
) -> Result<SettingsByHolder, Error> {
    let mut found = match holders.iter().any(|it| it.kind().is_none()) {
        true => quotas(client).await?,
        false => SettingsByHolder::new(),
    };
    let mut groups = Vec::new();
    for holder in holders {
        let SettingsHolder::Config(resource) = holder else { continue };
        if resource.kind == ResourceKind::Group {
            groups.push(resource.name.as_str());
            continue;
        }
        let request = describe_configs_request(resource.kind.id(), &[&resource.name], None);
        let (response, source) = match holder.broker() {
            Some(id) => (client.at(id, 4, &request).await?, Source::DynamicBroker),
            None => (client.any(4, &request).await?, Source::DynamicDefaultBroker),
        };
        for result in response.results {
            refused(result.error_code, result.error_message.as_ref())?;
            found.insert(holder.clone(), set_in(&result.configs, source));
        }
    }
    let mut add_group = |name: &str, configs: &[DescribeConfigsResourceResult]| {
        let resource = cluster::ConfigResource { kind: ResourceKind::Group, name: name.to_owned() };
        found.insert(SettingsHolder::Config(resource), set_in(configs, Source::Group));
    };
    describe_each(client, ResourceKind::Group, &groups, &mut add_group).await?;
    Ok(found)
}

/// Passes the configs of each topic or group to `visit`. A topic that has been deleted meanwhile is skipped.
pub(super) async fn describe_each(
    client: &mut Client,
    kind: ResourceKind,
    names: &[&str],
    visit: &mut dyn FnMut(&str, &[DescribeConfigsResourceResult]),
) -> Result<(), Error> {
    for names in names.chunks(RESOURCES_PER_REQUEST) {
        for result in
            client.any(4, &describe_configs_request(kind.id(), names, None)).await?.results
        {
            let name = result.resource_name.as_str();
            match refused(result.error_code, result.error_message.as_ref()) {
                Ok(()) => visit(name, &result.configs),
                Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => (),
                Err(refusal) => {
                    let why = format!("The settings of {name} cannot be read: {refusal}");
                    return Err(BrokerError::new(refusal.code, why).into());
                }
            }
        }
    }
    Ok(())
}

/// Returns the values that come from `source`.
pub(super) fn set_in(configs: &[DescribeConfigsResourceResult], source: Source) -> FoundSettings {
    let own = configs.iter().filter(|it| it.config_source == source.code());
    own.map(|it| {
        (it.name.to_string(), it.value.as_deref().filter(|_| !it.is_sensitive).map(str::to_owned))
    })
    .collect()
}

pub(super) async fn quotas(client: &mut Client) -> Result<SettingsByHolder, Error> {
    let response = client.any(1, &DescribeClientQuotasRequest::default()).await?;
    refused(response.error_code, response.error_message.as_ref())?;
    let quotas = response.entries.unwrap_or_default().into_iter().map(|entry| {
        let parts = entry
            .entity
            .iter()
            .map(|it| (it.entity_type.to_string(), it.entity_name.as_deref().map(str::to_owned)));
        let limits = entry.values.iter().map(|it| (it.key.to_string(), Some(it.value.to_string())));
        (SettingsHolder::Quota(parts.collect()), limits.collect())
    });
    Ok(quotas.collect())
}

/// Returns the groups that may have settings, or `None` if the broker cannot list them.
pub(super) async fn groups(client: &mut Client) -> ToolResult<Option<Vec<String>>> {
    match client.version::<ListConfigResourcesRequest>(1).await {
        Ok(1) => Ok(Some(resource_names(ConfigResourceType::Group, client).await?)),
        Ok(_) | Err(Error::Peer(network::peer::Error::Unserved { .. })) => Ok(None),
        Err(err) => Err(err.into()),
    }
}
