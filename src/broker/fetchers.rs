//! The construction of the replica fetchers, from the broker's settings and the addresses of other brokers.

use std::sync::{Arc, atomic::AtomicI64};

use arc_swap::ArcSwap;
use cluster::ResourceKind;
use config::Config;
use host::router::Router;
use network::{clock, stream::ConnectionSecurity};
use replication::{
    partition::PartitionName,
    replica::fetchers::{FetcherSettings, Fetchers},
};

pub(super) fn fetchers(
    dynamic: &Arc<ArcSwap<Config>>,
    broker_epoch: &Arc<AtomicI64>,
    router: &Router,
    security: &ConnectionSecurity,
) -> Fetchers {
    let config = dynamic.load_full();
    let images = router.watch_image();
    let topics = router.watch_image();
    let listener = config.inter_broker_listener_name.clone();
    let address_of = move |broker: i32| {
        let image = images.borrow();
        let endpoint = image.brokers.get(&broker)?.endpoint(&listener)?;
        Some(endpoint.address())
    };
    let node_id = config.node_id;
    let is_throttled = move |partition: &PartitionName| {
        let image = topics.borrow();
        let config = image.config(ResourceKind::Topic, &partition.topic);
        let replicas =
            config.and_then(|config| config.get("follower.replication.throttled.replicas"));
        replicas.is_some_and(|list| config::is_throttled(list, partition.index, node_id))
    };
    let fetching = &config.fetching;
    let settings = FetcherSettings {
        node_id,
        broker_epoch: Arc::clone(broker_epoch),
        address_of: Box::new(address_of),
        security: security.clone(),
        is_throttled: Box::new(is_throttled),
        now: clock::now,
        wait_max: fetching.wait_max,
        min_bytes: fetching.min_bytes,
        response_max_bytes: fetching.response_max_bytes,
        partition_max_bytes: fetching.partition_max_bytes,
        backoff_max: fetching.backoff_max,
        socket_timeout: fetching.socket_timeout,
        quota_window: fetching.quota_window,
        // With `reads_in_rack`, consumers read from followers.
        cached_bytes: fetching.cached_bytes.filter(|_| !config.reads_in_rack),
    };
    let fetchers = Fetchers::new(settings, fetching.limits);
    let dynamic = Arc::clone(dynamic);
    let images = router.watch_image();
    fetchers.set_move_rate_callback(Box::new(move |partition| {
        let own =
            balancer::tasks::own_move(&images.borrow(), (partition.topic_id, partition.index))?;
        (own.target == node_id).then(|| dynamic.load().balancer.throttled_rate)
    }));
    fetchers
}
