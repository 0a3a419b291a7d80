//! Sets of characters. The tables of Unicode are those of `regex-syntax`.

use get_size2::GetSize;
use regex_syntax::hir::{self, ClassUnicode, ClassUnicodeRange, HirKind};

/// A set in the form that a match tests.
#[derive(Debug, GetSize)]
pub(super) struct CharClass {
    ascii: [u64; 2],
    /// The ranges that reach beyond ASCII, sorted. Both ends belong to a range.
    others: Vec<(char, char)>,
}

/// Java's names that `regex-syntax` lacks or reads otherwise: without `_` and `-`, in lower case. Blocks begin with `in`.
const PROPERTIES: [(&str, &str); 35] = [
    ("lower", "[a-z]"),
    ("upper", "[A-Z]"),
    ("alpha", "[[:alpha:]]"),
    ("digit", "[0-9]"),
    ("alnum", "[[:alnum:]]"),
    ("punct", "[[:punct:]]"),
    ("graph", "[[:graph:]]"),
    ("print", "[[:print:]]"),
    ("blank", "[[:blank:]]"),
    ("cntrl", "[[:cntrl:]]"),
    ("xdigit", "[[:xdigit:]]"),
    ("space", "[[:space:]]"),
    ("ld", r"[\pL\d]"),
    ("l1", r"[\x00-\xff]"),
    ("isalnum", r"[\p{Alphabetic}\d]"),
    ("javalowercase", r"\p{Lowercase}"),
    ("javauppercase", r"\p{Uppercase}"),
    ("javaalphabetic", r"\p{Alphabetic}"),
    ("javaletter", r"\pL"),
    ("javadigit", r"\d"),
    ("javaletterordigit", r"[\pL\d]"),
    ("javawhitespace", r"[\s\x1c-\x1f--\x85\xa0\u2007\u202f]"),
    ("inbasiclatin", r"[\x00-\x7f]"),
    ("inlatin1supplement", r"[\x80-\xff]"),
    ("inlatinextendeda", r"[\u0100-\u017f]"),
    ("inlatinextendedb", r"[\u0180-\u024f]"),
    ("incombiningdiacriticalmarks", r"[\u0300-\u036f]"),
    ("ingreek", r"[\u0370-\u03ff]"),
    ("incyrillic", r"[\u0400-\u04ff]"),
    ("inhebrew", r"[\u0590-\u05ff]"),
    ("inarabic", r"[\u0600-\u06ff]"),
    ("inhiragana", r"[\u3040-\u309f]"),
    ("inkatakana", r"[\u30a0-\u30ff]"),
    ("incjkunifiedideographs", r"[\u4e00-\u9fff]"),
    ("inhangulsyllables", r"[\uac00-\ud7af]"),
];

impl CharClass {
    pub(super) fn new(set: &ClassUnicode) -> Self {
        let mut ascii = [0; 2];
        for range in set.iter() {
            for code in range.start() as usize..=(range.end() as usize).min(127) {
                ascii[code / 64] |= 1 << (code % 64);
            }
        }
        let others = set.iter().filter(|range| !range.end().is_ascii());
        Self { ascii, others: others.map(|it| (it.start(), it.end())).collect() }
    }

    /// Returns the position after the character at `at`, or `None` unless that belongs to the class.
    #[inline(always)]
    pub(super) fn take(&self, text: &str, at: usize) -> Option<usize> {
        let byte = usize::from(*text.as_bytes().get(at)?);
        if let Some(word) = self.ascii.get(byte / 64) {
            return (word & 1 << (byte % 64) != 0).then_some(at + 1);
        }
        let character = text[at..].chars().next()?;
        let index = self.others.partition_point(|range| range.1 < character);
        (self.others.get(index)?.0 <= character).then_some(at + character.len_utf8())
    }
}

/// Returns the characters between two code points, if any. Surrogates are left out, because no payload has them alone.
pub(super) fn range(first: u32, last: u32) -> Option<ClassUnicodeRange> {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    (first <= last).then(|| ClassUnicodeRange::new(first, last))
}

/// Returns the set of `\d`, `\s`, `\w`, `\h` or `\v`. The first three are ASCII unless `is_unicode`.
pub(super) fn of_letter(letter: char, is_unicode: bool) -> Option<ClassUnicode> {
    parse(match (letter, is_unicode) {
        ('d', true) => r"\d",
        ('s', true) => r"\s",
        ('w', true) => r"\w",
        ('d', _) => "[0-9]",
        ('s', _) => "[[:space:]]",
        ('w', _) => "[[:word:]]",
        ('h', _) => r"[ \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000]",
        ('v', _) => r"[\n-\r\x85\u2028\u2029]",
        _ => return None,
    })
}

/// Returns the set of `\p{name}`, or `None` for an unknown name.
pub(super) fn of_property(name: &str) -> Option<ClassUnicode> {
    let plain = name.replace(['_', '-', ' '], "").to_ascii_lowercase();
    match PROPERTIES.iter().find(|it| it.0 == plain) {
        Some((_, class)) => parse(class),
        None => parse(&format!(r"\p{{{name}}}")),
    }
}

/// Adds the other case of each ASCII letter.
pub(super) fn fold_ascii(set: &mut ClassUnicode) {
    let has = |it: char| set.iter().any(|range| (range.start()..=range.end()).contains(&it));
    let letters = ('a'..='z').filter(|it| has(*it) || has(it.to_ascii_uppercase()));
    let both = letters.flat_map(|it| [it, it.to_ascii_uppercase()]);
    let both = ClassUnicode::new(both.map(|it| ClassUnicodeRange::new(it, it)));
    set.union(&both);
}

fn parse(class: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(class).ok()?.into_kind() {
        HirKind::Class(hir::Class::Unicode(set)) => Some(set),
        // `regex-syntax` turns a set of one character into a literal.
        HirKind::Literal(literal) => {
            let characters = str::from_utf8(&literal.0).ok()?.chars();
            let ranges = characters.map(|it| ClassUnicodeRange::new(it, it));
            Some(ClassUnicode::new(ranges))
        }
        _ => None,
    }
}
