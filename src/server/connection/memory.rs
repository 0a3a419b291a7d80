//! The part of the [memory budget](crate::broker::budget) that one connection holds.
//!
//! A frame is charged when its beginning has arrived and more bytes are readable, so a size prefix alone holds no memory. The budget meets
//! each charge with a *grant*. While memory is plentiful, the connection keeps the buffer and its grant for the next request, so a steady
//! producer is charged once. A decoded request is charged until its response is sent.
//!
//! A connection keeps its memory until that is *contended*, which means that another request waits for it. A waiting connection checks for
//! this at every [`TICK`], and then gives the memory up as follows:
//!
//! | the connection waits for | consequence |
//! |---|---|
//! | the next request | The buffer is freed. |
//! | the rest of a frame, or the client to read a response | The connection is closed if the client does not keep the [`TransferPace`]. |
//! | records (Fetch) | The response is sent with the records that are available. |
//! | records (ShareFetch) | Such a request waits for 2 s at most, whether or not others wait. |
//! | other members (JoinGroup, SyncGroup) | A large request closes the connection. Any other counts as group state, and is not charged. |
//! | replicas, a disk or another node | After [`CONTENDED_TICKS_MAX`] the request goes on without a charge. |

use std::{
    collections::BTreeMap,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use host::request::{ListenerRole, NodeClient};
use kafka_protocol::messages::RequestKind;
use protocol::{
    api::{ApiKey, versions},
    frame::FrameBuffer,
    memory,
    request::{self, CheckedRequest, DecodedRequest, RequestBody},
};
use security::acl::Operation;
use tracing::warn;

use super::{CloseReason, Connection, PENDING_RESPONSES_MAX};
use crate::{
    broker::budget::{
        ChargeStage, ELEMENT_SIZE, FREE_DECODED_MAX, FREE_FRAME_MAX, HeldMemory, MemoryBudget,
        MemoryGrant, PendingGrant, RequestSender, TICK, TransferPace,
    },
    server::outbox::GrantId,
};

/// A frame is charged once this many bytes of it have arrived.
const CHARGE_AFTER_BYTES: usize = 16 << 10;

/// The sizes of buffers are multiples of this many bytes, so that a slightly larger frame needs no new buffer.
const BUFFER_SIZE_STEP: usize = 64 << 10;

/// After this many ticks with contended memory, a request that waits for replicas, a disk or another node releases its grants and continues
/// uncharged. Such a request cannot be dropped, and its timeout is the client's choice. A Produce that waits for replicas has already freed
/// most of its memory.
const CONTENDED_TICKS_MAX: usize = TransferPace::TRANSFER_TICKS;

/// The longest wait of a ShareFetch that holds memory.
const SHARE_FETCH_WAIT_MAX_MS: i32 = 2000;

/// The bytes that are charged for the task of a multiplexed call, once [`PENDING_RESPONSES_MAX`] calls are running.
const MULTIPLEXED_CALL_SIZE: usize = 4 << 10;

/// A request that has waited longer than this for memory causes a warning.
const WAIT_WARNING_THRESHOLD: Duration = Duration::from_secs(5);

const MEMORY_WAIT_WARNING: &str =
    "requests wait for memory: the budget of queued.max.request.bytes is used up";

/// The grants of one connection.
#[derive(Default)]
pub(super) struct ConnectionMemory {
    /// The grant for the inbox's reserved buffer.
    buffer_grant: Option<MemoryGrant>,
    /// The grants of the decoded requests whose responses are not sent yet.
    request_grants: BTreeMap<GrantId, MemoryGrant>,
    last_grant_id: u32,
    /// The API of the request that is being served. That request may refer to the buffer, so the buffer is not freed meanwhile.
    api_being_served: Option<ApiKey>,
    /// The connection waits in a queue of the budget, so a grant may arrive at any time.
    is_waiting_for_grant: bool,
    /// The rate at which the client sends the frame that is being read.
    pace: TransferPace,
    /// The number of consecutive ticks with contended memory, while a request has waited for replicas, a disk or another node.
    contended_ticks: usize,
}

impl ConnectionMemory {
    pub(super) fn is_idle(&self) -> bool {
        !self.is_waiting_for_grant && self.grants().next().is_none()
    }

    pub(super) fn is_contended(&self) -> bool {
        self.is_waiting_for_grant || self.grants().any(MemoryGrant::is_contended)
    }

    pub(super) fn held(&self) -> HeldMemory {
        self.grants().collect()
    }

    /// Records that the connection has taken a request from the inbox. The buffer is kept until [`Self::finish_request`].
    pub(super) fn begin_request(&mut self, api_key: ApiKey) {
        self.api_being_served = Some(api_key);
        self.pace = TransferPace::default();
    }

    /// Records that no request refers to the buffer any more. The buffer is kept only after a Produce or a Fetch, which repeat often.
    pub(super) fn finish_request(&mut self, inbox: &mut FrameBuffer) {
        let (Some(api_key), Some(buffer_grant)) =
            (self.api_being_served.take(), &self.buffer_grant)
        else {
            return;
        };
        let is_frequent_api = matches!(api_key, ApiKey::Produce | ApiKey::Fetch);
        // After many small frames the inbox gives up its reserved buffer by itself, and the grant for that buffer must then go too.
        if !is_frequent_api || inbox.reserved() == 0 || !buffer_grant.may_be_kept() {
            self.free_buffer(inbox);
        }
    }

    pub(super) fn free_buffer(&mut self, inbox: &mut FrameBuffer) {
        if self.buffer_grant.is_some() {
            inbox.shrink();
            self.buffer_grant = None;
        }
    }

    /// Frees the buffer if no request uses it, and memory is short.
    pub(super) fn free_spare_buffer(&mut self, inbox: &mut FrameBuffer) {
        let is_spare = self.api_being_served.is_none() && !self.is_receiving_frame(inbox);
        if is_spare && self.buffer_grant.as_ref().is_some_and(|grant| !grant.may_be_kept()) {
            self.free_buffer(inbox);
        }
    }

    /// Keeps the grant of a decoded request until [`Self::release_response`].
    pub(super) fn hold_grant(&mut self, grant: MemoryGrant) -> GrantId {
        self.last_grant_id = self.last_grant_id.wrapping_add(1);
        self.request_grants.insert(GrantId(self.last_grant_id), grant);
        GrantId(self.last_grant_id)
    }

    /// Shortens the wait of a ShareFetch if the connection holds memory. Unlike a Fetch, it does not end early when that memory is
    /// contended.
    pub(super) fn limit_share_fetch_wait(&self, request: &mut DecodedRequest) {
        if let RequestBody::Codec(RequestKind::ShareFetch(fetch)) = &mut request.body
            && !self.is_idle()
        {
            fetch.max_wait_ms = fetch.max_wait_ms.min(SHARE_FETCH_WAIT_MAX_MS);
        }
    }

    /// Shrinks a request's grant to the `size` bytes that its response has in memory. A small response needs no grant.
    pub(super) fn shrink_to_response(&mut self, id: GrantId, size: usize) {
        match self.request_grants.get_mut(&id) {
            Some(grant) if FREE_DECODED_MAX < size => grant.shrink_to(size),
            _ => drop(self.request_grants.remove(&id)),
        }
    }

    /// Releases the grant of a request whose response has been sent.
    pub(super) fn release_response(&mut self, id: GrantId) {
        self.request_grants.remove(&id);
        self.contended_ticks = 0;
    }

    /// Releases every grant.
    fn release_all(&mut self, inbox: &mut FrameBuffer) {
        self.free_buffer(inbox);
        self.request_grants.clear();
    }

    /// Releases the grants of a JoinGroup or SyncGroup that now waits for other members. A large request keeps its grants.
    pub(super) fn release_for_group_wait(&mut self, inbox: &mut FrameBuffer) {
        if self.grants().all(MemoryGrant::is_ordinary) {
            self.release_all(inbox);
        }
    }

    /// Handles a tick while the connection waits for its client's bytes. Returns whether the client is too slow, which it can be only while
    /// the connection `is_reading`.
    pub(super) fn tick_while_reading(&mut self, inbox: &mut FrameBuffer, is_reading: bool) -> bool {
        self.tick_between_requests(inbox);
        if !is_reading {
            self.pace = TransferPace::default();
            return false;
        }
        let is_contended = self.is_receiving_frame(inbox)
            && self.buffer_grant.as_ref().is_some_and(MemoryGrant::is_contended);
        let arrived = inbox.arrived().len();
        self.pace.is_too_slow(arrived, arrived + inbox.missing(), is_contended)
    }

    /// Handles the ticks while the connection is muted. The future never completes.
    pub(super) async fn tick_while_muted(&mut self, inbox: &mut FrameBuffer) {
        while !self.is_idle() {
            tokio::time::sleep(TICK).await;
            self.tick_between_requests(inbox);
        }
        std::future::pending().await
    }

    /// Handles a tick while no request is being served. Earlier requests may still wait for replicas.
    fn tick_between_requests(&mut self, inbox: &mut FrameBuffer) {
        self.free_spare_buffer(inbox);
        let is_contended = self.request_grants.values().any(MemoryGrant::is_contended);
        if self.has_held_too_long(is_contended) {
            self.request_grants.clear();
        }
    }

    /// Handles a tick while the connection waits for the handler of its last request.
    pub(super) fn tick_while_serving(&mut self, inbox: &mut FrameBuffer) {
        if self.has_held_too_long(self.is_contended()) {
            self.release_all(inbox);
        }
    }

    fn has_held_too_long(&mut self, is_contended: bool) -> bool {
        self.contended_ticks = if is_contended { self.contended_ticks + 1 } else { 0 };
        CONTENDED_TICKS_MAX < self.contended_ticks
    }

    /// Whether a frame is arriving that needs the buffer.
    fn is_receiving_frame(&self, inbox: &FrameBuffer) -> bool {
        self.buffer_grant.is_some()
            && chargeable_size(inbox).is_some_and(|size| size <= inbox.reserved())
    }

    fn grants(&self) -> impl Iterator<Item = &MemoryGrant> {
        self.buffer_grant.iter().chain(self.request_grants.values())
    }
}

impl Connection {
    /// Returns the size of the buffer that the budget must grant before more is read. `None` if no grant is needed.
    pub(super) fn buffer_size_to_reserve(&self) -> Option<usize> {
        let size = chargeable_size(&self.inbox).filter(|size| self.inbox.reserved() < *size)?;
        Some(size.next_multiple_of(BUFFER_SIZE_STEP))
    }

    /// Waits for a buffer of `size` bytes. Returns without one if the broker begins to stop.
    pub(super) async fn reserve_buffer(&mut self, size: usize) -> Result<(), CloseReason> {
        // The old buffer is freed first, so that no connection waits for a frame's memory while it holds that of an earlier frame.
        self.memory.free_buffer(&mut self.inbox);
        let sender = match request::peek(self.inbox.frame_so_far()) {
            Some((api_key, client_id)) => self.classify_sender(api_key, client_id),
            None => RequestSender::Client,
        };
        self.memory.buffer_grant = match self.broker.budget.charge(sender, ChargeStage::Frame, size)
        {
            Ok(grant) => Some(grant),
            Err(pending) => Box::pin(self.wait_for_grant(pending, ChargeStage::Frame)).await?,
        };
        if self.memory.buffer_grant.is_some() {
            self.inbox.reserve(size);
            self.memory.pace = TransferPace::default();
        }
        Ok(())
    }

    /// Waits for the memory that a decoded request takes in addition to its frame of `frame_size` bytes. Returns `None` if the request is
    /// too small to be charged.
    pub(super) async fn reserve_decoded(
        &mut self,
        request: &CheckedRequest,
        frame_size: usize,
    ) -> Result<Option<MemoryGrant>, CloseReason> {
        let header = request.header();
        // Only the records of a Produce go from the frame to the log without a copy.
        let is_copied = header.api_key != ApiKey::Produce || request.copies_frame();
        let size = request.elements() * ELEMENT_SIZE + if is_copied { frame_size } else { 0 };
        // Beyond `PENDING_RESPONSES_MAX`, even a multiplexer's small calls are charged, because only the budget limits their number.
        let size = match self.outbox.unordered_count() {
            ..PENDING_RESPONSES_MAX if size <= FREE_DECODED_MAX => return Ok(None),
            ..PENDING_RESPONSES_MAX => size,
            _ => size + MULTIPLEXED_CALL_SIZE,
        };
        // The budget admits even a request that exceeds it, and serves that alone. A process with little memory therefore needs a lower
        // limit on a request's elements.
        let elements_max = memory::scaled(request::ELEMENTS_MAX);
        if elements_max < request::ELEMENTS_MAX && elements_max < request.elements() {
            return Err(CloseReason::ByBroker(format!(
                "the request has more than {elements_max} elements, for which this process has too little memory"
            )));
        }
        let client_id = header.client_id.as_deref().unwrap_or_default();
        let sender = self.classify_sender(header.api_key, client_id.as_bytes());
        match self.broker.budget.charge(sender, ChargeStage::Decoded, size) {
            Ok(grant) => Ok(Some(grant)),
            Err(pending) => Box::pin(self.wait_for_grant(pending, ChargeStage::Decoded)).await,
        }
    }

    /// Waits for a grant. Returns `None` if the broker stops while a frame waits. A request that is already read is still served.
    async fn wait_for_grant(
        &mut self,
        mut pending: PendingGrant,
        stage: ChargeStage,
    ) -> Result<Option<MemoryGrant>, CloseReason> {
        let stopping = self.broker.stopping();
        let wait_started_at = Instant::now();
        tokio::pin!(stopping);
        self.memory.is_waiting_for_grant = true;
        let grant = loop {
            // Earlier responses are sent meanwhile, because their requests may hold the memory that this one waits for. A client that has
            // closed its side stays in the queue, because its Produce with `acks=0` must still be appended.
            tokio::select! {
                biased;
                grant = &mut pending => break Some(grant),
                (meter, reply) = self.outbox.next() => self.write(meter, reply).await?,
                () = &mut stopping, if stage == ChargeStage::Frame => break None,
                () = tokio::time::sleep(TICK), if !self.outbox.is_empty() => {
                    self.memory.tick_between_requests(&mut self.inbox);
                }
            }
        };
        self.memory.is_waiting_for_grant = false;
        let waited = wait_started_at.elapsed();
        if WAIT_WARNING_THRESHOLD < waited && self.broker.should_log_fault(MEMORY_WAIT_WARNING) {
            warn!(peer = %self.peer, waited_ms = waited.as_millis(), "{MEMORY_WAIT_WARNING}");
        }
        Ok(grant)
    }

    /// Classifies the sender of a request for the budget. A peer without CLUSTER_ACTION is a client, whatever it claims to be.
    fn classify_sender(&self, api_key: ApiKey, client_id: &[u8]) -> RequestSender {
        let is_controller_listener = self.role == ListenerRole::Controller;
        let claims_to_be_node = NodeClient::claimed_by(client_id).is_some();
        let claimed = match api_key {
            ApiKey::Fetch | ApiKey::OffsetForLeaderEpoch
                if claims_to_be_node || is_controller_listener =>
            {
                RequestSender::Replication
            }
            ApiKey::Envelope | ApiKey::WriteTxnMarkers => RequestSender::Node,
            _ if is_controller_listener && versions::OF_CONTROLLERS_ALONE.contains(&api_key) => {
                RequestSender::Replication
            }
            _ if claims_to_be_node => RequestSender::Node,
            _ => return RequestSender::Client,
        };
        let access = self.broker.access(&self.principal, self.peer.ip(), api_key);
        if access.has_cluster(Operation::CLUSTER_ACTION) { claimed } else { RequestSender::Client }
    }
}

/// Counts a connection that is closed because it keeps memory from other requests, and returns the reason for closing it.
pub(super) fn record_eviction(budget: &MemoryBudget, reason: &str) -> CloseReason {
    budget.evictions.fetch_add(1, Relaxed);
    CloseReason::ByBroker(format!(
        "{reason}, while other requests wait for its memory (queued.max.request.bytes)"
    ))
}

/// Returns the size of the frame that is arriving, if that frame has to be charged.
fn chargeable_size(inbox: &FrameBuffer) -> Option<usize> {
    let arrived = inbox.frame_so_far().len();
    let missing = inbox.missing();
    let size = arrived + missing;
    (0 < missing && FREE_FRAME_MAX < size && CHARGE_AFTER_BYTES <= inbox.arrived().len())
        .then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: usize = 1 << 20;

    #[test]
    fn a_buffer_is_kept_until_another_request_waits_for_it() {
        let budget = MemoryBudget::new(32 * SIZE);
        let mut inbox = FrameBuffer::default();
        let charge = || budget.charge(RequestSender::Client, ChargeStage::Frame, SIZE);
        let mut memory =
            ConnectionMemory { buffer_grant: charge().ok(), ..ConnectionMemory::default() };
        inbox.reserve(SIZE);
        memory.begin_request(ApiKey::Produce);
        memory.finish_request(&mut inbox);
        assert!(!memory.tick_while_reading(&mut inbox, true));
        assert_eq!(inbox.reserved(), SIZE);

        let _others: Vec<_> = (0..20).map(|_| charge()).collect();
        assert_eq!(budget.usage().waiting, 1);
        memory.begin_request(ApiKey::Produce);
        memory.tick_between_requests(&mut inbox);
        assert_eq!(inbox.reserved(), SIZE, "a request refers to it");
        memory.api_being_served = None;
        assert!(!memory.tick_while_reading(&mut inbox, true));
        assert_eq!((inbox.reserved(), budget.usage().waiting), (0, 0));
    }

    #[test]
    fn a_request_that_waits_for_the_broker_does_not_hold_contended_memory_for_ever() {
        for tick in [ConnectionMemory::tick_while_serving, ConnectionMemory::tick_between_requests]
        {
            let budget = MemoryBudget::new(1);
            let mut inbox = FrameBuffer::default();
            let charge = || budget.charge(RequestSender::Client, ChargeStage::Decoded, SIZE);
            let mut memory = ConnectionMemory::default();
            memory.hold_grant(charge().expect("the first charge is granted"));
            (0..1000).for_each(|_| tick(&mut memory, &mut inbox));
            let _pending = charge();
            (0..CONTENDED_TICKS_MAX).for_each(|_| tick(&mut memory, &mut inbox));
            assert_eq!(budget.usage().waiting, 1);
            tick(&mut memory, &mut inbox);
            assert_eq!(budget.usage().waiting, 0);
        }
    }
}
