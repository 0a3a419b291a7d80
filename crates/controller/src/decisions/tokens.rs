//! Delegation tokens: their creation, renewal and expiry (pure).

pub use cluster::settings::TokenLifetimes;
use cluster::{ClusterImage, METADATA_VERSION};
use protocol::records::metadata::{
    DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord,
};

use super::Decision;
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The first metadata version with delegation token records.
const METADATA_VERSION_FOR_TOKENS: i16 = 14;

/// The largest number of expired tokens that one decision removes.
const REMOVED_MAX: usize = 1000;

/// A request for a token. Principals have the form `User:name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewToken {
    pub id: String,
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    /// The requested lifetime. A value of 0 or less selects the configured maximum.
    pub max_lifetime_ms: i64,
}

pub(crate) fn create(
    image: &ClusterImage,
    new: &NewToken,
    lifetimes: TokenLifetimes,
    now: i64,
) -> Decision<ChangeOutcome<DelegationTokenRecord>> {
    if image.feature(METADATA_VERSION) < METADATA_VERSION_FOR_TOKENS {
        return Decision::refused(Err(ChangeRefusal::bare(RefusalCause::UnsupportedVersion)));
    }
    let max_timestamp = now.saturating_add(capped(new.max_lifetime_ms, lifetimes.max));
    let record = DelegationTokenRecord {
        owner: new.owner.clone(),
        requester: new.requester.clone(),
        renewers: new.renewers.clone(),
        issue_timestamp: now,
        max_timestamp,
        expiration_timestamp: max_timestamp.min(now.saturating_add(lifetimes.until_renewed)),
        token_id: new.id.clone(),
    };
    let records = vec![MetadataRecord::DelegationToken(record.clone())];
    Decision::accepted(records, record)
}

/// Renews a token. The response is its new expiry time.
pub(crate) fn renew(
    image: &ClusterImage,
    id: &str,
    principal: &str,
    period_ms: i64,
    lifetimes: TokenLifetimes,
    now: i64,
) -> Decision<ChangeOutcome<i64>> {
    Decision::all_or_nothing(|records| {
        let token = find_token(image, id)?;
        check_not_expired(token, now)?;
        check_owner_or_renewer(token, principal)?;
        let period_ms = capped(period_ms, lifetimes.until_renewed);
        Ok(expire_at(records, token, now.saturating_add(period_ms)))
    })
}

/// Makes a token expire after `period_ms`. A negative period removes the token at once.
pub(crate) fn expire(
    image: &ClusterImage,
    id: &str,
    principal: &str,
    period_ms: i64,
    now: i64,
) -> Decision<ChangeOutcome<i64>> {
    Decision::all_or_nothing(|records| {
        let token = find_token(image, id)?;
        check_owner_or_renewer(token, principal)?;
        if period_ms < 0 {
            records.push(removal(token));
            return Ok(now);
        }
        check_not_expired(token, now)?;
        Ok(expire_at(records, token, now.saturating_add(period_ms)))
    })
}

/// Removes expired tokens. The response is their count.
pub(crate) fn remove_expired(image: &ClusterImage, now: i64) -> Decision<usize> {
    let expired = image.tokens().values().filter(|token| has_expired(token, now));
    let records: Vec<_> = expired.take(REMOVED_MAX).map(removal).collect();
    let response = records.len();
    Decision::new(records, response)
}

/// Whether the token is past its expiry time or its maximum lifetime.
pub fn has_expired(token: &DelegationTokenRecord, now: i64) -> bool {
    token.max_timestamp.min(token.expiration_timestamp) < now
}

pub fn is_owner_or_renewer(token: &DelegationTokenRecord, principal: &str) -> bool {
    token.owner == principal || token.renewers.iter().any(|renewer| renewer == principal)
}

fn find_token<'a>(image: &'a ClusterImage, id: &str) -> ChangeOutcome<&'a DelegationTokenRecord> {
    let token = image.tokens().get(id);
    token.ok_or_else(|| ChangeRefusal::bare(RefusalCause::DelegationTokenNotFound))
}

fn check_owner_or_renewer(token: &DelegationTokenRecord, principal: &str) -> ChangeOutcome {
    let mismatch = ChangeRefusal::bare(RefusalCause::DelegationTokenOwnerMismatch);
    is_owner_or_renewer(token, principal).ok_or(mismatch)
}

fn check_not_expired(token: &DelegationTokenRecord, now: i64) -> ChangeOutcome {
    (!has_expired(token, now)).ok_or(ChangeRefusal::bare(RefusalCause::DelegationTokenExpired))
}

/// Adds the record that makes the token expire at `at`, or at the end of its lifetime if that is earlier. Returns that time.
fn expire_at(records: &mut Vec<MetadataRecord>, token: &DelegationTokenRecord, at: i64) -> i64 {
    let expiration_timestamp = at.min(token.max_timestamp);
    let record = DelegationTokenRecord { expiration_timestamp, ..token.clone() };
    records.push(MetadataRecord::DelegationToken(record));
    expiration_timestamp
}

pub(super) fn removal(token: &DelegationTokenRecord) -> MetadataRecord {
    MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord {
        token_id: token.token_id.clone(),
    })
}

/// The requested period, capped at `max_ms`. A request of 0 or less selects `max_ms`.
fn capped(requested_ms: i64, max_ms: i64) -> i64 {
    match requested_ms {
        ..=0 => max_ms,
        requested => requested.min(max_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_700_000_000_000;
    const LIFETIMES: TokenLifetimes = TokenLifetimes { max: 1000, until_renewed: 100 };

    fn image() -> ClusterImage {
        let mut image = ClusterImage::empty("");
        image.features.insert(METADATA_VERSION.to_owned(), 33);
        let new = NewToken {
            id: "t".to_owned(),
            owner: "User:alice".to_owned(),
            requester: "User:admin".to_owned(),
            renewers: vec!["User:bob".to_owned()],
            max_lifetime_ms: 150,
        };
        let created = create(&image, &new, LIFETIMES, NOW);
        apply(&mut image, created).expect("a token");
        image
    }

    fn apply<T>(image: &mut ClusterImage, decision: Decision<T>) -> T {
        for record in &decision.records {
            image.replay(image.offset + 1, record).expect("a record that fits");
        }
        decision.into_parts().1
    }

    fn reason(result: Result<i64, ChangeRefusal>) -> Result<i64, RefusalCause> {
        result.map_err(|refusal| refusal.reason)
    }

    #[test]
    fn renewal_extends_a_token_up_to_its_max_lifetime() {
        let mut image = image();
        let token = image.tokens().get("t").unwrap().clone();
        assert_eq!((token.expiration_timestamp, token.max_timestamp), (NOW + 100, NOW + 150));
        assert!(!has_expired(&token, NOW + 100) && has_expired(&token, NOW + 101));
        let renewed = renew(&image, "t", "User:bob", -1, LIFETIMES, NOW + 20);
        assert_eq!(reason(apply(&mut image, renewed)), Ok(NOW + 120));
        let renewed = renew(&image, "t", "User:alice", 0, LIFETIMES, NOW + 90);
        assert_eq!(reason(apply(&mut image, renewed)), Ok(NOW + 150));
        assert_eq!(remove_expired(&image, NOW + 150).response, 0);
        let swept = remove_expired(&image, NOW + 151);
        assert_eq!(apply(&mut image, swept), 1);
        assert!(image.tokens().is_empty());
    }

    #[test]
    fn only_owner_and_renewers_change_a_token() {
        let mut image = image();
        let stranger = "User:admin";
        let refused = |decision: Decision<Result<i64, ChangeRefusal>>| {
            reason(decision.response.clone()).unwrap_err()
        };
        let mismatch = RefusalCause::DelegationTokenOwnerMismatch;
        assert_eq!(refused(renew(&image, "t", stranger, 0, LIFETIMES, NOW)), mismatch);
        assert_eq!(refused(expire(&image, "t", stranger, -1, NOW)), mismatch);
        assert_eq!(
            refused(expire(&image, "x", stranger, -1, NOW)),
            RefusalCause::DelegationTokenNotFound
        );
        let late = NOW + 101;
        let expired = RefusalCause::DelegationTokenExpired;
        assert_eq!(refused(renew(&image, "t", "User:bob", 0, LIFETIMES, late)), expired);
        assert_eq!(refused(expire(&image, "t", "User:bob", 5, late)), expired);
        let shortened = expire(&image, "t", "User:bob", 5, NOW);
        assert_eq!(reason(apply(&mut image, shortened)), Ok(NOW + 5));
        let ended = expire(&image, "t", "User:alice", -1, late);
        assert_eq!(reason(apply(&mut image, ended)), Ok(late));
        assert!(image.tokens().is_empty());
    }
}
