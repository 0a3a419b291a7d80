//! How a record changes the state (pure).
//!
//! Compaction may have removed any earlier record of a key, so no record requires another one: a version may arrive deleted, and
//! before the versions that it refers to.

use std::sync::{Arc, OnceLock};

use uuid::Uuid;

use super::{
    ContextualId, KeySpelling, RegisteredId, RegistryState, ReplayOutcome, SchemaContext,
    StoredConfig, StoredSchema, Subject, SubjectVersion,
    cache::ParsedSlot,
    map::{SharedMap, Vacant},
};
use crate::{
    json::Json,
    record::{
        RegistryKey, SchemaValue, SubjectItem,
        config::{SubjectConfig, SubjectMode},
        content::SchemaContent,
        fields::JsonFields,
        subject,
    },
    source::{InvalidInput, Result},
};

enum ItemValue {
    Version(SubjectVersion),
    /// A version that gives an id a second text. The first text holds.
    Rival(ContextualId),
    Config(Arc<StoredConfig>),
    Mode(SubjectMode),
}

impl RegistryState {
    /// Applies the next record of the topic. `timestamp` is in milliseconds since the epoch. No schema is parsed.
    pub fn replay(
        &mut self,
        offset: i64,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> ReplayOutcome {
        // An empty value counts as a tombstone, because Karapace writes tombstones so.
        let value = value.filter(|value| !matches!(*value, b"" | b"null" | b"\"\""));
        let key = key.ok_or_else(|| InvalidInput::new("the record has no key"));
        match key.and_then(|key| self.apply(offset, timestamp, key, value)) {
            Ok(()) => ReplayOutcome::Applied,
            Err(reason) => ReplayOutcome::Skipped(reason),
        }
    }

    fn apply(
        &mut self,
        offset: i64,
        timestamp: i64,
        spelling: &[u8],
        value: Option<&[u8]>,
    ) -> Result<()> {
        let (key, seq) = RegistryKey::parse(spelling)?;
        let Some(value) = value else {
            self.apply_tombstone(key, spelling);
            return Ok(());
        };
        let fields = JsonFields::parse(value);
        if let (RegistryKey::Item(name, SubjectItem::Version(_)), Ok(fields)) = (&key, &fields) {
            // The id is noted even if the record is skipped, because a client may have been given that id.
            let id = fields.get("id").and_then(Json::as_i64);
            let id = id.and_then(|id| id.try_into().ok()).unwrap_or(0);
            self.reserve(&subject::context(name).into(), id);
        }
        let fields = match seq.filter(|seq| *seq != offset) {
            Some(seq) => Err(InvalidInput::new(format_args!(
                "the record is void, because its seq {seq} is not its offset: Redpanda wrote it and lost a race, or the topic was \
                 copied to other offsets"
            ))),
            None => fields,
        };
        match key {
            RegistryKey::Item(name, item) => {
                let value = fields.and_then(|fields| self.read(&name, item, timestamp, fields));
                return self.set(&name.into(), item, spelling, value);
            }
            RegistryKey::DeleteSubject(name) => {
                let highest = fields?.integer("version")?.filter(|it| 0 < *it);
                self.soft_delete(&name.into(), highest.unwrap_or(i32::MAX));
            }
            RegistryKey::ClearSubject(scope) => fields.map(|_| self.clear(&scope))?,
            RegistryKey::Context(context) => {
                fields?;
                self.contexts.update(&context.into(), |it| it.has_record = true);
            }
            RegistryKey::Retired(context, number) => {
                let context = context.into();
                self.reserve(&context, number);
                let guid = fields?.required("guid", JsonFields::string)?;
                let guid = guid.parse().map_err(InvalidInput::new)?;
                self.contexts.update(&context, |it| it.retired.insert(number, guid));
                self.unrecorded.remove(&ContextualId { context, number });
            }
            RegistryKey::Noop => {}
        }
        Ok(())
    }

    fn apply_tombstone(&mut self, key: RegistryKey, spelling: &[u8]) {
        match key {
            RegistryKey::Item(name, item) => {
                let name = name.into();
                if let SubjectItem::Version(number) = item {
                    self.remove_version(&name, number);
                }
                self.update_subject(&name, |subject| {
                    subject.spellings.remove(&spelling.into());
                    subject.config.take_if(|_| item == SubjectItem::Config);
                    subject.mode.take_if(|_| item == SubjectItem::Mode);
                });
            }
            RegistryKey::Context(context) => {
                self.contexts.update(&context.into(), |it| it.has_record = false)
            }
            RegistryKey::DeleteSubject(_)
            | RegistryKey::ClearSubject(_)
            | RegistryKey::Retired(..)
            | RegistryKey::Noop => {}
        }
    }

    fn read(
        &self,
        name: &str,
        item: SubjectItem,
        timestamp: i64,
        mut fields: JsonFields,
    ) -> Result<ItemValue> {
        Ok(match item {
            SubjectItem::Version(number) => {
                self.read_version(name, number, timestamp, SchemaValue::parse(fields)?)
            }
            SubjectItem::Config => ItemValue::Config(StoredConfig::parse(name, fields)?.into()),
            SubjectItem::Mode => {
                ItemValue::Mode(fields.required("mode", JsonFields::string)?.parse()?)
            }
        })
    }

    fn read_version(
        &self,
        name: &str,
        number: i32,
        timestamp: i64,
        value: SchemaValue,
    ) -> ItemValue {
        let id = ContextualId { context: subject::context(name).into(), number: value.id };
        let is_other = |(subject, version): (&str, &SubjectVersion)| {
            subject != name || version.number != number
        };
        let schema = match self.schema(&id.context, id.number) {
            Some(first) if is_respelled(&first.content, &value.content) => first.clone(),
            // An id's only version may change its text, because compaction leaves only the new one.
            Some(_) if self.uses(&id).any(is_other) => return ItemValue::Rival(id),
            _ => Arc::new(StoredSchema {
                id,
                guid: value.guid,
                content: value.content,
                digests: OnceLock::new(),
                parsed: ParsedSlot::default(),
            }),
        };
        ItemValue::Version(SubjectVersion {
            number,
            schema,
            is_deleted: value.is_deleted,
            timestamp,
            unknown: (!value.unknown.is_empty()).then(|| value.unknown.into()),
        })
    }

    /// Sets an item, and notes its key's spelling even if the record is skipped. The subject is looked up once, as that is costly.
    fn set(
        &mut self,
        name: &Arc<str>,
        item: SubjectItem,
        spelling: &[u8],
        value: Result<ItemValue>,
    ) -> Result<()> {
        let is_void = value.is_err();
        let replaced = self.update_subject(name, |subject| {
            subject.spellings.insert(spelling.into(), KeySpelling { item, is_void });
            match &value {
                Ok(ItemValue::Version(version)) => return subject.insert(version.clone()),
                Ok(ItemValue::Config(config)) => subject.config = Some(config.clone()),
                Ok(ItemValue::Mode(mode)) => subject.mode = Some(*mode),
                Ok(ItemValue::Rival(_)) | Err(_) => {}
            }
            None
        });
        match value? {
            ItemValue::Version(SubjectVersion { number, schema, .. }) => {
                if let Some(old) = replaced.filter(|old| !Arc::ptr_eq(&old.schema, &schema)) {
                    self.unlink(&old.schema, name, number);
                }
                self.link(&schema, name, number);
            }
            ItemValue::Rival(ContextualId { context, number }) => {
                let add = |names: &mut SharedMap<_, _>| names.insert(name.clone(), ());
                self.contexts.update(&context, |it| it.rivals.update(&number, add));
                return Err(InvalidInput::new(format_args!(
                    "the id {number} already stands for another schema"
                )));
            }
            ItemValue::Config(_) | ItemValue::Mode(_) => {}
        }
        Ok(())
    }

    fn remove_version(&mut self, name: &Arc<str>, number: i32) {
        if let Some(version) = self.update_subject(name, |subject| subject.remove(number)) {
            self.unlink(&version.schema, name, number);
        }
    }

    fn soft_delete(&mut self, name: &Arc<str>, highest: i32) {
        let live = self.versions(name).filter(|it| !it.is_deleted && it.number <= highest);
        let live: Vec<_> = live.cloned().collect();
        self.update_subject(name, |subject| {
            for version in live {
                subject.insert(SubjectVersion { is_deleted: true, ..version });
            }
        });
    }

    fn clear(&mut self, scope: &str) {
        let names: Vec<Arc<str>> = if subject::is_context(scope) {
            let names = self.subjects.keys();
            names.filter(|it| subject::context(it) == scope).cloned().collect()
        } else {
            vec![scope.into()]
        };
        for name in names {
            let deleted = self.versions(&name).filter(|it| it.is_deleted);
            for number in deleted.map(|it| it.number).collect::<Vec<_>>() {
                self.remove_version(&name, number);
            }
        }
    }

    /// Adds a version to its id. The first version creates the id.
    fn link(&mut self, schema: &Arc<StoredSchema>, name: &Arc<str>, number: i32) {
        let id = &schema.id;
        let add = |versions: &mut SharedMap<_, SharedMap<_, _>>| {
            versions.update(name, |it| it.insert(number, ()));
        };
        let is_new = self.contexts.update(&id.context, |context| {
            context.highest_id = context.highest_id.max(id.number);
            if let Some(registration) = context.ids.get_mut(&id.number) {
                add(&mut registration.versions);
                return false;
            }
            let schema = schema.clone();
            let mut versions = SharedMap::default();
            add(&mut versions);
            context.ids.insert(id.number, RegisteredId { schema, versions });
            true
        });
        if is_new {
            self.counts.ids += 1;
            self.update_indexes(schema, |ids| ids.insert(id.clone(), ()));
        }
    }

    /// Takes a version from its id. The last version retires the id.
    fn unlink(&mut self, schema: &StoredSchema, name: &Arc<str>, number: i32) {
        let id = &schema.id;
        let is_unused = self.contexts.update(&id.context, |context| {
            context.ids.get_mut(&id.number).is_some_and(|registration| {
                registration.versions.update(name, |it| it.remove(&number));
                registration.versions.is_empty()
            })
        });
        if is_unused {
            self.counts.ids -= 1;
            self.update_indexes(schema, |ids| ids.remove(id));
            self.retire(id, schema.guid);
        }
    }

    fn retire(&mut self, id: &ContextualId, guid: Uuid) {
        let earlier = self.contexts.update(&id.context, |context| {
            context.ids.remove(&id.number);
            context.retired.insert(id.number, guid)
        });
        if earlier != Some(guid) {
            self.unrecorded.insert(id.clone(), guid);
        }
    }

    fn reserve(&mut self, context: &Arc<str>, id: i32) {
        self.contexts.update(context, |it| it.highest_id = it.highest_id.max(id));
    }

    /// Changes every set of ids that lists the schema.
    fn update_indexes(
        &mut self,
        schema: &StoredSchema,
        change: impl Fn(&mut SharedMap<ContextualId, ()>) -> Option<()>,
    ) {
        self.guids.update(&schema.guid, &change);
        for reference in &schema.content.references {
            let name = subject::qualify(&schema.id.context, &reference.subject).into();
            self.referrers.update(&name, |it| it.update(&reference.version, &change));
        }
    }

    /// Changes a subject, and updates the counts.
    fn update_subject<T>(&mut self, name: &Arc<str>, change: impl FnOnce(&mut Subject) -> T) -> T {
        self.subjects.update(name, |subject| {
            let subject = Arc::make_mut(subject);
            self.counts.versions -= subject.live_count;
            self.counts.subjects -= usize::from(subject.is_live());
            let result = change(subject);
            self.counts.versions += subject.live_count;
            self.counts.subjects += usize::from(subject.is_live());
            result
        })
    }
}

impl StoredConfig {
    fn parse(name: &str, mut fields: JsonFields) -> Result<Self> {
        fields.take("subject");
        let known = SubjectConfig::take(&mut fields)?;
        let alias = known.alias.as_deref();
        let alias = alias.filter(|it| !it.is_empty() && !subject::is_context(name));
        Ok(Self {
            target: alias.map(|it| subject::qualify(subject::context(name), it).into()),
            known,
            unknown: fields,
        })
    }
}

impl Subject {
    /// Adds a version, and returns the one that had its number, if any.
    fn insert(&mut self, version: SubjectVersion) -> Option<SubjectVersion> {
        self.live_count += usize::from(!version.is_deleted);
        self.guids.update(&version.schema.guid, |count| *count += 1);
        let old = self.versions.insert(version.number, version);
        old.inspect(|old| self.uncount(old))
    }

    fn remove(&mut self, number: i32) -> Option<SubjectVersion> {
        self.versions.remove(&number).inspect(|old| self.uncount(old))
    }

    fn uncount(&mut self, version: &SubjectVersion) {
        self.live_count -= usize::from(!version.is_deleted);
        self.guids.update(&version.schema.guid, |count| *count -= 1);
    }
}

/// Whether two records of one id have the same schema. Karapace sorts the keys of a JSON text when it writes the text again.
fn is_respelled(first: &SchemaContent, second: &SchemaContent) -> bool {
    let sorted = |content: &SchemaContent| Json::parse(&content.text).map(|json| json.sorted());
    first.format == second.format
        && (first.text == second.text || sorted(first).is_ok_and(|it| Ok(it) == sorted(second)))
}

impl Vacant for Arc<Subject> {
    fn is_vacant(&self) -> bool {
        let has_settings = self.config.is_some() || self.mode.is_some();
        self.spellings.is_empty() && self.versions.is_empty() && !has_settings
    }
}

impl Vacant for SchemaContext {
    fn is_vacant(&self) -> bool {
        !self.has_record && self.highest_id == 0 && self.ids.is_empty() && self.retired.is_empty()
    }
}
