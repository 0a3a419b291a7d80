//! The part of a plan for the settings of brokers and groups, and for quotas (pure).
//!
//! Each key has a marker of its own, because other parties set further keys on the same holders. A key and its value are checked only if
//! the cluster does not have them yet, so an export of any release agrees with its own cluster.

use std::collections::BTreeMap;

use cluster::{ConfigResource, ResourceKind, min_isr};
use config::Config;
use security::{
    names,
    quotas::key::{IP, QuotaKey, USER},
};

use super::{ClusterPlanner, in_batches};
use crate::definition::{
    SettingDefinition, SettingsHolder,
    marker::OwnedItem,
    snapshot::FoundSettings,
    step::{HolderChange, PlanStep, SettingChange},
    suggestion,
};

pub(super) type ChangesByHolder = BTreeMap<SettingsHolder, Vec<SettingChange>>;

impl ClusterPlanner<'_> {
    /// Returns the changes, because those of the brokers also reach the topics.
    pub(super) fn change_settings(&mut self) -> ChangesByHolder {
        let mut changed = ChangesByHolder::new();
        self.set_keys(&mut changed);
        self.remove_keys(&mut changed);
        let (mut configs, mut quotas) = (Vec::new(), Vec::new());
        for (holder, changes) in &changed {
            let change = HolderChange { holder: holder.clone(), changes: changes.clone() };
            match holder.kind() {
                // A broker judges the changes of its own settings.
                Some(ResourceKind::Broker) => {
                    self.plan.steps.push(PlanStep::ChangeSettings(vec![change]))
                }
                Some(_) => configs.push(change),
                None => quotas.push(change),
            }
        }
        self.plan.steps.extend(in_batches(PlanStep::ChangeSettings, &configs));
        self.plan.steps.extend(in_batches(PlanStep::ChangeSettings, &quotas));
        changed
    }

    fn set_keys(&mut self, changed: &mut ChangesByHolder) {
        let (wanted, found) = (self.wanted, self.found);
        let none = FoundSettings::new();
        for (holder, settings) in &wanted.settings {
            let existing = found.settings.get(holder).unwrap_or(&none);
            if existing.is_empty()
                && let Err(why) = self.check_holder(holder)
            {
                self.errors.extend(settings.values().next().map(|it| it.line.error(why)));
                continue;
            }
            for (key, setting) in settings {
                self.claim(
                    OwnedItem::Setting(holder.clone(), key.clone()),
                    existing.contains_key(key),
                );
                if let Some(change) = self.set_key(holder, key, setting, existing) {
                    changed.entry(holder.clone()).or_default().push(change);
                }
            }
        }
    }

    fn remove_keys(&mut self, changed: &mut ChangesByHolder) {
        let (wanted, found) = (self.wanted, self.found);
        let all_brokers = SettingsHolder::Config(ConfigResource::all_brokers());
        for item in &found.owned {
            let OwnedItem::Setting(holder, key) = item else { continue };
            let is_wanted = wanted.settings.get(holder).is_some_and(|it| it.contains_key(key));
            // A broker that is down keeps its markers for a later run.
            if is_wanted || holder.broker().is_some_and(|id| !found.brokers.contains(&id)) {
                continue;
            }
            let old = found.settings.get(holder).and_then(|it| it.get(key));
            // A controller with eligible leader replicas refuses to remove this key, so only its marker goes.
            let is_permanent = *holder == all_brokers && key == min_isr::KEY;
            if self.release(item, old.is_some() && !is_permanent, None) {
                let change = SettingChange {
                    key: key.clone(),
                    old: old.cloned().flatten(),
                    new: None,
                    line: None,
                };
                changed.entry(holder.clone()).or_default().push(change);
            }
        }
    }

    /// Returns the change that gives a key its value, or `None` if the key has that value or is in error.
    pub(super) fn set_key(
        &mut self,
        holder: &SettingsHolder,
        key: &str,
        setting: &SettingDefinition,
        existing: &FoundSettings,
    ) -> Option<SettingChange> {
        let old = existing.get(key).cloned().flatten();
        if old.as_ref() == Some(&setting.text) {
            return None;
        }
        let new = normalized(holder, key, &setting.text);
        let new = new.map_err(|why| self.errors.push(setting.line.error(why))).ok()?;
        let is_same =
            old.as_ref().is_some_and(|old| normalized(holder, key, old).as_ref() == Ok(&new));
        (!is_same).then(|| SettingChange {
            key: key.to_owned(),
            old,
            new: Some(new),
            line: Some(setting.line.clone()),
        })
    }

    /// Refuses a holder whose settings would apply to no client and to no broker.
    fn check_holder(&self, holder: &SettingsHolder) -> Result<(), String> {
        match (holder, holder.broker()) {
            (_, Some(id)) if !self.found.brokers.contains(&id) => {
                Err(format!("the cluster has no running broker {id}."))
            }
            (SettingsHolder::Config(resource), _) => names::check_exact("group", &resource.name),
            (SettingsHolder::Quota(entity), _) => {
                entity.iter().try_for_each(|(kind, name)| match name {
                    Some(name) if kind == USER => names::check_user(name),
                    Some(name) => names::check_exact(kind, name),
                    None => Ok(()),
                })
            }
        }
    }
}

/// Checks a key and its value, and returns the value as a broker shows it.
fn normalized(holder: &SettingsHolder, key: &str, text: &str) -> Result<String, String> {
    let unknown =
        |known: &[&str]| format!("{key} is no setting of {holder}.{}", suggestion(key, known));
    match holder {
        SettingsHolder::Config(ConfigResource { kind, .. }) => match Config::key(*kind, key) {
            Some(known) if !known.is_sensitive() => known.parse(text).map(|it| it.to_string()),
            None if !key.starts_with("listener.name.") => Err(unknown(&Config::key_names(*kind))),
            _ => Err(format!(
                "a broker hides the value of {key}, so a file cannot be compared with it. Set it with `sordini configs`."
            )),
        },
        SettingsHolder::Quota(entity) => {
            let known = QuotaKey::ALL
                .into_iter()
                .filter(|it| it.applies_to_addresses() == entity.contains_key(IP));
            let known = Vec::from_iter(known.map(QuotaKey::name));
            match text.trim().parse::<f64>() {
                _ if !known.contains(&key) => Err(unknown(&known)),
                Ok(limit) => Ok(limit.to_string()),
                Err(_) => Err(format!("{text} is not valid for {key}, which is a number.")),
            }
        }
    }
}
