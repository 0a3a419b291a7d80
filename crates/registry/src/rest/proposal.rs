//! The schema in a request's body, and the versions that are the same schema (pure).
//!
//! Across subjects a schema is found by the hash of its stored text. Within a subject it is also found if another registry spelled the
//! text differently: the stored text is then parsed once, and the digests of its printed forms are kept.

use std::collections::HashSet;

use md5::{Digest, Md5};

use super::{
    Error, RestCall, RestOperation, Result,
    error::RestCode,
    route::{SchemaBody, VersionRef},
};
use crate::{
    record::{
        config::{SubjectConfig, SubjectMode},
        content::{SchemaContent, SchemaReference},
        metadata::{self, SchemaMetadata},
        rules::RuleSet,
        subject,
    },
    schema::{ParsedSchema, SchemaType},
    source::InvalidInput,
    state::{
        RegistryState, StoredSchema, SubjectVersion, TextDigests,
        references::{self, BoundedParser, COUNT_MAX},
    },
};

pub(super) struct ProposedSchema<'a> {
    state: &'a RegistryState,
    pub(super) subject: &'a str,
    pub(super) config: SubjectConfig,
    /// The content, with the text as it would be stored, or as it was sent if it does not parse.
    pub(super) content: SchemaContent,
    /// A text that does not parse may still be one that another registry has stored.
    schema: Result<ParsedSchema, InvalidInput>,
    spelling: TextForm,
    parser: BoundedParser<'a>,
}

/// The form in which two texts are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TextForm {
    Printed,
    /// The client has requested normalization. Java's serializer then counts its indexes in the normalized file.
    Normalized,
    /// The texts are compared normalized, although the client counts its indexes in the file that it sent.
    Equivalent,
}

impl<'a> RestCall<'a> {
    /// Builds the proposal from a body. One without a text stands for the latest schema, with other metadata or rules.
    pub(super) fn proposal(
        &self,
        subject: &'a str,
        body: &SchemaBody,
    ) -> Result<ProposedSchema<'a>> {
        let mut content = body.content.clone();
        if content.text.trim().is_empty() {
            let is_update = content.metadata.is_some() || content.rules.is_some();
            let latest = self.state.latest(subject).filter(|_| is_update);
            let latest = latest.ok_or_else(|| Error::invalid_schema("Empty schema"))?;
            content = SchemaContent {
                metadata: content.metadata,
                rules: content.rules,
                ..latest.schema.content.clone()
            };
        }
        let context = subject::context(subject);
        let count = content.references.len();
        references::at_most(COUNT_MAX, count, "references").map_err(Error::invalid_schema)?;
        for reference in &mut content.references {
            self.pin_reference(context, reference)?;
        }
        let config = self.state.config(subject);
        let spelling = if self.query.normalize || config.normalize == Some(true) {
            TextForm::Normalized
        } else {
            TextForm::Printed
        };
        // An import does not sort the references, because the id's GUID depends on their order.
        if spelling == TextForm::Normalized && self.state.mode(subject) != SubjectMode::Import {
            content.references = sorted(&content.references);
        }
        // The lenient parser is used, because this may be a stored schema that an older registry has accepted.
        let closure = self.state.closure(context, &content);
        let schema = closure.and_then(|it| it.parse_stored());
        if let Ok(schema) = &schema {
            content.text = spelling.of(schema);
        }
        Ok(ProposedSchema {
            state: self.state,
            subject,
            config,
            content,
            schema,
            spelling,
            parser: self.state.parser(),
        })
    }

    /// Authorizes a reference, which would otherwise let any writer read any schema, and replaces version -1 by the latest number.
    fn pin_reference(&self, context: &str, reference: &mut SchemaReference) -> Result<()> {
        let name = subject::qualify(context, &reference.subject);
        if reference.version != -1 {
            return self.authorize_version(&name, reference.version);
        }
        self.authorize(RestOperation::Describe, &name)?;
        reference.version = self.state.latest(&name).map_or(-1, |it| it.number);
        Ok(())
    }
}

impl<'a> ProposedSchema<'a> {
    pub(super) fn schema(&self) -> Result<&ParsedSchema> {
        self.schema.as_ref().map_err(Error::invalid_schema)
    }

    /// Returns the live version that makes the registration needless, if any. Adds the metadata and rules that a new version gets.
    pub(super) fn find_registered(
        &mut self,
        body: &SchemaBody,
    ) -> Result<Option<&'a SubjectVersion>> {
        let latest = self.state.latest(self.subject);
        let is_wanted = |version: &SubjectVersion| {
            let number = match body.version {
                None => version.number,
                Some(VersionRef::Number(number)) => number,
                Some(VersionRef::Latest) => latest.map_or(0, |it| it.number),
            };
            !version.is_deleted
                && version.number == number
                && body.id.is_none_or(|id| id == version.schema.id.number)
        };
        // An import stores a schema unchanged, so only the schema as it was sent is looked up.
        if self.state.mode(self.subject) == SubjectMode::Import {
            return self.find(is_wanted);
        }
        if !self.config.adds_to_schemas()
            && let Some(version) = self.find(is_wanted)?
        {
            return Ok(Some(version));
        }
        let named = self.content.property(metadata::VERSION).map(str::to_owned);
        let is_named = |version: &SubjectVersion| {
            named.as_ref().is_none_or(|it| *it == version.number.to_string())
        };
        let is_numbered = self.inherit(latest) || matches!(body.version, Some(VersionRef::Latest));
        let version = self.find(|it| is_wanted(it) && is_named(it))?;
        if is_numbered && version.is_none() {
            let number = self.next_version()?.to_string();
            let properties = &mut self.content.metadata.get_or_insert_default().properties;
            properties.insert(metadata::VERSION.into(), number);
        }
        Ok(version)
    }

    /// Returns one more than the highest version, deleted or not.
    pub(super) fn next_version(&self) -> Result<i32> {
        let highest = self.state.versions(self.subject).next_back();
        let next = highest.map_or(0, |it| it.number).checked_add(1);
        next.ok_or_else(|| {
            RestCode::NotPermitted.because("The subject has used up its version numbers")
        })
    }

    /// Returns the newest of the wanted versions that is this schema, if any.
    pub(super) fn find(
        &self,
        is_wanted: impl Fn(&SubjectVersion) -> bool,
    ) -> Result<Option<&'a SubjectVersion>> {
        self.find_as(self.spelling, is_wanted)
    }

    /// Works like [`Self::find`], but also in other spellings, because generated code spells a Protobuf file differently from its source.
    pub(super) fn look_up(
        &self,
        is_wanted: impl Fn(&SubjectVersion) -> bool,
    ) -> Result<Option<&'a SubjectVersion>> {
        match self.find(&is_wanted)? {
            None if self.spelling == TextForm::Printed => {
                self.find_as(TextForm::Equivalent, is_wanted)
            }
            found => Ok(found),
        }
    }

    fn find_as(
        &self,
        spelling: TextForm,
        is_wanted: impl Fn(&SubjectVersion) -> bool,
    ) -> Result<Option<&'a SubjectVersion>> {
        let own = &self.content;
        let versions = self.state.versions(self.subject).rev();
        let versions = versions.filter(|it| is_wanted(it) && self.has_same_attributes(it));
        let versions: Vec<_> = versions.collect();
        let is_equal =
            |other: &SchemaContent| other.references == own.references && other.text == own.text;
        if let Some(version) = versions.iter().find(|it| is_equal(&it.schema.content)) {
            return Ok(Some(version));
        }
        let schema = self.schema()?;
        let layout = (spelling == TextForm::Equivalent).then(|| digest(&schema.layout()));
        let digest = if spelling == self.spelling {
            digest(&own.text)
        } else {
            digest(&spelling.of(schema))
        };
        let references = sorted(&own.references);
        for version in versions {
            let other = &version.schema.content.references;
            let is_alike = *other == own.references
                || spelling != TextForm::Printed && sorted(other) == references;
            let may_be_inlined = own.format == SchemaType::Avro && own.references.is_empty();
            if (is_alike || may_be_inlined)
                && let Some(digests) = self.digests(&version.schema)?
            {
                let other = match spelling {
                    _ if !is_alike => digests.resolved,
                    TextForm::Printed => Some(digests.printed),
                    TextForm::Normalized | TextForm::Equivalent => Some(digests.normalized),
                };
                if other == Some(digest) && layout.is_none_or(|it| it == digests.layout) {
                    return Ok(Some(version));
                }
            }
        }
        Ok(None)
    }

    /// Merges the config's defaults, the own or else the latest version's metadata and rules, and the config's overrides. Returns
    /// whether the result had the number of a version, which is removed.
    fn inherit(&mut self, latest: Option<&SubjectVersion>) -> bool {
        fn merge<T: Clone>(layers: [Option<&T>; 3], merge: fn(T, T) -> T) -> Option<Box<T>> {
            layers.into_iter().flatten().cloned().reduce(merge).map(Box::new)
        }
        let config = &self.config;
        let own = &mut self.content;
        let latest = latest.map(|it| &it.schema.content);
        let inherited = latest.and_then(|it| it.metadata.as_deref());
        let specific = own.metadata.as_deref().or(inherited);
        let layers =
            [config.default_metadata.as_ref(), specific, config.override_metadata.as_ref()];
        own.metadata = merge(layers, SchemaMetadata::merge);
        let inherited = latest.and_then(|it| it.rules.as_deref());
        let specific = own.rules.as_deref().or(inherited);
        let layers = [config.default_rules.as_ref(), specific, config.override_rules.as_ref()];
        own.rules = merge(layers, RuleSet::merge);
        let properties = own.metadata.as_mut().map(|it| &mut it.properties);
        properties.is_some_and(|it| it.remove(metadata::VERSION).is_some())
    }

    /// Whether the version has the same type, rules and metadata. Only one side need have the version's number in its metadata.
    fn has_same_attributes(&self, version: &SubjectVersion) -> bool {
        let own = &self.content;
        let other = &version.schema.content;
        let none = SchemaMetadata::default();
        let [mine, theirs] = [own, other].map(|it| it.metadata.as_deref().unwrap_or(&none));
        let is_named =
            || own.property(metadata::VERSION).is_some_and(|it| it.parse() == Ok(version.number));
        (own.format, &own.rules) == (other.format, &other.rules)
            && (own.metadata == other.metadata
                || mine.is_unversioned(theirs)
                || is_named() && theirs.is_unversioned(mine))
    }

    /// Returns the digests of a stored schema, or `None` if its text does not parse.
    fn digests<'b>(&self, stored: &'b StoredSchema) -> Result<Option<&'b TextDigests>> {
        if let Some(digests) = stored.digests.get() {
            return Ok(digests.as_deref());
        }
        // Clients retry after this error, and the digests computed so far are kept for the next attempt.
        let busy =
            || RestCode::Timeout.because("The versions of the subject are still being indexed");
        let digests = self.parser.parse(stored).ok_or_else(busy)?.ok().map(|schema| {
            let has_references = !stored.content.references.is_empty();
            let resolved = has_references.then(|| schema.formatted("resolved").ok()?);
            Box::new(TextDigests {
                printed: digest(&schema.print()),
                normalized: digest(&schema.normalized()),
                layout: digest(&schema.layout()),
                resolved: resolved.flatten().as_deref().map(digest),
            })
        });
        Ok(stored.digests.get_or_init(|| digests).as_deref())
    }
}

impl TextForm {
    fn of(self, schema: &ParsedSchema) -> String {
        match self {
            Self::Printed => schema.print(),
            Self::Normalized | Self::Equivalent => schema.normalized(),
        }
    }
}

/// Sorts references as Confluent normalizes them: by subject and version, in Java's order of strings, and each once.
fn sorted(references: &[SchemaReference]) -> Vec<SchemaReference> {
    let mut seen = HashSet::new();
    let mut sorted = Vec::from_iter(references.iter().filter(|it| seen.insert(*it)).cloned());
    sorted.sort_by_cached_key(|it| (Vec::from_iter(it.subject.encode_utf16()), it.version));
    sorted
}

fn digest(text: &str) -> [u8; 16] {
    Md5::digest(text).into()
}
