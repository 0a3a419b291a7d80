//! The responses of a connection: waiting for them, and writing them.

use std::{
    ops::Range,
    pin::pin,
    time::{Duration, Instant},
};

use protocol::ApiKey;
use tokio::time::{sleep, timeout, timeout_at};

use super::{Close, Connection, hung_up, memory};
use crate::{
    broker::budget::{Pace, TICK},
    request::quotas::Throttling,
    server::{
        files::{self, Progress},
        outbox::Meter,
        reply::Reply,
    },
};

/// Stands for no timeout, where a deadline is needed.
const NEVER: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

impl Connection {
    /// Sends all responses.
    pub(super) async fn drain_outbox(&mut self) -> Result<(), Close> {
        while !self.outbox.is_empty() {
            let next = if self.memory.is_empty() {
                Ok(self.outbox.next().await)
            } else {
                timeout(TICK, self.outbox.next()).await
            };
            match next {
                Ok((meter, reply)) => self.write_in_order(meter, reply).await?,
                Err(_) => self.memory.tick_serving(&mut self.inbox),
            }
        }
        Ok(())
    }

    /// As [`Self::drain_outbox`], for a request that may wait as long as the client chooses. The wait ends if the client disconnects, or at
    /// the idle timeout.
    pub(super) async fn drain_outbox_unless_closed(
        &mut self,
        api_key: ApiKey,
    ) -> Result<(), Close> {
        // The other members need memory for their own requests, so these must not keep it.
        let awaits_members = matches!(api_key, ApiKey::JoinGroup | ApiKey::SyncGroup);
        if awaits_members {
            self.memory.hand_to_group(&mut self.inbox);
        }
        let mut pace = Pace::default();
        while !self.outbox.is_empty() {
            let silence = async {
                let mut left = self.idle_max;
                while !self.memory.is_empty() && TICK < left {
                    sleep(TICK).await;
                    left -= TICK;
                    if !awaits_members {
                        self.memory.tick_serving(&mut self.inbox);
                    } else if pace.is_too_slow(0, 1, self.memory.is_contended()) {
                        return memory::evict(
                            &self.broker.budget,
                            "a large request waits for its group",
                        );
                    }
                }
                sleep(left).await;
                Close::Idle
            };
            let (meter, reply) = tokio::select! {
                biased;
                next = self.outbox.next() => next,
                () = hung_up(self.stream.socket()) => return Err(Close::Gone),
                close = silence => return Err(close),
            };
            self.write_in_order(meter, reply).await?;
        }
        Ok(())
    }

    /// As [`Self::write`], while the request that is being served is the last in the outbox.
    async fn write_in_order(&mut self, meter: Meter, reply: Reply) -> Result<(), Close> {
        if self.outbox.is_empty() {
            self.memory.finish(&mut self.inbox);
        }
        self.write(meter, reply).await
    }

    pub(super) async fn write(&mut self, meter: Meter, reply: Reply) -> Result<(), Close> {
        let reply = match reply {
            Reply::Close(reason) => return Err(Close::Protocol(reason)),
            Reply::Charged(reply, throttling) => {
                return Box::pin(self.write_charged(meter, *reply, throttling)).await;
            }
            Reply::Bytes(bytes) if self.is_multiplexed => {
                return Box::pin(self.write_finished(meter, &bytes)).await;
            }
            reply => reply,
        };
        self.prepare_response(&meter, reply.size_in_memory());
        let response_size = reply.size();
        let began = (!matches!(reply, Reply::None)).then(Instant::now);
        if let Some(began) = began {
            self.send(&reply, began).await?;
        }
        drop(reply);
        let ended = Instant::now();
        self.count_response(&meter, began.unwrap_or(ended)..ended, response_size);
        Ok(())
    }

    /// Call it before a response is sent.
    pub(super) fn prepare_response(&mut self, meter: &Meter, size_in_memory: usize) {
        if let Some(grant) = meter.grant {
            self.memory.shrink_to_response(grant, size_in_memory);
        }
        self.note_response(meter.api_key);
    }

    /// Call it after a response has been sent and dropped.
    pub(super) fn count_response(&mut self, meter: &Meter, sending: Range<Instant>, size: usize) {
        if let Some(grant) = meter.grant {
            self.memory.release_response(grant);
        }
        self.activity.count_response(meter.api_key, size, sending.end - meter.read_at);
        meter.record(self.broker.metrics(), sending, size);
    }

    pub(super) async fn send(&mut self, reply: &Reply, began: Instant) -> Result<(), Close> {
        // The idle timeout also applies to a client that does not read its responses.
        let deadline = began + self.idle_max.min(NEVER);
        let stream = &mut self.stream;
        let progress = &Progress::default();
        let mut sending = pin!(async move {
            match reply {
                Reply::Bytes(bytes) => files::send_bytes(stream, bytes, progress).await,
                Reply::Files(encoded, slices) => {
                    // Such a response is large, so an allocation costs it less than this future would cost each idle connection.
                    Box::pin(files::send(stream, encoded, slices, progress)).await
                }
                Reply::None | Reply::Close(_) | Reply::Charged(..) => Ok(()),
            }
        });
        let mut pace = Pace::default();
        let mut now = began;
        loop {
            let until = if self.memory.is_empty() { deadline } else { deadline.min(now + TICK) };
            match timeout_at(until.into(), &mut sending).await {
                Ok(sent) => return Ok(sent?),
                Err(_) if until == deadline => return Err(Close::Idle),
                Err(_) => now = Instant::now(),
            }
            self.memory.free_spare_buffer(&mut self.inbox);
            if pace.is_too_slow(progress.sent(), reply.size(), self.memory.is_contended()) {
                return Err(memory::evict(
                    &self.broker.budget,
                    "the client reads a response too slowly",
                ));
            }
        }
    }

    async fn write_charged(
        &mut self,
        meter: Meter,
        reply: Reply,
        Throttling { usage, throttle_time }: Throttling,
    ) -> Result<(), Close> {
        // The mute is timed from before the send. The client begins its own wait when it has the response, so the mute ends first.
        let until = Instant::now().checked_add(throttle_time);
        usage.work(self.write(meter, reply)).await?;
        usage.close();
        if !throttle_time.is_zero() {
            self.muted_until = self.muted_until.max(until);
            self.activity.count_throttling(meter.api_key, throttle_time);
        }
        Ok(())
    }
}
