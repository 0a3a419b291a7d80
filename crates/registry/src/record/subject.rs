//! The names of subjects (pure).
//!
//! `:.ctx:orders` is the subject `orders` in the context `.ctx`. Inside the registry a context is known by that prefix, `:.ctx:`, and
//! the default context by the empty one. The prefix alone also names the subject that holds the context's config and mode.

use std::borrow::Cow;

pub(crate) const DEFAULT_CONTEXT: &str = "";

/// The context whose config and mode hold for all others.
pub(crate) const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";

/// Drops the explicit prefix of the default context.
pub(crate) fn canonical(subject: &str) -> &str {
    subject.trim_start_matches(":.:")
}

/// Splits a subject into the prefix of its context and the rest.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    subject.split_at(end.map_or(0, |end| end + ":.:".len()))
}

pub(crate) fn context(subject: &str) -> &str {
    split(subject).0
}

pub(crate) fn is_context(subject: &str) -> bool {
    split(subject).1.is_empty()
}

/// Puts a subject into `context`, unless the subject names a context itself.
pub(crate) fn qualify<'a>(context: &str, subject: &'a str) -> Cow<'a, str> {
    if context.is_empty() || !split(subject).0.is_empty() {
        return canonical(subject).into();
    }
    format!("{context}{subject}").into()
}

/// Returns a context's prefix: `:.ctx:` for `.ctx` or `ctx`.
pub(crate) fn context_named(name: &str) -> String {
    let name = name.trim_matches(':');
    canonical(&format!(":.{}:", name.trim_prefix('.'))).to_owned()
}

/// Returns a context's name: `.ctx` for `:.ctx:`, and `.` for the default context.
pub(crate) fn context_name(context: &str) -> &str {
    match context {
        DEFAULT_CONTEXT => ".",
        _ => context.trim_matches(':'),
    }
}
