//! The stand-in for the system's Kerberos library, in a build without it. Every attempt to create a context fails.

use super::{GssError, KeytabPrincipal, TicketSource};

pub(super) const IS_PRESENT: bool = false;

/// This type has no values, because no context can be created without the Kerberos library.
#[derive(Debug)]
pub(super) enum GssContext {}

fn missing<T>() -> Result<T, GssError> {
    Err(GssError::new("this program is built without Kerberos"))
}

impl GssContext {
    pub(super) fn accept(_: &KeytabPrincipal) -> Result<Self, GssError> {
        missing()
    }

    pub(super) fn initiate(_: &TicketSource, _: &str, _: &str) -> Result<Self, GssError> {
        missing()
    }

    pub(super) fn step(&mut self, _: Option<&[u8]>) -> Result<Vec<u8>, GssError> {
        match *self {}
    }

    pub(super) fn is_complete(&self) -> bool {
        match *self {}
    }

    pub(super) fn wrap(&mut self, _: &[u8]) -> Result<Vec<u8>, GssError> {
        match *self {}
    }

    pub(super) fn unwrap(&mut self, _: &[u8]) -> Result<Vec<u8>, GssError> {
        match *self {}
    }

    pub(super) fn client(&self) -> Result<String, GssError> {
        match *self {}
    }
}

pub(super) fn default_realm() -> String {
    String::new()
}
