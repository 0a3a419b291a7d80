//! Queries and hints for a file's pages in the page cache.

use std::{fs::File, io, num::NonZero, os::fd::AsRawFd, sync::LazyLock};

use nix::{
    errno::Errno,
    fcntl::{PosixFadviseAdvice, posix_fadvise},
    libc,
    sys::mman::{MapFlags, ProtFlags, mmap, munmap},
};

use super::offset;

#[cfg(test)]
mod tests;

/// Bytes in a page of memory: 4096 on most machines, 16 or 64 KiB on some with ARM processors.
static PAGE_SIZE: LazyLock<u64> = LazyLock::new(|| {
    let size = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE);
    let size = size.ok().flatten();
    size.and_then(|size| u64::try_from(size).ok()).unwrap_or(4096)
});

/// Whether reading the range now would not wait for the disk. True if the system cannot tell: the alternative is to send every read
/// through the blocking pool.
pub fn has(file: &File, position: u64, size: usize) -> bool {
    if size == 0 {
        return true;
    }
    match cached_pages(file, position, size) {
        // The pages of a file on overlayfs belong to the file below it, which only a mapping reaches.
        Some(0) => has_by_mapping(file, position, size).unwrap_or(false),
        Some(pages) if pages < page_count(position, size, *PAGE_SIZE) => false,
        // A page is counted as soon as the kernel begins to read it.
        _ => reads_without_waiting(file, position, size),
    }
}

/// Reads as much as the page cache has from the position on. `WouldBlock` if it lacks the first byte, and `Unsupported` if the file system
/// cannot tell.
#[inline]
pub fn read(file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
    let position = offset(position)?;
    let part = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    // SAFETY: the kernel writes at most `iov_len` bytes to the buffer during the call.
    let count =
        unsafe { libc::preadv2(file.as_raw_fd(), &raw const part, 1, position, libc::RWF_NOWAIT) };
    match Errno::result(count) {
        Err(Errno::EOPNOTSUPP) => Err(io::ErrorKind::Unsupported.into()),
        count => Ok(count?.cast_unsigned()),
    }
}

/// Starts writing out the first `size` bytes, or the whole file if that is 0. Does not wait.
pub fn start_writeback(file: &File, size: u64) -> io::Result<()> {
    let size = offset(size)?;
    // SAFETY: the descriptor is open, and no memory is passed.
    Errno::result(unsafe {
        libc::sync_file_range(file.as_raw_fd(), 0, size, libc::SYNC_FILE_RANGE_WRITE)
    })?;
    Ok(())
}

/// Drops the clean pages of the first `size` bytes, or of the whole file if that is 0.
pub fn release(file: &File, size: u64) -> io::Result<()> {
    let advice = PosixFadviseAdvice::POSIX_FADV_DONTNEED;
    Ok(posix_fadvise(file, 0, offset(size)?, advice)?)
}

/// Returns the number of pages that the range touches.
fn page_count(position: u64, size: usize, page_size: u64) -> u64 {
    let last = position + size as u64 - 1;
    last / page_size - position / page_size + 1
}

/// Returns the number of the range's pages that are in the page cache, by `cachestat(2)`. That is one call, where `mincore` needs three and
/// `RWF_NOWAIT` one for each page. Returns `None` before Linux 6.5, and on file systems without support.
fn cached_pages(file: &File, position: u64, size: usize) -> Option<u64> {
    #[repr(C)]
    struct Range {
        offset: u64,
        size: u64,
    }
    #[repr(C)]
    #[derive(Default)]
    struct Stat {
        cached: u64,
        dirty: u64,
        writeback: u64,
        evicted: u64,
        recently_evicted: u64,
    }
    const CACHESTAT: libc::c_long = 451;

    let range = Range { offset: position, size: size as u64 };
    let mut stat = Stat::default();
    // SAFETY: both structs are laid out as the kernel's cachestat_range and cachestat and live
    // through the call.
    let result = unsafe {
        libc::syscall(
            CACHESTAT,
            file.as_raw_fd(),
            std::ptr::from_ref(&range),
            std::ptr::from_mut(&mut stat),
            0,
        )
    };
    (result == 0).then_some(stat.cached)
}

/// Checks the range with `mincore(2)`. Returns `None` if the file cannot be mapped.
fn has_by_mapping(file: &File, position: u64, size: usize) -> Option<bool> {
    let count = page_count(position, size, *PAGE_SIZE);
    let start = offset(position - position % *PAGE_SIZE).ok()?;
    let length = NonZero::new(usize::try_from(count * *PAGE_SIZE).ok()?)?;
    let mut pages = vec![0_u8; usize::try_from(count).ok()?];
    // SAFETY: the mapping is new, is never read, and ends here. `pages` has a byte for each of its pages.
    let result = unsafe {
        let mapping =
            mmap(None, length, ProtFlags::PROT_NONE, MapFlags::MAP_SHARED, file, start).ok()?;
        let result = libc::mincore(mapping.as_ptr(), length.get(), pages.as_mut_ptr());
        munmap(mapping, length.get()).ok()?;
        result
    };
    (result == 0).then(|| pages.iter().all(|page| page & 1 == 1))
}

/// Reads a byte at each end of the range and in every readahead window, refusing to wait.
fn reads_without_waiting(file: &File, position: u64, size: usize) -> bool {
    const WINDOW: usize = 128 << 10;
    let end = position + size as u64 - 1;
    let mut probes = (position..end).step_by(WINDOW).chain([end]);
    !probes.any(|at| {
        read(file, &mut [0], at).is_err_and(|err| err.kind() == io::ErrorKind::WouldBlock)
    })
}
