//! Copies of the records that recovery or a follower truncates. They are kept beside the log, so that an operator can examine them.
//!
//! ```text
//! 00000000000000000042.8192-1700000000000.cut     from byte 8192 of the segment 42 on; cut at this time (ms)
//! ```
//!
//! Neither this broker nor Apache Kafka reads such a file. It holds batches as a segment does, from the first truncated one on. It is
//! removed when the topic's retention would have deleted its records, or together with the log.

use std::{
    io::{self, IoSlice},
    path::Path,
};

use crate::{
    directory::{
        Volume,
        space::{is_out_of_space, preallocation},
    },
    disk::{File, OpenMode, write_all},
    error::Error,
    files::file_name,
    segment::Segment,
};

const SUFFIX: &str = ".cut";

/// The number of bytes that are copied at a time.
const CHUNK_SIZE: usize = 1 << 20;

/// The part of a segment that is truncated.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CutPart {
    /// The whole segment leaves the log.
    Whole,
    /// The segment stays in the log, and is truncated at this position.
    From(u64),
}

fn name(segment: &Segment, position: u64, now: i64) -> String {
    file_name(segment.base_offset, &format!("{position}-{now}{SUFFIX}"))
}

pub(crate) fn is_cut_file(name: &str) -> bool {
    name.ends_with(SUFFIX)
}

/// Pairs the name of a copy with its creation time in ms. `None` if the name is not that of a copy.
pub(super) fn with_creation_time(name: String) -> Option<(i64, String)> {
    let (_, time) = name.strip_suffix(SUFFIX)?.rsplit_once('-')?;
    Some((time.parse().ok()?, name))
}

/// Copies the segment's file from `position` on, and returns the copy's name. `None` if that part has only preallocated zeros.
///
/// A full disk must not keep the log out of service. In that case no copy is made, and a warning is logged.
pub(super) fn keep_end(
    segment: &Segment,
    position: u64,
    now: i64,
) -> Result<Option<String>, Error> {
    let folder = &segment.folder;
    let name = name(segment, position, now);
    let path = segment.log.path(folder);
    let from = segment.log.open(folder)?;
    let to = folder.path(&name);
    match copy(&folder.volume, &**from, position, &to) {
        Ok(any) => Ok(any.then_some(name)),
        Err(("write", err)) if is_out_of_space(&err) => {
            tracing::warn!(path = %path.display(), position, "no space for a copy of the records that are cut off; they are lost");
            folder.remove(&name)?;
            Ok(None)
        }
        Err(("read", err)) => folder.volume.check_io("read", &path, Err(err)),
        Err((op, err)) => folder.volume.check_io(op, &to, Err(err)),
    }
}

/// Turns a segment that has left the log into a copy, by renaming its file.
pub(super) fn keep_whole(segment: &Segment, now: i64) -> Result<String, Error> {
    let folder = &segment.folder;
    let name = name(segment, 0, now);
    segment.log.close(folder);
    folder.rename_file(&segment.log.name(), &name)?;
    segment.remove()?;
    Ok(name)
}

/// Keeps the part of a segment that an open log truncates. A whole segment is renamed, and counts as deleted from then on.
///
/// A failure is only logged. The log does not need the copy, so its directory stays online.
pub(crate) fn try_keep(segment: &Segment, part: CutPart, now: i64) -> Option<String> {
    let position = match part {
        CutPart::Whole => 0,
        CutPart::From(position) => position,
    };
    if segment.size() <= position {
        return None;
    }
    let folder = &segment.folder;
    let name = name(segment, position, now);
    let kept = match part {
        CutPart::Whole => segment.log.rename_aside(&name, folder).map(|()| true),
        CutPart::From(_) => try_copy(segment, position, &folder.path(&name)),
    };
    if let Err(err) = &kept {
        let path = segment.log.path(folder);
        tracing::warn!(path = %path.display(), position, %err, "cannot keep the records that are cut off; they are lost");
    }
    kept.ok()?.then_some(name)
}

fn try_copy(segment: &Segment, position: u64, to: &Path) -> io::Result<bool> {
    let folder = &segment.folder;
    // The disk must have room for twice the copy's size. If the copy filled the disk, the appends to all of its logs would fail.
    let needed = 2 * (segment.size() - position);
    let reported = folder.disk().space(&folder.dir())?;
    if !preallocation::has_room(folder.disk(), [folder.volume.root.as_path()], reported, needed) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let from = folder.volume.open(&segment.log.path(folder), OpenMode::Open)?;
    copy(&folder.volume, &*from, position, to).map_err(|(_, err)| {
        // A failure to remove the partial copy is ignored, because its file may not have been created.
        let _ = folder.disk().remove_file(to);
        err
    })
}

/// Copies a file from `position` on. Returns whether it had anything but zeros. An error names the call that has failed.
fn copy(
    volume: &Volume,
    from: &dyn File,
    position: u64,
    path: &Path,
) -> Result<bool, (&'static str, io::Error)> {
    let failed = |op: &'static str| move |err: io::Error| (op, err);
    let mut buffer = vec![0; CHUNK_SIZE];
    let mut to = None;
    let mut at = position;
    while let Some(next) = from.next_data(at).map_err(failed("read"))? {
        at = next;
        let count = from.read_at(&mut buffer, at).map_err(failed("read"))?;
        if count == 0 {
            break;
        }
        let bytes = &buffer[..count];
        if to.is_none() && bytes.iter().any(|byte| *byte != 0) {
            to = Some(volume.open(path, OpenMode::Replace).map_err(failed("write"))?);
        }
        if let Some(to) = &to {
            write_all(&**to, &mut [IoSlice::new(bytes)], at - position).map_err(failed("write"))?;
        }
        at += count as u64;
    }
    let Some(to) = to else { return Ok(false) };
    to.sync().map_err(failed("fsync"))?;
    Ok(true)
}
