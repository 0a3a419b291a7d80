//! The batch that a mirror writes in the place of offsets that its source had deleted before they were copied.
//!
//! A gap filler spans those offsets, and has neither records nor a producer. Apache Kafka's compaction leaves such batches too, so readers
//! accept them. The filler differs from those only by its base timestamp, which no reader uses in a batch without records.

use super::{Batch, BatchBuilder, BatchHeader};

/// Compaction gives an emptied batch the base timestamp -1.
const BASE_TIMESTAMP: i64 = 0;

/// A lookup by time never finds a batch with this max timestamp.
const NO_TIMESTAMP: i64 = -1;

impl Batch {
    /// Returns a gap filler that spans `last_offset_delta + 1` offsets, or `None` if no batch can have those offsets.
    pub fn gap_filler(base_offset: i64, last_offset_delta: i32) -> Option<Batch> {
        let mut builder = BatchBuilder::new().base_offset(base_offset).spanning(last_offset_delta);
        builder.header.base_timestamp = BASE_TIMESTAMP;
        builder.max_timestamp(NO_TIMESTAMP).build()
    }
}

impl BatchHeader {
    /// Whether the batch is a gap filler. sordini 0.5.0 has filled gaps with control batches that span several offsets.
    pub fn fills_gap(&self) -> bool {
        if self.has_producer() {
            false
        } else if self.is_control() {
            self.record_count == 1 && 0 < self.last_offset_delta
        } else {
            self.record_count == 0
                && (self.base_timestamp, self.max_timestamp) == (BASE_TIMESTAMP, NO_TIMESTAMP)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filler_is_an_empty_data_batch_that_differs_from_those_of_compaction() {
        let filler = Batch::parse(Batch::gap_filler(10, 89).unwrap().bytes().clone()).unwrap();
        let header = filler.header();
        assert!(header.fills_gap() && !header.is_control());
        assert_eq!((header.record_count, header.next_offset()), (0, 100));
        let emptied = BatchBuilder::new().base_offset(10).spanning(89).build().unwrap();
        assert!(!emptied.header().fills_gap());
    }
}
