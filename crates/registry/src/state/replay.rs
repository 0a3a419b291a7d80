//! How a record changes the state (pure).
//!
//! Compaction may have removed any earlier record of a key, so no record requires another one: a version may arrive deleted, and
//! before the versions that it refers to.

use std::sync::{Arc, OnceLock};

use uuid::Uuid;

use super::{
    Context, Id, Registration, ReplayOutcome, Spelling, State, StoredConfig, StoredSchema, Subject,
    Version,
    cache::Slot,
    map::{Map, Vacant},
};
use crate::{
    json::Json,
    record::{
        Item, Key, SchemaValue,
        config::{Config, Mode},
        content::Content,
        fields::Fields,
        subject,
    },
    source::Invalid,
};

/// The value of an item's record.
enum Value {
    Version(Version),
    /// A version that gives an id a second text. The first text holds.
    Rival(Id),
    Config(Arc<StoredConfig>),
    Mode(Mode),
}

impl State {
    /// Applies the next record of the topic. `timestamp` is in milliseconds since the epoch. No schema is parsed.
    pub fn replay(
        &mut self,
        offset: i64,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> ReplayOutcome {
        // Karapace writes a tombstone as an empty value.
        let value = value.filter(|value| !matches!(*value, b"" | b"null" | b"\"\""));
        let key = key.ok_or_else(|| Invalid::new("the record has no key"));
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
    ) -> Result<(), Invalid> {
        let (key, seq) = Key::parse(spelling)?;
        let Some(value) = value else {
            self.apply_tombstone(key, spelling);
            return Ok(());
        };
        let fields = Fields::parse(value);
        if let (Key::Item(name, Item::Version(_)), Ok(fields)) = (&key, &fields) {
            // Even a record that is skipped may have given its id to a client.
            let id = fields.get("id").and_then(Json::as_i64);
            let id = id.and_then(|id| id.try_into().ok()).unwrap_or(0);
            self.reserve(&subject::context(name).into(), id);
        }
        let fields = match seq.filter(|seq| *seq != offset) {
            Some(seq) => Err(Invalid::new(format_args!(
                "the record is void, because its seq {seq} is not its offset: Redpanda wrote it and lost a race, or the topic was \
                 copied to other offsets"
            ))),
            None => fields,
        };
        match key {
            Key::Item(name, item) => {
                let value = fields.and_then(|fields| self.read(&name, item, timestamp, fields));
                return self.set(&name.into(), item, spelling, value);
            }
            Key::DeleteSubject(name) => {
                let highest = fields?.integer("version")?.filter(|it| 0 < *it);
                self.soft_delete(&name.into(), highest.unwrap_or(i32::MAX));
            }
            Key::ClearSubject(scope) => fields.map(|_| self.clear(&scope))?,
            Key::Context(context) => {
                fields?;
                self.contexts.update(&context.into(), |it| it.has_record = true);
            }
            Key::Retired(context, number) => {
                let context = context.into();
                self.reserve(&context, number);
                let guid = fields?.required("guid", Fields::string)?;
                let guid = guid.parse().map_err(Invalid::new)?;
                self.contexts.update(&context, |it| it.retired.insert(number, guid));
                self.unrecorded.remove(&Id { context, number });
            }
            Key::Noop => {}
        }
        Ok(())
    }

    fn apply_tombstone(&mut self, key: Key, spelling: &[u8]) {
        match key {
            Key::Item(name, item) => {
                let name = name.into();
                if let Item::Version(number) = item {
                    self.remove_version(&name, number);
                }
                self.update_subject(&name, |subject| {
                    subject.spellings.remove(&spelling.into());
                    subject.config.take_if(|_| item == Item::Config);
                    subject.mode.take_if(|_| item == Item::Mode);
                });
            }
            Key::Context(context) => {
                self.contexts.update(&context.into(), |it| it.has_record = false)
            }
            Key::DeleteSubject(_) | Key::ClearSubject(_) | Key::Retired(..) | Key::Noop => {}
        }
    }

    fn read(
        &self,
        name: &str,
        item: Item,
        timestamp: i64,
        mut fields: Fields,
    ) -> Result<Value, Invalid> {
        Ok(match item {
            Item::Version(number) => {
                self.read_version(name, number, timestamp, SchemaValue::parse(fields)?)
            }
            Item::Config => Value::Config(StoredConfig::parse(name, fields)?.into()),
            Item::Mode => Value::Mode(fields.required("mode", Fields::string)?.parse()?),
        })
    }

    fn read_version(&self, name: &str, number: i32, timestamp: i64, value: SchemaValue) -> Value {
        let id = Id { context: subject::context(name).into(), number: value.id };
        let is_other =
            |(subject, version): (&str, &Version)| subject != name || version.number != number;
        let schema = match self.schema(&id.context, id.number) {
            Some(first) if is_respelled(&first.content, &value.content) => first.clone(),
            // An id's only version may change its text, because compaction leaves only the new one.
            Some(_) if self.uses(&id).any(is_other) => return Value::Rival(id),
            _ => Arc::new(StoredSchema {
                id,
                guid: value.guid,
                content: value.content,
                digests: OnceLock::new(),
                parsed: Slot::default(),
            }),
        };
        Value::Version(Version {
            number,
            schema,
            is_deleted: value.is_deleted,
            timestamp,
            unknown: (!value.unknown.is_empty()).then(|| value.unknown.into()),
        })
    }

    /// The spelling is remembered also if the record is skipped. The subject is looked up once, because that is the costly step.
    fn set(
        &mut self,
        name: &Arc<str>,
        item: Item,
        spelling: &[u8],
        value: Result<Value, Invalid>,
    ) -> Result<(), Invalid> {
        let is_void = value.is_err();
        let replaced = self.update_subject(name, |subject| {
            subject.spellings.insert(spelling.into(), Spelling { item, is_void });
            match &value {
                Ok(Value::Version(version)) => return subject.insert(version.clone()),
                Ok(Value::Config(config)) => subject.config = Some(config.clone()),
                Ok(Value::Mode(mode)) => subject.mode = Some(*mode),
                Ok(Value::Rival(_)) | Err(_) => {}
            }
            None
        });
        match value? {
            Value::Version(Version { number, schema, .. }) => {
                if let Some(old) = replaced.filter(|old| !Arc::ptr_eq(&old.schema, &schema)) {
                    self.unlink(&old.schema, name, number);
                }
                self.link(&schema, name, number);
            }
            Value::Rival(Id { context, number }) => {
                let add = |names: &mut Map<_, _>| names.insert(name.clone(), ());
                self.contexts.update(&context, |it| it.rivals.update(&number, add));
                return Err(Invalid::new(format_args!(
                    "the id {number} already stands for another schema"
                )));
            }
            Value::Config(_) | Value::Mode(_) => {}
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
                subject.insert(Version { is_deleted: true, ..version });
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
        let add = |versions: &mut Map<_, Map<_, _>>| {
            versions.update(name, |it| it.insert(number, ()));
        };
        let is_new = self.contexts.update(&id.context, |context| {
            context.highest_id = context.highest_id.max(id.number);
            if let Some(registration) = context.ids.get_mut(&id.number) {
                add(&mut registration.versions);
                return false;
            }
            let schema = schema.clone();
            let mut versions = Map::default();
            add(&mut versions);
            context.ids.insert(id.number, Registration { schema, versions });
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

    fn retire(&mut self, id: &Id, guid: Uuid) {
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
        change: impl Fn(&mut Map<Id, ()>) -> Option<()>,
    ) {
        self.guids.update(&schema.guid, &change);
        for reference in &schema.content.references {
            let name = subject::qualify(&schema.id.context, &reference.subject).into();
            self.referrers.update(&name, |it| it.update(&reference.version, &change));
        }
    }

    /// Keeps the counts right.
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
    fn parse(name: &str, mut fields: Fields) -> Result<Self, Invalid> {
        fields.take("subject");
        let known = Config::take(&mut fields)?;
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
    /// Returns the version that had the number.
    fn insert(&mut self, version: Version) -> Option<Version> {
        self.live_count += usize::from(!version.is_deleted);
        self.guids.update(&version.schema.guid, |count| *count += 1);
        let old = self.versions.insert(version.number, version);
        old.inspect(|old| self.uncount(old))
    }

    fn remove(&mut self, number: i32) -> Option<Version> {
        self.versions.remove(&number).inspect(|old| self.uncount(old))
    }

    fn uncount(&mut self, version: &Version) {
        self.live_count -= usize::from(!version.is_deleted);
        self.guids.update(&version.schema.guid, |count| *count -= 1);
    }
}

/// Whether two records of one id have the same schema. Karapace sorts the keys of a JSON text when it writes the text again.
fn is_respelled(first: &Content, second: &Content) -> bool {
    let sorted = |content: &Content| Json::parse(&content.text).map(|json| json.sorted());
    first.format == second.format
        && (first.text == second.text || sorted(first).is_ok_and(|it| Ok(it) == sorted(second)))
}

impl Vacant for Arc<Subject> {
    fn is_vacant(&self) -> bool {
        let has_settings = self.config.is_some() || self.mode.is_some();
        self.spellings.is_empty() && self.versions.is_empty() && !has_settings
    }
}

impl Vacant for Context {
    fn is_vacant(&self) -> bool {
        !self.has_record && self.highest_id == 0 && self.ids.is_empty() && self.retired.is_empty()
    }
}
