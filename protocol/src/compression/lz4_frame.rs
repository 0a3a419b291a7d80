//! Reads an LZ4 frame.
//!
//! Go clients add a content checksum. liblz4 takes twice as long to compute it as to decompress, while `twox_hash` needs less than half of
//! that. So the usual frame with a checksum is passed to liblz4 with a header that announces none, and the checksum is verified here.

use std::{
    hash::Hasher,
    io::{self, Chain, Cursor, Read},
};

use twox_hash::XxHash32;

/// Version 1 with independent blocks, in the upper three bits of the flags.
const INDEPENDENT: u8 = 0x60;
const CONTENT_CHECKSUM: u8 = 0x04;

/// The magic number, the flags, the block size, and the checksum of those two. Other flags add fields before that checksum.
type Header = [u8; 7];

pub(super) struct Reader<'a> {
    decoder: lz4::Decoder<Chain<Cursor<Header>, &'a [u8]>>,
    /// The running checksum of the content and the checksum stored in the frame, unless the decoder compares them itself.
    checksums: Option<(XxHash32, u32)>,
}

impl<'a> Reader<'a> {
    /// Fails for dependent blocks, which the Java client cannot read.
    pub(super) fn new(frame: &'a [u8]) -> io::Result<Self> {
        let (&first, blocks) = frame.split_first_chunk().ok_or(io::ErrorKind::InvalidData)?;
        let [.., flags, block_size, _]: Header = first;
        if first[..6] != header(flags & 0x1f | INDEPENDENT, block_size)[..6] {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let is_usual = first == header(INDEPENDENT | CONTENT_CHECKSUM, block_size);
        let (first, checksums) = match is_usual.then_some(blocks).and_then(stored_checksum) {
            Some(stored) => (header(INDEPENDENT, block_size), Some((XxHash32::default(), stored))),
            None => (first, None),
        };
        let decoder = lz4::Decoder::new(Cursor::new(first).chain(blocks))?;
        Ok(Self { decoder, checksums })
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.decoder.read(out)?;
        if let Some((computed, stored)) = &mut self.checksums {
            computed.write(&out[..count]);
            if count == 0 && !out.is_empty() && computed.finish_32() != *stored {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
        Ok(count)
    }
}

/// Returns the content checksum, which follows the end mark: a block of size 0. The highest bit of a block's size only says that the block
/// is not compressed.
fn stored_checksum(mut blocks: &[u8]) -> Option<u32> {
    loop {
        let (size, rest) = blocks.split_first_chunk()?;
        match u32::from_le_bytes(*size) {
            0 => return rest.first_chunk().copied().map(u32::from_le_bytes),
            size => blocks = rest.get((size & 0x7fff_ffff) as usize..)?,
        }
    }
}

fn header(flags: u8, block_size: u8) -> Header {
    let checksum = XxHash32::oneshot(0, &[flags, block_size]).to_le_bytes()[1];
    [0x04, 0x22, 0x4d, 0x18, flags, block_size, checksum]
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4::liblz4::BlockChecksum;

    use super::*;

    #[test]
    fn a_frame_with_a_checksum_reads_as_with_liblz4_wherever_it_is_damaged() {
        for (size, period) in [(0, 1), (5, 5), (300, 100), (70_000, 100), (40_000, 40_000)] {
            let mut builder = lz4::EncoderBuilder::new();
            builder
                .block_mode(lz4::BlockMode::Independent)
                .block_checksum(BlockChecksum::NoBlockChecksum);
            let mut encoder = builder.build(Vec::new()).unwrap();
            let content = Vec::from_iter(
                (0..size).map(|it| XxHash32::oneshot(it % period, &[]).to_le_bytes()[0]),
            );
            encoder.write_all(&content).unwrap();
            let frame = encoder.finish().0;
            assert!(Reader::new(&frame).unwrap().checksums.is_some());
            assert_eq!(all(Reader::new(&frame)), Some(content));
            for at in (0..frame.len()).filter(|it| *it < 200 || frame.len() - it < 20) {
                let mut flipped = frame.clone();
                flipped[at] ^= 2;
                for frame in [&flipped, &frame[..at.max(7)]] {
                    assert!(
                        all(Reader::new(frame)) == all(lz4::Decoder::new(frame)),
                        "byte {at} of {size}"
                    );
                }
            }
        }
    }

    fn all(reader: io::Result<impl Read>) -> Option<Vec<u8>> {
        let mut content = Vec::new();
        reader.ok()?.read_to_end(&mut content).ok()?;
        Some(content)
    }
}
