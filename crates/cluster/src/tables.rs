//! An image's quotas, SCRAM credentials and delegation tokens, as persistent maps and as plain ones.
//!
//! The node uses only the persistent maps. The plain ones are public fields of an image, through `Deref`. Either form is built from
//! the other when it is first used, and is dropped when the other one changes.

use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
    sync::{Arc, OnceLock},
};

use protocol::records::metadata::{DelegationTokenRecord, UserScramCredentialRecord};

use crate::{ClusterImage, PersistentMap, QuotaEntity};

/// The fields of a [`ClusterImage`] that are copied, with all their entries, at their first use after a change.
/// [`ClusterImage::quotas`], [`ClusterImage::credentials`] and [`ClusterImage::tokens`] copy nothing.
#[derive(Debug, Clone, Default)]
pub struct PlainTables {
    pub client_quotas: Arc<BTreeMap<QuotaEntity, BTreeMap<String, f64>>>,
    /// The SCRAM credentials, by user name and mechanism.
    pub scram_credentials: Arc<BTreeMap<(String, i8), UserScramCredentialRecord>>,
    pub delegation_tokens: Arc<BTreeMap<String, DelegationTokenRecord>>,
}

/// The tables as persistent maps, whose entries an image shares with its clones.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedTables {
    pub(crate) quotas: PersistentMap<QuotaEntity, BTreeMap<String, f64>>,
    pub(crate) credentials: PersistentMap<(String, i8), UserScramCredentialRecord>,
    pub(crate) tokens: PersistentMap<String, DelegationTokenRecord>,
}

/// The tables in both forms. They are empty if neither form is set.
#[derive(Debug, Clone, Default)]
pub(crate) struct ImageTables {
    shared: OnceLock<SharedTables>,
    /// The plain form. Images with the same tables share one copy.
    plain: Arc<OnceLock<PlainTables>>,
}

impl ClusterImage {
    /// Returns the client quotas of each entity, by the name of the quota.
    pub fn quotas(&self) -> &PersistentMap<QuotaEntity, BTreeMap<String, f64>> {
        &self.tables.shared().quotas
    }

    /// Returns the SCRAM credentials, by user name and mechanism.
    pub fn credentials(&self) -> &PersistentMap<(String, i8), UserScramCredentialRecord> {
        &self.tables.shared().credentials
    }

    /// Returns the delegation tokens, by id.
    pub fn tokens(&self) -> &PersistentMap<String, DelegationTokenRecord> {
        &self.tables.shared().tokens
    }
}

impl Deref for ClusterImage {
    type Target = PlainTables;

    fn deref(&self) -> &PlainTables {
        self.tables.plain()
    }
}

impl DerefMut for ClusterImage {
    fn deref_mut(&mut self) -> &mut PlainTables {
        self.tables.plain();
        self.tables.shared.take();
        let plain = Arc::make_mut(&mut self.tables.plain);
        plain.get_mut().expect("it was built above")
    }
}

impl ImageTables {
    pub(crate) fn shared_mut(&mut self) -> &mut SharedTables {
        self.shared();
        self.plain = Arc::default();
        self.shared.get_mut().expect("it was built above")
    }

    fn shared(&self) -> &SharedTables {
        self.shared.get_or_init(|| {
            let plain = self.plain.get().cloned().unwrap_or_default();
            SharedTables {
                quotas: Arc::unwrap_or_clone(plain.client_quotas).into(),
                credentials: Arc::unwrap_or_clone(plain.scram_credentials).into(),
                tokens: Arc::unwrap_or_clone(plain.delegation_tokens).into(),
            }
        })
    }

    fn plain(&self) -> &PlainTables {
        self.plain.get_or_init(|| {
            let shared = self.shared.get().cloned().unwrap_or_default();
            PlainTables {
                client_quotas: Arc::new(shared.quotas.to_btree_map()),
                scram_credentials: Arc::new(shared.credentials.to_btree_map()),
                delegation_tokens: Arc::new(shared.tokens.to_btree_map()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use protocol::records::metadata::MetadataRecord;

    use super::*;

    #[test]
    fn the_plain_fields_and_the_persistent_maps_see_each_others_changes() {
        let token = |id: &str| DelegationTokenRecord {
            token_id: id.to_owned(),
            ..DelegationTokenRecord::default()
        };
        let mut image = ClusterImage::empty("cluster");
        assert!(image.tokens().is_empty());
        image.delegation_tokens = Arc::new(BTreeMap::from([("a".to_owned(), token("a"))]));
        let record = MetadataRecord::DelegationToken(token("b"));
        image.replay(0, &record).unwrap();

        let before = image.clone();
        let tokens: Arc<BTreeMap<_, _>> = Arc::clone(&image.delegation_tokens);
        assert_eq!(tokens.as_ref().iter().len(), 2);
        assert!(Arc::ptr_eq(&tokens, &before.delegation_tokens));

        Arc::make_mut(&mut image.delegation_tokens).remove("a");
        assert!(image.tokens().keys().eq(["b"]));
        assert_eq!((before.tokens().len(), before.delegation_tokens.len()), (2, 2));
    }
}
