//! The rule set of a schema (pure). Only clients run rules; the registry stores and returns them.
//!
//! Unknown fields are kept, because a client that misses part of an encryption rule may write clear text.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use md5::{Digest, Md5};

use super::{
    fields::{self, JsonFields, OpaqueFields, ToJson},
    metadata::names,
};
use crate::{
    json::Json,
    source::{InvalidInput, Result},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RuleSet {
    /// The rules of each phase, in the order of [`PHASES`].
    phases: [Vec<SchemaRule>; 3],
    unknown: Option<OpaqueFields>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct SchemaRule {
    name: String,
    doc: Option<String>,
    kind: Option<String>,
    mode: Option<String>,
    executor: Option<String>,
    tags: BTreeSet<String>,
    params: BTreeMap<String, String>,
    expr: Option<String>,
    on_success: Option<String>,
    on_failure: Option<String>,
    is_disabled: bool,
    unknown: Option<OpaqueFields>,
}

/// Each list of rules, with the modes that its rules may have.
const PHASES: [(&str, [&str; 3]); 3] = [
    ("migrationRules", ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
    ("domainRules", ["WRITE", "READ", "WRITEREAD"]),
    ("encodingRules", ["WRITE", "READ", "WRITEREAD"]),
];

const KINDS: [&str; 2] = ["TRANSFORM", "CONDITION"];

impl RuleSet {
    pub(crate) fn parse(json: Json) -> Result<Self> {
        let mut fields = JsonFields::of(json)?;
        let mut phases = <[Vec<SchemaRule>; 3]>::default();
        for (rules, (phase, _)) in phases.iter_mut().zip(PHASES) {
            let items = fields.array(phase)?.into_iter();
            *rules = items.map(SchemaRule::parse).collect::<Result<_, _>>()?;
        }
        Ok(Self { phases, unknown: OpaqueFields::of(fields) })
    }

    /// Refuses rules that Java clients and Confluent's registry could not read back.
    pub(crate) fn validate(&self) -> Result<()> {
        for (rules, (phase, modes)) in self.phases.iter().zip(PHASES) {
            let mut seen = HashSet::new();
            for rule in rules {
                let fault = if !seen.insert(&rule.name) {
                    "appears twice".to_owned()
                } else if rule.kind.as_deref().is_some_and(|it| !KINDS.contains(&it)) {
                    format!("must have one of the kinds {}", KINDS.join(", "))
                } else if rule.mode.as_deref().is_some_and(|it| !modes.contains(&it)) {
                    format!("must have one of the modes {}", modes.join(", "))
                } else {
                    continue;
                };
                let name = &rule.name;
                return Err(InvalidInput::new(format_args!("{name:?} in {phase} {fault}")));
            }
        }
        Ok(())
    }

    /// Whether a rule has this `type`.
    pub(crate) fn has_executor(&self, name: &str) -> bool {
        let mut rules = self.phases.iter().flatten();
        rules.any(|rule| rule.executor.as_deref() == Some(name))
    }

    /// Merges two rule sets. The rules of `over` come last, and replace those with their names.
    pub(crate) fn merge(self, mut over: Self) -> Self {
        for (mut rules, later) in self.phases.into_iter().zip(&mut over.phases) {
            let replaced: HashSet<_> = later.iter().map(|rule| &rule.name).collect();
            rules.retain(|rule| !replaced.contains(&rule.name));
            later.splice(..0, rules);
        }
        over.unknown = over.unknown.or(self.unknown);
        over
    }

    pub(super) fn hash(&self, md5: &mut Md5) {
        for rule in self.phases.iter().flatten() {
            let head = [&rule.doc, &rule.kind, &rule.mode, &rule.executor];
            let params = rule.params.iter().flat_map(|(name, value)| [name, value]);
            let tail = [&rule.expr, &rule.on_success, &rule.on_failure];
            md5.update(&rule.name);
            let texts = head.into_iter().flatten().chain(&rule.tags).chain(params);
            let texts = texts.chain(tail.into_iter().flatten());
            texts.for_each(|text| md5.update(text));
            if rule.is_disabled {
                md5.update([1]);
            }
        }
    }
}

impl SchemaRule {
    fn parse(json: Json) -> Result<Self> {
        let mut fields = JsonFields::of(json)?;
        let params = fields.object("params")?.into_iter();
        let params = params.map(|(name, value)| Ok((name, fields::string("params", value)?)));
        Ok(Self {
            name: fields.required("name", JsonFields::string)?,
            doc: fields.string("doc")?,
            kind: fields.string("kind")?,
            mode: fields.string("mode")?,
            executor: fields.string("type")?,
            tags: names("tags", fields.array("tags")?)?,
            params: params.collect::<Result<_>>()?,
            expr: fields.string("expr")?,
            on_success: fields.string("onSuccess")?,
            on_failure: fields.string("onFailure")?,
            is_disabled: fields.boolean("disabled")?.unwrap_or(false),
            unknown: OpaqueFields::of(fields),
        })
    }
}

impl ToJson for RuleSet {
    fn to_json(&self) -> Json {
        let mut fields = JsonFields::default();
        for (rules, (phase, _)) in self.phases.iter().zip(PHASES) {
            fields = fields.with_non_empty(phase, rules);
        }
        fields.and(OpaqueFields::fields(self.unknown.as_ref())).into()
    }
}

impl ToJson for SchemaRule {
    fn to_json(&self) -> Json {
        JsonFields::default()
            .with("name", &self.name)
            .with("doc", &self.doc)
            .with("kind", &self.kind)
            .with("mode", &self.mode)
            .with("type", &self.executor)
            .with_non_empty("tags", &self.tags)
            .with_non_empty("params", &self.params)
            .with("expr", &self.expr)
            .with("onSuccess", &self.on_success)
            .with("onFailure", &self.on_failure)
            .with("disabled", self.is_disabled)
            .and(OpaqueFields::fields(self.unknown.as_ref()))
            .into()
    }
}
