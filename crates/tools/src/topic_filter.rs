//! A filter of topics: a regular expression that must match a topic's whole name, as in Java.
//!
//! Commas separate alternatives, as Kafka's tools take them. Unlike there, an alternative that is a valid name means only that name, so
//! `orders.dlq` does not match `orders-dlq`. That holds whether or not the topic exists, or a repeated deletion would hit the other topic.

use protocol::topic_name;
use regex::Regex;

use crate::{ToolError, ToolResult, joined};

#[derive(Debug)]
pub(super) struct TopicFilter {
    regex: Regex,
    excludes_internal: bool,
    has_only_names: bool,
}

impl TopicFilter {
    pub(super) fn new(pattern: &str, excludes_internal: bool) -> ToolResult<TopicFilter> {
        let expression = pattern.trim().replace(',', "|");
        let expression = expression.trim_matches(['"', '\'']);
        let has_only_names = alternatives(expression).all(is_name);
        let regex =
            Regex::new(&format!("\\A(?:{})\\z", with_exact_names(expression))).map_err(|err| {
                ToolError::Refused(format!("{pattern} is an invalid regex: {}", cause(&err)))
            })?;
        Ok(TopicFilter { regex, excludes_internal, has_only_names })
    }

    /// Whether the filter spells out each topic that it matches.
    pub(super) fn has_only_names(&self) -> bool {
        self.has_only_names
    }

    pub(super) fn matches(&self, topic: &str, is_internal: bool) -> bool {
        self.regex.is_match(topic) && !(is_internal && self.excludes_internal)
    }
}

/// Escapes the dots in those alternatives of a regular expression that are names of topics.
pub(super) fn with_exact_names(expression: &str) -> String {
    let exact = |it: &str| if is_name(it) { it.replace('.', r"\.") } else { it.to_owned() };
    joined(alternatives(expression).map(exact), "|")
}

/// Splits a regular expression at each `|` outside of groups and classes.
fn alternatives(expression: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0_isize;
    expression.split(move |c: char| {
        depth += isize::from(matches!(c, '(' | '[')) - isize::from(matches!(c, ')' | ']'));
        c == '|' && depth == 0
    })
}

fn is_name(text: &str) -> bool {
    topic_name::check(text).is_ok()
}

/// Returns only the reason of the error. The whole message repeats the pattern, over several lines.
fn cause(err: &regex::Error) -> String {
    let text = err.to_string();
    let last = text.lines().last().unwrap_or_default();
    last.trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dot_is_a_wildcard_only_in_an_alternative_that_is_no_name() {
        for (pattern, expected) in [
            ("a.b", vec!["a.b"]),
            (r"a\.b", vec!["a.b"]),
            ("c.*,a.b", vec!["a.b", "c"]),
            ("(a.b)", vec!["a.b", "a-b"]),
            ("(x|a.b|y)", vec!["a.b", "a-b"]),
            ("a.+", vec!["a.b", "a-b"]),
        ] {
            let filter = TopicFilter::new(pattern, false).expect("a pattern");
            let matched = ["a.b", "a-b", "c"].into_iter().filter(|it| filter.matches(it, false));
            assert_eq!(Vec::from_iter(matched), expected, "{pattern}");
            assert_eq!(filter.has_only_names(), pattern == "a.b", "{pattern}");
        }
    }

    #[test]
    fn the_whole_name_must_match_and_commas_are_alternatives() {
        let filter = TopicFilter::new("b.*,alpha", false).expect("a pattern");
        for (topic, expected) in
            [("beta", true), ("alpha", true), ("alphabet", false), ("gamma", false), ("ab", false)]
        {
            assert_eq!(filter.matches(topic, false), expected, "{topic}");
        }
        assert!(TopicFilter::new("a(", false).is_err());
        let filter = TopicFilter::new(".*", true).expect("a pattern");
        assert!(!filter.matches("__consumer_offsets", true));
    }
}
