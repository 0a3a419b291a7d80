//! The merging of items that a request or a response names more than once.

use std::{
    collections::{HashMap, hash_map::Entry},
    hash::Hash,
};

/// Returns one item for each key, at the position of its first occurrence. `join` adds each later item to that one. This takes linear
/// time, because the client chooses the number of items.
pub(crate) fn merged<T, K: Eq + Hash>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
    join: impl Fn(&mut T, T),
) -> Vec<T> {
    let items = items.into_iter();
    let mut merged: Vec<T> = Vec::with_capacity(items.size_hint().0);
    let mut positions = HashMap::with_capacity(items.size_hint().0);
    for item in items {
        match positions.entry(key(&item)) {
            Entry::Occupied(entry) => {
                let position: usize = *entry.get();
                join(&mut merged[position], item);
            }
            Entry::Vacant(entry) => {
                entry.insert(merged.len());
                merged.push(item);
            }
        }
    }
    merged
}

/// The items whose key occurs once, and each key that occurs more often. Both keep their order.
pub(crate) fn set_repeated_apart<T, K: Eq + Hash + Clone>(
    items: Vec<T>,
    key: impl Fn(&T) -> &K,
) -> (Vec<T>, Vec<K>) {
    let counted = items.into_iter().map(|item| (item, 1_usize));
    let counted = merged(counted, |it| key(&it.0).clone(), |first, _| first.1 += 1);
    let mut once = Vec::new();
    let mut repeated = Vec::new();
    for (item, count) in counted {
        match count {
            1 => once.push(item),
            _ => repeated.push(key(&item).clone()),
        }
    }
    (once, repeated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_item_is_joined_to_the_first() {
        let items = [("b", 1), ("a", 2), ("b", 3)];
        let merged = merged(items, |item| item.0, |first, later| first.1 += later.1);
        assert_eq!(merged, [("b", 4), ("a", 2)]);
    }
}
