//! `ssl.principal.mapping.rules`: the mapping from a certificate's subject to the name of a user.

use regex::Regex;

use crate::replacement::{NameCase, expand};

/// The mapping rules in their order. The first that matches the whole subject gives the name.
#[derive(Debug, Clone)]
pub struct PrincipalMapping {
    text: String,
    rules: Vec<MappingRule>,
}

#[derive(Debug, Clone)]
enum MappingRule {
    /// The subject is the name.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        case: NameCase,
    },
}

impl PartialEq for PrincipalMapping {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for PrincipalMapping {}

impl Default for PrincipalMapping {
    fn default() -> Self {
        Self { text: "DEFAULT".to_owned(), rules: vec![MappingRule::Default] }
    }
}

impl PrincipalMapping {
    /// Parses a comma-separated list of `DEFAULT` and `RULE:pattern/replacement/[LU]`. A rule may itself contain commas.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, after) = match rest.strip_prefix("RULE:") {
                Some(after) => parse_rule(after)?,
                None => match rest.strip_prefix("DEFAULT") {
                    Some(after) => (MappingRule::Default, after),
                    None => return Err(format!("Invalid rule: {rest}")),
                },
            };
            let after = after.trim_start();
            rest = match after.strip_prefix(',') {
                Some(next) => next.trim_start(),
                None if after.is_empty() => after,
                None => return Err(format!("Invalid rule: a comma is missing before `{after}`")),
            };
            rules.push(rule);
        }
        if rules.is_empty() {
            return Ok(Self::default());
        }
        Ok(Self { text: text.to_owned(), rules })
    }

    /// Returns the user's name for this subject, or `None` if no rule matches, which ends the connection.
    pub fn apply(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| match rule {
            MappingRule::Default => Some(subject.to_owned()),
            MappingRule::Replace { pattern, replacement, case } => {
                let groups = pattern.captures(subject)?;
                let name = expand(replacement, &groups);
                Some(case.apply(name))
            }
        })
    }
}

/// Parses the text that follows `RULE:`. Returns the rule and the rest of the text.
fn parse_rule(text: &str) -> Result<(MappingRule, &str), String> {
    let invalid =
        || format!("Invalid rule: RULE:{text} is not of the form RULE:pattern/replacement/");
    let (pattern, rest) = until_slash(text).ok_or_else(invalid)?;
    let (replacement, rest) = until_slash(rest).ok_or_else(invalid)?;
    let (case, rest) = match rest.as_bytes().first() {
        Some(b'L') => (NameCase::Lower, &rest[1..]),
        Some(b'U') => (NameCase::Upper, &rest[1..]),
        _ => (NameCase::Kept, rest),
    };
    let pattern = Regex::new(&format!("^(?:{})$", with_plain_hyphens(pattern)))
        .map_err(|err| format!("Invalid rule: the pattern `{pattern}` cannot be used: {err}"))?;
    Ok((MappingRule::Replace { pattern, replacement: replacement.to_owned(), case }, rest))
}

/// Escapes the hyphen in classes like `[\w-.]`. Java reads it as a literal, but the regex crate would refuse it as a range.
fn with_plain_hyphens(pattern: &str) -> String {
    let escape = |part: &str| {
        let classes = [r"\w", r"\d", r"\s"].into_iter();
        classes.fold(part.to_owned(), |part, class| {
            part.replace(&format!("{class}-"), &format!(r"{class}\-"))
        })
    };
    pattern.split(r"\\").map(escape).collect::<Vec<_>>().join(r"\\")
}

/// Splits the text at the next slash that has no backslash before it.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut escaped = false;
    for (at, c) in text.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '/' => return Some((&text[..at], &text[at + 1..])),
            _ => (),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Most are those of Apache Kafka's own tests.
    #[test]
    fn the_first_rule_that_fits_gives_the_name() {
        let rules = r"RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=(.*?),L=(.*?),ST=(.*?),C=(.*?)$/$1@$2/L, RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U,DEFAULT";
        let mapping = PrincipalMapping::parse(rules).expect("rules");
        let names = [
            ("CN=duke,OU=ServiceUsers,O=Org,C=US", "duke"),
            ("CN=Adm,OU=Ops,O=A,L=B,ST=C,C=DE", "adm@ops"),
            ("cn=test1,ou=x", "TEST1"),
            ("OU=JavaSoft,O=Sun", "OU=JavaSoft,O=Sun"),
        ];
        for (subject, name) in names {
            assert_eq!(mapping.apply(subject).as_deref(), Some(name), "{subject}");
        }
    }

    #[test]
    fn without_a_rule_that_fits_there_is_no_name() {
        let mapping = PrincipalMapping::parse("RULE:^CN=(\\w+)$/$1$3\\$/").expect("a rule");
        assert_eq!(mapping.apply("CN=a,O=b"), None);
        assert_eq!(mapping.apply("CN=a").as_deref(), Some("a$3$"));
        let slash = PrincipalMapping::parse(r"RULE:^(.*)\/(.*)$/$2\/$1/").expect("a rule");
        assert_eq!(slash.apply("a/b").as_deref(), Some("b/a"));
    }

    #[test]
    fn a_hyphen_after_a_class_is_a_hyphen_as_in_java() {
        let mapping = PrincipalMapping::parse(r"RULE:^CN=([\w-.]+),O=\d-.*$/$1/").expect("a rule");
        assert_eq!(mapping.apply("CN=a-b.c,O=1-x").as_deref(), Some("a-b.c"));
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for bad in [
            "default",
            "DEFAULT/L",
            "RULE:^a$",
            "RULE:^a$/b",
            "RULE:(/b/",
            "DEFAULT RULE:a/b/",
            "RULE:a/b/LU",
        ] {
            assert!(PrincipalMapping::parse(bad).is_err(), "{bad}");
        }
        assert_eq!(PrincipalMapping::parse(" "), Ok(PrincipalMapping::default()));
    }
}
