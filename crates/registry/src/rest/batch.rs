//! The records of a decision (pure).
//!
//! A batch also writes what keeps the state the same after compaction: tombstones for records that only another record hides, and a
//! record for each id that is retired.

use super::{RestCall, RestReply, Result, error::RestCode};
use crate::{
    record::{
        RegistryKey, RegistryRecord, SubjectItem,
        fields::{JsonFields, ToJson},
        subject,
    },
    state::{RegistryState, Subject, SubjectVersion},
};

/// The most records of each kind that a batch adds to tidy up after other registries. The next batch goes on.
const BACKLOG_MAX: usize = 200;

/// The records that change one subject.
pub(super) struct ChangeBatch<'a> {
    state: &'a RegistryState,
    size_max: usize,
    subject: &'a str,
    records: Vec<RegistryRecord>,
}

impl<'a> RestCall<'a> {
    pub(super) fn batch(&self, subject: &'a str) -> ChangeBatch<'a> {
        let mut batch = ChangeBatch {
            state: self.state,
            size_max: self.server.records_size_max,
            subject,
            records: Vec::new(),
        };
        batch.tombstone_leftovers(subject);
        batch
    }
}

impl ChangeBatch<'_> {
    pub(super) fn push(&mut self, record: RegistryRecord) {
        self.records.push(record);
    }

    /// Pushes a value that is merged from several requests, which must not outgrow the limit of one.
    pub(super) fn push_merged(&mut self, record: RegistryRecord) -> Result<()> {
        let value = record.value.as_deref().unwrap_or_default();
        let too_large = |reason| {
            RestCode::TooLarge.because(format_args!("The merged value is too large: {reason}"))
        };
        JsonFields::parse_bounded(value).map_err(too_large)?;
        self.push(record);
        Ok(())
    }

    /// Sets the config or the mode.
    pub(super) fn set(&mut self, item: SubjectItem, value: JsonFields) -> Result<()> {
        let name = Some(self.subject).filter(|name| !name.is_empty());
        let value = JsonFields::default().with("subject", name).and(value);
        self.push_merged(RegistryRecord::new(&RegistryKey::Item(self.subject.into(), item), &value))
    }

    /// Writes a tombstone for every spelling of the keys of the items.
    pub(super) fn remove(&mut self, is_removed: impl Fn(SubjectItem) -> bool) {
        let subject = self.state.subject(self.subject);
        for version in self.state.versions(self.subject) {
            if is_removed(SubjectItem::Version(version.number)) {
                self.tombstone_rivals(version);
            }
        }
        let spellings = subject.into_iter().flat_map(Subject::spellings);
        let removed = spellings.filter(|(_, item)| is_removed(*item));
        self.records.extend(removed.map(|(key, _)| RegistryRecord::tombstone(key)));
    }

    /// Removes the mode of the batch's context, and those of the subjects in it.
    pub(super) fn remove_modes_within(&mut self) {
        let subjects = self.state.subjects();
        let within = subjects.filter(|(name, _)| subject::context(name) == self.subject);
        let spellings = within.flat_map(|(_, subject)| subject.spellings());
        let modes = spellings.filter(|(_, item)| *item == SubjectItem::Mode);
        self.records.extend(modes.map(|(key, _)| RegistryRecord::tombstone(key)));
    }

    pub(super) fn soft_delete(&mut self, version: &SubjectVersion) {
        self.tombstone_rivals(version);
        self.push(version.deleted().into_record(self.subject, version.number));
    }

    pub(super) fn reply(mut self, body: impl ToJson) -> Result<RestReply> {
        self.record_retired_ids();
        let size = self.records.iter().map(RegistryRecord::size).sum::<usize>();
        let size_max = self.size_max;
        if size_max < size {
            return Err(RestCode::TooLarge.because(format_args!(
                "The change is too large: its records have {size} bytes, and the topic takes {size_max} at once"
            )));
        }
        Ok(RestReply { records: self.records, ..RestReply::of(body) })
    }

    /// Writes tombstones for skipped records with the version's id, which would take the id over once the version is compacted away.
    fn tombstone_rivals(&mut self, version: &SubjectVersion) {
        let state = self.state;
        let own = self.subject;
        for rival in state.rivals(&version.schema.id).filter(|it| *it != own) {
            self.tombstone_leftovers(rival);
        }
    }

    fn tombstone_leftovers(&mut self, name: &str) {
        let leftovers = self.state.subject(name).into_iter().flat_map(Subject::leftovers);
        self.records.extend(leftovers.take(BACKLOG_MAX).map(RegistryRecord::tombstone));
    }

    fn record_retired_ids(&mut self) {
        let mut after = self.state.clone();
        for record in &self.records {
            after.replay(-1, -1, Some(&record.key), record.value.as_deref());
        }
        let retired = after.unrecorded().take(self.records.len() + BACKLOG_MAX);
        self.records.extend(retired.map(|(id, guid)| {
            let key = RegistryKey::Retired(id.context.to_string(), id.number);
            RegistryRecord::new(&key, &JsonFields::default().with("guid", guid))
        }));
    }
}
