//! Copies of what recovery or a follower cuts off, beside the log: nothing is thrown away before somebody could look at it.
//!
//! ```text
//! 00000000000000000042.8192-1700000000000.cut     from byte 8192 of the segment 42 on; cut at this time (ms)
//! ```
//!
//! Neither this broker nor Apache Kafka reads such a file. It holds batches as a segment does, from the first one on that was
//! cut off. It goes when the topic's retention would have deleted its records, or with the log.

use std::{
    io::{self, IoSlice},
    path::Path,
};

use crate::{
    directory::{
        Volume,
        space::{is_out_of_space, preallocation},
    },
    disk::{File, Mode, write_all},
    error::Error,
    files::file_name,
    segment::Segment,
};

const SUFFIX: &str = ".cut";

/// Copied at a time.
const CHUNK: usize = 1 << 20;

/// What is cut off of a segment.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Part {
    /// The segment leaves the log.
    Whole,
    /// The log goes on in this segment, at this position.
    From(u64),
}

fn name(segment: &Segment, position: u64, now: i64) -> String {
    file_name(segment.base_offset, &format!("{position}-{now}{SUFFIX}"))
}

pub(crate) fn is_one(name: &str) -> bool {
    name.ends_with(SUFFIX)
}

/// The name of a copy with the time at which it was made (ms). `None` if it is none.
pub(super) fn dated(name: String) -> Option<(i64, String)> {
    let (_, time) = name.strip_suffix(SUFFIX)?.rsplit_once('-')?;
    Some((time.parse().ok()?, name))
}

/// Copies the segment's file from `position` on. `None` if there is nothing but zeros, which were reserved and not written.
///
/// A full disk is no reason to leave the log out of service: then there is no copy, and the log says so.
pub(super) fn keep_end(
    segment: &Segment,
    position: u64,
    now: i64,
) -> Result<Option<String>, Error> {
    let place = &segment.place;
    let name = name(segment, position, now);
    let path = segment.log.path(place);
    let from = segment.log.get(place)?;
    let to = place.path(&name);
    match copy(&place.volume, &**from, position, &to) {
        Ok(any) => Ok(any.then_some(name)),
        Err(("write", err)) if is_out_of_space(&err) => {
            tracing::warn!(path = %path.display(), position, "no space for a copy of the records that are cut off; they are lost");
            place.remove(&name)?;
            Ok(None)
        }
        Err(("read", err)) => place.volume.done("read", &path, Err(err)),
        Err((op, err)) => place.volume.done(op, &to, Err(err)),
    }
}

/// Makes a copy of the segment itself: it is in the log no more.
pub(super) fn keep_whole(segment: &Segment, now: i64) -> Result<String, Error> {
    let place = &segment.place;
    let name = name(segment, 0, now);
    segment.log.close(place);
    place.rename_file(&segment.log.name(), &name)?;
    segment.remove()?;
    Ok(name)
}

/// Keeps what an open log cuts off. A whole segment is renamed, and counts as deleted from then on.
///
/// A failure is only logged. The log does not need the copy, so its directory stays online.
pub(crate) fn try_keep(segment: &Segment, part: Part, now: i64) -> Option<String> {
    let position = match part {
        Part::Whole => 0,
        Part::From(position) => position,
    };
    if segment.size() <= position {
        return None;
    }
    let place = &segment.place;
    let name = name(segment, position, now);
    let kept = match part {
        Part::Whole => segment.log.give_away(&name, place).map(|()| true),
        Part::From(_) => try_copy(segment, position, &place.path(&name)),
    };
    if let Err(err) = &kept {
        let path = segment.log.path(place);
        tracing::warn!(path = %path.display(), position, %err, "cannot keep the records that are cut off; they are lost");
    }
    kept.ok()?.then_some(name)
}

fn try_copy(segment: &Segment, position: u64, to: &Path) -> io::Result<bool> {
    let place = &segment.place;
    // If the copy filled the disk, the next append to any log would take the directory offline.
    let needed = 2 * (segment.size() - position);
    let reported = place.disk().space(&place.dir())?;
    if !preallocation::has_room(place.disk(), [place.volume.root.as_path()], reported, needed) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let from = place.volume.open(&segment.log.path(place), Mode::Open)?;
    copy(&place.volume, &*from, position, to).map_err(|(_, err)| {
        // The file may not have been created.
        let _ = place.disk().remove_file(to);
        err
    })
}

/// Returns whether there was anything but zeros. An error names the call that has failed.
fn copy(
    volume: &Volume,
    from: &dyn File,
    position: u64,
    path: &Path,
) -> Result<bool, (&'static str, io::Error)> {
    let failed = |op: &'static str| move |err: io::Error| (op, err);
    let mut buffer = vec![0; CHUNK];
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
            to = Some(volume.open(path, Mode::Replace).map_err(failed("write"))?);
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
