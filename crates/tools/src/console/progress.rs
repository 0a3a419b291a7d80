//! A line at the bottom of a terminal that shows the progress of slow work.
//!
//! The line appears only after [`DELAY`], and is erased at the end. A script never sees it.

use std::{
    io::{self, IsTerminal},
    thread,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, WeakProgressBar};
use security::escape::Escaped;

const DELAY: Duration = Duration::from_secs(2);
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);

/// The progress of one piece of work. Dropping it erases the line.
#[derive(Debug)]
#[must_use = "the line is erased when this is dropped"]
pub(crate) struct ProgressLine(ProgressBar);

impl ProgressLine {
    pub(super) fn new(action: &str, total: Option<u64>) -> Self {
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::hidden());
        let style = ProgressStyle::default_bar().with_key("count", write_count);
        bar.set_style(style.template("{msg}{count} ({elapsed})").expect("the template is valid"));
        bar.set_message(Escaped(action).to_string());
        if io::stderr().is_terminal() {
            let bar = bar.downgrade();
            // A thread shows the line, because the work may never yield. If none can be started, the work goes on without the line.
            let _ = thread::Builder::new().spawn(move || show_later(&bar));
        }
        Self(bar)
    }

    /// Counts `count` more items as done.
    pub(crate) fn advance(&self, count: u64) {
        self.0.inc(count);
    }

    pub(super) fn downgrade(&self) -> WeakProgressBar {
        self.0.downgrade()
    }
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

fn show_later(bar: &WeakProgressBar) {
    thread::sleep(DELAY);
    if let Some(bar) = bar.upgrade() {
        bar.set_draw_target(ProgressDrawTarget::stderr());
        bar.enable_steady_tick(REDRAW_INTERVAL);
    }
}

fn write_count(state: &indicatif::ProgressState, text: &mut dyn std::fmt::Write) {
    // Writing to a string cannot fail.
    let _ = match (state.pos(), state.len()) {
        (0, None) => Ok(()),
        (done, None) => write!(text, ": {done}"),
        (done, Some(total)) => write!(text, ": {done} of {total}"),
    };
}
