//! The check of a topic's records against the registry's state, on the produce hot path.
//!
//! A key or a value passes if it is null, or if it carries the id of a schema that is registered under the subject that the
//! topic's strategy names. A run of records with the same id is looked up once.
//!
//! The subject is in the default context, unless its `alias` leads to another. If any context counted, a producer could evade
//! the subject's compatibility level by registering in a new one.
//!
//! Under a contract only the live versions of the topic's own subject count. An alias does not, because the subject that it leads to
//! takes schemas from its own topic's producers.

pub mod subjects;

use std::{fmt, sync::Arc};

use protocol::{
    record::RecordView,
    schema_validation::{Check, Strategy, Validation},
};

use crate::{
    framing::{FramedPayload, MessageIndexes, RecordPart, SchemaId},
    record::subject::DEFAULT_CONTEXT,
    schema::ParsedSchema,
    source::InvalidInput,
    state::{RegistryState, StoredSchema},
};

/// The largest payload that [`CheckEffort::Quick`] checks, in bytes.
const QUICK_PAYLOAD_SIZE_MAX: usize = 256 << 10;

/// A validator of one topic's records against one state.
pub struct RecordValidator<'a> {
    key: Option<PartValidator<'a>>,
    value: Option<PartValidator<'a>>,
}

/// How long the check of one record may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckEffort {
    /// The effort for a thread that serves other clients too. It parses no schema, checks no large payload, and gives up on JSON
    /// that patterns or combinators make costly.
    Quick,
    Unlimited,
}

/// Why a record does not pass.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// The record is malformed, or its payload does not fit its schema.
    #[error("Invalid {0}: {1}")]
    Invalid(RecordPart, InvalidInput),
    /// The state does not have the record's schema under its subject. A newer state may.
    #[error("Invalid {0}: {1}")]
    Unregistered(RecordPart, InvalidInput),
    /// The check takes more than [`CheckEffort::Quick`].
    #[error("The record has not been checked")]
    Costly,
}

struct PartValidator<'a> {
    state: &'a RegistryState,
    topic: &'a str,
    part: RecordPart,
    check: Check,
    is_contract: bool,
    effort: CheckEffort,
    last: Option<KnownSchema<'a>>,
}

/// The result of looking up an id.
struct KnownSchema<'a> {
    id: SchemaId,
    stored: &'a StoredSchema,
    /// The parsed schema, or `None` if the id alone decides.
    schema: Option<Arc<ParsedSchema>>,
    /// The last message whose name gave a subject that has the schema.
    named: Option<MessageIndexes>,
}

impl<'a> RecordValidator<'a> {
    pub fn new(
        state: &'a RegistryState,
        topic: &'a str,
        validation: Validation,
        effort: CheckEffort,
    ) -> Self {
        let of = |part, check: Option<Check>| {
            check.map(|check| PartValidator {
                state,
                topic,
                part,
                check,
                is_contract: false,
                effort,
                last: None,
            })
        };
        Self {
            key: of(RecordPart::Key, validation.key),
            value: of(RecordPart::Value, validation.value),
        }
    }

    /// Makes the schemas of keys or values a contract, if `is_contract` holds for that part.
    pub fn with_contracts(mut self, is_contract: impl Fn(RecordPart) -> bool) -> Self {
        for validator in [&mut self.key, &mut self.value].into_iter().flatten() {
            validator.is_contract = validator.check.includes_payload && is_contract(validator.part);
        }
        self
    }

    /// Checks a record. The error is the fault of the key, or else that of the value.
    #[inline]
    pub fn check(&mut self, record: &RecordView<'_>) -> Result<(), RecordFault> {
        if let (Some(validator), Some(key)) = (&mut self.key, record.key) {
            validator.check(key, record)?;
        }
        if let (Some(validator), Some(value)) = (&mut self.value, record.value) {
            validator.check(value, record)?;
        }
        Ok(())
    }
}

impl<'a> PartValidator<'a> {
    #[inline]
    fn check(&mut self, data: &[u8], record: &RecordView<'_>) -> Result<(), RecordFault> {
        let framed = FramedPayload::parse(self.part, data, record.headers());
        let framed = framed.map_err(|reason| self.invalid(reason))?;
        match &self.last {
            Some(last) if last.id == framed.id && last.schema.is_none() => Ok(()),
            _ => self.check_with_schema(&framed),
        }
    }

    fn check_with_schema(&mut self, framed: &FramedPayload<'_>) -> Result<(), RecordFault> {
        let mut known = match self.last.take() {
            Some(last) if last.id == framed.id => last,
            _ => self.look_up(framed.id)?,
        };
        let checked = self.check_message(&mut known, framed);
        self.last = Some(known);
        checked
    }

    fn look_up(&self, id: SchemaId) -> Result<KnownSchema<'a>, RecordFault> {
        // Only `TopicNameStrategy` gives the subject now. With the other strategies, it depends on the schema.
        let subject = (self.check.strategy == Strategy::TopicName)
            .then(|| format!("{}-{}", self.topic, self.part));
        let name = subject.as_deref().unwrap_or_default();
        let stored = match id {
            SchemaId::Id(id) if self.is_contract => self.state.schema(DEFAULT_CONTEXT, id),
            SchemaId::Id(id) => self.state.by_id(id, name),
            // A GUID may belong to several ids, and one that is a live version of the subject is preferred.
            SchemaId::Guid(guid) if self.is_contract => {
                let mut all = self.state.with_guid(guid);
                let live = all.find(|it| self.state.is_live_version(it, name));
                live.or_else(|| self.state.by_guid(guid, name))
            }
            SchemaId::Guid(guid) => self.state.by_guid(guid, name),
        };
        let Some(stored) = stored else {
            return Err(self.unregistered(format_args!("schema {id} is not registered")));
        };
        if let Some(subject) = &subject {
            self.check_subject(id, stored, subject)?;
        }
        let needs_schema = subject.is_none() || self.check.includes_payload;
        Ok(KnownSchema {
            id,
            stored,
            schema: needs_schema.then(|| self.parsed(id, stored)).transpose()?,
            named: None,
        })
    }

    fn parsed(
        &self,
        id: SchemaId,
        stored: &StoredSchema,
    ) -> Result<Arc<ParsedSchema>, RecordFault> {
        let parsed = match self.effort {
            CheckEffort::Quick => stored.cached().ok_or(RecordFault::Costly)?,
            CheckEffort::Unlimited => self.state.parsed(stored),
        };
        // A schema that does not parse counts as unregistered, because a newer state may have a reference that this one lacks.
        parsed.map_err(|err| self.unregistered(format_args!("schema {id} cannot be parsed: {err}")))
    }

    /// Applies the checks that need the parsed schema: the subject of the record's name, and the payload.
    fn check_message(
        &self,
        known: &mut KnownSchema<'_>,
        framed: &FramedPayload<'_>,
    ) -> Result<(), RecordFault> {
        let (id, Some(schema)) = (known.id, &known.schema) else {
            return Ok(());
        };
        let split = framed.split(schema.format());
        let (indexes, payload) = split.map_err(|reason| self.invalid(reason))?;
        if self.check.strategy != Strategy::TopicName && known.named.as_ref() != Some(&indexes) {
            let Some(name) = schema.record_name(&indexes) else {
                let reason = format_args!("schema {id} has no record name to form the subject");
                return Err(self.unregistered(reason));
            };
            match self.check.strategy {
                Strategy::TopicRecordName => {
                    self.check_subject(id, known.stored, &format!("{}-{name}", self.topic))?;
                }
                _ => self.check_subject(id, known.stored, name)?,
            }
            known.named = Some(indexes);
        }
        if !self.check.includes_payload {
            return Ok(());
        }
        let verdict = match (self.effort, &**schema) {
            (CheckEffort::Quick, _) if QUICK_PAYLOAD_SIZE_MAX < payload.len() => None,
            (CheckEffort::Quick, ParsedSchema::Json(schema)) => schema.validate_quickly(payload),
            _ => Some(schema.validate(&indexes, payload)),
        };
        verdict.ok_or(RecordFault::Costly)?.map_err(|err| {
            self.invalid(InvalidInput::new(format_args!(
                "the payload does not fit schema {id}: {err}"
            )))
        })
    }

    fn check_subject(
        &self,
        id: SchemaId,
        stored: &StoredSchema,
        subject: &str,
    ) -> Result<(), RecordFault> {
        if self.is_contract {
            let is_live = self.state.is_live_version(stored, subject);
            let reason = format_args!("schema {id} is not a live version of the subject {subject}");
            return is_live.ok_or_else(|| self.unregistered(reason));
        }
        if !self.state.is_registered(stored, subject) {
            let reason = format_args!("schema {id} is not registered under the subject {subject}");
            return Err(self.unregistered(reason));
        }
        Ok(())
    }

    fn invalid(&self, reason: InvalidInput) -> RecordFault {
        RecordFault::Invalid(self.part, reason)
    }

    fn unregistered(&self, reason: fmt::Arguments<'_>) -> RecordFault {
        RecordFault::Unregistered(self.part, InvalidInput::new(reason))
    }
}

#[cfg(test)]
mod tests;
