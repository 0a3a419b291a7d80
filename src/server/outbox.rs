//! The responses of one connection, in the order of their requests.
//!
//! A response is ready, or still pending. A ready response stays queued behind a pending one.

use std::{
    collections::VecDeque,
    future::poll_fn,
    ops::Range,
    task::Poll,
    time::{Duration, Instant},
};

use protocol::ApiKey;

use super::reply::{Pending, Reply};
use crate::metrics::{Metrics, Served, Stages};

enum Slot {
    Ready(Reply),
    Waiting(Pending),
}

/// The data of a request for the metrics, kept until its response is sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Meter {
    pub(super) api_key: ApiKey,
    pub(super) version: i16,
    pub(super) size: usize,
    pub(super) is_follower_fetch: bool,
    /// The request has a grant for its decoded size.
    pub(super) holds_memory: bool,
    /// When its last byte was read.
    pub(super) read_at: Instant,
    /// When its handler began.
    pub(super) handled_at: Instant,
    /// When the request began to wait for records, replicas or the disk, if it did.
    pub(super) parked_at: Option<Instant>,
    /// When the response was finished, if it had to wait behind others then.
    pub(super) queued_at: Option<Instant>,
}

impl Meter {
    /// Records a request whose response was written during `sending`.
    pub(super) fn record(&self, metrics: &Metrics, sending: Range<Instant>, response_size: usize) {
        let api = match self.is_follower_fetch {
            true => Some(metrics.follower_fetches()),
            false => metrics.api(self.api_key),
        };
        let Some(api) = api else { return };
        let until_sending =
            |at: Option<Instant>| at.map_or(Duration::ZERO, |at| sending.start - at);
        let served = Served {
            version: self.version,
            total: sending.end - self.read_at,
            waited: until_sending(self.parked_at),
            request_size: self.size,
            response_size,
        };
        let stages = Stages {
            request_queue: self.handled_at - self.read_at,
            response_queue: until_sending(self.queued_at),
            response_send: sending.end - sending.start,
        };
        api.served_in(served, stages);
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    slots: VecDeque<(Meter, Slot)>,
}

impl Outbox {
    pub(super) fn push(&mut self, meter: Meter, reply: Reply) {
        self.slots.push_back((meter, Slot::Ready(reply)));
    }

    pub(super) fn push_pending(&mut self, meter: Meter, pending: Pending) {
        self.slots.push_back((meter, Slot::Waiting(pending)));
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Frees the memory of the slots that are not in use.
    pub(super) fn shrink(&mut self) {
        self.slots.shrink_to_fit();
    }

    /// Takes the oldest response once it is ready. It is cancel safe: a response that is not returned stays queued.
    ///
    /// Never completes while the outbox is empty.
    pub(super) async fn next(&mut self) -> (Meter, Reply) {
        poll_fn(|cx| {
            let reply = match self.slots.front_mut() {
                None => return Poll::Pending,
                Some((_, Slot::Ready(_))) => None,
                Some((_, Slot::Waiting(pending))) => match pending.as_mut().poll(cx) {
                    Poll::Ready(reply) => Some(reply),
                    Poll::Pending => return Poll::Pending,
                },
            };
            match (reply, self.slots.pop_front()) {
                (Some(reply), Some((meter, _))) | (None, Some((meter, Slot::Ready(reply)))) => {
                    Poll::Ready((meter, reply))
                }
                _ => Poll::Pending,
            }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn reply(text: &'static str) -> Reply {
        Reply::Bytes(Bytes::from_static(text.as_bytes()))
    }

    fn meter() -> Meter {
        Meter {
            api_key: ApiKey::Produce,
            version: 13,
            size: 0,
            is_follower_fetch: false,
            holds_memory: false,
            read_at: Instant::now(),
            handled_at: Instant::now(),
            parked_at: None,
            queued_at: None,
        }
    }

    fn text((_, reply): (Meter, Reply)) -> Bytes {
        match reply {
            Reply::Bytes(bytes) => bytes,
            _ => panic!("only bytes were put in"),
        }
    }

    #[tokio::test]
    async fn a_ready_response_does_not_overtake_a_waiting_one() {
        let (send, receive) = tokio::sync::oneshot::channel();
        let mut outbox = Outbox::default();
        outbox.push_pending(
            meter(),
            Box::pin(async { receive.await.expect("the sender lives") }),
        );
        outbox.push(meter(), reply("second"));
        tokio::select! {
            biased;
            _ = outbox.next() => panic!("the first answer is not there yet"),
            () = std::future::ready(()) => (),
        }
        assert!(send.send(reply("first")).is_ok());
        assert_eq!(text(outbox.next().await), "first");
        assert_eq!(text(outbox.next().await), "second");
        assert!(outbox.is_empty());
    }
}
