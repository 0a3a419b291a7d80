//! The choice of the quota that applies to a client.
//!
//! The first of these that has the key wins: user and client id, user and default client id, user, default user and client id,
//! default user and default client id, default user, client id, default client id.
//!
//! The rule that wins also decides which clients share the limit. A rule for a user counts all its client ids together, a rule for a client
//! id all its users. A default rule gives each name a limit of its own.

use std::{
    collections::{BTreeMap, HashMap},
    net::IpAddr,
    sync::Arc,
};

use immutable_chunkmap::map::Map;

use super::key::{CLIENT_ID, IP, QuotaKey, USER};

/// All quotas of a cluster. A clone shares its entries with the original.
#[derive(Debug, Clone, Default)]
pub struct QuotaRules {
    clients: HashMap<QuotaKey, KeyLimits>,
    addresses: ValuesByName<f64>,
}

/// A limit, and the user and client id that share it. A name is `None` if all its values share the limit.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct QuotaRule<'a> {
    /// The limit per second, in the unit of its key.
    pub limit: f64,
    pub user: Option<&'a str>,
    pub client_id: Option<&'a str>,
}

/// A value for each name, and a default for all other names.
#[derive(Debug, Clone)]
struct ValuesByName<T: Clone> {
    own: Map<Arc<str>, T, 16>,
    default: Option<T>,
}

#[derive(Debug, Clone, Default)]
struct KeyLimits {
    users: ValuesByName<UserLimits>,
    /// The limits for client ids of any user.
    clients: ValuesByName<f64>,
}

#[derive(Debug, Clone, Default)]
struct UserLimits {
    clients: ValuesByName<f64>,
    all: Option<f64>,
}

impl<T: Clone> Default for ValuesByName<T> {
    fn default() -> Self {
        Self { own: Map::new(), default: None }
    }
}

impl<T: Clone> ValuesByName<T> {
    /// Sets or removes the value of a name, or the default for `None`.
    fn set(&mut self, name: Option<&str>, value: Option<T>) {
        match (name, value) {
            (Some(name), Some(value)) => drop(self.own.insert_cow(name.into(), value)),
            (Some(name), None) => drop(self.own.remove_cow(&Arc::<str>::from(name))),
            (None, value) => self.default = value,
        }
    }

    /// Returns the value that [`Self::set`] would replace.
    fn get(&self, name: Option<&str>) -> Option<&T> {
        name.map_or(self.default.as_ref(), |name| self.own.get(name))
    }

    fn of(&self, name: &str) -> Option<&T> {
        self.own.get(name).or(self.default.as_ref())
    }

    fn is_empty(&self) -> bool {
        self.own.len() == 0 && self.default.is_none()
    }
}

impl QuotaRules {
    /// Builds the rules from the metadata's quotas. An entity maps its types to names, with `None` for the default, and has its limits by
    /// key. Unknown types and keys are ignored.
    pub fn new<'a>(
        quotas: impl IntoIterator<
            Item = (&'a BTreeMap<String, Option<String>>, &'a BTreeMap<String, f64>),
        >,
    ) -> Self {
        let mut rules = Self::default();
        for (entity, limits) in quotas {
            rules.set(entity, limits);
        }
        rules
    }

    /// Replaces all limits of an entity. Empty `limits` remove the entity.
    pub fn set(
        &mut self,
        entity: &BTreeMap<String, Option<String>>,
        limits: &BTreeMap<String, f64>,
    ) {
        for key in QuotaKey::ALL {
            self.set_limit(entity, key, limits.get(key.name()).copied());
        }
    }

    fn set_limit(
        &mut self,
        entity: &BTreeMap<String, Option<String>>,
        key: QuotaKey,
        limit: Option<f64>,
    ) {
        let name = |kind: &str| entity.get(kind).map(Option::as_deref);
        if let (Some(ip), true) = (name(IP), key.applies_to_addresses()) {
            return self.addresses.set(ip, limit);
        }
        let mut limits = self.clients.remove(&key).unwrap_or_default();
        match (name(USER), name(CLIENT_ID)) {
            (Some(name), client) => {
                let mut user = limits.users.get(name).cloned().unwrap_or_default();
                match client {
                    Some(client) => user.clients.set(client, limit),
                    None => user.all = limit,
                }
                let has_limits = user.all.is_some() || !user.clients.is_empty();
                limits.users.set(name, has_limits.then_some(user));
            }
            (None, Some(client)) => limits.clients.set(client, limit),
            (None, None) => (),
        }
        // Requests are metered only for the keys that have an entry.
        if !limits.users.is_empty() || !limits.clients.is_empty() {
            self.clients.insert(key, limits);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.clients.is_empty() && !self.has_addresses()
    }

    /// Whether any user or client id has a limit for this key.
    pub fn has(&self, key: QuotaKey) -> bool {
        self.clients.contains_key(&key)
    }

    pub fn has_addresses(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Returns the rule that applies to this user with this client id, if any.
    pub fn of<'a>(
        &self,
        key: QuotaKey,
        user: &'a str,
        client_id: &'a str,
    ) -> Option<QuotaRule<'a>> {
        let limits = self.clients.get(&key)?;
        let of_user = |of: &UserLimits| {
            let both = of.clients.of(client_id).map(|limit| QuotaRule {
                limit: *limit,
                user: Some(user),
                client_id: Some(client_id),
            });
            both.or(of.all.map(|limit| QuotaRule { limit, user: Some(user), client_id: None }))
        };
        let own = limits.users.own.get(user).and_then(of_user);
        own.or_else(|| limits.users.default.as_ref().and_then(of_user)).or_else(|| {
            limits.clients.of(client_id).map(|limit| QuotaRule {
                limit: *limit,
                user: None,
                client_id: Some(client_id),
            })
        })
    }

    /// Returns how many connections the address may open per second, or `None` if it has no limit.
    pub fn of_address(&self, address: IpAddr) -> Option<f64> {
        if !self.has_addresses() {
            return None;
        }
        self.addresses.of(&address.to_string()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each rule alone, and then each together with all that are weaker.
    #[test]
    fn the_most_special_rule_wins() {
        let order = [
            "user=a client-id=c",
            "user=a client-id=*",
            "user=a",
            "user=* client-id=c",
            "user=* client-id=*",
            "user=*",
            "client-id=c",
            "client-id=*",
        ];
        let shared = ["a c", "a c", "a -", "a c", "a c", "a -", "- c", "- c"];
        for at in 0..order.len() {
            let limits: Vec<String> = order[at..]
                .iter()
                .zip(at..)
                .map(|(entity, limit)| format!("{entity} = {}", limit + 1))
                .collect();
            let rules = rules(&limits.join("\n"));
            let found = rules.of(QuotaKey::ProducerByteRate, "a", "c").expect("a rule");
            let names = format!("{} {}", found.user.unwrap_or("-"), found.client_id.unwrap_or("-"));
            assert_eq!((found.limit, &*names), ((at + 1) as f64, shared[at]), "{}", order[at]);
            assert_eq!(rules.of(QuotaKey::ConsumerByteRate, "a", "c"), None);
        }
    }

    #[test]
    fn rules_for_others_do_not_hold() {
        let rules = rules("user=a client-id=c = 1\nuser=b = 2\nclient-id=d = 3");
        let limit = |user, client| Some(rules.of(QuotaKey::ProducerByteRate, user, client)?.limit);
        assert_eq!(limit("a", "c"), Some(1.0));
        assert_eq!(limit("a", "x"), None);
        assert_eq!(limit("b", "c"), Some(2.0));
        assert_eq!(limit("a", "d"), Some(3.0));
        assert_eq!(limit("x", "x"), None);
    }

    #[test]
    fn addresses_are_apart() {
        let rules = rules("ip=10.0.0.1 = 5\nip=* = 7");
        let of = |address: &str| rules.of_address(address.parse().expect("an address"));
        assert_eq!([of("10.0.0.1"), of("10.0.0.2")], [Some(5.0), Some(7.0)]);
        assert!(!rules.has(QuotaKey::ProducerByteRate) && !rules.is_empty());
        assert_eq!(QuotaRules::default().of_address([10, 0, 0, 1].into()), None);
    }

    #[test]
    fn removing_an_entity_uncovers_the_next_rule_and_leaves_clones_alone() {
        let all =
            rules("user=a client-id=c = 1\nuser=a = 2\nuser=* = 3\nclient-id=c = 4\nip=* = 5");
        let limit =
            |rules: &QuotaRules| Some(rules.of(QuotaKey::ProducerByteRate, "a", "c")?.limit);
        let mut rules = all.clone();
        for (removed, left) in [
            ("user=a client-id=c", Some(2.0)),
            ("user=a", Some(3.0)),
            ("user=*", Some(4.0)),
            ("client-id=c", None),
            ("ip=*", None),
        ] {
            assert!(!rules.is_empty());
            rules.set(&entity(removed), &BTreeMap::new());
            assert_eq!(limit(&rules), left, "{removed}");
        }
        assert!(rules.is_empty());
        assert_eq!(limit(&all), Some(1.0));
    }

    fn entity(text: &str) -> BTreeMap<String, Option<String>> {
        let parts = text.split(' ').map(|part| {
            let (kind, name) = part.split_once('=').expect("a name");
            (kind.to_owned(), (name != "*").then(|| name.to_owned()))
        });
        parts.collect()
    }

    /// `type=name ... = limit`, one a line; the name `*` is the default.
    fn rules(text: &str) -> QuotaRules {
        let quotas: Vec<_> = text
            .lines()
            .map(|line| {
                let (names, limit) = line.split_once(" = ").expect("a limit");
                let entity = entity(names);
                let key = if entity.contains_key(IP) {
                    QuotaKey::ConnectionCreationRate
                } else {
                    QuotaKey::ProducerByteRate
                };
                let limit = limit.parse().expect("a number");
                (entity, BTreeMap::from([(key.name().to_owned(), limit)]))
            })
            .collect();
        QuotaRules::new(quotas.iter().map(|(entity, limits)| (entity, limits)))
    }
}
