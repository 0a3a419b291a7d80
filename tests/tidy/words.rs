//! Names and words that the product's code does not use.

use super::{all_sources, code, is_in_word, name};

/// The compiler warns of a deprecated function, but not of an old name for a type.
#[test]
fn only_released_rs_has_old_names() {
    let (released, others): (Vec<_>, Vec<_>) =
        (all_sources().into_iter()).partition(|path| path.ends_with("src/released.rs"));
    let released: String = released.iter().map(|path| code(path)).collect();
    let renamed = released.split(" as ").skip(1);
    let old_names: Vec<&str> = renamed.filter_map(|rest| words(rest).next()).collect();
    assert!(old_names.contains(&"Scene"), "{old_names:?}");
    let old_paths = [
        "cluster",
        "controller",
        "error",
        "metadata",
        "peer",
        "stream",
    ];
    for path in others {
        let (text, name) = (code(&path), name(&path));
        assert!(
            !text.contains("deprecated]") && !text.contains("(deprecated"),
            "{name}"
        );
        assert!(
            !text.contains("#[deprecated"),
            "{name}: move it to released.rs"
        );
        for line in text.lines().filter(|line| line.contains("released::")) {
            assert!(
                line.starts_with("pub use ") && line.ends_with("*;"),
                "{name}: {line}"
            );
        }
        for tree in use_trees(&text, "replication") {
            let is_old = |word: &&str| old_names.contains(word);
            assert_eq!(words(tree).find(is_old), None, "{name}");
            let is_old = |word: &&String| old_paths.contains(&word.as_str());
            assert_eq!(
                super::direction::branches(tree).iter().find(is_old),
                None,
                "{name}"
            );
        }
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_in_word(c))
        .filter(|word| !word.is_empty())
}

/// What follows `krate::` in each path or `use` tree that begins with it.
fn use_trees<'a>(text: &'a str, krate: &str) -> Vec<&'a str> {
    let root = format!("{krate}::");
    let starts = text.match_indices(&root);
    let starts = starts.filter(|(at, _)| !text[..*at].ends_with(|c| is_in_word(c) || c == ':'));
    let trees = starts.filter_map(|(at, _)| text[at + root.len()..].split([';', '(', '`']).next());
    trees.collect()
}
