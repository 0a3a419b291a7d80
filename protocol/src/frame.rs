//! Splits length-prefixed frames off the front of a buffer that grows as bytes arrive.
//!
//! The size prefix is not trusted. Memory is allocated as the bytes arrive, or at once if the connection has recently sent a frame that
//! large. No frame exceeds `socket.request.max.bytes`. A reader with a memory budget reserves a buffer of a fixed size instead.

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};

const PREFIX_SIZE: usize = 4;

/// The initial capacity, in bytes, of the buffer for an outgoing frame. Most frames never outgrow it.
pub const USUAL_SIZE: usize = 256;

/// The range for the number of bytes that a read may take beyond the current frame. Those bytes may have to be copied later, while a
/// smaller read-ahead would cost a system call for each small frame.
const READ_AHEAD_MIN: usize = 16 << 10;
const READ_AHEAD_MAX: usize = 64 << 10;

/// The size, in bytes, of a server's first read on a connection: see [`FrameBuffer::frugal_room`].
const FIRST_READ_SIZE: usize = 256;

/// A frame that is larger than any before it gets room for this multiple of the bytes that have arrived, up to `GROWTH_MAX` bytes for one
/// read.
const GROWTH_FACTOR: usize = 3;
const GROWTH_MAX: usize = 1 << 20;

/// The buffer is freed after this many consecutive frames that need less than a quarter of it.
const SMALL_FRAMES_MAX: u8 = 64;

/// The end of the error message for a peer whose first bytes are a header of the PROXY protocol.
pub const PROXY_PROTOCOL: &str =
    "the PROXY protocol, which brokers do not speak: turn it off in the load balancer";

/// A frame's size prefix exceeds the limit (`socket.request.max.bytes`). The frame cannot be skipped, so the connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameTooLarge {
    /// The size in the prefix. A negative size appears as 2 GiB or more.
    pub size: usize,
    pub max: usize,
}

impl fmt::Display for FrameTooLarge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the client announced a request of {} bytes, and {} are allowed",
            self.size, self.max
        )?;
        match self.other_protocol() {
            Some(other) => write!(f, ": it looks like {other}"),
            None => Ok(()),
        }
    }
}

impl FrameTooLarge {
    /// Guesses the protocol of a client that has connected to the wrong listener, from the four bytes that were read as the size.
    fn other_protocol(self) -> Option<&'static str> {
        match &u32::try_from(self.size).ok()?.to_be_bytes() {
            // A handshake record of SSL 3.0 or any TLS.
            [0x16, 3, ..] => Some("a TLS handshake, and this listener is PLAINTEXT"),
            b"GET " | b"HEAD" | b"POST" | b"PUT " | b"DELE" | b"OPTI" | b"PATC" | b"CONN" => {
                Some("an HTTP request")
            }
            // The two versions of its header.
            b"PROX" | b"\r\n\r\n" => Some(PROXY_PROTOCOL),
            _ => None,
        }
    }
}

impl std::error::Error for FrameTooLarge {}

/// The receive buffer of a connection: the bytes that have been read, but not yet split off as frames.
///
/// Frames share the buffer's memory. That memory is reused if no frame refers to it at the next read, so data that outlives a request must
/// be copied out of it.
#[derive(Debug, Default)]
pub struct FrameBuffer {
    bytes: BytesMut,
    /// The size of the largest frame that this buffer has received in full.
    largest_frame: usize,
    /// The number of consecutive frames that have needed less than a quarter of `largest_frame`.
    small_frames: u8,
    /// The size of the largest frame that fits into the reserved buffer, or 0 if the buffer grows as needed.
    reserved: usize,
}

impl FrameBuffer {
    /// Returns the next complete frame without its prefix, or `None` until more bytes have arrived.
    pub fn next(&mut self, max: usize) -> Result<Option<Bytes>, FrameTooLarge> {
        let Some(size) = self.announced_size() else {
            return Ok(None);
        };
        if size > max {
            return Err(FrameTooLarge { size, max });
        }
        if 0 < self.missing() {
            return Ok(None);
        }
        self.bytes.advance(PREFIX_SIZE);
        let frame = self.bytes.split_to(size).freeze();
        self.adapt_to(size);
        Ok(Some(frame))
    }

    fn adapt_to(&mut self, size: usize) {
        self.largest_frame = self.largest_frame.max(size);
        let is_small = size.max(READ_AHEAD_MIN) < self.largest_frame / 4;
        self.small_frames = if is_small { self.small_frames + 1 } else { 0 };
        if self.small_frames == SMALL_FRAMES_MAX {
            self.shrink();
        }
    }

    /// Frees the buffer, and keeps only the bytes that have arrived.
    pub fn shrink(&mut self) {
        *self = FrameBuffer { bytes: self.arrived().into(), ..FrameBuffer::default() };
    }

    /// Allocates a fixed buffer for frames of up to `size` bytes. The caller must reserve again for a larger frame.
    pub fn reserve(&mut self, size: usize) {
        // The extra space is for the small frames that a read may bring before this frame, and for the start of the next frame.
        let capacity = size + 2 * (PREFIX_SIZE + READ_AHEAD_MAX);
        let mut bytes = BytesMut::with_capacity(capacity);
        bytes.extend_from_slice(&self.bytes);
        self.bytes = bytes;
        self.reserved = size;
        self.small_frames = 0;
    }

    /// Returns the size that was passed to [`Self::reserve`], or 0 if the buffer has shrunk since.
    pub fn reserved(&self) -> usize {
        self.reserved
    }

    /// Returns the bytes that have arrived after the prefix of the next frame.
    pub fn frame_so_far(&self) -> &[u8] {
        self.bytes.get(PREFIX_SIZE..).unwrap_or_default()
    }

    /// Returns the space for the next read, which is never empty.
    ///
    /// Four bytes from an unknown client must not cost megabytes, so a prefix is trusted only up to the size of a frame that the peer has
    /// sent before. Such a frame is then read into its final place, and is not copied as it grows.
    pub fn room(&mut self) -> impl BufMut {
        self.room_with(READ_AHEAD_MIN)
    }

    /// Like [`Self::room`], but keeps the first read small. Many connections to a server send one small request and are then idle.
    pub fn frugal_room(&mut self) -> impl BufMut {
        let is_first = self.largest_frame == 0 && self.is_empty();
        self.room_with(if is_first { FIRST_READ_SIZE } else { READ_AHEAD_MIN })
    }

    fn room_with(&mut self, read_ahead_min: usize) -> impl BufMut {
        let trusted_size = match self.reserved {
            0 => self.largest_frame.max((self.bytes.len() * GROWTH_FACTOR).min(GROWTH_MAX)),
            reserved if self.announced_size().is_some_and(|size| size <= reserved) => reserved,
            _ => 0,
        };
        let size = self.missing().min(trusted_size)
            + (2 * self.largest_frame).clamp(read_ahead_min, READ_AHEAD_MAX);
        if 0 < self.reserved && !self.bytes.try_reclaim(size) {
            // An earlier frame still refers to the buffer.
            self.reserve(self.reserved);
        }
        self.bytes.reserve(size);
        (&mut self.bytes).limit(size)
    }

    /// Returns the number of bytes that the next frame still lacks, or 0 until its prefix has arrived.
    pub fn missing(&self) -> usize {
        let lacks = |size: usize| size.saturating_sub(self.bytes.len() - PREFIX_SIZE);
        self.announced_size().map_or(0, lacks)
    }

    /// Returns all buffered bytes, starting with the prefix of the next frame.
    pub fn arrived(&self) -> &[u8] {
        &self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn announced_size(&self) -> Option<usize> {
        let prefix = self.bytes.first_chunk::<PREFIX_SIZE>()?;
        Some(u32::from_be_bytes(*prefix) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inbox_with(bytes: &[u8]) -> FrameBuffer {
        let mut inbox = FrameBuffer::default();
        inbox.room().put_slice(bytes);
        inbox
    }

    #[test]
    fn frames_are_the_same_wherever_the_stream_is_cut() {
        let stream = b"\0\0\0\x03abc\0\0\0\0\0\0\0\x01x";
        for cut in 0..=stream.len() {
            let mut inbox = FrameBuffer::default();
            let mut frames = Vec::new();
            for piece in [&stream[..cut], &stream[cut..]] {
                inbox.room().put_slice(piece);
                while let Some(frame) = inbox.next(3).unwrap() {
                    frames.push(frame);
                }
            }
            assert_eq!(frames, ["abc", "", "x"], "cut at {cut}");
            assert!(inbox.is_empty());
        }
    }

    #[test]
    fn the_missing_bytes_are_known_once_the_prefix_has_arrived() {
        let mut inbox = inbox_with(b"\0\0");
        assert_eq!(inbox.missing(), 0);
        inbox.room().put_slice(b"\0\x05ab");
        assert_eq!(inbox.missing(), 3);
        inbox.room().put_slice(b"cde and more");
        assert_eq!(inbox.missing(), 0);
    }

    #[test]
    fn a_prefix_alone_gets_little_room() {
        let mut inbox = inbox_with(&(100u32 << 20).to_be_bytes());
        assert!(inbox.room().has_remaining_mut());
        assert!(inbox.bytes.capacity() <= READ_AHEAD_MAX);
    }

    #[test]
    fn only_the_first_read_is_frugal() {
        let mut inbox = FrameBuffer::default();
        inbox.frugal_room().put_slice(b"\0\0\0\x01x");
        assert!(inbox.bytes.capacity() <= FIRST_READ_SIZE);
        assert_eq!(inbox.frugal_room().remaining_mut(), READ_AHEAD_MIN);
        assert_eq!(inbox.next(1).unwrap().unwrap(), "x");
        assert_eq!(inbox.frugal_room().remaining_mut(), READ_AHEAD_MIN);
    }

    #[test]
    fn large_frames_after_the_first_are_not_moved_while_they_arrive() {
        let frame = [&1_000_000u32.to_be_bytes()[..], &vec![7; 1_000_000]].concat();
        let mut inbox = FrameBuffer::default();
        // Holding the frames keeps the buffer from reusing its memory.
        let mut frames = Vec::new();
        for piece in frame.repeat(4).chunks(10_000) {
            let before = (inbox.arrived().as_ptr(), inbox.arrived().len());
            inbox.room().put_slice(piece);
            let is_moved = inbox.arrived().as_ptr() != before.0;
            assert!(!is_moved || frames.is_empty() || before.1 <= READ_AHEAD_MAX);
            frames.extend(inbox.next(1 << 20).unwrap());
        }
        assert_eq!(frames.len(), 4);
    }

    #[test]
    fn the_memory_of_one_large_frame_is_not_kept_for_small_ones() {
        let mut inbox = inbox_with(&1_000_000u32.to_be_bytes());
        (0..100).for_each(|_| inbox.room().put_bytes(7, 10_000));
        assert!(inbox.next(1 << 20).unwrap().is_some());
        inbox.room().put_slice(&b"\0\0\0\x01x".repeat(100));
        for _ in 0..100 {
            assert_eq!(inbox.next(1).unwrap().unwrap(), "x");
        }
        assert!(!inbox.bytes.try_reclaim(READ_AHEAD_MAX));
    }

    #[test]
    fn a_reserved_buffer_serves_every_frame_that_fits() {
        let sizes = [1_000_000, 10, 999_000, 40_000, 70_000, 1_000_000, 500_000, 3];
        let frame = |size: u32| [&size.to_be_bytes()[..], &vec![7; size as usize]].concat();
        let stream = sizes.map(frame).concat().repeat(3);
        for piece in [1000, 70_000, usize::MAX] {
            let mut inbox = FrameBuffer::default();
            inbox.reserve(1_000_000);
            let buffer = inbox.bytes.spare_capacity_mut().as_ptr_range();
            let mut rest = &stream[..];
            let mut frames = 0;
            while !rest.is_empty() {
                let mut room = inbox.room();
                let size = room.remaining_mut().min(piece).min(rest.len());
                room.put_slice(rest.split_off(..size).unwrap());
                drop(room);
                while let Some(frame) = inbox.next(1 << 20).unwrap() {
                    assert!(buffer.contains(&frame.as_ptr().cast()));
                    frames += 1;
                }
            }
            assert_eq!(frames, 3 * sizes.len());
        }
    }

    #[test]
    fn other_protocols_are_named() {
        for (prefix, word) in [
            (*b"\x16\x03\x01\x02", "TLS"),
            (*b"\x16\x03\x03\x00", "TLS"),
            (*b"GET ", "HTTP"),
            (*b"POST", "HTTP"),
            (*b"PROX", "PROXY"),
            (*b"\r\n\r\n", "PROXY"),
        ] {
            let refused = inbox_with(&prefix).next(100 << 20).unwrap_err();
            assert!(refused.to_string().contains(word), "{refused}");
        }
        let refused = inbox_with(&[0xff; 4]).next(3).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "the client announced a request of 4294967295 bytes, and 3 are allowed"
        );
    }

    #[test]
    fn too_long_and_negative_lengths_are_refused() {
        for (prefix, size) in
            [([0, 0, 0, 4], 4), ([0xff; 4], u32::MAX as usize), (*b"GET ", 0x4745_5420)]
        {
            assert_eq!(inbox_with(&prefix).next(3), Err(FrameTooLarge { size, max: 3 }));
        }
    }
}
