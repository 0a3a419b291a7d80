//! The results of the rules, and their report (pure).

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::joined;

/// A list in a sentence names at most this many items.
const LISTED_MAX: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FindingKind {
    Obstacle,
    /// The check could not be made. That may hide an obstacle, so it fails the command too.
    Unchecked,
    Note,
}

#[derive(Debug)]
pub(super) struct MigrationFinding {
    pub(super) kind: FindingKind,
    /// The node that the finding is about, or `None` for the cluster as a whole.
    pub(super) node: Option<i32>,
    pub(super) fact: String,
    pub(super) remedy: String,
}

impl FindingKind {
    /// Returns a finding of this kind. `fact` and `remedy` are whole sentences, but the remedy may be empty.
    pub(super) fn of(
        self,
        node: Option<i32>,
        fact: impl Into<String>,
        remedy: impl Into<String>,
    ) -> MigrationFinding {
        MigrationFinding { kind: self, node, fact: fact.into(), remedy: remedy.into() }
    }
}

impl MigrationFinding {
    pub(super) fn json(&self) -> Value {
        json!({
            "kind": format!("{:?}", self.kind).to_lowercase(),
            "node": self.node,
            "fact": self.fact,
            "remedy": Some(&self.remedy).filter(|it| !it.is_empty()),
        })
    }
}

/// Returns the report's lines: the findings by kind, and then the verdict. Equal findings of several nodes appear once.
pub(super) fn report(findings: &[MigrationFinding]) -> Vec<String> {
    let mut merged: BTreeMap<_, (usize, BTreeSet<i32>)> = BTreeMap::new();
    for (at, it) in findings.iter().enumerate() {
        let entry = merged.entry((it.kind, &it.fact, &it.remedy));
        entry.or_insert((at, BTreeSet::new())).1.extend(it.node);
    }
    let mut merged: Vec<_> = merged.into_iter().collect();
    merged.sort_by_key(|((kind, ..), (at, _))| (*kind, *at));
    let mut lines = Vec::new();
    for ((kind, fact, remedy), (_, ids)) in &merged {
        let label = format!("{kind:?}").to_uppercase();
        let scope = if ids.is_empty() { "cluster".to_owned() } else { nodes(ids) };
        lines.push(format!("{label:<10} {scope}: {fact}"));
        lines.extend((!remedy.is_empty()).then(|| format!("{:<10} {remedy}", "")));
        lines.push(String::new());
    }
    let count = |kind| merged.iter().filter(|((it, ..), _)| *it == kind).count();
    let [obstacles, unchecked, notes] =
        [FindingKind::Obstacle, FindingKind::Unchecked, FindingKind::Note].map(count);
    let verdict = match (obstacles, unchecked) {
        (0, 0) => "The cluster can move.",
        (0, _) => "The check is incomplete.",
        _ => "The cluster cannot move yet.",
    };
    lines
        .push(format!("{verdict} Obstacles: {obstacles}, unchecked: {unchecked}, notes: {notes}."));
    lines
}

/// Formats ids as in `node 1` or `nodes 1, 2`.
pub(super) fn nodes<'a>(ids: impl IntoIterator<Item = &'a i32>) -> String {
    let ids: Vec<&i32> = ids.into_iter().collect();
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", joined(ids, ", "))
}

/// Lists the first items, and says how many others there are.
pub(super) fn short_list(items: &[impl AsRef<str>]) -> String {
    let first = joined(items.iter().take(LISTED_MAX).map(AsRef::as_ref), ", ");
    match items.len().saturating_sub(LISTED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Asserts that the findings are these: each has the kind, and a fact with the text.
#[cfg(test)]
#[track_caller]
pub(super) fn assert_findings(findings: &[MigrationFinding], wanted: &[(FindingKind, &str)]) {
    let matches = |(it, (kind, text)): (&MigrationFinding, &(FindingKind, &str))| {
        it.kind == *kind && it.fact.contains(text)
    };
    let are_equal = findings.len() == wanted.len() && findings.iter().zip(wanted).all(matches);
    assert!(are_equal, "wanted {wanted:?}, found {findings:#?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn obstacles_come_first_and_equal_findings_are_merged() {
        let findings = [
            FindingKind::Note.of(None, "N.", ""),
            FindingKind::Obstacle.of(Some(2), "O.", "R."),
            FindingKind::Obstacle.of(Some(1), "O.", "R."),
        ];
        assert_eq!(
            report(&findings),
            [
                "OBSTACLE   nodes 1, 2: O.",
                "           R.",
                "",
                "NOTE       cluster: N.",
                "",
                "The cluster cannot move yet. Obstacles: 1, unchecked: 0, notes: 1."
            ]
        );
        assert_eq!(short_list(&["a"; 10]), "a, a, a, a, a, a, a, a and 2 more");
    }
}
