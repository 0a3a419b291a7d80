//! The keys of the balancer.

use balancer::{BalancerMode, BalancerSettings, LEADER_RACKS, TopicPattern};

use crate::{internal_topics, settings::Reader};

const EXCLUDE_TOPICS: &str = "sordini.balancer.exclude.topics";
const THROTTLED_RATE: &str = "sordini.balancer.throttled.rate";

/// Each plan matches every topic against every pattern.
const PATTERNS_MAX: usize = 100;

pub(super) fn read(read: &mut Reader<'_>) -> BalancerSettings {
    BalancerSettings {
        internal_topics: internal_topics::names(read).into(),
        mode: match &*read.text("sordini.balancer.mode") {
            "heal" => BalancerMode::Heal,
            "continuous" => BalancerMode::Continuous,
            _ => BalancerMode::Off,
        },
        broker_failure_ms: Some(read.long("sordini.balancer.broker.failure.ms"))
            .filter(|it| 0 <= *it),
        disk_max_percent: read.size("sordini.balancer.disk.max.percent") as u64,
        tolerance_percent: read.size("sordini.balancer.tolerance.percent") as u64,
        moves_per_broker: read.size("sordini.balancer.moves.per.broker"),
        throttled_rate: read.long(THROTTLED_RATE).unsigned_abs(),
        exclude_topics: patterns(read),
        leader_racks: read.list(LEADER_RACKS),
        min_insync_replicas: read.size("min.insync.replicas"),
    }
}

/// Whether this is a key of the balancer that only the active controller reads.
pub(super) fn is_of_controller(name: &str) -> bool {
    name == LEADER_RACKS || name.starts_with("sordini.balancer.") && name != THROTTLED_RATE
}

fn patterns(read: &mut Reader<'_>) -> Vec<TopicPattern> {
    let texts = read.list(EXCLUDE_TOPICS);
    let patterns = match texts.len() {
        ..=PATTERNS_MAX => texts.iter().map(|it| TopicPattern::new(it)).collect(),
        _ => None,
    };
    patterns.unwrap_or_else(|| {
        read.refuse(
            EXCLUDE_TOPICS,
            &format!("it must be a list of at most {PATTERNS_MAX} regular expressions"),
        );
        Vec::new()
    })
}
