//! The users of a SASL mechanism.

use std::sync::Arc;

use network::oauth::jwks::Issuer;
use security::sasl::{gssapi, oauthbearer::UnsecuredValidator, plain::PlainAccounts};

/// The source of the users that may authenticate.
#[derive(Debug, Clone)]
pub enum Users {
    Listed(PlainAccounts),
    /// SCRAM accounts, and delegation tokens.
    InMetadata,
    /// Unsigned tokens, which name their users themselves.
    Unsecured(UnsecuredValidator),
    /// Tokens that their issuer has signed.
    Signed(Arc<Issuer>),
    /// Any principal that has a Kerberos ticket.
    Kerberos(gssapi::KerberosService),
}
