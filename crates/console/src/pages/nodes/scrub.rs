//! The results of a node's scrub: the data that it has checked, found damaged and repaired (pure).

use client::scrub::ScrubStatus;
use maud::{Html, ToHtml, html};

use crate::{
    pages::words::{counted, finding, node},
    ui::{self, Finding, Level, fmt},
};

/// The most damaged files that a finding names. The node's page names more.
const NAMED_MAX: usize = 3;

pub(super) fn finding_of(id: i32, status: &ScrubStatus) -> Option<Finding> {
    let sentence = sentence! {
        (node(id)) " has " (counted(status.damaged_count, "damaged segment", "damaged segments")) "."
        [for file in status.damaged.iter().take(NAMED_MAX) => " " (file) "."]
        [Effect { "A consumer that reaches the damage on this node gets an error, until the replica is repaired." }
        Action { "Start any replica that is away, because the repair copies from another one. " [Command: "sordini scrub --topic TOPIC"] " checks a topic again, and says what stays damaged." }]
    };
    (0 < status.damaged_count).then(|| finding(Level::Critical, sentence))
}

pub(super) fn card(statuses: &[ScrubStatus]) -> Html {
    let of = |status: &ScrubStatus| {
        html! {
            (ui::facts(&[
                ("Directory", html! { code { (status.directory) } }),
                ("Last full pass", status.last_pass_ms.map_or(html! { "none yet" }, |ms| fmt::time(ms).to_html())),
                ("Checked since the start", html! { (fmt::bytes(status.checked_bytes)) }),
                ("Damaged files", html! { (status.found) " found, " (status.repaired) " repaired" }),
            ]))
            @for file in &status.damaged { p { (file) "." } }
        }
    };
    ui::card("Scrub", html! { @for status in statuses { (of(status)) } })
}
