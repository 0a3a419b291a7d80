//! The requests of a broker to the active controller, in this process or in another.
//!
//! The controller's decisions come back by the metadata log alone, so both cases end in the same images. A request is sent again, to
//! whichever controller is active then, until its timeout.

mod mirrors;
mod request;

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes, BytesMut};
use controller::{
    active::Controller,
    decisions::{
        directories::DirectoryAssignment, leader_epochs::EpochRaise, producer_ids::ProducerIdBlock,
        topics::NewTopic,
    },
    error::{ChangeOutcome, ChangeRefusal, Error, ProposalResult, RefusalCause},
    metadata::ControllerLocation,
    quorum::voters::QuorumHandle,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest, BrokerId,
    CreateTopicsRequest, EnvelopeRequest, EnvelopeResponse, TopicName, alter_partition_request,
    assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData},
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    create_topics_response::CreatableTopicResult,
};
use protocol::{error::ErrorCode, extensions::tag, principal};
use tracing::debug;

pub use self::mirrors::ChangeMirror;
use self::request::{ControllerRequest, HandOver};
use super::router::{Route, Router};
use crate::{controller::ActiveController, request::Context};

/// The pause before a request is sent again.
pub const BACKOFF: Duration = Duration::from_millis(50);

/// The time for which a request is retried (`controller.socket.timeout.ms`).
pub const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for each of several voters that are tried in turn.
const VOTER_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of forwarding a client's request once.
#[derive(Debug, PartialEq, Eq)]
pub enum ForwardOutcome {
    /// The controller has responded. `frame` is for the client. `audited` is the envelope's [`tag::AUDITED`].
    Response { frame: Bytes, audited: Option<Bytes> },
    /// The controller does not take the envelope, for this reason.
    Rejected(String),
    /// The controller cannot be reached, or is no longer active.
    NotServed,
    /// The controller may have served the request, but has not responded.
    Lost,
}

/// A broker's way to the active controller, wherever that runs.
pub struct ControllerLink {
    /// The controller of this node.
    own: Option<ActiveController>,
    router: Router,
}

impl ControllerLink {
    pub fn new(own: Option<ActiveController>, router: Router) -> Self {
        Self { own, router }
    }

    pub fn router(&self) -> &Router {
        &self.router
    }

    /// This node's own controller, while it is the active one.
    pub fn active(&self) -> Option<&ActiveController> {
        let own = self.own.as_ref();
        own.filter(|own| self.is_alone() || own.decisions().is_active())
    }

    /// The controller of this node, whether it is the active one or not.
    pub fn own(&self) -> Option<&ActiveController> {
        self.own.as_ref()
    }

    /// The other controllers of this node's quorum, if there are any.
    pub fn voters(&self) -> Option<&QuorumHandle> {
        let voters = self.own.as_ref()?.decisions().voters();
        voters.are_several().then_some(voters)
    }

    /// Whether this node is the whole quorum. Its broker then lives as long as its controller, and needs no heartbeats. That ends when a
    /// voter is added.
    pub fn is_alone(&self) -> bool {
        self.own.is_some() && self.voters().is_none()
    }

    /// The active controller, if it is in this process.
    pub fn decisions(&self) -> Result<&Controller, Error> {
        let active = self.active().map(ActiveController::decisions);
        active.ok_or(Error::NotController { leader: None })
    }

    /// Calls the active controller, and again if another one has become active.
    pub async fn call<R: HandOver>(&self, request: R) -> Result<R::Response, Error> {
        if let Some(own) = self.own.as_ref().filter(|_| self.is_alone()) {
            return Ok(request.hand_over(own).await);
        }
        let deadline = Instant::now() + CONTROLLER_TIMEOUT;
        loop {
            if self.is_metadata_hung() {
                match self.call_each_voter(&request).await {
                    Some(response) => return Ok(response),
                    None if deadline < Instant::now() => {
                        return Err(Error::NotController { leader: None });
                    }
                    None => tokio::time::sleep(2 * BACKOFF).await,
                }
                continue;
            }
            let response = match (self.locate(deadline).await?, &self.own) {
                (ControllerLocation::Here, Some(own)) => {
                    let response = request.clone().hand_over(own).await;
                    (!is_not_controller::<R>(&response)).then_some(response)
                }
                (location, _) => self.call_remote(&location, &request).await,
            };
            match response {
                Some(response) => return Ok(response),
                None => tokio::time::sleep(BACKOFF).await,
            }
        }
    }

    /// Whether this node has a controller whose directory hangs.
    pub fn is_metadata_hung(&self) -> bool {
        self.own().is_some_and(|own| own.decisions().directory().is_hung())
    }

    /// Returns the response of the active one among the other voters. A voter whose directory hangs does not learn which that is.
    async fn call_each_voter<R: HandOver>(&self, request: &R) -> Option<R::Response> {
        let own = self.own.as_ref()?.decisions();
        let ids: Vec<i32> = own.voters().ids().collect();
        for address in ids.into_iter().filter_map(|id| own.voter_address(id)) {
            let call = self.router.call(Route::Voter(&address), request);
            if let Ok(Ok(response)) = tokio::time::timeout(VOTER_TIMEOUT, call).await
                && !is_not_controller::<R>(&response)
            {
                return Some(response);
            }
        }
        None
    }

    /// Returns the location of the active controller. Waits for one until `deadline`.
    pub async fn locate(&self, deadline: Instant) -> Result<ControllerLocation, Error> {
        if self.is_alone() {
            return Ok(ControllerLocation::Here);
        }
        before(deadline, self.router.active_controller()).await
    }

    /// Calls the controller at `location`. Returns `None` if it is no longer active, or does not respond.
    async fn call_remote<R: ControllerRequest>(
        &self,
        location: &ControllerLocation,
        request: &R,
    ) -> Option<R::Response> {
        match self.router.call(Route::Controller(location), request).await {
            Ok(response) if is_not_controller::<R>(&response) => {
                debug!("another controller is active")
            }
            Ok(response) => return Some(response),
            Err(err) => debug!(%err, "the active controller does not respond"),
        }
        None
    }

    /// Requests a block of producer ids that no other broker hands out.
    pub async fn allocate_producer_ids(
        &self,
        id: i32,
        epoch: i64,
    ) -> ProposalResult<ProducerIdBlock> {
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(id))
            .with_broker_epoch(epoch);
        let response = self.call(request).await?;
        Ok(refused(response.error_code).map(|()| ProducerIdBlock {
            first: response.producer_id_start.0,
            count: response.producer_id_len.into(),
        }))
    }

    /// Gives a partition that this broker leads a later leader epoch.
    pub async fn raise_leader_epoch(&self, raise: EpochRaise) -> ProposalResult {
        let partition = alter_partition_request::PartitionData::default()
            .with_partition_index(raise.index)
            .with_unknown_tagged_field(
                tag::RAISE_LEADER_EPOCH,
                raise.above.to_be_bytes().to_vec().into(),
            );
        let topic = alter_partition_request::TopicData::default()
            .with_topic_id(raise.topic_id)
            .with_partitions(vec![partition]);
        let request = AlterPartitionRequest::default()
            .with_broker_id(BrokerId(raise.broker_id))
            .with_broker_epoch(raise.broker_epoch)
            .with_topics(vec![topic]);
        let response = self.call(request).await?;
        let mut partitions = response.topics.iter().flat_map(|it| &it.partitions);
        Ok(refused(partitions.next().map_or(response.error_code, |it| it.error_code)))
    }

    /// Tells the controller which directories hold replicas of this broker.
    pub async fn assign_directories(
        &self,
        id: i32,
        epoch: i64,
        places: Vec<DirectoryAssignment>,
    ) -> ProposalResult {
        // Apache Kafka's brokers send no more at a time, because its controllers limit the records of one decision.
        const PLACES_MAX: usize = 2250;
        for places in places.chunks(PLACES_MAX) {
            if let Err(refusal) = self.assign_some(id, epoch, places).await? {
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(()))
    }

    async fn assign_some(
        &self,
        id: i32,
        epoch: i64,
        places: &[DirectoryAssignment],
    ) -> ProposalResult {
        let directories = places.iter().map(|place| {
            let partition = PartitionData::default().with_partition_index(place.index);
            let topic =
                TopicData::default().with_topic_id(place.topic_id).with_partitions(vec![partition]);
            DirectoryData::default().with_id(place.directory).with_topics(vec![topic])
        });
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(id))
            .with_broker_epoch(epoch)
            .with_directories(directories.collect());
        let response = self.call(request).await?;
        Ok(refused(response.error_code))
    }

    /// Creates topics that clients or coordinators need. The caller writes the audit log, because only it knows the client.
    pub(super) async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        if self.is_alone() {
            let created = self.decisions()?.create_topics(topics, false).await?;
            return Ok(created.into_iter().map(|it| it.map(|_| ())).collect());
        }
        let topics = topics.into_iter().map(|topic| {
            let configs = topic.configs.into_iter().map(|(name, value)| {
                CreatableTopicConfig::default()
                    .with_name(name.into())
                    .with_value(value.map(Into::into))
            });
            CreatableTopic::default()
                .with_name(TopicName(topic.name.into()))
                .with_num_partitions(topic.partition_count)
                .with_replication_factor(topic.replication_factor)
                .with_configs(configs.collect())
        });
        let request = CreateTopicsRequest::default()
            .with_timeout_ms(i32::try_from(CONTROLLER_TIMEOUT.as_millis()).unwrap_or(i32::MAX))
            .with_topics(topics.collect())
            .with_unknown_tagged_field(tag::AUDITED, Bytes::new());
        let response = self.call(request).await?;
        let refusal = |topic: CreatableTopicResult| {
            refused(topic.error_code).map_err(|refusal| ChangeRefusal {
                message: topic.error_message.map(|text| text.to_string()),
                ..refusal
            })
        };
        Ok(response.topics.into_iter().map(refusal).collect())
    }

    /// Forwards a client's request unchanged.
    pub async fn forward(
        &self,
        location: &ControllerLocation,
        request: Bytes,
        ctx: &Context,
    ) -> ForwardOutcome {
        let principal = principal::encode(ctx.principal.kind(), ctx.principal.name());
        let address = match ctx.peer {
            IpAddr::V4(it) => Bytes::copy_from_slice(&it.octets()),
            IpAddr::V6(it) => Bytes::copy_from_slice(&it.octets()),
        };
        let envelope = EnvelopeRequest::default()
            .with_request_data(request)
            .with_request_principal(Some(principal))
            .with_client_host_address(address);
        match self.router.call(Route::Controller(location), &envelope).await {
            Ok(response) => unwrapped(response),
            Err(err) => {
                debug!(%err, "the active controller does not respond");
                if err.was_sent { ForwardOutcome::Lost } else { ForwardOutcome::NotServed }
            }
        }
    }
}

/// Awaits `future` until `deadline`. After the deadline it fails even if the future is ready, because a controller that never responds may
/// stay known, and must not keep its caller.
async fn before<T>(deadline: Instant, future: impl Future<Output = T>) -> Result<T, Error> {
    let done = tokio::time::timeout_at(deadline.into(), future).await;
    let done = done.ok().filter(|_| Instant::now() < deadline);
    done.ok_or(Error::NotController { leader: None })
}

/// Returns the client's response from an envelope, or the reason why there is none.
fn unwrapped(mut response: EnvelopeResponse) -> ForwardOutcome {
    if is_not_controller::<EnvelopeRequest>(&response) {
        return ForwardOutcome::NotServed;
    }
    if response.error_code != 0 {
        let code = match ErrorCode::try_from_code(response.error_code) {
            Some(code) => format!("{code:?}"),
            None => response.error_code.to_string(),
        };
        return ForwardOutcome::Rejected(format!(
            "the active controller does not take the request: {code}"
        ));
    }
    let data = response.response_data.unwrap_or_default();
    let size = i32::try_from(data.len()).unwrap_or(i32::MAX);
    let mut frame = BytesMut::with_capacity(size_of::<i32>() + data.len());
    frame.put_i32(size);
    frame.put(data);
    let audited = response.unknown_tagged_fields.remove(&tag::AUDITED);
    ForwardOutcome::Response { frame: frame.freeze(), audited }
}

fn is_not_controller<R: ControllerRequest>(response: &R::Response) -> bool {
    R::error_code(response) == ErrorCode::NotController.code()
}

/// Converts an error code into a result. The refusal has no message, because the response has none.
fn refused(code: i16) -> ChangeOutcome {
    let reason = match ErrorCode::try_from_code(code) {
        None if code == 0 => return Ok(()),
        Some(ErrorCode::StaleBrokerEpoch) => RefusalCause::StaleBrokerEpoch,
        Some(ErrorCode::TopicAlreadyExists) => RefusalCause::TopicAlreadyExists,
        Some(ErrorCode::InvalidReplicationFactor) => RefusalCause::InvalidReplicationFactor,
        Some(ErrorCode::InvalidTopicException) => RefusalCause::InvalidTopic,
        Some(ErrorCode::PolicyViolation) => RefusalCause::PolicyViolation,
        _ => RefusalCause::UnknownServerError,
    };
    Err(ChangeRefusal::bare(reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_is_not_sent_after_its_time() {
        let known = || std::future::ready(1);
        let now = Instant::now();
        assert!(before(now + CONTROLLER_TIMEOUT, known()).await.is_ok());
        assert!(before(now, known()).await.is_err());
    }

    #[test]
    fn a_refused_envelope_is_no_response() {
        let response = EnvelopeResponse::default().with_response_data(Some("response".into()));
        let frame = Bytes::from_static(b"\0\0\0\x08response");
        assert_eq!(unwrapped(response), ForwardOutcome::Response { frame, audited: None });
        let refused = EnvelopeResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
        assert!(
            matches!(unwrapped(refused), ForwardOutcome::Rejected(why) if why.contains("InvalidRequest"))
        );
    }
}
