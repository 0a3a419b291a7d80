//! Reads the subjects of a schema registry, which may be Confluent's.

use std::collections::{BTreeMap, BTreeSet};

use client::registry::{Error, RegistryClient, config_path, encoded};
use http::Method;
use serde_json::{Map, Value};

use crate::definition::{
    FileLine, VersionDefinition, VersionNumbers, WHOLE_REGISTRY,
    files::{OBJECT_FIELDS, SUBJECT_SETTINGS},
    snapshot::RegistrySnapshot,
};

/// The number of versions in one response, which keeps that below the client's limit on its size.
const VERSIONS_PER_PAGE: usize = 50;

/// The error codes for a subject that has no config or no mode of its own.
const NOT_SET: [u32; 3] = [40401, 40408, 40409];

/// Reads all versions of all contexts, including the soft-deleted ones. The versions of a subject are in ascending order.
pub(super) async fn versions(registry: &mut RegistryClient) -> Result<RegistrySnapshot, Error> {
    // Older registries do not say in an entry whether it is deleted.
    let live = list(registry, "").await?;
    let mut all = list(registry, "&deleted=true").await?;
    let live_keys = BTreeSet::from_iter(live.keys().cloned());
    all.extend(live);
    let mut snapshot = RegistrySnapshot::default();
    for (key, mut version) in all {
        version.is_deleted = !live_keys.contains(&key);
        snapshot.subjects.entry(key.0).or_default().versions.push(version);
    }
    Ok(snapshot)
}

async fn list(
    registry: &mut RegistryClient,
    query: &str,
) -> Result<BTreeMap<(String, i32), VersionDefinition>, Error> {
    let mut versions = BTreeMap::new();
    loop {
        let offset = versions.len();
        let path = format!(
            "/schemas?subjectPrefix={}&offset={offset}&limit={VERSIONS_PER_PAGE}{query}",
            encoded(":*:")
        );
        let page = registry.send(Method::GET, &path, None).await?;
        for entry in page.as_array().into_iter().flatten() {
            let unreadable = || {
                Error::Unavailable(
                    "its URL: an entry of /schemas lacks its subject, version or id".to_owned(),
                )
            };
            versions.extend([version(entry).ok_or_else(unreadable)?]);
        }
        // A registry that ignores the offset repeats its entries.
        if versions.len() == offset {
            return Ok(versions);
        }
    }
}

fn version(entry: &Value) -> Option<((String, i32), VersionDefinition)> {
    let number = |key: &str| i32::try_from(entry[key].as_i64()?).ok();
    let numbers = VersionNumbers { version: number("version")?, id: number("id")? };
    let mut content = Map::new();
    content.insert("schemaType".to_owned(), "AVRO".into());
    for key in ["schemaType", "schema", "references"].into_iter().chain(OBJECT_FIELDS) {
        let value = entry
            .get(key)
            .filter(|it| !it.is_null() && it.as_array().is_none_or(|items| !items.is_empty()));
        content.extend(value.map(|it| (key.to_owned(), it.clone())));
    }
    let version = VersionDefinition {
        numbers: Some(numbers),
        is_deleted: false,
        content,
        line: FileLine::default(),
    };
    Some(((entry["subject"].as_str()?.to_owned(), numbers.version), version))
}

/// Adds the settings and the modes of these subjects, of their contexts, and of the whole registry.
pub(super) async fn add_settings(
    registry: &mut RegistryClient,
    snapshot: &mut RegistrySnapshot,
    mut names: BTreeSet<String>,
) -> Result<(), Error> {
    let contexts = names
        .iter()
        .filter_map(|name| Some(format!(":.{}:", name.strip_prefix(":.")?.split_once(':')?.0)));
    let contexts = Vec::from_iter(contexts);
    names.extend(contexts);
    names.insert(WHOLE_REGISTRY.to_owned());
    for name in names {
        let path = config_path((name != WHOLE_REGISTRY).then_some(name.as_str()));
        let mut config = own_setting(registry, &path).await?;
        if let Some(level) = config.remove("compatibilityLevel") {
            config.insert("compatibility".to_owned(), level);
        }
        config.retain(|key, value| SUBJECT_SETTINGS.contains(&key.as_str()) && !value.is_null());
        if !config.is_empty() {
            snapshot.subjects.entry(name.clone()).or_default().settings =
                config.into_iter().collect();
        }
        let mode = own_setting(registry, &path.replacen("/config", "/mode", 1)).await?;
        snapshot
            .modes
            .extend(mode.get("mode").and_then(Value::as_str).map(|it| (name, it.to_owned())));
    }
    Ok(())
}

async fn own_setting(
    registry: &mut RegistryClient,
    path: &str,
) -> Result<Map<String, Value>, Error> {
    match registry.send(Method::GET, path, None).await {
        Ok(Value::Object(fields)) => Ok(fields),
        Ok(_) => Ok(Map::new()),
        Err(Error::Refused { code, .. }) if NOT_SET.contains(&code) => Ok(Map::new()),
        Err(err) => Err(err),
    }
}
