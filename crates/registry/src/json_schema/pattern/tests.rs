use proptest::prelude::*;

use super::{JavaPattern, Steps, StepsExhausted};

fn compile(pattern: &str) -> Result<JavaPattern, String> {
    JavaPattern::compile(pattern, &mut Steps(500_000)).map_err(|reason| reason.to_string())
}

fn is_match(pattern: &str, text: &str) -> Result<bool, StepsExhausted> {
    let steps = &mut Steps(100_000 + 200 * text.len());
    compile(pattern).unwrap().is_match(text, steps)
}

/// A pattern, a text that Java's `Matcher.find` matches, and one that it does not.
#[rustfmt::skip]
const JAVA: &[(&str, &str, &str)] = &[
    (r"^[\w-\.]+$", "a-b.c", "a,b"),
    (r"^\<\-\ \é$", "<- é", "<"),
    (r"^\Qa.b\E+$", "a.bb", "axb"),
    (r"^[\Q]-a\E]$", "-", "^"),
    (r"^[]a]$", "]", "b"),
    (r"^[a-z&&[^aeiou]]+$", "xyz", "xaz"),
    (r"^[^a[b-c]]$", "d", "c"),
    (r"^\p{Alpha}\p{Punct}\P{Digit}$", "a$é", "é$a"),
    (r"^\p{IsLatin}\p{InGreek}\pL\p{Lu}\p{Zl}$", "éλ語É\u{2028}", "éλ語é\u{2028}"),
    (r"^\d\w\s$", "1_\x0b", "١_ "),
    (r"(?U)^\d\w$", "١é", "a-"),
    (r"^\h\v\R$", "\u{a0}\u{85}\r\n", "\n\n\n"),
    (r"^\0101\x41\x{41}\u0041\cA\e$", "AAAA\x01\x1b", "AAAA"),
    (r"^[\uD83D\uDE00-\uD83D\uDE4F]$", "😀", "a"),
    (r"^[\u0000-\uFFFF]$", "\u{ffff}", "😀"),
    (r"^a$", "a\r\n", "a\n\n"),
    (r"\Aa\z", "a", "a\n"),
    (r"(?m)^b$", "a\nb\rc", "ab\nc"),
    (r"^.$", "😀", "\u{85}"),
    (r"^(?s:.).$", "\na", "\n\n"),
    (r"^(?i)[a-c]é(?-i)x$", "Béx", "BÉx"),
    (r"^((?iu)é)x$", "Éx", "ÉX"),
    (r"^(?i)[^a]$", "b", "A"),
    ("(?x) ^ a \\  b + # c\n $", "a bb", "ab"),
    (r"\bb\B", "a bc", "abc b"),
    (r"^a*+[ab]$", "aab", "aaa"),
    (r"^(?>a|ab)c$", "ac", "abc"),
    (r"^(?>a+?)b", "ab", "aab"),
    (r"^(?=.*\d)(?!.*x).{3,4}$", "ab1", "ax1"),
    (r"(?<=é{1,2}|bc)d(?<!xéd)", "ééd", "xéd"),
    (r"^(a|b)(?<n>c+)\1\k<n>\10$", "bccbccb0", "bccaccb0"),
    (r"^(?i)(a)\1$", "aA", "ab"),
    (r"^(a*)*b(|c){2,}$", "aabcc", "aac"),
    (r"^(ab){2,3}c{0}$", "ababab", "abababab"),
    (r"^.{2,65535}$", "ab", "a"),
];

/// The same for what only ECMA 262 has.
const ECMA: &[(&str, &str, &str)] = &[
    (r"^[^]\u{1F600}\0[\b]$", "\n😀\0\x08", "😀\0\x08"),
    (r"^{a}x{,1}$", "{a}x{,1}", "{a}x"),
    (r"^\p{Letter}\p{Script=Greek}$", "aλ", "aa"),
    (r"^[[]$", "[", "]"),
    (r"^[+-\d]+$", "+-1", ","),
];

#[test]
fn a_pattern_means_what_it_means_in_java() {
    for (pattern, good, bad) in JAVA.iter().chain(ECMA) {
        assert_eq!(is_match(pattern, good), Ok(true), "{pattern}");
        assert_eq!(is_match(pattern, bad), Ok(false), "{pattern}");
    }
}

#[test]
fn a_refusal_names_the_pattern_and_its_fault() {
    let nested = |open: &str, close: &str| [open.repeat(33), "a".into(), close.repeat(33)].concat();
    for (pattern, reason) in [
        ("a)", "not open"),
        ("(a", "does not close"),
        ("[a", "ends in a class"),
        ("a**", "repeats nothing"),
        ("a{2,1}", "reversed repeat"),
        ("[b-a]", "reversed range"),
        (r"\X", "unknown escape"),
        (r"\p{Nothing}", "property"),
        (r"\k<a>", "unknown group"),
        (r"\x{110000}", "hexadecimal"),
        ("(?P<a>b)", "unknown flag"),
        (&nested("(", ")*+"), "deeper than 32"),
        ("((a|bc){0,999}d){0,999}", "too large"),
        ("((?:){999999}){999999}", "too large"),
        (&r"\pL".repeat(1000), "too large"),
    ] {
        let error = compile(pattern).unwrap_err();
        let start = format!("the pattern \"{pattern:.200}\"");
        assert!(error.starts_with(&start) && error.contains(reason), "{error}");
    }
}

#[test]
fn backtracking_is_linear_without_look_arounds_and_back_references() {
    let text = "a".repeat(5000);
    for pattern in ["^(a+)+b", "(a|a?)*b", ".*.*.*b", "[a-z]+@", "(a*)*?b"] {
        assert_eq!(is_match(pattern, &text), Ok(false), "{pattern}");
    }
    for pattern in [r"^(a|a?)+\1b", "(?=(a+)+b)", "(?<=b.*)", "a*+b"] {
        assert_eq!(is_match(pattern, &text), Err(StepsExhausted), "{pattern}");
    }
}

/// Patterns that mean the same to the `regex` crate.
fn regular() -> impl Strategy<Value = String> {
    let atoms = ["a", "b", "é", ".", "[ab]", "[^a]", "(?:^)", "(?:$)", "(?:)"];
    let repeats = ["?", "*", "+", "*?", "+?", "{2}", "{0,2}", "{2,}", "{1,3}?"];
    let atom = prop::sample::select(atoms.to_vec()).prop_map(str::to_owned);
    atom.prop_recursive(4, 16, 3, move |inner| {
        let repeat = prop::sample::select(repeats.to_vec());
        prop_oneof![
            prop::collection::vec(inner.clone(), 2..4).prop_map(|it| it.concat()),
            (inner.clone(), inner.clone()).prop_map(|(a, b)| format!("({a}|{b})")),
            (inner, repeat).prop_map(|(it, repeat)| format!("(?:{it}){repeat}")),
        ]
    })
}

proptest! {
    #[test]
    fn a_regular_pattern_matches_as_in_the_regex_crate(pattern in regular(), text in "[abé]{0,24}") {
        for pattern in [format!("^{pattern}$"), format!("{pattern}b$")] {
            let expected = regex::Regex::new(&pattern).unwrap().is_match(&text);
            prop_assert_eq!(is_match(&pattern, &text), Ok(expected), "{}", pattern);
        }
    }
}
