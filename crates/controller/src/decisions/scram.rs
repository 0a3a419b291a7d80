//! SCRAM credentials: AlterUserScramCredentials (pure).
//!
//! The client sends a salted password. The record keeps only the keys derived from it, which suffice for authentication. Each user of a
//! request has its own result. The results are in Apache Kafka's order: deletions, then new credentials, then refusals.
//!
//! The removal of a user's last credential also removes the delegation tokens that the user owns. Apache Kafka keeps them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cluster::{ClusterImage, METADATA_VERSION};
use protocol::records::metadata::{
    MetadataRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};
use security::{
    principal::Principal,
    sasl::scram::{ITERATIONS, ScramCredential, ScramHash},
};

use super::{Decision, tokens};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The first metadata version with SCRAM records.
const METADATA_VERSION_FOR_SCRAM: i16 = 11;

/// A request to set or delete one credential of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialChange {
    pub user: String,
    /// Kafka's code for the mechanism. A client may send an unknown one.
    pub mechanism: i8,
    /// The new credential, or `None` to delete the existing one.
    pub new: Option<NewCredential>,
}

#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
pub enum NewCredential {
    /// The credential of an AlterUserScramCredentials request.
    #[debug("[hidden]")]
    Salted { iterations: i32, salt: Bytes, salted_password: Bytes },
    /// A credential that another cluster has stored, in the text of [`ScramCredential::reveal`].
    #[debug("[hidden]")]
    Exported(String),
}

/// The result for each user.
pub type AlterationResults = Vec<(String, ChangeOutcome)>;

pub(crate) fn alter(
    image: &ClusterImage,
    changes: &[CredentialChange],
) -> Decision<AlterationResults> {
    let mut decided: Vec<(&str, ChangeOutcome<MetadataRecord>)> = Vec::new();
    let mut indexes: BTreeMap<&str, usize> = BTreeMap::new();
    let (deletions, others): (Vec<_>, Vec<_>) = changes.iter().partition(|it| it.new.is_none());
    for change in deletions.into_iter().chain(others) {
        let user = change.user.as_str();
        match indexes.get(user).map(|index| &mut decided[*index].1) {
            None => {
                indexes.insert(user, decided.len());
                decided.push((user, record(image, change)));
            }
            Some(first @ Ok(_)) => {
                let why = "A user credential cannot be altered twice in the same request";
                *first = Err(ChangeRefusal::new(RefusalCause::DuplicateResource, why));
            }
            Some(Err(_)) => (),
        }
    }
    let mut records = Vec::new();
    let mut done = Vec::new();
    let mut refused = Vec::new();
    for (user, result) in decided {
        match result {
            Ok(record) => {
                records.push(record);
                done.push((user.to_owned(), Ok(())));
            }
            Err(refusal) => refused.push((user.to_owned(), Err(refusal))),
        }
    }
    done.append(&mut refused);
    // The tokens go first, so that none outlives its owner if the records are committed in several batches.
    let mut all = token_removals(image, &records);
    all.append(&mut records);
    Decision::new(all, done)
}

/// Returns the records that remove the tokens of the users who lose their last credential by `records`.
fn token_removals(image: &ClusterImage, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let owners = records.iter().filter_map(|record| {
        let MetadataRecord::RemoveUserScramCredential(removed) = record else {
            return None;
        };
        // A request changes at most one credential of a user.
        let is_kept = |hash: &ScramHash| {
            hash.code() != removed.mechanism
                && image.credentials().contains_key(&(removed.name.clone(), hash.code()))
        };
        (!ScramHash::ALL.iter().any(is_kept)).then(|| Principal::user(&removed.name).to_string())
    });
    let owners: BTreeSet<String> = owners.collect();
    let owned = image.tokens().values().filter(|token| owners.contains(&token.owner));
    owned.map(tokens::removal).collect()
}

fn record(image: &ClusterImage, change: &CredentialChange) -> ChangeOutcome<MetadataRecord> {
    let unacceptable =
        |why: &str| Err(ChangeRefusal::new(RefusalCause::UnacceptableCredential, why));
    if image.feature(METADATA_VERSION) < METADATA_VERSION_FOR_SCRAM {
        let why = "The current metadata.version does not support SCRAM";
        return Err(ChangeRefusal::new(RefusalCause::UnsupportedVersion, why));
    }
    if change.user.is_empty() {
        return unacceptable("Username must not be empty");
    }
    let hash = ScramHash::from_code(change.mechanism);
    let unknown =
        || ChangeRefusal::new(RefusalCause::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    let hash = hash.ok_or_else(unknown)?;
    let Some(new) = &change.new else {
        let key = (change.user.clone(), change.mechanism);
        if !image.credentials().contains_key(&key) {
            let why = "Attempt to delete a user credential that does not exist";
            return Err(ChangeRefusal::new(RefusalCause::ResourceNotFound, why));
        }
        return Ok(MetadataRecord::RemoveUserScramCredential(RemoveUserScramCredentialRecord {
            name: change.user.clone(),
            mechanism: change.mechanism,
        }));
    };
    let credential = match new {
        NewCredential::Salted { iterations, salt, salted_password } => {
            let iterations = u32::try_from(*iterations).unwrap_or_default();
            if iterations < *ITERATIONS.start() {
                return unacceptable("Too few iterations");
            }
            if *ITERATIONS.end() < iterations {
                return unacceptable("Too many iterations");
            }
            ScramCredential::of_salted_password(hash, salted_password, salt.to_vec(), iterations)
        }
        NewCredential::Exported(text) => match ScramCredential::parse(hash, text) {
            Some(credential) => credential,
            None => return unacceptable("The credential is not one of this mechanism"),
        },
    };
    Ok(MetadataRecord::UserScramCredential(credential_record(&change.user, hash, credential)))
}

/// The metadata record that stores a credential.
pub fn credential_record(
    user: &str,
    hash: ScramHash,
    credential: ScramCredential,
) -> UserScramCredentialRecord {
    UserScramCredentialRecord {
        name: user.to_owned(),
        mechanism: hash.code(),
        salt: credential.salt.into(),
        stored_key: credential.stored_key.into(),
        server_key: credential.server_key.into(),
        iterations: i32::try_from(credential.iterations).unwrap_or(i32::MAX),
    }
}

#[cfg(test)]
mod tests {
    use protocol::records::metadata::DelegationTokenRecord;
    use security::sasl::Secret;

    use super::*;

    fn image(records: &[MetadataRecord]) -> ClusterImage {
        let mut image = ClusterImage::empty("");
        image.features.insert(METADATA_VERSION.to_owned(), 33);
        for record in records {
            image.replay(image.offset + 1, record).expect("a record that fits");
        }
        image
    }

    fn set(user: &str, mechanism: i8, iterations: i32) -> CredentialChange {
        let salted = ScramHash::Sha256.salted_password(&Secret::new("geheim"), b"salt", 4096);
        CredentialChange {
            user: user.to_owned(),
            mechanism,
            new: Some(NewCredential::Salted {
                iterations,
                salt: Bytes::from_static(b"salt"),
                salted_password: salted.into(),
            }),
        }
    }

    fn delete(user: &str, mechanism: i8) -> CredentialChange {
        CredentialChange { new: None, ..set(user, mechanism, 0) }
    }

    fn reasons(altered: &AlterationResults) -> Vec<(&str, Option<RefusalCause>)> {
        let reason =
            |result: &Result<(), ChangeRefusal>| result.as_ref().err().map(|err| err.reason);
        altered.iter().map(|(user, result)| (user.as_str(), reason(result))).collect()
    }

    #[test]
    fn the_tokens_of_a_user_go_with_its_last_credential() {
        let mut records = Vec::from(["a", "b"].map(|user| {
            MetadataRecord::DelegationToken(DelegationTokenRecord {
                owner: format!("User:{user}"),
                token_id: user.to_owned(),
                ..DelegationTokenRecord::default()
            })
        }));
        let steps = [
            (set("a", 1, 4096), 2),
            (set("a", 2, 4096), 2),
            (delete("a", 1), 2),
            (delete("a", 2), 1),
        ];
        for (change, token_count) in steps {
            let decided = alter(&image(&records), &[change]).into_parts().0;
            records.extend(decided);
            assert_eq!(image(&records).tokens().len(), token_count);
        }
        assert!(image(&records).tokens().contains_key("b"));
    }

    #[test]
    fn each_user_has_its_own_result() {
        let before = alter(&image(&[]), &[set("old", 1, 4096), set("old2", 2, 4096)]);
        let image = image(&before.records);
        let changes = [
            set("a", 1, 4096),
            set("b", 1, 4095),
            set("c", 1, 16_385),
            set("", 1, 4096),
            set("d", 0, 4096),
            set("e", 1, 4096),
            set("e", 2, 4096),
            delete("old", 1),
            delete("old2", 1),
            delete("missing", 1),
        ];
        let (records, response) = alter(&image, &changes).into_parts();
        assert_eq!(
            reasons(&response),
            [
                ("old", None),
                ("a", None),
                ("old2", Some(RefusalCause::ResourceNotFound)),
                ("missing", Some(RefusalCause::ResourceNotFound)),
                ("b", Some(RefusalCause::UnacceptableCredential)),
                ("c", Some(RefusalCause::UnacceptableCredential)),
                ("", Some(RefusalCause::UnacceptableCredential)),
                ("d", Some(RefusalCause::UnsupportedSaslMechanism)),
                ("e", Some(RefusalCause::DuplicateResource)),
            ]
        );
        assert_eq!(records.len(), 2);
        let MetadataRecord::UserScramCredential(record) = &records[1] else {
            panic!("{records:?}");
        };
        let want =
            ScramCredential::new(ScramHash::Sha256, &Secret::new("geheim"), b"salt".to_vec(), 4096);
        assert_eq!(*record, credential_record("a", ScramHash::Sha256, want));
    }
}
