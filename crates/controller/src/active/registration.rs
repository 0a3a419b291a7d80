//! A controller's registration with the active controller, by Apache Kafka's requests.
//!
//! The controller registers, keeps its voter entry up to date, and adds itself as a voter if `controller.quorum.auto.join.enable` is set.
//! It sends none of this to an active controller of Apache Kafka, which would then rely on a log that this node does not write.

use std::{sync::Arc, time::Duration};

use cluster::{ClusterImage, METADATA_VERSION};
use kafka_protocol::{
    messages::{
        AddRaftVoterRequest, ControllerRegistrationRequest, RemoveRaftVoterRequest,
        UpdateRaftVoterRequest, add_raft_voter_request as add,
        controller_registration_request as register, update_raft_voter_request as update,
    },
    protocol::Request,
};
use network::{
    backoff,
    peer::{self, Peer},
};
use protocol::{
    error::ErrorCode,
    program::{Part, Program},
    records::{control::VoterNode, metadata::RegisterControllerRecord},
};
use storage::properties::encode_uuid;
use tracing::{debug, info, warn};
use uuid::Uuid;

use super::{ControllerConfig, activation};
use crate::{
    active::voter_records,
    decisions::controllers::REGISTRATION_SINCE,
    metadata::{ControllerLocation, ControllerLocator, ImageChannel},
    quorum::voters::QuorumHandle,
};

/// The request timeout. AddRaftVoter includes the time that the new voter takes to catch up.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a request, in which its outcome reaches this node's image. It doubles after a failure, up to [`BACKOFF_MAX`].
const BACKOFF: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);

/// The task that keeps this controller's registration and its voter entry up to date.
pub(super) struct Registrar {
    voters: QuorumHandle,
    images: Arc<ImageChannel>,
    active: ControllerLocator,
    own: VoterNode,
    registration: RegisterControllerRecord,
}

/// The next request that the registrar must send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RegistrationStep {
    Register,
    Update,
    /// Removes the voter that has this node's id but this other directory id.
    Remove(Uuid),
    Add,
}

impl Registrar {
    pub(super) fn new(
        config: &ControllerConfig,
        images: Arc<ImageChannel>,
        active: ControllerLocator,
    ) -> Registrar {
        Registrar {
            voters: config.voters.clone(),
            images,
            active,
            own: voter_records::own_node(config),
            registration: activation::registration(config),
        }
    }

    pub(super) async fn run(self) -> ! {
        let mut images = self.images.watch();
        let mut voter_sets = self.voters.membership.watch();
        let mut failures = 0;
        let mut has_warned = false;
        loop {
            let location = self.active.location().await;
            voter_sets.mark_unchanged();
            let image = images.borrow_and_update().clone();
            has_warned = has_warned || self.warn_of_other_directory(&image);
            let (ControllerLocation::At(address), Some(step)) = (&location, self.next_step(&image))
            else {
                tokio::select! {
                    Ok(()) = images.changed() => (),
                    Ok(()) = voter_sets.changed() => (),
                    () = self.active.moved_from(&location) => (),
                }
                continue;
            };
            let sent = self.send(address, step, &image).await;
            failures = if sent.is_ok() { 0 } else { failures + 1 };
            let backoff = backoff::delay(BACKOFF, BACKOFF_MAX, failures);
            match sent {
                Ok(()) => (),
                Err(why)
                    if backoff == BACKOFF_MAX
                        && matches!(step, RegistrationStep::Remove(_) | RegistrationStep::Add) =>
                {
                    warn!(
                        why,
                        "this controller cannot join the voters (controller.quorum.auto.join.enable)"
                    )
                }
                Err(why) => debug!(?step, why, "a request to the active controller has failed"),
            }
            tokio::select! {
                () = tokio::time::sleep(backoff) => (),
                () = self.active.moved_from(&location) => failures = 0,
            }
        }
    }

    fn next_step(&self, image: &ClusterImage) -> Option<RegistrationStep> {
        let part = self.voters.part();
        let settings = &self.voters.node.settings;
        if matches!(part, Part::Waiting | Part::Superseded)
            || image.feature(METADATA_VERSION) < REGISTRATION_SINCE
        {
            return None;
        }
        if !activation::is_registered(image, &self.registration) {
            return Some(RegistrationStep::Register);
        }
        if self.voters.identities.is_replaced() {
            return None;
        }
        let known = image.voter(self.own.voter_id);
        let is_own = |it: &VoterNode| it.voter_directory_id == self.own.voter_directory_id;
        match known {
            Some(known) if part == Part::Voter => {
                // An address in `controller.quorum.voters` overrides the one that this node advertises.
                let has_moved = settings.voters.is_empty() && known.endpoints != self.own.endpoints;
                (has_moved || !is_own(known)).then_some(RegistrationStep::Update)
            }
            _ if !settings.auto_join || image.kraft_version() == 0 => None,
            Some(known) if is_own(known) && self.voters.node.member().is_some() => None,
            Some(known) => Some(RegistrationStep::Remove(known.voter_directory_id)),
            None => Some(RegistrationStep::Add),
        }
    }

    /// Warns if the voter with this node's id is on another disk. Returns whether it has warned.
    fn warn_of_other_directory(&self, image: &ClusterImage) -> bool {
        let is_outside = self.voters.part() == Part::Observer
            && self.voters.node.member().is_none()
            && !self.voters.node.settings.auto_join;
        let Some(known) = image.voter(self.own.voter_id).filter(|_| is_outside) else {
            return false;
        };
        let id = known.voter_id;
        let directory = encode_uuid(known.voter_directory_id);
        warn!(
            "node {id} is a voter with the directory {directory}, and this disk does not have that voter's Raft log: this controller is \
             only an observer. If the voter's disk is lost, run `sordini metadata-quorum remove-controller --controller-id {id} \
             --controller-directory-id {directory}`, and then `add-controller`. Both need an active controller: if the \
             disks of a majority of the voters are lost, see `sordini metadata recover` in docs/recovery.md"
        );
        true
    }

    /// Sends the request for `step`. The error is the reason for a failure.
    async fn send(
        &self,
        address: &str,
        step: RegistrationStep,
        image: &ClusterImage,
    ) -> Result<(), String> {
        let caller =
            self.voters.node.security.caller(&format!("sordini-controller-{}", self.own.voter_id));
        let mut peer =
            Peer::connect(address, &caller, TIMEOUT).await.map_err(|err| err.to_string())?;
        if Program::of(peer.versions()) == Program::Kafka {
            return Err("Apache Kafka runs the active controller".to_owned());
        }
        let (code, message) =
            self.request(&mut peer, step, image).await.map_err(|err| err.to_string())?;
        match (ErrorCode::try_from_code(code), step) {
            (Some(code), _) => return Err(format!("{code:?} {}", message.unwrap_or_default())),
            (None, RegistrationStep::Add) => info!("this controller has joined the voters"),
            (None, _) => (),
        }
        Ok(())
    }

    /// Sends the request for `step`, and returns the response's error code and message.
    async fn request(
        &self,
        peer: &mut Peer,
        step: RegistrationStep,
        image: &ClusterImage,
    ) -> Result<(i16, Option<String>), peer::Error> {
        let own = &self.own;
        let cluster_id = Some(image.cluster_id.to_string().into());
        macro_rules! listeners {
            ($api:ident) => {
                Vec::from_iter(own.endpoints.iter().map(|it| {
                    $api::Listener::default()
                        .with_name(it.name.clone().into())
                        .with_host(it.host.clone().into())
                        .with_port(it.port)
                }))
            };
        }
        let (code, message) = match step {
            RegistrationStep::Register => {
                let response = call(peer, &self.registration_request()).await?;
                (response.error_code, response.error_message)
            }
            RegistrationStep::Update => {
                let levels = update::KRaftVersionFeature::default()
                    .with_min_supported_version(own.k_raft_version_feature.min_supported_version)
                    .with_max_supported_version(own.k_raft_version_feature.max_supported_version);
                let request = UpdateRaftVoterRequest::default()
                    .with_cluster_id(cluster_id)
                    .with_current_leader_epoch(image.epoch)
                    .with_voter_id(own.voter_id)
                    .with_voter_directory_id(own.voter_directory_id)
                    .with_listeners(listeners!(update))
                    .with_k_raft_version_feature(levels);
                (call(peer, &request).await?.error_code, None)
            }
            RegistrationStep::Remove(directory) => {
                let request = RemoveRaftVoterRequest::default()
                    .with_cluster_id(cluster_id)
                    .with_voter_id(own.voter_id)
                    .with_voter_directory_id(directory);
                let response = call(peer, &request).await?;
                (response.error_code, response.error_message)
            }
            RegistrationStep::Add => {
                let request = AddRaftVoterRequest::default()
                    .with_cluster_id(cluster_id)
                    .with_timeout_ms(i32::try_from(TIMEOUT.as_millis()).unwrap_or(i32::MAX))
                    .with_voter_id(own.voter_id)
                    .with_voter_directory_id(own.voter_directory_id)
                    .with_listeners(listeners!(add));
                let response = call(peer, &request).await?;
                (response.error_code, response.error_message)
            }
        };
        Ok((code, message.map(|it| it.to_string())))
    }

    fn registration_request(&self) -> ControllerRegistrationRequest {
        let own = &self.registration;
        let listeners = own.end_points.iter().map(|it| {
            register::Listener::default()
                .with_name(it.name.clone().into())
                .with_host(it.host.clone().into())
                .with_port(it.port)
                .with_security_protocol(it.security_protocol)
        });
        let features = own.features.iter().map(|it| {
            register::Feature::default()
                .with_name(it.name.clone().into())
                .with_min_supported_version(it.min_supported_version)
                .with_max_supported_version(it.max_supported_version)
        });
        ControllerRegistrationRequest::default()
            .with_controller_id(own.controller_id)
            .with_incarnation_id(own.incarnation_id)
            .with_listeners(listeners.collect())
            .with_features(features.collect())
    }
}

async fn call<R: Request>(peer: &mut Peer, request: &R) -> Result<R::Response, peer::Error> {
    let version = peer.version::<R>(0)?;
    peer.call(version, request, TIMEOUT).await
}
