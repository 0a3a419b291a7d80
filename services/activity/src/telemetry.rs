//! Client telemetry (KIP-714): the metrics that clients push, for scrapes and for the console.
//!
//! ```text
//! subscriptions   the metrics that a client pushes                  pure
//! otlp            the points in a push                              pure
//! points          those points by Prometheus' names, bounded        pure
//! instances       the last push of each client instance, bounded    pure
//! ```
//!
//! - Clients push cumulative values, so the last push is all that a broker needs. A lost push or a change of broker loses no count.
//! - A client's subscription is computed at each of its requests. A client without one therefore leaves nothing behind.
//! - A push that a limit drops is still acknowledged, because most errors silence the Java client for good.

pub mod instances;
mod otlp;
pub(crate) mod points;
pub(crate) mod subscriptions;

use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use cluster::{ClusterImage, ResourceKind};
use config::client_metrics::{Client, Subscription};
use host::request::Context;
use network::task;
use parking_lot::{Mutex, MutexGuard};
use protocol::{
    compression::{Compression, DecompressError, decompress},
    error::ErrorCode,
};
use storage::properties::encode_uuid;
use tokio::{sync::Semaphore, time::timeout};
use tracing::warn;
use uuid::Uuid;

use self::{instances::ClientInstances, points::MetricPoints, subscriptions::ClientSubscription};
use crate::connection::ConnectionActivity;

/// The size limit of a decompressed push.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// A push of at most this many bytes, before and after decompression, is decoded sooner than another thread would wake.
const INLINE_MAX: usize = 32 << 10;

/// The longest wait of a larger push for its turn. The requests behind it on its connection wait too.
const TURN_TIMEOUT: Duration = Duration::from_millis(100);

pub struct ClientTelemetry {
    subscriptions: ArcSwap<Vec<Subscription>>,
    /// The image that `subscriptions` were read from.
    followed: Mutex<Option<Arc<ClusterImage>>>,
    instances: Mutex<ClientInstances>,
    /// Large pushes are decoded one at a time.
    decoding: Arc<Semaphore>,
    pub counts: TelemetryCounters,
}

/// The counters of telemetry since the broker's start.
#[derive(Default)]
pub struct TelemetryCounters {
    pub unknown_subscriptions: AtomicU64,
    pub throttled: AtomicU64,
    pub dropped_pushes: AtomicU64,
    pub dropped_points: AtomicU64,
}

impl Default for ClientTelemetry {
    fn default() -> Self {
        Self {
            subscriptions: ArcSwap::default(),
            followed: Mutex::default(),
            instances: Mutex::default(),
            decoding: Arc::new(Semaphore::new(1)),
            counts: TelemetryCounters::default(),
        }
    }
}

impl ClientTelemetry {
    /// Adopts the subscriptions of this image.
    pub fn follow(&self, image: &Arc<ClusterImage>) {
        const KIND: ResourceKind = ResourceKind::ClientMetrics;
        let mut followed = self.followed.lock();
        let before = followed.replace(Arc::clone(image));
        if before.is_some_and(|before| !image.has_changed_configs(&before, KIND)) {
            return;
        }
        let mut subscriptions = Vec::new();
        for (resource, configs) in image.configs().filter(|(it, _)| it.kind == KIND) {
            match Subscription::parse(configs) {
                Ok(subscription) => subscriptions.push(subscription),
                // Apache Kafka or an earlier release may have stored an invalid subscription.
                Err(why) => {
                    warn!(name = ?resource.name, ?why, "a client metrics subscription is invalid, and matches no client")
                }
            }
        }
        self.subscriptions.store(Arc::new(subscriptions));
    }

    /// Returns the metrics that the sender of a request is to push.
    pub fn subscribed(
        &self,
        ctx: &Context,
        activity: Option<&ConnectionActivity>,
        instance_id: Uuid,
    ) -> ClientSubscription {
        let software = activity.map(ConnectionActivity::software).unwrap_or_default();
        let (software_name, software_version) = software.split_once(' ').unwrap_or_default();
        let client = Client {
            instance_id: &encode_uuid(instance_id),
            id: ctx.client_id.as_deref().unwrap_or_default(),
            software_name,
            software_version,
            address: &as_in_java(ctx.peer),
            port: &ctx.port.to_string(),
        };
        ClientSubscription::of(&self.subscriptions.load(), &client)
    }

    pub fn instances(&self) -> MutexGuard<'_, ClientInstances> {
        self.instances.lock()
    }

    /// Decodes a push, or returns `None` if the broker is busy with other large ones. The time counts for the client's request quota.
    ///
    /// # Errors
    /// Fails with TELEMETRY_TOO_LARGE beyond 16 MiB after decompression, and with INVALID_RECORD if the compression or the Protobuf is
    /// malformed.
    pub async fn decode(
        &self,
        ctx: &Context,
        codec: Compression,
        payload: Bytes,
    ) -> Result<Option<MetricPoints>, ErrorCode> {
        if payload.len() <= INLINE_MAX {
            match decode(codec, &payload, INLINE_MAX) {
                Err(ErrorCode::TelemetryTooLarge) => (),
                outcome => return outcome.map(Some),
            }
        }
        let turn = Arc::clone(&self.decoding).acquire_owned();
        let Ok(Ok(turn)) = timeout(TURN_TIMEOUT, turn).await else {
            return Ok(None);
        };
        let decoded = task::spawn_blocking(move || {
            let _turn = turn;
            let began = Instant::now();
            (decode(codec, &payload, protocol::memory::scaled(DECOMPRESSED_MAX)), began.elapsed())
        });
        let Ok((outcome, time)) = decoded.await else {
            return Ok(None);
        };
        ctx.usage.iter().for_each(|usage| usage.add_time(time));
        outcome.map(Some)
    }
}

pub fn count(counter: &AtomicU64, amount: usize) {
    counter.fetch_add(amount as u64, Relaxed);
}

/// Formats an address as Java does, without shortening the zeros of IPv6. Subscriptions match this text.
fn as_in_java(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|it| format!("{it:x}")).join(":"),
    }
}

fn decode(codec: Compression, payload: &[u8], size_max: usize) -> Result<MetricPoints, ErrorCode> {
    // A client without metrics may name a codec and send no frame of it.
    if payload.is_empty() {
        return Ok(MetricPoints::default());
    }
    let metrics = decompress(codec, payload, size_max).map_err(|err| match err {
        DecompressError::TooLarge { .. } => ErrorCode::TelemetryTooLarge,
        DecompressError::Malformed => ErrorCode::InvalidRecord,
    })?;
    MetricPoints::decode(&metrics).or(Err(ErrorCode::InvalidRecord))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_written_as_java_writes_it() {
        let written = |address: &str| as_in_java(address.parse().unwrap());
        assert_eq!(written("2001:db8::1"), "2001:db8:0:0:0:0:0:1");
        assert_eq!(written("::ffff:192.0.2.1"), "192.0.2.1");
    }
}
