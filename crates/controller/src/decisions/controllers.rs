//! Registrations of controllers (KIP-919): their endpoints, and the feature levels that they support (pure).
//!
//! A registration is independent of the voter set. It blocks upgrades to feature levels that it does not support until it is removed, even
//! after its controller has left the quorum.

use std::ops::RangeInclusive;

use cluster::{ClusterImage, METADATA_VERSION};
use protocol::records::metadata::{
    MetadataRecord, RegisterControllerRecord, UnregisterControllerRecord,
};

use super::Decision;
use crate::error::{ChangeOutcome, RefusalCause};

/// The first metadata.version with registrations, 3.7-IV0.
pub(crate) const REGISTRATION_SINCE: i16 = 15;

/// The first metadata.version in which a registration can be removed, 4.4-IV2.
const UNREGISTRATION_SINCE: i16 = 33;

/// The ids of the security protocols, from PLAINTEXT to SASL_SSL. An Apache Kafka node cannot replay a record with another id.
const SECURITY_PROTOCOLS: RangeInclusive<i16> = 0..=3;

pub(crate) fn register(
    image: &ClusterImage,
    registration: RegisterControllerRecord,
) -> Decision<ChangeOutcome> {
    let id = registration.controller_id;
    if image.feature(METADATA_VERSION) < REGISTRATION_SINCE {
        let why = "The current MetadataVersion is too old to support controller registrations.";
        return Decision::refused_for(RefusalCause::UnsupportedVersion, why);
    }
    if id < 0 {
        let why = format!("Controller ID {id} is negative.");
        return Decision::refused_for(RefusalCause::InvalidRequest, why);
    }
    let mut protocols = registration.end_points.iter().map(|it| it.security_protocol);
    if let Some(unknown) = protocols.find(|it| !SECURITY_PROTOCOLS.contains(it)) {
        let why = format!("Unknown security protocol {unknown}.");
        return Decision::refused_for(RefusalCause::InvalidRequest, why);
    }
    let is_known = image.controllers.get(&id).is_some_and(|known| **known == registration);
    let record = (!is_known).then_some(MetadataRecord::RegisterController(registration));
    Decision::accepted(record.into_iter().collect(), ())
}

pub(crate) fn unregister(image: &ClusterImage, active_id: i32, id: i32) -> Decision<ChangeOutcome> {
    if id == active_id {
        let why = "Controller cannot unregister itself while it is active.";
        return Decision::refused_for(RefusalCause::InvalidRequest, why);
    }
    if image.feature(METADATA_VERSION) < UNREGISTRATION_SINCE {
        let why = "The current MetadataVersion is too old to support controller unregistration.";
        return Decision::refused_for(RefusalCause::UnsupportedVersion, why);
    }
    if !image.controllers.contains_key(&id) {
        let why = format!("Controller ID {id} is not currently registered.");
        return Decision::refused_for(RefusalCause::ControllerIdNotRegistered, why);
    }
    let record = UnregisterControllerRecord { controller_id: id };
    Decision::accepted(vec![MetadataRecord::UnregisterController(record)], ())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The log drops a record that its metadata.version does not support, so the request would succeed without an effect.
    #[test]
    fn a_request_is_refused_exactly_while_the_log_has_no_record_for_it() {
        let registration = |controller_id| RegisterControllerRecord {
            controller_id,
            ..RegisterControllerRecord::default()
        };
        let mut image = ClusterImage::empty("cluster");
        image.controllers.insert(2, registration(2).into());
        for level in 7..=UNREGISTRATION_SINCE {
            image.features.insert(METADATA_VERSION.to_owned(), level);
            let unregistration = UnregisterControllerRecord { controller_id: 2 };
            for (decision, record) in [
                (register(&image, registration(3)), MetadataRecord::from(registration(3))),
                (unregister(&image, 1, 2), MetadataRecord::from(unregistration)),
            ] {
                let expected = match record.encode_for(level).expect("it encodes") {
                    Some(_) => (Ok(()), vec![record]),
                    None => (Err(RefusalCause::UnsupportedVersion), Vec::new()),
                };
                let outcome = decision.response.clone().map_err(|it| it.reason);
                assert_eq!((outcome, decision.records), expected, "level {level}");
            }
        }
    }
}
