//! The memory that a producer can make a broker hold. It is alone in its program, whose memory is measured.

use registry::{
    schema::{ParsedSchema, SchemaType},
    state::RegistryState,
};
use serde_json::json;

const MIB: usize = 1 << 20;

#[test]
fn payloads_and_parsed_schemas_take_bounded_memory() {
    let schema = ParsedSchema::parse(SchemaType::Json, r#"{"type":"array"}"#, &[]).unwrap();
    let mut grown = Vec::new();
    for (size, is_valid) in [(MIB, true), (16 * MIB, false)] {
        let payload = format!("[{}[]]", "[0],".repeat(size / 4));
        let check = || schema.validate(&[], payload.as_bytes()).is_ok();
        let (verdict, bytes) = measure(check);
        grown.push(("payload", bytes, (10 * size).min(3 * 16 * MIB), verdict == is_valid));
    }

    let mut state = RegistryState::default();
    for id in 0..8 {
        let names = (0..30_000).map(|index| format!(r#""{id}-{index}":{{"enum":["a","b",3]}}"#));
        let text = format!(r#"{{"properties":{{{}}}}}"#, Vec::from_iter(names).join(","));
        let key = json!({"keytype": "SCHEMA", "subject": "s", "version": id + 1}).to_string();
        let value = json!({"id": id, "schemaType": "JSON", "schema": text}).to_string();
        state.replay(id, 0, Some(key.as_bytes()), Some(value.as_bytes()));
    }
    let check = |id| state.parsed(state.by_id(id, "s").unwrap())?.validate(&[], b"{}");
    let (verdict, bytes) = measure(|| (0..8).try_for_each(check));
    grown.push(("schemas", bytes, 160 * MIB, verdict.is_ok()));
    let is_parsed = |id| state.by_id(id, "s").unwrap().is_parsed();
    assert_eq!([0, 7].map(is_parsed), [false, true]);

    grown.retain(|(_, bytes, limit, is_right)| limit < bytes || !is_right);
    assert_eq!(grown, []);
}

/// The result of `work`, and the most bytes by which the resident memory has grown meanwhile.
fn measure<T>(work: impl FnOnce() -> T) -> (T, usize) {
    std::fs::write("/proc/self/clear_refs", "5").unwrap();
    let before = peak();
    (work(), peak().saturating_sub(before))
}

fn peak() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
    let kib: usize = line.unwrap().trim_end_matches("kB").trim().parse().unwrap();
    kib << 10
}
