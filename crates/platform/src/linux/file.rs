//! The blocks of a file, and ways to read it without a copy.

use std::{
    fs::File,
    io,
    os::{fd::BorrowedFd, unix::fs::OpenOptionsExt},
    path::Path,
};

use nix::{
    errno::Errno,
    fcntl::{FallocateFlags, fallocate},
    libc,
    sys::sendfile::sendfile,
    unistd::{Whence, lseek},
};

use super::offset;

/// Opens a file for reads that bypass the page cache, and that must be aligned. Fails on a file system without direct I/O.
pub fn open_direct(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_DIRECT).open(path)
}

/// Gives the first `size` bytes their blocks without writing them. `Unsupported` if the file system cannot.
pub fn allocate(file: &File, size: u64) -> io::Result<()> {
    Ok(fallocate(file, FallocateFlags::empty(), 0, offset(size)?)?)
}

/// The first position from this one on that may have been written, or `None` if there is none. Moves the file's own position.
pub fn next_data(file: &File, position: u64) -> io::Result<Option<u64>> {
    match lseek(file, offset(position)?, Whence::SeekData) {
        Ok(found) => Ok(u64::try_from(found).ok()),
        Err(Errno::ENXIO) => Ok(None),
        // The file system cannot tell.
        Err(Errno::EINVAL) => Ok((position < file.metadata()?.len()).then_some(position)),
        Err(err) => Err(err.into()),
    }
}

/// Sends up to `size` bytes, and returns how many: 0 at the end of the file. `WouldBlock` if the socket takes none.
#[inline]
pub fn send(file: &File, socket: BorrowedFd<'_>, position: u64, size: usize) -> io::Result<usize> {
    Ok(sendfile(socket, file, Some(&mut offset(position)?), size)?)
}
