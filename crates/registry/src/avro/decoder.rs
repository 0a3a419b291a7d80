//! Reads Avro's binary encoding, to check it or to print it as JSON.
//!
//! A null and an empty record take no bytes, so a few bytes can claim any number of values. The payload's size therefore bounds the
//! count of its values, and nothing is allocated for a claimed size.

use std::{
    fmt::{self, Display},
    io::Write,
};

use super::{
    bounds::{DEPTH_MAX, spend},
    fault::Fault,
    logical::Logical,
    model::{Body, Definition, Field, Kind, Model, Type},
    number,
};
use crate::{
    json::{
        Json, Quoted,
        output::{Style, Text},
    },
    source::Invalid,
};

/// A payload may hold this many values, and [`VALUES_PER_BYTE`] more for each of its bytes.
const VALUES_MIN: u64 = 1000;
const VALUES_PER_BYTE: u64 = 16;

/// Takes the JSON text, piece by piece.
trait Output {
    fn write(&mut self, piece: impl Display) -> Result<(), Fault>;
}

/// Formats nothing, so the compiler leaves only the checks of the decoder.
struct Discard;

struct Decoder<'a, O> {
    definitions: &'a [Definition],
    rest: &'a [u8],
    values_left: u64,
    style: Style,
    output: O,
}

pub(super) fn validate(model: &Model, payload: &[u8]) -> Result<(), Invalid> {
    decode(model, payload, Style::Standard, Discard).map(drop)
}

pub(super) fn to_json(model: &Model, payload: &[u8], style: Style) -> Result<String, Invalid> {
    decode(model, payload, style, Text::of(payload))?.finish()
}

fn decode<O: Output>(model: &Model, payload: &[u8], style: Style, output: O) -> Result<O, Invalid> {
    let mut decoder = Decoder {
        definitions: &model.definitions,
        rest: payload,
        values_left: VALUES_MIN + VALUES_PER_BYTE * payload.len() as u64,
        style,
        output,
    };
    if model.is_bare() {
        let logical =
            Logical::of(&model.root, &model.definitions).filter(|_| style == Style::Readable);
        match logical.and_then(|it| it.of_bytes(payload)) {
            Some(json) => decoder.output.write(json)?,
            None => decoder.output.write(Latin1(payload))?,
        }
        return Ok(decoder.output);
    }
    decoder.value(&model.root, 0)?;
    match decoder.rest.len() {
        0 => Ok(decoder.output),
        size => Err(Invalid::new(format_args!(
            "the value ends after {} of the payload's {} bytes",
            payload.len() - size,
            payload.len()
        ))),
    }
}

impl<'a, O: Output> Decoder<'a, O> {
    fn value(&mut self, ty: &Type, depth: usize) -> Result<(), Fault> {
        if DEPTH_MAX < depth {
            return Err(Fault::too_deep());
        }
        if !spend(&mut self.values_left, 1) {
            return Err(Fault::new("too many values for the payload's size"));
        }
        if self.style == Style::Readable
            && let Some(json) = self.logical(ty)
        {
            return self.output.write(json);
        }
        match &ty.kind {
            Kind::Null => self.output.write("null"),
            Kind::Boolean => match self.chunk()? {
                [byte @ (0 | 1)] => self.output.write(byte == 1),
                _ => Err(Fault::new("a boolean is neither 0 nor 1")),
            },
            Kind::Int => self.int().and_then(|value| self.output.write(value)),
            Kind::Long => self.long().and_then(|value| self.output.write(value)),
            Kind::Float => {
                self.chunk().and_then(|bytes| self.output.write(Float(f32::from_le_bytes(bytes))))
            }
            Kind::Double => {
                self.chunk().and_then(|bytes| self.output.write(Float(f64::from_le_bytes(bytes))))
            }
            Kind::Bytes => self.bytes().and_then(|bytes| self.output.write(Latin1(bytes))),
            Kind::String => self.string().and_then(|text| self.output.write(Quoted(text))),
            Kind::Array(item) => self.blocks(['[', ']'], |decoder, index| {
                decoder.value(item, depth + 1).map_err(|fault| fault.in_item(index))
            }),
            Kind::Map(item) => self.blocks(['{', '}'], |decoder, _| {
                let key = decoder.string()?;
                decoder.member(key, item, depth + 1)
            }),
            Kind::Union(branches) => self.union(branches, depth + 1),
            Kind::Named(index) => match &self.definitions[*index].body {
                Body::Record { fields, .. } => self.record(fields, depth + 1),
                Body::Enum { symbols, .. } => {
                    let symbol = self.one_of(symbols, "the enum has no symbol")?;
                    self.output.write(Quoted(symbol))
                }
                Body::Fixed { size } => {
                    self.take(*size).and_then(|bytes| self.output.write(Latin1(bytes)))
                }
            },
        }
    }

    /// Takes a value only if it has a logical type's form.
    fn logical(&mut self, ty: &Type) -> Option<Json> {
        let logical = Logical::of(ty, self.definitions)?;
        let before = self.rest;
        let json = match logical {
            Logical::Decimal { size: None, .. } => self.bytes().map(|it| logical.of_bytes(it)),
            Logical::Decimal { size: Some(size), .. } => {
                self.take(size).map(|it| logical.of_bytes(it))
            }
            Logical::Uuid => self.chunk::<16>().map(|it| logical.of_bytes(&it)),
            _ if ty.kind == Kind::Int => self.int().map(|it| logical.of_number(it.into())),
            _ => self.long().map(|it| logical.of_number(it)),
        };
        json.ok().flatten().or_else(|| {
            self.rest = before;
            None
        })
    }

    fn record(&mut self, fields: &[Field], depth: usize) -> Result<(), Fault> {
        self.output.write('{')?;
        for (index, field) in fields.iter().enumerate() {
            self.separate(index)?;
            self.member(&field.name, &field.ty, depth)?;
        }
        self.output.write('}')
    }

    fn member(&mut self, name: &str, ty: &Type, depth: usize) -> Result<(), Fault> {
        self.output.write(format_args!("{}:", Quoted(name)))?;
        self.value(ty, depth).map_err(|fault| fault.in_member(name))
    }

    fn union(&mut self, branches: &[Type], depth: usize) -> Result<(), Fault> {
        let branch = self.one_of(branches, "the union has no branch")?;
        if matches!(branch.kind, Kind::Null) {
            return self.output.write("null");
        }
        self.output.write(format_args!("{{{}:", Quoted(branch.kind.label(self.definitions))))?;
        self.value(branch, depth)?;
        self.output.write('}')
    }

    /// Reads the blocks of an array or a map.
    fn blocks(
        &mut self,
        [open, close]: [char; 2],
        item: impl Fn(&mut Self, usize) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        self.output.write(open)?;
        let mut index = 0;
        loop {
            let count = self.long()?;
            if count == 0 {
                return self.output.write(close);
            }
            // A negative count is followed by the block's size. A reader that skips the block trusts it.
            let size = if count < 0 { Some(self.size()?) } else { None };
            let size_before = self.rest.len();
            for _ in 0..count.unsigned_abs() {
                self.separate(index)?;
                item(self, index)?;
                index += 1;
            }
            if size.is_some_and(|size| size != size_before - self.rest.len()) {
                return Err(Fault::new("a block's size is not that of its items"));
            }
        }
    }

    fn separate(&mut self, index: usize) -> Result<(), Fault> {
        self.output.write(if index == 0 { "" } else { "," })
    }

    fn one_of<'t, T>(&mut self, choices: &'t [T], reason: &str) -> Result<&'t T, Fault> {
        let index = self.int()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| Fault::new(format_args!("{reason} {index}")))
    }

    fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| Fault::new("a string is not UTF-8"))
    }

    fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let size = self.size()?;
        self.take(size)
    }

    #[inline(always)]
    fn size(&mut self) -> Result<usize, Fault> {
        usize::try_from(self.long()?).map_err(|_| Fault::new("a size is negative"))
    }

    fn int(&mut self) -> Result<i32, Fault> {
        // Java reads at most five bytes, even if the further ones add nothing.
        let size_before = self.rest.len();
        let value = i32::try_from(self.long()?).ok().filter(|_| size_before - self.rest.len() <= 5);
        value.ok_or_else(|| Fault::new("an int has more than 32 bits"))
    }

    /// Reads a zigzag varint.
    #[inline(always)]
    fn long(&mut self) -> Result<i64, Fault> {
        let mut zigzag = 0_u64;
        let mut shift = 0;
        loop {
            let [byte] = self.chunk()?;
            if shift == 63 && 1 < byte {
                return Err(Fault::new("a number has more than 64 bits"));
            }
            zigzag |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
            shift += 7;
        }
    }

    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], Fault> {
        let (chunk, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*chunk)
    }

    #[inline(always)]
    fn take(&mut self, size: usize) -> Result<&'a [u8], Fault> {
        self.rest.split_off(..size).ok_or_else(truncated)
    }
}

fn truncated() -> Fault {
    Fault::new("the payload ends early")
}

impl Output for Discard {
    fn write(&mut self, _: impl Display) -> Result<(), Fault> {
        Ok(())
    }
}

impl Output for Text {
    fn write(&mut self, piece: impl Display) -> Result<(), Fault> {
        write!(self, "{piece}").map_err(Fault::new)
    }
}

struct Float<F>(F);

impl<F: Into<f64> + Copy + fmt::Debug + fmt::UpperExp> Display for Float<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(&number::float(self.0), f)
    }
}

/// Bytes as a JSON string, each as the code point of its value.
struct Latin1<'a>(&'a [u8]);

impl Display for Latin1<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: String = self.0.iter().copied().map(char::from).collect();
        Display::fmt(&Quoted(&text), f)
    }
}
