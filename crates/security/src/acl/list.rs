//! All entries of a cluster.
//!
//! - A list that has been published never changes. Copies share what they have in common: a change of one entry copies
//!   some hundred pointers, however many entries there are.
//! - A query costs one lookup for the resource's name, one for `*`, and one for each length that any prefix has.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{BuildHasherDefault, Hasher},
    sync::Arc,
};

use super::{
    Acl, PatternType, Permission, ResourceType, WILDCARD, WILDCARD_PRINCIPAL, filter::Filter,
};

/// Into how many pieces each map is cut.
const PIECES: usize = 1024;

/// The result of [`Acls::find`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum AclMatch<'a> {
    /// An entry that fits: one that denies, if there is such a one.
    Acl(&'a Acl),
    /// There are entries for the resource, and none fits.
    OnlyOthers,
    /// There is no entry for the resource.
    Nothing,
}

#[derive(Debug, Clone, Default)]
pub struct Acls {
    by_id: Pieces<BTreeMap<u128, Arc<Acl>>>,
    /// By [`Key`] of a pattern and a principal.
    by_principal: Pieces<PrehashedMap<Vec<Entry>>>,
    /// How many entries a pattern has, by its [`Key`].
    patterns: Pieces<PrehashedMap<Vec<Pattern>>>,
    /// Which lengths prefixes have, and how many entries have them.
    prefix_sizes: BTreeMap<(ResourceType, usize), usize>,
    count: usize,
}

#[derive(Debug, Clone)]
struct Pattern {
    resource_type: ResourceType,
    pattern_type: PatternType,
    name: Arc<str>,
    count: usize,
}

/// An ACL with its id.
type Entry = (u128, Arc<Acl>);

/// The keys are hashes already. What is found is compared with what was looked for.
type PrehashedMap<V> = HashMap<u64, V, BuildHasherDefault<AsItIs>>;

impl Acls {
    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Every entry, always in the same order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Acl>> {
        self.with_ids().map(|(_, acl)| acl)
    }

    /// Returns the entries for this principal, and those for `User:*`. This visits every entry.
    pub fn of_principal(&self, principal: &str) -> impl Iterator<Item = &Arc<Acl>> {
        let is_meant =
            move |acl: &&Arc<Acl>| [principal, WILDCARD_PRINCIPAL].contains(&&*acl.principal);
        self.iter().filter(is_meant)
    }

    /// Every entry with its id.
    pub fn with_ids(&self) -> impl Iterator<Item = (u128, &Arc<Acl>)> {
        let pieces = self.by_id.0.iter().flat_map(|piece| piece.iter());
        pieces.map(|(id, acl)| (*id, acl))
    }

    /// The entries that `filter` finds, with their ids. A filter that names one pattern and a principal costs a lookup, and any
    /// other one a scan.
    pub fn matching<'a>(
        &'a self,
        filter: &'a Filter,
    ) -> impl Iterator<Item = (u128, &'a Arc<Acl>)> {
        let is_one_pattern = filter.resource_type != ResourceType::ANY
            && [PatternType::LITERAL, PatternType::PREFIXED].contains(&filter.pattern_type);
        let candidates: Box<dyn Iterator<Item = _>> = match (&filter.name, &filter.principal) {
            (Some(name), Some(principal)) if is_one_pattern => {
                let key = Key::new(filter.resource_type, filter.pattern_type).text(name);
                let entries = self.by_principal.at(key.with(Key::of_principal(principal)));
                Box::new(entries.into_iter().flatten().map(|(id, acl)| (*id, acl)))
            }
            _ => Box::new(self.with_ids()),
        };
        candidates.filter(|(_, acl)| filter.finds(acl))
    }

    /// The same entry, if it is there.
    pub fn contains(&self, acl: &Acl) -> bool {
        let key = Key::of(acl);
        let entries = self.by_principal.at(key.with(Key::of_principal(&acl.principal)));
        entries.is_some_and(|entries| entries.iter().any(|(_, one)| **one == *acl))
    }

    pub fn insert(&mut self, id: u128, acl: Acl) {
        self.remove(id);
        let acl = Arc::new(acl);
        self.by_id.piece(place(id)).insert(id, Arc::clone(&acl));
        self.count += 1;
        let key = Key::of(&acl);
        let patterns = self.patterns.piece(key.place()).entry(key.0).or_default();
        match patterns.iter_mut().find(|pattern| pattern.is_of(&acl)) {
            Some(pattern) => pattern.count += 1,
            None => patterns.push(Pattern {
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
        let key = key.with(Key::of_principal(&acl.principal));
        let entries = self.by_principal.piece(key.place()).entry(key.0);
        entries.or_insert_with(|| Vec::with_capacity(1)).push((id, acl));
    }

    pub fn remove(&mut self, id: u128) -> Option<Arc<Acl>> {
        if !self.by_id.0[place(id)].contains_key(&id) {
            return None;
        }
        let acl = self.by_id.piece(place(id)).remove(&id)?;
        self.count -= 1;
        let key = Key::of(&acl);
        let piece = self.patterns.piece(key.place());
        if let Some(patterns) = piece.get_mut(&key.0) {
            if let Some(pattern) = patterns.iter_mut().find(|pattern| pattern.is_of(&acl)) {
                pattern.count -= 1;
            }
            patterns.retain(|pattern| pattern.count != 0);
            if patterns.is_empty() {
                piece.remove(&key.0);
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
        let key = key.with(Key::of_principal(&acl.principal));
        let piece = self.by_principal.piece(key.place());
        if let Some(entries) = piece.get_mut(&key.0) {
            entries.retain(|(one, _)| *one != id);
            if entries.is_empty() {
                piece.remove(&key.0);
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
        let principals = [principal, WILDCARD_PRINCIPAL].map(|it| (it, Key::of_principal(it)));
        let mut look = |pattern_type: PatternType, key: Key, name: &str| {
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
        let key = |pattern_type, name: &str| Key::new(resource_type, pattern_type).text(name);
        if look(literal, key(literal, name), name)
            || name != WILDCARD && look(literal, key(literal, WILDCARD), WILDCARD)
        {
            return found;
        }
        let prefixed = PatternType::PREFIXED;
        let sizes = (resource_type, 0)..=(resource_type, name.len());
        let mut key = Key::new(resource_type, prefixed);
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

impl Pattern {
    fn is_of(&self, acl: &Acl) -> bool {
        (self.resource_type, self.pattern_type) == (acl.resource_type, acl.pattern_type)
            && self.name == acl.name
    }
}

/// A hash that can go on: that of a longer name begins with that of its prefix (FNV-1a). Only who may change access
/// control lists chooses what is kept under it.
#[derive(Debug, Clone, Copy)]
struct Key(u64);

impl Key {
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

    /// The key of a principal's entries for the pattern.
    fn with(self, principal: Self) -> Self {
        Self(self.0.rotate_left(32) ^ principal.0).bytes(&[0])
    }

    fn of_principal(principal: &str) -> Self {
        Self::new(ResourceType(0), PatternType(0)).text(principal)
    }

    fn place(self) -> usize {
        // The middle bits: the map within the piece uses the others.
        usize::from(u16::from_be_bytes([self.0.to_be_bytes()[3], self.0.to_be_bytes()[4]])) % PIECES
    }
}

/// Ids are random.
fn place(id: u128) -> usize {
    let [.., high, low] = id.to_be_bytes();
    usize::from(u16::from_be_bytes([high, low])) % PIECES
}

/// A map cut into pieces that copies share.
#[derive(Debug, Clone)]
struct Pieces<M>(Vec<Arc<M>>);

impl<M: Default> Default for Pieces<M> {
    fn default() -> Self {
        Self(vec![Arc::default(); PIECES])
    }
}

impl<M: Clone> Pieces<M> {
    fn piece(&mut self, place: usize) -> &mut M {
        Arc::make_mut(&mut self.0[place])
    }
}

impl<V> Pieces<PrehashedMap<V>> {
    fn at(&self, key: Key) -> Option<&V> {
        self.0[key.place()].get(&key.0)
    }
}

/// A hasher for keys that are hashes.
#[derive(Debug, Clone, Copy, Default)]
struct AsItIs(u64);

impl Hasher for AsItIs {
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
