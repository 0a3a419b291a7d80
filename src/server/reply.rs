//! Replies: what a connection sends for a request, and when.

use std::{pin::Pin, sync::Arc};

use bytes::Bytes;
use protocol::{
    ApiKey,
    request::{Body, Header},
    response::Encoded,
    schema::EncodeError,
};
use storage::log::Slice;

use crate::{
    api::common::response::{Frame, Response},
    broker::Broker,
    request::{
        Context,
        quotas::{QuotaUsage, Throttling},
    },
    services::activity::{connection::Activity, refusals::Inputs},
};

/// The outcome of a request on the socket.
pub(super) enum Reply {
    /// Nothing: the request is a Produce with `acks=0`, or the response is [withheld](Call::withholds).
    None,
    Bytes(Bytes),
    /// A response with holes, each filled from one of the slices.
    Files(Encoded, Vec<Slice>),
    /// No response: the connection is closed for this reason.
    Close(String),
    /// A reply whose request was charged to the client's quotas.
    Charged(Box<Reply>, Throttling),
}

/// A reply that is not ready yet.
pub(super) type Pending = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// When the reply to a request is ready.
pub(super) enum Dispatched {
    Ready(Reply),
    /// The connection serves no other request until the reply is ready.
    InOrder(Pending),
    /// The ordered part of the request is done, so the connection may serve the next request meanwhile.
    Later(Pending),
}

/// A request without its body: the arguments of its handler, and all that is needed to reply.
pub(super) struct Call {
    pub(super) broker: Arc<Broker>,
    pub(super) ctx: Context,
    pub(super) header: Header,
    /// The activity of the connection that carried the request, if one did.
    pub(super) activity: Option<Arc<Activity>>,
    inputs: Inputs,
    /// If this holds for the response, it is neither counted nor charged, and the reply is [`Reply::None`].
    pub(super) withholds: fn(&Call, &dyn Response) -> bool,
}

impl Reply {
    /// Records the response's error codes in `activity` and counts them, charges the request to `usage`, and encodes the response.
    pub(super) fn new(
        broker: &Broker,
        (header, inputs): (&Header, &Inputs),
        activity: Option<&Activity>,
        usage: Option<&Arc<QuotaUsage>>,
        mut response: impl Response,
    ) -> Reply {
        if let Some(activity) = activity {
            activity.record_response(broker, header.api_key, inputs, &response);
        }
        let throttling = account(broker, header, usage, &mut response);
        Reply::encoded(response.into_frame(header), throttling)
    }

    /// Closes the connection if the response could not be encoded.
    pub(super) fn encoded(
        frame: Result<Frame, EncodeError>,
        throttling: Option<Throttling>,
    ) -> Reply {
        match frame {
            Ok((encoded, _)) if encoded.holes.is_empty() => {
                Reply::Bytes(encoded.head).charged(throttling)
            }
            Ok((encoded, slices)) => Reply::Files(encoded, slices).charged(throttling),
            Err(err) => Reply::Close(format!("cannot encode the answer: {err}")),
        }
    }

    pub(super) fn charged(self, throttling: Option<Throttling>) -> Reply {
        match throttling {
            None => self,
            Some(throttling) => Reply::Charged(Box::new(self), throttling),
        }
    }

    /// The number of bytes to send.
    pub(super) fn size(&self) -> usize {
        match self {
            Reply::None | Reply::Close(_) => 0,
            Reply::Charged(reply, _) => reply.size(),
            Reply::Bytes(bytes) => bytes.len(),
            Reply::Files(encoded, _) => encoded.size(),
        }
    }

    /// The number of those bytes that are in memory, and not in files.
    pub(super) fn size_in_memory(&self) -> usize {
        match self {
            Reply::Files(encoded, _) => encoded.head.len(),
            Reply::Charged(reply, _) => reply.size_in_memory(),
            other => other.size(),
        }
    }

    /// `None` for every variant but [`Reply::Bytes`].
    pub(super) fn into_bytes(self) -> Option<Bytes> {
        match self {
            Reply::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }
}

impl Dispatched {
    /// Charges the work that is still to be done to the client's quotas.
    pub(super) fn charged(self, usage: Option<Arc<QuotaUsage>>) -> Self {
        let Some(usage) = usage else {
            return self;
        };
        usage.put_down();
        match self {
            Self::Ready(reply) => Self::Ready(reply),
            Self::InOrder(pending) => {
                Self::InOrder(Box::pin(async move { usage.work(pending).await }))
            }
            Self::Later(pending) => Self::Later(Box::pin(async move { usage.work(pending).await })),
        }
    }

    pub(super) async fn reply(self) -> Reply {
        match self {
            Dispatched::Ready(reply) => reply,
            Dispatched::InOrder(pending) | Dispatched::Later(pending) => pending.await,
        }
    }
}

impl Call {
    pub(super) fn new(
        broker: &Arc<Broker>,
        ctx: Context,
        (header, body): (Header, &Body),
        activity: Option<&Arc<Activity>>,
    ) -> Call {
        Call {
            broker: Arc::clone(broker),
            ctx,
            inputs: Inputs::of(&header, body),
            header,
            activity: activity.cloned(),
            withholds: |_, _| false,
        }
    }

    pub(super) fn reply(&self, response: impl Response) -> Reply {
        if (self.withholds)(self, &response) {
            Reply::None
        } else {
            Reply::new(
                &self.broker,
                (&self.header, &self.inputs),
                self.activity.as_deref(),
                self.ctx.usage.as_ref(),
                response,
            )
        }
    }

    pub(super) fn unhandled(&self) -> Reply {
        Reply::Close(format!("{:?} has no handler", self.header.api_key))
    }
}

/// Takes a trait object, so that it is compiled once and not for each type of response.
fn account(
    broker: &Broker,
    header: &Header,
    usage: Option<&Arc<QuotaUsage>>,
    response: &mut dyn Response,
) -> Option<Throttling> {
    let api = match header.api_key {
        // A fetch of the metadata log, which only nodes read.
        ApiKey::Fetch => Some(broker.metrics().follower_fetches()),
        key => broker.metrics().api(key),
    };
    if let Some(api) = api {
        api.answered_with(|each| response.error_codes(each));
    }
    response.throttle(header, usage?)
}
