//! Groups, their lag and what they read, as `kafka_exporter` (danielqsj) and Kafka name it.
//!
//! Everything is computed during a scrape, and the text is bounded. The sums of all groups come before the series of any partition,
//! because alerts need the sums.

use std::sync::Arc;

use activity::{
    history::MetricHistory,
    lag,
    lag::{ExtentFetcher, LogExtents},
};
use coordinator::group::stats::{CoordinatorView, GroupView};
use host::metrics::{Metric, Scrape, list};
use tokio::runtime::Handle;

use super::label::shortened;
use crate::broker::Broker;

/// Kafka's states of groups, all of which are shown, also when no group is in one.
const CLASSIC_STATES: [(&str, &Metric); 5] = [
    ("PreparingRebalance", &list::GROUPS_PREPARING),
    ("CompletingRebalance", &list::GROUPS_COMPLETING),
    ("Stable", &list::GROUPS_STABLE),
    ("Empty", &list::GROUPS_EMPTY),
    ("Dead", &list::GROUPS_DEAD),
];
const CONSUMER_STATES: [&str; 5] = ["Empty", "Assigning", "Reconciling", "Stable", "Dead"];
const SHARE_STATES: [&str; 3] = ["Empty", "Stable", "Dead"];
const STREAMS_STATES: [&str; 6] =
    ["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"];

#[derive(Clone, Copy)]
enum Pass {
    Sums,
    Partitions,
}

pub(super) fn scrape(broker: &Arc<Broker>, runtime: &Handle, to: &mut Scrape<'_>) {
    let (mut view, states) = lag::view(broker.groups());
    for (state, count) in
        [("loading", states.loading), ("active", states.active), ("failed", states.failed)]
    {
        to.gauge(&list::GROUP_PARTITIONS, &[("state", state)], count as f64);
    }
    scrape_counts(&view, to);
    scrape_stats(broker, to);
    // The same groups are left out in each scrape, and those without members first.
    view.groups
        .sort_unstable_by(|a, b| (a.member_count == 0, &a.id).cmp(&(b.member_count == 0, &b.id)));

    let ends = LogExtents::of(&view, &broker.host, &ExtentFetcher::for_scrape(runtime));
    let mut is_cut = vec![false; view.groups.len()];
    // Skips are found between samples, which a node without a console takes only on demand.
    let history = &broker.services.history;
    history.queried.notify_one();
    for pass in [Pass::Sums, Pass::Partitions] {
        for (group, is_cut) in view.groups.iter().zip(&mut is_cut) {
            let before = to.series_left_out();
            match pass {
                Pass::Sums => {
                    scrape_sums(group, &ends, to);
                    scrape_skips(group, history, to);
                }
                Pass::Partitions => scrape_partitions(group, &ends, to),
            }
            *is_cut |= before < to.series_left_out();
        }
    }
    let left_out = view.left_out + is_cut.iter().filter(|it| **it).count();
    to.gauge(&list::GROUPS_LEFT_OUT, &[], left_out as f64);
}

fn scrape_counts(view: &CoordinatorView, to: &mut Scrape<'_>) {
    let count = |protocol, state| view.counts.get(&(protocol, state)).copied().unwrap_or(0);
    for (state, metric) in CLASSIC_STATES {
        let count = count("classic", state) as f64;
        to.gauge(metric, &[], count);
        to.gauge(&list::CLASSIC_GROUPS, &[("state", state)], count);
    }
    for state in CONSUMER_STATES {
        let count = count("consumer", state) as f64;
        to.gauge(&list::CONSUMER_GROUPS, &[("state", state)], count);
    }
    for state in SHARE_STATES {
        let count = count("share", state) as f64;
        to.gauge(&list::SHARE_GROUPS, &[("state", state)], count);
    }
    for state in STREAMS_STATES {
        let count = count("streams", state) as f64;
        to.gauge(&list::STREAMS_GROUPS, &[("state", state)], count);
    }
    for protocol in ["classic", "consumer", "share", "streams"] {
        let of_protocol = view.counts.iter().filter(|((known, _), _)| *known == protocol);
        let count = of_protocol.map(|(_, count)| count).sum::<usize>() as f64;
        to.gauge(&list::GROUPS_BY_PROTOCOL, &[("protocol", protocol)], count);
        if protocol == "classic" {
            to.gauge(&list::GROUPS, &[], count);
        }
    }
    to.gauge(&list::OFFSETS, &[], view.offset_count as f64);
    to.gauge(&list::GROUP_OFFSETS, &[], view.offset_count as f64);
}

fn scrape_stats(broker: &Broker, to: &mut Scrape<'_>) {
    let stats = &broker.services.group_stats;
    for (metric, count) in [
        (&list::OFFSET_COMMITS, &stats.offset_commits),
        (&list::OFFSET_EXPIRATIONS, &stats.offset_expirations),
        (&list::OFFSET_DELETIONS, &stats.offset_deletions),
        (&list::COMPLETED_REBALANCES, &stats.completed_rebalances),
        (&list::CONSUMER_REBALANCES, &stats.consumer_rebalances),
    ] {
        to.counter(metric, &[], count.value() as f64);
    }
}

fn scrape_sums(group: &GroupView, ends: &LogExtents, to: &mut Scrape<'_>) {
    let id = shortened(&group.id);
    let id = ("consumergroup", &*id);
    to.gauge(&list::GROUP_MEMBERS, &[id], group.member_count as f64);
    for read in &group.topics {
        let mut offsets = 0_i64;
        let mut lags = 0_i64;
        for &(index, offset) in &read.offsets {
            offsets = offsets.saturating_add(offset);
            lags = lags.saturating_add(ends.lag(&read.name, index, offset).unwrap_or(0));
        }
        let labels = [id, ("topic", &*read.name)];
        to.gauge(&list::GROUP_OFFSET_SUM, &labels, offsets as f64);
        to.gauge(&list::GROUP_LAG_SUM, &labels, lags as f64);
    }
}

/// A 0 is written too, because `increase` does not see the first value of a series.
fn scrape_skips(group: &GroupView, history: &MetricHistory, to: &mut Scrape<'_>) {
    let (id, all) = (shortened(&group.id), history.progress.lock());
    let progress = all.get(&group.id);
    for read in &group.topics {
        let labels = [("consumergroup", &*id), ("topic", &*read.name)];
        let count = progress.map_or(0, |it| it.skipped(&read.name));
        to.counter(&list::GROUP_SKIPPED, &labels, count as f64);
    }
}

fn scrape_partitions(group: &GroupView, ends: &LogExtents, to: &mut Scrape<'_>) {
    let id = shortened(&group.id);
    for read in &group.topics {
        for &(index, offset) in &read.offsets {
            let partition = index.to_string();
            let labels =
                [("consumergroup", &*id), ("topic", &*read.name), ("partition", &*partition)];
            to.gauge(&list::GROUP_OFFSET, &labels, offset as f64);
            // As `kafka_exporter` marks a partition without an offset.
            if let Some(lag) = ends.lag(&read.name, index, offset).or((offset < 0).then_some(-1)) {
                to.gauge(&list::GROUP_LAG, &labels, lag as f64);
            }
        }
    }
}
