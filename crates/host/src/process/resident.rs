//! The program's resident code, which is released after startup.

use std::{collections::HashSet, num::NonZero, ptr::NonNull};

use nix::sys::mman::{MmapAdvise, madvise};
use tracing::debug;

/// Unmaps the pages of code and of constants that were used so far, most of which only startup needs. Code that runs again is mapped again
/// from the page cache, 64 KiB at a time.
///
/// Code in memory is shared with the page cache and costs nothing twice, but it is counted as the process's own, and the kernel
/// reclaims unmapped pages first. An idle broker has 10 MiB less of it.
pub fn release_code() {
    let maps = platform::process::kernel_file("/proc/self/maps").unwrap_or_default();
    for (start, size) in unwritten(&maps) {
        let Some(start) = NonZero::new(start) else {
            continue;
        };
        let start = NonNull::<u8>::without_provenance(start).cast();
        // SAFETY: a mapping of a file that was never written to: its pages are the file's and are read from there
        // when they are touched again, by whichever thread.
        let released = unsafe { madvise(start, size, MmapAdvise::MADV_DONTNEED) };
        if let Err(err) = released {
            debug!(%err, "cannot release the memory of code");
        }
    }
}

/// The addresses and sizes of the mappings in `/proc/self/maps` that equal their files: code, and a file's read-only beginning.
///
/// The beginning has the symbols and the table of relocations. A later read-only mapping may hold what the loader has relocated. It
/// has the offset 0 too if the library is smaller than a page, as several are with pages of 64 KiB.
fn unwritten(maps: &str) -> impl Iterator<Item = (usize, usize)> {
    let mut files = HashSet::new();
    maps.lines().filter_map(move |line| {
        let mut words = line.split_ascii_whitespace();
        let (start, end) = words.next()?.split_once('-')?;
        let permissions = words.next()?;
        let offset = words.next()?;
        let device = words.next()?;
        let inode = words.next()?;
        let path = words.next()?;
        let is_beginning = files.insert((device, inode)) && offset.bytes().all(|it| it == b'0');
        let is_unwritten = permissions == "r-xp" || (permissions == "r--p" && is_beginning);
        let address = |hex| usize::from_str_radix(hex, 16).ok();
        let start = address(start)?;
        let end = address(end)?;
        (is_unwritten && path.starts_with('/')).then(|| (start, end - start))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mappings_that_equal_their_files_are_found() {
        let text =
            "55c20c4d9000-55c20d884000 r-xp 0059b000 fe:00 1835063    /opt/kafka/bin/sordini";
        assert_eq!(code(text), Some((0x55c2_0c4d_9000, 0x13a_b000)));
        let beginning =
            "55c20bf3d000-55c20c4d9000 r--p 00000000 fe:00 1835063    /opt/kafka/bin/sordini";
        assert_eq!(code(beginning), Some((0x55c2_0bf3_d000, 0x59_c000)));
        for line in [
            "55c20d884000-55c20d92d000 r--p 01945000 fe:00 1835063    /opt/kafka/bin/sordini",
            "55c20d92d000-55c20d932000 rw-p 019ed000 fe:00 1835063    /opt/kafka/bin/sordini",
            "7ffd3a5f2000-7ffd3a5f4000 r-xp 00000000 00:00 0          [vdso]",
            "7f5d0c000000-7f5d0c021000 rw-p 00000000 00:00 0",
            "7f5d0c000000-7f5d0c021000 r-xp 00000000 00:00 0",
            "",
        ] {
            assert_eq!(code(line), None, "{line}");
        }
    }

    /// The node crashed at its exit and in Kerberos, because the second mapping had lost its relocations.
    #[test]
    fn the_relocations_of_a_library_that_is_smaller_than_a_page_stay() {
        let maps = "10000-20000 r-xp 00000000 fe:00 7 /lib/libcom_err.so.2
            20000-30000 r--p 00000000 fe:00 7 /lib/libcom_err.so.2
            30000-40000 rw-p 00010000 fe:00 7 /lib/libcom_err.so.2";
        assert!(unwritten(maps).eq([(0x10000, 0x10000)]));
    }

    #[test]
    fn the_program_goes_on_without_its_code_in_memory() {
        release_code();
        assert_eq!(code("a-b r-xp 0 0:0 0 /x"), Some((0xa, 1)));
    }

    fn code(line: &str) -> Option<(usize, usize)> {
        unwritten(line).next()
    }
}
