//! The connection of another broker's multiplexer, which carries the calls of all its transactions and share groups.
//!
//! - Each call has a task of its own, so one that waits for replicas or for a disk delays no other.
//! - The responses that are ready leave in one write.
//! - When the connection ends, its calls are cancelled. Their callers repeat them.

use std::{sync::Arc, time::Instant};

use bytes::BytesMut;
use host::request::Context;
use protocol::{api::versions, request::DecodedRequest};

use super::{CloseReason, Connection};
use crate::{
    broker::budget::HeldMemory,
    server::{dispatch::dispatch, outbox::RequestMeter, reply::Reply},
};

/// Responses are gathered into one write until it has this many bytes.
const WRITE_SIZE_MAX: usize = 64 << 10;

impl Connection {
    /// Serves a multiplexed call in a task of its own. Fails if the API is not one that a multiplexer may send.
    pub(super) fn spawn_multiplexed_call(
        &mut self,
        ctx: Context,
        request: DecodedRequest,
        meter: RequestMeter,
    ) -> Result<(), CloseReason> {
        let api_key = meter.api_key;
        if !versions::MULTIPLEXED.contains(&api_key) {
            return Err(CloseReason::ByBroker(format!("a multiplexer has sent {api_key:?}")));
        }
        self.memory.finish_request(&mut self.inbox);
        let broker = Arc::clone(&self.broker);
        let activity = Arc::clone(&self.activity);
        self.outbox.spawn(meter, async move {
            let usage = ctx.usage.clone();
            let dispatched =
                dispatch(&broker, ctx, request, Some(&activity), HeldMemory::default());
            dispatched.charge_to(usage).into_reply().await
        });
        Ok(())
    }

    /// Writes a response, together with those of the other calls that have finished.
    pub(super) async fn write_with_finished_calls(
        &mut self,
        meter: RequestMeter,
        response: &[u8],
    ) -> Result<(), CloseReason> {
        let mut frames = BytesMut::from(response);
        let mut sizes = vec![(meter, response.len())];
        while frames.len() < WRITE_SIZE_MAX {
            match self.outbox.take_finished() {
                Some((meter, Reply::Bytes(response))) => {
                    frames.extend_from_slice(&response);
                    sizes.push((meter, response.len()));
                }
                Some((meter, other)) => self.outbox.push(meter, other),
                None => break,
            }
        }
        for (meter, size) in &sizes {
            self.prepare_response(meter, *size);
        }
        let started_at = Instant::now();
        self.send(&Reply::Bytes(frames.freeze()), started_at).await?;
        let sending = started_at..Instant::now();
        for (meter, size) in &sizes {
            self.finish_response(meter, sending.clone(), *size);
        }
        Ok(())
    }
}
