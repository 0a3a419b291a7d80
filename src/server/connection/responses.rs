//! The responses of a connection: waiting for them, and writing them.

use std::{
    ops::Range,
    pin::pin,
    time::{Duration, Instant},
};

use host::request::quotas::Throttling;
use protocol::api::ApiKey;
use tokio::time::{sleep, timeout, timeout_at};

use super::{CloseReason, Connection, memory, wait_for_half_close};
use crate::{
    broker::budget::{TICK, TransferPace},
    server::{files, files::SendProgress, outbox::RequestMeter, reply::Reply},
};

/// The timeout that stands in for `connections.max.idle.ms=-1`, because a send needs a finite deadline.
const INFINITE_TIMEOUT: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

impl Connection {
    /// Waits for all pending responses, and sends them.
    pub(super) async fn drain_outbox(&mut self) -> Result<(), CloseReason> {
        while !self.outbox.is_empty() {
            let next = if self.memory.is_idle() {
                Ok(self.outbox.next().await)
            } else {
                timeout(TICK, self.outbox.next()).await
            };
            match next {
                Ok((meter, reply)) => self.write_in_order(meter, reply).await?,
                Err(_) => self.memory.tick_while_serving(&mut self.inbox),
            }
        }
        Ok(())
    }

    /// Drains the outbox like [`Self::drain_outbox`], for a request that may wait as long as the client chooses. The wait ends if the
    /// client disconnects, or at the idle timeout.
    pub(super) async fn drain_outbox_unless_closed(
        &mut self,
        api_key: ApiKey,
    ) -> Result<(), CloseReason> {
        // The group's other members need memory for their own requests, so a request that waits for them must not keep it.
        let waits_for_group = matches!(api_key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        if waits_for_group {
            self.memory.release_for_group_wait(&mut self.inbox);
        }
        let mut pace = TransferPace::default();
        while !self.outbox.is_empty() {
            let wait_for_timeout = async {
                let mut remaining = self.idle_timeout;
                while !self.memory.is_idle() && TICK < remaining {
                    sleep(TICK).await;
                    remaining -= TICK;
                    if !waits_for_group {
                        self.memory.tick_while_serving(&mut self.inbox);
                    } else if pace.is_too_slow(0, 1, self.memory.is_contended()) {
                        return memory::record_eviction(
                            &self.broker.budget,
                            "a large request waits for its group",
                        );
                    }
                }
                sleep(remaining).await;
                CloseReason::Idle
            };
            let (meter, reply) = tokio::select! {
                biased;
                next = self.outbox.next() => next,
                () = wait_for_half_close(self.stream.socket()) => return Err(CloseReason::Disconnected),
                reason = wait_for_timeout => return Err(reason),
            };
            self.write_in_order(meter, reply).await?;
        }
        Ok(())
    }

    /// Writes a response while the outbox is being drained. The last response is that of the request being served, which then no longer
    /// needs the connection's read buffer.
    async fn write_in_order(
        &mut self,
        meter: RequestMeter,
        reply: Reply,
    ) -> Result<(), CloseReason> {
        if self.outbox.is_empty() {
            self.memory.finish_request(&mut self.inbox);
        }
        self.write(meter, reply).await
    }

    /// Sends a reply, releases its memory, and records it in the metrics.
    pub(super) async fn write(
        &mut self,
        meter: RequestMeter,
        reply: Reply,
    ) -> Result<(), CloseReason> {
        let reply = match reply {
            Reply::Close(reason) => return Err(CloseReason::ByBroker(reason)),
            Reply::Charged(reply, throttling) => {
                return Box::pin(self.write_charged(meter, *reply, throttling)).await;
            }
            Reply::Bytes(bytes) if self.is_multiplexed => {
                return Box::pin(self.write_with_finished_calls(meter, &bytes)).await;
            }
            reply => reply,
        };
        self.prepare_response(&meter, reply.size_in_memory());
        let response_size = reply.size();
        let started_at = (!matches!(reply, Reply::None)).then(Instant::now);
        if let Some(started_at) = started_at {
            self.send(&reply, started_at).await?;
        }
        drop(reply);
        let ended_at = Instant::now();
        self.finish_response(&meter, started_at.unwrap_or(ended_at)..ended_at, response_size);
        Ok(())
    }

    /// Shrinks the request's memory grant to the size of its response, and updates the [way in which the socket closes](super::close_mode).
    /// This must precede the send.
    pub(super) fn prepare_response(&mut self, meter: &RequestMeter, size_in_memory: usize) {
        if let Some(grant) = meter.grant {
            self.memory.shrink_to_response(grant, size_in_memory);
        }
        self.update_close_mode(meter.api_key);
    }

    /// Releases the request's memory grant, and records the request in the metrics. The response must have been sent and dropped.
    pub(super) fn finish_response(
        &mut self,
        meter: &RequestMeter,
        sending: Range<Instant>,
        size: usize,
    ) {
        if let Some(grant) = meter.grant {
            self.memory.release_response(grant);
        }
        self.activity.count_response(meter.api_key, size, sending.end - meter.read_at);
        meter.record(self.broker.metrics(), sending, size);
    }

    /// Writes the bytes of a reply to the socket. Fails if the client reads too slowly.
    pub(super) async fn send(
        &mut self,
        reply: &Reply,
        started_at: Instant,
    ) -> Result<(), CloseReason> {
        // The idle timeout also applies to a client that does not read its responses.
        let deadline = started_at + self.idle_timeout.min(INFINITE_TIMEOUT);
        let stream = &mut self.stream;
        let progress = &SendProgress::default();
        let mut sending = pin!(async move {
            match reply {
                Reply::Bytes(bytes) => files::send_bytes(stream, bytes, progress).await,
                Reply::Files(encoded, slices) => {
                    // A response with file ranges is large, so the allocation is cheap for it. Unboxed, this future would enlarge every
                    // idle connection.
                    Box::pin(files::send_with_slices(stream, encoded, slices, progress)).await
                }
                Reply::None | Reply::Close(_) | Reply::Charged(..) => Ok(()),
            }
        });
        let mut pace = TransferPace::default();
        let mut now = started_at;
        loop {
            let until = if self.memory.is_idle() { deadline } else { deadline.min(now + TICK) };
            match timeout_at(until.into(), &mut sending).await {
                Ok(sent) => return Ok(sent?),
                Err(_) if until == deadline => return Err(CloseReason::Idle),
                Err(_) => now = Instant::now(),
            }
            self.memory.free_spare_buffer(&mut self.inbox);
            if pace.is_too_slow(progress.sent(), reply.size(), self.memory.is_contended()) {
                return Err(memory::record_eviction(
                    &self.broker.budget,
                    "the client reads a response too slowly",
                ));
            }
        }
    }

    /// Sends a reply that is charged to the client's quotas, and mutes the connection for the throttle time.
    async fn write_charged(
        &mut self,
        meter: RequestMeter,
        reply: Reply,
        Throttling { usage, throttle_time }: Throttling,
    ) -> Result<(), CloseReason> {
        // The mute is timed from before the send. The client begins its own wait when it has the response, so the mute ends first.
        let until = Instant::now().checked_add(throttle_time);
        usage.measure(self.write(meter, reply)).await?;
        usage.charge_send_time();
        if !throttle_time.is_zero() {
            self.muted_until = self.muted_until.max(until);
            self.activity.count_throttling(meter.api_key, throttle_time);
        }
        Ok(())
    }
}
