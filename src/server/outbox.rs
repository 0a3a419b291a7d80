//! The responses of one connection, in the order of their requests.
//!
//! A response is ready, or still pending. A ready response stays queued behind a pending one. The requests on a multiplexed connection are
//! the exception: each has a task of its own, and its response is sent as soon as it is ready.

use std::{
    collections::VecDeque,
    future::poll_fn,
    ops::Range,
    task::Poll,
    time::{Duration, Instant},
};

use host::metrics::{Metrics, RequestStages, ServedRequest};
use network::run_queue;
use protocol::api::ApiKey;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::reply::{PendingReply, Reply};

enum OutboxSlot {
    Ready(Reply),
    Pending(PendingReply),
}

/// Identifies a memory grant among those of its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GrantId(pub(super) u32);

/// The measurements of a request for the metrics, which are kept until its response is sent.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestMeter {
    pub(super) api_key: ApiKey,
    pub(super) version: i16,
    /// The size of the request's frame, in bytes.
    pub(super) size: usize,
    pub(super) is_follower_fetch: bool,
    /// The grant for the request's decoded size, if it has one.
    pub(super) grant: Option<GrantId>,
    /// The time at which the request's last byte was read.
    pub(super) read_at: Instant,
    /// The time at which the handler began.
    pub(super) handler_started_at: Instant,
    /// The time at which the request began to wait for records, replicas or the disk, if it did.
    pub(super) delayed_at: Option<Instant>,
    /// The time at which the response was finished, if it then had to wait behind other responses.
    pub(super) response_queued_at: Option<Instant>,
}

impl RequestMeter {
    /// Records a request whose response was written during `sending`.
    pub(super) fn record(&self, metrics: &Metrics, sending: Range<Instant>, response_size: usize) {
        let api = if self.is_follower_fetch {
            Some(metrics.follower_fetches())
        } else {
            metrics.for_api(self.api_key)
        };
        let Some(api) = api else { return };
        let until_sending =
            |at: Option<Instant>| at.map_or(Duration::ZERO, |at| sending.start - at);
        let served = ServedRequest {
            version: self.version,
            total: sending.end - self.read_at,
            waited: until_sending(self.delayed_at),
            request_size: self.size,
            response_size,
        };
        let stages = RequestStages {
            request_queue: self.handler_started_at - self.read_at,
            response_queue: until_sending(self.response_queued_at),
            response_send: sending.end - sending.start,
        };
        api.record_request(served, stages);
    }
}

#[derive(Default)]
pub(super) struct Outbox {
    slots: VecDeque<(RequestMeter, OutboxSlot)>,
    unordered: Option<Box<UnorderedResponses>>,
}

/// The responses of multiplexed calls, each of which runs in a task of its own. Dropping this cancels those tasks.
struct UnorderedResponses {
    sender: UnboundedSender<(RequestMeter, Reply)>,
    finished: UnboundedReceiver<(RequestMeter, Reply)>,
    /// The number of calls whose responses have not been taken yet, running or finished.
    count: usize,
}

/// Sends a task's reply when it is dropped, so that the connection also learns of a panic.
struct TaskCompletion {
    sender: UnboundedSender<(RequestMeter, Reply)>,
    meter: RequestMeter,
    reply: Option<Reply>,
}

impl Drop for TaskCompletion {
    fn drop(&mut self) {
        let panicked = || Reply::Close(format!("serving {:?} has panicked", self.meter.api_key));
        let reply = self.reply.take().unwrap_or_else(panicked);
        // The send fails only if the connection has ended, and the reply is not needed then.
        let _ = self.sender.send((self.meter, reply));
    }
}

impl Outbox {
    pub(super) fn push(&mut self, meter: RequestMeter, reply: Reply) {
        self.slots.push_back((meter, OutboxSlot::Ready(reply)));
    }

    pub(super) fn push_pending(&mut self, meter: RequestMeter, pending: PendingReply) {
        self.slots.push_back((meter, OutboxSlot::Pending(pending)));
    }

    /// Runs `reply` as a task of its own. Its result may overtake any other response.
    pub(super) fn spawn(
        &mut self,
        meter: RequestMeter,
        reply: impl Future<Output = Reply> + Send + 'static,
    ) {
        let unordered = self.unordered.get_or_insert_with(|| {
            let (sender, finished) = unbounded_channel();
            Box::new(UnorderedResponses { sender, finished, count: 0 })
        });
        unordered.count += 1;
        let completion = TaskCompletion { sender: unordered.sender.clone(), meter, reply: None };
        run_queue::spawn_detached(async move {
            let mut completion = completion;
            tokio::select! {
                biased;
                reply = reply => completion.reply = Some(reply),
                () = completion.sender.closed() => (),
            }
        });
    }

    /// Returns the number of responses that keep their order.
    pub(super) fn ordered_count(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn unordered_count(&self) -> usize {
        self.unordered.as_ref().map_or(0, |unordered| unordered.count)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty() && self.unordered_count() == 0
    }

    /// Takes the response of a task that has finished, if there is one.
    pub(super) fn take_finished(&mut self) -> Option<(RequestMeter, Reply)> {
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
    pub(super) async fn next(&mut self) -> (RequestMeter, Reply) {
        poll_fn(|cx| {
            if let Some(unordered) = &mut self.unordered
                && let Poll::Ready(Some(finished)) = unordered.finished.poll_recv(cx)
            {
                unordered.count -= 1;
                return Poll::Ready(finished);
            }
            let reply = match self.slots.front_mut() {
                None => return Poll::Pending,
                Some((_, OutboxSlot::Ready(_))) => None,
                Some((_, OutboxSlot::Pending(pending))) => match pending.as_mut().poll(cx) {
                    Poll::Ready(reply) => Some(reply),
                    Poll::Pending => return Poll::Pending,
                },
            };
            match (reply, self.slots.pop_front()) {
                (Some(reply), Some((meter, _)))
                | (None, Some((meter, OutboxSlot::Ready(reply)))) => Poll::Ready((meter, reply)),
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

    fn meter() -> RequestMeter {
        RequestMeter {
            api_key: ApiKey::Produce,
            version: 13,
            size: 0,
            is_follower_fetch: false,
            grant: None,
            read_at: Instant::now(),
            handler_started_at: Instant::now(),
            delayed_at: None,
            response_queued_at: None,
        }
    }

    fn text((_, reply): (RequestMeter, Reply)) -> Bytes {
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
            _ = outbox.next() => panic!("the first response is not there yet"),
            () = std::future::ready(()) => (),
        }
        assert!(send.send(reply("first")).is_ok());
        assert_eq!(text(outbox.next().await), "first");
        assert_eq!(text(outbox.next().await), "second");
        assert!(outbox.is_empty());
    }
}
