//! The responses of one connection, in the order of their requests.
//!
//! A response is ready, or still pending. A ready response stays queued behind a pending one. The calls of a multiplexer are the exception:
//! each has a task of its own, and its response is sent as soon as it is ready.

use std::{
    collections::VecDeque,
    future::poll_fn,
    ops::Range,
    task::Poll,
    time::{Duration, Instant},
};

use network::run_queue;
use protocol::ApiKey;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::reply::{Pending, Reply};
use crate::metrics::{Metrics, Served, Stages};

enum Slot {
    Ready(Reply),
    Waiting(Pending),
}

/// Tells a grant from the others of its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GrantId(pub(super) u32);

/// The data of a request for the metrics, kept until its response is sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct Meter {
    pub(super) api_key: ApiKey,
    pub(super) version: i16,
    pub(super) size: usize,
    pub(super) is_follower_fetch: bool,
    /// The grant for the request's decoded size, if it has one.
    pub(super) grant: Option<GrantId>,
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
        let api = if self.is_follower_fetch {
            Some(metrics.follower_fetches())
        } else {
            metrics.api(self.api_key)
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
    unordered: Option<Box<Unordered>>,
}

/// The responses that other tasks make. Dropping it cancels those tasks.
struct Unordered {
    sender: UnboundedSender<(Meter, Reply)>,
    finished: UnboundedReceiver<(Meter, Reply)>,
    /// Of those that are running or finished.
    count: usize,
}

/// Sends a task's reply when it is dropped, so that the connection also learns of a panic.
struct Completion {
    sender: UnboundedSender<(Meter, Reply)>,
    meter: Meter,
    reply: Option<Reply>,
}

impl Drop for Completion {
    fn drop(&mut self) {
        let panicked = || Reply::Close(format!("serving {:?} has panicked", self.meter.api_key));
        let reply = self.reply.take().unwrap_or_else(panicked);
        // The connection may have ended.
        let _ = self.sender.send((self.meter, reply));
    }
}

impl Outbox {
    pub(super) fn push(&mut self, meter: Meter, reply: Reply) {
        self.slots.push_back((meter, Slot::Ready(reply)));
    }

    pub(super) fn push_pending(&mut self, meter: Meter, pending: Pending) {
        self.slots.push_back((meter, Slot::Waiting(pending)));
    }

    /// Runs `reply` as a task of its own. Its result may overtake any other response.
    pub(super) fn spawn(
        &mut self,
        meter: Meter,
        reply: impl Future<Output = Reply> + Send + 'static,
    ) {
        let unordered = self.unordered.get_or_insert_with(|| {
            let (sender, finished) = unbounded_channel();
            Box::new(Unordered { sender, finished, count: 0 })
        });
        unordered.count += 1;
        let completion = Completion { sender: unordered.sender.clone(), meter, reply: None };
        run_queue::spawn_detached(async move {
            let mut completion = completion;
            tokio::select! {
                biased;
                reply = reply => completion.reply = Some(reply),
                () = completion.sender.closed() => (),
            }
        });
    }

    /// The number of responses that keep their order.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn unordered_count(&self) -> usize {
        self.unordered.as_ref().map_or(0, |it| it.count)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty() && self.unordered_count() == 0
    }

    /// Takes the response of a task that has finished, if there is one.
    pub(super) fn take_finished(&mut self) -> Option<(Meter, Reply)> {
        let unordered = self.unordered.as_mut()?;
        let finished = unordered.finished.try_recv().ok()?;
        unordered.count -= 1;
        Some(finished)
    }

    /// Frees the memory of the slots that are not in use.
    pub(super) fn shrink(&mut self) {
        self.slots.shrink_to_fit();
    }

    /// Takes the oldest response once it is ready, or that of a task. It is cancel safe: a response that is not returned stays queued.
    ///
    /// Never completes while the outbox is empty.
    pub(super) async fn next(&mut self) -> (Meter, Reply) {
        poll_fn(|cx| {
            if let Some(unordered) = &mut self.unordered
                && let Poll::Ready(Some(finished)) = unordered.finished.poll_recv(cx)
            {
                unordered.count -= 1;
                return Poll::Ready(finished);
            }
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
            grant: None,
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
        outbox.push_pending(meter(), Box::pin(async { receive.await.expect("the sender lives") }));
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
