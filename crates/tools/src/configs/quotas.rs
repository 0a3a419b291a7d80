//! `sordini configs` for users, clients and addresses: their quotas.

use std::{collections::BTreeMap, net::IpAddr};

use client::{Client, refused};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
    describe_client_quotas_request::ComponentData,
    describe_client_quotas_response::EntryData as Described,
};
use security::{
    names,
    quotas::key::{CLIENT_ID, IP, QuotaKey, USER},
};
use serde_json::{Value, json};

use super::{ConfigsOptions, added, deleted};
use crate::{ToolConsole, ToolError, ToolResult, refuse};

/// The types of entities that have quotas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum QuotaEntityType {
    User,
    Client,
    Ip,
}

/// One of the entities that a quota is for: a user, a client id, or an address.
#[derive(Debug)]
struct QuotaEntityComponent {
    kind: QuotaEntityType,
    /// The name is empty for the default entity, and `None` for all entities of the type.
    name: Option<String>,
}

/// The entity of a quota: a user, a client id, both, or an address.
#[derive(Debug)]
pub(super) struct QuotaTarget(Vec<QuotaEntityComponent>);

impl QuotaTarget {
    /// Returns the user's name if the entity is only a user, and `None` otherwise. `Some(None)` stands for all users.
    pub(super) fn user(&self) -> Option<Option<&str>> {
        match &self.0[..] {
            [part] if part.kind == QuotaEntityType::User => Some(part.name.as_deref()),
            _ => None,
        }
    }
}

impl QuotaEntityType {
    fn parse(plural: &str) -> Option<Self> {
        match plural {
            "users" => Some(Self::User),
            "clients" => Some(Self::Client),
            "ips" => Some(Self::Ip),
            _ => None,
        }
    }

    fn singular(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Client => "client",
            Self::Ip => "ip",
        }
    }

    /// Returns the type's name in requests.
    fn entity_type(self) -> &'static str {
        match self {
            Self::User => USER,
            Self::Client => CLIENT_ID,
            Self::Ip => IP,
        }
    }
}

/// Returns the entity that the command line names, or `None` if that has no quotas.
pub(super) fn subject(options: &ConfigsOptions) -> ToolResult<Option<QuotaTarget>> {
    let mut parts: Vec<QuotaEntityComponent> = Vec::new();
    for (at, plural) in options.entity_type.iter().enumerate() {
        if let Some(kind) = QuotaEntityType::parse(plural) {
            let name = options.names.get(at).map(str::to_owned);
            parts.push(QuotaEntityComponent { kind, name });
        }
    }
    for (kind, name, is_default) in [
        (QuotaEntityType::Client, &options.client, options.client_defaults),
        (QuotaEntityType::User, &options.user, options.user_defaults),
        (QuotaEntityType::Ip, &options.ip, options.ip_defaults),
    ] {
        let name = name.clone().or(is_default.then(String::new));
        parts.extend(name.map(|name| QuotaEntityComponent { kind, name: Some(name) }));
    }
    if parts.is_empty() {
        return Ok(None);
    }
    check(&parts, options)?;
    Ok(Some(QuotaTarget(parts)))
}

fn check(parts: &[QuotaEntityComponent], options: &ConfigsOptions) -> ToolResult {
    let is_alone = parts.len() == 1 && options.count_without_quotas() == 0;
    let are_both = matches!(parts, [one, other] if one.kind != other.kind)
        && options.count_without_quotas() == 0
        && parts.iter().all(|part| part.kind != QuotaEntityType::Ip);
    if !is_alone && !are_both {
        return refuse("Only 'users' and 'clients' entity types may be specified together");
    }
    if options.alter && parts.iter().all(|part| part.name.is_none()) {
        return refuse(
            "An entity-name or default entity must be specified with --alter of users, clients, brokers or ips",
        );
    }
    if options.alter && parts.iter().any(|part| part.name.is_none()) {
        return refuse("An entity name must be specified for every entity type");
    }
    for part in parts.iter().filter(|_| options.adds()) {
        let name = part.name.as_deref().unwrap_or_default();
        let checked = match part.kind {
            QuotaEntityType::User => names::check_user(name),
            QuotaEntityType::Client => names::check_exact("client id", name),
            QuotaEntityType::Ip => Ok(()),
        };
        checked.map_err(ToolError::Refused)?;
    }
    for part in parts.iter().filter(|part| part.kind == QuotaEntityType::Ip) {
        if let Some(name) = part.name.as_ref().filter(|name| !name.is_empty())
            && name.parse::<IpAddr>().is_err()
        {
            return refuse(format!(
                "The entity name for ips must be a valid IP, but it is: {name}"
            ));
        }
    }
    Ok(())
}

/// The quotas that `--alter` sets and removes.
pub(super) struct QuotaChanges {
    limits: Vec<(String, f64)>,
    removed: Vec<String>,
}

pub(super) fn changes(subject: &QuotaTarget, options: &ConfigsOptions) -> ToolResult<QuotaChanges> {
    let added = added(options)?;
    let deleted = deleted(options);
    let names = added.iter().map(|(key, _)| &**key);
    check_keys(&subject.0, names, "added")?;
    check_keys(&subject.0, deleted.iter().copied(), "deleted")?;
    let limits = added.into_iter().map(|(key, value)| match value.parse() {
        Ok(limit) => Ok((key, limit)),
        Err(_) => refuse(format!("Cannot parse quota configuration value for {key}: {value}")),
    });
    Ok(QuotaChanges {
        limits: limits.collect::<Result<_, _>>()?,
        removed: deleted.into_iter().map(str::to_owned).collect(),
    })
}

pub(super) async fn alter(
    subject: &QuotaTarget,
    changes: QuotaChanges,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let QuotaTarget(parts) = subject;
    if !changes.removed.is_empty() {
        check_quotas_are_set(parts, &changes.removed, client).await?;
    }
    let set = changes
        .limits
        .into_iter()
        .map(|(key, limit)| OpData::default().with_key(key.into()).with_value(limit));
    let removed = changes.removed.into_iter();
    let removed = removed.map(|key| OpData::default().with_key(key.into()).with_remove(true));
    let ops = set.chain(removed).collect();
    let entity = parts.iter().map(|part| {
        let name = part.name.clone().filter(|name| !name.is_empty());
        EntityData::default()
            .with_entity_type(part.kind.entity_type().into())
            .with_entity_name(name.map(Into::into))
    });
    let entry = EntryData::default().with_entity(entity.collect()).with_ops(ops);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    for entry in client.any(1, &request).await?.entries {
        refused(entry.error_code, entry.error_message.as_ref())?;
    }
    let first = &parts[0];
    let singular = first.kind.singular();
    console.line(&match first.name.as_deref().unwrap_or_default() {
        "" => format!("Completed updating default config for {singular}s in the cluster."),
        name => format!("Completed updating config for {singular} {name}."),
    })
}

/// Refuses to remove a quota that is not set, as Kafka's tool does.
async fn check_quotas_are_set(
    parts: &[QuotaEntityComponent],
    removed: &[String],
    client: &mut Client,
) -> ToolResult {
    let known = describe(parts, client).await?;
    let is_known = |key: &&String| {
        let mut limits = known.iter().flat_map(|entry| &entry.values);
        limits.any(|limit| *limit.key == **key)
    };
    let unknown = removed.iter().filter(|key| !is_known(key));
    let unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if unknown.is_empty() {
        Ok(())
    } else {
        refuse(format!("Invalid config(s): {}", unknown.join(",")))
    }
}

/// Refuses keys that are not quotas of these entities, as Kafka's tool does.
fn check_keys<'a>(
    parts: &[QuotaEntityComponent],
    keys: impl Iterator<Item = &'a str>,
    action: &str,
) -> ToolResult {
    let of_addresses = parts[0].kind == QuotaEntityType::Ip;
    let is_known = |key: &&str| {
        QuotaKey::parse(key).is_some_and(|key| key.applies_to_addresses() == of_addresses)
    };
    let unknown: Vec<&str> = keys.filter(|key| !is_known(key)).collect();
    if unknown.is_empty() {
        return Ok(());
    }
    let quotas = if of_addresses { "connection quota" } else { "quota" };
    refuse(format!(
        "Only {quotas} configs can be {action} for '{}s' using --bootstrap-server. Unexpected config names: {}",
        parts[0].kind.singular(),
        unknown.join(",")
    ))
}

pub(super) async fn show(
    subject: &QuotaTarget,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    for entry in describe(&subject.0, client).await? {
        let parts = entry.entity.iter();
        let parts = parts.map(|it| (it.entity_type.replace('-', "_"), it.entity_name.as_deref()));
        let quotas = entry.values.iter().map(|it| (it.key.as_str(), it.value));
        console
            .item(json!({"entity": Value::from_iter(parts), "quotas": Value::from_iter(quotas)}));
        console.line(&line(&entry))?;
    }
    Ok(())
}

async fn describe(
    parts: &[QuotaEntityComponent],
    client: &mut Client,
) -> ToolResult<Vec<Described>> {
    const EXACT: i8 = 0;
    const DEFAULT: i8 = 1;
    const ANY: i8 = 2;
    let components = parts.iter().map(|part| {
        let (match_type, name) = match &part.name {
            None => (ANY, None),
            Some(name) if name.is_empty() => (DEFAULT, None),
            Some(name) => (EXACT, Some(name.clone().into())),
        };
        ComponentData::default()
            .with_entity_type(part.kind.entity_type().into())
            .with_match_type(match_type)
            .with_match(name)
    });
    let request = DescribeClientQuotasRequest::default()
        .with_components(components.collect())
        .with_strict(true);
    let response = client.any(1, &request).await?;
    refused(response.error_code, response.error_message.as_ref())?;
    Ok(response.entries.unwrap_or_default())
}

fn line(entry: &Described) -> String {
    let parts = entry.entity.iter();
    let parts: BTreeMap<&str, Option<&str>> =
        parts.map(|part| (&*part.entity_type, part.entity_name.as_deref())).collect();
    let titles = [(USER, "user-principal"), (CLIENT_ID, "client-id"), (IP, "ip")];
    let named = titles.iter().filter_map(|(kind, title)| {
        Some(match parts.get(kind)? {
            Some(name) => format!("{title} '{name}'"),
            None => format!("the default {title}"),
        })
    });
    let limits = entry.values.iter();
    let limits = limits.map(|value| format!("{}={}", &*value.key, java_double(value.value)));
    format!(
        "Quota configs for {} are {}",
        named.collect::<Vec<_>>().join(", "),
        limits.collect::<Vec<_>>().join(", ")
    )
}

/// Formats as Java does, because scripts around Kafka's tool parse it: `1024.0`, and `1.048576E7` from ten million on.
fn java_double(value: f64) -> String {
    if (1e-3..1e7).contains(&value) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    match text.split_once('E') {
        Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::java_double;

    #[test]
    fn numbers_are_written_as_java_writes_them() {
        for (value, text) in [
            (1024.0, "1024.0"),
            (12.5, "12.5"),
            (9_999_999.0, "9999999.0"),
            (1e7, "1.0E7"),
            (10_485_760.0, "1.048576E7"),
            (0.0005, "5.0E-4"),
        ] {
            assert_eq!(java_double(value), text);
        }
    }
}
