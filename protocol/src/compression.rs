//! The four compression codecs, in the framing that Kafka's clients expect, with a limit on the decompressed size.
//!
//! - gzip: members may follow one another, as `GZIPInputStream` reads them.
//! - snappy: the xerial framing of the Java client is written. A bare block, which some clients send, is read too.
//! - lz4: the frame format with independent blocks of 64 KiB and no checksums. The Java client
//!   cannot read dependent blocks, so they are refused when a client sends them.
//! - zstd: any frame with a window of up to 128 MiB, which level 22 may need.
//!
//! A few bytes can decompress to gigabytes. [`decompress`] fails at its limit. A [`Decompressor`] produces only as much as is read
//! from it, and needs a fixed amount of memory: the window for zstd, and the block for snappy. That amount is at most
//! [`memory::decompression_max`].

mod lz4_frame;
mod zstd_contexts;

use std::{
    fmt,
    io::{self, Read, Write},
};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;

use crate::memory;

/// The compression of a batch's records. The number is the codec's id in the batch's attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Compression {
    None = 0,
    Gzip = 1,
    Snappy = 2,
    Lz4 = 3,
    Zstd = 4,
}

impl Compression {
    pub const ALL: [Compression; 5] = [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    pub fn id(self) -> i16 {
        self as i16
    }

    pub fn from_id(id: i16) -> Option<Compression> {
        Compression::ALL.into_iter().find(|codec| codec.id() == id)
    }

    /// Returns Kafka's name for the codec, as in `compression.type`, except that this setting says `uncompressed` for `none`.
    pub fn name(self) -> &'static str {
        match self {
            Compression::None => "none",
            Compression::Gzip => "gzip",
            Compression::Snappy => "snappy",
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The reason why decompression has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecompressError {
    /// The output would exceed `limit` bytes.
    TooLarge { limit: usize },
    /// The input is not in the codec's format, or is truncated.
    Malformed,
}

impl DecompressError {
    /// Classifies an error from reading a [`Reader`].
    pub(crate) fn of(err: &io::Error) -> Self {
        match err.kind() {
            io::ErrorKind::OutOfMemory => Self::TooLarge { limit: memory::decompression_max() },
            _ => Self::Malformed,
        }
    }
}

/// Decompresses `bytes`, unless the output would exceed `limit` bytes.
pub fn decompress(
    codec: Compression,
    bytes: &[u8],
    limit: usize,
) -> Result<Bytes, DecompressError> {
    let mut reader = Decompressor::new(codec, bytes).map_err(|err| DecompressError::of(&err))?;
    let mut out = Vec::with_capacity(bytes.len().saturating_mul(2).min(limit));
    let past_limit = (limit as u64).saturating_add(1);
    reader
        .by_ref()
        .take(past_limit)
        .read_to_end(&mut out)
        .map_err(|err| DecompressError::of(&err))?;
    if out.len() > limit {
        return Err(DecompressError::TooLarge { limit });
    }
    Ok(out.into())
}

/// Compresses `bytes` at `level`, or at Kafka's default for the codec.
///
/// The levels are 2 to 9 for gzip (default 6, also chosen by -1), 1 to 17 for lz4 (default 9), and up to 22 for zstd (default 3). Any other
/// level is taken as the nearest valid one. Snappy has no levels.
pub fn compress(codec: Compression, level: Option<i32>, bytes: &[u8]) -> Vec<u8> {
    let mut compressed = Vec::new();
    let mut bytes = bytes;
    // Invariant: these writers write to memory, which does not fail, and get valid parameters.
    encode(codec, level, &mut bytes, &mut compressed).expect("compressing to memory does not fail");
    compressed
}

/// Decompresses `bytes`, and writes them to `out` in the codec `to`. Only a part of the data is in memory at a time, but the time grows
/// with the decompressed size.
///
/// Fails if `bytes` are not in the format of `from`, or if writing to `out` fails.
pub(crate) fn transcode(
    from: Compression,
    bytes: &[u8],
    to: Compression,
    level: Option<i32>,
    out: &mut impl Write,
) -> io::Result<()> {
    encode(to, level, &mut Decompressor::new(from, bytes)?, out)
}

pub(crate) fn encode(
    codec: Compression,
    level: Option<i32>,
    bytes: &mut impl Read,
    out: &mut impl Write,
) -> io::Result<()> {
    match codec {
        Compression::None => io::copy(bytes, out).map(drop),
        Compression::Gzip => {
            let level = match level.unwrap_or(-1) {
                -1 => flate2::Compression::default(),
                // Level 1 of zlib-rs compresses far less than zlib's, and lets random data grow.
                level => flate2::Compression::new(level.clamp(2, 9).unsigned_abs()),
            };
            let mut encoder = flate2::write::GzEncoder::new(out, level);
            io::copy(bytes, &mut encoder)?;
            encoder.finish().map(drop)
        }
        Compression::Snappy => snappy::compress(bytes, out),
        Compression::Lz4 => {
            // Kafka's default level, 9, selects lz4-java's *fast* compressor, and any other level its high compressor. In liblz4's
            // numbering 0 is fast, and high compression goes from 3 to 12.
            let level = match level.unwrap_or(9) {
                9 => 0,
                level => level.clamp(3, 12).unsigned_abs(),
            };
            let mut encoder = lz4::EncoderBuilder::new()
                .block_size(lz4::BlockSize::Max64KB)
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                .checksum(lz4::ContentChecksum::NoChecksum)
                .level(level)
                .build(out)?;
            io::copy(bytes, &mut encoder)?;
            encoder.finish().1
        }
        Compression::Zstd => {
            let level = level.unwrap_or(3).clamp(-131_072, 22);
            // When zstd gets all of its input at once, it needs no window, and sizes its tables to the input.
            let mut first = Vec::new();
            match bytes.take(ZSTD_AT_ONCE_MAX as u64).read_to_end(&mut first)? {
                ..ZSTD_AT_ONCE_MAX => out.write_all(&zstd_contexts::compress(&first, level)?),
                _ => zstd::stream::copy_encode(first.chain(bytes), out, level),
            }
        }
    }
}

/// An input of fewer bytes than this is compressed by zstd in one call. A larger one is streamed.
const ZSTD_AT_ONCE_MAX: usize = 1 << 20;

/// Decompresses a byte slice as it is read.
pub(crate) struct Decompressor<'a>(CodecReader<'a>);

enum CodecReader<'a> {
    None(&'a [u8]),
    Gzip(MultiGzDecoder<&'a [u8]>),
    Snappy(snappy::Reader<'a>),
    Lz4(lz4_frame::Reader<'a>),
    /// The number is how many more bytes the decoder may produce.
    Zstd(zstd::stream::read::Decoder<'static, &'a [u8]>, usize),
}

impl<'a> Decompressor<'a> {
    pub(crate) fn new(codec: Compression, bytes: &'a [u8]) -> io::Result<Decompressor<'a>> {
        Self::with_memory_max(memory::decompression_max(), codec, bytes)
    }

    /// Creates a reader whose reads fail with `OutOfMemory` if the codec would hold more than `memory_max` bytes.
    fn with_memory_max(
        memory_max: usize,
        codec: Compression,
        bytes: &'a [u8],
    ) -> io::Result<Decompressor<'a>> {
        Ok(Decompressor(match codec {
            Compression::None => CodecReader::None(bytes),
            Compression::Gzip => CodecReader::Gzip(MultiGzDecoder::new(bytes)),
            Compression::Snappy => CodecReader::Snappy(snappy::Reader::new(bytes, memory_max)),
            Compression::Lz4 => CodecReader::Lz4(lz4_frame::Reader::new(bytes)?),
            Compression::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(bytes)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                // A window takes memory only as it fills, and encoders at high levels declare a large one for any input.
                let fits = 1 << ZSTD_WINDOW_LOG_MAX <= memory_max
                    || zstd_window(bytes) <= memory_max as u64;
                CodecReader::Zstd(decoder, if fits { usize::MAX } else { memory_max })
            }
        }))
    }
}

/// The base-2 logarithm of the largest window, 128 MiB. It is the default limit of zstd's decoders, and no level of its encoder exceeds it.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

impl Read for Decompressor<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match &mut self.0 {
            CodecReader::None(bytes) => bytes.read(out),
            CodecReader::Gzip(decoder) => decoder.read(out),
            CodecReader::Snappy(decoder) => decoder.read(out),
            CodecReader::Lz4(decoder) => decoder.read(out),
            CodecReader::Zstd(decoder, left) => {
                let count = decoder.read(out)?;
                *left = left.checked_sub(count).ok_or(io::ErrorKind::OutOfMemory)?;
                Ok(count)
            }
        }
    }
}

/// Returns the largest window that any of the frames declares, in bytes (RFC 8878, 3.1.1.1).
fn zstd_window(mut frames: &[u8]) -> u64 {
    const SINGLE_SEGMENT: u8 = 0x20;
    let mut largest = 0;
    while !frames.is_empty() {
        largest = largest.max(match *frames {
            [0x28, 0xb5, 0x2f, 0xfd, flags, window, ..] if flags & SINGLE_SEGMENT == 0 => {
                (8 + u64::from(window & 7)) << (7 + (window >> 3))
            }
            _ => zstd::zstd_safe::get_frame_content_size(frames).ok().flatten().unwrap_or(0),
        });
        // The decoder does not get beyond a damaged frame either.
        let size = zstd::zstd_safe::find_frame_compressed_size(frames).ok();
        frames = size.and_then(|size| frames.get(size..)).unwrap_or_default();
    }
    largest
}

/// Snappy as the Java client frames it (xerial's `SnappyOutputStream`): a header of 16 bytes, then
/// blocks, each with its compressed size (i32) in front.
mod snappy {
    use std::io::{self, Read, Write};

    const HEADER: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";
    const MAGIC_SIZE: usize = 8;
    const BLOCK_SIZE: usize = 32 * 1024;

    /// A copy element of 3 bytes yields at most 64, so a block that claims a higher ratio than this is malformed.
    const RATIO_MAX: usize = 64;

    pub(super) fn compress(bytes: &mut impl Read, out: &mut impl Write) -> io::Result<()> {
        out.write_all(&HEADER)?;
        let mut encoder = snap::raw::Encoder::new();
        let mut plain = Vec::with_capacity(BLOCK_SIZE);
        loop {
            plain.clear();
            bytes.by_ref().take(BLOCK_SIZE as u64).read_to_end(&mut plain)?;
            if plain.is_empty() {
                return Ok(());
            }
            // Invariant: a block is far below snappy's limit of 4 GiB, its only error here.
            let block = encoder.compress_vec(&plain).expect("a block is not too large for snappy");
            let size = u32::try_from(block.len()).expect("a block is not too large for its prefix");
            out.write_all(&size.to_be_bytes())?;
            out.write_all(&block)?;
        }
    }

    pub(super) struct Reader<'a> {
        /// The compressed blocks that have not been read yet.
        rest: &'a [u8],
        framed: bool,
        /// The current block, decompressed. The bytes before `at` have been returned.
        block: Vec<u8>,
        at: usize,
        block_max: usize,
    }

    impl<'a> Reader<'a> {
        pub(super) fn new(bytes: &'a [u8], block_max: usize) -> Reader<'a> {
            let framed = bytes.len() >= HEADER.len() && bytes[..MAGIC_SIZE] == HEADER[..MAGIC_SIZE];
            let rest = if framed { &bytes[HEADER.len()..] } else { bytes };
            Reader { rest, framed, block: Vec::new(), at: 0, block_max }
        }

        fn next_block(&mut self) -> io::Result<()> {
            let invalid = || io::Error::from(io::ErrorKind::InvalidData);
            let compressed = if self.framed {
                let (size, rest) = self.rest.split_first_chunk::<4>().ok_or_else(invalid)?;
                let size = u32::from_be_bytes(*size) as usize;
                let (block, rest) = rest.split_at_checked(size).ok_or_else(invalid)?;
                self.rest = rest;
                block
            } else {
                std::mem::take(&mut self.rest)
            };
            let size = snap::raw::decompress_len(compressed).map_err(|_| invalid())?;
            if size > compressed.len().saturating_mul(RATIO_MAX) {
                return Err(invalid());
            }
            if self.block_max < size {
                return Err(io::ErrorKind::OutOfMemory.into());
            }
            self.block.resize(size, 0);
            self.at = 0;
            let written = snap::raw::Decoder::new()
                .decompress(compressed, &mut self.block)
                .map_err(|_| invalid())?;
            self.block.truncate(written);
            Ok(())
        }
    }

    impl Read for Reader<'_> {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            while self.at == self.block.len() && !self.rest.is_empty() {
                self.next_block()?;
            }
            let count = (&self.block[self.at..]).read(out)?;
            self.at += count;
            Ok(count)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_codec_gives_back_what_it_took() {
        for codec in Compression::ALL {
            for size in [0, 1, 1000, 200_000, ZSTD_AT_ONCE_MAX + 1] {
                let plain = text(size);
                for level in [None, Some(-1), Some(1), Some(5), Some(9), Some(17)] {
                    let compressed = compress(codec, level, &plain);
                    assert_eq!(decompress(codec, &compressed, size).unwrap(), plain, "{codec}");
                }
            }
        }
    }

    #[test]
    fn a_bomb_is_given_up_at_the_limit() {
        let zeros = vec![0; 50 << 20];
        for codec in Compression::ALL {
            let compressed = compress(codec, None, &zeros);
            let refused = decompress(codec, &compressed, 1 << 20);
            assert_eq!(refused, Err(DecompressError::TooLarge { limit: 1 << 20 }), "{codec}");
        }
    }

    #[test]
    fn garbage_and_truncation_are_errors_or_less_but_never_more() {
        let plain = text(10_000);
        for codec in [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd] {
            assert_eq!(
                decompress(codec, b"not compressed at all", 1 << 20),
                Err(DecompressError::Malformed)
            );
            let compressed = compress(codec, None, &plain);
            for cut in 0..compressed.len() {
                if let Ok(got) = decompress(codec, &compressed[..cut], 1 << 20) {
                    assert!(plain.starts_with(&got), "{codec} cut at {cut}");
                }
            }
        }
    }

    #[test]
    fn a_window_or_a_block_beyond_the_memory_is_not_filled() {
        const MEMORY: usize = 1 << 20;
        let zstd = |window_log, size| {
            let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
            encoder.window_log(window_log).unwrap();
            encoder.write_all(&vec![0; size]).unwrap();
            encoder.finish().unwrap()
        };
        let zeros = vec![0; 2 * MEMORY];
        let bare_snappy = snap::raw::Encoder::new().compress_vec(&zeros).unwrap();
        let single_segment = zstd::bulk::compress(&zeros, 3).unwrap();
        for (codec, bytes, fits) in [
            (Compression::Zstd, zstd(20, 4 * MEMORY), true),
            (Compression::Zstd, zstd(27, MEMORY), true),
            (Compression::Zstd, zstd(21, 2 * MEMORY), false),
            (Compression::Zstd, [zstd(20, 1), zstd(27, MEMORY)].concat(), false),
            (Compression::Zstd, single_segment, false),
            (Compression::Snappy, compress(Compression::Snappy, None, &zeros), true),
            (Compression::Snappy, bare_snappy, false),
        ] {
            let mut reader = Decompressor::with_memory_max(MEMORY, codec, &bytes).unwrap();
            let error = io::copy(&mut reader, &mut io::sink()).err().map(|it| it.kind());
            assert_eq!(error, (!fits).then_some(io::ErrorKind::OutOfMemory), "{:?}", &bytes[..8]);
        }
    }

    #[test]
    fn a_bare_snappy_block_is_read() {
        let plain = text(10_000);
        let block = snap::raw::Encoder::new().compress_vec(&plain).unwrap();
        assert_eq!(decompress(Compression::Snappy, &block, 10_000).unwrap(), plain);
    }

    #[test]
    fn lz4_frames_are_those_the_java_client_reads() {
        // Version 1, independent blocks, no checksums, no size; blocks of 64 KiB.
        let frame = compress(Compression::Lz4, None, &text(1000));
        assert_eq!(frame[..6], [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40]);
        assert!(frame.ends_with(&[0; 4]));
    }

    #[test]
    fn dependent_lz4_blocks_are_refused_because_java_cannot_read_them() {
        let mut encoder = lz4::EncoderBuilder::new()
            .block_mode(lz4::BlockMode::Linked)
            .build(Vec::new())
            .unwrap();
        encoder.write_all(&text(1000)).unwrap();
        let frame = encoder.finish().0;
        assert_eq!(decompress(Compression::Lz4, &frame, 1 << 20), Err(DecompressError::Malformed));
    }

    fn text(size: usize) -> Vec<u8> {
        b"kafka speaks, and something listens; ".iter().copied().cycle().take(size).collect()
    }
}
