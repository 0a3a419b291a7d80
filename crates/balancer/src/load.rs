//! A broker's report of its disks and replicas.
//!
//! The active controller requests reports only while it needs them, in its responses to heartbeats. A report travels in a request of its
//! own, because fencing depends on heartbeats.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use bytes::{Buf, BufMut, Bytes};
use cluster::PartitionKey;
use uuid::Uuid;

use crate::status::format_size;

/// A broker registers with this feature if it reports its load and throttles the balancer's moves. No controller finalizes it.
pub const FEATURE: &str = "sordini.balancer";

/// A write rate is the average over about this time.
const WINDOW_MS: u32 = 5 * 60 * 1000;

/// Each kind of number in a report adds up to this at most (1 PiB), so that no sum over a cluster overflows.
const SUM_MAX: u64 = 1 << 50;

const DISKS_MAX: usize = 1024;

/// The largest number of stray logs that a report names.
const STRAYS_MAX: usize = 10;

/// The longest path of a stray log, in bytes.
const PATH_MAX: usize = 4096;

/// The last reports of brokers, by their ids.
pub type LoadReports = BTreeMap<i32, Arc<LoadReport>>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadReport {
    disks: Vec<DiskLoad>,
    /// The largest stray logs. All stray logs count in [`DiskLoad::other_bytes`].
    strays: Vec<StrayLog>,
    /// The number of further stray logs, and their total size in bytes.
    unnamed_strays: (u64, u64),
}

/// The folder of a log that belongs to no replica.
///
/// Its text is the end of a sentence that begins with "the broker keeps".
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display(
    "a stray log of {}, which may have the only copy of its records. If you no longer need them, run on that node: rm -r '{}'",
    format_size(self.size_bytes),
    path.replace('\'', r"'\''")
)]
pub struct StrayLog {
    path: String,
    size_bytes: u64,
}

/// A file system with online log directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DiskLoad {
    pub total_bytes: u64,
    /// The space that is neither free, nor in `replicas`, nor in deleted logs that wait for their removal.
    pub other_bytes: u64,
    /// Whether the disk takes new replicas. It does not if it is full, hangs or is cordoned.
    pub takes_replicas: bool,
    pub replicas: Vec<ReplicaLoad>,
}

/// The size and the write rate of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaLoad {
    pub key: PartitionKey,
    /// The size of the replica on this disk. Remote segments do not count.
    pub size_bytes: u64,
    pub write_rate: WriteRate,
}

/// The rate at which a log grows while its replica is in sync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WriteRate {
    pub bytes_per_second: u64,
    /// The length of the measurement, up to five minutes.
    pub measured_ms: u32,
}

impl LoadReport {
    /// Creates a report, and caps any number that is larger than a real broker can have.
    pub fn new(mut disks: Vec<DiskLoad>) -> Self {
        disks.truncate(DISKS_MAX);
        let cut = |value: &mut u64, left: &mut u64| {
            *value = (*value).min(*left);
            *left -= *value;
        };
        let [mut total, mut used, mut rate] = [SUM_MAX; 3];
        for disk in &mut disks {
            cut(&mut disk.total_bytes, &mut total);
            cut(&mut disk.other_bytes, &mut used);
            for replica in &mut disk.replicas {
                cut(&mut replica.size_bytes, &mut used);
                cut(&mut replica.write_rate.bytes_per_second, &mut rate);
            }
        }
        Self { disks, ..Self::default() }
    }

    pub fn with_strays(mut self, mut strays: Vec<StrayLog>) -> Self {
        strays.sort_by_key(|it| Reverse(it.size_bytes));
        let unnamed = strays.split_off(strays.len().min(STRAYS_MAX));
        let sizes = unnamed.iter().map(|it| it.size_bytes);
        self.unnamed_strays = (unnamed.len() as u64, sizes.fold(0, u64::saturating_add));
        self.strays = strays;
        self
    }

    /// Returns sentences for the operator on the stray logs of this report, which is from broker `id`.
    pub(crate) fn describe_strays(&self, id: i32) -> impl Iterator<Item = String> {
        let count = self.unnamed_strays.0;
        let size = format_size(self.unnamed_strays.1);
        let unnamed = (0 < count).then(|| {
            format!("Broker {id} keeps {count} more stray log(s) of {size}, which its log names.")
        });
        self.strays.iter().map(move |it| format!("Broker {id} keeps {it}")).chain(unnamed)
    }

    pub fn disks(&self) -> &[DiskLoad] {
        &self.disks
    }

    pub(crate) fn replicas(&self) -> impl Iterator<Item = &ReplicaLoad> {
        self.disks.iter().flat_map(|disk| &disk.replicas)
    }

    /// Encodes the report for the controller. A later release may append to the encoding.
    pub fn encode(&self) -> Bytes {
        let mut field = Vec::new();
        field.put_u64(self.disks.len() as u64);
        for disk in &self.disks {
            field.put_u64(disk.total_bytes);
            field.put_u64(disk.other_bytes);
            field.put_u8(disk.takes_replicas.into());
            field.put_u64(disk.replicas.len() as u64);
            for replica in &disk.replicas {
                field.put_u128(replica.key.0.as_u128());
                field.put_i32(replica.key.1);
                field.put_u64(replica.size_bytes);
                field.put_u64(replica.write_rate.bytes_per_second);
                field.put_u32(replica.write_rate.measured_ms);
            }
        }
        if !self.strays.is_empty() {
            field.put_u64(self.unnamed_strays.0);
            field.put_u64(self.unnamed_strays.1);
            field.put_u64(self.strays.len() as u64);
            for stray in &self.strays {
                field.put_u64(stray.size_bytes);
                field.put_u64(stray.path.len() as u64);
                field.put_slice(stray.path.as_bytes());
            }
        }
        field.into()
    }

    /// Decodes a report. Returns `None` if the bytes end early, or if a path is too long.
    pub fn decode(mut field: &[u8]) -> Option<Self> {
        let replica = |field: &mut &[u8]| {
            Some(ReplicaLoad {
                key: (Uuid::from_u128(field.try_get_u128().ok()?), field.try_get_i32().ok()?),
                size_bytes: field.try_get_u64().ok()?,
                write_rate: WriteRate {
                    bytes_per_second: field.try_get_u64().ok()?,
                    measured_ms: field.try_get_u32().ok()?,
                },
            })
        };
        let disk = |field: &mut &[u8]| {
            Some(DiskLoad {
                total_bytes: field.try_get_u64().ok()?,
                other_bytes: field.try_get_u64().ok()?,
                takes_replicas: field.try_get_u8().ok()? != 0,
                replicas: (0..field.try_get_u64().ok()?)
                    .map(|_| replica(field))
                    .collect::<Option<_>>()?,
            })
        };
        let disks = (0..field.try_get_u64().ok()?).take(DISKS_MAX).map(|_| disk(&mut field));
        let mut report = Self::new(disks.collect::<Option<_>>()?);
        if !field.is_empty() {
            report.unnamed_strays = (field.try_get_u64().ok()?, field.try_get_u64().ok()?);
            for _ in (0..field.try_get_u64().ok()?).take(STRAYS_MAX) {
                let size_bytes = field.try_get_u64().ok()?;
                let len =
                    usize::try_from(field.try_get_u64().ok()?).ok().filter(|it| *it <= PATH_MAX)?;
                let path;
                (path, field) = field.split_at_checked(len)?;
                report
                    .strays
                    .push(StrayLog::new(String::from_utf8_lossy(path).into_owned(), size_bytes));
            }
        }
        Some(report)
    }
}

impl StrayLog {
    pub fn new(path: String, size_bytes: u64) -> Self {
        Self { path, size_bytes }
    }
}

impl DiskLoad {
    pub fn used_bytes(&self) -> u64 {
        self.other_bytes + self.replicas.iter().map(|it| it.size_bytes).sum::<u64>()
    }
}

impl WriteRate {
    /// Counts that the log has grown by `bytes` within `elapsed_ms`.
    pub fn record(&mut self, bytes: u64, elapsed_ms: u32) {
        let earlier_ms = self.measured_ms.min(WINDOW_MS.saturating_sub(elapsed_ms));
        self.measured_ms = earlier_ms.saturating_add(elapsed_ms);
        let earlier = self.bytes_per_second.saturating_mul(earlier_ms.into());
        let sum = earlier.saturating_add(bytes.saturating_mul(1000));
        self.bytes_per_second = sum / u64::from(self.measured_ms.max(1));
    }

    /// Whether the rate has been measured for so long that a short burst cannot dominate it.
    pub(crate) fn is_settled(self) -> bool {
        WINDOW_MS <= self.measured_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(size_bytes: u64) -> DiskLoad {
        let replica = ReplicaLoad {
            key: (Uuid::from_u128(7), 3),
            size_bytes,
            write_rate: WriteRate { bytes_per_second: 5, measured_ms: 6 },
        };
        DiskLoad {
            total_bytes: 100,
            other_bytes: 9,
            takes_replicas: true,
            replicas: vec![replica; 2],
        }
    }

    #[test]
    fn a_report_survives_its_encoding_and_a_part_of_it_is_refused() {
        let report = LoadReport::new(vec![disk(10), DiskLoad::default()]);
        let field = report.encode();
        assert_eq!(LoadReport::decode(&field), Some(report));
        for end in 0..field.len() {
            assert_eq!(LoadReport::decode(&field[..end]), None);
        }
        assert_eq!(LoadReport::decode(&[0xff; 100]), None);
    }

    #[test]
    fn a_report_names_its_largest_strays_and_counts_the_rest() {
        let strays = (1..=12).map(|it| StrayLog::new(format!("/bob's/t-{it}.0-stray"), it << 20));
        let report = LoadReport::new(vec![disk(10)]).with_strays(strays.collect());
        let sentences: Vec<String> =
            LoadReport::decode(&report.encode()).unwrap().describe_strays(4).collect();
        assert!(sentences[0].starts_with("Broker 4 keeps a stray log of 12.0 MiB,"));
        assert!(sentences[0].ends_with(r"rm -r '/bob'\''s/t-12.0-stray'"));
        assert_eq!(
            sentences[10..],
            ["Broker 4 keeps 2 more stray log(s) of 3.0 MiB, which its log names."]
        );
    }

    #[test]
    fn impossible_sizes_are_cut() {
        let report = LoadReport::new(vec![disk(u64::MAX); 3]);
        let used: u64 = report.disks().iter().map(DiskLoad::used_bytes).sum();
        assert_eq!(used, SUM_MAX);
    }

    #[test]
    fn a_write_rate_is_an_average_that_forgets() {
        let mut rate = WriteRate::default();
        rate.record(10_000, 10_000);
        rate.record(30_000, 10_000);
        assert_eq!((rate.bytes_per_second, rate.is_settled()), (2000, false));
        (0..28).for_each(|_| rate.record(20_000, 10_000));
        assert_eq!((rate.bytes_per_second, rate.is_settled()), (2000, true));
        (0..90).for_each(|_| rate.record(0, 10_000));
        assert!(rate.bytes_per_second < 100, "{rate:?}");
    }
}
