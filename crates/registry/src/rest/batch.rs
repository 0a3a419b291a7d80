//! The records of a decision (pure).
//!
//! A batch also writes what keeps the state the same after compaction: tombstones for records that only another record hides, and a
//! record for each id that is retired.

use super::{Call, Error, Reply, error::Code};
use crate::{
    record::{
        Item, Key, Record,
        fields::{Fields, ToJson},
        subject,
    },
    state::{State, Subject, Version},
};

/// The most records of each kind that a batch adds to tidy up after other registries. The next batch goes on.
const BACKLOG_MAX: usize = 200;

/// Changes one subject.
pub(super) struct Batch<'a> {
    state: &'a State,
    size_max: usize,
    subject: &'a str,
    records: Vec<Record>,
}

impl<'a> Call<'a> {
    pub(super) fn batch(&self, subject: &'a str) -> Batch<'a> {
        let mut batch = Batch {
            state: self.state,
            size_max: self.server.records_size_max,
            subject,
            records: Vec::new(),
        };
        batch.bury_leftovers(subject);
        batch
    }
}

impl Batch<'_> {
    pub(super) fn push(&mut self, record: Record) {
        self.records.push(record);
    }

    /// Pushes a value that is merged from several requests, which must not outgrow the limit of one.
    pub(super) fn push_merged(&mut self, record: Record) -> Result<(), Error> {
        let value = record.value.as_deref().unwrap_or_default();
        let too_large = |reason| {
            Code::TooLarge.because(format_args!("The merged value is too large: {reason}"))
        };
        Fields::parse_bounded(value).map_err(too_large)?;
        self.push(record);
        Ok(())
    }

    /// Sets the config or the mode.
    pub(super) fn set(&mut self, item: Item, value: Fields) -> Result<(), Error> {
        let name = Some(self.subject).filter(|name| !name.is_empty());
        let value = Fields::default().with("subject", name).and(value);
        self.push_merged(Record::new(&Key::Item(self.subject.into(), item), &value))
    }

    /// Writes a tombstone for every spelling of the keys of the items.
    pub(super) fn remove(&mut self, is_removed: impl Fn(Item) -> bool) {
        let subject = self.state.subject(self.subject);
        for version in self.state.versions(self.subject) {
            if is_removed(Item::Version(version.number)) {
                self.bury_rivals(version);
            }
        }
        let spellings = subject.into_iter().flat_map(Subject::spellings);
        let removed = spellings.filter(|(_, item)| is_removed(*item));
        self.records.extend(removed.map(|(key, _)| Record::tombstone(key)));
    }

    /// Removes the mode of the batch's context, and those of the subjects in it.
    pub(super) fn remove_modes_within(&mut self) {
        let subjects = self.state.subjects();
        let within = subjects.filter(|(name, _)| subject::context(name) == self.subject);
        let spellings = within.flat_map(|(_, subject)| subject.spellings());
        let modes = spellings.filter(|(_, item)| *item == Item::Mode);
        self.records.extend(modes.map(|(key, _)| Record::tombstone(key)));
    }

    pub(super) fn soft_delete(&mut self, version: &Version) {
        self.bury_rivals(version);
        self.push(version.deleted().into_record(self.subject, version.number));
    }

    pub(super) fn reply(mut self, body: impl ToJson) -> Result<Reply, Error> {
        self.record_retired_ids();
        let size = self.records.iter().map(Record::size).sum::<usize>();
        let size_max = self.size_max;
        if size_max < size {
            return Err(Code::TooLarge.because(format_args!(
                "The change is too large: its records have {size} bytes, and the topic takes {size_max} at once"
            )));
        }
        Ok(Reply { records: self.records, ..Reply::of(body) })
    }

    /// A skipped record with the version's id would take the id over, once compaction has removed the version's first record.
    fn bury_rivals(&mut self, version: &Version) {
        let state = self.state;
        let own = self.subject;
        for rival in state.rivals(&version.schema.id).filter(|it| *it != own) {
            self.bury_leftovers(rival);
        }
    }

    fn bury_leftovers(&mut self, name: &str) {
        let leftovers = self.state.subject(name).into_iter().flat_map(Subject::leftovers);
        self.records.extend(leftovers.take(BACKLOG_MAX).map(Record::tombstone));
    }

    fn record_retired_ids(&mut self) {
        let mut after = self.state.clone();
        for record in &self.records {
            after.replay(-1, -1, Some(&record.key), record.value.as_deref());
        }
        let retired = after.unrecorded().take(self.records.len() + BACKLOG_MAX);
        self.records.extend(retired.map(|(id, guid)| {
            let key = Key::Retired(id.context.to_string(), id.number);
            Record::new(&key, &Fields::default().with("guid", guid))
        }));
    }
}
