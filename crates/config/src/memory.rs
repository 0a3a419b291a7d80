//! The keys that depend on the memory of the process: their defaults in a small container, and their warnings.

use std::collections::BTreeMap;

use crate::{
    Config,
    settings::{Origin, Setting, Settings},
    table,
};

/// Each is the size of a buffer, or a number of buffers.
pub(super) const KEYS: [&str; 6] = [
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

/// A budget that Apache Kafka takes for "no limit", or refuses.
pub(super) fn warning_of_budget(settings: &Settings, config: &Config) -> Option<String> {
    const KEY: &str = "queued.max.request.bytes";
    let origin = settings.origin(KEY)?;
    let request_max = config.socket_request_max_bytes;
    match config.queued_max_request_bytes() {
        None => Some(format!(
            "{KEY} ({origin}) is not positive, which limits requests to a quarter of the memory and at most 1 GiB. Remove the key \
             to accept that, or set a number of bytes"
        )),
        Some(budget) if budget < request_max => Some(format!(
            "{KEY} is {budget} ({origin}), so large requests are served one at a time. Raise it to socket.request.max.bytes \
             ({request_max}), or lower that key"
        )),
        Some(_) => None,
    }
}

/// Batches are allowed that no request can carry, because [`shrink_defaults`] has lowered the size of a request.
pub(super) fn warning_of_request_size(settings: &Settings, config: &Config) -> Option<String> {
    let is_shrunk = settings.origin("socket.request.max.bytes") == Some(Origin::BuiltIn);
    let batch_max = settings.value_of_synonyms("message.max.bytes")?;
    let batch_max: usize = batch_max.trim().parse().ok()?;
    let request_max = config.socket_request_max_bytes;
    (is_shrunk && request_max < batch_max).then(|| {
        format!(
            "message.max.bytes is {batch_max}, but with less than 1 GiB of memory this node refuses requests above {request_max} \
             bytes. Set socket.request.max.bytes, or give the node more memory"
        )
    })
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
        assert_eq!([&fixed[KEYS[0]].value, &fixed[KEYS[1]].value], ["7", "16777216"]);
    }

    #[test]
    fn a_budget_is_warned_of_unless_it_holds_the_largest_request() {
        let budget = |bytes| warnings_with_128_mib(&[("queued.max.request.bytes", bytes)]);
        assert!(budget("-1").contains("a quarter of the memory"));
        assert!(budget("13107199").contains("one at a time"));
        assert_eq!(budget("13107200"), "");
    }

    #[test]
    fn little_memory_is_warned_of_only_if_it_refuses_an_allowed_batch() {
        let large = ("message.max.bytes", "20000000");
        assert!(warnings_with_128_mib(&[large]).contains("refuses requests above 13107200 bytes"));
        assert_eq!(warnings_with_128_mib(&[]), "");
        let chosen = ("socket.request.max.bytes", "13107200");
        assert_eq!(warnings_with_128_mib(&[large, chosen]), "");
    }

    fn warnings_with_128_mib(overrides: &[(&str, &str)]) -> String {
        let config = Config::single_node(overrides).expect("a configuration");
        let mut settings = config.settings;
        shrink_defaults(&mut settings.fixed, |it| it.div_ceil(8));
        let config = Config::build(settings).expect("a configuration");
        config.warnings().concat()
    }
}
