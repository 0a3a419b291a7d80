//! A change that is ready to be made, with all that its preview shows.

use std::fmt::Display;

use client::Client;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use security::sasl::Secret;

use super::command::ToolCommand;
use crate::{
    context::PageCx,
    pages::words::{self, finding},
    ui::{self, Finding, Level, PageResult, Sentence},
};

/// The name of the form's value in which a confirmation sends [`ChangePlan::basis`] back.
pub(super) const BASIS: &str = "basis";

/// The most rows that a preview lists. Further rows are only counted.
const ROWS_MAX: usize = 200;

/// A sentence that says what was done. A failure with a 5xx status leaves open whether the change was made.
pub(super) type ChangeResult = PageResult<Sentence>;

pub(super) struct ChangePlan {
    /// The findings on the change. The first is its effect, and the others are its risks.
    pub(super) findings: Vec<Finding>,
    /// The title and the body of a card.
    pub(super) details: Option<(&'static str, Html)>,
    pub(super) command: ToolCommand,
    /// The facts that the effect depends on, such as a topic's id or the old value.
    pub(super) basis: String,
    /// The name that the user must type to confirm a deletion.
    pub(super) name_to_type: Option<String>,
    /// The label of a password that the confirmation prompts for, so that the password never passes through a page.
    pub(super) secret_label: Option<&'static str>,
    /// Whether the preview offers to make the change. If not, the findings say why.
    pub(super) is_possible: bool,
    pub(super) back: BackLink,
    pub(super) run: Box<dyn FnOnce(Secret) -> BoxFuture<'static, ChangeResult> + Send>,
}

/// A change that has run, with all that its result shows.
pub(super) struct ChangeOutcome {
    pub(super) result: ChangeResult,
    pub(super) back: BackLink,
    pub(super) command: ToolCommand,
}

/// The link to the page on which the result of a change can be seen.
pub(super) struct BackLink {
    pub(super) label: &'static str,
    pub(super) url: String,
}

impl ChangePlan {
    /// `run` gets a client that acts as the user, and the password if the plan prompts for one. It returns a text or a sentence.
    pub(super) fn new<T: 'static, F: Future<Output = PageResult<T>> + Send + 'static>(
        cx: &PageCx,
        command: ToolCommand,
        back: BackLink,
        run: impl FnOnce(Client, Secret) -> F + Send + 'static,
    ) -> Self
    where
        for<'a> Sentence: From<&'a T>,
    {
        let cx = cx.clone();
        Self {
            findings: Vec::new(),
            details: None,
            command,
            basis: String::new(),
            name_to_type: None,
            secret_label: None,
            is_possible: true,
            back,
            run: Box::new(move |secret| {
                let running = run(cx.slow_client(), secret);
                Box::pin(async move { running.await.map(|done| Sentence::from(&done)) })
            }),
        }
    }

    pub(super) fn effect(self, sentence: Sentence) -> Self {
        self.findings([finding(Level::Info, sentence)])
    }

    pub(super) fn warning_if(self, holds: bool, sentence: Sentence) -> Self {
        self.findings(holds.then(|| finding(Level::Warning, sentence)))
    }

    pub(super) fn findings(mut self, findings: impl IntoIterator<Item = Finding>) -> Self {
        self.findings.extend(findings);
        self
    }

    pub(super) fn details(mut self, title: &'static str, body: Html) -> Self {
        self.details = Some((title, body));
        self
    }

    pub(super) fn basis(mut self, basis: impl Display) -> Self {
        self.basis = basis.to_string();
        self
    }

    /// Makes the user confirm by typing `name`, as the page shows it.
    pub(super) fn confirmed_by(mut self, name: &str) -> Self {
        self.name_to_type = Some(security::escape::Escaped(name).to_string());
        self
    }
}

impl BackLink {
    pub(super) fn to(label: &'static str, path: &str, params: &[(&str, &str)]) -> Self {
        let url = ui::url(path, params);
        Self { label, url }
    }
}

/// Turns the verdict of one of [`security::names`]' checks into that of a form.
pub(super) fn effective(checked: Result<(), String>) -> PageResult<()> {
    checked.map_err(|why| ui::invalid(format!("This change would have no effect: {why}")))
}

/// Formats a count with its noun, as in `1 record` or `1,234 records`.
pub(super) fn counted(count: impl TryInto<i64>, noun: &str) -> String {
    words::counted(count, noun, &format!("{noun}s"))
}

/// Renders a table without links for sorting and paging, because no URL leads to a preview.
pub(super) fn table<const N: usize>(
    headings: [&str; N],
    rows: impl ExactSizeIterator<Item = [Html; N]>,
) -> Html {
    let hidden_count = rows.len().saturating_sub(ROWS_MAX);
    html! {
        div.table { div.scroll { table {
            thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
            tbody { @for row in rows.take(ROWS_MAX) { tr { @for cell in row { td { (cell) } } } } }
        } } }
        @if 0 < hidden_count { p.muted { "And " (counted(hidden_count, "more row")) "." } }
    }
}
