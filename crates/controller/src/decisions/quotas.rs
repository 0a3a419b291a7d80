//! Client quotas of users, client ids and IP addresses (pure).
//!
//! An entity's quotas are altered atomically. A refusal of one entity does not affect the others.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{ClusterImage, QuotaEntity};
use protocol::records::metadata::{ClientQuotaRecord, EntityData, MetadataRecord};
use security::quotas::key::{CLIENT_ID, IP, QuotaKey, USER};

use super::Decision;
use crate::error::{ChangeOutcome, ChangeRefusal};

/// The largest distance between the value of an integer quota and an integer.
const TOLERANCE: f64 = 1e-6;

/// Values from this one up do not fit into an `i64`.
const LONG_MAX: f64 = 9_223_372_036_854_775_807.0;

/// A change to an entity's quotas. `limits` has the new value of each key, or `None` to remove the key.
#[derive(Debug, Clone, PartialEq)]
pub struct QuotaAlteration {
    /// The entity's types with their names. `None` is the default entity of its type.
    pub entity: Vec<(String, Option<String>)>,
    pub limits: Vec<(String, Option<f64>)>,
}

pub fn alter(
    image: &ClusterImage,
    alterations: &[QuotaAlteration],
    validate_only: bool,
) -> Decision<Vec<ChangeOutcome>> {
    let mut records = Vec::new();
    let mut seen = BTreeSet::new();
    let response = alterations.iter().map(|QuotaAlteration { entity, limits }| {
        let parts = entity.len();
        let entity: QuotaEntity = entity.iter().cloned().collect();
        if entity.len() < parts {
            return Err(invalid("An entity type appears more than once."));
        }
        if seen.contains(&entity) {
            return Err(invalid("The entity is named twice in this request."));
        }
        check(&entity, limits)?;
        records.extend(changes(image, &entity, limits));
        seen.insert(entity);
        Ok(())
    });
    let response = response.collect();
    Decision::new(records, response).without_records_if(validate_only)
}

fn changes(
    image: &ClusterImage,
    entity: &QuotaEntity,
    limits: &[(String, Option<f64>)],
) -> impl Iterator<Item = MetadataRecord> {
    let known = image.quotas().get(entity);
    let is_changed = move |(key, limit): &&(String, Option<f64>)| {
        known.and_then(|known| known.get(key)) != limit.as_ref()
    };
    limits.iter().filter(is_changed).map(move |(key, limit)| {
        let parts = entity.iter().map(|(kind, name)| EntityData {
            entity_type: kind.clone(),
            entity_name: name.clone(),
        });
        MetadataRecord::ClientQuota(ClientQuotaRecord {
            entity: parts.collect(),
            key: key.clone(),
            value: limit.unwrap_or_default(),
            remove: limit.is_none(),
        })
    })
}

fn check(entity: &QuotaEntity, limits: &[(String, Option<f64>)]) -> ChangeOutcome {
    check_entity(entity)?;
    let is_address = entity.contains_key(IP);
    let mut keys = BTreeSet::new();
    for (key, limit) in limits {
        if !keys.insert(key) {
            return Err(invalid(format!("Duplicate quota key {key}")));
        }
        // Removing a quota is never an error, even if the key is unknown.
        let Some(limit) = limit else { continue };
        let known = QuotaKey::parse(key).filter(|key| key.applies_to_addresses() == is_address);
        let known = known.ok_or_else(|| invalid(format!("Invalid configuration key {key}")))?;
        check_limit(known, *limit)?;
    }
    Ok(())
}

fn check_entity(entity: &QuotaEntity) -> ChangeOutcome {
    if entity.is_empty() {
        return Err(invalid("Invalid empty client quota entity"));
    }
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&&**kind) {
            return Err(invalid(format!("Unhandled client quota entity type: {kind}")));
        }
        if name.as_ref().is_some_and(String::is_empty) {
            return Err(invalid(format!("Empty {kind} not supported")));
        }
    }
    match entity.get(IP) {
        Some(_) if 1 < entity.len() => Err(invalid(
            "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
        )),
        Some(Some(ip)) if ip.parse::<std::net::IpAddr>().is_err() => {
            Err(invalid(format!("{ip} is not a valid IP.")))
        }
        _ => Ok(()),
    }
}

fn check_limit(key: QuotaKey, limit: f64) -> ChangeOutcome {
    let name = key.name();
    let refuse = |why: String| Err(invalid(why));
    if !limit.is_finite() {
        return refuse(format!("Quota {name} must be a finite number"));
    }
    if limit <= 0.0 {
        return refuse(format!("Quota {name} must be greater than 0"));
    }
    match key.is_whole() {
        true if LONG_MAX <= limit => {
            refuse(format!("Proposed value for {name} is too large for a LONG."))
        }
        true if TOLERANCE < (limit - limit.round()).abs() => {
            refuse(format!("{name} cannot be a fractional value."))
        }
        _ => Ok(()),
    }
}

fn invalid(why: impl Into<String>) -> ChangeRefusal {
    ChangeRefusal::invalid_request(why)
}

/// The entity filter of DescribeClientQuotas.
#[derive(Debug, Default)]
pub struct QuotaFilter {
    pub parts: BTreeMap<String, EntityMatch>,
    /// Whether to match only entities that have no other components than `parts`.
    pub strict: bool,
}

/// The way in which a filter matches one component of an entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EntityMatch {
    Name(String),
    Default,
    Any,
}

impl QuotaFilter {
    pub fn fits(&self, entity: &QuotaEntity) -> bool {
        if self.strict && (self.parts.is_empty() || entity.len() != self.parts.len()) {
            return false;
        }
        let mut parts = self.parts.iter();
        parts.all(|(kind, wanted)| match (entity.get(kind), wanted) {
            (None, _) => false,
            (Some(_), EntityMatch::Any) => true,
            (Some(name), EntityMatch::Default) => name.is_none(),
            (Some(name), EntityMatch::Name(wanted)) => name.as_ref() == Some(wanted),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The refusals are those of Apache Kafka 4.4.0. One difference: Kafka resolves a host name as an `ip`, and sordini refuses it.
    #[test]
    fn an_invalid_entity_or_quota_is_refused() {
        for (entity, limit, want) in [
            ("", "producer_byte_rate=1", "Invalid empty client quota entity"),
            ("user=", "producer_byte_rate=1", "Empty user not supported"),
            ("planet=x", "producer_byte_rate=1", "Unhandled client quota entity type: planet"),
            (
                "ip=1.2.3.4 user=a",
                "producer_byte_rate=1",
                "Invalid quota entity combination, IP entity should not be combined with User or ClientId",
            ),
            ("ip=1.2.3.4.5", "connection_creation_rate=1", "1.2.3.4.5 is not a valid IP."),
            ("ip=::1", "connection_creation_rate=1", "ok"),
            ("ip=::1", "producer_byte_rate=1", "Invalid configuration key producer_byte_rate"),
            (
                "user=a",
                "connection_creation_rate=1",
                "Invalid configuration key connection_creation_rate",
            ),
            ("user=a", "nonsense=1", "Invalid configuration key nonsense"),
            ("user=a", "nonsense=", "ok"),
            ("user=a", "producer_byte_rate=0", "Quota producer_byte_rate must be greater than 0"),
            (
                "user=a",
                "producer_byte_rate=NaN",
                "Quota producer_byte_rate must be a finite number",
            ),
            (
                "user=a",
                "producer_byte_rate=1.5",
                "producer_byte_rate cannot be a fractional value.",
            ),
            (
                "user=a",
                "producer_byte_rate=1e30",
                "Proposed value for producer_byte_rate is too large for a LONG.",
            ),
            ("user=a", "producer_byte_rate=1.00000001", "ok"),
            ("user=*", "request_percentage=0.5", "ok"),
            (
                "user=a",
                "producer_byte_rate=1 producer_byte_rate=2",
                "Duplicate quota key producer_byte_rate",
            ),
            (
                "user=a",
                "producer_byte_rate=5 request_percentage=-2",
                "Quota request_percentage must be greater than 0",
            ),
        ] {
            let image = ClusterImage::empty("c");
            let decision = alter(&image, &[alteration(entity, limit)], false);
            let got = match &decision.response[0] {
                Ok(()) => "ok",
                Err(refusal) => refusal.message.as_deref().unwrap_or_default(),
            };
            assert_eq!(got, want, "{entity} {limit}");
            assert!(got == "ok" || decision.records.is_empty());
        }
    }

    #[test]
    fn only_what_changes_is_written() {
        let mut image = ClusterImage::empty("c");
        let first = [alteration("user=a client-id=*", "producer_byte_rate=5")];
        for record in alter(&image, &first, false).records {
            image.replay(0, &record).unwrap();
        }
        let records = |limits: &str, validate_only| {
            let request = [alteration("user=a client-id=*", limits)];
            alter(&image, &request, validate_only).records.len()
        };
        assert_eq!(records("producer_byte_rate=5", false), 0);
        assert_eq!(records("producer_byte_rate=6", false), 1);
        assert_eq!(records("producer_byte_rate=6", true), 0);
        assert_eq!(records("producer_byte_rate=", false), 1);
        assert_eq!(records("consumer_byte_rate=", false), 0);
    }

    #[test]
    fn an_entity_is_altered_once_in_a_request() {
        let request = [
            alteration("user=a", "producer_byte_rate=1"),
            alteration("user=a", "producer_byte_rate=2"),
        ];
        let decision = alter(&ClusterImage::empty("c"), &request, false);
        assert!(decision.response[0].is_ok() && decision.response[1].is_err());
        assert_eq!(decision.records.len(), 1);
    }

    /// Apache Kafka 4.4.0 returns the same entities for these filters.
    #[test]
    fn filters_find_what_they_name() {
        let all = [
            "user=a",
            "user=*",
            "client-id=c",
            "client-id=*",
            "client-id=c user=a",
            "client-id=* user=a",
            "client-id=* user=*",
            "ip=1.2.3.4",
        ];
        for (filter, strict, want) in [
            ("", false, &all[..]),
            ("", true, &[]),
            ("user=a", false, &["user=a", "client-id=c user=a", "client-id=* user=a"]),
            ("user=a", true, &["user=a"]),
            ("user=*", true, &["user=*"]),
            ("user=?", true, &["user=a", "user=*"]),
            ("client-id=? user=a", true, &["client-id=c user=a", "client-id=* user=a"]),
            ("client-id=*", false, &["client-id=*", "client-id=* user=a", "client-id=* user=*"]),
            ("ip=?", false, &["ip=1.2.3.4"]),
        ] {
            let parts = parts(filter).map(|(kind, name)| {
                let wanted = match name {
                    "*" => EntityMatch::Default,
                    "?" => EntityMatch::Any,
                    name => EntityMatch::Name(name.to_owned()),
                };
                (kind.to_owned(), wanted)
            });
            let filter = QuotaFilter { parts: parts.collect(), strict };
            let found = all.into_iter();
            let found: Vec<&str> = found
                .filter(|entity| filter.fits(&alteration(entity, "").entity.into_iter().collect()))
                .collect();
            assert_eq!(found, want, "{filter:?}");
        }
    }

    /// `entity` is `type=name ...`, where the name `*` is the default. `limits` is `key=limit ...`, where an empty limit removes the key.
    fn alteration(entity: &str, limits: &str) -> QuotaAlteration {
        let entity = parts(entity)
            .map(|(kind, name)| (kind.to_owned(), (name != "*").then(|| name.to_owned())));
        let limits = parts(limits).map(|(key, limit)| (key.to_owned(), limit.parse().ok()));
        QuotaAlteration { entity: entity.collect(), limits: limits.collect() }
    }

    fn parts(text: &str) -> impl Iterator<Item = (&str, &str)> {
        text.split_whitespace().map(|part| part.split_once('=').expect("a pair"))
    }
}
