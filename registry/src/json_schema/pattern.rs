//! The bounds on the regular expressions of `pattern` and `patternProperties`.

use jsonschema::{FancyRegex, PatternOptions};

use crate::source::Invalid;

/// In bytes, with `x{3}` written out as `xxx`. The backtracking engine would run `(\b){999999999}`
/// to its end, since that never backtracks.
const SIZE_MAX: usize = 10_000;

/// Groups within each other. The compilers of regular expressions recurse over them.
const DEPTH_MAX: usize = 32;

/// For each match. Only look-arounds and back-references backtrack.
const BACKTRACKS_MAX: usize = 10_000;

/// Whether every group is closed. Java, on which Confluent's registry runs, accepts more than
/// ECMA 262, so a registration checks no more than this.
pub(super) fn is_balanced(pattern: &str) -> bool {
    let depth = syntax(pattern).try_fold(0usize, |depth, (_, byte)| match byte {
        b'(' => Some(depth + 1),
        b')' => depth.checked_sub(1),
        _ => Some(depth),
    });
    depth == Some(0) || pattern.contains(r"\Q")
}

/// Refuses a pattern that the library must not compile.
pub(super) fn check(pattern: &str) -> Result<(), Invalid> {
    let mut group_starts = Vec::new();
    let (mut size, mut atom_size) = (0, 0usize);
    for (at, byte) in syntax(pattern) {
        size += 1;
        match byte {
            b'(' => group_starts.push(size - 1),
            b')' => atom_size = size - group_starts.pop().unwrap_or(0),
            b'{' => {
                let digits = pattern[at + 1..]
                    .split(|c: char| !c.is_ascii_digit())
                    .next();
                let count = digits.and_then(|it| it.parse::<usize>().ok()).unwrap_or(1);
                size += atom_size * count.saturating_sub(1).min(SIZE_MAX);
            }
            _ => atom_size = 1,
        }
        if SIZE_MAX < size.max(pattern.len()) {
            let reason = format!("a pattern, with its repeats, is longer than {SIZE_MAX} bytes");
            return Err(Invalid::new(reason));
        }
        if DEPTH_MAX < group_starts.len() {
            let reason = format!("a pattern nests groups deeper than {DEPTH_MAX}");
            return Err(Invalid::new(reason));
        }
    }
    Ok(())
}

/// `size_max` bounds the memory of one compiled pattern, in bytes.
pub(super) fn options(size_max: usize) -> PatternOptions<FancyRegex> {
    PatternOptions::fancy_regex()
        .backtrack_limit(BACKTRACKS_MAX)
        .size_limit(size_max)
        .dfa_size_limit(size_max)
}

/// Each byte with its index. A byte that is escaped or in a class becomes a dot.
fn syntax(pattern: &str) -> impl Iterator<Item = (usize, u8)> {
    let (mut escaped, mut in_class) = (false, false);
    let bytes = pattern.bytes().map(move |byte| {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'[' | b']' => in_class = byte == b'[',
            _ if !in_class => return byte,
            _ => {}
        }
        b'.'
    });
    bytes.enumerate()
}
