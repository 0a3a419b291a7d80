//! The registry's state: the result of replaying `_schemas` (pure).
//!
//! Only [`State::replay`] and `skip_ids` change it. Its maps are persistent, so a node publishes a snapshot by cloning it.

mod cache;
mod map;
pub(crate) mod references;
mod replay;

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use uuid::Uuid;

use self::{
    cache::{Cache, Slot},
    map::{LargeMap, Map, Set},
};
use crate::{
    record::{
        Item, SchemaValue,
        config::{Config, Mode},
        content::Content,
        fields::Fields,
        subject::{self, DEFAULT_CONTEXT, GLOBAL_CONTEXT},
    },
    schema::Format,
    source::Invalid,
};

/// More ids than a source hands out during the lag of its mirror.
const SKIPPED_ID_COUNT: i32 = 10_000;

/// A clone takes constant time.
#[derive(Clone, Default)]
pub struct State {
    /// By qualified name. It also has subjects without versions, and the contexts that have a config or a mode.
    subjects: LargeMap<Arc<str>, Arc<Subject>>,
    contexts: Map<Arc<str>, Context>,
    guids: LargeMap<Uuid, Set<Id>>,
    /// By subject and version: the schemas that refer to it.
    referrers: Map<Arc<str>, Map<i32, Set<Id>>>,
    /// Retired ids that have no record of their own yet, so that compaction would forget them.
    unrecorded: Map<Id, Uuid>,
    /// No context hands out an id up to this one. See [`State::skip_ids`].
    highest_skipped_id: i32,
    counts: Counts,
    cache: Arc<Cache>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplayOutcome {
    Applied,
    /// The record is unreadable or void.
    Skipped(Invalid),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Subjects with a version that is not deleted.
    pub subjects: usize,
    /// Versions that are not deleted.
    pub versions: usize,
    /// Ids of all contexts, also those that only soft-deleted versions have.
    pub ids: usize,
}

/// The schema that an id stands for.
pub struct StoredSchema {
    pub(crate) id: Id,
    pub(crate) guid: Uuid,
    pub(crate) content: Content,
    /// `None` inside if the text does not parse.
    pub(crate) digests: OnceLock<Option<Box<Digests>>>,
    parsed: Slot,
}

/// The MD5 of a stored text as our printers spell it. Another registry may have spelled the text differently.
pub(crate) struct Digests {
    pub(crate) printed: [u8; 16],
    pub(crate) normalized: [u8; 16],
    /// The digest of the indexes of a Protobuf file's messages.
    pub(crate) layout: [u8; 16],
    /// The digest of an Avro schema that has references, with these inlined.
    pub(crate) resolved: Option<[u8; 16]>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Id {
    pub(crate) context: Arc<str>,
    pub(crate) number: i32,
}

#[derive(Clone, Default)]
pub(crate) struct Subject {
    versions: Map<i32, Version>,
    live_count: usize,
    /// How many versions have each GUID.
    guids: Map<Uuid, usize>,
    pub(crate) config: Option<Arc<StoredConfig>>,
    pub(crate) mode: Option<Mode>,
    /// Every spelling of a key whose last record is no tombstone.
    spellings: Map<Arc<[u8]>, Spelling>,
}

#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) number: i32,
    pub(crate) schema: Arc<StoredSchema>,
    pub(crate) is_deleted: bool,
    /// The timestamp of its record, in milliseconds since the epoch.
    pub(crate) timestamp: i64,
    unknown: Option<Arc<Fields>>,
}

pub(crate) struct StoredConfig {
    pub(crate) known: Config,
    pub(crate) unknown: Fields,
    /// The alias with its context.
    target: Option<String>,
}

#[derive(Clone, Copy)]
struct Spelling {
    item: Item,
    /// The record is unreadable or lost a race, so it cannot bring its item back.
    is_void: bool,
}

#[derive(Clone, Default)]
struct Context {
    has_record: bool,
    /// Also counts ids that are retired, and those of void records.
    highest_id: i32,
    ids: LargeMap<i32, Registration>,
    /// The last meaning of each id that was hard-deleted.
    retired: Map<i32, Uuid>,
    /// The subjects with a record that was skipped because it gave this id a second text.
    rivals: Map<i32, Set<Arc<str>>>,
}

#[derive(Clone)]
struct Registration {
    schema: Arc<StoredSchema>,
    /// By subject. Never empty.
    versions: Map<Arc<str>, Set<i32>>,
}

impl State {
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// Replays the end of a mirror's copy. Records of other topics may have arrived without their schemas, and no other schema may get
    /// their ids. That includes the ids of a context that has not arrived.
    pub fn skip_ids(&mut self) {
        let highest_ids = self.contexts.values().map(|it| it.highest_id);
        let highest = highest_ids.fold(self.highest_skipped_id, i32::max);
        self.highest_skipped_id = highest.saturating_add(SKIPPED_ID_COUNT);
    }

    /// The schema of an id in the context of `subject`. Soft-deleted versions count.
    ///
    /// If `subject` has no context and does not have the id, a subject of that name in another context may have it.
    pub fn by_id(&self, id: i32, subject: &str) -> Option<&Arc<StoredSchema>> {
        let name = self.follow_alias(subject::canonical(subject));
        let own = self.registration(subject::context(name), id);
        let is_bare = subject::context(subject).is_empty() && subject::context(name).is_empty();
        if !is_bare || name.is_empty() || own.is_some_and(|it| it.versions.get(name).is_some()) {
            return own.map(|it| &it.schema);
        }
        let mut others = self.contexts.iter().filter_map(|(prefix, context)| {
            let other = context.ids.get(&id)?;
            other.versions.get(&*subject::qualify(prefix, name))?;
            Some(other)
        });
        others.next().or(own).map(|it| &it.schema)
    }

    /// The schema of a GUID, from the context of `subject` if that has it, or else from any. Soft-deleted versions count.
    ///
    /// The context matters because a GUID covers the names of references, and each context has its own subjects of those names.
    pub fn by_guid(&self, guid: Uuid, subject: &str) -> Option<&Arc<StoredSchema>> {
        let context = subject::context(self.follow_alias(subject::canonical(subject)));
        let own = self.with_guid(guid).find(|it| &*it.id.context == context);
        own.or_else(|| self.with_guid(guid).next())
    }

    /// Whether the schema is a version of `subject`, or of the subject that this is an alias of. Soft-deleted versions count. An equal
    /// schema of another context does not.
    pub fn is_registered(&self, schema: &StoredSchema, subject: &str) -> bool {
        let name = self.follow_alias(subject::canonical(subject));
        &*schema.id.context == subject::context(name)
            && self.subject(name).is_some_and(|it| it.guids.get(&schema.guid).is_some())
    }

    /// Whether the schema is a version of `subject` itself that is not deleted.
    pub(crate) fn is_live_version(&self, schema: &StoredSchema, subject: &str) -> bool {
        let registration = self.registration(&schema.id.context, schema.id.number);
        let numbers = registration.and_then(|it| it.versions.get(subject));
        let mut numbers = numbers.into_iter().flat_map(Set::keys);
        numbers.any(|it| self.version(subject, *it).is_some_and(|it| !it.is_deleted))
    }

    pub(crate) fn subject(&self, name: &str) -> Option<&Subject> {
        self.subjects.get(name).map(|subject| &**subject)
    }

    /// In the order of their names.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&str, &Subject)> {
        self.subjects.iter().map(|(name, it)| (&**name, &**it))
    }

    /// Ascending, with the soft-deleted ones.
    pub(crate) fn versions(
        &self,
        name: &str,
    ) -> impl DoubleEndedIterator<Item = &Version> + use<'_> {
        self.subject(name).into_iter().flat_map(Subject::versions)
    }

    pub(crate) fn version(&self, name: &str, number: i32) -> Option<&Version> {
        self.subject(name)?.versions.get(&number)
    }

    /// The highest version that is not deleted.
    pub(crate) fn latest(&self, name: &str) -> Option<&Version> {
        self.versions(name).rfind(|version| !version.is_deleted)
    }

    /// One step only, so aliases cannot form a cycle.
    pub(crate) fn follow_alias<'a>(&'a self, name: &'a str) -> &'a str {
        let config = self.subject(name).and_then(|it| it.config.as_ref());
        config.and_then(|it| it.target.as_deref()).unwrap_or(name)
    }

    /// Each subject that is an alias, with the subject that it stands for.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = (&str, &str)> {
        let subjects = self.subjects();
        subjects.filter_map(|(name, it)| Some((name, it.config.as_ref()?.target.as_deref()?)))
    }

    /// The config that holds for a subject: each field from the narrowest scope that sets it.
    pub(crate) fn config(&self, name: &str) -> Config {
        let configs = self.scopes(name).filter_map(|it| it.config.as_ref());
        let own = self.subject(name).and_then(|it| it.config.as_ref());
        Config {
            alias: own.and_then(|it| it.known.alias.clone()),
            ..configs.fold(Config::default(), |config, wider| config.or(&wider.known))
        }
    }

    /// The mode that holds for a subject.
    pub(crate) fn mode(&self, name: &str) -> Mode {
        let modes = || self.scopes(name).filter_map(|it| it.mode);
        let overriding = modes().find(|mode| *mode == Mode::ReadOnlyOverride);
        overriding.or(modes().next()).unwrap_or(Mode::ReadWrite)
    }

    /// The default context, then those that have a CONTEXT record or a schema.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let others = self.contexts.iter().filter(|(prefix, context)| {
            !prefix.is_empty() && (context.has_record || !context.ids.is_empty())
        });
        std::iter::once(DEFAULT_CONTEXT).chain(others.map(|(prefix, _)| &**prefix))
    }

    pub(crate) fn has_context_record(&self, context: &str) -> bool {
        self.contexts.get(context).is_some_and(|it| it.has_record)
    }

    /// New ids are above this one. It is 0 if the context never had an id, and none were skipped.
    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |it| it.highest_id).max(self.highest_skipped_id)
    }

    pub(crate) fn schema(&self, context: &str, id: i32) -> Option<&Arc<StoredSchema>> {
        self.registration(context, id).map(|it| &it.schema)
    }

    pub(crate) fn with_guid(&self, guid: Uuid) -> impl Iterator<Item = &Arc<StoredSchema>> {
        let ids = self.guids.get(&guid).into_iter().flat_map(Set::keys);
        ids.filter_map(|id| self.schema(&id.context, id.number))
    }

    /// The GUID that an id had when it was hard-deleted.
    pub(crate) fn retired(&self, context: &str, id: i32) -> Option<Uuid> {
        self.contexts.get(context)?.retired.get(&id).copied()
    }

    /// The retired ids that still need a record, the highest first.
    pub(crate) fn unrecorded(&self) -> impl Iterator<Item = (&Id, &Uuid)> {
        self.unrecorded.iter().rev()
    }

    /// The versions that have an id, by subject and then by number.
    pub(crate) fn uses(&self, id: &Id) -> impl Iterator<Item = (&str, &Version)> + use<'_> {
        let registration = self.registration(&id.context, id.number);
        let subjects = registration.into_iter().flat_map(|it| it.versions.iter());
        subjects.flat_map(move |(name, numbers)| {
            let versions = numbers.keys().filter_map(move |it| self.version(name, *it));
            versions.map(move |version| (&**name, version))
        })
    }

    /// The highest version of a subject that has the id.
    pub(crate) fn use_in(&self, id: &Id, name: &str) -> Option<&Version> {
        let registration = self.registration(&id.context, id.number)?;
        self.version(name, *registration.versions.get(name)?.keys().next_back()?)
    }

    /// The ids of the schemas that refer to a version directly, also of soft-deleted ones.
    pub(crate) fn referrers(
        &self,
        name: &str,
        version: i32,
    ) -> impl Iterator<Item = &Id> + use<'_> {
        let ids = self.referrers.get(name).and_then(|it| it.get(&version));
        ids.into_iter().flat_map(Set::keys)
    }

    /// The subjects with a skipped record that gives the id another text.
    pub(crate) fn rivals(&self, id: &Id) -> impl Iterator<Item = &str> + use<'_> {
        let context = self.contexts.get(&id.context);
        let names = context.and_then(|it| it.rivals.get(&id.number));
        names.into_iter().flat_map(Set::keys).map(|name| &**name)
    }

    fn registration(&self, context: &str, id: i32) -> Option<&Registration> {
        self.contexts.get(context)?.ids.get(&id)
    }

    /// The narrowest first.
    fn scopes(&self, name: &str) -> impl Iterator<Item = &Subject> + use<'_> {
        let scopes = [name, subject::context(name), GLOBAL_CONTEXT];
        scopes.map(|name| self.subject(name)).into_iter().flatten()
    }
}

impl Subject {
    /// Ascending, with the soft-deleted ones.
    pub(crate) fn versions(&self) -> impl DoubleEndedIterator<Item = &Version> {
        self.versions.values()
    }

    pub(crate) fn is_live(&self) -> bool {
        0 < self.live_count
    }

    pub(crate) fn has_versions(&self) -> bool {
        !self.versions.is_empty()
    }

    /// The keys that need a tombstone when their item is removed.
    pub(crate) fn spellings(&self) -> impl Iterator<Item = (&[u8], Item)> {
        self.spellings.iter().map(|(key, it)| (&**key, it.item))
    }

    /// The keys whose item is gone, although their record is still in the log. Compaction could bring the item back.
    pub(crate) fn leftovers(&self) -> impl Iterator<Item = &[u8]> {
        let has = |item| match item {
            Item::Version(number) => self.versions.get(&number).is_some(),
            Item::Config => self.config.is_some(),
            Item::Mode => self.mode.is_some(),
        };
        let spellings = self.spellings.iter();
        let leftovers = spellings.filter(move |(_, it)| !it.is_void && !has(it.item));
        leftovers.map(|(key, _)| &**key)
    }
}

impl Version {
    /// The value that soft-deletes this version.
    pub(crate) fn deleted(&self) -> SchemaValue {
        SchemaValue {
            is_deleted: true,
            unknown: self.unknown.as_deref().cloned().unwrap_or_default(),
            ..self.schema.value()
        }
    }
}

impl StoredSchema {
    pub(crate) fn format(&self) -> Format {
        self.content.format
    }

    /// The value that makes this schema a version.
    pub(crate) fn value(&self) -> SchemaValue {
        SchemaValue {
            id: self.id.number,
            guid: self.guid,
            content: self.content.clone(),
            is_deleted: false,
            unknown: Fields::default(),
        }
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("State").field(&self.counts).finish()
    }
}

impl fmt::Debug for StoredSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Stored").field(&self.id).finish()
    }
}
