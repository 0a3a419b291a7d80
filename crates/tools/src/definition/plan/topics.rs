//! The part of a plan for topics, with the changes that need a consent (pure).

use std::collections::{BTreeMap, HashMap};

use cluster::{ConfigResource, ResourceKind, min_isr};

use super::{ClusterPlanner, ITEMS_PER_REQUEST, TopicRisk, in_batches, settings::ChangesByHolder};
use crate::{
    definition::{
        SettingsHolder, TopicDefinition, is_throttle,
        marker::OwnedItem,
        snapshot::{FoundSettings, FoundTopic, RETENTION_KEYS},
        step::{CountChange, HolderChange, PlanStep, SettingChange},
    },
    words,
};

/// The number of partitions and settings in one request. A controller accepts at most 10,000 records.
const RECORDS_PER_REQUEST: usize = 2000;

/// The number of partitions that a topic counts in a request if it leaves the number to the cluster.
const PARTITIONS_ASSUMED: i32 = 50;

const CLEANUP_POLICY: &str = "cleanup.policy";

/// The changes of all topics, which are gathered so that each kind takes few requests.
#[derive(Default)]
struct TopicChanges {
    new: Vec<(String, TopicDefinition)>,
    settings: Vec<HolderChange>,
    partitions: Vec<CountChange>,
    factors: BTreeMap<i16, Vec<CountChange>>,
}

impl ClusterPlanner<'_> {
    /// `others` has the changes of the brokers' settings.
    pub(super) fn change_topics(&mut self, others: &ChangesByHolder) {
        let (wanted, found) = (self.wanted, self.found);
        let of_brokers =
            others.iter().filter(|(holder, _)| holder.kind() == Some(ResourceKind::Broker));
        let of_brokers = Vec::from_iter(of_brokers.flat_map(|(_, changes)| changes));
        let mut all = TopicChanges::default();
        for (name, topic) in &wanted.topics {
            let existing = found.topics.get(name);
            let is_owned = self.claim(OwnedItem::Topic(name.clone()), existing.is_some());
            let holder = SettingsHolder::Config(ConfigResource::topic(name));
            let none = FoundSettings::new();
            let settings = existing.map_or(&none, |it| &it.settings);
            let changes = topic
                .settings
                .iter()
                .filter_map(|(key, it)| self.set_key(&holder, key, it, settings));
            let mut changes = Vec::from_iter(changes);
            let Some(existing) = existing else {
                all.new.push((name.clone(), topic.clone()));
                continue;
            };
            // The files of a second owner may have the settings that these lack.
            let is_only_owner =
                is_owned && !found.owned_by_others.contains(&OwnedItem::Topic(name.clone()));
            for (key, old) in settings {
                let is_extra =
                    is_only_owner && !topic.settings.contains_key(key) && !is_throttle(key);
                if is_extra && self.may_remove(&format_args!("{key} of {holder}"), None) {
                    changes.push(SettingChange {
                        key: key.clone(),
                        old: old.clone(),
                        new: None,
                        line: None,
                    });
                }
            }
            self.note_losses(name, existing, &changes, &of_brokers);
            all.partitions.extend(self.add_partitions(name, topic, existing, &changes));
            if let Some((factor, change)) = self.set_factor(name, topic, existing, &changes) {
                all.factors.entry(factor).or_default().push(change);
            }
            if !changes.is_empty() {
                all.settings.push(HolderChange { holder, changes });
            }
        }
        for (name, existing) in
            found.topics.iter().filter(|(name, _)| !wanted.topics.contains_key(*name))
        {
            self.note_losses(name, existing, &[], &of_brokers);
        }
        self.check_collisions(&all.new);
        self.add_steps(all);
    }

    pub(super) fn delete_topics(&mut self) {
        let (wanted, found) = (self.wanted, self.found);
        let mut deleted = Vec::new();
        for item in &found.owned {
            let OwnedItem::Topic(name) = item else { continue };
            if !wanted.topics.contains_key(name)
                && self.release(item, found.topics.contains_key(name), None)
            {
                self.note_risk(name, format!("The topic {name} is deleted with all its records."));
                deleted.push(name.clone());
            }
        }
        self.plan.steps.extend(in_batches(PlanStep::DeleteTopics, &deleted));
    }

    /// Settings come before factors, because a lower factor may need a lower `min.insync.replicas`.
    fn add_steps(&mut self, all: TopicChanges) {
        let count = |number: i32| usize::try_from(number).unwrap_or(0);
        let steps = &mut self.plan.steps;
        let new = by_weight(all.new, |(_, it)| {
            count(it.partitions.unwrap_or(PARTITIONS_ASSUMED)) + it.settings.len()
        });
        steps.extend(new.into_iter().map(PlanStep::CreateTopics));
        let settings = by_weight(all.settings, |it| it.changes.len());
        steps.extend(settings.into_iter().map(PlanStep::ChangeSettings));
        let partitions = by_weight(all.partitions, |it| count(it.new - it.old));
        steps.extend(partitions.into_iter().map(PlanStep::AddPartitions));
        steps.extend(all.factors.values().flat_map(|it| in_batches(PlanStep::SetFactor, it)));
    }

    fn add_partitions(
        &mut self,
        name: &str,
        topic: &TopicDefinition,
        existing: &FoundTopic,
        changes: &[SettingChange],
    ) -> Option<CountChange> {
        let old = existing.partitions;
        let new = topic.partitions.filter(|it| *it != old)?;
        if new < old {
            let why =
                format!("the topic {name} has {old} partitions, and partitions cannot be removed.");
            self.errors.push(topic.line.error(why));
            return None;
        }
        let next_policy =
            changes.iter().find(|it| it.key == CLEANUP_POLICY).and_then(|it| it.new.as_ref());
        let mut policies = existing.retention.get(CLEANUP_POLICY).into_iter().chain(next_policy);
        if policies.any(|policy| words(policy).any(|it| it == "compact")) {
            let why = format!(
                "The compacted topic {name} gets {new} partitions in place of {old}. \
                 Keys move to other partitions, and their old values stay."
            );
            self.note_risk(name, why);
        }
        Some(CountChange { topic: name.to_owned(), old, new, line: topic.line.clone() })
    }

    /// The balancer has no dry run for a new factor, so its two rules are checked here.
    fn set_factor(
        &mut self,
        name: &str,
        topic: &TopicDefinition,
        existing: &FoundTopic,
        changes: &[SettingChange],
    ) -> Option<(i16, CountChange)> {
        let factor = topic.factor?;
        let old = *existing.factors.iter().rfind(|it| **it != factor)?;
        let broker_count = self.found.brokers.len();
        let own = match changes.iter().find(|it| it.key == min_isr::KEY) {
            Some(change) => change.new.as_deref(),
            None => existing.settings.get(min_isr::KEY).and_then(Option::as_deref),
        };
        let min_isr =
            own.or_else(|| self.min_isr_of_brokers()).and_then(|it| it.trim().parse::<i16>().ok());
        let why = match min_isr {
            _ if factor > old && usize::try_from(factor).is_ok_and(|it| broker_count < it) => {
                format!(
                    "the replication factor {factor} is more than the {broker_count} running broker(s)."
                )
            }
            Some(min_isr) if factor < old && factor < min_isr => {
                format!(
                    "the replication factor {factor} is less than the topic's min.insync.replicas of {min_isr}."
                )
            }
            _ => {
                let (topic, line) = (name.to_owned(), topic.line.clone());
                return Some((
                    factor,
                    CountChange { topic, old: old.into(), new: factor.into(), line },
                ));
            }
        };
        self.errors.push(topic.line.error(why));
        None
    }

    fn min_isr_of_brokers(&self) -> Option<&str> {
        let holder = SettingsHolder::Config(ConfigResource::all_brokers());
        match self.wanted.settings.get(&holder).and_then(|it| it.get(min_isr::KEY)) {
            Some(setting) => Some(&setting.text),
            None => self.found.settings.get(&holder)?.get(min_isr::KEY)?.as_deref(),
        }
    }

    /// Notes the changes after which a topic keeps fewer records. They are its `own`, or those of the brokers' defaults that it inherits.
    fn note_losses(
        &mut self,
        name: &str,
        topic: &FoundTopic,
        own: &[SettingChange],
        of_brokers: &[&SettingChange],
    ) {
        for (key, broker_key) in RETENTION_KEYS {
            let Some(old) = topic.retention.get(key) else { continue };
            let own = own.iter().find(|it| it.key == key);
            let inherits = own.is_none() && !topic.settings.contains_key(key);
            let inherited =
                of_brokers.iter().copied().filter(|it| inherits && it.key == broker_key);
            let loss = own.into_iter().chain(inherited).find_map(|change| match &change.new {
                Some(new) => keeps_less(key, old, new)
                    .then(|| format!("{key}={new} in place of {old}, which deletes")),
                None => Some(format!("a default in place of {key}={old}, which may delete")),
            });
            if let Some(loss) = loss {
                self.note_risk(name, format!("The topic {name} gets {loss} records."));
            }
        }
    }

    fn note_risk(&mut self, topic: &str, why: String) {
        self.plan.risks.push(TopicRisk { topic: topic.to_owned(), why });
    }

    /// A controller refuses a name that differs from that of an existing topic only in dots and underscores. It cannot see that in advance
    /// if both topics are new.
    fn check_collisions(&mut self, new: &[(String, TopicDefinition)]) {
        let mut names = HashMap::new();
        for (name, topic) in new {
            if let Some(other) = names.insert(name.replace('.', "_"), name) {
                let why = format!(
                    "{name} and {other} differ only in dots and underscores, so a cluster cannot have both."
                );
                self.errors.push(topic.line.error(why));
            }
        }
    }
}

/// Whether a topic keeps fewer records with the `new` value of one of [`RETENTION_KEYS`].
fn keeps_less(key: &str, old: &str, new: &str) -> bool {
    // A negative limit is none.
    let limit = |text: &str| text.trim().parse::<u64>().unwrap_or(u64::MAX);
    match key {
        CLEANUP_POLICY => words(new).any(|policy| words(old).all(|it| it != policy)),
        "remote.storage.enable" => (old, new) == ("true", "false"),
        _ => limit(new) < limit(old),
    }
}

/// Splits items into batches that each fit one request. `weight` is the number of an item's records.
fn by_weight<T>(items: Vec<T>, weight: impl Fn(&T) -> usize) -> Vec<Vec<T>> {
    let mut batches: Vec<Vec<T>> = Vec::new();
    let mut total = 0;
    for item in items {
        let weight = weight(&item);
        match batches.last_mut() {
            Some(batch)
                if batch.len() < ITEMS_PER_REQUEST && total + weight <= RECORDS_PER_REQUEST =>
            {
                total += weight;
                batch.push(item);
            }
            _ => {
                total = weight;
                batches.push(vec![item]);
            }
        }
    }
    batches
}
