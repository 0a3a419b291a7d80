//! Requests that change the registry. The leader of its partition commits them one at a time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use hyper::Method;
use network::clock;
use protocol::{batch::Builder, error::ErrorCode};
use registry::rest::{self, Decision};
use replication::partition::Partition;
use storage::producers::Origin;
use tokio::time::{sleep, timeout_at};
use tracing::warn;

use super::{
    BACKOFF, Call, NOT_PERMITTED, Registry, Response, Snapshot, decide, forwarding, unavailable,
};
use crate::broker::{
    Broker,
    own_client::{Target, code_of},
};

/// For finding the leader and for the commit together.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A decision, and the state that it rests on.
type Decided = (Arc<Snapshot>, Decision);

/// Why an attempt to write has no result.
pub(super) enum Failure {
    /// Nothing was appended.
    NotAppended(ErrorCode),
    /// The records may be committed, now or later.
    Uncertain(rest::Error),
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self::NotAppended(code)
    }
}

impl Registry {
    /// Has the leader carry out a request, and follows a change of leader.
    pub(super) async fn write(
        &self,
        broker: &Broker,
        call: &Arc<Call>,
        decided: Decided,
    ) -> Result<Response, rest::Error> {
        if !broker.fixed_config().registry.is_on {
            let why = "The schema registry is off, so schemas can only be read. sordini.registry.listener turns it on.";
            return Err(rest::Error::new(NOT_PERMITTED, why));
        }
        let deadline = (Instant::now() + WRITE_TIMEOUT).into();
        // A second deletion would be refused, and would hide the first one's success. Other requests find their change made.
        let may_repeat = call.http.method() != Method::DELETE;
        let mut decided = Some(decided);
        let mut last = unavailable(broker, ErrorCode::RequestTimedOut);
        let attempts = async {
            loop {
                last = match self.attempt(broker, call, decided.take()).await {
                    Ok(response) => return Ok(response),
                    Err(Failure::NotAppended(code)) if code.is_retriable() => {
                        unavailable(broker, code)
                    }
                    Err(Failure::NotAppended(code)) => {
                        return Err(forwarding::refused(broker, code));
                    }
                    Err(Failure::Uncertain(err)) if may_repeat => err,
                    Err(Failure::Uncertain(err)) => return Err(err),
                };
                sleep(BACKOFF).await;
            }
        };
        timeout_at(deadline, attempts).await.unwrap_or(Err(last))
    }

    /// Carries out a request that another broker has forwarded. After an error nothing was appended.
    pub(crate) async fn write_forwarded(
        &self,
        broker: &Broker,
        call: Call,
    ) -> Result<Response, ErrorCode> {
        let config = &broker.fixed_config().registry;
        if !config.is_on {
            // This broker lets clients produce to the topic, and one of them may be another registry.
            return Err(forwarding::REGISTRY_IS_OFF);
        }
        let (call, target) = (Arc::new(call), Target::find(broker, &config.topic, 0)?);
        let deadline = (Instant::now() + WRITE_TIMEOUT).into();
        match timeout_at(deadline, self.lead(broker, &target, &call, None)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(Failure::NotAppended(code))) => Err(code),
            Ok(Err(Failure::Uncertain(err))) => Ok(err.response()),
            Err(_) => Ok(unavailable(broker, ErrorCode::RequestTimedOut).response()),
        }
    }

    async fn attempt(
        &self,
        broker: &Broker,
        call: &Arc<Call>,
        decided: Option<Decided>,
    ) -> Result<Response, Failure> {
        let target = Target::find(broker, &broker.fixed_config().registry.topic, 0)?;
        if target.leader == broker.node_id() {
            return self.lead(broker, &target, call, decided).await;
        }
        let response = forwarding::forward(broker, &target, call).await?;
        // The client may use the new id here at once, also if the leader fails now. If this read fails, a later one makes up for it.
        let _ = self.catch_up(broker).await;
        Ok(response)
    }

    async fn lead(
        &self,
        broker: &Broker,
        target: &Target,
        call: &Arc<Call>,
        decided: Option<Decided>,
    ) -> Result<Response, Failure> {
        let partition = target.local(broker)?;
        let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let _turn = self.writing.acquire().await;
        let snapshot = self.read_from(broker, target).await?;
        // An earlier append, whose request has timed out, may still commit.
        if snapshot.next_offset != partition.log().end_offset() {
            return Err(ErrorCode::OffsetNotAvailable.into());
        }
        let decision = match decided {
            Some((state, decision)) if Arc::ptr_eq(&state, &snapshot) => decision,
            _ => match decide(broker, call, &snapshot, &self.leading).await {
                Ok(decision) => decision,
                Err(err) => return Ok(err.response()),
            },
        };
        let (mut batch, now) = (Builder::new(), clock::now());
        for record in &decision.records {
            batch.push(now, Some(&record.key), record.value.as_deref(), &[]);
        }
        if decision.records.is_empty() {
            return Ok(decision.response);
        }
        if let Some(why) = unsafe_topic(broker, &partition) {
            if broker.is_new_fault(&why) {
                warn!("the schema registry refuses changes: {why}");
            }
            return Ok(rest::Error::new(NOT_PERMITTED, why).response());
        }
        let batch = batch.build().ok_or(ErrorCode::MessageTooLarge)?;
        let appended = partition.append_own(&batch, target.leader_epoch, Origin::Client, now);
        let appended = appended.map_err(code_of)?;
        let committed = partition.committed(&appended, true, Instant::now() + WRITE_TIMEOUT);
        let on_disk = partition.flush(appended.end_offset);
        let uncertain = |err| Failure::Uncertain(unavailable(broker, code_of(err)));
        committed.await.and(on_disk.await).map_err(uncertain)?;
        // The records are committed. If this read fails, a later one makes up for it.
        let _ = self.read_from(broker, target).await;
        Ok(decision.response)
    }
}

/// Why an id could get a second meaning. The topic may have been created while the registry was off, and nothing guarded it.
fn unsafe_topic(broker: &Broker, partition: &Partition) -> Option<String> {
    let topic = &partition.name().topic;
    if 1 < broker.image().topic(topic)?.partitions.len() {
        return Some(format!(
            "The topic {topic} must have one partition, because the others are not read. Copy all of its records into a compacted topic \
             with one, and name that in sordini.registry.topic."
        ));
    }
    partition.log().config().delete.then(|| {
        format!(
            "The topic {topic} needs cleanup.policy=compact, because a node without sordini.registry.listener would delete its old schemas."
        )
    })
}
