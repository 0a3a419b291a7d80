//! Properties of random schemas and values. The crate `apache-avro` is the independent reader and writer.

use std::hash::{DefaultHasher, Hash, Hasher};

use apache_avro::{
    reader::datum::GenericDatumReader, types::Value, writer::datum::GenericDatumWriter,
};
use proptest::{
    collection::vec,
    prelude::*,
    test_runner::{Config, RngSeed},
};

use super::*;

/// The source of the choices at one place of a schema or a value.
#[derive(Clone, Copy)]
struct Dice {
    place: u64,
    /// Another version changes a few of the choices, so that two versions are often compatible.
    version: u64,
}

/// A type's text, and a value of it as a default and in the JSON encoding.
struct Sample {
    label: String,
    ty: String,
    default: String,
    value: String,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Dice {
    fn at(self, key: impl Hash) -> Self {
        Self { place: hash((self.place, key)), ..self }
    }

    fn roll(self, key: &str, sides: usize) -> usize {
        let changed = hash((self.place, key, self.version));
        let roll = if changed.is_multiple_of(32) { changed >> 5 } else { hash((self.place, key)) };
        usize::try_from(roll % sides as u64).unwrap()
    }

    fn pick<T: Copy>(self, key: &str, choices: &[T]) -> T {
        choices[self.roll(key, choices.len())]
    }

    /// A name that no other place has, and the keys that define it.
    fn name(self) -> (String, String) {
        let name = format!("{}.T{:x}", self.pick("namespace", &["m", "n", "n.o"]), self.place);
        let extra = self.pick("extra", &["", ",'doc':'d'", ",'z':1.50,'y':{'b':1,'a':1e3}"]);
        (name.clone(), format!("'name':'{name}'{extra}"))
    }

    fn any(self, depth: usize) -> Sample {
        if self.roll("is union", 4) != 0 {
            return self.branch(depth);
        }
        let mut branches: Vec<_> =
            (0..=self.roll("branches", 3)).map(|index| self.at(index).branch(depth)).collect();
        branches.sort_by(|a, b| a.label.cmp(&b.label));
        branches.dedup_by(|a, b| a.label == b.label);
        let Sample { label, value, .. } = &branches[self.roll("branch", branches.len())];
        Sample {
            label: "union".to_owned(),
            ty: format!("[{}]", join(&branches, |branch| branch.ty.clone())),
            default: branches[0].default.clone(),
            value: if label == "null" { value.clone() } else { format!("{{'{label}':{value}}}") },
        }
    }

    fn branch(self, depth: usize) -> Sample {
        let plain = |label: &str, ty, value: &str| Sample {
            label: label.to_owned(),
            ty,
            default: value.to_owned(),
            value: value.to_owned(),
        };
        let (name, keys) = self.name();
        match self.roll("kind", if depth == 0 { 5 } else { 10 }) {
            0..3 => {
                let (label, value) = self.pick(
                    "primitive",
                    &[
                        ("null", "null"),
                        ("boolean", "true"),
                        ("int", "-70000"),
                        ("long", "9007199254740993"),
                        ("float", "0.5"),
                        ("double", "1.0E-9"),
                        ("bytes", "'\\u0001b'"),
                        ("string", "'é\\n'"),
                    ],
                );
                plain(label, format!("{{'type':'{label}'}}"), value)
            }
            3 => {
                let symbols = self
                    .pick("symbols", &["['A','B']", "['C','B','A']", "['B','A'],'default':'A'"]);
                let symbol = &symbols[1..4];
                plain(&name, format!("{{'type':'enum',{keys},'symbols':{symbols}}}"), symbol)
            }
            4 => {
                let size = self.roll("size", 3);
                let value = format!("'{}'", "x".repeat(size));
                plain(&name, format!("{{'type':'fixed',{keys},'size':{size}}}"), &value)
            }
            5 => {
                let item = self.at("item").any(depth - 1);
                Sample {
                    value: format!("[{0},{0}]", item.value),
                    ..plain("array", array(&item.ty), "[]")
                }
            }
            6 => {
                let item = self.at("item").any(depth - 1);
                let ty = format!("{{'type':'map','values':{}}}", item.ty);
                Sample { value: format!("{{'k':{}}}", item.value), ..plain("map", ty, "{}") }
            }
            _ => self.record(depth),
        }
    }

    fn record(self, depth: usize) -> Sample {
        let (label, keys) = self.name();
        let names =
            ["a", "b", "c"].into_iter().filter(|name| self.at(name).roll("is present", 3) != 0);
        let mut fields: Vec<_> = names.map(|name| (name, self.at(name).any(depth - 1))).collect();
        if self.roll("is recursive", 4) == 0 {
            let next = Sample {
                label: "union".to_owned(),
                ty: format!("['null','{label}']"),
                default: "null".to_owned(),
                value: "null".to_owned(),
            };
            fields.push(("next", next));
        }
        let declared = join(&fields, |(name, Sample { ty, default, .. })| {
            match self.at(name).roll("default", 2) {
                0 => format!("{{'name':'{name}','type':{ty}}}"),
                _ => format!("{{'default':{default},'name':'{name}','type':{ty}}}"),
            }
        });
        Sample {
            label,
            ty: format!("{{{keys},'type':'record','fields':[{declared}]}}"),
            default: format!(
                "{{{}}}",
                join(&fields, |(name, field)| format!("'{name}':{}", field.default))
            ),
            value: format!(
                "{{{}}}",
                join(&fields, |(name, field)| format!("'{name}':{}", field.value))
            ),
        }
    }
}

fn join<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    items.iter().map(text).collect::<Vec<_>>().join(",")
}

/// A schema, a value as JSON, and its payload.
fn sample(place: u64, version: u64) -> (AvroSchema, String, Vec<u8>) {
    let Sample { ty, value, .. } = Dice { place, version }.record(3);
    let schema = schema(&ty);
    let value = json(&value);
    let payload = schema.from_json(&value).unwrap();
    (schema, value, payload)
}

fn theirs(schema: &AvroSchema) -> apache_avro::Schema {
    apache_avro::Schema::parse_str(&schema.print()).unwrap()
}

fn read(schema: &apache_avro::Schema, mut payload: &[u8]) -> Value {
    let reader = GenericDatumReader::builder(schema).build().unwrap();
    let value = reader.read_value(&mut payload).unwrap();
    assert!(payload.is_empty());
    value
}

fn write(schema: &apache_avro::Schema, value: Value) -> Vec<u8> {
    let writer = GenericDatumWriter::builder(schema).build().unwrap();
    writer.write_value_to_vec(value).unwrap()
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(27), failure_persistence: None, ..Config::default() })]

    #[test]
    fn printing_and_parsing_agree(place: u64) {
        let (original, value, payload) = sample(place, 0);
        let printed = original.print();
        let normalized = original.normalized();
        prop_assert_eq!(schema(&printed).print(), printed);
        let normal = schema(&normalized);
        prop_assert_eq!(&normal.print(), &normalized);
        prop_assert_eq!(normal.normalized(), normalized);
        prop_assert_eq!(normal.to_json(&payload), Ok(value));
        prop_assert_eq!(compare(&normal, &original), Ok(vec![]));
    }

    #[test]
    fn the_encodings_agree_with_each_other_and_with_another_library(place: u64) {
        let (schema, value, payload) = sample(place, 0);
        prop_assert_eq!(schema.to_json(&payload), Ok(value));
        let theirs = theirs(&schema);
        prop_assert_eq!(write(&theirs, read(&theirs, &payload)), payload);
    }

    #[test]
    fn a_compatible_schema_reads_the_data(place: u64) {
        let (writer, _, payload) = sample(place, 0);
        let (reader, ..) = sample(place, 1);
        if compare(&reader, &writer).unwrap().is_empty() {
            let resolving = theirs(&reader);
            let value = read(&theirs(&writer), &payload).resolve(&resolving);
            prop_assert!(value.is_ok(), "{:?}: {} reads {}", value, reader.print(), writer.print());
            prop_assert_eq!(reader.validate(&write(&resolving, value.unwrap())), Ok(()));
        }
    }

    #[test]
    fn a_damaged_payload_is_refused_or_has_a_value(place: u64, changes in vec(any::<(usize, u8)>(), 1..4)) {
        let (schema, _, mut payload) = sample(place, 0);
        for (at, byte) in changes {
            let at = at % (payload.len() + 1);
            match payload.get_mut(at) {
                Some(old) => *old = byte,
                None => payload.push(byte),
            }
            for payload in [&payload[..], &payload[..at]] {
                let value = schema.to_json(payload);
                prop_assert_eq!(schema.validate(payload).err(), value.clone().err());
                prop_assert!(value.is_err() || schema.from_json(&value.unwrap()).is_ok());
            }
        }
    }
}

#[test]
fn the_random_versions_are_often_compatible_and_often_not() {
    let pairs = (0..100).map(|place| (sample(place, 1).0, sample(place, 0).0));
    let changed = pairs.filter(|(reader, writer)| reader.print() != writer.print());
    let verdicts: Vec<_> =
        changed.map(|(reader, writer)| compare(&reader, &writer).unwrap().is_empty()).collect();
    let compatible = verdicts.iter().filter(|verdict| **verdict).count();
    assert!(
        20 < compatible && 20 < verdicts.len() - compatible,
        "{compatible} of {}",
        verdicts.len()
    );
}
