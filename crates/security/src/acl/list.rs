//! The index of a cluster's ACL entries.
//!
//! - A published index never changes. Copies share their unchanged shards: a change of one entry copies
//!   some hundred pointers, however many entries there are.
//! - A query costs one lookup for the resource's name, one for `*`, and one for each length that any prefix has.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasherDefault, Hasher},
    sync::Arc,
};

use super::{
    Acl, PatternType, Permission, ResourceType, WILDCARD, WILDCARD_PRINCIPAL, filter::AclFilter,
};

/// The number of shards of each map.
const SHARD_COUNT: usize = 1024;

/// The result of [`AclIndex::find`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum AclMatch<'a> {
    /// An entry that matches. An entry that denies takes precedence.
    Acl(&'a Acl),
    /// There are entries for the resource, but none matches.
    OnlyOthers,
    /// There is no entry for the resource.
    Nothing,
}

#[derive(Debug, Clone, Default)]
pub struct AclIndex {
    by_id: ShardedMap<BTreeMap<u128, Arc<Acl>>>,
    /// The entries, by the [`PatternHash`] of their pattern and principal.
    by_principal: ShardedMap<PrehashedMap<Vec<AclWithId>>>,
    /// The number of entries of each pattern, by the pattern's [`PatternHash`].
    patterns: ShardedMap<PrehashedMap<Vec<PatternCount>>>,
    /// The number of prefixed entries for each resource type and length of prefix.
    prefix_sizes: BTreeMap<(ResourceType, usize), usize>,
    count: usize,
}

#[derive(Debug, Clone)]
struct PatternCount {
    resource_type: ResourceType,
    pattern_type: PatternType,
    name: Arc<str>,
    count: usize,
}

type AclWithId = (u128, Arc<Acl>);

/// A map whose keys are hashes. They can collide, so callers compare the values that they find.
type PrehashedMap<V> = HashMap<u64, V, BuildHasherDefault<IdentityHasher>>;

impl AclIndex {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns all entries, always in the same order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.with_ids().map(|(_, acl)| acl)
    }

    /// Returns the entries for this principal, and those for `User:*`. This visits every entry.
    pub fn of_principal(&self, principal: &str) -> impl Iterator<Item = &Arc<Acl>> {
        let is_meant =
            move |acl: &&Arc<Acl>| [principal, WILDCARD_PRINCIPAL].contains(&&*acl.principal);
        self.iter().filter(is_meant)
    }

    /// Returns all entries with their ids.
    pub fn with_ids(&self) -> impl Iterator<Item = (u128, &Arc<Acl>)> {
        let shards = self.by_id.0.iter().flat_map(|shard| shard.iter());
        shards.map(|(id, acl)| (*id, acl))
    }

    /// Returns the entries that match `filter`, with their ids. A filter that names one pattern and a principal costs a lookup, and any
    /// other one a scan.
    pub fn matching<'a>(
        &'a self,
        filter: &'a AclFilter,
    ) -> impl Iterator<Item = (u128, &'a Arc<Acl>)> {
        let is_one_pattern = filter.resource_type != ResourceType::ANY
            && [PatternType::LITERAL, PatternType::PREFIXED].contains(&filter.pattern_type);
        let candidates: Box<dyn Iterator<Item = _>> = match (&filter.name, &filter.principal) {
            (Some(name), Some(principal)) if is_one_pattern => {
                let key = PatternHash::new(filter.resource_type, filter.pattern_type).text(name);
                let entries = self.by_principal.at(key.with(PatternHash::of_principal(principal)));
                Box::new(entries.into_iter().flatten().map(|(id, acl)| (*id, acl)))
            }
            _ => Box::new(self.with_ids()),
        };
        candidates.filter(|(_, acl)| filter.matches(acl))
    }

    /// Whether the index has an entry that equals `acl`.
    pub fn contains(&self, acl: &Acl) -> bool {
        let key = PatternHash::of(acl);
        let entries = self.by_principal.at(key.with(PatternHash::of_principal(&acl.principal)));
        entries.is_some_and(|entries| entries.iter().any(|(_, one)| **one == *acl))
    }

    pub fn insert(&mut self, id: u128, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        self.by_id.shard(shard_index(id)).insert(id, Arc::clone(&acl));
        self.count += 1;
        let key = PatternHash::of(&acl);
        let patterns = self.patterns.shard(key.shard_index()).entry(key.0).or_default();
        match patterns.iter_mut().find(|pattern| pattern.is_of(&acl)) {
            Some(pattern) => pattern.count += 1,
            None => patterns.push(PatternCount {
                resource_type: acl.resource_type,
                pattern_type: acl.pattern_type,
                name: Arc::clone(&acl.name),
                count: 1,
            }),
        }
        if acl.pattern_type == PatternType::PREFIXED {
            let size = (acl.resource_type, acl.name.len());
            *self.prefix_sizes.entry(size).or_default() += 1;
        }
        let key = key.with(PatternHash::of_principal(&acl.principal));
        let entries = self.by_principal.shard(key.shard_index()).entry(key.0);
        entries.or_insert_with(|| Vec::with_capacity(1)).push((id, acl));
    }

    pub fn remove(&mut self, id: u128) -> Option<Arc<Acl>> {
        if !self.by_id.0[shard_index(id)].contains_key(&id) {
            return None;
        }
        let acl = self.by_id.shard(shard_index(id)).remove(&id)?;
        self.count -= 1;
        let key = PatternHash::of(&acl);
        let shard = self.patterns.shard(key.shard_index());
        if let Some(patterns) = shard.get_mut(&key.0) {
            if let Some(pattern) = patterns.iter_mut().find(|pattern| pattern.is_of(&acl)) {
                pattern.count -= 1;
            }
            patterns.retain(|pattern| pattern.count != 0);
            if patterns.is_empty() {
                shard.remove(&key.0);
            }
        }
        if acl.pattern_type == PatternType::PREFIXED {
            let size = (acl.resource_type, acl.name.len());
            if let Some(count) = self.prefix_sizes.get_mut(&size) {
                *count -= 1;
                if *count == 0 {
                    self.prefix_sizes.remove(&size);
                }
            }
        }
        let key = key.with(PatternHash::of_principal(&acl.principal));
        let shard = self.by_principal.shard(key.shard_index());
        if let Some(entries) = shard.get_mut(&key.0) {
            entries.retain(|(one, _)| *one != id);
            if entries.is_empty() {
                shard.remove(&key.0);
            }
        }
        Some(acl)
    }

    /// Finds the entry of a resource for `principal` or for `User:*`. An entry that denies comes before all others.
    pub(super) fn find(
        &self,
        principal: &str,
        resource_type: ResourceType,
        name: &str,
        fits: impl Fn(&Acl) -> bool,
    ) -> AclMatch<'_> {
        let mut found = AclMatch::Nothing;
        if self.is_empty() {
            return found;
        }
        let principals =
            [principal, WILDCARD_PRINCIPAL].map(|it| (it, PatternHash::of_principal(it)));
        let mut look = |pattern_type: PatternType, key: PatternHash, name: &str| {
            let is_this =
                |one: (ResourceType, PatternType, &str)| one == (resource_type, pattern_type, name);
            let patterns = self.patterns.at(key).into_iter().flatten();
            let mut patterns = patterns.map(|it| (it.resource_type, it.pattern_type, &*it.name));
            if !patterns.any(is_this) {
                return false;
            }
            if found == AclMatch::Nothing {
                found = AclMatch::OnlyOthers;
            }
            for (principal, hash) in principals {
                let entries = self.by_principal.at(key.with(hash));
                let entries = entries.into_iter().flatten().map(|(_, acl)| acl).filter(|one| {
                    *one.principal == *principal
                        && is_this((one.resource_type, one.pattern_type, &one.name))
                        && fits(one)
                });
                for acl in entries {
                    match acl.permission {
                        Permission::DENY => {
                            found = AclMatch::Acl(acl);
                            return true;
                        }
                        Permission::ALLOW if !matches!(found, AclMatch::Acl(_)) => {
                            found = AclMatch::Acl(acl);
                        }
                        _ => (),
                    }
                }
            }
            false
        };
        let literal = PatternType::LITERAL;
        let key =
            |pattern_type, name: &str| PatternHash::new(resource_type, pattern_type).text(name);
        if look(literal, key(literal, name), name)
            || name != WILDCARD && look(literal, key(literal, WILDCARD), WILDCARD)
        {
            return found;
        }
        let prefixed = PatternType::PREFIXED;
        let sizes = (resource_type, 0)..=(resource_type, name.len());
        let mut key = PatternHash::new(resource_type, prefixed);
        let mut end = 0;
        for &(_, size) in self.prefix_sizes.range(sizes).map(|(size, _)| size) {
            key = key.bytes(&name.as_bytes()[end..size]);
            end = size;
            // A prefix cannot end in the middle of a character.
            let Some(prefix) = name.get(..size) else {
                continue;
            };
            if look(prefixed, key, prefix) {
                return found;
            }
        }
        found
    }
}

impl PatternCount {
    fn is_of(&self, acl: &Acl) -> bool {
        (self.resource_type, self.pattern_type) == (acl.resource_type, acl.pattern_type)
            && self.name == acl.name
    }
}

/// An incremental hash (FNV-1a): the hash of a name continues from that of its prefix. Collisions are no risk, because only clients that
/// may alter ACLs choose the stored keys.
#[derive(Debug, Clone, Copy)]
struct PatternHash(u64);

impl PatternHash {
    fn new(resource_type: ResourceType, pattern_type: PatternType) -> Self {
        Self(0xcbf2_9ce4_8422_2325)
            .bytes(&resource_type.0.to_be_bytes())
            .bytes(&pattern_type.0.to_be_bytes())
    }

    fn of(acl: &Acl) -> Self {
        Self::new(acl.resource_type, acl.pattern_type).text(&acl.name)
    }

    fn bytes(self, bytes: &[u8]) -> Self {
        let step =
            |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        Self(bytes.iter().fold(self.0, step))
    }

    fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes())
    }

    /// Returns the key of a principal's entries for this pattern.
    fn with(self, principal: Self) -> Self {
        Self(self.0.rotate_left(32) ^ principal.0).bytes(&[0])
    }

    fn of_principal(principal: &str) -> Self {
        Self::new(ResourceType(0), PatternType(0)).text(principal)
    }

    fn shard_index(self) -> usize {
        // The middle bits choose the shard, because the shard's own map uses the others.
        usize::from(u16::from_be_bytes([self.0.to_be_bytes()[3], self.0.to_be_bytes()[4]]))
            % SHARD_COUNT
    }
}

/// Returns the shard of an id. Ids are random, so their last bits spread evenly.
fn shard_index(id: u128) -> usize {
    let [.., high, low] = id.to_be_bytes();
    usize::from(u16::from_be_bytes([high, low])) % SHARD_COUNT
}

/// A map that is split into shards, which its copies share until they change them.
#[derive(Debug, Clone)]
struct ShardedMap<M>(Vec<Arc<M>>);

impl<M: Default> Default for ShardedMap<M> {
    fn default() -> Self {
        Self(vec![Arc::default(); SHARD_COUNT])
    }
}

impl<M: Clone> ShardedMap<M> {
    fn shard(&mut self, shard_index: usize) -> &mut M {
        Arc::make_mut(&mut self.0[shard_index])
    }
}

impl<V> ShardedMap<PrehashedMap<V>> {
    fn at(&self, key: PatternHash) -> Option<&V> {
        self.0[key.shard_index()].get(&key.0)
    }
}

/// A hasher for keys that are hashes.
#[derive(Debug, Clone, Copy, Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = self.0.rotate_left(8) ^ u64::from(*byte);
        }
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
