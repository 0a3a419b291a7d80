//! Length-prefixed frames, taken off the front of a buffer that grows as bytes arrive.
//!
//! A size prefix is only a claim. Memory is allocated as the bytes arrive, or at once if the connection has recently sent a frame as
//! large. No frame exceeds `socket.request.max.bytes`. A reader with a budget reserves a buffer of a fixed size instead.

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};

const PREFIX_SIZE: usize = 4;

/// Room for a frame that is written, in bytes. Most of them never grow beyond it.
pub const USUAL_SIZE: usize = 256;

/// How many bytes are read beyond the frame that is under way. They may have to be moved, and fewer would cost small frames a
/// system call each.
const AHEAD_MIN: usize = 16 << 10;
const AHEAD_MAX: usize = 64 << 10;

/// The size of [`Inbox::frugal_room`] before the first frame, in bytes.
const FIRST_READ: usize = 256;

/// A frame that is larger than any before gets room for so many times what has arrived of it, and for so many bytes at most.
const GROWTH: usize = 3;
const GROWTH_MAX: usize = 1 << 20;

/// After so many frames in a row that need less than a quarter of it, an inbox gives its memory back.
const SMALL_ONES_MAX: u8 = 64;

/// What a peer has sent whose first bytes are those of the PROXY protocol.
#[doc(hidden)]
pub const PROXY_PROTOCOL: &str =
    "the PROXY protocol, which brokers do not speak: turn it off in the load balancer";

/// A frame announces more bytes than are allowed (`socket.request.max.bytes`). There is no way to
/// skip it, so the connection is closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooLarge {
    /// A negative length shows as 2 GiB and more.
    pub size: usize,
    pub max: usize,
}

impl fmt::Display for TooLarge {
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

impl TooLarge {
    /// What a client speaks that has mistaken the listener, by the bytes that it announced a size with.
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

impl std::error::Error for TooLarge {}

/// What has been read from a connection, and not been taken as a frame yet.
///
/// Frames share its memory. It is used again if nothing refers to them at the next read, so whatever outlives a request
/// must be copied out of it.
#[derive(Debug, Default)]
pub struct Inbox {
    bytes: BytesMut,
    /// The size of the largest frame that has arrived whole in this memory.
    largest: usize,
    small_ones: u8,
    /// The size of the largest frame that the reserved buffer takes, or 0 if the buffer grows as needed.
    reserved: usize,
}

impl Inbox {
    /// The next whole frame without its prefix, or `None` until more bytes have come.
    pub fn next(&mut self, max: usize) -> Result<Option<Bytes>, TooLarge> {
        let Some(size) = self.announced() else {
            return Ok(None);
        };
        if size > max {
            return Err(TooLarge { size, max });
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
        self.largest = self.largest.max(size);
        let is_small = size.max(AHEAD_MIN) < self.largest / 4;
        self.small_ones = if is_small { self.small_ones + 1 } else { 0 };
        if self.small_ones == SMALL_ONES_MAX {
            self.shrink();
        }
    }

    /// Gives the buffer up, and keeps only what has arrived.
    #[doc(hidden)]
    pub fn shrink(&mut self) {
        *self = Inbox { bytes: self.arrived().into(), ..Inbox::default() };
    }

    /// Allocates a buffer for frames of up to `size` bytes, which does not grow. The caller reserves again for a larger frame.
    #[doc(hidden)]
    pub fn reserve(&mut self, size: usize) {
        // A frame may begin after the small frames that one read has brought with it, and the next one may follow it.
        let capacity = size + 2 * (PREFIX_SIZE + AHEAD_MAX);
        let mut bytes = BytesMut::with_capacity(capacity);
        bytes.extend_from_slice(&self.bytes);
        self.bytes = bytes;
        self.reserved = size;
        self.small_ones = 0;
    }

    /// The size given to [`Self::reserve`], or 0 if the inbox has shrunk since.
    #[doc(hidden)]
    pub fn reserved(&self) -> usize {
        self.reserved
    }

    /// What has arrived after the prefix of the next frame.
    #[doc(hidden)]
    pub fn frame_so_far(&self) -> &[u8] {
        self.bytes.get(PREFIX_SIZE..).unwrap_or_default()
    }

    /// Where the next read goes. It is never full.
    ///
    /// A prefix is only a claim: four bytes from a stranger must not cost megabytes. It is believed as far as the peer has sent
    /// such a frame before. That frame then arrives in its place, and is not copied while it grows.
    pub fn room(&mut self) -> impl BufMut {
        self.room_with(AHEAD_MIN)
    }

    /// As [`Self::room`], but the first read is small. Many connections to a server send one small request and are then idle.
    #[doc(hidden)]
    pub fn frugal_room(&mut self) -> impl BufMut {
        let is_first = self.largest == 0 && self.is_empty();
        self.room_with(if is_first { FIRST_READ } else { AHEAD_MIN })
    }

    fn room_with(&mut self, ahead_min: usize) -> impl BufMut {
        let believed = match self.reserved {
            0 => self.largest.max((self.bytes.len() * GROWTH).min(GROWTH_MAX)),
            reserved if self.announced().is_some_and(|size| size <= reserved) => reserved,
            _ => 0,
        };
        let size = self.missing().min(believed) + (2 * self.largest).clamp(ahead_min, AHEAD_MAX);
        if 0 < self.reserved && !self.bytes.try_reclaim(size) {
            // An earlier frame still refers to the buffer.
            self.reserve(self.reserved);
        }
        self.bytes.reserve(size);
        (&mut self.bytes).limit(size)
    }

    /// How many bytes the next frame lacks, by its prefix. 0 until that has arrived.
    pub fn missing(&self) -> usize {
        let lacks = |size: usize| size.saturating_sub(self.bytes.len() - PREFIX_SIZE);
        self.announced().map_or(0, lacks)
    }

    /// What has arrived, from the prefix of the next frame on.
    pub fn arrived(&self) -> &[u8] {
        &self.bytes
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    fn announced(&self) -> Option<usize> {
        let prefix = self.bytes.first_chunk::<PREFIX_SIZE>()?;
        Some(u32::from_be_bytes(*prefix) as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inbox_with(bytes: &[u8]) -> Inbox {
        let mut inbox = Inbox::default();
        inbox.room().put_slice(bytes);
        inbox
    }

    #[test]
    fn frames_are_the_same_wherever_the_stream_is_cut() {
        let stream = b"\0\0\0\x03abc\0\0\0\0\0\0\0\x01x";
        for cut in 0..=stream.len() {
            let mut inbox = Inbox::default();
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
    fn what_is_missing_is_known_from_the_prefix_on() {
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
        assert!(inbox.bytes.capacity() <= AHEAD_MAX);
    }

    #[test]
    fn only_the_first_read_is_frugal() {
        let mut inbox = Inbox::default();
        inbox.frugal_room().put_slice(b"\0\0\0\x01x");
        assert!(inbox.bytes.capacity() <= FIRST_READ);
        assert_eq!(inbox.frugal_room().remaining_mut(), AHEAD_MIN);
        assert_eq!(inbox.next(1).unwrap().unwrap(), "x");
        assert_eq!(inbox.frugal_room().remaining_mut(), AHEAD_MIN);
    }

    #[test]
    fn large_frames_after_the_first_are_not_moved_while_they_arrive() {
        let frame = [&1_000_000u32.to_be_bytes()[..], &vec![7; 1_000_000]].concat();
        let mut inbox = Inbox::default();
        // They keep the inbox from using its memory again.
        let mut frames = Vec::new();
        for piece in frame.repeat(4).chunks(10_000) {
            let before = (inbox.arrived().as_ptr(), inbox.arrived().len());
            inbox.room().put_slice(piece);
            let is_moved = inbox.arrived().as_ptr() != before.0;
            assert!(!is_moved || frames.is_empty() || before.1 <= AHEAD_MAX);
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
        assert!(!inbox.bytes.try_reclaim(AHEAD_MAX));
    }

    #[test]
    fn a_reserved_buffer_serves_every_frame_that_fits() {
        let sizes = [1_000_000, 10, 999_000, 40_000, 70_000, 1_000_000, 500_000, 3];
        let frame = |size: u32| [&size.to_be_bytes()[..], &vec![7; size as usize]].concat();
        let stream = sizes.map(frame).concat().repeat(3);
        for piece in [1000, 70_000, usize::MAX] {
            let mut inbox = Inbox::default();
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
    fn what_others_speak_is_named() {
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
            assert_eq!(inbox_with(&prefix).next(3), Err(TooLarge { size, max: 3 }));
        }
    }
}
