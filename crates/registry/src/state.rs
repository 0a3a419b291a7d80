//! The registry's state: the result of replaying `_schemas` (pure).
//!
//! Only [`RegistryState::replay`] and `skip_ids` change it. Its maps are persistent, so a node publishes a snapshot by cloning it.

mod cache;
mod map;
pub(crate) mod references;
mod replay;

use std::sync::{Arc, OnceLock};

use uuid::Uuid;

use self::{
    cache::{ParsedSlot, SchemaCache},
    map::{LargeMap, SharedMap, SharedSet},
};
use crate::{
    record::{
        SchemaValue, SubjectItem,
        config::{SubjectConfig, SubjectMode},
        content::SchemaContent,
        fields::JsonFields,
        subject::{self, DEFAULT_CONTEXT, GLOBAL_CONTEXT},
    },
    schema::SchemaType,
    source::InvalidInput,
};

/// The number of ids that are skipped, which is more than a source hands out during the lag of its mirror.
const SKIPPED_ID_COUNT: i32 = 10_000;

/// The subjects, schemas and settings of the registry. A clone takes constant time.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("State({counts:?})")]
pub struct RegistryState {
    /// The subjects by qualified name, including those without versions, and the contexts that have a config or a mode.
    subjects: LargeMap<Arc<str>, Arc<Subject>>,
    contexts: SharedMap<Arc<str>, SchemaContext>,
    guids: LargeMap<Uuid, SharedSet<ContextualId>>,
    /// The schemas that refer to each version, by its subject and number.
    referrers: SharedMap<Arc<str>, SharedMap<i32, SharedSet<ContextualId>>>,
    /// Retired ids that have no record of their own yet, so that compaction would forget them.
    unrecorded: SharedMap<ContextualId, Uuid>,
    /// No context hands out an id up to this one. See [`RegistryState::skip_ids`].
    highest_skipped_id: i32,
    counts: RegistryCounts,
    cache: Arc<SchemaCache>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplayOutcome {
    Applied,
    /// The record is unreadable or void.
    Skipped(InvalidInput),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RegistryCounts {
    /// Subjects with a version that is not deleted.
    pub subjects: usize,
    /// Versions that are not deleted.
    pub versions: usize,
    /// Ids of all contexts, also those that only soft-deleted versions have.
    pub ids: usize,
}

/// The schema that an id stands for.
#[derive(derive_more::Debug)]
#[debug("Stored({id:?})")]
pub struct StoredSchema {
    pub(crate) id: ContextualId,
    pub(crate) guid: Uuid,
    pub(crate) content: SchemaContent,
    /// The digests, once they are computed. They are `None` if the text does not parse.
    pub(crate) digests: OnceLock<Option<Box<TextDigests>>>,
    parsed: ParsedSlot,
}

/// The MD5 of a stored text as our printers spell it. Another registry may have spelled the text differently.
pub(crate) struct TextDigests {
    pub(crate) printed: [u8; 16],
    pub(crate) normalized: [u8; 16],
    /// The digest of the indexes of a Protobuf file's messages.
    pub(crate) layout: [u8; 16],
    /// The digest of an Avro schema that has references, with these inlined.
    pub(crate) resolved: Option<[u8; 16]>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ContextualId {
    pub(crate) context: Arc<str>,
    pub(crate) number: i32,
}

#[derive(Clone, Default)]
pub(crate) struct Subject {
    versions: SharedMap<i32, SubjectVersion>,
    live_count: usize,
    /// How many versions have each GUID.
    guids: SharedMap<Uuid, usize>,
    pub(crate) config: Option<Arc<StoredConfig>>,
    pub(crate) mode: Option<SubjectMode>,
    /// Every spelling of a key whose last record is no tombstone.
    spellings: SharedMap<Arc<[u8]>, KeySpelling>,
}

#[derive(Clone)]
pub(crate) struct SubjectVersion {
    pub(crate) number: i32,
    pub(crate) schema: Arc<StoredSchema>,
    pub(crate) is_deleted: bool,
    /// The timestamp of its record, in milliseconds since the epoch.
    pub(crate) timestamp: i64,
    unknown: Option<Arc<JsonFields>>,
}

pub(crate) struct StoredConfig {
    pub(crate) known: SubjectConfig,
    pub(crate) unknown: JsonFields,
    /// The subject that the alias names, with its context.
    target: Option<String>,
}

#[derive(Clone, Copy)]
struct KeySpelling {
    item: SubjectItem,
    /// The record is unreadable or lost a race, so it cannot bring its item back.
    is_void: bool,
}

#[derive(Clone, Default)]
struct SchemaContext {
    has_record: bool,
    /// The highest id, including retired ones and those of void records.
    highest_id: i32,
    ids: LargeMap<i32, RegisteredId>,
    /// The last meaning of each id that was hard-deleted.
    retired: SharedMap<i32, Uuid>,
    /// The subjects with a record that was skipped because it gave this id a second text.
    rivals: SharedMap<i32, SharedSet<Arc<str>>>,
}

#[derive(Clone)]
struct RegisteredId {
    schema: Arc<StoredSchema>,
    /// The numbers of the versions that have the id, by subject. It is never empty.
    versions: SharedMap<Arc<str>, SharedSet<i32>>,
}

impl RegistryState {
    pub fn counts(&self) -> RegistryCounts {
        self.counts
    }

    /// Replays the end of a mirror's copy. Records of other topics may have arrived without their schemas, and no other schema may get
    /// their ids. That includes the ids of a context that has not arrived.
    pub fn skip_ids(&mut self) {
        let highest_ids = self.contexts.values().map(|it| it.highest_id);
        let highest = highest_ids.fold(self.highest_skipped_id, i32::max);
        self.highest_skipped_id = highest.saturating_add(SKIPPED_ID_COUNT);
    }

    /// Returns the schema of an id in the context of `subject`. Soft-deleted versions count.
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

    /// Returns the schema of a GUID, from the context of `subject` if that has it, or else from any. Soft-deleted versions count.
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
        let mut numbers = numbers.into_iter().flat_map(SharedSet::keys);
        numbers.any(|it| self.version(subject, *it).is_some_and(|it| !it.is_deleted))
    }

    pub(crate) fn subject(&self, name: &str) -> Option<&Subject> {
        self.subjects.get(name).map(|subject| &**subject)
    }

    /// Returns all subjects, in the order of their names.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = (&str, &Subject)> {
        self.subjects.iter().map(|(name, it)| (&**name, &**it))
    }

    /// Returns a subject's versions in ascending order, including the soft-deleted ones.
    pub(crate) fn versions(
        &self,
        name: &str,
    ) -> impl DoubleEndedIterator<Item = &SubjectVersion> + use<'_> {
        self.subject(name).into_iter().flat_map(Subject::versions)
    }

    pub(crate) fn version(&self, name: &str, number: i32) -> Option<&SubjectVersion> {
        self.subject(name)?.versions.get(&number)
    }

    /// Returns the highest version that is not deleted, if any.
    pub(crate) fn latest(&self, name: &str) -> Option<&SubjectVersion> {
        self.versions(name).rfind(|version| !version.is_deleted)
    }

    /// Returns the target of an alias, or else `name`. It follows only one step, so aliases cannot form a cycle.
    pub(crate) fn follow_alias<'a>(&'a self, name: &'a str) -> &'a str {
        let config = self.subject(name).and_then(|it| it.config.as_ref());
        config.and_then(|it| it.target.as_deref()).unwrap_or(name)
    }

    /// Returns each subject that is an alias, with the subject that it stands for.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = (&str, &str)> {
        let subjects = self.subjects();
        subjects.filter_map(|(name, it)| Some((name, it.config.as_ref()?.target.as_deref()?)))
    }

    /// Returns the config that holds for a subject, with each field from the narrowest scope that sets it.
    pub(crate) fn config(&self, name: &str) -> SubjectConfig {
        let configs = self.scopes(name).filter_map(|it| it.config.as_ref());
        let own = self.subject(name).and_then(|it| it.config.as_ref());
        SubjectConfig {
            alias: own.and_then(|it| it.known.alias.clone()),
            ..configs.fold(SubjectConfig::default(), |config, wider| config.or(&wider.known))
        }
    }

    /// Returns the mode that holds for a subject.
    pub(crate) fn mode(&self, name: &str) -> SubjectMode {
        let modes = || self.scopes(name).filter_map(|it| it.mode);
        let overriding = modes().find(|mode| *mode == SubjectMode::ReadOnlyOverride);
        overriding.or(modes().next()).unwrap_or(SubjectMode::ReadWrite)
    }

    /// Returns the default context, then those that have a CONTEXT record or a schema.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = &str> {
        let others = self.contexts.iter().filter(|(prefix, context)| {
            !prefix.is_empty() && (context.has_record || !context.ids.is_empty())
        });
        std::iter::once(DEFAULT_CONTEXT).chain(others.map(|(prefix, _)| &**prefix))
    }

    pub(crate) fn has_context_record(&self, context: &str) -> bool {
        self.contexts.get(context).is_some_and(|it| it.has_record)
    }

    /// Returns the id above which new ones are assigned. It is 0 if the context never had an id, and none were skipped.
    pub(crate) fn highest_id(&self, context: &str) -> i32 {
        self.contexts.get(context).map_or(0, |it| it.highest_id).max(self.highest_skipped_id)
    }

    pub(crate) fn schema(&self, context: &str, id: i32) -> Option<&Arc<StoredSchema>> {
        self.registration(context, id).map(|it| &it.schema)
    }

    pub(crate) fn with_guid(&self, guid: Uuid) -> impl Iterator<Item = &Arc<StoredSchema>> {
        let ids = self.guids.get(&guid).into_iter().flat_map(SharedSet::keys);
        ids.filter_map(|id| self.schema(&id.context, id.number))
    }

    /// Returns the GUID that an id had when it was hard-deleted, or `None` if it never was.
    pub(crate) fn retired(&self, context: &str, id: i32) -> Option<Uuid> {
        self.contexts.get(context)?.retired.get(&id).copied()
    }

    /// Returns the retired ids that still need a record, the highest first.
    pub(crate) fn unrecorded(&self) -> impl Iterator<Item = (&ContextualId, &Uuid)> {
        self.unrecorded.iter().rev()
    }

    /// Returns the versions that have an id, by subject and then by number.
    pub(crate) fn uses(
        &self,
        id: &ContextualId,
    ) -> impl Iterator<Item = (&str, &SubjectVersion)> + use<'_> {
        let registration = self.registration(&id.context, id.number);
        let subjects = registration.into_iter().flat_map(|it| it.versions.iter());
        subjects.flat_map(move |(name, numbers)| {
            let versions = numbers.keys().filter_map(move |it| self.version(name, *it));
            versions.map(move |version| (&**name, version))
        })
    }

    /// Returns the highest version of a subject that has the id, if any.
    pub(crate) fn version_in(&self, id: &ContextualId, name: &str) -> Option<&SubjectVersion> {
        let registration = self.registration(&id.context, id.number)?;
        self.version(name, *registration.versions.get(name)?.keys().next_back()?)
    }

    /// Returns the ids of the schemas that refer to a version directly, including soft-deleted ones.
    pub(crate) fn referrers(
        &self,
        name: &str,
        version: i32,
    ) -> impl Iterator<Item = &ContextualId> + use<'_> {
        let ids = self.referrers.get(name).and_then(|it| it.get(&version));
        ids.into_iter().flat_map(SharedSet::keys)
    }

    /// Returns the subjects with a skipped record that gives the id another text.
    pub(crate) fn rivals(&self, id: &ContextualId) -> impl Iterator<Item = &str> + use<'_> {
        let context = self.contexts.get(&id.context);
        let names = context.and_then(|it| it.rivals.get(&id.number));
        names.into_iter().flat_map(SharedSet::keys).map(|name| &**name)
    }

    fn registration(&self, context: &str, id: i32) -> Option<&RegisteredId> {
        self.contexts.get(context)?.ids.get(&id)
    }

    /// Returns the scopes whose settings apply to a subject, the narrowest first.
    fn scopes(&self, name: &str) -> impl Iterator<Item = &Subject> + use<'_> {
        let scopes = [name, subject::context(name), GLOBAL_CONTEXT];
        scopes.map(|name| self.subject(name)).into_iter().flatten()
    }
}

impl Subject {
    /// Returns the versions in ascending order, including the soft-deleted ones.
    pub(crate) fn versions(&self) -> impl DoubleEndedIterator<Item = &SubjectVersion> {
        self.versions.values()
    }

    pub(crate) fn is_live(&self) -> bool {
        0 < self.live_count
    }

    pub(crate) fn has_versions(&self) -> bool {
        !self.versions.is_empty()
    }

    /// Returns the keys that need a tombstone when their item is removed.
    pub(crate) fn spellings(&self) -> impl Iterator<Item = (&[u8], SubjectItem)> {
        self.spellings.iter().map(|(key, it)| (&**key, it.item))
    }

    /// Returns the keys whose item is gone, although their record is still in the log. Compaction could bring the item back.
    pub(crate) fn leftovers(&self) -> impl Iterator<Item = &[u8]> {
        let has = |item| match item {
            SubjectItem::Version(number) => self.versions.get(&number).is_some(),
            SubjectItem::Config => self.config.is_some(),
            SubjectItem::Mode => self.mode.is_some(),
        };
        let spellings = self.spellings.iter();
        let leftovers = spellings.filter(move |(_, it)| !it.is_void && !has(it.item));
        leftovers.map(|(key, _)| &**key)
    }
}

impl SubjectVersion {
    /// Returns the record value that soft-deletes this version.
    pub(crate) fn deleted(&self) -> SchemaValue {
        SchemaValue {
            is_deleted: true,
            unknown: self.unknown.as_deref().cloned().unwrap_or_default(),
            ..self.schema.value()
        }
    }
}

impl StoredSchema {
    pub(crate) fn format(&self) -> SchemaType {
        self.content.format
    }

    /// Returns the record value that makes this schema a version.
    pub(crate) fn value(&self) -> SchemaValue {
        SchemaValue {
            id: self.id.number,
            guid: self.guid,
            content: self.content.clone(),
            is_deleted: false,
            unknown: JsonFields::default(),
        }
    }
}
