//! The parsing of a request's acknowledgement batches into ranges of offsets (pure).

use kafka_protocol::messages::share_fetch_request::AcknowledgementBatch;

use super::partition::{AcknowledgeType, OffsetRange};

/// The acknowledgement types that a request may contain.
#[derive(Debug, Clone, Copy)]
pub struct AllowedAcknowledgements {
    /// The request's version supports renewals.
    pub knows_renewals: bool,
    /// The request has set `IsRenewAck`.
    pub has_renewals: bool,
}

/// The error for acknowledgements that contradict each other, or have a type that the request must not contain.
#[derive(Debug, PartialEq, Eq)]
pub struct MalformedAcknowledgements;

/// Reads the acknowledgements of one partition. Their ranges are in order and do not overlap.
pub fn read(
    batches: &[AcknowledgementBatch],
    allowed: AllowedAcknowledgements,
) -> Result<Vec<(OffsetRange, AcknowledgeType)>, MalformedAcknowledgements> {
    let mut acknowledgements: Vec<(OffsetRange, AcknowledgeType)> =
        Vec::with_capacity(batches.len());
    let mut next = 0;
    for batch in batches {
        let first = batch.first_offset;
        let last = batch.last_offset;
        if first < next || last < first || last == i64::MAX {
            return Err(MalformedAcknowledgements);
        }
        next = last + 1;
        let types = &batch.acknowledge_types;
        match types[..] {
            [] => return Err(MalformedAcknowledgements),
            [one] => {
                push(&mut acknowledgements, OffsetRange { first, last }, ack_type(one, allowed)?)
            }
            _ => {
                if i64::try_from(types.len()) != Ok(last - first + 1) {
                    return Err(MalformedAcknowledgements);
                }
                for (at, one) in (first..).zip(types) {
                    push(&mut acknowledgements, OffsetRange::one(at), ack_type(*one, allowed)?);
                }
            }
        }
    }
    Ok(acknowledgements)
}

fn ack_type(
    number: i8,
    allowed: AllowedAcknowledgements,
) -> Result<AcknowledgeType, MalformedAcknowledgements> {
    match number {
        0 => Ok(AcknowledgeType::Gap),
        1 => Ok(AcknowledgeType::Accept),
        2 => Ok(AcknowledgeType::Release),
        3 => Ok(AcknowledgeType::Reject),
        4 if allowed.knows_renewals && allowed.has_renewals => Ok(AcknowledgeType::Renew),
        _ => Err(MalformedAcknowledgements),
    }
}

fn push(
    acknowledgements: &mut Vec<(OffsetRange, AcknowledgeType)>,
    range: OffsetRange,
    ack_type: AcknowledgeType,
) {
    match acknowledgements.last_mut() {
        Some((before, same)) if *same == ack_type && before.last + 1 == range.first => {
            before.last = range.last;
        }
        _ => acknowledgements.push((range, ack_type)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_type_is_for_all_offsets_and_many_are_for_one_each() {
        let acknowledgements = all(&[(0, 4, &[1]), (5, 8, &[1, 2, 2, 0])]);
        let range = |first, last| OffsetRange { first, last };
        let expected = [
            (range(0, 5), AcknowledgeType::Accept),
            (range(6, 7), AcknowledgeType::Release),
            (range(8, 8), AcknowledgeType::Gap),
        ];
        assert_eq!(acknowledgements.as_deref(), Ok(&expected[..]));
    }

    #[test]
    fn contradictory_acknowledgements_are_refused() {
        for bad in [
            &[(4, 3, &[1][..])][..],
            &[(0, 4, &[])],
            &[(0, 4, &[1, 1])],
            &[(0, 4, &[1]), (4, 5, &[1])],
            &[(-1, 4, &[1])],
            &[(0, i64::MAX, &[1])],
            &[(0, 4, &[5])],
            &[(0, 4, &[-1])],
        ] {
            assert_eq!(all(bad), Err(MalformedAcknowledgements), "{bad:?}");
        }
    }

    #[test]
    fn a_lock_is_renewed_only_by_a_request_that_says_so() {
        let renews = |knows_renewals, has_renewals| {
            let allowed = AllowedAcknowledgements { knows_renewals, has_renewals };
            read(&[batch(0, 1, &[4])], allowed).is_ok()
        };
        assert!(renews(true, true));
        assert!(!renews(true, false) && !renews(false, true));
    }

    fn all(
        batches: &[(i64, i64, &[i8])],
    ) -> Result<Vec<(OffsetRange, AcknowledgeType)>, MalformedAcknowledgements> {
        let batches = batches.iter();
        let batches: Vec<_> =
            batches.map(|(first, last, types)| batch(*first, *last, types)).collect();
        let allowed = AllowedAcknowledgements { knows_renewals: true, has_renewals: true };
        read(&batches, allowed)
    }

    fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
        AcknowledgementBatch::default()
            .with_first_offset(first_offset)
            .with_last_offset(last_offset)
            .with_acknowledge_types(types.to_vec())
    }
}
