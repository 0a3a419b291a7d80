//! Whatever is requested, compaction changes nothing that a client can see, and no id gets a second meaning.

use proptest::{
    collection::vec,
    prelude::*,
    sample::select,
    test_runner::{Config, RngSeed},
};

use crate::{foreign::open, *};

const SUBJECTS: [&str; 3] = ["a", "b", ":.c:a"];

/// Records that other registries may have left: old spellings, versions that only a CLEAR_SUBJECT hides,
/// and an id with two texts.
const INHERITED: &str = r#"
    {"keytype":"SCHEMA","subject":"a","version":1,"magic":0} {"id":1,"schema":"\"int\""}
    {"keytype":"SCHEMA","subject":"a","version":3,"magic":1} {"id":2,"schema":"\"long\""}
    {"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":3}
    {"keytype":"CLEAR_SUBJECT","subject":"a","magic":0} {"subject":"a"}
    {"version":1,"subject":"b","magic":1,"keytype":"SCHEMA"} {"id":3,"schema":"\"float\""}
    {"keytype":"SCHEMA","subject":"b","version":2,"magic":1,"seq":5,"node":0} {"id":4,"schema":"\"double\""}
    {"keytype":"DELETE_SUBJECT","subject":"b","magic":0} {"subject":"b","version":1}
    {"subject":"b","magic":0,"keytype":"CONFIG"} {"compatibilityLevel":"FULL"}
    {"keytype":"SCHEMA","subject":"a","version":2,"magic":1} {"id":4,"schema":"\"string\""}
"#;

fn requests() -> impl Strategy<Value = String> {
    let parts = (0..14, select(&SUBJECTS[..]), 0..4, 1..4, 1..8);
    parts.prop_map(|(kind, subject, schema, version, id)| {
        let body = record("R", &[&format!("f{schema}")]);
        match kind {
            0..3 => format!("POST /subjects/{subject}/versions {body}"),
            3 => format!("POST /subjects/{subject}/versions {}", referrer("S", "R", "a")),
            4 | 5 => format!(
                "POST /subjects/{subject}/versions {}",
                with(body, json!({"id": id, "version": version}))
            ),
            6 => format!("DELETE /subjects/{subject}"),
            7 => format!("DELETE /subjects/{subject}?permanent=true"),
            8 => format!("DELETE /subjects/{subject}/versions/{version}"),
            9 => format!("DELETE /subjects/{subject}/versions/{version}?permanent=true"),
            10 => format!(r#"PUT /mode/{subject}?force=true {{"mode":"IMPORT"}}"#),
            11 => format!("DELETE /mode/{subject}"),
            12 => format!(r#"PUT /config/{subject} {{"compatibility":"NONE"}}"#),
            _ => format!("DELETE /config/{subject}"),
        }
    })
}

/// All that a client can see, with the id that each context would assign next.
fn view(registry: &Registry) -> Vec<Result<Value, u64>> {
    let mut lines =
        vec!["GET /schemas?subjectPrefix=:*:&deleted=true".to_owned(), "GET /contexts".into()];
    for subject in SUBJECTS {
        lines.extend(["config", "mode"].map(|it| format!("GET /{it}/{subject}")));
    }
    lines.extend(
        ["", ":.c:"].map(|it| format!("POST /subjects/{it}new/versions {}", avro("\"null\""))),
    );
    let mut registry = registry.clone();
    let counts = format!("{:?}", registry.state.counts());
    let responses = lines.iter().map(|line| registry.call(line));
    responses.chain([Ok(counts.into())]).collect()
}

proptest! {
    #![proptest_config(Config {
        cases: std::env::var("CASES").ok().and_then(|it| it.parse().ok()).unwrap_or(24),
        rng_seed: RngSeed::Fixed(8081),
        failure_persistence: None,
        ..Config::default()
    })]

    #[test]
    fn a_log_compacted_at_any_offset_gives_the_same_state(is_inherited: bool, lines in vec(requests(), 0..80)) {
        let mut registry = if is_inherited { open(INHERITED).0 } else { Registry::default() };
        for line in &lines {
            let _ = registry.call(line);
        }
        let whole = view(&registry);
        for end in 0..=registry.end_offset {
            prop_assert_eq!(&view(&registry.compacted_below(end)), &whole, "below {}: {:#?}", end, registry.records(0));
        }
    }

    #[test]
    fn an_id_keeps_its_meaning_through_restarts(lines in vec(requests(), 0..120)) {
        let (mut registry, mut meanings) = (Registry::default(), HashMap::new());
        for line in &lines {
            match registry.call(line) {
                Ok(entry) if line.starts_with("POST") => {
                    let id = (line.contains(":.c:"), entry["id"].as_i64());
                    prop_assert_eq!(&*meanings.entry(id).or_insert(entry["guid"].clone()), &entry["guid"]);
                }
                Ok(_) => registry = registry.compacted(),
                Err(_) => {}
            }
        }
    }
}
