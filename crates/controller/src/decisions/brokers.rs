//! Broker registration, fencing and controlled shutdown (pure).
//!
//! A broker registers at every start, with a new incarnation id. Its broker epoch is the offset of the first record of that decision. A
//! newly registered broker is fenced, and serves no clients, until it reports that it has caught up with the metadata log.

use cluster::{ClusterImage, ListenerEndpoint, METADATA_VERSION, RegisteredBroker};
use protocol::records::metadata::{
    BrokerFeature, BrokerRegistrationChangeRecord, MetadataRecord, RegisterBrokerRecord,
    UnregisterBrokerRecord,
};
use storage::properties::encode_uuid;
use uuid::Uuid;

use super::{
    Decision, DecisionContext,
    leaders::{self, BrokerRestart},
    recovery::{self, IntactLogs},
};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// Directory ids below this value are reserved.
const RESERVED_DIRECTORIES: u128 = 100;

/// The levels of a feature that a node supports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SupportedFeature {
    pub name: String,
    pub min: i16,
    pub max: i16,
}

/// A broker's registration request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub broker_id: i32,
    pub cluster_id: String,
    /// The id that the broker generates at every start of its process.
    pub incarnation_id: Uuid,
    pub endpoints: Vec<ListenerEndpoint>,
    pub features: Vec<SupportedFeature>,
    pub rack: Option<String>,
    pub log_dirs: Vec<Uuid>,
    /// The broker epoch of the previous process if it shut down cleanly, or -1.
    pub previous_epoch: i64,
    /// Whether the broker is unfenced as it registers. A broker whose controller runs in the same process has no metadata to catch up with.
    pub ready: bool,
}

impl BrokerRegistration {
    fn feature(&self, name: &str) -> Option<&SupportedFeature> {
        self.features.iter().find(|feature| feature.name == name)
    }
}

/// Registers a broker, and returns its broker epoch.
///
/// `replaced` is the epoch of the registration that the caller knows to be dead, or `None` if the id was free. Of two processes that
/// register at the same time, the second is refused. `intact` names the logs that lost nothing in an unclean shutdown.
pub fn register(
    ctx: &mut DecisionContext<'_>,
    replaced: Option<i64>,
    registration: &BrokerRegistration,
    intact: Option<&IntactLogs>,
) -> Decision<ChangeOutcome<i64>> {
    let known = ctx.image.brokers.get(&registration.broker_id);
    let is_rival = |known: &RegisteredBroker| {
        Some(known.epoch) != replaced && known.incarnation_id != registration.incarnation_id
    };
    if known.is_some_and(|known| is_rival(known)) {
        return Decision::refused(Err(duplicate()));
    }
    match check(ctx.image, registration) {
        Err(refusal) => Decision::refused(Err(refusal)),
        Ok(()) => accept(ctx, registration, intact),
    }
}

/// The refusal of a process whose id belongs to a live broker, in Apache Kafka's words.
pub fn duplicate() -> ChangeRefusal {
    let why = "Another broker is registered with that broker id. If the broker was recently restarted this should self-resolve once the \
        heartbeat manager expires the broker's session.";
    ChangeRefusal::new(RefusalCause::DuplicateBrokerRegistration, why)
}

fn check(image: &ClusterImage, registration: &BrokerRegistration) -> ChangeOutcome {
    let invalid = |message: String| ChangeRefusal::new(RefusalCause::InvalidRegistration, message);
    if *registration.cluster_id != *image.cluster_id {
        let why = format!(
            "Expected cluster ID {}, but got cluster ID {}",
            image.cluster_id, registration.cluster_id
        );
        return Err(ChangeRefusal::new(RefusalCause::InconsistentClusterId, why));
    }
    if registration.log_dirs.is_empty() {
        return Err(invalid("No directories specified in request".to_owned()));
    }
    for (at, directory) in registration.log_dirs.iter().enumerate() {
        if directory.as_u128() < RESERVED_DIRECTORIES {
            return Err(invalid("Reserved directory ID in request".to_owned()));
        }
        if registration.log_dirs[..at].contains(directory) {
            return Err(invalid("Duplicate directory ID in request".to_owned()));
        }
        let other = image.brokers.values().find(|broker| {
            broker.id != registration.broker_id && broker.log_dirs.contains(directory)
        });
        if let Some(other) = other {
            return Err(invalid(format!(
                "Broker {} is already registered with directory {}",
                other.id,
                encode_uuid(*directory)
            )));
        }
    }
    if registration.feature(METADATA_VERSION).is_none() {
        return Err(invalid("Request features do not contain 'metadata.version'".to_owned()));
    }
    if registration.feature(cluster::mirrors::FEATURE).is_none()
        && let Some(mirror) = super::mirrors::any_copying(image)
    {
        let why = format!(
            "Unable to register because the broker would let clients write to the copies of mirror '{mirror}'. Stop its topics first."
        );
        return Err(ChangeRefusal::new(RefusalCause::UnsupportedVersion, why));
    }
    for (name, finalized) in &image.features {
        // A broker that does not list a feature supports only level 0.
        let (min, max) =
            registration.feature(name).map_or((0, 0), |feature| (feature.min, feature.max));
        if !(min..=max).contains(finalized) {
            let why = format!(
                "Unable to register because the broker does not support finalized version \
                 {finalized} of {name}. The broker wants a version between {min} and {max}, \
                 inclusive."
            );
            return Err(ChangeRefusal::new(RefusalCause::UnsupportedVersion, why));
        }
    }
    Ok(())
}

fn accept(
    ctx: &mut DecisionContext<'_>,
    registration: &BrokerRegistration,
    intact: Option<&IntactLogs>,
) -> Decision<ChangeOutcome<i64>> {
    let id = registration.broker_id;
    let before = ctx.image.brokers.get(&id);
    let amended = before.filter(|broker| broker.incarnation_id == registration.incarnation_id);
    let epoch = amended.map_or(ctx.next_offset(), |broker| broker.epoch);

    let mut records = Vec::new();
    if amended.is_none() {
        let restart = BrokerRestart {
            broker: id,
            was_killed: before.is_none_or(|broker| broker.epoch != registration.previous_epoch),
            intact,
            reports_logs: registration.feature(recovery::FEATURE).is_some(),
            stays_fenced: !registration.ready,
        };
        records.extend(leaders::after_restart(ctx, restart));
    }
    records.push(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
        broker_id: id,
        incarnation_id: registration.incarnation_id,
        broker_epoch: epoch,
        end_points: registration.endpoints.iter().map(Into::into).collect(),
        features: registration
            .features
            .iter()
            .map(|feature| BrokerFeature {
                name: feature.name.clone(),
                min_supported_version: feature.min,
                max_supported_version: feature.max,
            })
            .collect(),
        rack: registration.rack.clone(),
        fenced: amended.is_none_or(|broker| broker.fenced),
        in_controlled_shutdown: amended.is_some_and(|broker| broker.in_controlled_shutdown),
        log_dirs: registration.log_dirs.clone(),
        ..RegisterBrokerRecord::default()
    }));
    // The records so far are replayed into a copy of the image, because the next elections depend on their ISR and ELR changes.
    let mut image = ctx.image.clone();
    replay(&mut image, &records);
    let lost =
        leaders::after_directory_failure(&with_image(&image, ctx), id, &registration.log_dirs);
    replay(&mut image, &lost);
    records.extend(lost);
    if registration.ready && amended.is_none_or(|broker| broker.fenced) {
        records.push(fencing(id, epoch, UNFENCE));
        records.extend(leaders::after_unfencing(&with_image(&image, ctx), id));
    }
    Decision::accepted(records, epoch)
}

fn replay(image: &mut ClusterImage, records: &[MetadataRecord]) {
    for record in records {
        // A record that fails to replay here is refused when it is proposed.
        let _ = image.replay(image.offset + 1, record);
    }
}

/// Returns a context that differs from `ctx` only in its image.
fn with_image<'a>(
    image: &'a ClusterImage,
    ctx: &'a mut DecisionContext<'_>,
) -> DecisionContext<'a> {
    DecisionContext { image, rng: &mut *ctx.rng, ..*ctx }
}

/// Unfences a broker, and elects leaders for the partitions that were waiting for it.
pub(crate) fn unfence(ctx: &DecisionContext<'_>, id: i32, epoch: i64) -> Decision<ChangeOutcome> {
    Decision::all_or_nothing(|records| {
        if check_epoch(ctx.image, id, epoch)?.fenced {
            records.push(fencing(id, epoch, UNFENCE));
            records.extend(leaders::after_unfencing(ctx, id));
        }
        Ok(())
    })
}

/// Fences a broker, and moves its leaderships to other replicas. A broker that is already fenced leaves the ISRs in which it has stayed
/// since its restart.
pub(crate) fn fence(ctx: &DecisionContext<'_>, id: i32, epoch: i64) -> Decision<ChangeOutcome> {
    Decision::all_or_nothing(|records| {
        let broker = check_epoch(ctx.image, id, epoch)?;
        records.extend(leaders::after_fencing_or_shutdown(ctx, id));
        if !broker.fenced {
            records.push(fencing(id, epoch, FENCE));
        }
        Ok(())
    })
}

/// Fences a broker that its [witnesses](super::witnesses) find silent, before its session expires. The broker may only be paused.
///
/// The request is refused with [`RefusalCause::EligibleLeadersNotAvailable`] if that would expose a partition to an unclean election. The
/// broker then stays unfenced, so no later election skips it either, whichever controller is active.
pub(crate) fn fence_witnessed(
    ctx: &DecisionContext<'_>,
    id: i32,
    epoch: i64,
) -> Decision<ChangeOutcome> {
    let Some((topic, index)) = leaders::needed_by(ctx, id) else {
        return fence(ctx, id, epoch);
    };
    let why =
        format!("{topic}-{index} allows unclean elections, and has too few other in-sync replicas");
    Decision::refused_for(RefusalCause::EligibleLeadersNotAvailable, why)
}

/// Starts a controlled shutdown: the broker's leaderships move to other replicas. Returns the offset at which the move is complete.
pub(crate) fn begin_controlled_shutdown(
    ctx: &DecisionContext<'_>,
    id: i32,
    epoch: i64,
) -> Decision<ChangeOutcome<i64>> {
    Decision::all_or_nothing(|records| {
        if !check_epoch(ctx.image, id, epoch)?.in_controlled_shutdown {
            let change = BrokerRegistrationChangeRecord {
                broker_id: id,
                broker_epoch: epoch,
                in_controlled_shutdown: 1,
                ..BrokerRegistrationChangeRecord::default()
            };
            records.push(MetadataRecord::BrokerRegistrationChange(change));
            records.extend(leaders::after_fencing_or_shutdown(ctx, id));
        }
        let count = i64::try_from(records.len()).unwrap_or(i64::MAX);
        Ok(ctx.image.offset.saturating_add(count))
    })
}

/// Unregisters a broker that will not return.
pub(crate) fn unregister(ctx: &DecisionContext<'_>, id: i32) -> Decision<ChangeOutcome> {
    let Some(broker) = ctx.image.brokers.get(&id) else {
        let why = format!("Broker ID {id} is not currently registered");
        return Decision::refused_for(RefusalCause::BrokerIdNotRegistered, why);
    };
    // This process is both broker and controller. Unregistering its running broker could leave no broker to serve, and the broker would not
    // notice. Apache Kafka's controller accepts the request, because its broker runs separately and reports the error.
    if id == ctx.node_id && !broker.fenced {
        let why = format!("Broker {id} is running. Only a stopped broker can be unregistered");
        return Decision::refused_for(RefusalCause::InvalidRequest, why);
    }
    let mut records = leaders::after_unregistration(ctx, id);
    records.push(MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
        broker_id: id,
        broker_epoch: broker.epoch,
    }));
    Decision::accepted(records, ())
}

/// Checks that a broker's request comes from its registered incarnation, and returns that registration.
pub(super) fn check_epoch(
    image: &ClusterImage,
    id: i32,
    epoch: i64,
) -> ChangeOutcome<&RegisteredBroker> {
    let stale = |message: String| Err(ChangeRefusal::new(RefusalCause::StaleBrokerEpoch, message));
    match image.brokers.get(&id) {
        None => stale(format!("No broker registration found for broker id {id}")),
        Some(broker) if broker.epoch != epoch => {
            stale(format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch))
        }
        Some(broker) => Ok(&**broker),
    }
}

const FENCE: i8 = 1;
const UNFENCE: i8 = -1;

fn fencing(broker_id: i32, broker_epoch: i64, fenced: i8) -> MetadataRecord {
    MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
        broker_id,
        broker_epoch,
        fenced,
        ..BrokerRegistrationChangeRecord::default()
    })
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn a_request_for_an_unregistered_broker_is_refused() {
        check(
            "unregister 1 => BrokerIdNotRegistered: Broker ID 1 is not currently registered
             broker 1
             create orders 0:1 => 1x1
             unregister 1 => InvalidRequest: Broker 1 is running. Only a stopped broker can be unregistered
             show orders-0 => leader 1 epoch 0 isr [1]
             fence 1
             unregister 1
             show orders-0 => leader -1 epoch 1 isr [] last [1]
             fence 1 => StaleBrokerEpoch: No broker registration found for broker id 1",
        );
    }

    #[test]
    fn a_new_broker_is_not_eligible_in_the_place_of_an_unregistered_one() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             fence 2
             fence 1
             unregister 2
             broker 2
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1]",
        );
    }

    const NEEDED: &str = "EligibleLeadersNotAvailable: orders-0 allows unclean elections, and has too few other in-sync replicas";

    #[test]
    fn witnesses_cause_no_unclean_election() {
        check(&format!(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders unclean.leader.election.enable=true
             witness 2
             show orders-0 => leader 1 epoch 0 isr [1]
             witness 1 => {NEEDED}
             unfence 2
             witness 1 => {NEEDED}
             balance
             show orders-0 => leader 1 epoch 0 isr [1]
             fence 1
             show orders-0 => leader 2 epoch 1 isr [2] recovering"
        ));
    }

    #[test]
    fn witnesses_fence_no_eligible_replica_of_a_partition_that_allows_unclean_elections() {
        check(&format!(
            "broker 1
             broker 2
             broker 3
             create orders 0:1,3,2 => 1x3
             set topic:orders unclean.leader.election.enable=true
             set topic:orders min.insync.replicas=2
             witness 3
             unfence 3
             witness 2 => {NEEDED}
             fence 2
             unfence 2
             witness 2 => {NEEDED}
             witness 3
             unfence 3
             fence 1
             show orders-0 => leader 2 epoch 1 isr [2] eligible [1]"
        ));
    }

    #[test]
    fn without_unclean_elections_a_partition_waits_for_its_witnessed_last_replica() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             create single 0:1 => 1x1
             fence 2
             unfence 2
             witness 1
             balance
             show orders-0 => leader -1 epoch 1 isr [] eligible [1] last [1]
             unfence 1
             show orders-0 => leader 1 epoch 2 isr [1]
             show single-0 => leader 1 epoch 2 isr [1]",
        );
    }

    #[test]
    fn a_clean_restart_changes_no_leader() {
        check(
            "broker 1
             create orders 0:1 => 1x1
             restart 1
             show orders-0 => leader 1 epoch 0 isr [1]",
        );
    }

    #[test]
    fn only_registered_brokers_get_blocks_of_producer_ids() {
        check(
            "broker 1
             ids 1 => 0..1000
             ids 1 => 1000..2000
             ids 2 => StaleBrokerEpoch: No broker registration found for broker id 2",
        );
    }

    #[test]
    fn of_two_processes_that_found_the_id_free_the_second_is_refused() {
        check(
            "claim 1
             claim 1 => DuplicateBrokerRegistration",
        );
    }
}
