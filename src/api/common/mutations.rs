//! The quota on the partitions that a client creates and deletes: `controller_mutation_rate` (KIP-599).

use std::time::Duration;

use host::request::{Context, quotas::throttle_time};

use crate::broker::Broker;

/// The limit for one request.
pub(crate) struct MutationQuota<'a> {
    broker: &'a Broker,
    ctx: &'a Context,
    /// The client knows THROTTLING_QUOTA_EXCEEDED. Otherwise everything is done, and the client waits afterwards.
    is_strict: bool,
    throttle_time: Duration,
}

impl<'a> MutationQuota<'a> {
    /// `strict_since` is the first version of the request that has THROTTLING_QUOTA_EXCEEDED.
    pub(crate) fn new(broker: &'a Broker, ctx: &'a Context, strict_since: i16) -> Self {
        // A controller that is no broker hears of quotas only here.
        broker.quotas.follow(&broker.image());
        Self { broker, ctx, is_strict: strict_since <= ctx.version, throttle_time: Duration::ZERO }
    }

    /// Counts the partitions that each item creates or deletes. Returns the items that may be done now, and those that must wait.
    pub(crate) fn split<T>(
        &mut self,
        items: Vec<T>,
        partitions: impl Fn(&T) -> usize,
    ) -> (Vec<T>, Vec<T>) {
        let may_be_done = |item: &T| match partitions(item) {
            0 => true,
            count => self.allow(count),
        };
        items.into_iter().partition(may_be_done)
    }

    fn allow(&mut self, partitions: usize) -> bool {
        let principal = &self.ctx.principal;
        let client_id = self.ctx.client_id.as_ref();
        let quotas = &self.broker.quotas;
        let throttle_time =
            quotas.charge_mutations(principal, client_id, partitions, !self.is_strict);
        self.throttle_time = self.throttle_time.max(throttle_time);
        throttle_time.is_zero() || !self.is_strict
    }

    /// The time that the client should wait before its next mutation.
    pub(crate) fn throttle_time_ms(&self) -> i32 {
        throttle_time::in_ms(self.throttle_time)
    }
}
