//! What OAUTHBEARER reads from an issuer: the keys that verify clients' tokens, and this process's own token.
pub mod jwks;
pub mod source;
pub mod token;
