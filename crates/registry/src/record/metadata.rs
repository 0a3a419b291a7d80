//! The tags and properties of a schema (pure).

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};

use super::fields::{self, Fields, ToJson};
use crate::{json::Json, source::Invalid};

/// The property that holds the number of the version. It makes every version a schema of its own.
pub(crate) const VERSION: &str = "confluent:version";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Metadata {
    /// By the path of a field.
    tags: BTreeMap<String, BTreeSet<String>>,
    pub(crate) properties: BTreeMap<String, String>,
    /// Names of properties.
    sensitive: BTreeSet<String>,
}

impl Metadata {
    pub(crate) fn parse(json: Json) -> Result<Self, Invalid> {
        let mut fields = Fields::of(json)?;
        let mut metadata = Self::default();
        for (path, tags) in fields.object("tags")? {
            let tags = names("tags", fields::array(&path, tags)?)?;
            metadata.tags.insert(path, tags);
        }
        let properties = fields.object("properties")?.into_iter();
        for (name, value) in properties.filter(|(_, value)| *value != Json::Null) {
            let value = fields::string(&name, value)?;
            metadata.properties.insert(name, value);
        }
        metadata.sensitive = names("sensitive", fields.array("sensitive")?)?;
        Ok(metadata)
    }

    /// If both have a path or a property, `over` wins.
    pub(crate) fn merge(mut self, over: Self) -> Self {
        self.tags.extend(over.tags);
        self.properties.extend(over.properties);
        self.sensitive.extend(over.sensitive);
        self
    }

    /// Whether `other` is this metadata with a [`VERSION`] added.
    pub(crate) fn is_unversioned(&self, other: &Self) -> bool {
        let properties = other.properties.iter().filter(|(name, _)| *name != VERSION);
        other.properties.contains_key(VERSION)
            && properties.eq(&self.properties)
            && (&self.tags, &self.sensitive) == (&other.tags, &other.sensitive)
    }

    pub(super) fn hash(&self, md5: &mut Md5) {
        for (path, tags) in &self.tags {
            md5.update(path);
            tags.iter().for_each(|tag| md5.update(tag));
        }
        for (name, value) in &self.properties {
            md5.update(name);
            md5.update(value);
        }
        self.sensitive.iter().for_each(|name| md5.update(name));
    }
}

pub(super) fn names(field: &str, items: Vec<Json>) -> Result<BTreeSet<String>, Invalid> {
    let items = items.into_iter();
    items.map(|item| fields::string(field, item)).collect()
}

impl ToJson for Metadata {
    fn to_json(&self) -> Json {
        Fields::default()
            .with_any("tags", &self.tags)
            .with_any("properties", &self.properties)
            .with_any("sensitive", &self.sensitive)
            .into()
    }
}
