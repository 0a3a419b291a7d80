//! The settings of a subject or a context: the values of CONFIG and MODE records (pure).

use std::{fmt, str::FromStr};

use super::{fields::JsonFields, metadata::SchemaMetadata, rules::RuleSet};
use crate::source::{InvalidInput, Result};

/// The config of a subject or a context. A field that is `None` is inherited from the next wider scope.
#[derive(Debug, Clone, Default)]
pub(crate) struct SubjectConfig {
    /// The subject that this one stands for. It is never inherited.
    pub(crate) alias: Option<String>,
    pub(crate) normalize: Option<bool>,
    pub(crate) validate_fields: Option<bool>,
    pub(crate) validate_new_schemas: Option<bool>,
    pub(crate) level: Option<CompatibilityLevel>,
    pub(crate) policy: Option<ConfiguredPolicy>,
    /// The name of a property of the metadata. Only versions that agree in its value are compared.
    pub(crate) group: Option<String>,
    pub(crate) default_metadata: Option<SchemaMetadata>,
    pub(crate) override_metadata: Option<SchemaMetadata>,
    pub(crate) default_rules: Option<RuleSet>,
    pub(crate) override_rules: Option<RuleSet>,
}

/// Defines an enum that is written in capitals, and read in any letter case.
macro_rules! named {
    ($(#[$doc:meta])* $visibility:vis enum $type:ident { $($variant:ident = $name:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $visibility enum $type {
            $($variant,)*
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(match self {
                    $(Self::$variant => $name,)*
                })
            }
        }

        impl FromStr for $type {
            type Err = InvalidInput;

            fn from_str(name: &str) -> Result<Self> {
                match name.to_ascii_uppercase().as_str() {
                    $($name => Ok(Self::$variant),)*
                    _ => Err(InvalidInput::new(format_args!("{name:?} is not one of {}", [$($name),*].join(", ")))),
                }
            }
        }
    };
}

named! {
    /// A compatibility level. Backward: the new schema reads old data. Forward: the old schema reads new data. Full: both.
    /// A transitive level compares with all live versions, the others with the latest.
    pub enum CompatibilityLevel {
        None = "NONE",
        Backward = "BACKWARD",
        BackwardTransitive = "BACKWARD_TRANSITIVE",
        Forward = "FORWARD",
        ForwardTransitive = "FORWARD_TRANSITIVE",
        Full = "FULL",
        FullTransitive = "FULL_TRANSITIVE",
    }
}

named! {
    /// How JSON Schemas are compared.
    pub(crate) enum ConfiguredPolicy {
        Strict = "STRICT",
        Lenient = "LENIENT",
    }
}

named! {
    /// The mode of a subject or a context. `READONLY_OVERRIDE` of a context also holds for subjects with a mode of their own.
    pub(crate) enum SubjectMode {
        ReadWrite = "READWRITE",
        ReadOnly = "READONLY",
        ReadOnlyOverride = "READONLY_OVERRIDE",
        Import = "IMPORT",
    }
}

impl SubjectConfig {
    /// The name of the level in records and in the responses to GET and DELETE. PUT calls it `compatibility`.
    pub(crate) const LEVEL: &str = "compatibilityLevel";

    /// Removes the known fields from `fields`, and returns them as a config.
    pub(crate) fn take(fields: &mut JsonFields) -> Result<Self> {
        let level = fields.string(Self::LEVEL)?;
        let policy = fields.string("compatibilityPolicy")?;
        let mut metadata = |name| fields.take(name).map(SchemaMetadata::parse).transpose();
        let default_metadata = metadata("defaultMetadata")?;
        let override_metadata = metadata("overrideMetadata")?;
        let mut rules = |name| fields.take(name).map(RuleSet::parse).transpose();
        let default_rules = rules("defaultRuleSet")?;
        let override_rules = rules("overrideRuleSet")?;
        Ok(Self {
            alias: fields.string("alias")?,
            normalize: fields.boolean("normalize")?,
            validate_fields: fields.boolean("validateFields")?,
            validate_new_schemas: fields.boolean("validateNewSchemas")?,
            level: level.map(|name| name.parse()).transpose()?,
            policy: policy.map(|name| name.parse()).transpose()?,
            group: fields.string("compatibilityGroup")?,
            default_metadata,
            override_metadata,
            default_rules,
            override_rules,
        })
    }

    /// Returns the config as JSON fields. `level` is the name of the level's field.
    pub(crate) fn fields(&self, level: &str) -> JsonFields {
        JsonFields::default()
            .with("alias", &self.alias)
            .with("normalize", self.normalize)
            .with("validateFields", self.validate_fields)
            .with("validateNewSchemas", self.validate_new_schemas)
            .with(level, self.level.map(|it| it.to_string()))
            .with("compatibilityPolicy", self.policy.map(|it| it.to_string()))
            .with("compatibilityGroup", &self.group)
            .with("defaultMetadata", &self.default_metadata)
            .with("overrideMetadata", &self.override_metadata)
            .with("defaultRuleSet", &self.default_rules)
            .with("overrideRuleSet", &self.override_rules)
    }

    /// Whether new schemas get the strict checks. If not, one need only be valid for an older registry.
    pub(crate) fn validates_new_schemas(&self) -> bool {
        self.validate_new_schemas != Some(false)
    }

    /// Whether new versions get metadata or rules from this config.
    pub(crate) fn adds_to_schemas(&self) -> bool {
        let has_metadata = self.default_metadata.is_some() || self.override_metadata.is_some();
        has_metadata || self.default_rules.is_some() || self.override_rules.is_some()
    }

    /// Fills the fields that are not set from `other`.
    pub(crate) fn or(self, other: &Self) -> Self {
        fn or<T: Clone>(own: Option<T>, other: &Option<T>) -> Option<T> {
            own.or_else(|| other.clone())
        }
        Self {
            alias: or(self.alias, &other.alias),
            normalize: self.normalize.or(other.normalize),
            validate_fields: self.validate_fields.or(other.validate_fields),
            validate_new_schemas: self.validate_new_schemas.or(other.validate_new_schemas),
            level: self.level.or(other.level),
            policy: self.policy.or(other.policy),
            group: or(self.group, &other.group),
            default_metadata: or(self.default_metadata, &other.default_metadata),
            override_metadata: or(self.override_metadata, &other.override_metadata),
            default_rules: or(self.default_rules, &other.default_rules),
            override_rules: or(self.override_rules, &other.override_rules),
        }
    }
}
