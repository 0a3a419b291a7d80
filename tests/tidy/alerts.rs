//! The alert rules in `prometheus/`.

use super::{anchors, is_in_word, read, root};

/// The text of all rule files.
pub(super) fn rules() -> String {
    let file = |name: &str| read(&root().join(format!("prometheus/{name}-alerts.yml")));
    ["cluster", "disk", "tiered"].map(file).concat()
}

#[test]
fn every_alert_links_to_its_section_of_the_runbook() {
    let sections = anchors(&read(&root().join("docs/alerts.md")));
    let text = rules();
    let mut count = 0;
    for rule in text.split("- alert: ").skip(1) {
        let anchor = rule.lines().next().unwrap_or_default().to_lowercase();
        let link = format!("runbook: docs/alerts.md#{anchor}\n");
        assert!(rule.contains(&link), "{anchor} lacks {link}");
        assert!(sections.contains(&anchor), "docs/alerts.md lacks {anchor}");
        count += 1;
    }
    assert!(20 < count, "{count}");
}

/// The Helm chart scopes the rules by replacing `{}` and `,}`. Another selector would see all clusters.
#[test]
fn every_selector_has_a_place_for_more_labels() {
    let text = rules();
    let mut count = 0;
    for rule in text.split(" expr: ").skip(1) {
        let (expr, _) = rule.split_once(" labels:").expect("a severity");
        for word in expr.split_inclusive(|c: char| !is_in_word(c)) {
            let name = word.trim_end_matches(|c: char| !is_in_word(c));
            let prefixes = ["kafka_", "sordini_", "process_"];
            if name == "up" || prefixes.iter().any(|it| name.starts_with(it)) {
                assert!(word.ends_with('{'), "{name} lacks its braces");
                count += 1;
            }
        }
        for (at, _) in expr.match_indices('}') {
            assert!(expr[..at].ends_with(['{', ',']), "no comma in {expr}");
        }
    }
    assert!(20 < count, "{count}");
}
