//! Replies, which tell a connection what to send for a request, and when.

use std::{pin::Pin, sync::Arc};

use activity::{connection::ConnectionActivity, refusals::RequestInputs};
use bytes::Bytes;
use host::request::{
    Context,
    quotas::{QuotaUsage, Throttling},
};
use protocol::{
    api::ApiKey,
    request::{RequestBody, RequestHeader},
    response::EncodedResponse,
    schema::EncodeError,
};
use storage::log::LogSlice;

use super::audit::Attempt;
use crate::{
    api::common::response::{Frame, Response},
    broker::Broker,
};

/// The bytes that a connection sends for a request, or the action that it takes instead.
pub(super) enum Reply {
    /// No response is sent, because the request is a Produce with `acks=0`, or the response is [withheld](HandlerCall::should_withhold).
    None,
    Bytes(Bytes),
    /// A Fetch response whose records are sent from segment files. Each of its placeholders (holes) is filled from one of the slices.
    Files(EncodedResponse, Vec<LogSlice>),
    /// No response is sent, and the connection is closed for this reason.
    Close(String),
    /// A reply whose request was charged to the client's quotas.
    Charged(Box<Reply>, Throttling),
}

/// A reply that is not ready yet.
pub(super) type PendingReply = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// The result of dispatching a request: its reply, or a future of the reply with the ordering that it needs.
pub(super) enum DispatchOutcome {
    Ready(Reply),
    /// The connection serves no other request until the reply is ready.
    InOrder(PendingReply),
    /// The ordered part of the request is done, so the connection may serve the next request meanwhile.
    Pipelined(PendingReply),
}

/// A request without its body: the arguments of its handler, and all that is needed to reply.
pub(super) struct HandlerCall {
    pub(super) broker: Arc<Broker>,
    pub(super) ctx: Context,
    pub(super) header: RequestHeader,
    /// The activity of the connection that carried the request, if one did.
    pub(super) activity: Option<Arc<ConnectionActivity>>,
    inputs: RequestInputs,
    /// The administrative changes of the request, if it has any.
    attempt: Option<Box<Attempt>>,
    /// If this returns true for the response, the response is neither counted nor charged, and the reply is [`Reply::None`].
    pub(super) should_withhold: fn(&HandlerCall, &dyn Response) -> bool,
}

impl Reply {
    /// Records the response's error codes in `activity` and counts them, charges the request to `usage`, and encodes the response.
    pub(super) fn new(
        broker: &Broker,
        (header, inputs): (&RequestHeader, &RequestInputs),
        activity: Option<&ConnectionActivity>,
        usage: Option<&Arc<QuotaUsage>>,
        mut response: impl Response,
    ) -> Reply {
        if let Some(activity) = activity {
            activity.record_response(broker, header.api_key, inputs, &response);
        }
        let throttling = count_and_charge(broker, header, usage, &mut response);
        Reply::from_frame(response.into_frame(header), throttling)
    }

    /// Wraps an encoded response. If the encoding has failed, the reply closes the connection.
    pub(super) fn from_frame(
        frame: Result<Frame, EncodeError>,
        throttling: Option<Throttling>,
    ) -> Reply {
        match frame {
            Ok((encoded, _)) if encoded.holes.is_empty() => {
                Reply::Bytes(encoded.head).with_throttling(throttling)
            }
            Ok((encoded, slices)) => Reply::Files(encoded, slices).with_throttling(throttling),
            Err(err) => Reply::Close(format!("cannot encode the response: {err}")),
        }
    }

    pub(super) fn with_throttling(self, throttling: Option<Throttling>) -> Reply {
        match throttling {
            None => self,
            Some(throttling) => Reply::Charged(Box::new(self), throttling),
        }
    }

    /// Returns the number of bytes to send.
    pub(super) fn size(&self) -> usize {
        match self {
            Reply::None | Reply::Close(_) => 0,
            Reply::Charged(reply, _) => reply.size(),
            Reply::Bytes(bytes) => bytes.len(),
            Reply::Files(encoded, _) => encoded.size(),
        }
    }

    /// Returns the number of bytes to send that are in memory, and not in files.
    pub(super) fn size_in_memory(&self) -> usize {
        match self {
            Reply::Files(encoded, _) => encoded.head.len(),
            Reply::Charged(reply, _) => reply.size_in_memory(),
            other => other.size(),
        }
    }

    /// Returns the encoded response, or `None` for every variant but [`Reply::Bytes`].
    pub(super) fn into_bytes(self) -> Option<Bytes> {
        match self {
            Reply::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }
}

impl DispatchOutcome {
    /// Charges the work that is still to be done to the client's quotas.
    pub(super) fn charge_to(self, usage: Option<Arc<QuotaUsage>>) -> Self {
        let Some(usage) = usage else {
            return self;
        };
        usage.pause_timer();
        match self {
            Self::Ready(reply) => Self::Ready(reply),
            Self::InOrder(pending) => {
                Self::InOrder(Box::pin(async move { usage.measure(pending).await }))
            }
            Self::Pipelined(pending) => {
                Self::Pipelined(Box::pin(async move { usage.measure(pending).await }))
            }
        }
    }

    pub(super) async fn into_reply(self) -> Reply {
        match self {
            DispatchOutcome::Ready(reply) => reply,
            DispatchOutcome::InOrder(pending) | DispatchOutcome::Pipelined(pending) => {
                pending.await
            }
        }
    }
}

impl HandlerCall {
    pub(super) fn new(
        broker: &Arc<Broker>,
        ctx: Context,
        (header, body): (RequestHeader, &RequestBody),
        activity: Option<&Arc<ConnectionActivity>>,
    ) -> HandlerCall {
        HandlerCall {
            broker: Arc::clone(broker),
            attempt: Attempt::begin(broker, &ctx, (&header, body), activity.map(Arc::as_ref)),
            ctx,
            inputs: RequestInputs::of(&header, body),
            header,
            activity: activity.cloned(),
            should_withhold: |_, _| false,
        }
    }

    pub(super) fn reply(&self, response: impl Response) -> Reply {
        let is_withheld = (self.should_withhold)(self, &response);
        if let Some(attempt) = &self.attempt {
            attempt.end(&response, is_withheld);
        }
        if is_withheld {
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

    pub(super) fn no_handler_reply(&self) -> Reply {
        Reply::Close(format!("{:?} has no handler", self.header.api_key))
    }
}

/// Counts the response's error codes, and charges the request to the client's quotas. It takes a trait object, so that it is compiled once
/// and not for each type of response.
fn count_and_charge(
    broker: &Broker,
    header: &RequestHeader,
    usage: Option<&Arc<QuotaUsage>>,
    response: &mut dyn Response,
) -> Option<Throttling> {
    let api = match header.api_key {
        // Only a fetch of the metadata log gets here, and only nodes read that log.
        ApiKey::Fetch => Some(broker.metrics().follower_fetches()),
        key => broker.metrics().for_api(key),
    };
    if let Some(api) = api {
        api.count_error_codes(|each| response.error_codes(each));
    }
    response.throttle(header, usage?)
}
