//! The web console, by HTTP. `compat-tests/console` tests it in a browser.

mod changes;
mod clients;
mod cluster;
mod forms;
mod groups;
mod kafka;
mod listener;
mod login;
mod permissions;
pub(crate) mod records;
mod refusals;
mod topics;

use crate::common::{http::Http, wait::until_ok};

/// Returns the text of the page as soon as it has `part`.
#[track_caller]
pub(crate) fn until_shown(console: &Http, target: &str, part: &str) -> String {
    until_ok(|| match console.get(target).text() {
        text if text.contains(part) => Ok(text),
        text => Err(format!("{target} lacks {part:?}: {text}")),
    })
}
