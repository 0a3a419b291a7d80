//! The findings of a group, a queue or a topic, as its page, its list and the overview show them.
//!
//! All three take them from the same function. The page shows each sentence, and the list each label. The sentences about trouble, and
//! about what is not known, also head the list and the overview.

use std::cmp::Reverse;

use maud::{Html, html};

use super::words::{count, finding};
use crate::ui::{self, Finding, Level};

/// The most sentences that head a list.
const HEADLINES_MAX: usize = 8;

#[derive(Debug, Clone)]
pub(crate) struct Verdict {
    /// A word or two that stand for the verdict in a list.
    pub(crate) label: &'static str,
    pub(crate) finding: Finding,
}

impl Verdict {
    pub(crate) fn new(label: &'static str, finding: Finding) -> Self {
        Self { label, finding }
    }

    /// Whether the verdict rules out a green one.
    pub(crate) fn needs_attention(&self) -> bool {
        Level::Unknown <= self.finding.level
    }
}

pub(super) fn sentences(verdicts: Vec<Verdict>) -> Html {
    ui::findings(verdicts.into_iter().map(|it| it.finding).collect())
}

/// Renders the verdicts' labels, worst first.
pub(super) fn badges(verdicts: &[Verdict]) -> Html {
    let mut labels: Vec<_> = verdicts.iter().map(|it| (it.finding.level, it.label)).collect();
    labels.sort_by_key(|(level, _)| Reverse(*level));
    labels.dedup();
    html! { @for (level, label) in labels { (ui::badge(level, label)) " " } }
}

pub(super) fn worst(verdicts: &[Verdict]) -> Option<Level> {
    verdicts.iter().map(|it| it.finding.level).max()
}

/// Returns the first of the findings, and one that counts the others. `list` is the URL of the list that has them all.
pub(super) fn headlines(mut findings: Vec<Finding>, list: &str) -> Vec<Finding> {
    if HEADLINES_MAX + 1 < findings.len() {
        let others = findings.split_off(HEADLINES_MAX);
        let sentence =
            sentence! { [Link(list): "The list"] " has " (count(others.len())) " more findings." };
        findings.extend(others.iter().map(|it| it.level).max().map(|it| finding(it, sentence)));
    }
    findings
}
