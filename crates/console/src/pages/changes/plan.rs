//! A change that is ready to be made, with all that its preview shows.

use std::{fmt::Display, time::Duration};

use axum::http::StatusCode;
use client::Client;
use futures_util::future::BoxFuture;
use maud::{Html, html};
use security::sasl::Secret;

use super::command::Command;
use crate::{
    context::Cx,
    pages::words::{self, finding},
    ui::{self, Failure, Finding, Level, Sentence},
};

/// The value in which a confirmation brings back [`Plan::basis`].
pub(super) const BASIS: &str = "basis";

/// A change may wait for the controllers and for replicas, so it has longer than a page.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A preview lists so many rows, and counts the rest.
const ROWS_MAX: usize = 200;

/// A sentence that says what was done. A failure with a 5xx status leaves open whether the change was made.
pub(super) type Outcome = Result<String, Failure>;

pub(super) struct Plan {
    /// The effect, and then its risks.
    pub(super) findings: Vec<Finding>,
    /// The title and the body of a card.
    pub(super) details: Option<(&'static str, Html)>,
    pub(super) command: Command,
    /// The facts that the effect depends on, such as a topic's id or the old value.
    pub(super) basis: String,
    /// A deletion is confirmed by typing this.
    pub(super) name_to_type: Option<String>,
    /// The confirmation prompts for a password, which therefore never passes through a page.
    pub(super) secret_label: Option<&'static str>,
    /// False if the findings say why the broker would refuse.
    pub(super) is_possible: bool,
    pub(super) back: Back,
    pub(super) run: Box<dyn FnOnce(Secret) -> BoxFuture<'static, Outcome> + Send>,
}

/// The page that shows the result of a change.
pub(super) struct Back {
    pub(super) label: &'static str,
    pub(super) url: String,
}

impl Plan {
    /// `run` gets a client that acts as the user, and the password if the plan prompts for one.
    pub(super) fn new<F: Future<Output = Outcome> + Send + 'static>(
        cx: &Cx,
        command: Command,
        back: Back,
        run: impl FnOnce(Client, Secret) -> F + Send + 'static,
    ) -> Self {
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
            run: Box::new(move |secret| Box::pin(run(cx.client_within(TIMEOUT), secret))),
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

    /// The name is typed as the page shows it.
    pub(super) fn confirmed_by(mut self, name: &str) -> Self {
        self.name_to_type = Some(security::escape::Escaped(name).to_string());
        self
    }
}

impl Back {
    pub(super) fn to(label: &'static str, path: &str, params: &[(&str, &str)]) -> Self {
        let url = ui::url(path, params);
        Self { label, url }
    }
}

pub(super) fn invalid(why: impl Display) -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, why)
}

/// `1 record`, `1,234 records`.
pub(super) fn counted(count: impl TryInto<i64>, noun: &str) -> String {
    words::counted(count, noun, &format!("{noun}s"))
}

/// A table without links for sorting and paging, because no URL leads to a preview.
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
