//! The part of a plan for the schema registry (pure). Each request is tried on a [`RegistryCopy`] first.
//!
//! A version that has an id is imported with it, because records name their schema by that id. Versions that the files lack stay, as
//! records may still use them.

use std::collections::VecDeque;

use client::registry::{config_path, encoded};
use http::Method;
use registry::incompatibility::IncompatibilityReason;
use security::names;
use serde_json::{Value, json};

use super::ClusterPlanner;
use crate::{
    definition::{
        SubjectDefinition, VersionDefinition, VersionNumbers, WHOLE_REGISTRY,
        marker::OwnedItem,
        registry_copy::RegistryCopy,
        snapshot::RegistrySnapshot,
        step::{PlanStep, RegistryRequest, ShownChange},
    },
    joined,
};

const IMPORT: &str = "IMPORT";
const LEVEL: &str = "compatibility";

/// The steps for a registry, and its state after them.
struct RegistryPlanner<'a> {
    found: &'a RegistrySnapshot,
    copy: RegistryCopy,
    steps: Vec<PlanStep>,
    errors: Vec<String>,
}

impl ClusterPlanner<'_> {
    pub(super) fn change_subjects(&mut self) {
        let (wanted, found) = (self.wanted, self.found);
        let dropped = found.owned.iter().filter_map(|item| match item {
            OwnedItem::Subject(name) if !wanted.subjects.contains_key(name) => Some((item, name)),
            _ => None,
        });
        let Some(registry) = &found.registry else {
            let why = "the files have schemas, but nothing names the registry. Add --registry URL.";
            self.errors.extend(wanted.subjects.values().next().map(|it| it.line.error(why)));
            let stays = |(item, _): (&OwnedItem, &String)| {
                format!("{item} is not in the files, and stays without --registry")
            };
            return self.plan.warnings.extend(dropped.map(stays));
        };
        let mut planner = RegistryPlanner {
            found: registry,
            copy: RegistryCopy::of(registry),
            steps: Vec::new(),
            errors: Vec::new(),
        };
        for (name, subject) in &wanted.subjects {
            let extra = self.claim_subject(name, subject, registry);
            planner.end_import(name);
            planner.change_settings(name, subject, extra);
        }
        planner.add_versions(
            wanted
                .subjects
                .iter()
                .map(|(name, it)| (name.as_str(), VecDeque::from_iter(&it.versions)))
                .collect(),
        );
        let mut deletions = Vec::new();
        for (name, subject) in &wanted.subjects {
            deletions.extend(
                subject.versions.iter().filter_map(|it| planner.version_deletion(name, it)),
            );
        }
        for (item, name) in dropped {
            let mut versions = registry.subjects.get(name).into_iter().flat_map(|it| &it.versions);
            if self.release(item, versions.any(|it| !it.is_deleted), None) {
                let request = request(Method::DELETE, format!("/subjects/{}", encoded(name)), None);
                deletions.push((ShownChange::of_resource("delete", "subject", name), request));
            }
        }
        planner.delete(deletions);
        self.plan.steps.append(&mut planner.steps);
        self.errors.append(&mut planner.errors);
    }

    /// Returns the keys of the subject's settings that are to be removed.
    fn claim_subject(
        &mut self,
        name: &str,
        subject: &SubjectDefinition,
        registry: &RegistrySnapshot,
    ) -> Vec<String> {
        if name == WHOLE_REGISTRY {
            return Vec::new();
        }
        let existing = registry.subjects.get(name);
        let is_imported = subject.versions.iter().any(|it| it.numbers.is_some());
        if let (None, false, Err(why)) =
            (existing, is_imported, names::check_exact("subject", name))
        {
            self.errors.push(subject.line.error(why));
        }
        let exists = existing.is_some_and(|it| {
            it.versions.is_empty() || it.versions.iter().any(|it| !it.is_deleted)
        });
        let is_owned = self.claim(OwnedItem::Subject(name.to_owned()), exists);
        // A registry shows the inherited level beside any other setting of a subject.
        let inherited = registry.subjects.get(WHOLE_REGISTRY).and_then(|it| it.settings.get(LEVEL));
        let settings = existing.into_iter().flat_map(|it| &it.settings);
        let own = settings.filter(|(key, value)| {
            *key != LEVEL || subject.settings.is_empty() || inherited != Some(*value)
        });
        let extra =
            own.map(|it| it.0).filter(|key| is_owned && !subject.settings.contains_key(*key));
        extra
            .filter(|key| self.may_remove(&format_args!("{key} of subject {name}"), None))
            .cloned()
            .collect()
    }
}

impl RegistryPlanner<'_> {
    /// A run that was killed during an import has left the subject in the mode for imports, in which producers cannot register.
    fn end_import(&mut self, name: &str) {
        if name != WHOLE_REGISTRY && self.found.modes.get(name).is_some_and(|it| it == IMPORT) {
            let request = request(Method::DELETE, format!("/mode/{}", encoded(name)), None);
            if self.copy.send(&request).is_ok() {
                let change = ShownChange::of_value(&resource(name), "mode", Some(IMPORT), None);
                self.steps.push(PlanStep::ChangeRegistry(change, vec![request]));
            }
        }
    }

    fn change_settings(&mut self, name: &str, subject: &SubjectDefinition, extra: Vec<String>) {
        let path = config_path((name != WHOLE_REGISTRY).then_some(name));
        let existing = self.found.subjects.get(name).map(|it| &it.settings);
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let old = |key: &str| existing.and_then(|it| it.get(key));
        if subject.settings.is_empty() && !extra.is_empty() {
            let old = text(&json!(existing));
            let change = ShownChange::of_value(&resource(name), "settings", Some(&old), None);
            let request = request(Method::DELETE, path, None);
            return match self.copy.send(&request) {
                Ok(_) => self.steps.push(PlanStep::ChangeRegistry(change, vec![request])),
                Err(why) => self.errors.push(subject.line.error(why)),
            };
        }
        let set = subject.settings.iter().filter(|(key, new)| old(key) != Some(*new));
        let set = set.map(|(key, new)| (key.clone(), Some(new)));
        for (key, new) in set.chain(extra.into_iter().map(|key| (key, None))) {
            let request = request(
                Method::PUT,
                path.clone(),
                Some(Value::from_iter([(key.clone(), json!(new))])),
            );
            // The registry may store a value in another spelling, so only the copy can tell whether it is new.
            let before = self.copy.get(path.clone());
            if let Err(why) = self.copy.send(&request) {
                self.errors.push(subject.line.error(why));
            } else if self.copy.get(path.clone()) != before {
                let (old, new) = (old(&key).map(text), new.map(text));
                let change =
                    ShownChange::of_value(&resource(name), &key, old.as_deref(), new.as_deref());
                self.steps.push(PlanStep::ChangeRegistry(change, vec![request]));
            }
        }
    }

    /// A version may refer to a subject that comes later, so a refused one is tried again as long as others make progress. Imports come
    /// first, or another version could take their ids.
    fn add_versions(&mut self, mut pending: Vec<(&str, VecDeque<&VersionDefinition>)>) {
        let mut errors = Vec::new();
        for only_imports in [true, false] {
            let mut has_progress = true;
            while std::mem::take(&mut has_progress) {
                errors.clear();
                for (name, versions) in &mut pending {
                    while let Some(&version) =
                        versions.front().filter(|it| it.numbers.is_some() || !only_imports)
                    {
                        if let Err(why) = self.add_version(name, version) {
                            errors.push(version.line.error(why));
                            break;
                        }
                        versions.pop_front();
                        has_progress = true;
                    }
                }
                pending.retain(|(_, versions)| !versions.is_empty());
            }
        }
        self.errors.append(&mut errors);
    }

    fn add_version(&mut self, name: &str, version: &VersionDefinition) -> Result<(), String> {
        let mut body = Value::Object(version.content.clone());
        let path = format!("/subjects/{}/versions", encoded(name));
        let requests = match version.numbers {
            None => vec![request(Method::POST, path, Some(body))],
            Some(numbers) => {
                let is_enough = |it: &VersionDefinition| {
                    version.is_deleted || !it.is_deleted && it.content == version.content
                };
                if self.existing_version(name, numbers).is_some_and(is_enough) {
                    return Ok(());
                }
                body["version"] = numbers.version.into();
                body["id"] = numbers.id.into();
                self.as_import(name, request(Method::POST, path, Some(body)))
            }
        };
        let mut copy = self.copy.clone();
        let mut registered = None;
        for request in &requests {
            let response = copy.send(request).map_err(|why| match version.numbers {
                Some(_) => format!("{why}. Without version and id, the registry chooses both."),
                None => self.incompatibility(name, version).unwrap_or(why),
            })?;
            if request.method == Method::POST && response.has_changed {
                registered = Some(response.body["version"].to_string());
            }
        }
        if let Some(number) = registered {
            self.copy = copy;
            let change = ShownChange::of_value(&resource(name), "version", None, Some(&number));
            self.steps.push(PlanStep::ChangeRegistry(change, requests));
        }
        Ok(())
    }

    /// Returns the reasons as sentences, if the version is incompatible.
    fn incompatibility(&mut self, name: &str, version: &VersionDefinition) -> Option<String> {
        let path = format!("/compatibility/subjects/{}/versions?verbose=true", encoded(name));
        let body = Value::Object(version.content.clone());
        let verdict = self.copy.send(&request(Method::POST, path, Some(body))).ok()?.body;
        let messages = verdict["messages"].as_array().filter(|it| !it.is_empty())?;
        let reasons = messages.iter().filter_map(|it| IncompatibilityReason::parse(it.as_str()?));
        Some(format!(
            "The schema is not compatible with subject {name}. {}",
            joined(reasons.map(|it| it.sentence), " ")
        ))
    }

    /// Puts the subject into the mode for imports during a registration. A read-only subject is left as it is, and refuses the import.
    fn as_import(&mut self, name: &str, registration: RegistryRequest) -> Vec<RegistryRequest> {
        let path = format!("/mode/{}", encoded(name));
        if self.copy.get(format!("{path}?defaultToGlobal=true"))["mode"] != "READWRITE" {
            return vec![registration];
        }
        let begin =
            request(Method::PUT, format!("{path}?force=true"), Some(json!({"mode": IMPORT})));
        let end = match self.copy.get(path.clone()) {
            Value::Null => request(Method::DELETE, path, None),
            own => request(Method::PUT, path, Some(own)),
        };
        vec![begin, registration, end]
    }

    fn existing_version(&self, name: &str, numbers: VersionNumbers) -> Option<&VersionDefinition> {
        let versions = &self.found.subjects.get(name)?.versions;
        let index = versions
            .binary_search_by_key(&Some(numbers.version), |it| it.numbers.map(|it| it.version));
        versions.get(index.ok()?).filter(|it| it.numbers == Some(numbers))
    }

    /// Returns the request that soft-deletes a version which the files call deleted, unless the registry has done that.
    fn version_deletion(
        &self,
        name: &str,
        version: &VersionDefinition,
    ) -> Option<(ShownChange, RegistryRequest)> {
        let numbers = version.numbers.filter(|_| version.is_deleted)?;
        let number = numbers.version.to_string();
        let change = ShownChange::of_value(&resource(name), "version", Some(&number), None);
        let request =
            request(Method::DELETE, format!("/subjects/{}/versions/{number}", encoded(name)), None);
        self.existing_version(name, numbers)
            .is_none_or(|it| !it.is_deleted)
            .then_some((change, request))
    }

    /// A version can be deleted only after those that refer to it, so a refused deletion is tried again as long as others make progress.
    fn delete(&mut self, mut pending: Vec<(ShownChange, RegistryRequest)>) {
        loop {
            let count = pending.len();
            let mut errors = Vec::new();
            for (change, request) in std::mem::take(&mut pending) {
                match self.copy.send(&request) {
                    Ok(_) => self.steps.push(PlanStep::ChangeRegistry(change, vec![request])),
                    Err(why) => {
                        errors.push(format!("cannot {}: {why}", change.text));
                        pending.push((change, request));
                    }
                }
            }
            if pending.len() == count {
                return self.errors.append(&mut errors);
            }
        }
    }
}

fn request(method: Method, path: String, body: Option<Value>) -> RegistryRequest {
    RegistryRequest { method, path, body }
}

fn resource(name: &str) -> String {
    if name == WHOLE_REGISTRY { "the registry".to_owned() } else { format!("subject {name}") }
}
