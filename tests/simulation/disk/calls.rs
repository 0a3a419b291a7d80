//! The product's interface to a disk.

use std::{
    io::{self, ErrorKind, IoSlice},
    os::fd::BorrowedFd,
    path::{Path, PathBuf},
    sync::MutexGuard,
    time::Duration,
};

use nix::errno::Errno;
use simulator::{pause, random};
use storage::disk::{DirEntry, DirectoryLock, Disk, DiskSpace, File, OpenMode};

use super::{
    Call, Disks, SIZE_BYTES, State, Volume,
    content::{Change, Data, Inode},
};

/// A read of at most this size looks for an offset, and takes no time in a slow folder.
const LOOKUP_SIZE_MAX: usize = 16 << 10;

#[derive(Debug)]
struct OpenFile {
    volume: Volume,
    path: PathBuf,
    inode: Inode,
}

impl Disks {
    fn index(&self, path: &Path) -> usize {
        let has_path = |it: &Volume| it.log_dir.iter().nth(1) == path.iter().nth(1);
        self.0.iter().position(has_path).unwrap_or(0)
    }

    fn volume(&self, path: &Path) -> &Volume {
        &self.0[self.index(path)]
    }

    fn find(&self, call: Call, path: &Path) -> io::Result<(MutexGuard<'_, State>, Inode)> {
        let state = self.volume(path).enter(call, path)?;
        let inode = state.content.find(path)?;
        Ok((state, inode))
    }

    fn stat<T>(&self, path: &Path, field: fn(&Data) -> T) -> io::Result<T> {
        let (state, inode) = self.find(Call::Read, path)?;
        Ok(field(state.content.data(inode)))
    }

    fn open_file(&self, path: &Path, mode: OpenMode) -> io::Result<OpenFile> {
        let volume = self.volume(path).clone();
        let call = if mode == OpenMode::Open { Call::Read } else { Call::Step };
        let mut state = volume.enter(call, path)?;
        let inode = match state.content.find(path) {
            Err(_) if mode != OpenMode::Open => state.create(path, false)?,
            found => found?,
        };
        if mode == OpenMode::Replace {
            state.resize(inode, 0);
        }
        drop(state);
        let path = path.to_owned();
        Ok(OpenFile { volume, path, inode })
    }
}

impl State {
    fn create(&mut self, path: &Path, is_dir: bool) -> io::Result<Inode> {
        let inode = self.content.allocate(is_dir);
        self.content.link(&[(path, Some(inode))]).map(|()| inode)
    }

    fn resize(&mut self, file: Inode, size: usize) {
        self.release(self.content.data(file).size.saturating_sub(size));
        self.content.write(file, Change::Resize(size));
    }

    fn reserve(&mut self, file: Inode, end: usize) -> io::Result<()> {
        let growth = end.saturating_sub(self.content.data(file).size) as u64;
        self.free_bytes = self.free_bytes.checked_sub(growth).ok_or(Errno::ENOSPC)?;
        Ok(())
    }

    fn release(&mut self, size: usize) {
        self.free_bytes = SIZE_BYTES.min(self.free_bytes + size as u64);
    }

    /// Prepares the removal of an inode's name.
    fn unlink(&mut self, inode: Inode) -> io::Result<()> {
        if !self.content.data(inode).entries.is_empty() {
            return Err(Errno::ENOTEMPTY.into());
        }
        self.release(self.content.data(inode).size);
        Ok(())
    }
}

impl Disk for Disks {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Box<dyn File>> {
        Ok(Box::new(self.open_file(path, mode)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let (state, dir) = self.find(Call::Read, dir)?;
        let entries = state.content.data(dir).entries.iter();
        Ok(random::shuffled(entries.map(|(name, inode)| DirEntry {
            name: name.clone(),
            is_dir: state.content.data(*inode).is_dir,
        })))
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        self.stat(path, |it| it.size as u64)
    }

    fn modified(&self, path: &Path) -> io::Result<i64> {
        self.stat(path, |it| it.modified_ms)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.volume(path).enter(Call::Step, path)?;
        match state.content.find(path) {
            Ok(_) => Err(ErrorKind::AlreadyExists.into()),
            Err(_) => state.create(path, true).map(drop),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if self.index(from) != self.index(to) {
            return Err(Errno::EXDEV.into());
        }
        let (mut state, inode) = self.find(Call::Step, from)?;
        if let Some(replaced) = state.content.find(to).ok().filter(|it| *it != inode) {
            state.unlink(replaced)?;
        }
        state.content.link(&[(from, None), (to, Some(inode))])
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let (mut state, inode) = self.find(Call::Step, path)?;
        state.unlink(inode)?;
        state.content.link(&[(path, None)])
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.open_file(path, OpenMode::Open)?.sync()
    }

    /// A node has one process at a time, so the lock is always free.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn DirectoryLock>> {
        Ok(Box::new(self.open_file(path, OpenMode::Create)?))
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let mut usable = self.find(Call::Read, path)?.0.free_bytes;
        let tight_folder = self.volume(path).state().tight_folder;
        if let Some((folder, limit)) = tight_folder {
            usable = usable.min(limit.saturating_sub(self.volume(path).folder_size(folder)));
        }
        Ok(DiskSpace { total: SIZE_BYTES, usable })
    }

    /// A boot mounts the disks again, which [`Self::incarnation`] shows.
    fn boot_id(&self) -> Option<String> {
        Some("simulated".to_owned())
    }

    fn file_instance_id(&self, path: &Path) -> String {
        self.volume(path).state().mounts.to_string()
    }

    fn device(&self, path: &Path) -> Option<u64> {
        Some(self.index(path) as u64)
    }
}

impl OpenFile {
    fn enter(&self, call: Call) -> io::Result<MutexGuard<'_, State>> {
        self.volume.enter(call, &self.path)
    }

    /// `None` unless the file is in the volume's slow folder.
    fn read_time(&self) -> Option<Duration> {
        let (folder, time) = self.volume.state().slow_folder?;
        self.path.parent()?.ends_with(folder).then_some(time)
    }

    fn read_cached(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let (state, position) = (self.enter(Call::Read)?, index(position));
        let data = state.content.data(self.inode);
        let size = buffer.len().min(data.size.saturating_sub(position));
        let written = data.bytes.get(position..).unwrap_or_default();
        let (bytes, hole) = buffer[..size].split_at_mut(size.min(written.len()));
        bytes.copy_from_slice(&written[..bytes.len()]);
        hole.fill(0);
        Ok(size)
    }
}

impl File for OpenFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        if let Some(time) = self.read_time().filter(|_| LOOKUP_SIZE_MAX < buffer.len()) {
            pause(time);
        }
        self.read_cached(buffer, position)
    }

    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        let mut bytes = Vec::from_iter(parts.iter().map(|it| &**it)).concat();
        if 1 < bytes.len() && random::chance(2) {
            bytes.truncate(random::within(1..bytes.len()));
        }
        let (mut state, size) = (self.enter(Call::Write)?, bytes.len());
        state.reserve(self.inode, index(position) + size)?;
        state.content.write(self.inode, Change::Write(index(position), bytes));
        Ok(size)
    }

    fn set_size(&self, size: u64) -> io::Result<()> {
        self.enter(Call::Step)?.resize(self.inode, index(size));
        Ok(())
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        let mut state = self.enter(Call::Step)?;
        let size = index(size).max(state.content.data(self.inode).size);
        state.reserve(self.inode, size)?;
        state.resize(self.inode, size);
        Ok(())
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.enter(Call::Read)?.content.data(self.inode).size as u64)
    }

    fn sync(&self) -> io::Result<()> {
        self.volume.sync(&self.path, Some(self.inode))
    }

    fn start_writeback(&self) -> io::Result<()> {
        Ok(())
    }

    fn resident(&self, _position: u64, _size: usize) -> bool {
        self.read_time().is_none()
            && !self.volume.state().evicted.remove(&self.inode)
            && random::chance(90)
    }

    fn send(&self, socket: BorrowedFd<'_>, position: u64, size: usize) -> io::Result<usize> {
        let mut bytes = vec![0; size];
        let size = self.read_cached(&mut bytes, position)?;
        Ok(nix::unistd::write(socket, &bytes[..size])?)
    }
}

impl DirectoryLock for OpenFile {
    fn leave_note(&self, note: &str) -> io::Result<String> {
        let content = &mut self.enter(Call::Step)?.content;
        let last = String::from_utf8_lossy(&content.data(self.inode).bytes).into_owned();
        content.write(self.inode, Change::Resize(0));
        content.write(self.inode, Change::Write(0, note.into()));
        Ok(last)
    }

    fn sync_filesystem(&self) -> io::Result<()> {
        self.volume.sync(&self.path, None)
    }
}

fn index(position: u64) -> usize {
    position.try_into().unwrap()
}
