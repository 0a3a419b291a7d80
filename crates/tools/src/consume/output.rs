//! The records of batches, selected and printed. The batches may come from anywhere.

use std::ops::{Range, RangeInclusive};

use client::TopicPartition;
use contents::filter::{CandidateRecord, RecordFilter};
use protocol::{
    batch::BatchHeader,
    record::{RecordView, Records},
};

use super::printer::{BOTH_PARTS, RecordOrigin, RecordPrinter};
use crate::{ToolConsole, ToolError, ToolResult, partition_name, plural, refuse, usage};

pub(super) struct RecordOutput {
    printer: RecordPrinter,
    selection: RecordSelection,
    /// The number of selected records, including those that were skipped after an error.
    count: u64,
    /// The number of records that the filter could not judge.
    undecided_count: usize,
}

/// The records that the user wants.
pub(super) struct RecordSelection {
    pub(super) filter: Option<RecordFilter>,
    pub(super) first_offset: i64,
    pub(super) timestamps: RangeInclusive<i64>,
    pub(super) count_max: Option<u64>,
    pub(super) skips_errors: bool,
}

/// Parses the text of `--filter`.
pub(super) fn parse_filter(text: &str) -> ToolResult<RecordFilter> {
    RecordFilter::parse(text).or_else(|mistake| {
        let position = text[..mistake.place.start].chars().count() + 1;
        usage(format!("The filter is wrong at character {position}. {mistake}"))
    })
}

impl RecordOutput {
    pub(super) fn new(printer: RecordPrinter, selection: RecordSelection) -> Self {
        Self { printer, selection, count: 0, undecided_count: 0 }
    }

    pub(super) fn is_full(&self) -> bool {
        self.selection.count_max.is_some_and(|max| max <= self.count)
    }

    /// Prints the selected records of a batch that are at these `offsets`. It moves their start past each record that it has dealt with,
    /// so the caller knows its position also after an error.
    pub(super) async fn print_batch(
        &mut self,
        partition: &TopicPartition,
        (batch, records): (&BatchHeader, &Records),
        offsets: &mut Range<i64>,
        console: &mut ToolConsole,
    ) -> ToolResult {
        let origin = RecordOrigin { partition, batch, delivery_count: None };
        for record in records.views() {
            if self.is_full() {
                break;
            }
            let record = record.map_err(|err| {
                ToolError::Refused(format!(
                    "cannot read the records of {}: {err}",
                    partition_name(partition)
                ))
            })?;
            if !offsets.contains(&record.offset) {
                continue;
            }
            if self.selects(&partition.0, record).await? {
                let printed = self.printer.print(origin, record, console).await;
                printed.or_else(|err| self.skip(err, console))?;
                self.count += 1;
            }
            offsets.start = record.offset + 1;
        }
        Ok(())
    }

    /// Prints what the filter may have missed, and the number of records.
    pub(super) fn summarize(&self, console: &mut ToolConsole) {
        let count = self.undecided_count;
        if count != 0 {
            let advice = if self.printer.decoder.has_registry() {
                ""
            } else {
                " Records with a schema need --registry."
            };
            console.error(&format!(
                "Warning: the filter could not decode or finish {count} record{}, and may have missed a match there.{advice}",
                plural(count)
            ));
        }
        let filter = self.selection.filter.as_ref().filter(|_| self.count == 0);
        if let Some(hint) = filter.and_then(RecordFilter::hint) {
            console.error(hint);
        }
        console.error(&format!("Processed a total of {} messages", self.count));
    }

    async fn selects(&mut self, topic: &str, record: RecordView<'_>) -> ToolResult<bool> {
        let RecordSelection { filter, first_offset, timestamps, .. } = &self.selection;
        let is_in_range = *first_offset <= record.offset && timestamps.contains(&record.timestamp);
        let Some(filter) = filter.as_ref().filter(|_| is_in_range) else {
            return Ok(is_in_range);
        };
        let schemas = self.printer.decoder.schemas(topic, &record, BOTH_PARTS).await?;
        let candidate = CandidateRecord::new(record, schemas);
        let matches = filter.matches(&candidate);
        self.undecided_count += usize::from(!matches && candidate.is_undecided());
        Ok(matches)
    }

    /// Passes over the error of a record if the user wants that.
    fn skip(&self, err: ToolError, console: &mut ToolConsole) -> ToolResult {
        match err {
            ToolError::Refused(why) if self.selection.skips_errors => {
                console.error(&format!("Error processing message, skipping this message: {why}"));
                Ok(())
            }
            ToolError::Refused(why) if self.printer.decoder.has_registry() => {
                let why = why.trim_end_matches('.');
                refuse(format!("{why}. --skip-message-on-error continues after such a record."))
            }
            err => Err(err),
        }
    }
}
