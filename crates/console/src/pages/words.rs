//! The parts of sentences about nodes and partitions.

use maud::{Html, ToHtml, html};

use crate::{
    reports::status::AffectedPartitions,
    ui::{self, Finding, Level, Sentence, fmt, link},
};

pub(super) fn finding(level: Level, sentence: Sentence) -> Finding {
    Finding { level, sentence }
}

pub(super) fn count(count: impl TryInto<i64>) -> String {
    fmt::count(count.try_into().unwrap_or(i64::MAX))
}

/// Formats a number with the words that agree with it, as in `1 partition has` or `2 partitions have`.
pub(super) fn counted(number: impl TryInto<i64>, one: &str, many: &str) -> String {
    let number = number.try_into().unwrap_or(i64::MAX);
    format!("{} {}", count(number), if number == 1 { one } else { many })
}

/// Returns a link that begins a sentence, as in `Node 2`.
pub(super) fn node(id: i32) -> Sentence {
    sentence! { [Link(ui::url("/node", &[("id", &id.to_string())])): "Node " (id)] }
}

/// Lists the items with commas between them.
pub(super) fn list(items: impl IntoIterator<Item = Sentence>) -> Sentence {
    sentence! { [for (at, item) in items.into_iter().enumerate() => [if 0 < at => ", "] (item)] }
}

pub(super) fn nodes(ids: &[i32]) -> Sentence {
    list(ids.iter().map(|id| link::node(*id)))
}

/// Lists the first of `total` items, and counts the others: `a-0, a-1 and 12 more`.
pub(super) fn first_of(first: impl ExactSizeIterator<Item = Sentence>, total: usize) -> Sentence {
    let more = total.saturating_sub(first.len());
    sentence! { (list(first)) [if 0 < more => " and " (count(more)) " more"] }
}

/// Ends a sentence with the names of the partitions: `: a-0, a-1 and 12 more.`
pub(super) fn with_names(affected: &AffectedPartitions) -> Sentence {
    let named = affected.named.iter().map(|(topic, index)| link::partition(topic, *index));
    sentence! { [if !affected.named.is_empty() => ": " (first_of(named, affected.count))] "." }
}

/// Returns a value, or a dash where it is not known.
pub(super) fn or_dash(value: Option<impl ToHtml>) -> Html {
    html! { @match value { Some(value) => (value), None => span.muted { "–" } } }
}

/// Returns a sort key for a rate.
#[allow(clippy::cast_possible_truncation)] // The cast saturates.
pub(super) fn rate_key(rate: f64) -> i64 {
    (rate * 1000.0) as i64
}

/// Returns the sentences of findings without their markup, each after its level.
#[cfg(test)]
pub(super) fn texts(findings: &[Finding]) -> Vec<String> {
    findings.iter().map(|it| format!("{:?}: {}", it.level, it.sentence.to_text())).collect()
}
