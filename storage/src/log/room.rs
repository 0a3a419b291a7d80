//! Whether the file system has room for an append. See [`crate::directory::space`].

use protocol::batch::{Batch, Header};

use super::Log;
use crate::{
    directory::space::{Class, Purpose},
    error::Error,
};

#[doc(hidden)]
impl Log {
    pub fn class(&self) -> Class {
        self.class
    }

    /// Is there room for these batches, if records of clients count as `purpose`? Markers and internal topics may go further.
    pub fn has_room_for(&self, batches: &[Batch], purpose: Purpose) -> bool {
        let (Some(file_system), Some((purpose, size))) =
            (&self.place.volume.file_system, self.need(batches.iter().map(Batch::header), purpose))
        else {
            return true;
        };
        file_system.fits(purpose, size)
    }

    /// As [`Self::has_room_for`], for batches that are written next.
    pub(super) fn admit<'a>(
        &self,
        headers: impl Iterator<Item = &'a Header>,
        purpose: Purpose,
    ) -> Result<(), Error> {
        let volume = &self.place.volume;
        match (&volume.file_system, self.need(headers, purpose)) {
            (Some(file_system), Some((purpose, size))) if !file_system.admit(purpose, size) => {
                Err(Error::no_room(&volume.root))
            }
            _ => Ok(()),
        }
    }

    /// `None` if the batches are never refused.
    fn need<'a>(
        &self,
        headers: impl Iterator<Item = &'a Header>,
        purpose: Purpose,
    ) -> Option<(Purpose, u64)> {
        let (size, has_records) = headers.fold((0, false), |(size, has_records), header| {
            (size + header.size as u64, has_records || !header.is_control())
        });
        match self.class {
            _ if size == 0 => None,
            Class::Records if has_records => Some((purpose, size)),
            Class::Records | Class::State => Some((Purpose::State, size)),
            Class::Metadata => None,
        }
    }
}
