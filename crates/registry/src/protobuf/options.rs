//! Options as a descriptor has them: an encoded message such as `FieldOptions`, in which custom options are extensions.

use std::cell::Cell;
use std::collections::BTreeMap;

use super::builtin;
use super::syntax::{
    NAME_SIZE_MAX, NESTING_MAX, OptionDecl, OptionKey, OptionValue, Scalar, integer,
};
use super::types::{FieldKind, LinkedField, Presence, ScopeId, ScopeRole, TypeTree};
use super::wire::{self, Datum, Malformed, WireType};

/// The kind of declaration that has the options.
#[derive(Debug, Clone, Copy)]
pub(super) enum OptionTarget {
    File,
    Message,
    Field,
    Oneof,
    Enum,
    EnumValue,
    Service,
    Method,
}

/// Why an option cannot be encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Misfit {
    /// No import defines the option, or a field in its value.
    Unknown,
    WrongType,
}

type Encoded<T = Vec<u8>> = Result<T, Misfit>;
type Decoded<T> = Result<T, Malformed>;

/// The field `uninterpreted_option`, which only a compiler sets.
const UNINTERPRETED: i32 = 999;
/// The most bytes of names that one encoded byte may become. A packed value takes one byte, and its text repeats up to two names.
const EXPANSION_MAX: usize = 32;

impl OptionTarget {
    fn message_name(self) -> String {
        format!("google.protobuf.{self:?}Options")
    }

    /// Whether a standard option may have extensions from `types`, as `features.(pb.java)` is one.
    fn is_extensible(self, types: &TypeTree, option: &str) -> bool {
        let message = || types.by_full_name(&self.message_name());
        option == "features" && message().is_some_and(|it| types[it].field_named(option).is_some())
    }
}

/// Returns the message, and the options that are not in it: unknown ones, and those with a value of the wrong type.
pub(super) fn encode(
    types: &TypeTree,
    scope: ScopeId,
    target: OptionTarget,
    options: &[OptionDecl],
) -> (Vec<u8>, Vec<OptionDecl>) {
    let mut bytes = Vec::new();
    let mut others = Vec::new();
    for option in options {
        match OptionEncoder::option(types, scope, target, option) {
            Ok(field) => bytes.extend(field),
            Err(_) => others.push(option.clone()),
        }
    }
    (bytes, others)
}

/// Returns why an option cannot be encoded, or `None` if it can.
pub(super) fn misfit(
    types: &TypeTree,
    scope: ScopeId,
    target: OptionTarget,
    option: &OptionDecl,
) -> Option<Misfit> {
    OptionEncoder::option(types, scope, target, option).err()
}

/// Decodes options, with one spelling for each value, however it was encoded. Extensions that `types` lacks are skipped.
pub(super) fn decode(
    types: &TypeTree,
    target: OptionTarget,
    bytes: &[u8],
) -> Decoded<Vec<OptionDecl>> {
    let mut options = Vec::new();
    if bytes.is_empty() {
        return Ok(options);
    }
    let budget = Cell::new(EXPANSION_MAX * bytes.len() + 2 * NAME_SIZE_MAX);
    let is_custom =
        |field: &LinkedField| field.is_extension || target.is_extensible(types, &field.name);
    for (types, are_custom) in [(builtin::standard_options(), false), (types, true)] {
        let Some(message) = types.by_full_name(&target.message_name()) else {
            continue;
        };
        let decoder = OptionDecoder { types, budget: &budget };
        let is_wanted =
            |field: &LinkedField| is_custom(field) == are_custom && field.number != UNINTERPRETED;
        for (key, values) in decoder.entries(message, bytes, 0, &is_wanted)? {
            options.extend(
                values.into_iter().map(|value| OptionDecl { path: vec![key.clone()], value }),
            );
        }
    }
    Ok(options)
}

/// Returns the canonical spelling of a number of this type: `16` for `0x10`, `1` for `1.0`.
pub(super) fn respelled(scalar: Scalar, word: &str) -> Option<String> {
    Some(word_of(scalar, bits_of(scalar, word)?))
}

struct OptionEncoder<'a> {
    types: &'a TypeTree,
    /// The scope in which the names of extensions are resolved.
    scope: ScopeId,
}

impl OptionEncoder<'_> {
    fn option(
        types: &TypeTree,
        scope: ScopeId,
        target: OptionTarget,
        option: &OptionDecl,
    ) -> Encoded {
        let encoder = match option.path.first() {
            Some(OptionKey::Extension(_)) => OptionEncoder { types, scope },
            Some(OptionKey::Field(name)) if target.is_extensible(types, name) => {
                OptionEncoder { types, scope }
            }
            _ => OptionEncoder { types: builtin::standard_options(), scope: 0 },
        };
        let message = encoder.types.by_full_name(&target.message_name());
        encoder.path(message.ok_or(Misfit::Unknown)?, &option.path, &option.value)
    }

    fn path(&self, message: ScopeId, path: &[OptionKey], value: &OptionValue) -> Encoded {
        let (key, inner) = path.split_first().ok_or(Misfit::Unknown)?;
        if let OptionKey::Extension(url) = key
            && let Some((_, name)) = url.split_once('/')
            && inner.is_empty()
        {
            let content = self.types.by_full_name(name).ok_or(Misfit::Unknown)?;
            return self.any(message, url, content, value);
        }
        let field = self.field(message, key).ok_or(Misfit::Unknown)?;
        let mut out = Vec::new();
        match (inner, value, field.kind) {
            ([], OptionValue::List(values), _) if field.presence == Presence::Repeated => {
                values.iter().try_for_each(|value| self.value(&mut out, field, value))?;
            }
            ([], ..) => self.value(&mut out, field, value)?,
            (_, _, FieldKind::Message(id) | FieldKind::Group(id)) => {
                write(&mut out, field, 0, &self.path(id, inner, value)?)
            }
            _ => return Err(Misfit::WrongType),
        }
        Ok(out)
    }

    /// Encodes the fields of an `Any` that is spelled `[url] { .. }`.
    fn any(&self, any: ScopeId, url: &str, content: ScopeId, value: &OptionValue) -> Encoded {
        let field = |name| self.types[any].field_named(name).ok_or(Misfit::WrongType);
        let mut out = Vec::new();
        write(&mut out, field("type_url")?, 0, url.as_bytes());
        write(&mut out, field("value")?, 0, &self.message(content, value)?);
        Ok(out)
    }

    fn message(&self, id: ScopeId, value: &OptionValue) -> Encoded {
        let OptionValue::Message(entries) = value else {
            return Err(Misfit::WrongType);
        };
        let fields =
            entries.iter().map(|(key, value)| self.path(id, std::slice::from_ref(key), value));
        Ok(fields.collect::<Result<Vec<_>, _>>()?.concat())
    }

    fn field(&self, message: ScopeId, key: &OptionKey) -> Option<&LinkedField> {
        match key {
            OptionKey::Field(name) => {
                let scope = &self.types[message];
                // The text format calls a group by the name of its type.
                let group = || {
                    scope
                        .field_named(&name.to_ascii_lowercase())
                        .filter(|it| matches!(it.kind, FieldKind::Group(_)))
                };
                scope
                    .field_named(name)
                    .or_else(group)
                    .filter(|it| !it.is_extension && name != "uninterpreted_option")
            }
            OptionKey::Extension(name) => {
                let (extended, field) = self.types.resolve_extension(self.scope, name)?;
                (*extended == message).then_some(field)
            }
        }
    }

    fn value(&self, out: &mut Vec<u8>, field: &LinkedField, value: &OptionValue) -> Encoded<()> {
        match (field.kind, value) {
            (FieldKind::Scalar(Scalar::String | Scalar::Bytes), OptionValue::Text(bytes)) => {
                write(out, field, 0, bytes)
            }
            (FieldKind::Scalar(scalar), OptionValue::Word(word)) => write(
                out,
                field,
                bits_of(scalar, word).ok_or_else(|| misfit_of(scalar, word))?,
                &[],
            ),
            (FieldKind::Enum(id), OptionValue::Word(word)) => {
                let constant =
                    self.types[id].field_named(word).map(|it| i64::from(it.number).cast_unsigned());
                write(
                    out,
                    field,
                    constant.or_else(|| bits_of(Scalar::Int32, word)).ok_or(Misfit::WrongType)?,
                    &[],
                );
            }
            (FieldKind::Message(id) | FieldKind::Group(id), _) => {
                write(out, field, 0, &self.message(id, value)?)
            }
            _ => return Err(Misfit::WrongType),
        }
        Ok(())
    }
}

/// Classifies a word that [`bits_of`] refuses. The text format's spellings, and Java's of large unsigned numbers, have the right type.
fn misfit_of(scalar: Scalar, word: &str) -> Misfit {
    let is_right = match scalar {
        Scalar::Bool => ["t", "True", "1", "f", "False", "0"].contains(&word),
        Scalar::Double | Scalar::Float => integer(word).is_some(),
        Scalar::Uint32 | Scalar::Fixed32 => bits_of(Scalar::Int32, word).is_some(),
        Scalar::Uint64 | Scalar::Fixed64 => bits_of(Scalar::Int64, word).is_some(),
        _ => false,
    };
    if is_right { Misfit::Unknown } else { Misfit::WrongType }
}

pub(super) fn is_value(scalar: Scalar, word: &str) -> bool {
    bits_of(scalar, word).is_some() || misfit_of(scalar, word) == Misfit::Unknown
}

fn write(out: &mut Vec<u8>, field: &LinkedField, bits: u64, bytes: &[u8]) {
    wire::write(out, field.number, Datum { wire_type: WireType::of(field.kind), bits, bytes });
}

struct OptionDecoder<'a> {
    types: &'a TypeTree,
    /// The bytes of names that may still be produced.
    budget: &'a Cell<usize>,
}

impl OptionDecoder<'_> {
    /// Returns the fields that occur in an encoded message, ordered by number.
    fn entries(
        &self,
        message: ScopeId,
        mut input: &[u8],
        depth: usize,
        is_wanted: &dyn Fn(&LinkedField) -> bool,
    ) -> Decoded<Vec<(OptionKey, Vec<OptionValue>)>> {
        if NESTING_MAX < depth {
            return Err("an option is nested too deep");
        }
        let mut found: BTreeMap<i32, (&LinkedField, Vec<Datum<'_>>)> = BTreeMap::new();
        while !input.is_empty() {
            let (number, mut datum) = wire::field(&mut input)?;
            let Some(field) = self.types[message].field(number).filter(|it| is_wanted(it)) else {
                continue;
            };
            let (_, data) = found.entry(number).or_insert((field, Vec::new()));
            let expected = WireType::of(field.kind);
            if datum.wire_type == expected {
                data.push(datum);
            } else if expected.is_number() {
                while !datum.bytes.is_empty() {
                    data.push(wire::value(&mut datum.bytes, expected)?);
                }
            }
        }
        let mut entries = Vec::new();
        for (field, data) in found.into_values() {
            let key = if field.is_extension { OptionKey::Extension } else { OptionKey::Field };
            let values = self.values(field, &data, depth)?;
            entries.push((key(field.name.clone()), values));
        }
        Ok(entries)
    }

    fn values(
        &self,
        field: &LinkedField,
        data: &[Datum<'_>],
        depth: usize,
    ) -> Decoded<Vec<OptionValue>> {
        let value = |datum: &Datum<'_>| self.value(field, datum, depth);
        let Some(last) = data.last() else {
            return Ok(Vec::new());
        };
        Ok(match (field.presence, field.kind) {
            (Presence::Repeated, kind) => {
                let mut values = data.iter().map(value).collect::<Result<Vec<_>, _>>()?;
                if kind.id().is_some_and(|id| self.types[id].role == ScopeRole::MapEntry) {
                    values.sort();
                }
                values
            }
            // The parts of a message are merged: `(a).b = 1` and `(a).c = 2` are two parts.
            (_, FieldKind::Message(_) | FieldKind::Group(_)) => {
                let parts: Vec<_> = data.iter().map(|it| it.bytes).collect();
                vec![value(&Datum { bytes: &parts.concat(), ..*last })?]
            }
            (Presence::Implicit, _) if last.bits == 0 && last.bytes.is_empty() => Vec::new(),
            _ => vec![value(last)?],
        })
    }

    fn value(&self, field: &LinkedField, datum: &Datum<'_>, depth: usize) -> Decoded<OptionValue> {
        self.spend(&field.name)?;
        Ok(match field.kind {
            FieldKind::Scalar(Scalar::String | Scalar::Bytes) => {
                OptionValue::Text(datum.bytes.to_vec())
            }
            FieldKind::Scalar(scalar) => OptionValue::Word(word_of(scalar, datum.bits)),
            FieldKind::Enum(id) => match self.types[id].field(low(datum.bits).cast_signed()) {
                Some(constant) => {
                    self.spend(&constant.name)?;
                    OptionValue::Word(constant.name.clone())
                }
                None => OptionValue::Word(word_of(Scalar::Int32, datum.bits)),
            },
            FieldKind::Message(id) | FieldKind::Group(id) => {
                let entry = |(key, mut values): (OptionKey, Vec<OptionValue>)| match values.len() {
                    0 | 1 => Some((key, values.pop()?)),
                    _ => Some((key, OptionValue::List(values))),
                };
                let entries = self.entries(id, datum.bytes, depth + 1, &|_| true)?;
                OptionValue::Message(entries.into_iter().filter_map(entry).collect())
            }
        })
    }

    fn spend(&self, name: &str) -> Decoded<()> {
        let left = self.budget.get().checked_sub(name.len());
        self.budget.set(left.ok_or("an option is too large as text")?);
        Ok(())
    }
}

/// Returns a value's number on the wire, or `None` if `word` is no value of this type.
fn bits_of(scalar: Scalar, word: &str) -> Option<u64> {
    // The text format allows `1.5f`.
    let float = if word.ends_with("inf") { word } else { word.trim_end_matches(['f', 'F']) };
    let signed = || i64::try_from(integer(word)?).ok();
    let narrow = || signed().filter(|it| i32::try_from(*it).is_ok());
    let zigzag = |it: i64| ((it << 1) ^ (it >> 63)).cast_unsigned();
    match scalar {
        Scalar::Double => float.parse().ok().map(f64::to_bits),
        Scalar::Float => float.parse().ok().map(|it| f32::to_bits(it).into()),
        Scalar::Int32 | Scalar::Sfixed32 => narrow().map(i64::cast_unsigned),
        Scalar::Int64 | Scalar::Sfixed64 => signed().map(i64::cast_unsigned),
        Scalar::Sint32 => narrow().map(zigzag),
        Scalar::Sint64 => signed().map(zigzag),
        Scalar::Uint32 | Scalar::Fixed32 => u32::try_from(integer(word)?).ok().map(u64::from),
        Scalar::Uint64 | Scalar::Fixed64 => u64::try_from(integer(word)?).ok(),
        Scalar::Bool => word.parse::<bool>().ok().map(u64::from),
        _ => None,
    }
}

fn word_of(scalar: Scalar, bits: u64) -> String {
    let unzigzag = |it: u64| (it >> 1).cast_signed() ^ -(it & 1).cast_signed();
    let float = |it: String| it.trim_end_matches(".0").to_ascii_lowercase();
    match scalar {
        Scalar::Double => float(format!("{:?}", f64::from_bits(bits))),
        Scalar::Float => float(format!("{:?}", f32::from_bits(low(bits)))),
        Scalar::Int32 | Scalar::Sfixed32 => low(bits).cast_signed().to_string(),
        Scalar::Int64 | Scalar::Sfixed64 => bits.cast_signed().to_string(),
        Scalar::Sint32 => unzigzag(low(bits).into()).to_string(),
        Scalar::Sint64 => unzigzag(bits).to_string(),
        Scalar::Uint32 | Scalar::Fixed32 => low(bits).to_string(),
        Scalar::Bool => (bits != 0).to_string(),
        _ => bits.to_string(),
    }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "Protobuf cuts a varint to the width of its field"
)]
fn low(bits: u64) -> u32 {
    bits as u32
}
