//! The causes of a disk's growth: the time left, the topics by growth, and why retention or compaction frees nothing.

use std::collections::HashSet;

use config::TopicSettings;
use maud::{Html, ToHtml, html};

use super::survey::SurveyedBroker;
use crate::{
    context::PageCx,
    pages::{
        changes::command::ToolCommand,
        topics::{health::config_of, is_internal},
        verdicts::Verdict,
        words::{finding, first_of, node, or_dash, rate_key},
    },
    reports::{
        connections::ClientConnection,
        history::{MetricLine, SIZE, Trend, disk_used},
        status::DirectoryReport,
        topics::{CleanupObstacle, ObstacleCause, TopicUsage},
    },
    ui::{self, Finding, Level, Sentence, Table, fmt, link},
};

const HOUR_MS: i64 = 3_600_000;

/// A shorter trend raises no alarm, because retention runs every five minutes by default.
const TREND_MIN_MS: i64 = 5 * 60_000;

/// An active segment is worth a finding from this size on. Every new compacted topic has only that segment.
const NOTABLE_BYTES: u64 = 1 << 20;

/// The most producers of a topic that are named.
const PRODUCERS_MAX: usize = 3;

/// A log directory, and the growth of its file system.
pub(crate) struct Disk<'a> {
    node: i32,
    directory: &'a DirectoryReport,
    trend: Option<Trend>,
    is_full: bool,
}

impl<'a> Disk<'a> {
    pub(crate) fn all(node: i32, broker: &'a SurveyedBroker) -> impl Iterator<Item = Self> {
        let directories = broker.status.iter().flat_map(|it| &it.directories);
        directories.map(move |directory| Self {
            node,
            directory,
            trend: broker.lines.get(&disk_used(&directory.path)).and_then(MetricLine::trend),
            is_full: broker.full_directories.contains(&directory.path),
        })
    }

    pub(super) fn finding(&self) -> Option<Finding> {
        let id = self.node;
        let path = &self.directory.path;
        let Some(space) = self.directory.space else {
            let sentence = sentence! {
                (node(id)) " has a log directory that has failed: " [Code: (path)] ". Its replicas are offline until the node restarts."
                [Effect { "Reads and writes fail in those of its partitions that have no other replica in sync." }
                Action { "The node's log and " [Command: "dmesg"] " have the error. Repair or replace the disk, and restart the node." }]
            };
            return Some(finding(Level::Critical, sentence));
        };
        if self.is_full {
            let sentence = sentence! {
                (node(id)) " refuses producers in " [Code: (path)] ", which has only " (fmt::bytes(space.usable_bytes)) " of "
                (fmt::bytes(space.total_bytes)) " free."
                [Effect { "Writes to its partitions fail, and reads go on." } Action { (self.remedy()) " Writes then resume by themselves." }]
            };
            return Some(finding(Level::Critical, sentence));
        }
        let forecast = self.trend.filter(|it| TREND_MIN_MS <= it.over_ms).zip(self.left_ms());
        let forecast = forecast.filter(|(_, left_ms)| *left_ms < 24 * HOUR_MS);
        let level = match (forecast, self.used_share()?) {
            (Some((_, ..HOUR_MS)), _) | (_, 0.98..) => Level::Critical,
            (Some(_), _) | (_, 0.9..) => Level::Warning,
            _ => return None,
        };
        let sentence = sentence! {
            (node(id)) " has " (fmt::bytes(space.usable_bytes)) " of " (fmt::bytes(space.total_bytes)) " free for " [Code: (path)] "."
            [if let Some((trend, left_ms)) = forecast =>
                " The disk is full in " (roughly(left_ms)) " if it keeps the growth of the last "
                (fmt::duration(trend.over_ms)) ", " (fmt::byte_rate(trend.per_second)) "."
            ]
            [Effect { "Clients notice nothing yet. Writes to its partitions fail when the disk is full." } Action { (self.remedy()) }]
        };
        Some(finding(level, sentence))
    }

    fn remedy(&self) -> Sentence {
        sentence! {
            "Delete a topic, shorten a retention or enlarge the disk. The page of node " (link::node(self.node)) " and "
            [Command: "sordini log-dirs --describe --broker-list " (self.node)] " show what takes the space."
        }
    }

    fn used_share(&self) -> Option<f64> {
        let space = self.directory.space?;
        (0 < space.total_bytes).then(|| 1.0 - space.usable_bytes as f64 / space.total_bytes as f64)
    }

    /// Returns the time until the file system is full, or `None` unless it grows.
    #[allow(clippy::cast_possible_truncation)] // The cast saturates.
    fn left_ms(&self) -> Option<i64> {
        let trend = self.trend.filter(|it| 0.0 < it.per_second)?;
        Some((1000.0 * self.directory.space?.usable_bytes as f64 / trend.per_second) as i64)
    }
}

pub(crate) fn table(cx: &PageCx, disks: Vec<Disk<'_>>) -> Html {
    Table::new(cx, "disks", disks)
        .column("Node", |it| link::node(it.node))
        .sorted_by(|it| it.node)
        .column("Directory", |it| {
            html! {
                span.mono { (it.directory.path) }
                @if it.directory.space.is_none() { " " (ui::badge(Level::Critical, "failed")) }
                @if it.is_full { " " (ui::badge(Level::Critical, "full")) }
                @if it.directory.is_cordoned { " " (ui::badge(Level::Info, "cordoned")) }
            }
        })
        .number("Logs", |it| fmt::bytes(it.directory.log_bytes))
        .sorted_by(|it| it.directory.log_bytes)
        .column("File system", |it| or_dash(it.used_share().map(ui::meter)))
        .number("Free", |it| {
            let space = it.directory.space;
            or_dash(space.map(|it| format!("{} of {}", fmt::bytes(it.usable_bytes), fmt::bytes(it.total_bytes))))
        })
        .sorted_by(|it| it.directory.space.map(|it| it.usable_bytes))
        .number("Growth", |it| growth(it.trend))
        .sorted_by(|it| it.trend.map(|it| rate_key(it.per_second)))
        .number("Full in", |it| html! {
            @if let Some(trend) = it.trend.filter(|trend| it.left_ms().is_some() && trend.over_ms < TREND_MIN_MS) {
                span.muted { "by the last " (fmt::duration(trend.over_ms)) " only: " }
            }
            (or_dash(it.left_ms().map(roughly)))
        })
        .sorted_by(|it| it.left_ms().unwrap_or(i64::MAX))
        .render()
}

/// Renders the topics of one node. `connections` are that node's.
pub(super) fn topics(cx: &PageCx, usages: &[TopicUsage], connections: &[ClientConnection]) -> Html {
    let image = cx.image();
    let config = cx.config();
    let access = cx.access();
    Table::new(cx, "topics", usages.iter().collect::<Vec<_>>())
        .column("Topic", |it| link::topic(&it.name))
        .number("Size", |it| fmt::bytes(it.size_bytes))
        .sorted_by(|it| it.size_bytes)
        .number("Growth", |it| growth(it.growth))
        .sorted_by(|it| it.growth.map(|it| rate_key(it.per_second)))
        .column("Retention", |it| {
            let is_visible = access.sees_configs(&it.name);
            or_dash(is_visible.then(|| retention(&config_of(&image, &config, &it.name))))
        })
        .column("Producers", |it| match &writers(&it.name, connections)[..] {
            [] => html! { a.muted href=(ui::url("/topic/producers", &[("name", &it.name)])) { "none at this node" } },
            writers => producers(writers).to_html(),
        })
        .empty(html! { p.muted { "No topic that you may see has records on this node." } })
        .render()
}

/// Judges an obstacle of a topic that has `size_bytes` on the node `id`. Returns `None` if the obstacle is ordinary for such a topic.
pub(crate) fn explain(
    cx: &PageCx,
    id: i32,
    topic: &str,
    size_bytes: u64,
    obstacle: &CleanupObstacle,
) -> Option<Verdict> {
    let is_internal = is_internal(&cx.config(), topic);
    let (label, level) = match obstacle.cause {
        ObstacleCause::UnlimitedRetention | ObstacleCause::ActiveSegment { .. } if is_internal => {
            return None;
        }
        ObstacleCause::ActiveSegment { .. } if size_bytes < NOTABLE_BYTES => return None,
        // These two obstacles may be just what the topic's owner wants.
        ObstacleCause::UnlimitedRetention => ("unlimited retention", Level::Info),
        ObstacleCause::ActiveSegment { .. } => ("one segment", Level::Info),
        ObstacleCause::FutureTimestamp { .. } => ("future timestamp", Level::Warning),
        ObstacleCause::Uncleanable | ObstacleCause::CleanerStopped => {
            ("not compacted", Level::Warning)
        }
        ObstacleCause::OpenTransaction { .. } => ("open transaction", Level::Warning),
        ObstacleCause::LateCopies { .. } => ("late copies", Level::Warning),
    };
    let index = obstacle.partition;
    let partition = link::partition(topic, index);
    let settings = ui::url("/topic/settings", &[("name", topic)]);
    let sentence = match obstacle.cause {
        ObstacleCause::UnlimitedRetention => sentence! {
            (link::topic(topic)) " has unlimited retention: its " [Link(settings): "settings"] " free nothing by age or by size."
        },
        ObstacleCause::ActiveSegment { segment_bytes } => sentence! {
            (partition) " has only its active segment, which may grow to " (fmt::bytes(segment_bytes.into()))
            ". Retention frees only whole segments, and compaction only closed ones. A smaller "
            [Link(settings): "segment.bytes or segment.ms"] " frees space sooner."
        },
        ObstacleCause::FutureTimestamp { timestamp } => sentence! {
            (partition) " has a timestamp in the future, " (fmt::time(timestamp))
            ", in its oldest segment. retention.ms counts from then, and frees no later segment before that one."
        },
        ObstacleCause::Uncleanable => sentence! {
            (partition) " is uncleanable on node " (link::node(id)) ": compaction has given up on it. The node's log says why."
        },
        ObstacleCause::CleanerStopped => sentence! {
            (link::topic(topic)) " is not compacted on node " (link::node(id)) ", whose log cleaner is off or has stopped."
        },
        ObstacleCause::OpenTransaction { first_offset } => sentence! {
            (partition) " has an " [Link("/transactions"): "open transaction"] " from offset " (link::record(topic, index, first_offset))
            ". No later record is compacted or copied to remote storage until it ends."
        },
        ObstacleCause::LateCopies { bytes, since } => sentence! {
            (partition) " has " (fmt::bytes(bytes)) " that wait for their copy to "
            [Link(ui::url("/topic/tiered", &[("name", topic)])): "remote storage"] " since " (fmt::time(since))
            ". Only copied segments leave the disk."
        },
    };
    let action = match obstacle.cause {
        ObstacleCause::UnlimitedRetention | ObstacleCause::ActiveSegment { .. } => {
            return Some(Verdict::new(label, finding(level, sentence)));
        }
        ObstacleCause::FutureTimestamp { .. } => sentence! {
            "Correct the producer's clock. To free the space, set " [Code: "retention.bytes"] ", or use " [Command: "sordini delete-records"] "."
        },
        ObstacleCause::Uncleanable => sentence! {
            [Command: (ToolCommand::bare("scrub").option("topic", topic))] " finds and repairs a damaged segment."
        },
        ObstacleCause::CleanerStopped => sentence! {
            "Read the node's log, check " [Code: "log.cleaner.enable"] " with " [Command: "sordini configs --describe --all --broker " (id)] ", and restart the node."
        },
        ObstacleCause::OpenTransaction { .. } => sentence! {
            "Find the transaction with " [Command: "sordini transactions list"] ", and restart its producer."
        },
        ObstacleCause::LateCopies { .. } => sentence! {
            "Check the bucket and the copy quota. The log of node " (link::node(id)) " has the bucket's errors."
        },
    };
    let sentence = sentence! {
        (sentence) [Effect { "The topic grows, and writes fail when the disk is full." } Action { (action) }]
    };
    Some(Verdict::new(label, finding(level, sentence)))
}

/// Says that the topics are not the cause, if a disk fills within a day and they account for less than a tenth of its growth.
pub(super) fn other_files(id: i32, broker: &SurveyedBroker) -> Option<Finding> {
    let logs = broker.lines.get(SIZE)?.trend()?.per_second.max(0.0);
    let filling =
        Disk::all(id, broker).filter(|it| it.left_ms().is_some_and(|ms| ms < 24 * HOUR_MS));
    let mut growths = filling.filter_map(|it| Some((it.directory, it.trend?.per_second)));
    let (directory, growth) = growths.find(|(_, growth)| 10.0 * logs < *growth)?;
    let sentence = sentence! {
        "The file system of " [Code: (directory.path)] " grows by " (fmt::byte_rate(growth)) ", and all logs of this node by only "
        (fmt::byte_rate(logs)) ". The rest is in other files, which include deleted segments until file.delete.delay.ms has passed."
    };
    Some(finding(Level::Info, sentence))
}

/// Names the topic that grows fastest. `usages` are in the order of their report.
pub(super) fn fastest(usages: &[TopicUsage], connections: &[ClientConnection]) -> Option<Finding> {
    let usage = usages.first()?;
    let growth = usage.growth.filter(|it| 0.0 < it.per_second)?;
    let writers = writers(&usage.name, connections);
    let sentence = sentence! {
        (link::topic(&usage.name)) " grows fastest, by " (fmt::byte_rate(growth.per_second)) " in the last "
        (fmt::duration(growth.over_ms)) ", and has " (fmt::bytes(usage.size_bytes)) " here."
        [if !writers.is_empty() => " It is written by " (producers(&writers)) "."]
    };
    Some(finding(Level::Info, sentence))
}

/// Describes a topic's retention, as in `7 d or 10 GiB a partition, compacted`.
pub(crate) fn retention(config: &TopicSettings) -> String {
    let limits = |ms: i64, bytes: i64| {
        let size = u64::try_from(bytes).map(|it| fmt::bytes(it) + " a partition");
        let limits = (0 <= ms).then(|| fmt::duration(ms)).into_iter().chain(size);
        limits.reduce(|age, size| format!("{age} or {size}"))
    };
    let log = &config.log;
    let whole = limits(log.retention_ms, log.retention_bytes).filter(|_| log.delete);
    let text = match (whole, log.compact) {
        (Some(limits), true) => limits + ", compacted",
        (Some(limits), false) => limits,
        (None, true) => "compacted".to_owned(),
        (None, false) => "unlimited".to_owned(),
    };
    let copied = log.tiering.filter(|it| !it.copy_disable);
    match copied.and_then(|it| limits(it.local_retention_ms, it.local_retention_bytes)) {
        Some(local) => format!("{text}; locally {local}"),
        None => text,
    }
}

fn producers(writers: &[(&str, &str)]) -> Sentence {
    let named = writers.iter().take(PRODUCERS_MAX);
    first_of(named.map(|(id, principal)| link::client(id, principal)), writers.len())
}

/// Returns the client ids and principals that write to a topic, the connection with the most bytes first.
fn writers<'a>(topic: &str, connections: &'a [ClientConnection]) -> Vec<(&'a str, &'a str)> {
    let mut written: Vec<(u64, (&str, &str))> = Vec::new();
    for connection in connections {
        let found = connection.topics.iter().find(|it| it.topic == topic);
        written
            .extend(found.map(|it| (it.bytes, (&*connection.client_id, &*connection.principal))));
    }
    written.sort_unstable_by(|a, b| b.cmp(a));
    let mut seen = HashSet::new();
    let clients = written.into_iter().map(|(_, client)| client);
    clients.filter(|client| seen.insert(*client)).collect()
}

fn growth(trend: Option<Trend>) -> Html {
    or_dash(trend.map(|it| html! {
        span title={ "In the last " (fmt::duration(it.over_ms)) } { (fmt::byte_rate(it.per_second)) }
    }))
}

/// Formats a forecast with only its largest unit, because it is no more exact than that.
fn roughly(ms: i64) -> String {
    let unit = match ms / HOUR_MS {
        ..2 => 60_000,
        2..48 => HOUR_MS,
        48..8760 => 24 * HOUR_MS,
        _ => return "more than a year".to_owned(),
    };
    fmt::duration((ms / unit).max(1) * unit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        pages::words::texts,
        reports::status::{NodeStatus, ReportedSpace},
    };

    /// The finding of a disk of 100 GiB.
    fn verdict(free_gib: u64, mib_per_second: f64, over_minutes: i64) -> String {
        let directory = DirectoryReport {
            path: "/data".to_owned(),
            space: Some(ReportedSpace { total_bytes: 100 << 30, usable_bytes: free_gib << 30 }),
            ..DirectoryReport::default()
        };
        let trend =
            Trend { per_second: mib_per_second * 1_048_576.0, over_ms: over_minutes * 60_000 };
        let disk = Disk { node: 1, directory: &directory, trend: Some(trend), is_full: false };
        texts(disk.finding().as_slice()).concat()
    }

    #[test]
    fn growth_that_the_logs_do_not_explain_is_put_down_to_other_files() {
        let blames_others = |log_growth: f32| {
            let line = |growth| MetricLine { end_ms: 0, values: vec![Some(0.0), Some(growth)] };
            let directory = DirectoryReport {
                space: Some(ReportedSpace { total_bytes: 1 << 30, usable_bytes: 1 << 20 }),
                ..DirectoryReport::default()
            };
            let broker = SurveyedBroker {
                status: Some(NodeStatus { directories: vec![directory], ..NodeStatus::default() }),
                lines: [(disk_used(""), line(1000.0)), (SIZE.to_owned(), line(log_growth))].into(),
                ..SurveyedBroker::default()
            };
            other_files(1, &broker).is_some()
        };
        assert!(blames_others(99.0));
        assert!(!blames_others(101.0));
    }

    #[test]
    fn a_disk_has_a_finding_when_it_is_nearly_full_or_fills_within_a_day() {
        assert_eq!(verdict(50, 0.1, 15), "");
        assert_eq!(verdict(50, -5.0, 15), "");
        assert_eq!(verdict(50, 100.0, 4), "");
        assert_eq!(verdict(9, 0.0, 15), "Warning: Node 1 has 9 GiB of 100 GiB free for /data.");
        assert_eq!(
            verdict(50, 2.0, 15),
            "Warning: Node 1 has 50 GiB of 100 GiB free for /data. The disk is full in 7 h if it keeps the growth of the last 15 min, 2 MiB/s."
        );
        assert!(verdict(50, 100.0, 5).starts_with("Critical"));
        assert!(verdict(1, 0.0, 5).starts_with("Critical"));
    }
}
