//! The tags and properties of a schema (pure).

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest, Md5};

use super::fields::{self, JsonFields, ToJson};
use crate::{json::Json, source::Result};

/// The property that holds the number of the version. It makes every version a schema of its own.
pub(crate) const VERSION: &str = "confluent:version";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SchemaMetadata {
    /// The tags of each field, by the field's path.
    tags: BTreeMap<String, BTreeSet<String>>,
    pub(crate) properties: BTreeMap<String, String>,
    /// The names of the properties that are sensitive.
    sensitive: BTreeSet<String>,
}

impl SchemaMetadata {
    pub(crate) fn parse(json: Json) -> Result<Self> {
        let mut fields = JsonFields::of(json)?;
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

    /// Merges two layers of metadata. If both have a path or a property, `over` wins.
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

pub(super) fn names(field: &str, items: Vec<Json>) -> Result<BTreeSet<String>> {
    let items = items.into_iter();
    items.map(|item| fields::string(field, item)).collect()
}

impl ToJson for SchemaMetadata {
    fn to_json(&self) -> Json {
        JsonFields::default()
            .with_non_empty("tags", &self.tags)
            .with_non_empty("properties", &self.properties)
            .with_non_empty("sensitive", &self.sensitive)
            .into()
    }
}
