//! Delegation tokens: the secret that makes them, and how long they live.

use std::{sync::Arc, time::Duration};

use cluster::settings::TokenLifetimes;
use security::{sasl::Secret, token::DelegationTokenKey};

use crate::settings::Reader;

#[derive(Debug)]
pub struct DelegationTokens {
    pub key: DelegationTokenKey,
    pub lifetimes: TokenLifetimes,
    /// How often tokens that have expired are removed.
    pub check_interval: Duration,
}

/// `None`: there are no tokens.
pub(super) fn read(read: &mut Reader<'_>) -> Option<Arc<DelegationTokens>> {
    let secret = read.optional_text("delegation.token.secret.key");
    let tokens = DelegationTokens {
        lifetimes: TokenLifetimes {
            max: read.long("delegation.token.max.lifetime.ms"),
            until_renewed: read.long("delegation.token.expiry.time.ms"),
        },
        check_interval: read.duration("delegation.token.expiry.check.interval.ms"),
        key: DelegationTokenKey::new(&Secret::new(secret.filter(|secret| !secret.is_empty())?)),
    };
    Some(Arc::new(tokens))
}
