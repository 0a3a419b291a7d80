//! The time window over which client quotas are measured.

use security::quotas::QuotaWindow;

use crate::settings::Reader;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaWindows {
    /// `quota.window.num` and `quota.window.size.seconds`
    pub clients: QuotaWindow,
    /// `controller.quota.window.num` and `controller.quota.window.size.seconds`
    pub mutations: QuotaWindow,
}

impl QuotaWindows {
    pub(super) fn read(read: &mut Reader<'_>) -> Self {
        let mut window = |samples, seconds| QuotaWindow {
            samples: read.size(samples),
            span_ms: i64::from(read.int(seconds)).saturating_mul(1000),
        };
        Self {
            clients: window("quota.window.num", "quota.window.size.seconds"),
            mutations: window(
                "controller.quota.window.num",
                "controller.quota.window.size.seconds",
            ),
        }
    }
}
