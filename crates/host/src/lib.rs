//! The part of a broker that its services may use: its configuration, the cluster image, its partitions and the routes to other nodes.
//!
//! A host knows no service. A service that needs another one gets it when it is built.

mod contact;
pub mod controller;
mod disk_reads;
pub mod leader;
mod link;
pub mod metrics;
pub mod process;
mod producer_ids;
pub mod replay;
pub mod request;
pub mod router;
mod stop_signal;
mod topics;

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
};

use arc_swap::{ArcSwap, Guard};
use cluster::{ClusterImage, Topic};
use config::Config;
use network::clock;
use protocol::api::ApiKey;
use replication::{
    partition::Partition,
    partitions::{MissingPartition, Partitions},
};
use security::{
    acl::access::{NodeAuthorizer, RequestAccess},
    principal::Principal,
};
use tokio::sync::watch;

pub use self::{
    contact::ControllerContact,
    disk_reads::DiskReads,
    link::{BACKOFF, CONTROLLER_TIMEOUT, ChangeMirror, ControllerLink, ForwardOutcome},
    stop_signal::FatalFailure,
};
use self::{producer_ids::ProducerIds, router::Router};
use crate::{metrics::Metrics, process::log_throttle::LogThrottle, request::audit::AuditLog};

pub struct Host {
    /// The broker epoch, which is -1 until the broker has registered.
    epoch: Arc<AtomicI64>,
    fixed_config: Config,
    config: Arc<ArcSwap<Config>>,
    authorization: Option<Arc<NodeAuthorizer>>,
    link: ControllerLink,
    contact: Arc<ControllerContact>,
    partitions: Arc<Partitions>,
    disk_reads: DiskReads,
    producer_ids: ProducerIds,
    metrics: Arc<Metrics>,
    log_throttle: LogThrottle,
    /// The throttle for the lines about topics that cannot be created on demand. Clients choose their names, and must not silence other
    /// faults.
    creation_log_throttle: LogThrottle,
    audit_log: Arc<AuditLog>,
    stopping: watch::Sender<bool>,
    failure: watch::Sender<Option<FatalFailure>>,
}

impl Host {
    /// Creates the host. `config` must have no dynamic changes yet. The fetchers of `partitions` read `epoch`.
    pub fn new(
        config: Arc<ArcSwap<Config>>,
        epoch: Arc<AtomicI64>,
        link: ControllerLink,
        partitions: Partitions,
        metrics: Arc<Metrics>,
        stopping: watch::Sender<bool>,
    ) -> Self {
        let fixed_config = Config::clone(&config.load());
        // The session that counts is in the controller's file, and may be longer than the one here.
        let session = fixed_config.broker_session_timeout;
        let session = session.max(2 * fixed_config.broker_heartbeat_interval);
        Self {
            epoch,
            authorization: NodeAuthorizer::new(fixed_config.authorizer.clone()),
            fixed_config,
            config,
            // A node has one audit log, and its controller starts first.
            audit_log: link.own().map_or_else(Arc::default, |own| Arc::clone(&own.audit_log)),
            link,
            contact: Arc::new(ControllerContact::new(session)),
            disk_reads: DiskReads::new(partitions.directories()),
            partitions: Arc::new(partitions),
            producer_ids: ProducerIds::default(),
            metrics,
            log_throttle: LogThrottle::default(),
            creation_log_throttle: LogThrottle::default(),
            stopping,
            failure: watch::Sender::new(None),
        }
    }

    pub fn node_id(&self) -> i32 {
        self.fixed_config.node_id
    }

    /// The broker epoch, which tells this process from others with the same id. It is -1 before the registration.
    pub fn epoch(&self) -> i64 {
        self.epoch.load(Relaxed)
    }

    pub fn set_epoch(&self, epoch: i64) {
        self.epoch.store(epoch, Relaxed);
    }

    /// The configuration of the start, without dynamic changes.
    pub fn fixed_config(&self) -> &Config {
        &self.fixed_config
    }

    /// The configuration in force, dynamic changes included.
    pub fn config(&self) -> Guard<Arc<Config>> {
        self.config.load()
    }

    /// Puts `config` in force, and returns the one before.
    pub fn replace_config(&self, config: Config) -> Arc<Config> {
        self.config.swap(Arc::new(config))
    }

    /// The newest cluster image. The partitions may not have applied it yet.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.router().image()
    }

    /// The image that clients are shown. They may come for a partition as soon as they have seen it, and some do not retry.
    pub fn applied_image(&self) -> Arc<ClusterImage> {
        let applied = self.partitions.applied_image();
        applied.unwrap_or_else(|| self.image())
    }

    /// Returns the applied image, after a short wait if only the newest one has all partitions of the `requested` topics. A follower
    /// confirms records before it has applied their image completely, so a client may already have written to such a partition.
    pub async fn image_to_describe<T>(
        &self,
        requested: &[T],
        find: impl for<'a> Fn(&'a ClusterImage, &T) -> Option<&'a Arc<Topic>>,
    ) -> Arc<ClusterImage> {
        let (applied, newest) = (self.applied_image(), self.image());
        let is_being_opened = |topic: &Arc<Topic>| {
            applied
                .topic_by_id(topic.id)
                .is_none_or(|it| it.partitions.len() < topic.partitions.len())
        };
        if newest.offset <= applied.offset
            || !requested.iter().filter_map(|it| find(&newest, it)).any(is_being_opened)
        {
            return applied;
        }
        let opened = self.partitions.wait_for_metadata_offset(newest.offset);
        let _ = Box::pin(tokio::time::timeout(topics::CREATION_TIMEOUT, opened)).await;
        self.applied_image()
    }

    pub fn link(&self) -> &ControllerLink {
        &self.link
    }

    pub fn router(&self) -> &Router {
        self.link.router()
    }

    pub fn contact(&self) -> &Arc<ControllerContact> {
        &self.contact
    }

    /// Whether no controller has responded to a heartbeat for a whole session.
    pub fn is_cut_off(&self) -> bool {
        !self.link.is_alone() && self.contact.is_lost(clock::steady_now())
    }

    /// Whether this broker's lease has run out, so that other brokers may lead its partitions without its knowledge. See
    /// [`replication::lease`].
    pub fn may_be_replaced(&self) -> bool {
        !self.link.is_alone() && self.contact.lease_end() <= clock::steady_now()
    }

    pub fn partitions(&self) -> &Arc<Partitions> {
        &self.partitions
    }

    pub fn partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, MissingPartition> {
        self.partitions.partition(topic, index)
    }

    pub fn disk_reads(&self) -> &DiskReads {
        &self.disk_reads
    }

    /// The bytes in this broker's replicas, by topic. Walks all segments.
    pub fn topic_sizes(&self) -> HashMap<Arc<str>, u64> {
        let mut sizes = HashMap::new();
        for partition in self.partitions.all() {
            let topic = Arc::clone(&partition.name().topic);
            *sizes.entry(topic).or_default() += partition.log().size();
        }
        sizes
    }

    /// The authorizer of this node. `None` allows everything.
    pub fn authorization(&self) -> Option<&NodeAuthorizer> {
        self.authorization.as_deref()
    }

    /// The permissions of a request's sender.
    pub fn access(&self, principal: &Principal, host: IpAddr, api_key: ApiKey) -> RequestAccess {
        let Some(authorization) = &self.authorization else {
            return RequestAccess::default();
        };
        let acls = Arc::clone(&self.image().acls);
        authorization.access_for(acls, principal.clone(), host, api_key)
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub fn audit_log(&self) -> &Arc<AuditLog> {
        &self.audit_log
    }

    /// Whether to log a fault of this broker, which clients may meet again and again.
    pub fn should_log_fault(&self, fault: &str) -> bool {
        self.log_throttle.should_log(fault)
    }
}
