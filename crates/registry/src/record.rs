//! The records of the topic `_schemas`, in Confluent's format (pure).
//!
//! Compaction compares keys byte for byte, so keys are written exactly as Confluent writes them. They are read in any spelling:
//! other registries order the fields differently, or add their own.
//!
//! Confluent's reader stops for good at an unknown `keytype`. The one record of our own is therefore a NOOP: see [`RegistryKey::Retired`].

pub(crate) mod config;
pub(crate) mod content;
pub(crate) mod fields;
pub(crate) mod metadata;
pub(crate) mod rules;
pub(crate) mod subject;

use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use uuid::Uuid;

use self::{
    content::SchemaContent,
    fields::{JsonFields, ToJson},
};
use crate::{
    json::Json,
    source::{InvalidInput, Result},
};

/// A record to append. Without a value it is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryRecord {
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// The meaning of a key. Subjects and contexts are spelled as in [`subject`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RegistryKey {
    Item(String, SubjectItem),
    /// Soft-deletes the subject's versions that precede it in the log, up to the version in its value.
    DeleteSubject(String),
    /// Forgets the soft-deleted versions of a subject or a context, although their records stay. Only other registries write it.
    ClearSubject(String),
    Context(String),
    /// A hard-deleted id of a context, with its GUID as the value. The record outlives compaction, so the id is never assigned again.
    ///
    /// It is a NOOP with a subject. Confluent overwrites the plain NOOP key with tombstones, and Karapace changes the spelling of all
    /// its keys when it meets one with other fields.
    Retired(String, i32),
    Noop,
}

/// The part of a subject that a key sets, and that its tombstone removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SubjectItem {
    Version(i32),
    Config,
    Mode,
}

/// The value of a SCHEMA record, less the subject and the version, which the key has too.
pub(crate) struct SchemaValue {
    pub(crate) id: i32,
    pub(crate) guid: Uuid,
    pub(crate) content: SchemaContent,
    pub(crate) is_deleted: bool,
    /// The fields that this registry does not know. A soft delete writes them back.
    pub(crate) unknown: JsonFields,
}

/// The part of a [`RegistryKey::Retired`]'s subject between the context and the id.
const RETIRED: &str = "__sordini_retired_id_";

impl RegistryRecord {
    pub(crate) fn new(key: &RegistryKey, value: &JsonFields) -> Self {
        Self {
            key: key.to_json().to_string().into(),
            value: Some(value.to_json().to_string().into()),
        }
    }

    pub(crate) fn tombstone(spelling: &[u8]) -> Self {
        Self { key: Bytes::copy_from_slice(spelling), value: None }
    }

    /// Returns the bytes of the key and the value together.
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len)
    }
}

impl RegistryKey {
    /// Parses a key. Also returns Redpanda's `seq`, the offset at which the writer expected the record.
    pub(crate) fn parse(spelling: &[u8]) -> Result<(Self, Option<i64>)> {
        let mut fields = JsonFields::parse(spelling)?;
        let name = fields.string("subject")?.unwrap_or_default();
        let name = subject::canonical(&name).to_owned();
        let key = match fields.required("keytype", JsonFields::string)?.as_str() {
            "SCHEMA" => match fields.required("version", JsonFields::integer)? {
                version @ 1.. => Self::Item(name, SubjectItem::Version(version)),
                _ => return Err(InvalidInput::new("the version is below 1")),
            },
            "CONFIG" => Self::Item(name, SubjectItem::Config),
            "MODE" => Self::Item(name, SubjectItem::Mode),
            "DELETE_SUBJECT" => Self::DeleteSubject(name),
            "CLEAR_SUBJECT" => Self::ClearSubject(name),
            "CONTEXT" => Self::Context(subject::context_named(
                &fields.required("context", JsonFields::string)?,
            )),
            "NOOP" => {
                let (context, rest) = subject::split(&name);
                let id = rest.strip_prefix(RETIRED).and_then(|id| id.parse().ok());
                id.map_or(Self::Noop, |id| Self::Retired(context.to_owned(), id))
            }
            other => return Err(InvalidInput::new(format_args!("unknown keytype {other:?}"))),
        };
        Ok((key, fields.integer("seq")?))
    }
}

impl ToJson for RegistryKey {
    fn to_json(&self) -> Json {
        let of_type = |keytype: &str| JsonFields::default().with("keytype", keytype);
        let of_subject = |keytype: &str, name: &str| {
            let name = Some(name).filter(|name| !name.is_empty());
            let mut fields = of_type(keytype);
            fields.set("subject", name.to_json());
            fields
        };
        let fields = match self {
            Self::Item(name, SubjectItem::Version(version)) => {
                let fields = of_subject("SCHEMA", name).with("version", version);
                return fields.with("magic", 1).into();
            }
            Self::Item(name, SubjectItem::Config) => of_subject("CONFIG", name),
            Self::Item(name, SubjectItem::Mode) => of_subject("MODE", name),
            Self::DeleteSubject(name) => of_subject("DELETE_SUBJECT", name),
            Self::ClearSubject(name) => of_subject("CLEAR_SUBJECT", name),
            Self::Context(context) => of_type("CONTEXT").and(context_fields(context)),
            Self::Retired(context, id) => of_subject("NOOP", &format!("{context}{RETIRED}{id}")),
            Self::Noop => of_type("NOOP"),
        };
        fields.with("magic", 0).into()
    }
}

/// Returns the value of a CONTEXT record, which its key repeats.
pub(crate) fn context_fields(context: &str) -> JsonFields {
    let fields = JsonFields::default().with("tenant", "default");
    fields.with("context", subject::context_name(context))
}

impl SchemaValue {
    pub(crate) fn new(id: i32, content: SchemaContent) -> Self {
        Self {
            id,
            guid: content.guid(),
            content,
            is_deleted: false,
            unknown: JsonFields::default(),
        }
    }

    pub(crate) fn parse(mut fields: JsonFields) -> Result<Self> {
        fields.take("subject");
        fields.take("version");
        let text = fields.required("schema", JsonFields::string)?;
        let content = SchemaContent::take(text, &mut fields)?;
        // Confluent adds `md5` when it encrypts sensitive metadata, because the content then no longer gives the GUID.
        let md5 = fields.string("md5")?.and_then(|md5| {
            let bytes = BASE64_STANDARD.decode(&md5).unwrap_or_default();
            Uuid::from_slice(&bytes).or_else(|_| md5.parse()).ok()
        });
        Ok(Self {
            id: fields.required("id", JsonFields::integer)?,
            guid: md5.unwrap_or_else(|| content.guid()),
            content,
            is_deleted: fields.boolean("deleted")?.unwrap_or(false),
            unknown: fields,
        })
    }

    pub(crate) fn into_record(self, subject: &str, version: i32) -> RegistryRecord {
        let md5 = (self.guid != self.content.guid()).then(|| BASE64_STANDARD.encode(self.guid));
        let value = JsonFields::default()
            .with("subject", subject)
            .with("version", version)
            .with("id", self.id)
            .with("md5", md5)
            .and(self.content.fields())
            .with("deleted", self.is_deleted)
            .and(self.unknown);
        RegistryRecord::new(
            &RegistryKey::Item(subject.into(), SubjectItem::Version(version)),
            &value,
        )
    }
}
