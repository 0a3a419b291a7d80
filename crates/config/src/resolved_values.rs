//! The lookup of a key of a topic or a group.

use std::collections::BTreeMap;

use crate::{
    key::{Key, Value},
    settings::Settings,
};

/// The values of one topic or group: its overrides, then the broker's values, then the defaults.
pub(super) struct ResolvedValues<'a> {
    settings: &'a Settings,
    overrides: &'a BTreeMap<String, String>,
}

impl<'a> ResolvedValues<'a> {
    pub(super) fn new(settings: &'a Settings, overrides: &'a BTreeMap<String, String>) -> Self {
        Self { settings, overrides }
    }

    /// Whether the topic or group has a value of its own.
    pub(super) fn is_set(&self, key: &Key) -> bool {
        self.overrides.contains_key(key.name)
    }

    pub(super) fn value(&self, key: &Key) -> Option<Value> {
        let own = self.overrides.get(key.name).and_then(|text| key.parse(text).ok());
        own.or_else(|| key.parse(&inherited(self.settings, key)?).ok())
    }

    pub(super) fn long(&self, key: &Key) -> i64 {
        match self.value(key) {
            Some(Value::Integer(number)) => number,
            _ => 0,
        }
    }

    /// Saturates.
    pub(super) fn int(&self, key: &Key) -> i32 {
        i32::try_from(self.long(key)).unwrap_or(i32::MAX)
    }

    pub(super) fn size<T: TryFrom<i64> + Default>(&self, key: &Key) -> T {
        T::try_from(self.long(key)).unwrap_or_default()
    }

    pub(super) fn double(&self, key: &Key) -> f64 {
        match self.value(key) {
            Some(Value::Double(number)) => number,
            _ => 0.0,
        }
    }

    pub(super) fn boolean(&self, key: &Key) -> bool {
        matches!(self.value(key), Some(Value::Boolean(true)))
    }

    pub(super) fn text(&self, key: &Key) -> String {
        self.value(key).map(|value| value.to_string()).unwrap_or_default()
    }

    pub(super) fn list(&self, key: &Key) -> Vec<String> {
        match self.value(key) {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        }
    }
}

/// The text a topic's key has when the topic itself says nothing.
pub(super) fn inherited(settings: &Settings, key: &Key) -> Option<String> {
    let from_broker = key.broker.and_then(|broker| settings.value_of_synonyms(broker));
    from_broker.or_else(|| key.default.map(str::to_owned))
}
