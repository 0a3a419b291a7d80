//! Requests in flight to several brokers at once, for Produce and for Fetch.
//!
//! Each broker has a task that connects, writes and reads, so a slow broker holds up no other. The task ends at its first error,
//! which fails all of its requests together. The next request starts a new task, at the address that the broker has then.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::FutureExt;
use kafka_protocol::protocol::Request;
use network::peer::pipeline::{Pipeline, PipelineOptions};
use tokio::{sync::mpsc, task::JoinSet, time::Instant};

use crate::{BrokerDialer, Client, Error, metrics::SampleSummary};

/// A request whose response may tell the client to pause, because it is above its quota.
pub(crate) trait ThrottledRequest: Request<Response: Send> + Send + 'static {
    fn throttle_time_ms(response: &Self::Response) -> i32;
}

/// A connection to each broker. `T` is the caller's state for each request. The caller limits the number of requests in flight.
pub(crate) struct BrokerPipelines<R: Request, T> {
    dialer: Arc<BrokerDialer>,
    options: PipelineOptions,
    links: BTreeMap<i32, BrokerLink<R, T>>,
    /// The brokers that have completed a request.
    reached: BTreeSet<i32>,
    pub(crate) latency_ms: SampleSummary,
    pub(crate) throttle_time_ms: SampleSummary,
}

pub(crate) enum PipelineEvent<R: Request, T> {
    /// The oldest request to `node` is complete. A Produce with `acks=0` has no response.
    Completed { node: i32, state: T, response: Option<R::Response> },
    /// The connection to `node` has ended, with these requests in flight. There may be none.
    Failed { node: i32, states: Vec<T>, error: Error },
}

struct BrokerLink<R: Request, T> {
    requests: mpsc::UnboundedSender<R>,
    completions: mpsc::UnboundedReceiver<Completion<R>>,
    in_flight: VecDeque<(Instant, T)>,
    /// Dropping this set aborts the task.
    _task: JoinSet<()>,
}

type Completion<R> = Result<Option<<R as Request>::Response>, Error>;

impl<R: ThrottledRequest, T> BrokerPipelines<R, T> {
    /// `wait` is how long a broker may hold a request, in addition to the client's request timeout.
    pub(crate) fn new(
        client: &Client,
        newest_version: i16,
        has_responses: bool,
        wait: Duration,
    ) -> Self {
        let settings = &client.settings;
        let options = PipelineOptions {
            newest_version,
            has_responses,
            timeout: settings.request_timeout + wait,
            send_buffer_size: settings.send_buffer_size,
            receive_buffer_size: settings.receive_buffer_size,
        };
        Self {
            dialer: client.dialer(),
            options,
            links: BTreeMap::new(),
            reached: BTreeSet::new(),
            latency_ms: SampleSummary::default(),
            throttle_time_ms: SampleSummary::default(),
        }
    }

    pub(crate) fn in_flight(&self, node: i32) -> usize {
        self.links.get(&node).map_or(0, |link| link.in_flight.len())
    }

    /// Queues a request. It is written when the caller next yields to the runtime.
    pub(crate) fn send(&mut self, node: i32, address: &str, request: R, state: T) {
        let open =
            || BrokerLink::open(Arc::clone(&self.dialer), self.options, node, address.into());
        let link = self.links.entry(node).or_insert_with(open);
        link.in_flight.push_back((Instant::now(), state));
        // If the task has ended, its error is on the way and fails this request too.
        let _ = link.requests.send(request);
    }

    /// Closes the connection to a broker. Its requests get no event.
    pub(crate) fn disconnect(&mut self, node: i32) {
        self.links.remove(&node);
    }

    /// Waits for the next event. It may be cancelled at any time.
    pub(crate) async fn event(&mut self) -> PipelineEvent<R, T> {
        poll_fn(|cx| self.poll_event(cx)).await
    }

    /// Returns an event that has happened already, without waiting.
    pub(crate) fn ready_event(&mut self) -> Option<PipelineEvent<R, T>> {
        self.event().now_or_never()
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<PipelineEvent<R, T>> {
        for (&node, link) in &mut self.links {
            let error = match link.completions.poll_recv(cx) {
                Poll::Pending => continue,
                Poll::Ready(Some(Ok(response))) => {
                    let (sent_at, state) = link.in_flight.pop_front().expect("a request for each");
                    self.reached.insert(node);
                    self.latency_ms.add_ms(sent_at.elapsed());
                    let throttle_time_ms = response.as_ref().map_or(0, R::throttle_time_ms);
                    self.throttle_time_ms.add(throttle_time_ms.into());
                    return Poll::Ready(PipelineEvent::Completed { node, state, response });
                }
                Poll::Ready(Some(Err(Error::Advertised { source, .. })))
                    if self.reached.contains(&node) =>
                {
                    Error::Unreachable { node, source }
                }
                Poll::Ready(Some(Err(err))) => err,
                Poll::Ready(None) => Error::NoBroker(node),
            };
            let states = link.in_flight.drain(..).map(|(_, state)| state).collect();
            self.links.remove(&node);
            return Poll::Ready(PipelineEvent::Failed { node, states, error });
        }
        Poll::Pending
    }
}

impl<R: ThrottledRequest, T> BrokerLink<R, T> {
    fn open(
        dialer: Arc<BrokerDialer>,
        options: PipelineOptions,
        node: i32,
        address: String,
    ) -> Self {
        let (requests, queued) = mpsc::unbounded_channel();
        let (completed, completions) = mpsc::unbounded_channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            if let Err(err) = serve::<R>(&dialer, options, node, &address, queued, &completed).await
            {
                let _ = completed.send(Err(err));
            }
        });
        Self { requests, completions, in_flight: VecDeque::new(), _task: task }
    }
}

/// The task of one broker. A send to `completed` fails only when the link is dropped, which aborts the task.
async fn serve<R: ThrottledRequest>(
    dialer: &BrokerDialer,
    options: PipelineOptions,
    node: i32,
    address: &str,
    mut queued: mpsc::UnboundedReceiver<R>,
    completed: &mpsc::UnboundedSender<Completion<R>>,
) -> Result<(), Error> {
    let not_reached = |source| Error::Advertised { node, source };
    let peer = dialer.connect(address).await.map_err(not_reached)?;
    let mut pipeline = Pipeline::<R>::new(peer, options)?;
    // Requests wait until the throttle ends, because a broker does not read a throttled connection and they could time out.
    let mut throttled_until: Option<Instant> = None;
    loop {
        let request = async {
            if let Some(end) = throttled_until {
                tokio::time::sleep_until(end).await;
            }
            queued.recv().await
        };
        tokio::select! {
            // Requests that are queued together share a write.
            biased;
            request = request => {
                let Some(request) = request else { return Ok(()) };
                throttled_until = None;
                if pipeline.is_expiring() {
                    while !pipeline.is_idle() {
                        let response = pipeline.completion().await?;
                        let _ = completed.send(Ok(response));
                    }
                    pipeline = Pipeline::new(dialer.connect(address).await.map_err(not_reached)?, options)?;
                }
                pipeline.push(&request)?;
            }
            response = pipeline.completion() => {
                let response = response?;
                if let Some(ms @ 1..) = response.as_ref().map(R::throttle_time_ms) {
                    let pause = Duration::from_millis(ms.unsigned_abs().into());
                    throttled_until = Some(Instant::now() + pause);
                }
                let _ = completed.send(Ok(response));
            }
        }
    }
}
