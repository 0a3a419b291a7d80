//! The difference between two schemas, by lines (pure).

use maud::{Html, html};
use regex::regex;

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

/// Renders the changes, and marks the lines that declare one of the fields in `faulty`, such as `Order.id`.
pub(crate) fn render(old: &str, new: &str, faulty: &[&str]) -> Html {
    let lines = compare(old, new);
    let (mut old_marks, mut new_marks) = (declarations(old, faulty), declarations(new, faulty));
    let marks = lines.iter().map(|(change, _)| {
        let in_old = *change != LineChange::Added && old_marks.next() == Some(true);
        let in_new = *change != LineChange::Removed && new_marks.next() == Some(true);
        in_old || in_new
    });
    let marks: Vec<bool> = marks.collect();
    let is_shown = |at: usize| {
        let near = &lines[at.saturating_sub(CONTEXT)..lines.len().min(at + CONTEXT + 1)];
        marks[at] || near.iter().any(|(change, _)| *change != LineChange::Kept)
    };
    if !(0..lines.len()).any(is_shown) {
        return html! { p.muted { "The texts are the same." } };
    }
    html! {
        pre.code {
            @for (at, (change, line)) in lines.iter().enumerate() {
                @let line = html! { @if marks[at] { mark { (line) } } @else { (line) } };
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

/// Returns for each line whether it declares one of the fields. A declaration belongs to the last one that is indented less.
fn declarations(text: &str, fields: &[&str]) -> impl Iterator<Item = bool> {
    // The forms are those of Avro, of JSON Schema, and of Protobuf's messages and fields.
    let declaration = regex!(
        r#"^\s*(?:"name": "(?:[^"]*\.)?([^".]*)"|"([^"]*)": \{|message (\w+)|[^"=]*\s(\w+)\s*=\s*\d)"#
    );
    let mut outer: Vec<(usize, &str)> = Vec::new();
    text.lines().map(move |line| {
        let found = declaration.captures(line).filter(|_| !fields.is_empty());
        let name = found.and_then(|it| it.iter().skip(1).flatten().next()).map(|it| it.as_str());
        let is_keyword = |name: &&str| {
            line.ends_with('{')
                && line.contains('"')
                && ["type", "items", "values", "properties"].contains(name)
        };
        let Some(name) = name.filter(|it| !is_keyword(it)) else {
            return false;
        };
        let indent = line.len() - line.trim_start().len();
        outer.truncate(outer.partition_point(|it| it.0 < indent));
        let field = outer.last().map_or_else(|| name.to_owned(), |it| format!("{}.{name}", it.1));
        outer.push((indent, name));
        fields.contains(&field.as_str())
    })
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
        let shown = render("a\nb\nc", "x\nb\ny", &[]).into_string();
        let expected = "<del>- a\n</del><ins>+ x\n</ins>  b\n<del>- c\n</del><ins>+ y\n</ins>";
        assert!(shown.contains(expected), "{shown}");
    }

    #[test]
    fn only_the_field_of_the_named_record_is_marked() {
        let inner = r#"{"type":"record","name":"a.Item","fields":[{"name":"id","type":"int"}]}"#;
        let avro = format!(
            r#"{{"name":"Order","fields":[{{"name":"item","type":{inner}}},{{"name":"id","type":"int"}}]}}"#
        );
        let json = r#"{"properties":{"item":{"properties":{"id":{}}},"id":{}}}"#;
        let [avro, json] =
            [&*avro, json].map(|it| crate::pages::schemas::subjects::pretty("AVRO", it));
        let proto = "message Order {\n  message Item {\n    int32 id = 1;\n  }\n  int32 id = 1;\n}";
        for (text, fields) in [
            (&*avro, ["Item.id", "Order.id"]),
            (&*json, ["item.id", "id"]),
            (proto, ["Item.id", "Order.id"]),
        ] {
            let ids = text.lines().enumerate().filter(|it| it.1.contains("id"));
            for (field, (expected, _)) in fields.into_iter().zip(ids) {
                let marks: Vec<bool> = declarations(text, &[field]).collect();
                let marked: Vec<usize> = (0..marks.len()).filter(|at| marks[*at]).collect();
                assert_eq!(marked, [expected], "{field} in {text}");
            }
        }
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
