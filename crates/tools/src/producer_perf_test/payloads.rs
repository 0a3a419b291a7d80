//! The values of the records (pure).

use std::{io::Write, ops::Range};

use rand::{RngExt, SeedableRng, rngs::SmallRng};
use regex::Regex;

/// The bounds on the length of the ring of random letters, in bytes.
const PERIOD_MIN: usize = 1 << 20;
const PERIOD_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) enum PayloadSource {
    /// Random letters from A to Z. The values are consecutive parts of a ring that is longer than a batch, so they compress no
    /// better than letters that are drawn anew.
    Letters { ring: Vec<u8>, size: usize, at: usize },
    /// Parts of a file, drawn at random.
    Parts { text: String, parts: Vec<Range<usize>>, random: SmallRng },
    /// The index of the record, in decimal.
    Monotonic(Vec<u8>),
}

impl PayloadSource {
    /// Returns a source of values of `size` bytes, for batches of `batch_size` bytes.
    pub(super) fn letters(size: usize, batch_size: usize) -> Self {
        let period = batch_size.saturating_mul(4).clamp(PERIOD_MIN, PERIOD_MAX);
        let mut random = SmallRng::seed_from_u64(0);
        let letters = (0..period + size).map(|_| random.random_range(b'A'..=b'Z'));
        Self::Letters { ring: letters.collect(), size, at: 0 }
    }

    /// Splits `text` at the delimiters as Java's `Scanner` does: a delimiter at either end makes no empty part. Returns `None` if there is
    /// no part.
    pub(super) fn parts(text: String, delimiter: &Regex) -> Option<Self> {
        let mut parts = Vec::new();
        let mut start = 0;
        for found in delimiter.find_iter(&text) {
            if 0 < found.start() {
                parts.push(start..found.start());
            }
            start = found.end();
        }
        if start < text.len() {
            parts.push(start..text.len());
        }
        let random = SmallRng::seed_from_u64(0);
        (!parts.is_empty()).then_some(Self::Parts { text, parts, random })
    }

    /// Returns the sizes of the values in bytes. No value is larger than the largest of them.
    pub(super) fn sizes(&self) -> Vec<usize> {
        match self {
            Self::Letters { size, .. } => vec![*size],
            Self::Parts { parts, .. } => parts.iter().map(Range::len).collect(),
            Self::Monotonic(_) => vec![u64::MAX.to_string().len()],
        }
    }

    /// Returns the value of the record with this index.
    pub(super) fn value(&mut self, index: u64) -> &[u8] {
        match self {
            Self::Letters { ring, size, at } => {
                if ring.len() < *at + *size {
                    *at = 0;
                }
                *at += *size;
                &ring[*at - *size..*at]
            }
            Self::Parts { text, parts, random } => {
                &text.as_bytes()[parts[random.random_range(0..parts.len())].clone()]
            }
            Self::Monotonic(digits) => {
                digits.clear();
                // A write to a vector does not fail.
                let _ = write!(digits, "{index}");
                digits
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::compression::{Compression, compress};

    use super::*;

    /// A letter of 26 has 4.7 bits, so no codec gets below 58 % unless values repeat.
    #[test]
    fn a_batch_of_letters_compresses_no_better_than_random_ones() {
        let batch_size = 1 << 20;
        let mut payloads = PayloadSource::letters(1000, batch_size);
        let mut batch = Vec::new();
        for index in 0..6000 {
            batch.extend_from_slice(payloads.value(index));
        }
        assert!(batch.len() == 6_000_000 && batch.iter().all(u8::is_ascii_uppercase));
        let last = &batch[batch.len() - 2 * batch_size..];
        let compressed = compress(Compression::Zstd, None, last);
        assert!(last.len() * 58 / 100 < compressed.len());
    }

    #[test]
    fn a_file_is_split_as_by_javas_scanner() {
        let sizes = |text: &str, delimiter| {
            let payloads = PayloadSource::parts(text.to_owned(), &Regex::new(delimiter).unwrap());
            payloads.map(|it| it.sizes())
        };
        assert_eq!(sizes("a\n\nbb\n\n", "\n"), Some(vec![1, 0, 2, 0]));
        assert_eq!(sizes(",a,;bb", "[,;]+"), Some(vec![1, 2]));
        assert_eq!(sizes("ab", ""), Some(vec![1, 1]));
        assert_eq!(sizes("\n", "\n"), None);
    }
}
