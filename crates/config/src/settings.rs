//! The layers of configuration: where each key was set, and which value takes precedence.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use security::sasl::SaslMechanism;

use crate::{
    jaas_file::JaasFile,
    key::{Key, Value},
    table,
};

/// Where a value came from.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum Origin {
    /// A default of sordini that is not Apache Kafka's.
    #[display("built in")]
    BuiltIn,
    #[display("{}:{line}", path.display())]
    File { path: PathBuf, line: usize },
    /// The variable's name.
    #[display("env {_0}")]
    Environment(String),
    #[display("--override")]
    Override,
    /// Set while the cluster runs, for this broker or for all.
    #[display("dynamic")]
    Dynamic,
}

#[derive(Debug, Clone)]
pub(super) struct Setting {
    pub(super) value: String,
    pub(super) origin: Origin,
}

impl Setting {
    pub(super) fn new(value: &str, origin: Origin) -> Setting {
        Setting { value: value.to_owned(), origin }
    }
}

/// `Debug` shows no value, because some are passwords.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Settings {{ .. }}")]
pub(super) struct Settings {
    /// The static configuration, read at startup.
    pub(super) fixed: BTreeMap<String, Setting>,
    pub(super) cluster: BTreeMap<String, String>,
    pub(super) broker: BTreeMap<String, String>,
    /// The JAAS file, if there is one.
    pub(super) jaas_file: Option<Arc<JaasFile>>,
    /// From which addresses this node may read tokens and their keys, if Java is told of some ([`ALLOWED_URLS`]).
    pub(super) allowed_urls: Option<String>,
    /// `-Djavax.net.ssl.trustStore`
    pub(super) default_trust: security::tls::DefaultTrust,
    pub(super) build: Build,
    /// The quorum that the node has found by ZooKeeper.
    pub(super) quorum: Option<ZooKeeperQuorum>,
    /// No file and no variable sets a key, and no override sets `log.dirs`.
    pub(super) is_unconfigured: bool,
}

/// Whether the program has the cargo feature `tiered`. It is a value, so that each build can test both cases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Build {
    #[default]
    Plain,
    Tiered,
}

impl Build {
    pub(super) const THIS: Build = if tiered::IS_BUILT { Build::Tiered } else { Build::Plain };
}

/// This node's place in the quorum of the brokers that share a ZooKeeper.
#[derive(Debug, Clone)]
pub struct ZooKeeperQuorum {
    pub node_id: i32,
    /// Where the other nodes reach this controller. Port 0 lets the system choose.
    pub host: String,
    pub port: u16,
    /// `host:port` of the controllers that this node joins. Empty on the node that begins the cluster.
    pub bootstrap_servers: Vec<String>,
}

/// A variable with this prefix sets a key only if no other source does.
pub(super) const DEFAULT_PREFIX: &str = "SORDINI_DEFAULT_";

pub(super) const FLUSH_SINGLE_REPLICA: &str = "sordini.log.flush.single.replica";

/// The list for Java.
pub(super) const ALLOWED_URLS: &str = "org.apache.kafka.sasl.oauthbearer.allowed.urls";

impl Settings {
    pub(super) fn new(fixed: BTreeMap<String, Setting>) -> Settings {
        Settings { fixed, ..Settings::default() }
    }

    pub(super) fn with_dynamic(
        &self,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> Settings {
        Settings {
            fixed: self.fixed.clone(),
            cluster: cluster.clone(),
            broker: broker.clone(),
            jaas_file: self.jaas_file.clone(),
            allowed_urls: self.allowed_urls.clone(),
            default_trust: self.default_trust.clone(),
            build: self.build,
            quorum: self.quorum.clone(),
            is_unconfigured: self.is_unconfigured,
        }
    }

    /// The value of the topmost layer that has one; Kafka's default if none has.
    pub(super) fn value(&self, key: &Key) -> Option<&str> {
        self.set_value(key.name).or(key.default)
    }

    pub(super) fn set_value(&self, name: &str) -> Option<&str> {
        let dynamic = self.broker.get(name).or_else(|| self.cluster.get(name));
        dynamic.or_else(|| self.fixed.get(name).map(|setting| &setting.value)).map(String::as_str)
    }

    pub(super) fn is_set(&self, name: &str) -> bool {
        self.set_value(name).is_some()
    }

    /// Returns whether the user has set a key that is not dynamic. A default of sordini or of the image does not count.
    pub(super) fn is_chosen(&self, name: &str) -> bool {
        self.fixed.get(name).is_some_and(|setting| match &setting.origin {
            Origin::BuiltIn => false,
            Origin::Environment(variable) => !variable.starts_with(DEFAULT_PREFIX),
            Origin::File { .. } | Origin::Override | Origin::Dynamic => true,
        })
    }

    /// Returns the keys of all layers, in no order.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let dynamic = self.cluster.keys().chain(self.broker.keys());
        self.fixed.keys().chain(dynamic).map(String::as_str)
    }

    pub(super) fn is_built_in(&self, name: &str) -> bool {
        self.fixed.get(name).is_some_and(|setting| setting.origin == Origin::BuiltIn)
    }

    pub(super) fn origin(&self, name: &str) -> Option<Origin> {
        if self.broker.contains_key(name) || self.cluster.contains_key(name) {
            return Some(Origin::Dynamic);
        }
        self.fixed.get(name).map(|setting| setting.origin.clone())
    }

    /// The first of a key's synonyms that is set, as `log.retention.ms` before minutes before hours, in the
    /// unit of the first; else the default of the last that has one.
    pub(super) fn value_of_synonyms(&self, name: &str) -> Option<String> {
        let names = table::broker_synonyms(name);
        let text = |synonym: &&str, text: &str| in_unit_of(name, synonym, text);
        names
            .iter()
            .find_map(|synonym| self.set_value(synonym).map(|value| text(synonym, value)))
            .or_else(|| {
                let default = |synonym: &&str| {
                    table::broker(synonym)?.default.map(|value| text(synonym, value))
                };
                names.iter().find_map(default)
            })
    }
}

/// Hours and minutes as milliseconds where the key counts those. A text that is no number stays as it is: it is
/// refused under its own key.
fn in_unit_of(name: &str, synonym: &str, text: &str) -> String {
    let factor = match synonym.rsplit_once('.') {
        Some((_, "hours")) if name.ends_with(".ms") => 3_600_000,
        Some((_, "minutes")) if name.ends_with(".ms") => 60_000,
        _ => 1,
    };
    match text.trim().parse::<i64>() {
        // Any negative retention is no limit, but a topic's own key allows only -1.
        Ok(number) if number < 0 && name == "log.retention.ms" => "-1".to_owned(),
        // "Negative" means "without limit" in any unit.
        Ok(number) if number < 0 => number.to_string(),
        Ok(number) => number.saturating_mul(factor).to_string(),
        Err(_) => text.to_owned(),
    }
}

/// Longer than anything runs, and short enough to be added to any moment.
const NEVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// A negative time never comes.
pub(super) fn milliseconds(ms: i64) -> Duration {
    u64::try_from(ms).map_or(NEVER, |ms| Duration::from_millis(ms).min(NEVER))
}

/// A value that will not do.
#[derive(Debug, PartialEq, Eq)]
pub struct Problem {
    /// Names key and value, in Kafka's words where Kafka has them.
    pub reason: String,
    /// Where the value was set; `None` when a key is missing.
    pub origin: Option<Origin>,
    pub allowed: Option<String>,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)?;
        match &self.origin {
            Some(origin) => write!(f, " (set by {origin}")?,
            None => f.write_str(" (not set")?,
        }
        if let Some(allowed) = &self.allowed {
            write!(f, "; allowed: {allowed}")?;
        }
        f.write_str(")")
    }
}

/// The names of all settings that were read.
pub(super) type UsedKeys = BTreeSet<Cow<'static, str>>;

/// Reads settings into typed values, and records the problems and the keys that were read.
///
/// A value that cannot be read is noted once, and the default stands in for it so that reading goes on and the
/// next mistake is found too.
pub(super) struct Reader<'a> {
    settings: &'a Settings,
    /// The prefixes that a key may have, the narrowest first.
    prefixes: Vec<String>,
    used: UsedKeys,
    problems: Vec<Problem>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(settings: &'a Settings) -> Reader<'a> {
        let mut reader =
            Reader { settings, prefixes: Vec::new(), used: UsedKeys::new(), problems: Vec::new() };
        let names =
            settings.fixed.keys().chain(settings.cluster.keys()).chain(settings.broker.keys());
        for name in names.collect::<BTreeSet<_>>() {
            let Some(key) = table::broker(name).or_else(|| table::of_listener(name)) else {
                continue;
            };
            if let Some(Err(reason)) = settings.set_value(name).map(|text| key.parse(text)) {
                reader.problems.push(Problem {
                    reason,
                    origin: settings.origin(name),
                    allowed: Some(key.allowed()),
                });
            }
        }
        reader
    }

    pub(super) fn finish(mut self) -> (UsedKeys, Vec<Problem>) {
        let groups = table::consumer_group_keys().chain(table::share_group_keys());
        let groups = groups.chain(table::streams_group_keys());
        let others = topic_keys().into_iter().chain(groups);
        self.used.extend(others.map(Cow::Borrowed));
        (self.used, self.problems)
    }

    /// Reads for one listener. A key with the prefix `listener.name.NAME.` takes precedence over the plain key.
    pub(super) fn of_listener<T>(
        &mut self,
        listener: &str,
        read: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.with_prefixes(vec![table::prefix_of(listener)], read)
    }

    /// Reads for one SASL mechanism of a listener, whose name may follow that of the listener.
    pub(super) fn of_mechanism<T>(
        &mut self,
        listener: &str,
        mechanism: &str,
        read: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let listener = table::prefix_of(listener);
        let mechanism = format!("{listener}{}.", mechanism.to_lowercase());
        self.with_prefixes(vec![mechanism, listener], read)
    }

    fn with_prefixes<T>(&mut self, prefixes: Vec<String>, read: impl FnOnce(&mut Self) -> T) -> T {
        let outer = std::mem::replace(&mut self.prefixes, prefixes);
        let result = read(self);
        self.prefixes = outer;
        result
    }

    /// The name under which a key is set in the current scope.
    fn full_name(&self, name: &'static str) -> Cow<'static, str> {
        let mut names = self.prefixes.iter().map(|prefix| format!("{prefix}{name}"));
        let own = names.find(|name| self.settings.is_set(name));
        own.map_or(Cow::Borrowed(name), Cow::Owned)
    }

    /// A key that counts only if it is set with the narrowest prefix of the current scope.
    pub(super) fn own_text(&mut self, name: &str) -> Option<String> {
        let own = format!("{}{name}", self.prefixes.first()?);
        let text = self.settings.set_value(&own)?.trim().to_owned();
        self.used.insert(Cow::Owned(own));
        Some(text)
    }

    /// A value as it is written for the current scope, without a default. The key need not be in the table.
    pub(super) fn written(&mut self, name: &'static str) -> Option<&'a str> {
        let name = self.full_name(name);
        let text = self.settings.set_value(&name);
        self.used.insert(name);
        text
    }

    /// May this node read from an address that a key names? The static configuration may name any, within the list if there is
    /// one. A dynamic change needs the list, as in Kafka.
    pub(super) fn may_read_from(&self, key: &'static str, url: &str) -> bool {
        match &self.settings.allowed_urls {
            Some(urls) => is_listed(url, urls),
            None => self.settings.origin(&self.full_name(key)) != Some(Origin::Dynamic),
        }
    }

    /// Records a problem with a mechanism's JAAS text. `why` follows the name of its key, and must not show a password.
    pub(super) fn refuse_jaas(&mut self, listener: &str, mechanism: SaslMechanism, why: &str) {
        self.refuse_secret(&jaas_key(listener, mechanism), why);
    }

    /// Records a problem with a value that must not be shown. `why` follows the name of its key.
    pub(super) fn refuse_secret(&mut self, name: &str, why: &str) {
        self.record(name, format!("{name} {why}"), None);
    }

    /// Records a problem with the key `name`, which need not be in the table. `reason` is the whole sentence.
    pub(super) fn record(&mut self, name: &str, reason: String, allowed: Option<String>) {
        self.problems.push(Problem { reason, origin: self.settings.origin(name), allowed });
    }

    /// Notes that a key which is in no table has an effect.
    pub(super) fn mark_used(&mut self, name: &str) {
        self.used.insert(Cow::Owned(name.to_owned()));
    }

    pub(super) fn has_refused_jaas(&self, listener: &str, mechanism: SaslMechanism) -> bool {
        let name = jaas_key(listener, mechanism);
        let mut problems = self.problems.iter();
        problems.any(|problem| problem.reason.starts_with(&name))
    }

    pub(super) fn settings(&self) -> &'a Settings {
        self.settings
    }

    /// Refuses a value that contradicts another key, in Kafka's words.
    pub(super) fn refuse_together(&mut self, name: &'static str, why: &str) {
        self.record(name, format!("requirement failed: {why}"), None);
    }

    /// A key that Kafka leaves to its plugins: it is in no table. Empty if it is not set.
    pub(super) fn text_of_plugin(&mut self, name: &'static str) -> &'a str {
        self.used.insert(Cow::Borrowed(name));
        self.settings.set_value(name).unwrap_or_default()
    }

    /// Notes that the value of such a key will not do.
    pub(super) fn refuse_plugin(&mut self, name: &'static str, why: &str) {
        let value = self.settings.set_value(name).unwrap_or_default();
        let reason = format!("Invalid value {value} for configuration {name}: {why}");
        self.record(name, reason, None);
    }

    /// Notes that a key's value will not do, for a reason of ours.
    pub(super) fn refuse(&mut self, name: &'static str, why: &str) {
        let key = row(name);
        let name = self.full_name(name);
        let value = self.settings.set_value(&name).or(key.default);
        self.record(&name, key.invalid(value.unwrap_or_default(), why), None);
    }

    /// Is this key set with a prefix of the current scope?
    pub(super) fn is_own(&self, name: &'static str) -> bool {
        self.full_name(name) != name
    }

    fn value(&mut self, name: &'static str) -> Option<Value> {
        let key = row(name);
        let name = self.full_name(name);
        let set = self.settings.set_value(&name);
        let set = set.and_then(|text| key.parse(text).ok());
        self.used.insert(name);
        set.or_else(|| key.default.and_then(|text| key.parse(text).ok()))
    }

    pub(super) fn boolean(&mut self, name: &'static str) -> bool {
        matches!(self.value(name), Some(Value::Boolean(true)))
    }

    pub(super) fn optional_long(&mut self, name: &'static str) -> Option<i64> {
        match self.value(name) {
            Some(Value::Integer(number)) => Some(number),
            _ => None,
        }
    }

    pub(super) fn long(&mut self, name: &'static str) -> i64 {
        self.optional_long(name).unwrap_or_default()
    }

    pub(super) fn double(&mut self, name: &'static str) -> f64 {
        match self.value(name) {
            Some(Value::Double(number)) => number,
            _ => 0.0,
        }
    }

    pub(super) fn optional_int(&mut self, name: &'static str) -> Option<i32> {
        self.optional_long(name).and_then(|number| number.try_into().ok())
    }

    pub(super) fn int(&mut self, name: &'static str) -> i32 {
        self.optional_int(name).unwrap_or_default()
    }

    pub(super) fn short(&mut self, name: &'static str) -> i16 {
        match self.long(name).try_into() {
            Ok(number) => number,
            Err(_) => {
                self.refuse(name, &format!("Value must be no more than {}", i16::MAX));
                0
            }
        }
    }

    pub(super) fn size(&mut self, name: &'static str) -> usize {
        usize::try_from(self.long(name)).unwrap_or_default()
    }

    /// A key that counts milliseconds. A negative time never comes.
    pub(super) fn duration(&mut self, name: &'static str) -> Duration {
        milliseconds(self.long(name))
    }

    pub(super) fn optional_text(&mut self, name: &'static str) -> Option<String> {
        match self.value(name) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    pub(super) fn text(&mut self, name: &'static str) -> String {
        self.optional_text(name).unwrap_or_default()
    }

    pub(super) fn list(&mut self, name: &'static str) -> Vec<String> {
        match self.value(name) {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        }
    }
}

/// Is the address in a value of [`ALLOWED_URLS`]?
pub(super) fn is_listed(url: &str, allowed: &str) -> bool {
    allowed.split(',').any(|allowed| allowed.trim() == url)
}

fn jaas_key(listener: &str, mechanism: SaslMechanism) -> String {
    let mechanism = mechanism.name().to_lowercase();
    format!("{}{mechanism}.sasl.jaas.config", table::prefix_of(listener))
}

/// The row of a key this program reads: all of them are in the table, and a test reads them all.
fn row(name: &str) -> &'static Key {
    table::broker(name).unwrap_or_else(|| panic!("{name} is not in the table of keys"))
}

/// Keys that only have a meaning through the topics that have no value of their own.
fn topic_keys() -> BTreeSet<&'static str> {
    table::TOPIC.iter().filter_map(|key| key.broker).chain([FLUSH_SINGLE_REPLICA]).collect()
}
