//! DER elements, with their contents left as bytes.
//!
//! Typed decoders refuse a whole certificate for a value that nothing here looks at: an object identifier with an arc above 32
//! bits, a date before 1970, a rare type of string.

use x509_cert::der::DateTime;

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// Returns the tag of the primitive field `[number]`.
pub(super) const fn primitive(number: u8) -> u8 {
    0x80 | number
}

/// Returns the tag of the constructed field `[number]`.
pub(super) const fn constructed(number: u8) -> u8 {
    0xa0 | number
}

#[derive(Clone, Copy)]
pub(super) struct DerElement<'a> {
    pub(super) tag: u8,
    pub(super) contents: &'a [u8],
    /// The whole element, with its tag and its length.
    pub(super) encoded: &'a [u8],
}

/// A cursor over the elements that are not read yet.
#[derive(Clone, Copy)]
pub(super) struct DerReader<'a>(pub(super) &'a [u8]);

impl<'a> DerElement<'a> {
    /// Parses bytes that are exactly one element with this tag. Returns `None` for any others.
    pub(super) fn of(der: &'a [u8], tag: u8) -> Option<Self> {
        let mut reader = DerReader(der);
        reader.take(tag).filter(|_| reader.is_empty())
    }

    pub(super) fn fields(self) -> DerReader<'a> {
        DerReader(self.contents)
    }

    /// Returns the contents of a bit string, or `None` unless it consists of whole bytes.
    pub(super) fn bits(self) -> Option<&'a [u8]> {
        self.contents.strip_prefix(&[0])
    }

    pub(super) fn is_true(self) -> bool {
        self.contents != [0]
    }

    /// Returns the bytes of an integer without its leading zeros.
    pub(super) fn magnitude(self) -> &'a [u8] {
        let zeros = self.contents.iter().take_while(|it| **it == 0).count();
        &self.contents[zeros..]
    }
}

impl<'a> DerReader<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the next element. Returns `None` at the end, and for a damaged element, which stays unread.
    pub(super) fn any(&mut self) -> Option<DerElement<'a>> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (size, rest) = match first {
            // X.509 has no tags of several bytes.
            _ if tag & 0x1f == 0x1f => return None,
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                let digits = digits.iter().copied().map(usize::from);
                (digits.fold(0, |size, digit| (size << 8) | digit), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(size)?;
        let encoded = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Some(DerElement { tag, contents, encoded })
    }

    /// Reads the next element if it has this tag.
    pub(super) fn take(&mut self, tag: u8) -> Option<DerElement<'a>> {
        self.0.first().filter(|it| **it == tag)?;
        self.any()
    }

    /// Reads all remaining elements. Returns `None` if one is damaged, or if `read` refuses it.
    pub(super) fn all<T>(mut self, read: impl Fn(DerElement<'a>) -> Option<T>) -> Option<Vec<T>> {
        let mut all = Vec::new();
        while !self.is_empty() {
            all.push(read(self.any()?)?);
        }
        Some(all)
    }

    pub(super) fn is_at_time(&self) -> bool {
        matches!(self.0.first(), Some(&(UTC_TIME | GENERALIZED_TIME)))
    }

    /// Reads a time, in seconds since the epoch. A time before the epoch counts as 0.
    pub(super) fn time(&mut self) -> Option<u64> {
        let element = self.any()?;
        let mut text = element.contents;
        let year = match (element.tag, u16::from(two_digits(&mut text)?)) {
            (UTC_TIME, year @ ..50) => 2000 + year,
            (UTC_TIME, year) => 1900 + year,
            (GENERALIZED_TIME, century) => 100 * century + u16::from(two_digits(&mut text)?),
            _ => return None,
        };
        let mut next = || two_digits(&mut text);
        let month = next()?;
        let day = next()?;
        let hour = next()?;
        let minute = next()?;
        // Java also reads times without seconds, with a fraction, or with an offset from UTC.
        let second = next().unwrap_or(0);
        if let [b'.' | b',', fraction @ ..] = text {
            text = &fraction[fraction.iter().take_while(|it| it.is_ascii_digit()).count()..];
        }
        let (sign, mut zone) = text.split_first()?;
        let mut offset = || {
            let hours = two_digits(&mut zone)?;
            let minutes = two_digits(&mut zone)?;
            Some(3600 * i64::from(hours) + 60 * i64::from(minutes))
        };
        let to_utc = match sign {
            b'Z' => 0,
            b'+' => -offset()?,
            b'-' => offset()?,
            _ => return None,
        };
        if year < 1970 {
            return zone.is_empty().then_some(0);
        }
        let local = DateTime::new(year, month, day, hour, minute, second).ok()?;
        let seconds = local.unix_duration().as_secs();
        zone.is_empty().then_some(seconds.saturating_add_signed(to_utc))
    }
}

fn two_digits(text: &mut &[u8]) -> Option<u8> {
    let [tens @ b'0'..=b'9', ones @ b'0'..=b'9', rest @ ..] = *text else {
        return None;
    };
    *text = rest;
    Some(10 * (tens - b'0') + (ones - b'0'))
}

/// The contents of an object identifier. Each identifier has one valid encoding, so the bytes can be compared.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Oid(pub(super) Vec<u8>);

impl Oid {
    /// Java's limit. It bounds the quadratic cost of [`Oid::dotted`].
    const SIZE_MAX: usize = 4096;

    pub(super) fn read(reader: &mut DerReader<'_>) -> Option<Self> {
        let bytes = reader.take(OID)?.contents;
        let is_minimal = arcs(bytes).all(|arc| arc[0] != 0x80);
        let is_valid = *bytes.last()? < 0x80 && is_minimal && bytes.len() <= Self::SIZE_MAX;
        is_valid.then(|| Self(bytes.to_vec()))
    }

    pub(super) fn is(&self, known: x509_cert::der::asn1::ObjectIdentifier) -> bool {
        self.0 == known.as_bytes()
    }

    pub(super) fn dotted(&self) -> String {
        let mut texts = Vec::new();
        for arc in arcs(&self.0) {
            let mut digits: Vec<u8> = arc.iter().map(|it| it & 0x7f).collect();
            // The first two arcs are encoded as 40 * first + second.
            if texts.is_empty() {
                let first = match digits[..] {
                    [sum @ ..80] => sum / 40,
                    _ => 2,
                };
                texts.push(first.to_string());
                let mut owed = 40 * first;
                for digit in digits.iter_mut().rev() {
                    (*digit, owed) = (digit.wrapping_sub(owed) & 0x7f, u8::from(*digit < owed));
                }
            }
            texts.push(decimal(&digits));
        }
        texts.join(".")
    }
}

fn arcs(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte < 0x80)
}

/// Formats a number of any size, whose digits are given in base 128.
fn decimal(digits: &[u8]) -> String {
    const BASE: u64 = 1_000_000_000_000_000;
    let mut limbs = vec![0];
    for digit in digits {
        let mut carry = u64::from(*digit);
        for limb in &mut limbs {
            let sum = *limb * 128 + carry;
            *limb = sum % BASE;
            carry = sum / BASE;
        }
        limbs.extend((carry != 0).then_some(carry));
    }
    let texts = limbs.iter().rev().enumerate().map(|(at, limb)| match at {
        0 => limb.to_string(),
        _ => format!("{limb:015}"),
    });
    texts.collect()
}

/// An extension of a certificate, of a revocation list or of its entry.
pub(super) struct X509Extension {
    pub(super) id: Oid,
    pub(super) is_critical: bool,
    pub(super) value: Vec<u8>,
}

impl X509Extension {
    pub(super) fn list(der: &[u8]) -> Option<Vec<Self>> {
        DerElement::of(der, SEQUENCE)?.fields().all(|extension| {
            let mut fields = DerElement::of(extension.encoded, SEQUENCE)?.fields();
            let extension = Self {
                id: Oid::read(&mut fields)?,
                is_critical: fields.take(BOOLEAN).is_some_and(DerElement::is_true),
                value: fields.take(OCTET_STRING)?.contents.to_vec(),
            };
            fields.is_empty().then_some(extension)
        })
    }

    /// Reads the extensions in the optional field `[number]`. The list is empty if the field is absent.
    pub(super) fn field(fields: &mut DerReader<'_>, number: u8) -> Option<Vec<Self>> {
        let field = fields.take(constructed(number));
        field.map_or(Some(Vec::new()), |it| Self::list(it.contents))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_form_that_java_reads() {
        for (tag, text, wanted) in [
            (UTC_TIME, "700101000140Z", Some(100)),
            (UTC_TIME, "691231235959Z", Some(0)),
            (UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (UTC_TIME, "7001010002Z", Some(120)),
            (UTC_TIME, "700101010140+0100", Some(100)),
            (UTC_TIME, "700101000000-0030", Some(1800)),
            (GENERALIZED_TIME, "00010101000000Z", Some(0)),
            (GENERALIZED_TIME, "19700101000140.25Z", Some(100)),
            (GENERALIZED_TIME, "99991231235959Z", Some(253_402_300_799)),
            (UTC_TIME, "701301000000Z", None),
            (UTC_TIME, "700101000000", None),
            (UTC_TIME, "700101000000Z0", None),
            (OCTET_STRING, "700101000000Z", None),
        ] {
            let der = [&[tag, u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
            assert_eq!(DerReader(&der).time(), wanted, "{text}");
        }
    }

    #[test]
    fn an_identifier_has_one_encoding() {
        let read = |der: &[u8]| Oid::read(&mut DerReader(der)).map(|it| it.dotted());
        assert_eq!(read(&[OID, 3, 0x55, 0x1d, 0x0f]).unwrap(), "2.5.29.15");
        assert_eq!(read(&[OID, 3, 0x88, 0x37, 0]).unwrap(), "2.999.0");
        assert_eq!(read(&[OID, 2, 0x81, 0]).unwrap(), "2.48");
        assert_eq!(read(&[OID, 4, 0x55, 0x1d, 0x80, 0x0f]), None);
        assert_eq!(read(&[OID, 2, 0x55, 0x9d]), None);
        assert_eq!(read(&[OID, 0]), None);
    }
}
