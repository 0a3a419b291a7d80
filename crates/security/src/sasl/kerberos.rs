//! `sasl.kerberos.principal.to.local.rules`: from the name in a Kerberos ticket to that of a user (pure).
//!
//! A name is `alice@REALM`, or `kafka/host@REALM` for a service.
//!
//! - `DEFAULT` takes the first part, and only from names of the default realm.
//! - `RULE:[n:format](pattern)s/from/to/g` is for names of n parts. In the format, `$0` is the realm, and `$1` and `$2` are the parts.
//!   The pattern must match the whole formatted name, and then the substitution is made: once, or everywhere with `g`. `L` or `U` at the
//!   end changes the case. All but the format is optional.
//!
//! The first rule that matches gives the user's name.

use std::sync::LazyLock;

use regex::{Captures, Regex};

use super::shown;
use crate::replacement::{NameCase, expand};

/// The rules that map Kerberos principals to users, in the order in which they are tried.
#[derive(Debug, Clone)]
pub struct KerberosNameRules(Vec<KerberosNameRule>);

#[derive(Debug, Clone)]
enum KerberosNameRule {
    Default,
    Format {
        parts: usize,
        format: String,
        pattern: Option<Regex>,
        replacement: Option<NameSubstitution>,
        case: NameCase,
    },
}

#[derive(Debug, Clone)]
struct NameSubstitution {
    from: Regex,
    to: String,
    everywhere: bool,
}

/// The syntax of a rule. The pattern is Apache Kafka's, so that both accept the same rules.
static RULE: LazyLock<Regex> = LazyLock::new(|| {
    let text = r"^RULE:\[(?<parts>[0-9]*):(?<format>[^\]]*)\](?:\((?<pattern>[^)]*)\))?(?:s/(?<from>[^/]*)/(?<to>[^/]*)/(?<all>g)?)?/?(?<case>L|U)?$";
    Regex::new(text).expect("it is constant, and a test uses it")
});

impl KerberosNameRules {
    /// Parses the setting's value, which has one rule in each element.
    pub fn parse(list: &[String]) -> Result<Self, String> {
        let rules = list.iter().map(|text| KerberosNameRule::parse(text));
        Ok(Self(rules.collect::<Result<_, _>>()?))
    }

    /// Returns the name of the user that `principal` maps to, or the reason why it maps to none.
    pub fn user(&self, principal: &str, default_realm: &str) -> Result<String, String> {
        let malformed = || {
            let name = shown(principal);
            format!("{name} is no name with at most two parts and a realm")
        };
        let (name, realm) = principal.split_once('@').ok_or_else(malformed)?;
        let mut parts = vec![realm];
        parts.extend(name.split('/'));
        if 3 < parts.len() || realm.contains(['/', '@']) {
            return Err(malformed());
        }
        for rule in &self.0 {
            let Some(user) = rule.apply(&parts, default_realm)? else {
                continue;
            };
            if user.is_empty() || user.contains(['/', '@']) {
                let user = shown(&user);
                let name = shown(principal);
                return Err(format!("a rule makes {user} of {name}, which is no name of a user"));
            }
            return Ok(user);
        }
        Err(format!("no rule is for {}", shown(principal)))
    }
}

impl KerberosNameRule {
    fn parse(text: &str) -> Result<Self, String> {
        if text == "DEFAULT" {
            return Ok(Self::Default);
        }
        let invalid = || format!("Invalid rule: {text}");
        let found = RULE.captures(text).ok_or_else(invalid)?;
        let group = |name| found.name(name).map(|it| it.as_str());
        let regex = |pattern: String| {
            Regex::new(&pattern)
                .map_err(|err| format!("Invalid rule: {text} cannot be used: {err}"))
        };
        let pattern = group("pattern").map(|it| regex(format!("^(?:{it})$")));
        let from = group("from").map(|it| regex(it.to_owned())).transpose()?;
        Ok(Self::Format {
            parts: group("parts").and_then(|it| it.parse().ok()).ok_or_else(invalid)?,
            format: group("format").unwrap_or_default().to_owned(),
            pattern: pattern.transpose()?,
            replacement: from.map(|from| NameSubstitution {
                from,
                to: group("to").unwrap_or_default().to_owned(),
                everywhere: group("all").is_some(),
            }),
            case: match group("case") {
                Some("L") => NameCase::Lower,
                Some("U") => NameCase::Upper,
                _ => NameCase::Kept,
            },
        })
    }

    /// Returns the user's name, or `None` if the rule does not apply to this principal. `parts` begins with the realm.
    fn apply(&self, parts: &[&str], default_realm: &str) -> Result<Option<String>, String> {
        let Self::Format { parts: count, format, pattern, replacement, case } = self else {
            return Ok((parts[0] == default_realm).then(|| parts[1].to_owned()));
        };
        if parts.len() - 1 != *count {
            return Ok(None);
        }
        let text = fill(format, parts)?;
        if pattern.as_ref().is_some_and(|it| !it.is_match(&text)) {
            return Ok(None);
        }
        let text = replacement.as_ref().map_or(text.clone(), |it| it.apply(&text));
        Ok(Some(case.apply(text)))
    }
}

impl NameSubstitution {
    fn apply(&self, text: &str) -> String {
        let count = if self.everywhere { 0 } else { 1 };
        let expanded = |groups: &Captures<'_>| expand(&self.to, groups);
        self.from.replacen(text, count, expanded).into_owned()
    }
}

/// Replaces each `$n` in `format` by that part of the principal.
fn fill(format: &str, parts: &[&str]) -> Result<String, String> {
    let mut pieces = format.split('$');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece.find(|c: char| !c.is_ascii_digit());
        let (number, rest) = piece.split_at(end.unwrap_or(piece.len()));
        let part = number.parse().ok().and_then(|at: usize| parts.get(at));
        text += part.ok_or_else(|| {
            format!("the rule's format {format} has a ${number}, which is no part of the name")
        })?;
        text += rest;
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str, principal: &str) -> Result<String, String> {
        let rules: Vec<String> = rules.split(", ").map(str::to_owned).collect();
        KerberosNameRules::parse(&rules).expect("rules").user(principal, "EXAMPLE.COM")
    }

    /// All expected results are those of Apache Kafka 4.4.0.
    #[test]
    fn the_first_rule_that_fits_makes_the_user() {
        let partners = r"RULE:[1:$1@$0](.*@OTHER\.ORG)s/@.*//, DEFAULT";
        for (rules, principal, want) in [
            ("DEFAULT", "alice@EXAMPLE.COM", "alice"),
            ("DEFAULT", "kafka/host@EXAMPLE.COM", "kafka"),
            ("DEFAULT", "a/@EXAMPLE.COM", "a"),
            (partners, "alice@OTHER.ORG", "alice"),
            (partners, "alice@EXAMPLE.COM", "alice"),
            ("RULE:[2:$1-$2]", "kafka/host@X", "kafka-host"),
            ("RULE:[2:$1-$2]/U", "kafka/host@X", "KAFKA-HOST"),
            ("RULE:[2:$1-$2]L", "Kafka/Host@X", "kafka-host"),
            ("RULE:[1:$1]s/a/b/", "banana@X", "bbnana"),
            ("RULE:[1:$1]s/a/b/g", "banana@X", "bbnbnb"),
            ("RULE:[1:$1]s/a/b/g/U", "banana@X", "BBNBNB"),
            ("RULE:[1:$1]s/a/b//U", "banana@X", "BBNANA"),
            (r"RULE:[1:$1]s/(n)a/$1$1\$/g", "banana@X", "bann$nn$"),
            ("RULE:[1:$1](al), DEFAULT", "alice@EXAMPLE.COM", "alice"),
            ("RULE:[1:x$1y$0z]", "a@B", "xayBz"),
        ] {
            let got = user(rules, principal);
            assert_eq!(got.as_deref(), Ok(want), "{rules} {principal}");
        }
    }

    /// Apache Kafka refuses these too, except for the two without a name, which it lets in as a user without one.
    #[test]
    fn a_name_that_no_rule_is_for_is_no_user() {
        let partners = r"RULE:[1:$1@$0](.*@OTHER\.ORG)s/@.*//, DEFAULT";
        for (rules, principal, why) in [
            ("DEFAULT", "alice@OTHER.ORG", "no rule is for"),
            (partners, "alice@THIRD.ORG", "no rule is for"),
            (partners, "kafka/h@OTHER.ORG", "no rule is for"),
            ("DEFAULT", "a/b/c@EXAMPLE.COM", "at most two parts"),
            ("DEFAULT", "a@b@EXAMPLE.COM", "at most two parts"),
            ("RULE:[1:$1@$0], DEFAULT", "a@EXAMPLE.COM", "no name of a user"),
            ("RULE:[1:$2], DEFAULT", "a@EXAMPLE.COM", "has a $2"),
            ("RULE:[1:$], DEFAULT", "a@EXAMPLE.COM", "has a $,"),
            ("DEFAULT", "@EXAMPLE.COM", "no name of a user"),
            ("RULE:[1:]", "a@B", "no name of a user"),
        ] {
            let refused = user(rules, principal).expect_err(principal);
            assert!(refused.contains(why), "{rules} {principal}: {refused}");
        }
    }

    #[test]
    fn what_is_no_rule_is_refused() {
        for bad in [
            "RULE:[:$1]",
            "RULE:[1:$1",
            "DEFAULT/L",
            "default",
            "RULE:[1:$1]s/a/b",
            "RULE:[1:$1](a",
            "RULE:[1:$1](a[)",
            "RULE:[1:$1]LU",
            "",
            "RULE:[99999999999999999999:$1]",
        ] {
            let refused = KerberosNameRules::parse(&[bad.to_owned()]).expect_err(bad);
            assert!(refused.starts_with("Invalid rule: "), "{refused}");
        }
    }
}
