//! Groups, their lag and what they read, as `kafka_exporter` (danielqsj) and Kafka name it.
//!
//! - Everything is computed during a scrape. The coordinators are locked for the time of a copy. The ends of partitions are read
//!   afterwards, so a lag is rather a little too large than too small.
//! - The copy is bounded ([`ROWS_MAX`]), and so is the text. The sums of all groups come before the series of any partition, because
//!   alerts need the sums.

use std::sync::Arc;

use coordinator::group::stats::{GroupView, View};
use tokio::runtime::Handle;

use super::{extents::extents, label::shortened};
use crate::{
    broker::{Broker, share::session::Place},
    metrics::{Metric, Scrape, list},
};

/// Groups, their topics and their partitions, all counted together.
const ROWS_MAX: usize = 200_000;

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
const STREAMS_STATES: [&str; 6] = [
    "Empty",
    "NotReady",
    "Assigning",
    "Reconciling",
    "Stable",
    "Dead",
];

pub(super) fn scrape(broker: &Arc<Broker>, runtime: &Handle, to: &mut Scrape<'_>) {
    let mut view = View::default();
    let mut room = ROWS_MAX;
    let states = broker
        .groups()
        .each(|coordinator| coordinator.show(&mut view, &mut room));
    for (state, count) in [
        ("loading", states.loading),
        ("active", states.active),
        ("failed", states.failed),
    ] {
        to.gauge(&list::GROUP_PARTITIONS, &[("state", state)], count as f64);
    }
    scrape_counts(&view, to);
    scrape_stats(broker, to);
    // The same groups are left out in each scrape, and those without members first.
    view.groups
        .sort_unstable_by(|a, b| (a.member_count == 0, &a.id).cmp(&(b.member_count == 0, &b.id)));

    let image = broker.image();
    let place = |topic: &str, index| {
        let topic_id = image.topic(topic)?.id;
        Some(Place { topic_id, index })
    };
    let read = view.groups.iter().flat_map(|group| &group.topics);
    let places = read.flat_map(|it| {
        it.offsets
            .iter()
            .filter_map(|(index, _)| place(&it.name, *index))
    });
    let extents = extents(broker, runtime, places);
    let lag_of = |topic: &str, index, offset| lag(offset, extents.get(&place(topic, index)?)?.end);
    let mut is_cut = vec![false; view.groups.len()];
    for scrape in [scrape_sums, scrape_partitions] {
        for (group, is_cut) in view.groups.iter().zip(&mut is_cut) {
            let before = to.series_left_out();
            scrape(group, &lag_of, to);
            *is_cut |= before < to.series_left_out();
        }
    }
    let left_out = view.left_out + is_cut.iter().filter(|it| **it).count();
    to.gauge(&list::GROUPS_LEFT_OUT, &[], left_out as f64);
}

/// `None` for a negative offset, by which a group commits that it has none. A group may also commit an offset beyond the end.
fn lag(offset: i64, end: i64) -> Option<i64> {
    (0 <= offset).then(|| end.saturating_sub(offset).max(0))
}

fn scrape_counts(view: &View, to: &mut Scrape<'_>) {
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
        let of_protocol = view
            .counts
            .iter()
            .filter(|((known, _), _)| *known == protocol);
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
    let stats = broker.group_stats();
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

/// The lag of a topic's partition at an offset, if it is known.
type LagOf<'a> = &'a dyn Fn(&str, i32, i64) -> Option<i64>;

fn scrape_sums(group: &GroupView, lag_of: LagOf<'_>, to: &mut Scrape<'_>) {
    let id = shortened(&group.id);
    let id = ("consumergroup", &*id);
    to.gauge(&list::GROUP_MEMBERS, &[id], group.member_count as f64);
    for read in &group.topics {
        let (mut offsets, mut lags) = (0_i64, 0_i64);
        for &(index, offset) in &read.offsets {
            offsets = offsets.saturating_add(offset);
            lags = lags.saturating_add(lag_of(&read.name, index, offset).unwrap_or(0));
        }
        let labels = [id, ("topic", &*read.name)];
        to.gauge(&list::GROUP_OFFSET_SUM, &labels, offsets as f64);
        to.gauge(&list::GROUP_LAG_SUM, &labels, lags as f64);
    }
}

fn scrape_partitions(group: &GroupView, lag_of: LagOf<'_>, to: &mut Scrape<'_>) {
    let id = shortened(&group.id);
    for read in &group.topics {
        for &(index, offset) in &read.offsets {
            let partition = index.to_string();
            let labels = [
                ("consumergroup", &*id),
                ("topic", &*read.name),
                ("partition", &*partition),
            ];
            to.gauge(&list::GROUP_OFFSET, &labels, offset as f64);
            // As `kafka_exporter` marks a partition without an offset.
            if let Some(lag) = lag_of(&read.name, index, offset).or((offset < 0).then_some(-1)) {
                to.gauge(&list::GROUP_LAG, &labels, lag as f64);
            }
        }
    }
}
