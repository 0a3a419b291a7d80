//! The metrics of mirrors. Each broker reports the partitions that it leads, and the mirrors whose rounds it runs.

use std::collections::BTreeMap;

use cluster::mirrors::CopyMark;
use host::metrics::{Scrape, list};
use network::clock;

use crate::broker::Broker;

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let (image, mirrors) = (broker.applied_image(), &broker.services.mirrors);
    for mirror in image.mirrors() {
        let mut counts = BTreeMap::from(["failed", "incomplete", "retrying"].map(|it| (it, 0_u32)));
        for progress in mirrors.progress(&mirror.name) {
            let topic = image.mirrored_topic(progress.topic_id).filter(|it| it.is_mirroring());
            let Some(topic) = topic else { continue };
            let index = progress.index.to_string();
            let labels =
                [("mirror", &*mirror.name), ("topic", &*topic.name), ("partition", &*index)];
            if let Some(lag) = progress.lag() {
                to.gauge(&list::MIRROR_LAG, &labels, lag as f64);
            }
            to.counter(&list::MIRROR_MISSED_OFFSETS, &labels, progress.missed_offsets as f64);
            let state = match topic.marks.get(&progress.index) {
                Some(CopyMark::Failed(_)) => "failed",
                Some(CopyMark::Incomplete) => "incomplete",
                None if progress.error.is_some() => "retrying",
                None => continue,
            };
            *counts.entry(state).or_default() += 1;
        }
        for (state, count) in counts {
            let labels = [("mirror", &*mirror.name), ("state", state)];
            to.gauge(&list::MIRROR_TROUBLED_PARTITIONS, &labels, count.into());
        }
    }
    for (mirror, point_ms) in mirrors.recovery_points() {
        let copies = image.mirrored_topics(&mirror).filter(|it| it.is_mirroring());
        let Some(started_at_ms) = copies.map(|it| it.started_at_ms).min() else { continue };
        let age_ms = clock::now().saturating_sub(point_ms.unwrap_or(started_at_ms)).max(0);
        to.gauge(&list::MIRROR_RECOVERY_POINT_AGE, &[("mirror", &mirror)], age_ms as f64 / 1000.0);
    }
}
