//! A cache of zstd's compression contexts. Each thread keeps one between batches.
//!
//! A context has about a megabyte of tables. The C library's allocator may return that much to the kernel, and a new context for each batch
//! then costs more than a hundred page faults.

use std::{cell::Cell, io};

use zstd::bulk::Compressor;

/// The size, in bytes, of the largest context that is kept. A larger one belongs to a high level, at which compressing takes far longer
/// than the page faults.
const SIZE_MAX: usize = 2 << 20;

thread_local! {
    static IDLE: Cell<Option<Compressor<'static>>> = const { Cell::new(None) };
}

pub(super) fn compress(bytes: &[u8], level: i32) -> io::Result<Vec<u8>> {
    let mut compressor = IDLE.take().unwrap_or_default();
    compressor.set_compression_level(level)?;
    let compressed = compressor.compress(bytes)?;
    if compressor.context_mut().sizeof() <= SIZE_MAX {
        IDLE.set(Some(compressor));
    }
    Ok(compressed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_keeps_nothing_of_its_last_batch() {
        let text =
            Vec::from_iter((0..50_000_u32).flat_map(|it| (it % 977).to_string().into_bytes()));
        for (size, level) in [(text.len(), 9), (1000, 1), (text.len(), 3), (0, 3)] {
            let fresh = zstd::bulk::compress(&text[..size], level).unwrap();
            assert_eq!(compress(&text[..size], level).unwrap(), fresh);
        }
    }
}
