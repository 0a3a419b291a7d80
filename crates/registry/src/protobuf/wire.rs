//! Protobuf's binary encoding, one field at a time. Reading neither allocates nor recurses.

use prost::encoding::encode_varint;

use super::syntax::{FIELD_NUMBER_MAX, Scalar};
use super::types::FieldKind;

/// Why bytes are not Protobuf.
pub type Malformed = &'static str;

const TRUNCATED: Malformed = "the data ends inside a field";
const UNBALANCED: Malformed = "a group ends that did not begin";
const GROUP_END: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Delimited = 2,
    Group = 3,
    Fixed32 = 5,
}

/// A field's value: `bytes` if it is delimited or a group, or else `bits`.
#[derive(Debug, Clone, Copy)]
pub struct Datum<'a> {
    pub wire_type: WireType,
    pub bits: u64,
    pub bytes: &'a [u8],
}

impl WireType {
    pub(super) fn of(kind: FieldKind) -> Self {
        match kind {
            FieldKind::Scalar(Scalar::Double | Scalar::Fixed64 | Scalar::Sfixed64) => Self::Fixed64,
            FieldKind::Scalar(Scalar::Float | Scalar::Fixed32 | Scalar::Sfixed32) => Self::Fixed32,
            FieldKind::Scalar(Scalar::String | Scalar::Bytes) | FieldKind::Message(_) => {
                Self::Delimited
            }
            FieldKind::Scalar(_) | FieldKind::Enum(_) => Self::Varint,
            FieldKind::Group(_) => Self::Group,
        }
    }

    /// Whether a repeated field of this type can be packed.
    pub(super) fn is_number(self) -> bool {
        !matches!(self, Self::Delimited | Self::Group)
    }

    fn of_tag(tag: u64) -> Result<Self, Malformed> {
        match tag & 7 {
            0 => Ok(Self::Varint),
            1 => Ok(Self::Fixed64),
            2 => Ok(Self::Delimited),
            3 => Ok(Self::Group),
            5 => Ok(Self::Fixed32),
            GROUP_END => Err(UNBALANCED),
            _ => Err("a tag has an unknown wire type"),
        }
    }
}

/// Takes a field from `input`, and returns its number and value.
#[inline(always)]
pub fn field<'a>(input: &mut &'a [u8]) -> Result<(i32, Datum<'a>), Malformed> {
    let tag = varint(input)?;
    let number = i32::try_from(tag >> 3).ok().filter(|it| (1..=FIELD_NUMBER_MAX).contains(it));
    let number = number.ok_or("a tag has an invalid field number")?;
    let mut datum = value(input, WireType::of_tag(tag)?)?;
    if datum.wire_type == WireType::Group {
        datum.bytes = group(input, tag + 1)?;
    }
    Ok((number, datum))
}

/// Takes a value without a tag from `input`. For a group it takes nothing.
#[inline(always)]
pub(super) fn value<'a>(input: &mut &'a [u8], wire_type: WireType) -> Result<Datum<'a>, Malformed> {
    let (bits, bytes) = match wire_type {
        WireType::Varint => (varint(input)?, &[][..]),
        WireType::Fixed64 => (u64::from_le_bytes(array(input)?), &[][..]),
        WireType::Fixed32 => (u32::from_le_bytes(array(input)?).into(), &[][..]),
        WireType::Group => (0, &[][..]),
        WireType::Delimited => {
            let size = usize::try_from(varint(input)?).map_err(|_| TRUNCATED)?;
            (0, input.split_off(..size).ok_or(TRUNCATED)?)
        }
    };
    Ok(Datum { wire_type, bits, bytes })
}

pub(super) fn write(out: &mut Vec<u8>, number: i32, datum: Datum<'_>) {
    let tag = u64::from(number.unsigned_abs()) << 3;
    encode_varint(tag | datum.wire_type as u64, out);
    match datum.wire_type {
        WireType::Varint => encode_varint(datum.bits, out),
        WireType::Fixed64 => out.extend(datum.bits.to_le_bytes()),
        WireType::Fixed32 => out.extend(&datum.bits.to_le_bytes()[..4]),
        WireType::Delimited => {
            encode_varint(datum.bytes.len() as u64, out);
            out.extend(datum.bytes);
        }
        WireType::Group => {
            out.extend(datum.bytes);
            encode_varint(tag | GROUP_END, out);
        }
    }
}

/// Takes a group's fields and its end. The end tags of inner groups are matched when the caller reads those.
fn group<'a>(input: &mut &'a [u8], end_tag: u64) -> Result<&'a [u8], Malformed> {
    let start = *input;
    let mut open_count = 0_usize;
    loop {
        let size = start.len() - input.len();
        let tag = varint(input)?;
        if open_count == 0 && tag == end_tag {
            return Ok(&start[..size]);
        } else if tag & 7 == GROUP_END {
            open_count = open_count.checked_sub(1).ok_or(UNBALANCED)?;
        } else if value(input, WireType::of_tag(tag)?)?.wire_type == WireType::Group {
            open_count += 1;
        }
    }
}

#[inline(always)]
fn varint(input: &mut &[u8]) -> Result<u64, Malformed> {
    let mut bits = 0;
    for shift in (0..64).step_by(7) {
        let byte = *input.split_off_first().ok_or(TRUNCATED)?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(bits);
        }
    }
    Err("a varint is longer than 10 bytes")
}

fn array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], Malformed> {
    let (bytes, rest) = input.split_first_chunk().ok_or(TRUNCATED)?;
    *input = rest;
    Ok(*bytes)
}
