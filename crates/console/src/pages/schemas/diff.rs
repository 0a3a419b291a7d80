//! The difference between two texts, by lines (pure).

use maud::{Html, html};

/// The most pairs of lines that are compared. With more, all lines between the first and the last change count as changed.
const PAIRS_MAX: usize = 1 << 20;

/// The number of unchanged lines that are shown before and after a change.
const CONTEXT: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
enum LineChange {
    Kept,
    Removed,
    Added,
}

pub(crate) fn render(old: &str, new: &str) -> Html {
    let lines = compare(old, new);
    let is_shown = |at: usize| {
        let near = &lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)];
        near.iter().any(|(change, _)| *change != LineChange::Kept)
    };
    if lines.iter().all(|(change, _)| *change == LineChange::Kept) {
        return html! { p.muted { "The texts are the same." } };
    }
    html! {
        pre.code {
            @for (at, (change, line)) in lines.iter().enumerate() {
                @match change {
                    LineChange::Removed => { del { "- " (line) "\n" } }
                    LineChange::Added => { ins { "+ " (line) "\n" } }
                    LineChange::Kept if is_shown(at) => { "  " (line) "\n" }
                    LineChange::Kept if at == 0 || is_shown(at - 1) => { span.muted { "  ⋯\n" } }
                    LineChange::Kept => {}
                }
            }
        }
    }
}

fn compare<'a>(old: &'a str, new: &'a str) -> Vec<(LineChange, &'a str)> {
    let (old, new): (Vec<_>, Vec<_>) = (old.lines().collect(), new.lines().collect());
    let head_count = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let ((head, old), new) = (old.split_at(head_count), &new[head_count..]);
    let tails = old.iter().rev().zip(new.iter().rev());
    let tail_count = tails.take_while(|(a, b)| a == b).count();
    let (old, tail) = old.split_at(old.len() - tail_count);
    let new = &new[..new.len() - tail_count];

    let mut lines: Vec<_> = head.iter().map(|line| (LineChange::Kept, *line)).collect();
    let mut i = 0;
    let mut j = 0;
    if old.len().saturating_mul(new.len()) <= PAIRS_MAX {
        let common = common_lengths(old, new);
        while i < old.len() && j < new.len() {
            let line = match () {
                () if old[i] == new[j] => (LineChange::Kept, old[i]),
                () if common[i][j + 1] <= common[i + 1][j] => (LineChange::Removed, old[i]),
                () => (LineChange::Added, new[j]),
            };
            i += usize::from(line.0 != LineChange::Added);
            j += usize::from(line.0 != LineChange::Removed);
            lines.push(line);
        }
    }
    lines.extend(old[i..].iter().map(|line| (LineChange::Removed, *line)));
    lines.extend(new[j..].iter().map(|line| (LineChange::Added, *line)));
    lines.extend(tail.iter().map(|line| (LineChange::Kept, *line)));
    lines
}

/// Returns a table in which `[i][j]` is the length of the longest common subsequence of `old[i..]` and `new[j..]`.
fn common_lengths(old: &[&str], new: &[&str]) -> Vec<Vec<u32>> {
    let mut lengths = vec![vec![0; new.len() + 1]; old.len() + 1];
    for i in (0..old.len()).rev() {
        for j in (0..new.len()).rev() {
            lengths[i][j] = if old[i] == new[j] {
                lengths[i + 1][j + 1] + 1
            } else {
                lengths[i + 1][j].max(lengths[i][j + 1])
            };
        }
    }
    lengths
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::*;

    fn only<'a>(lines: &[(LineChange, &'a str)], but: LineChange) -> Vec<&'a str> {
        let lines = lines.iter().filter(|(change, _)| *change != but);
        lines.map(|(_, line)| *line).collect()
    }

    #[test]
    fn lines_between_two_changes_are_kept() {
        let shown = render("a\nb\nc", "x\nb\ny").into_string();
        let expected = "<del>- a\n</del><ins>+ x\n</ins>  b\n<del>- c\n</del><ins>+ y\n</ins>";
        assert!(shown.contains(expected), "{shown}");
    }

    proptest! {
        #[test]
        fn a_difference_holds_both_texts(old in "([abc]\n){0,12}", new in "([abc]\n){0,12}") {
            let lines = compare(&old, &new);
            assert_eq!(only(&lines, LineChange::Added), Vec::from_iter(old.lines()));
            assert_eq!(only(&lines, LineChange::Removed), Vec::from_iter(new.lines()));
        }
    }
}
