//! Subscriptions to the metrics of clients (KIP-714), and the broker's settings for them.

use std::collections::BTreeMap;

use regex::Regex;

use crate::{error::ConfigRefusal, key::split, settings::Reader};

/// The `interval.ms` of a subscription that sets none.
pub const DEFAULT_INTERVAL_MS: i32 = 300_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Telemetry {
    /// `sordini.telemetry.enable`
    pub is_enabled: bool,
    /// `telemetry.max.bytes`: the largest push, as it is sent.
    pub max_bytes: i32,
}

/// The configs of a resource of the type CLIENT_METRICS.
#[derive(Debug, Clone)]
pub struct Subscription {
    /// Prefixes of metrics' names, or `*` for all.
    pub metrics: Vec<String>,
    /// From 100 to 3,600,000.
    pub interval_ms: i32,
    /// By the index in [`SELECTORS`].
    patterns: BTreeMap<usize, Regex>,
}

/// The properties of a client that a subscription can select by.
#[derive(Debug, Clone, Copy, Default)]
pub struct Client<'a> {
    /// In Kafka's Base64.
    pub instance_id: &'a str,
    pub id: &'a str,
    pub software_name: &'a str,
    pub software_version: &'a str,
    pub address: &'a str,
    pub port: &'a str,
}

type Property = for<'a> fn(&Client<'a>) -> &'a str;

const SELECTORS: [(&str, Property); 6] = [
    ("client_instance_id", |it| it.instance_id),
    ("client_id", |it| it.id),
    ("client_software_name", |it| it.software_name),
    ("client_software_version", |it| it.software_version),
    ("client_source_address", |it| it.address),
    ("client_source_port", |it| it.port),
];

impl Telemetry {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        Self {
            is_enabled: read.boolean("sordini.telemetry.enable"),
            max_bytes: read.int("telemetry.max.bytes"),
        }
    }
}

impl Subscription {
    /// # Errors
    /// In Apache Kafka's words, if the interval is out of range or a selector is invalid. Java's regular expressions have features that
    /// are refused here, such as lookahead.
    pub fn parse(configs: &BTreeMap<String, String>) -> Result<Self, ConfigRefusal> {
        let list = |key: &str| split(configs.get(key).map_or("", String::as_str));
        let interval_ms = match configs.get("interval.ms").map(|it| it.trim()) {
            None => DEFAULT_INTERVAL_MS,
            Some(text) => (text.parse().ok())
                .filter(|ms| (100..=3_600_000).contains(ms))
                .ok_or_else(|| ConfigRefusal::InvalidRequest(format!(
                    "Invalid value {text} for interval.ms, interval must be between 100 and 3600000 (1 hour)"
                )))?,
        };
        let patterns = list("match").into_iter().map(|text| {
            let illegal = || format!("Illegal client matching pattern: {text}");
            selector(&text).ok_or_else(|| ConfigRefusal::InvalidConfig(illegal()))
        });
        Ok(Self {
            metrics: list("metrics"),
            interval_ms,
            patterns: patterns.collect::<Result<_, _>>()?,
        })
    }

    /// Whether each pattern matches the whole of its property.
    pub fn matches(&self, client: &Client<'_>) -> bool {
        (self.patterns.iter()).all(|(&index, pattern)| pattern.is_match(SELECTORS[index].1(client)))
    }
}

fn selector(text: &str) -> Option<(usize, Regex)> {
    let (name, pattern) = text.split_once('=')?;
    let index = SELECTORS.iter().position(|it| it.0 == name.trim())?;
    let pattern = Some(pattern.trim()).filter(|it| !it.is_empty() && !it.contains('='))?;
    // The group around it would balance a pattern such as `a)|(b`.
    Regex::new(pattern).ok()?;
    Some((index, Regex::new(&format!("^(?:{pattern})$")).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matching(selectors: &str) -> Result<Subscription, ConfigRefusal> {
        Subscription::parse(&[("match".to_owned(), selectors.to_owned())].into())
    }

    #[test]
    fn every_selector_must_match_the_whole_property() {
        let client = Client { id: "shop-1", port: "5000", ..Client::default() };
        for (selectors, expected) in [
            ("", true),
            ("client_id=shop-.*", true),
            ("client_id=a|shop-1, client_source_port = 5000", true),
            ("client_id=shop", false),
            ("client_id=shop|x", false),
            ("client_id=shop-1,client_source_port=500", false),
        ] {
            let matches = matching(selectors).unwrap().matches(&client);
            assert_eq!(matches, expected, "{selectors}");
        }
    }

    #[test]
    fn a_pattern_that_does_not_compile_is_refused() {
        for pattern in ["(", "a)|(b", "(?!a).*", "a=b", ""] {
            assert!(matching(&format!("client_id={pattern}")).is_err(), "{pattern}");
        }
    }
}
