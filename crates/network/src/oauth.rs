//! OAUTHBEARER's requests to an issuer: for the keys that verify clients' tokens, and for this process's own token.
pub mod jwks;
pub mod source;
pub mod token;
