//! The decoder of Avro's binary encoding, which checks a payload or prints it as JSON.
//!
//! A null and an empty record take no bytes, so a few bytes can claim any number of values. The payload's size therefore bounds the
//! count of its values, and nothing is allocated for a claimed size.

use std::fmt::{self, Display};
use std::io::Write;

use super::bounds::DEPTH_MAX;
use super::fault::AvroFault;
use super::logical::LogicalType;
use super::model::{AvroField, AvroKind, AvroModel, AvroType, NamedBody, NamedType};
use super::number;
use crate::json::output::{BoundedText, JsonStyle};
use crate::json::{Json, Quoted};
use crate::source::{InvalidInput, Result, spend};

/// A payload may hold this many values, and [`VALUES_PER_BYTE`] more for each of its bytes.
const VALUES_MIN: u64 = 1000;
const VALUES_PER_BYTE: u64 = 16;

/// A receiver of the JSON text, piece by piece.
trait JsonSink {
    fn write(&mut self, piece: impl Display) -> Result<(), AvroFault>;
}

/// A sink that formats nothing, so that the compiler leaves only the decoder's checks.
struct NullSink;

struct AvroDecoder<'a, O> {
    definitions: &'a [NamedType],
    rest: &'a [u8],
    values_left: u64,
    style: JsonStyle,
    sink: O,
}

pub(super) fn validate(model: &AvroModel, payload: &[u8]) -> Result<()> {
    decode(model, payload, JsonStyle::Standard, NullSink).map(drop)
}

pub(super) fn to_json(model: &AvroModel, payload: &[u8], style: JsonStyle) -> Result<String> {
    decode(model, payload, style, BoundedText::of(payload))?.finish()
}

fn decode<O: JsonSink>(model: &AvroModel, payload: &[u8], style: JsonStyle, sink: O) -> Result<O> {
    let mut decoder = AvroDecoder {
        definitions: &model.definitions,
        rest: payload,
        values_left: VALUES_MIN + VALUES_PER_BYTE * payload.len() as u64,
        style,
        sink,
    };
    if model.is_bare() {
        let logical = LogicalType::in_style(style, &model.root, &model.definitions);
        match logical.and_then(|it| it.of_bytes(payload)) {
            Some(json) => decoder.sink.write(json)?,
            None => decoder.sink.write(Latin1Json(payload))?,
        }
        return Ok(decoder.sink);
    }
    decoder.value(&model.root, 0)?;
    match decoder.rest.len() {
        0 => Ok(decoder.sink),
        size => Err(InvalidInput::new(format_args!(
            "the value ends after {} of the payload's {} bytes",
            payload.len() - size,
            payload.len()
        ))),
    }
}

impl<'a, O: JsonSink> AvroDecoder<'a, O> {
    fn value(&mut self, ty: &AvroType, depth: usize) -> Result<(), AvroFault> {
        if DEPTH_MAX < depth {
            return Err(AvroFault::too_deep());
        }
        if !spend(&mut self.values_left, 1) {
            return Err(AvroFault::new("too many values for the payload's size"));
        }
        if let Some(logical) = LogicalType::in_style(self.style, ty, self.definitions)
            && let Some(json) = self.logical(logical, ty)
        {
            return self.sink.write(json);
        }
        match &ty.kind {
            AvroKind::Null => self.sink.write("null"),
            AvroKind::Boolean => match self.chunk()? {
                [byte @ (0 | 1)] => self.sink.write(byte == 1),
                _ => Err(AvroFault::new("a boolean is neither 0 nor 1")),
            },
            AvroKind::Int => self.int().and_then(|value| self.sink.write(value)),
            AvroKind::Long => self.long().and_then(|value| self.sink.write(value)),
            AvroKind::Float => {
                self.chunk().and_then(|bytes| self.sink.write(JsonFloat(f32::from_le_bytes(bytes))))
            }
            AvroKind::Double => {
                self.chunk().and_then(|bytes| self.sink.write(JsonFloat(f64::from_le_bytes(bytes))))
            }
            AvroKind::Bytes => self.bytes().and_then(|bytes| self.sink.write(Latin1Json(bytes))),
            AvroKind::String => self.string().and_then(|text| self.sink.write(Quoted(text))),
            AvroKind::Array(item) => self.blocks(['[', ']'], |decoder, index| {
                decoder.value(item, depth + 1).map_err(|fault| fault.in_item(index))
            }),
            AvroKind::Map(item) => self.blocks(['{', '}'], |decoder, _| {
                let key = decoder.string()?;
                decoder.member(key, item, depth + 1)
            }),
            AvroKind::Union(branches) => self.union(branches, depth + 1),
            AvroKind::Named(index) => match &self.definitions[*index].body {
                NamedBody::Record { fields, .. } => self.record(fields, depth + 1),
                NamedBody::Enum { symbols, .. } => {
                    let symbol = self.one_of(symbols, "the enum has no symbol")?;
                    self.sink.write(Quoted(symbol))
                }
                NamedBody::Fixed { size } => {
                    self.take(*size).and_then(|bytes| self.sink.write(Latin1Json(bytes)))
                }
            },
        }
    }

    /// Decodes a value of a logical type. Returns `None`, and consumes nothing, if the value has no readable form.
    fn logical(&mut self, logical: LogicalType, ty: &AvroType) -> Option<Json> {
        let before = self.rest;
        let json = match logical {
            LogicalType::Decimal { size: None, .. } => self.bytes().map(|it| logical.of_bytes(it)),
            LogicalType::Decimal { size: Some(size), .. } => {
                self.take(size).map(|it| logical.of_bytes(it))
            }
            LogicalType::Uuid => self.chunk::<16>().map(|it| logical.of_bytes(&it)),
            _ if ty.kind == AvroKind::Int => self.int().map(|it| logical.of_number(it.into())),
            _ => self.long().map(|it| logical.of_number(it)),
        };
        json.ok().flatten().or_else(|| {
            self.rest = before;
            None
        })
    }

    fn record(&mut self, fields: &[AvroField], depth: usize) -> Result<(), AvroFault> {
        self.sink.write('{')?;
        for (index, field) in fields.iter().enumerate() {
            self.separate(index)?;
            self.member(&field.name, &field.ty, depth)?;
        }
        self.sink.write('}')
    }

    fn member(&mut self, name: &str, ty: &AvroType, depth: usize) -> Result<(), AvroFault> {
        self.sink.write(format_args!("{}:", Quoted(name)))?;
        self.value(ty, depth).map_err(|fault| fault.in_member(name))
    }

    fn union(&mut self, branches: &[AvroType], depth: usize) -> Result<(), AvroFault> {
        let branch = self.one_of(branches, "the union has no branch")?;
        if matches!(branch.kind, AvroKind::Null) {
            return self.sink.write("null");
        }
        self.sink.write(format_args!("{{{}:", Quoted(branch.kind.label(self.definitions))))?;
        self.value(branch, depth)?;
        self.sink.write('}')
    }

    /// Reads the blocks of an array or a map.
    fn blocks(
        &mut self,
        [open, close]: [char; 2],
        item: impl Fn(&mut Self, usize) -> Result<(), AvroFault>,
    ) -> Result<(), AvroFault> {
        self.sink.write(open)?;
        let mut index = 0;
        loop {
            let count = self.long()?;
            if count == 0 {
                return self.sink.write(close);
            }
            // A negative count is followed by the block's size. That size is checked, because a reader that skips the block trusts it.
            let size = if count < 0 { Some(self.size()?) } else { None };
            let size_before = self.rest.len();
            for _ in 0..count.unsigned_abs() {
                self.separate(index)?;
                item(self, index)?;
                index += 1;
            }
            if size.is_some_and(|size| size != size_before - self.rest.len()) {
                return Err(AvroFault::new("a block's size is not that of its items"));
            }
        }
    }

    fn separate(&mut self, index: usize) -> Result<(), AvroFault> {
        self.sink.write(if index == 0 { "" } else { "," })
    }

    fn one_of<'t, T>(&mut self, choices: &'t [T], reason: &str) -> Result<&'t T, AvroFault> {
        let index = self.int()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| AvroFault::new(format_args!("{reason} {index}")))
    }

    fn string(&mut self) -> Result<&'a str, AvroFault> {
        str::from_utf8(self.bytes()?).map_err(|_| AvroFault::new("a string is not UTF-8"))
    }

    fn bytes(&mut self) -> Result<&'a [u8], AvroFault> {
        let size = self.size()?;
        self.take(size)
    }

    #[inline(always)]
    fn size(&mut self) -> Result<usize, AvroFault> {
        usize::try_from(self.long()?).map_err(|_| AvroFault::new("a size is negative"))
    }

    fn int(&mut self) -> Result<i32, AvroFault> {
        // An int of more than five bytes is refused even if its value fits, because Java reads at most five.
        let size_before = self.rest.len();
        let value = i32::try_from(self.long()?).ok().filter(|_| size_before - self.rest.len() <= 5);
        value.ok_or_else(|| AvroFault::new("an int has more than 32 bits"))
    }

    /// Reads a zigzag varint.
    #[inline(always)]
    fn long(&mut self) -> Result<i64, AvroFault> {
        let mut zigzag = 0_u64;
        let mut shift = 0;
        loop {
            let [byte] = self.chunk()?;
            if shift == 63 && 1 < byte {
                return Err(AvroFault::new("a number has more than 64 bits"));
            }
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
            shift += 7;
        }
    }

    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], AvroFault> {
        let (chunk, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*chunk)
    }

    #[inline(always)]
    fn take(&mut self, size: usize) -> Result<&'a [u8], AvroFault> {
        self.rest.split_off(..size).ok_or_else(truncated)
    }
}

fn truncated() -> AvroFault {
    AvroFault::new("the payload ends early")
}

impl JsonSink for NullSink {
    fn write(&mut self, _: impl Display) -> Result<(), AvroFault> {
        Ok(())
    }
}

impl JsonSink for BoundedText {
    fn write(&mut self, piece: impl Display) -> Result<(), AvroFault> {
        write!(self, "{piece}").map_err(AvroFault::new)
    }
}

struct JsonFloat<F>(F);

impl<F: Into<f64> + Copy + fmt::Debug + fmt::UpperExp> Display for JsonFloat<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(&number::float(self.0), f)
    }
}

/// Bytes as a JSON string, each as the code point of its value.
struct Latin1Json<'a>(&'a [u8]);

impl Display for Latin1Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: String = self.0.iter().copied().map(char::from).collect();
        Display::fmt(&Quoted(&text), f)
    }
}
