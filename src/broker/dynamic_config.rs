//! Dynamic broker configuration: checks a change, and puts it in force.

use std::collections::BTreeMap;

use balancer::BalancerMode;
use cluster::{ClusterImage, MinIsr, ResourceKind, min_isr};
use config::{CORDONED_LOG_DIRS, Config, ConfigRefusal, IgnoredValue};
use host::controller::warnings;
use tracing::{error, warn};

use super::{
    Broker,
    listeners::connections::{AddressLimits, UnresolvedHost},
};

/// The dynamic configuration in the cluster's metadata: the defaults for all brokers, and the values for this one.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Overrides {
    all: BTreeMap<String, String>,
    own: BTreeMap<String, String>,
}

impl Overrides {
    fn of(image: &ClusterImage, config: &Config) -> Self {
        let of = |name: &str| {
            let found = image.config(ResourceKind::Broker, name);
            found.map(|overrides| BTreeMap::clone(overrides)).unwrap_or_default()
        };
        let mut all = of("");
        // This node's file may raise the value that the controller has copied from its own.
        if let Some(stored) = all.get_mut(min_isr::KEY)
            && let MinIsr::Fixed(count) = image.cluster_min_isr(config.static_min_isr())
        {
            *stored = count.to_string();
        }
        Self { all, own: of(&config.node_id.to_string()) }
    }
}

impl Broker {
    /// Puts the overrides of `image` in force, if they have changed.
    pub(super) fn reconfigure(&self, image: &ClusterImage) {
        let overrides = Overrides::of(image, self.fixed_config());
        let mut applied = self.overrides.lock();
        if *applied == overrides {
            return;
        }
        let (config, ignored) = self.fixed_config().following(&overrides.all, &overrides.own);
        for one in ignored {
            error!("ignoring a stored dynamic configuration that is not valid: {one}");
        }
        let before = self.replace_config(config.keeping(&self.config()));
        let config = self.config();
        self.warn_of_lower_min_isr(&before);
        self.update_address_limits(&before.max_connections_per_ip_overrides);
        let mut idle = config.idle_dynamic.clone();
        idle.retain(|key| !before.idle_dynamic.contains(key));
        if !idle.is_empty() {
            warn!("dynamic configuration keys that have no effect here: {}", idle.join(", "));
        }
        // A new listener needs its certificates and its issuers' keys before it accepts a client.
        self.certificates.open_added(&config);
        self.certificates.follow(&config);
        self.keys.follow(config.issuers());
        self.listeners.follow(&config, &self.certificates);
        self.partitions().reconfigure();
        self.partitions().fetchers().set_limits(config.fetching.limits);
        self.partitions().limit_relocations(relocation_rate(&config));
        *applied = overrides;
    }

    /// An operator's value for all brokers replaces a higher one in this broker's file. A start has a warning of its own.
    fn warn_of_lower_min_isr(&self, before: &Config) {
        let warning =
            |config: &Config| warnings::of_overridden_min_isr(self.fixed_config(), config);
        if self.partitions().applied_image().is_some()
            && warning(before).is_none()
            && let Some(warning) = warning(&self.config())
        {
            warn!("{warning}");
        }
    }

    /// Checks the part of a change to this broker's configuration that no other node can check: its listeners, their key stores and its
    /// cordoned directories. A value of `None` deletes an override. Reads files.
    pub(crate) fn check_local_configs<'a>(
        &self,
        changes: impl Iterator<Item = (&'a str, Option<String>)>,
    ) -> Result<(), ConfigRefusal> {
        let image = self.image();
        let Overrides { all, mut own } = Overrides::of(&image, self.fixed_config());
        let (_, known) = self.fixed_config().following(&all, &own);
        let mut is_only_cordon = true;
        for (key, value) in changes {
            is_only_cordon &= key == CORDONED_LOG_DIRS;
            match value {
                Some(value) => own.insert(key.to_owned(), value),
                None => own.remove(key),
            };
        }
        let (next, ignored) = self.fixed_config().following(&all, &own);
        // The controller checks all other keys.
        let mut new = ignored.into_iter().filter(|it| !known.contains(it));
        if let Some(refused) = new.find(IgnoredValue::is_judged_by_broker) {
            return Err(ConfigRefusal::InvalidRequest(refused.reason));
        }
        // A key store that has become unreadable must not keep an operator from cordoning a disk.
        if is_only_cordon {
            return Ok(());
        }
        self.fixed_config().check_listeners(&self.config(), &next)?;
        let checked = self.certificates.check(&next);
        checked.map_err(|unusable| ConfigRefusal::InvalidRequest(unusable.to_string()))
    }

    /// Resolves the hosts of `max.connections.per.ip.overrides` again, if that setting has changed.
    fn update_address_limits(&self, before: &BTreeMap<String, usize>) {
        let config = self.config();
        let limits = &config.max_connections_per_ip_overrides;
        if limits == before {
            return;
        }
        match AddressLimits::resolve(limits) {
            Ok(limits) => self.connections.set_address_limits(limits),
            Err(UnresolvedHost { host, source }) => error!(
                "max.connections.per.ip.overrides is unchanged, because the host {host} has no address: {source}"
            ),
        }
    }
}

/// While the balancer may move replicas between directories, its limit holds unless Kafka's is set.
pub(super) fn relocation_rate(config: &Config) -> Option<u64> {
    let balancer = &config.balancer;
    let own = (BalancerMode::Heal <= balancer.mode).then_some(balancer.throttled_rate);
    config.fetching.relocation_rate.or(own)
}
