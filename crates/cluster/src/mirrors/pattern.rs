//! The patterns by which an operator chooses the topics of a mirror.

use std::fmt;

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// The limit of a compiled expression, which every node keeps in memory.
const COMPILED_SIZE_MAX: usize = 1 << 20;

/// The topics whose whole name matches one regular expression, and does not match another. Names that begin with `__` never match.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "PatternSource", into = "PatternSource")]
pub struct MirrorPattern {
    expressions: PatternSource,
    included: Regex,
    excluded: Option<Regex>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct PatternSource {
    include: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    exclude: Option<String>,
}

/// An operator's start or stop. It also holds for the topics that the source gets later.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorRule {
    Start(MirrorPattern),
    Stop(MirrorPattern),
}

impl MirrorPattern {
    /// Compiles a pattern. An error is a sentence that says which expression is invalid, and why.
    pub fn new(include: &str, exclude: Option<&str>) -> Result<Self, String> {
        PatternSource { include: include.to_owned(), exclude: exclude.map(str::to_owned) }
            .try_into()
    }

    pub fn include(&self) -> &str {
        &self.expressions.include
    }

    pub fn exclude(&self) -> Option<&str> {
        self.expressions.exclude.as_deref()
    }

    pub fn matches(&self, topic: &str) -> bool {
        !topic.starts_with("__")
            && self.included.is_match(topic)
            && !self.excluded.as_ref().is_some_and(|it| it.is_match(topic))
    }

    /// Whether this pattern plainly matches every name that `other` matches.
    pub fn covers(&self, other: &Self) -> bool {
        [".*", ".+", other.include()].contains(&self.include())
            && [None, other.exclude()].contains(&self.exclude())
    }
}

impl MirrorRule {
    pub fn pattern(&self) -> &MirrorPattern {
        let (Self::Start(pattern) | Self::Stop(pattern)) = self;
        pattern
    }
}

impl TryFrom<PatternSource> for MirrorPattern {
    type Error = String;

    fn try_from(expressions: PatternSource) -> Result<Self, String> {
        let included = compile(&expressions.include)?;
        let excluded = expressions.exclude.as_deref().map(compile).transpose()?;
        Ok(Self { expressions, included, excluded })
    }
}

impl From<MirrorPattern> for PatternSource {
    fn from(pattern: MirrorPattern) -> Self {
        pattern.expressions
    }
}

impl PartialEq for MirrorPattern {
    fn eq(&self, other: &Self) -> bool {
        self.expressions == other.expressions
    }
}

impl Eq for MirrorPattern {}

impl fmt::Display for MirrorPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}'", self.include())?;
        self.exclude().map_or(Ok(()), |exclude| write!(f, " except '{exclude}'"))
    }
}

fn compile(expression: &str) -> Result<Regex, String> {
    let build = |text: &str| RegexBuilder::new(text).size_limit(COMPILED_SIZE_MAX).build();
    // The expression must be valid alone, or `a)|(b` would escape from the anchors.
    let compiled = build(expression).and_then(|_| build(&format!("^(?:{expression})$")));
    compiled.map_err(|err| format!("'{expression}' is not a valid regular expression: {err}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_no_internal_ones() {
        let pattern = MirrorPattern::new("orders|_.*", Some("_tmp")).unwrap();
        let names = ["orders", "orders2", "my-orders", "_schemas", "_tmp", "_tmp2", "__x"];
        let matched = Vec::from_iter(names.into_iter().filter(|it| pattern.matches(it)));
        assert_eq!(matched, ["orders", "_schemas", "_tmp2"]);
    }

    #[test]
    fn an_invalid_or_huge_expression_is_refused() {
        for expression in ["(", "a)|(b", "(a{1000}){1000}"] {
            assert!(MirrorPattern::new(expression, None).is_err(), "{expression}");
            assert!(MirrorPattern::new(".*", Some(expression)).is_err(), "{expression}");
        }
    }
}
