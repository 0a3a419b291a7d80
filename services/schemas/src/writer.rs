//! Requests that change the registry. The leader of its partition commits them one at a time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use host::{
    Host,
    leader::{LeaderClient, code_of},
};
use hyper::Method;
use network::clock;
use protocol::{batch::BatchBuilder, error::ErrorCode};
use registry::rest::{self, RestDecision};
use replication::partition::Partition;
use storage::producers::AppendOrigin;
use tokio::time::{timeout, timeout_at};
use tracing::warn;

use super::{
    NOT_PERMITTED, RegistryCall, RegistrySnapshot, Response, SchemaRegistry, decide, forwarder,
    unavailable,
};

/// The timeout for finding the leader and for the commit together.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A decision, and the state that it rests on.
type SnapshotDecision = (Arc<RegistrySnapshot>, RestDecision);

/// The reason why an attempt to write has no response.
#[derive(derive_more::From)]
pub(super) enum RegistryWriteError {
    /// Nothing was appended.
    #[from]
    NotAppended(ErrorCode),
    /// The records may be committed, now or later.
    Uncertain(rest::Error),
}

impl SchemaRegistry {
    /// Runs a request on the leader, and retries after a change of leader.
    pub(super) async fn write(
        &self,
        call: &Arc<RegistryCall>,
        decided: SnapshotDecision,
    ) -> Result<Response, rest::Error> {
        if !self.host.fixed_config().registry.is_on {
            let why = "The schema registry is off, so schemas can only be read. sordini.registry.listener turns it on.";
            return Err(rest::Error::new(NOT_PERMITTED, why));
        }
        let deadline = (Instant::now() + WRITE_TIMEOUT).into();
        let is_retriable = |failure: &RegistryWriteError| match failure {
            RegistryWriteError::NotAppended(code) => code.is_retriable(),
            // A second deletion would be refused, and would hide the first one's success. Other requests find their change already made.
            RegistryWriteError::Uncertain(_) => call.http.method() != Method::DELETE,
        };
        let mut decided = Some(decided);
        let attempt = || {
            let attempt = timeout_at(deadline, self.attempt(call, decided.take()));
            async { attempt.await.unwrap_or_else(|_| Err(self.timed_out())) }
        };
        let written = self.host.router().retry(WRITE_TIMEOUT, is_retriable, attempt);
        written.await.map_err(|failure| match failure {
            RegistryWriteError::NotAppended(code) => forwarder::refused(&self.host, code),
            RegistryWriteError::Uncertain(err) => err,
        })
    }

    /// Carries out a request that another broker has forwarded. After an error nothing was appended.
    pub async fn write_forwarded(&self, call: RegistryCall) -> Result<Response, ErrorCode> {
        let config = &self.host.fixed_config().registry;
        if !config.is_on {
            // This broker lets clients produce to the topic, and one of them may be another registry.
            return Err(forwarder::REGISTRY_IS_OFF);
        }
        let call = Arc::new(call);
        let leader = self.host.leader(&config.topic, 0)?;
        let led = timeout(WRITE_TIMEOUT, self.lead(&leader, &call, None));
        match led.await.unwrap_or_else(|_| Err(self.timed_out())) {
            Ok(response) => Ok(response),
            Err(RegistryWriteError::NotAppended(code)) => Err(code),
            Err(RegistryWriteError::Uncertain(err)) => Ok(err.response()),
        }
    }

    fn timed_out(&self) -> RegistryWriteError {
        RegistryWriteError::Uncertain(unavailable(&self.host, ErrorCode::RequestTimedOut))
    }

    async fn attempt(
        &self,
        call: &Arc<RegistryCall>,
        decided: Option<SnapshotDecision>,
    ) -> Result<Response, RegistryWriteError> {
        let leader = self.host.leader(&self.host.fixed_config().registry.topic, 0)?;
        if leader.is_local() {
            return self.lead(&leader, call, decided).await;
        }
        let response = forwarder::forward(&leader, call).await?;
        // The client may use the new id here at once, also if the leader fails now. If this read fails, a later one makes up for it.
        let _ = self.catch_up().await;
        Ok(response)
    }

    async fn lead(
        &self,
        leader: &LeaderClient<'_>,
        call: &Arc<RegistryCall>,
        decided: Option<SnapshotDecision>,
    ) -> Result<Response, RegistryWriteError> {
        let partition = leader.local()?;
        let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let _turn = self.writing.acquire().await;
        if let Some(copy) = self.host.image().mirrored_topic(leader.topic_id)
            && copy.is_mirroring()
        {
            let why = format!(
                "Mirror '{}' copies the schemas from another cluster, so they can only be read here.",
                copy.mirror
            );
            return Ok(rest::Error::new(NOT_PERMITTED, why).response());
        }
        let mut snapshot = self.read_from(leader).await?;
        let stop_epoch = self.mirror_stop_epoch(leader.topic_id);
        if snapshot.skipped_for_stop_epoch < stop_epoch {
            Arc::make_mut(&mut snapshot).skip_ids_once(stop_epoch);
        }
        // An earlier append, whose request has timed out, may still commit.
        if snapshot.next_offset != partition.log().end_offset() {
            return Err(ErrorCode::OffsetNotAvailable.into());
        }
        let decision = match decided {
            Some((state, decision)) if Arc::ptr_eq(&state, &snapshot) => decision,
            _ => match decide(&self.host, call, &snapshot, &self.leading).await {
                Ok(decision) => decision,
                Err(err) => return Ok(err.response()),
            },
        };
        let mut batch = BatchBuilder::new();
        let now = clock::now();
        for record in &decision.records {
            batch.push(now, Some(&record.key), record.value.as_deref(), &[]);
        }
        if decision.records.is_empty() {
            return Ok(decision.response);
        }
        if let Some(why) = unsafe_topic(&self.host, &partition) {
            if self.host.should_log_fault(&why) {
                warn!("the schema registry refuses changes: {why}");
            }
            return Ok(rest::Error::new(NOT_PERMITTED, why).response());
        }
        let batch = batch.build().ok_or(ErrorCode::MessageTooLarge)?;
        let appended = partition.append_own(&batch, leader.leader_epoch, AppendOrigin::Client, now);
        let appended = appended.map_err(code_of)?;
        let committed = partition.wait_for_commit(&appended, true, Instant::now() + WRITE_TIMEOUT);
        let on_disk = partition.flush(appended.end_offset);
        let uncertain = |err| RegistryWriteError::Uncertain(unavailable(&self.host, code_of(err)));
        committed.await.and(on_disk.await).map_err(uncertain)?;
        // The records are committed. If this read fails, a later one makes up for it.
        let _ = self.read_from(leader).await;
        Ok(decision.response)
    }
}

/// Returns the reason why the topic's configuration could let an id be reused, if there is one. The topic may have been created unchecked,
/// while the registry was off.
fn unsafe_topic(host: &Host, partition: &Partition) -> Option<String> {
    let topic = &partition.name().topic;
    if 1 < host.image().topic(topic)?.partitions.len() {
        return Some(format!(
            "The topic {topic} must have one partition, because the others are not read. Copy all of its records into a compacted topic \
             with one, and name that in sordini.registry.topic."
        ));
    }
    partition.log().settings().delete.then(|| {
        format!(
            "The topic {topic} needs cleanup.policy=compact, because a node without sordini.registry.listener would delete its old schemas."
        )
    })
}
