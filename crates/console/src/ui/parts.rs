//! The small building blocks of a page's body.

use std::{cmp::Reverse, fmt::Display};

use maud::{Html, html};

use super::{Sentence, url};
use crate::context::PageCx;

/// The attention that a finding needs, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// All that the sentence names was checked, and is true.
    Good,
    Info,
    /// A fact that a verdict needs is missing.
    Unknown,
    Warning,
    Critical,
}

/// A conclusion from the facts, as a sentence with links.
#[derive(Debug, Clone)]
pub(crate) struct Finding {
    pub(crate) level: Level,
    pub(crate) sentence: Sentence,
}

impl Level {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Info => "info",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }

    /// Returns an SVG path of 16 by 16. The shape tells the levels apart where the colour does not.
    fn icon(self) -> &'static str {
        match self {
            Self::Good => "M8 1.5a6.5 6.5 0 100 13 6.5 6.5 0 000-13M5.3 8.2l1.9 1.9 3.5-4",
            Self::Info => "M8 1.5a6.5 6.5 0 100 13 6.5 6.5 0 000-13M8 7.5V11M8 5v.1",
            Self::Unknown => {
                "M8 1.5a6.5 6.5 0 100 13 6.5 6.5 0 000-13M6.2 6.4A1.8 1.8 0 118 8.2v.7M8 11.2v.1"
            }
            Self::Warning => "M8 2l6.5 11.5h-13zM8 6.5V9M8 11.3v.1",
            Self::Critical => "M5.3 1.5h5.4l3.8 3.8v5.4l-3.8 3.8H5.3l-3.8-3.8V5.3zM8 5v3.5M8 11v.1",
        }
    }
}

/// Renders the findings as a list, worst first.
pub(crate) fn findings(mut findings: Vec<Finding>) -> Html {
    findings.sort_by_key(|finding| Reverse(finding.level));
    html! {
        @if !findings.is_empty() {
            ul.findings {
                @for Finding { level, sentence } in findings {
                    li class={ "finding " (level.name()) } {
                        svg viewBox="0 0 16 16" role="img" aria-label=(level.name()) { path d=(level.icon()) {} }
                        div { (sentence) }
                    }
                }
            }
        }
    }
}

pub(crate) fn card(title: &str, body: Html) -> Html {
    html! { section.card { @if !title.is_empty() { h2 { (title) } } (body) } }
}

/// Puts cards or charts side by side, as far as the window allows.
pub(crate) fn grid(cards: Html) -> Html {
    html! { .grid { (cards) } }
}

/// Renders large numbers in a row, each with its label.
pub(crate) fn stats(stats: &[(&str, Html)]) -> Html {
    html! { dl.stats { @for (label, value) in stats { div { dt { (label) } dd { (value) } } } } }
}

/// Renders labels with their values, one on each line.
pub(crate) fn facts(facts: &[(&str, Html)]) -> Html {
    html! { dl.facts { @for (label, value) in facts { dt { (label) } dd { (value) } } } }
}

pub(crate) fn badge(level: Level, text: impl Display) -> Html {
    html! { span class={ "badge " (level.name()) } { (text.to_string()) } }
}

/// Renders a bar that is filled to `share`, from 0 to 1.
pub(crate) fn meter(share: f64) -> Html {
    let share = if share.is_nan() { 0.0 } else { share };
    let percent = format!("{:.0}%", share.clamp(0.0, 1.0) * 100.0);
    html! { svg.meter role="img" aria-label=(percent) { rect width=(percent) height="100%" {} } }
}

/// Renders a block of text that keeps its lines.
pub(crate) fn code(text: impl Display) -> Html {
    html! { pre.code { code { (text.to_string()) } } }
}

/// Renders a shell command, with a button that copies it.
pub(crate) fn command(text: impl Display) -> Html {
    html! {
        .command {
            (code(text))
            button.copy type="button" aria-label="Copy the command" title="Copy" {
                svg viewBox="0 0 16 16" aria-hidden="true" { path d="M5.5 5.5h8v8h-8zM2.5 10.5v-8h8" {} }
            }
        }
    }
}

/// Renders the note that stands where there is nothing to show. `next` is a command that the user can run then.
pub(crate) fn empty(sentence: Html, next: Option<&str>) -> Html {
    html! { .empty { p { (sentence) } @if let Some(next) = next { (command(next)) } } }
}

/// Renders a button that leads to the form of a change. A read-only console has none.
pub(crate) fn action(cx: &PageCx, label: &str, action: &str, params: &[(&str, &str)]) -> Html {
    let mut verbs = ["delete-", "remove-", "abort-"].iter();
    let destroys = verbs.any(|verb| action.starts_with(verb));
    html! {
        @if !cx.is_read_only() {
            a.button.destroys[destroys] href=(url(&format!("/change/{action}"), params)) { (label) }
        }
    }
}
