//! The version for other systems than Linux. `linux` documents the items.

pub mod file {
    use std::{
        fs::File,
        io,
        os::{
            fd::{AsRawFd, BorrowedFd},
            unix::fs::FileExt,
        },
        path::Path,
    };

    use nix::{
        libc::MSG_NOSIGNAL,
        sys::socket::{self, MsgFlags},
    };

    /// The number of bytes that `send` reads at a time. Those that the socket does not take are read again.
    const PIECE: usize = 64 << 10;

    pub fn open_direct(_: &Path) -> io::Result<File> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// macOS has no `posix_fallocate`.
    pub fn allocate(_: &File, _size: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn next_data(file: &File, position: u64) -> io::Result<Option<u64>> {
        Ok((position < file.metadata()?.len()).then_some(position))
    }

    pub fn send(
        file: &File,
        socket: BorrowedFd<'_>,
        position: u64,
        size: usize,
    ) -> io::Result<usize> {
        let mut buffer = [0; PIECE];
        let read = file.read_at(&mut buffer[..size.min(PIECE)], position)?;
        let flags = MsgFlags::from_bits_retain(MSG_NOSIGNAL);
        Ok(socket::send(socket.as_raw_fd(), &buffer[..read], flags)?)
    }
}

pub mod file_system {
    use std::{fs::File, io, path::Path};

    pub fn sync(_: &File) -> io::Result<()> {
        Ok(())
    }

    pub fn has_reliable_sync(_: &File) -> bool {
        false
    }

    pub fn preallocates(_: &Path) -> bool {
        false
    }

    pub fn superblock(_device: u64) -> Option<u64> {
        None
    }
}

pub mod page_cache {
    use std::{fs::File, io};

    pub fn has(_: &File, _position: u64, _size: usize) -> bool {
        true
    }

    pub fn read(_: &File, _buffer: &mut [u8], _position: u64) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn start_writeback(_: &File, _size: u64) -> io::Result<()> {
        Ok(())
    }

    pub fn release(_: &File, _size: u64) -> io::Result<()> {
        Ok(())
    }
}

pub mod process {
    use std::{io, path::Path, process::Command};

    /// macOS has no hard limit, but refuses a soft limit above its `OPEN_MAX`.
    pub const OPEN_FILES_MAX: u64 = 10_240;

    pub fn kernel_file(_: impl AsRef<Path>) -> Option<String> {
        None
    }

    pub fn open_files() -> Option<usize> {
        None
    }

    pub fn kill_with_parent(command: &mut Command) -> &mut Command {
        command
    }

    pub fn request_long_slices() -> io::Result<()> {
        Ok(())
    }
}

#[cfg(feature = "socket")]
pub mod socket {
    use tokio::net::TcpStream;

    pub const MSG_MORE: i32 = 0;

    /// A close behind unread bytes goes unnoticed.
    pub async fn closed(socket: &TcpStream) {
        if let Ok(1) = socket.peek(&mut [0]).await {
            std::future::pending().await
        }
    }

    pub fn send_to_abstract(_: &str, _: &[u8]) -> std::io::Result<()> {
        Err(std::io::ErrorKind::Unsupported.into())
    }
}
