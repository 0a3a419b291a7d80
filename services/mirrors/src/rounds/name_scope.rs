//! The names that a pattern can match, in the terms of ACLs: exact names and prefixes (pure).
//!
//! A source silently omits from its lists whatever the mirror's user may not describe. It does refuse a request for such a name, even if
//! nothing has that name. A made-up name with a prefix therefore reveals whether the user can see all names with that prefix.

use std::collections::BTreeSet;

use client::mirrors::{GROUPS_EXCLUDE, GROUPS_INCLUDE};
use cluster::mirrors::{Mirror, MirrorPattern, MirrorRule};
use protocol::topic_name;
use regex_syntax::hir::literal::Extractor;

/// The end of a made-up name. The source's operator meets it in the authorizer's log.
const PROBE_SUFFIX: &str = "sordini-mirror-probe";

/// A prefix counts as excluded or stopped only if the names with all these ends are. One name could match such a pattern by chance.
const SAMPLE_SUFFIXES: [&str; 4] = [PROBE_SUFFIX, "0", "q", "Z.7_x"];

/// Each name that is selected is among `exact`, or begins with one of `prefixes`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NameScope {
    pub(super) exact: BTreeSet<String>,
    pub(super) prefixes: BTreeSet<String>,
}

/// The groups whose offsets a mirror copies.
#[derive(Debug)]
pub(crate) struct GroupSelection {
    pub(super) pattern: MirrorPattern,
    pub(super) scope: NameScope,
    /// The operator has set `groups.include`, and so expects it to match a group.
    pub(super) is_explicit: bool,
}

impl NameScope {
    /// Returns the scope of the topics that these starts and stops select.
    pub(crate) fn of_topics(rules: &[MirrorRule]) -> Self {
        let mut scope = Self::default();
        for (position, rule) in rules.iter().enumerate() {
            let MirrorRule::Start(pattern) = rule else { continue };
            let is_stopped = |name: &str| {
                let later = rules[position..].iter().rfind(|it| it.applies_to(name));
                matches!(later, Some(MirrorRule::Stop(_)))
            };
            scope.add(pattern, |name| topic_name::check(name).is_ok() && !is_stopped(name));
        }
        scope
    }

    fn add(&mut self, pattern: &MirrorPattern, is_possible: impl Fn(&str) -> bool) {
        let mut extractor = Extractor::new();
        extractor.limit_literal_len(topic_name::LENGTH_MAX);
        for alternative in pattern.alternatives() {
            let parsed = regex_syntax::parse(&with_literal_dots(alternative));
            let beginnings = parsed.ok().and_then(|it| {
                let literals = extractor.extract(&it);
                let texts = literals.literals()?.iter().map(|literal| {
                    Some((str::from_utf8(literal.as_bytes()).ok()?.to_owned(), literal.is_exact()))
                });
                texts.collect::<Option<Vec<_>>>()
            });
            for (text, is_exact) in beginnings.unwrap_or_else(|| vec![(String::new(), false)]) {
                if is_exact {
                    if !text.is_empty() && pattern.selects(&text) && is_possible(&text) {
                        self.exact.insert(text);
                    }
                    continue;
                }
                let mut samples = SAMPLE_SUFFIXES.iter().map(|suffix| format!("{text}{suffix}"));
                if !text.starts_with("__")
                    && samples.any(|it| !pattern.excludes(&it) && is_possible(&it))
                {
                    self.prefixes.insert(text);
                }
            }
        }
    }
}

impl GroupSelection {
    /// An error is a sentence about the invalid expression.
    pub(crate) fn of(mirror: &Mirror) -> Result<Self, String> {
        let setting =
            |key: &str| mirror.connection.get(key).map(String::as_str).filter(|it| !it.is_empty());
        let include = setting(GROUPS_INCLUDE);
        let pattern = MirrorPattern::new(include.unwrap_or(".*"), setting(GROUPS_EXCLUDE))?;
        let mut scope = NameScope::default();
        scope.add(&pattern, |_| true);
        Ok(Self { pattern, scope, is_explicit: include.is_some() })
    }

    /// Returns the warning for a source that lists none of the selected groups.
    pub(super) fn no_match_warning(&self) -> Option<String> {
        self.is_explicit.then(|| {
            format!(
                "{GROUPS_INCLUDE} matches no group of the source, so no offsets are copied. The pattern is {}.",
                self.pattern
            )
        })
    }
}

/// Returns a name with this prefix that no topic and no group is likely to have.
pub(super) fn probe_name(prefix: &str) -> String {
    format!("{prefix}{PROBE_SUFFIX}")
}

/// Escapes each dot between two letters or digits. Operators write `eu.orders` for that one topic, and grant their ACLs accordingly.
fn with_literal_dots(expression: &str) -> String {
    let mut escaped = String::new();
    for (position, c) in expression.char_indices() {
        if c == '.'
            && expression[..position].ends_with(char::is_alphanumeric)
            && expression[position + 1..].starts_with(char::is_alphanumeric)
        {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(include: &str, exclude: Option<&str>) -> MirrorRule {
        MirrorRule::Start(MirrorPattern::new(include, exclude).unwrap())
    }

    /// Prefixes end with `*`.
    fn shown(rules: &[MirrorRule]) -> String {
        let NameScope { exact, prefixes } = NameScope::of_topics(rules);
        Vec::from_iter(exact.into_iter().chain(prefixes.into_iter().map(|it| it + "*"))).join(" ")
    }

    #[test]
    fn a_pattern_becomes_exact_names_and_prefixes() {
        for (include, scope) in [
            (".*", "*"),
            ("orders|.*-test", "orders *"),
            (r"eu.orders|us\.orders|app.events.*", "eu.orders us.orders app.events*"),
            (r"^(a|b)-(in|out)$|log-\d+|x-.", "a-in a-out b-in b-out log-* x-*"),
            ("__connect|__consumer_offsets|__other.*", "__connect"),
        ] {
            assert_eq!(shown(&[start(include, None)]), scope, "{include}");
        }
    }

    #[test]
    fn excluded_and_stopped_names_are_out_of_scope() {
        assert_eq!(shown(&[start("a|b|c.*|d.*", Some("b|d.*"))]), "a c*");
        assert_eq!(shown(&[start(".*", Some("[a-z].*"))]), "*");
        let stop = MirrorRule::Stop(MirrorPattern::new("a|c.*", None).unwrap());
        assert_eq!(shown(&[start("a|b|c.*", None), stop.clone()]), "b");
        assert_eq!(shown(&[start("a|b|c.*", None), stop, start("a", None)]), "a b");
    }
}
