//! The replacements in the rules that map names to users: Java's `$1` and backslashes, and the change of case (pure).

/// The letter case that a rule gives to a name.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NameCase {
    Kept,
    Lower,
    Upper,
}

impl NameCase {
    pub(crate) fn apply(self, name: String) -> String {
        match self {
            Self::Kept => name,
            Self::Lower => name.to_lowercase(),
            Self::Upper => name.to_uppercase(),
        }
    }
}

/// Expands `replacement`. A `$` takes as many digits as still number a group. A backslash makes the next character literal.
pub(crate) fn expand(replacement: &str, groups: &regex::Captures<'_>) -> String {
    let mut text = String::new();
    let mut chars = replacement.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => text.extend(chars.next()),
            '$' => {
                let mut group = None;
                while let Some(digit) = chars.peek().and_then(|c| c.to_digit(10)) {
                    let next = group.unwrap_or(0) * 10 + digit as usize;
                    if groups.len() <= next {
                        break;
                    }
                    group = Some(next);
                    chars.next();
                }
                match group {
                    Some(group) => text.push_str(groups.get(group).map_or("", |it| it.as_str())),
                    None => text.push('$'),
                }
            }
            c => text.push(c),
        }
    }
    text
}
