//! The memory that this process may use, by which every crate sizes its caches, tables and buffers.
//!
//! Their defaults are made for 1 GiB or more. With less memory, all of them shrink in proportion.

use std::sync::OnceLock;

/// The smallest memory limit, in MiB, at which the defaults apply unchanged.
const FULL_MIB: usize = 1024;

/// The memory limit, in MiB, below which sizes shrink no further.
const SMALLEST_MIB: usize = 64;

static LIMIT: OnceLock<usize> = OnceLock::new();

/// Sets the limit in bytes, before anything is sized. Only the first call counts. Without a call there is no limit.
pub fn set_limit(bytes: usize) {
    LIMIT.get_or_init(|| bytes);
}

/// Scales a default size or count to the memory limit of this process. The result is at least 1.
pub fn scaled(default: usize) -> usize {
    scaled_to(limit(), default)
}

/// Returns the number of bytes that the decompression of one batch may hold in memory at a time.
pub fn decompression_max() -> usize {
    // RFC 8878 recommends that every zstd decoder support a window of this size.
    const MIN: usize = 8 << 20;
    (limit() / 16).max(MIN)
}

fn limit() -> usize {
    LIMIT.get().copied().unwrap_or(usize::MAX)
}

fn scaled_to(limit: usize, default: usize) -> usize {
    let mib = (limit >> 20).clamp(SMALLEST_MIB, FULL_MIB);
    default.saturating_mul(mib).div_ceil(FULL_MIB).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_shrink_between_1_gib_and_64_mib() {
        let limits = [usize::MAX, 1 << 30, 128 << 20, 64 << 20, 0];
        assert_eq!(limits.map(|it| scaled_to(it, 160)), [160, 160, 20, 10, 10]);
        assert_eq!(scaled_to(0, 10), 1);
    }
}
