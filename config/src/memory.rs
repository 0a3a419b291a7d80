//! The keys whose defaults follow the memory of a small container.

use std::collections::BTreeMap;

use crate::{
    settings::{Origin, Setting},
    table,
};

/// Each is the size of a buffer, or a number of buffers.
const KEYS: [&str; 6] = [
    "fetch.max.bytes",
    "log.cleaner.dedupe.buffer.size",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.reader.max.pending.tasks",
    "replica.fetch.response.max.bytes",
    "socket.request.max.bytes",
];

/// Sets the keys that are not set and whose default `scaled` changes, so that `sordini config` shows the value that holds.
pub(super) fn shrink_defaults(
    fixed: &mut BTreeMap<String, Setting>,
    scaled: impl Fn(usize) -> usize,
) {
    for name in KEYS {
        let default = table::broker(name).and_then(|key| key.default?.parse().ok());
        if let Some(default) = default.filter(|it| scaled(*it) != *it) {
            let shrunk = Setting::new(&scaled(default).to_string(), Origin::BuiltIn);
            fixed.entry(name.to_owned()).or_insert(shrunk);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_keys_that_are_not_set_shrink() {
        let mut fixed = BTreeMap::from([(KEYS[0].to_owned(), Setting::new("7", Origin::Override))]);
        shrink_defaults(&mut fixed, |it| it);
        assert_eq!(fixed.len(), 1);
        shrink_defaults(&mut fixed, |it| it / 8);
        assert_eq!(fixed.len(), KEYS.len());
        assert_eq!(
            [&fixed[KEYS[0]].value, &fixed[KEYS[1]].value],
            ["7", "16777216"]
        );
    }
}
