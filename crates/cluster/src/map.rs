//! A sorted map whose copies share their entries.

use std::{borrow::Borrow, cmp::Ordering, fmt};

use immutable_chunkmap::map::{self, NodeRef};

/// The number of entries in a node of the tree. A change copies one node's entries, and the path to that node.
const CHUNK: usize = 16;

/// A persistent map. A clone takes constant time. A lookup, a change, and finding that change by comparing two copies take
/// logarithmic time.
#[derive(Clone)]
pub struct PersistentMap<K: Ord + Clone, V: Clone> {
    tree: map::Map<K, V, CHUNK>,
}

/// A key, its value in the earlier map, and its value in the later one.
pub type MapDifference<'a, K, V> = (&'a K, Option<&'a V>, Option<&'a V>);

impl<K: Ord + Clone, V: Clone> PersistentMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.tree.get(key)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn len(&self) -> usize {
        self.tree.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the entries in the order of their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.tree.into_iter()
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The entries that were added, removed or replaced since `before`, in the order of their keys. `is_same` compares two values
    /// of a key. It is not called for the parts that the two maps share.
    pub fn changes_since<'a>(
        &'a self,
        before: &'a Self,
        is_same: impl Fn(&V, &V) -> bool,
    ) -> impl Iterator<Item = MapDifference<'a, K, V>> {
        let mut old = TreeCursor::new(before);
        let mut new = TreeCursor::new(self);
        let unshared = std::iter::from_fn(move || next_unshared(&mut old, &mut new));
        unshared.filter(move |(_, old, new)| !old.zip(*new).is_some_and(|(a, b)| is_same(a, b)))
    }

    /// Returns the value that the key had.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.tree.insert_cow(key, value)
    }

    /// Returns the value that the key had.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.tree.remove_cow(key)
    }

    pub(crate) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        self.tree.get_mut_cow(key)
    }

    pub(crate) fn or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.tree.get_or_default_cow(key)
    }
}

impl<K: Ord + Clone, V: Clone> Default for PersistentMap<K, V> {
    fn default() -> Self {
        Self { tree: map::Map::new() }
    }
}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for PersistentMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// The rest of a walk through a tree, as a stack: the lowest keys are on top.
struct TreeCursor<'a, K: Ord + Clone, V: Clone>(Vec<TreeStep<'a, K, V>>);

enum TreeStep<'a, K: Ord + Clone, V: Clone> {
    Subtree(NodeRef<'a, K, V, CHUNK>),
    Entry(&'a K, &'a V),
}

impl<'a, K: Ord + Clone, V: Clone> TreeCursor<'a, K, V> {
    fn new(map: &'a PersistentMap<K, V>) -> Self {
        Self(map.tree.root().map(TreeStep::Subtree).into_iter().collect())
    }

    /// Returns the identity of the subtree on top of the stack, or `None` if the top is not a subtree.
    fn subtree(&self) -> Option<usize> {
        match self.0.last()? {
            TreeStep::Subtree(node) => Some(node.identity()),
            TreeStep::Entry(..) => None,
        }
    }

    /// Returns the entry on top of the stack, or `None` if the top is not an entry.
    fn entry(&self) -> Option<(&'a K, &'a V)> {
        match self.0.last()? {
            TreeStep::Subtree(_) => None,
            TreeStep::Entry(key, value) => Some((key, value)),
        }
    }

    /// Replaces a subtree on top with its parts.
    fn descend(&mut self) {
        let is_subtree = |step: &mut TreeStep<'a, K, V>| matches!(step, TreeStep::Subtree(_));
        if let Some(TreeStep::Subtree(node)) = self.0.pop_if(is_subtree) {
            self.0.extend(node.right().map(TreeStep::Subtree));
            let start = self.0.len();
            self.0.extend(node.pairs().map(|(k, v)| TreeStep::Entry(k, v)));
            self.0[start..].reverse();
            self.0.extend(node.left().map(TreeStep::Subtree));
        }
    }
}

/// Merges two walks, and skips each subtree that both are about to enter.
fn next_unshared<'a, K: Ord + Clone, V: Clone>(
    old: &mut TreeCursor<'a, K, V>,
    new: &mut TreeCursor<'a, K, V>,
) -> Option<MapDifference<'a, K, V>> {
    while old.subtree().or(new.subtree()).is_some() {
        if old.subtree() == new.subtree() {
            old.0.pop();
            new.0.pop();
        } else {
            old.descend();
            new.descend();
        }
    }
    let difference = match (old.entry(), new.entry()) {
        (None, None) => return None,
        (Some((key, value)), None) => (key, Some(value), None),
        (None, Some((key, value))) => (key, None, Some(value)),
        (Some((old_key, old_value)), Some((new_key, new_value))) => match old_key.cmp(new_key) {
            Ordering::Less => (old_key, Some(old_value), None),
            Ordering::Equal => (new_key, Some(old_value), Some(new_value)),
            Ordering::Greater => (new_key, None, Some(new_value)),
        },
    };
    if difference.1.is_some() {
        old.0.pop();
    }
    if difference.2.is_some() {
        new.0.pop();
    }
    Some(difference)
}

#[cfg(test)]
mod tests {
    use std::{
        cell::Cell,
        collections::{BTreeMap, BTreeSet},
    };

    use proptest::{
        prelude::RngExt,
        test_runner::{RngAlgorithm, TestRng},
    };

    use super::*;

    #[test]
    fn copies_and_their_changes_are_those_of_a_btree_map() {
        let mut rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        let mut map = PersistentMap::default();
        let mut model = BTreeMap::new();
        for round in 0..200 {
            let before = map.clone();
            let model_before = model.clone();
            for _ in 0..rng.random_range(0..100) {
                let key = rng.random_range(0..1000);
                let value = rng.random_range(0..3);
                // The map grows and shrinks in turn.
                if rng.random_range(0..10) < 1 + 8 * (round / 50 % 2) {
                    assert_eq!(map.remove(&key), model.remove(&key));
                } else if value == 0 {
                    *map.or_default(key) += 1;
                    *model.entry(key).or_default() += 1;
                } else {
                    assert_eq!(map.insert(key, value), model.insert(key, value));
                }
            }
            assert!(map.iter().eq(&model));
            assert!(before.iter().eq(&model_before));
            assert_eq!(map.len(), model.len());
            let keys: BTreeSet<_> = model.keys().chain(model_before.keys()).collect();
            let keys = keys.into_iter();
            let expected = keys.map(|key| (key, model_before.get(key), model.get(key)));
            let expected = expected.filter(|(_, old, new)| old != new);
            assert!(map.changes_since(&before, i32::eq).eq(expected));
        }
    }

    #[test]
    fn finding_one_change_compares_few_values() {
        let mut rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
        let mut map = PersistentMap::default();
        for key in 0..20_000 {
            map.insert(2 * key, 0);
        }
        for round in 1..1000 {
            let before = map.clone();
            let key = rng.random_range(0..40_000);
            if map.remove(&key).is_none() {
                map.insert(key, round);
            }
            let compared = Cell::new(0);
            let is_same = |old: &i32, new: &i32| {
                compared.set(compared.get() + 1);
                old == new
            };
            assert_eq!(map.changes_since(&before, is_same).count(), 1);
            assert!(compared.get() < 1000, "{} values", compared.get());
        }
    }
}
