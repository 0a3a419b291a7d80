//! The console's events for a connection's refused batches, invalid requests, failed authentications and denials.

use std::{fmt::Display, hash::Hash};

use console::reports::events::{EventClient, EventKind, RefusalReason};
use host::request::Error;
use protocol::{api::ApiKey, error::ErrorCode, frame::FrameTooLarge};
use replication::{admission::BatchRefusal, partition};
use security::acl::{
    access::{AccessDenial, DenialObserver},
    authorizer::DecidingRule,
};

use super::ConnectionActivity;

impl ConnectionActivity {
    /// Records why a batch was refused. The response has only the code, and with `acks=0` there is none.
    pub fn record_refusal(&self, (topic, partition): (&str, i32), err: &Error, now: i64) {
        let code = err.code();
        self.set_last_error(ApiKey::Produce, code.code(), now);
        // A denial is an event of its own.
        if err.is_ordinary() || matches!(err, Error::Forbidden(_)) || self.is_node() {
            return;
        }
        self.record(("batch", topic, code.code()), |client| EventKind::RefusedBatch {
            client,
            topic: topic.to_owned(),
            partition,
            reason: reason(err),
        });
    }

    /// Records that the client cannot use a topic, or one of its partitions if `partition` is not negative. Such a client may never get
    /// further than Metadata. Only the codes of a missing topic or leader are recorded.
    pub fn record_unavailable(&self, (topic, partition): (&str, i32), code: ErrorCode) {
        let message = match code {
            _ if self.is_node() => return,
            ErrorCode::UnknownTopicOrPartition => "it did not exist",
            ErrorCode::InvalidTopicException => "its name is not valid",
            ErrorCode::LeaderNotAvailable => "it had no leader",
            ErrorCode::ListenerNotFound => "its leader lacks the listener that the client uses",
            _ => return,
        };
        self.record(("batch", topic, code.code()), |client| EventKind::RefusedBatch {
            client,
            topic: topic.to_owned(),
            partition,
            reason: RefusalReason::Other { code: format!("{code:?}"), message: message.to_owned() },
        });
    }

    /// Records a frame that exceeds the size limit. `arrived` is the beginning of the frame, including its size.
    pub fn record_oversized(&self, err: FrameTooLarge, arrived: &[u8]) {
        // Other protocols also look like huge frames, but have no such API key after the size.
        if arrived.get(4..6) != Some(&(ApiKey::Produce as i16).to_be_bytes()[..]) {
            return self.record_invalid_request(&err);
        }
        let FrameTooLarge { size, max } = err;
        self.record("oversized", |client| EventKind::OversizedRequest { client, size, max });
    }

    pub fn record_invalid_request(&self, reason: &dyn Display) {
        self.record(("invalid", &self.listener), |client| EventKind::InvalidRequest {
            client,
            listener: self.listener.to_string(),
            reason: reason.to_string(),
        });
    }

    pub fn record_failed_authentication(&self, mechanism: &str, reason: &str) {
        let key = ("authentication", &self.listener, mechanism, reason);
        self.record(key, |client| EventKind::FailedAuthentication {
            client: EventClient { principal: String::new(), ..client },
            listener: self.listener.to_string(),
            mechanism: mechanism.to_owned(),
            reason: reason.to_owned(),
        });
    }

    fn record(&self, key: impl Hash, describe: impl FnOnce(EventClient) -> EventKind) {
        self.with_client(key, |events, key, client| {
            events.record_keyed(key, || describe(client()));
        });
    }
}

impl DenialObserver for ConnectionActivity {
    fn denied(&self, denial: &AccessDenial<'_>) {
        let key = ("denial", denial.operation, denial.resource_type, denial.name);
        self.record(key, |client| EventKind::Denial {
            client,
            request: format!("{:?}", denial.api_key),
            operation: denial.operation.to_string(),
            resource_type: denial.resource_type.to_string(),
            resource_name: denial.name.to_owned(),
            rule: match denial.rule {
                DecidingRule::Matching(acl) => Some(Box::new(acl.into())),
                _ => None,
            },
        });
    }
}

fn reason(err: &Error) -> RefusalReason {
    match *err {
        Error::Partition(partition::Error::Refused(BatchRefusal::TooLarge { size, max })) => {
            RefusalReason::TooLarge { size, max }
        }
        Error::Partition(partition::Error::NotEnoughReplicas { in_sync, required }) => {
            RefusalReason::NotEnoughReplicas { in_sync, required }
        }
        Error::SchemaViolations(ref faults) => {
            let first = faults.first();
            RefusalReason::SchemaViolation(
                first.map(|(index, fault)| format!("record {index}: {fault}")),
            )
        }
        _ => RefusalReason::Other { code: format!("{:?}", err.code()), message: err.to_string() },
    }
}
