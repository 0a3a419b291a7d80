//! Registering a schema under a subject, and looking one up (pure).

use super::{
    Error, RestCall, RestOperation, RestReply, Result,
    error::RestCode,
    proposal::ProposedSchema,
    route::{SchemaBody, VersionRef},
    settings::{check_name, invalid_subject, wrong_mode},
};
use crate::{
    json::Json,
    record::{
        self, RegistryKey, RegistryRecord, SchemaValue, SubjectItem, config::SubjectMode,
        content::SchemaContent, fields::JsonFields, subject,
    },
    state::{SubjectVersion, references},
    validation::subjects,
};

/// The highest id that an import may bring. New ids are above all earlier ones, so a higher one could use up its context's ids.
const IMPORTED_ID_MAX: i32 = i32::MAX - (1 << 24);

impl<'a> RestCall<'a> {
    pub(super) fn look_up(&self, name: &str, body: &SchemaBody) -> Result<RestReply> {
        self.authorize(RestOperation::Describe, name)?;
        let entry = self.in_any_context(name, |name| {
            self.subject(name)?;
            let version = self.proposal(name, body)?.look_up(|it| self.query.sees(it))?;
            self.entry(name, version.ok_or_else(Error::schema_not_found)?)
        });
        entry.map(RestReply::of)
    }

    pub(super) fn register(&self, name: &'a str, body: &SchemaBody) -> Result<RestReply> {
        if subject::is_context(name) {
            return Err(invalid_subject(name));
        }
        // Under a contract, a producer's registration only finds the version.
        let is_contract = self.is_contract(name);
        let operation = if is_contract { RestOperation::Describe } else { RestOperation::Write };
        self.authorize(operation, name)?;
        let mut proposal = self.proposal(name, body)?;
        if let Some(version) = proposal.find_registered(body)? {
            let mut entry = self.entry(name, version)?;
            entry.take("subject");
            return Ok(RestReply::of(entry));
        }
        if is_contract {
            self.authorize(RestOperation::AlterConfigs, name).map_err(|denied| {
                denied.and("A new version needs it, because the topic's schema is a contract")
            })?;
        }
        self.check_new(&proposal)?;
        check_name(name)?;
        self.check_writable(name)?;
        let (number, value) = match (self.state.mode(name) == SubjectMode::Import, body.id) {
            (false, None) => self.admit(&proposal, body)?,
            (true, Some(id)) => self.import(&proposal, body, id)?,
            (false, Some(_)) => return Err(wrong_mode(name, "not in import")),
            (true, None) => return Err(wrong_mode(name, "not in read-write")),
        };
        self.add_version(&proposal, number, value)
    }

    /// Applies the checks that a new schema must pass, and a stored one need not.
    pub(super) fn check_new(&self, proposal: &ProposedSchema<'_>) -> Result<()> {
        let name = proposal.subject;
        let schema = proposal.schema()?;
        // An imported schema skips this validation, because another registry has accepted it.
        if self.state.mode(name) != SubjectMode::Import && proposal.config.validates_new_schemas() {
            let closure = self.state.closure(subject::context(name), &proposal.content);
            closure.and_then(|it| it.parse()).map_err(Error::invalid_schema)?;
        }
        match subjects::checking_topic(self.state, name, |it| self.authorizer.validation(it)) {
            Some(topic) => schema.compile().map_err(|reason| {
                Error::invalid_schema(format_args!(
                    "the topic {topic} checks payloads, and this schema can check none: {reason}"
                ))
            }),
            None => Ok(()),
        }
    }

    /// Returns the number and the value of a new version. A schema that the context has, even soft-deleted, keeps its id.
    fn admit(
        &self,
        proposal: &ProposedSchema<'_>,
        body: &SchemaBody,
    ) -> Result<(i32, SchemaValue)> {
        let name = proposal.subject;
        let content = &proposal.content;
        let context = subject::context(name);
        let number = proposal.next_version()?;
        if matches!(body.version, Some(VersionRef::Number(wanted)) if wanted != number) {
            return Err(Error::invalid_schema(format_args!(
                "Version is not one more than previous version: the next is {number}"
            )));
        }
        for reference in &content.references {
            let target = subject::qualify(context, &reference.subject);
            if self
                .state
                .version(&target, reference.version)
                .is_none_or(|it| it.is_deleted && proposal.config.validates_new_schemas())
            {
                return Err(Error::invalid_schema(references::missing(&target, reference.version)));
            }
        }
        let messages = self.incompatibilities(proposal, None)?;
        if !messages.is_empty() {
            return Err(RestCode::Incompatible.because(format_args!(
                "Schema being registered is incompatible with an earlier schema for subject \"{name}\", details: [{}]",
                messages.join(", ")
            )));
        }
        let deleted =
            proposal.find(|it| it.is_deleted && it.schema.content.metadata == content.metadata)?;
        let mut equal = self.state.with_guid(content.guid());
        let equal = equal.find(|it| &*it.id.context == context && it.content == *content);
        if let Some(known) = deleted.map(|it| &it.schema).or(equal) {
            return Ok((number, known.value()));
        }
        let id = self.state.highest_id(context).checked_add(1);
        let id =
            id.ok_or_else(|| RestCode::NotPermitted.because("The context has used up its ids"))?;
        Ok((number, SchemaValue::new(id, content.clone())))
    }

    /// Works like [`Self::admit`], with the client's id and version, and without a check of compatibility.
    fn import(
        &self,
        proposal: &ProposedSchema<'_>,
        body: &SchemaBody,
        id: i32,
    ) -> Result<(i32, SchemaValue)> {
        let name = proposal.subject;
        let context = subject::context(proposal.subject);
        if IMPORTED_ID_MAX.max(self.state.highest_id(context)) < id {
            return Err(RestCode::NotPermitted
                .because(format_args!("An imported id must be at most {IMPORTED_ID_MAX}")));
        }
        // All later ids of the context are above this one. That is for an administrator to decide, and not for the owner of one subject.
        if self.state.highest_id(context) < id - 1
            && self.state.mode(context) != SubjectMode::Import
        {
            self.authorize(RestOperation::AlterConfigs, context).map_err(|denied| {
                denied.and(
                    "An import that skips ids needs it, unless the whole context is in import mode",
                )
            })?;
        }
        // The other registry's printer may differ from ours, so the text also counts as it was sent.
        let sent = SchemaContent { text: body.content.text.clone(), ..proposal.content.clone() };
        let mut spellings = [&proposal.content, &sent].into_iter();
        let value = match (self.state.schema(context, id), self.state.retired(context, id)) {
            (Some(known), _) => spellings.any(|it| *it == known.content).then(|| known.value()),
            (None, retired) => spellings
                .find(|it| retired.is_none_or(|guid| guid == it.guid()))
                .map(|content| SchemaValue::new(id, content.clone())),
        };
        let value = value.ok_or_else(|| {
            RestCode::NotPermitted.because(format_args!(
                "Overwrite new schema with id {id} is not permitted: the id stands for another schema in this context, or did so \
                 before a hard delete"
            ))
        })?;
        let number = match body.version {
            Some(VersionRef::Number(number)) => number,
            Some(VersionRef::Latest) | None => proposal.next_version()?,
        };
        if let Some(old) = self.state.version(name, number)
            && old.schema.id.number != id
            && (!old.is_deleted || self.is_referenced(name, old))
        {
            return Err(RestCode::NotPermitted
                .because(format_args!("Version {number} of subject '{name}' is another schema")));
        }
        Ok((number, value))
    }

    /// Adds a version, which replaces the soft-deleted ones that have its id or its number.
    fn add_version(
        &self,
        proposal: &ProposedSchema<'a>,
        number: i32,
        value: SchemaValue,
    ) -> Result<RestReply> {
        let name = proposal.subject;
        let context = subject::context(proposal.subject);
        let mut entry = JsonFields::default()
            .with("id", value.id)
            .with("version", number)
            .with("guid", value.guid)
            .and(value.content.fields());
        if let Some(text) = self.formatted(proposal.schema()?)? {
            entry.set("schema", Json::String(text));
        }
        let mut batch = self.batch(name);
        if !context.is_empty() && !self.state.has_context_record(context) {
            let key = RegistryKey::Context(context.into());
            batch.push(RegistryRecord::new(&key, &record::context_fields(context)));
        }
        let id = value.id;
        let replaced = self.state.versions(name).filter(|it| {
            it.is_deleted
                && it.schema.id.number == id
                && it.number != number
                && !self.is_referenced(name, it)
        });
        let replaced: Vec<_> = replaced.map(|it| SubjectItem::Version(it.number)).collect();
        if self.state.version(name, number).is_some() {
            batch.remove(|item| item == SubjectItem::Version(number));
        }
        // The new record precedes these tombstones, so that the id is never without a version.
        batch.push_merged(value.into_record(name, number))?;
        if !replaced.is_empty() {
            batch.remove(|item| replaced.contains(&item));
        }
        batch.reply(entry)
    }

    fn is_referenced(&self, name: &str, version: &SubjectVersion) -> bool {
        self.state.referrers(name, version.number).next().is_some()
    }
}
