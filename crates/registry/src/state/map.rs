//! A sorted map whose copies share their entries (pure).

use std::borrow::Borrow;

use immutable_chunkmap::map::Map as Tree;

/// A sorted map. A clone takes constant time, and a lookup or a change logarithmic time. A change copies up to `CHUNK` entries.
///
/// The map offers no ranges, because the tree walks most of its nodes to find one. The state nests maps instead.
#[derive(Clone)]
pub(crate) enum SharedMap<K: Ord + Clone, V: Clone, const CHUNK: usize = 8> {
    /// Most nested maps never have a second entry, and a tree would allocate a whole chunk for the first.
    Inline(Option<(K, V)>),
    Tree(Tree<K, V, CHUNK>),
}

/// A map with an entry for each subject or schema.
pub(crate) type LargeMap<K, V> = SharedMap<K, V, 64>;

pub(crate) type SharedSet<K> = SharedMap<K, ()>;

impl<K: Ord + Clone, V: Clone, const CHUNK: usize> SharedMap<K, V, CHUNK> {
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Inline(entry) => entry.is_none(),
            Self::Tree(tree) => tree.len() == 0,
        }
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Inline(Some((own, value))) if own.borrow() == key => Some(value),
            Self::Inline(_) => None,
            Self::Tree(tree) => tree.get(key),
        }
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        let (entry, tree) = match self {
            Self::Inline(entry) => (entry.as_ref(), None),
            // The tree's iterator is boxed, because every adapter around it would copy its 2 KiB.
            Self::Tree(tree) => (None, Some(Box::new(tree.into_iter()))),
        };
        let entry = entry.map(|(key, value)| (key, value));
        entry.into_iter().chain(tree.into_iter().flatten())
    }

    pub(crate) fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Inline(Some((own, value))) if K::borrow(own) == key => Some(value),
            Self::Inline(_) => None,
            Self::Tree(tree) => tree.get_mut_cow(key),
        }
    }

    /// Returns the value that the key had.
    pub(super) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self {
            Self::Tree(tree) => tree.insert_cow(key, value),
            Self::Inline(entry) => match entry.take() {
                Some((first, its_value)) if first != key => {
                    let mut tree = Tree::new();
                    tree.insert_cow(first, its_value);
                    tree.insert_cow(key, value);
                    *self = Self::Tree(tree);
                    None
                }
                old => {
                    *entry = Some((key, value));
                    old.map(|(_, value)| value)
                }
            },
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Self::Inline(entry) => entry.take_if(|(own, _)| own == key).map(|(_, it)| it),
            Self::Tree(tree) => tree.remove_cow(key),
        }
    }

    /// Changes the value of a key. The default value stands for no entry, before and after the change.
    pub(super) fn update<T>(&mut self, key: &K, change: impl FnOnce(&mut V) -> T) -> T
    where
        V: Vacant,
    {
        let Some(value) = self.get_mut(key) else {
            let mut value = V::default();
            let result = change(&mut value);
            if !value.is_vacant() {
                self.insert(key.clone(), value);
            }
            return result;
        };
        let result = change(value);
        if value.is_vacant() {
            self.remove(key);
        }
        result
    }
}

/// A value that needs no entry while it holds nothing.
pub(crate) trait Vacant: Default {
    fn is_vacant(&self) -> bool;
}

impl Vacant for usize {
    fn is_vacant(&self) -> bool {
        *self == 0
    }
}

impl<K: Ord + Clone, V: Clone, const CHUNK: usize> Vacant for SharedMap<K, V, CHUNK> {
    fn is_vacant(&self) -> bool {
        self.is_empty()
    }
}

impl<K: Ord + Clone, V: Clone, const CHUNK: usize> Default for SharedMap<K, V, CHUNK> {
    fn default() -> Self {
        Self::Inline(None)
    }
}
