//! The web console, by HTTP. `compat-tests/console` tests it in a browser.

mod changes;
mod clients;
mod cluster;
mod groups;
mod listener;
mod login;
mod permissions;
mod records;

use std::{
    thread,
    time::{Duration, Instant},
};

use crate::common::{http::Http, nodes::PATIENCE};

/// Returns the text of the page as soon as it has `part`.
#[track_caller]
pub(crate) fn until_shown(console: &Http, target: &str, part: &str) -> String {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let text = console.get(target).text();
        if text.contains(part) {
            return text;
        }
        assert!(Instant::now() < deadline, "{target} lacks {part:?}: {text}");
        thread::park_timeout(Duration::from_millis(50));
    }
}
