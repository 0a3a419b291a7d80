//! The patterns by which an operator chooses the topics of a mirror.

use std::{collections::BTreeSet, fmt};

use protocol::topic_name;
use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

/// The limit of a compiled expression, which every node keeps in memory.
const COMPILED_SIZE_MAX: usize = 1 << 20;

/// The topics in which a cluster keeps its own state, beside those of its coordinators. They mean nothing in another cluster.
const CLUSTER_STATE_TOPICS: [&str; 2] = ["__cluster_metadata", "__remote_log_metadata"];

/// The topics or groups whose whole name matches one regular expression, and does not match another.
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

    pub fn matches(&self, name: &str) -> bool {
        self.included.is_match(name) && !self.excludes(name)
    }

    pub fn excludes(&self, name: &str) -> bool {
        self.excluded.as_ref().is_some_and(|it| it.is_match(name))
    }

    /// Whether a start with this pattern copies `name`. Brokers and hosted services keep their own state under names that begin with `__`,
    /// but so do some users of Kafka Connect. Such a name must therefore be given exactly.
    pub fn selects(&self, name: &str) -> bool {
        let is_kafkas_own = topic_name::is_internal(name) || CLUSTER_STATE_TOPICS.contains(&name);
        self.matches(name)
            && (!name.starts_with("__") || !is_kafkas_own && self.exact_names().contains(name))
    }

    /// Returns the parts of the included expression that a `|` separates outside of parentheses and classes.
    pub fn alternatives(&self) -> impl Iterator<Item = &str> {
        let (mut depth, mut is_escaped, mut is_in_class) = (0, false, false);
        self.include().split(move |c| {
            match c {
                _ if is_escaped => is_escaped = false,
                '\\' => is_escaped = true,
                '[' | ']' => is_in_class = c == '[',
                _ if is_in_class => (),
                '(' => depth += 1,
                ')' => depth -= 1,
                _ => return c == '|' && depth == 0,
            }
            false
        })
    }

    /// Returns the alternatives that could be the names of topics. A dot counts as itself, whether or not it is escaped.
    pub fn exact_names(&self) -> BTreeSet<String> {
        let names = self.alternatives().map(|it| it.replace(r"\.", "."));
        names.filter(|it| topic_name::check(it).is_ok() && self.matches(it)).collect()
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

    /// Whether the rule has a say about this topic.
    pub fn applies_to(&self, topic: &str) -> bool {
        match self {
            Self::Start(pattern) => pattern.selects(topic),
            Self::Stop(pattern) => pattern.matches(topic),
        }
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
    compiled.map_err(|err| match err {
        regex::Error::CompiledTooBig(_) => {
            "The regular expression is too large. To fail back many topics, use --topics '.*' --take-over in place of their names."
                .to_owned()
        }
        err => format!("'{expression}' is not a valid regular expression: {err}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_whole_names_and_no_internal_ones() {
        let pattern = MirrorPattern::new("orders|_.*", Some("_tmp")).unwrap();
        let names = ["orders", "orders2", "my-orders", "_schemas", "_tmp", "_tmp2", "__x"];
        let matched = Vec::from_iter(names.into_iter().filter(|it| pattern.selects(it)));
        assert_eq!(matched, ["orders", "_schemas", "_tmp2"]);
    }

    #[test]
    fn a_name_with_two_underscores_is_selected_if_it_is_exact_and_not_kafkas_own() {
        let include = "__connect|__consumer_offsets|__remote_log_metadata|.*";
        let pattern = MirrorPattern::new(include, None).unwrap();
        let names = ["__connect", "__connect2", "__consumer_offsets", "__remote_log_metadata"];
        assert_eq!(names.map(|it| pattern.selects(it)), [true, false, false, false]);
        assert!(MirrorRule::Stop(MirrorPattern::new(".*", None).unwrap()).applies_to("__connect"));
    }

    #[test]
    fn only_whole_alternatives_are_exact_names() {
        let names = |include, exclude| {
            Vec::from_iter(MirrorPattern::new(include, exclude).unwrap().exact_names())
        };
        assert_eq!(names(r"orders|app.*|eu.a|us\.b", None), ["eu.a", "orders", "us.b"]);
        assert_eq!(names(r"x(a|b|c)|[(|d|]|\|e|f", None), ["f"]);
        assert_eq!(names("a|b", Some("b")), ["a"]);
    }

    #[test]
    fn an_invalid_or_huge_expression_is_refused() {
        for expression in ["(", "a)|(b", "(a{1000}){1000}"] {
            assert!(MirrorPattern::new(expression, None).is_err(), "{expression}");
            assert!(MirrorPattern::new(".*", Some(expression)).is_err(), "{expression}");
        }
    }
}
