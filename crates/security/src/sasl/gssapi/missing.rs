//! In place of the system's Kerberos library, in a program that is built without it: there are no contexts.

use super::{Error, Keys, Tickets};

pub(super) const IS_PRESENT: bool = false;

/// This type has no values, because no context can be created without the library.
#[derive(Debug)]
pub(super) enum Context {}

fn missing<T>() -> Result<T, Error> {
    Err(Error::new("this program is built without Kerberos"))
}

impl Context {
    pub(super) fn accept(_: &Keys) -> Result<Self, Error> {
        missing()
    }

    pub(super) fn initiate(_: &Tickets, _: &str, _: &str) -> Result<Self, Error> {
        missing()
    }

    pub(super) fn step(&mut self, _: Option<&[u8]>) -> Result<Vec<u8>, Error> {
        match *self {}
    }

    pub(super) fn is_complete(&self) -> bool {
        match *self {}
    }

    pub(super) fn wrap(&mut self, _: &[u8]) -> Result<Vec<u8>, Error> {
        match *self {}
    }

    pub(super) fn unwrap(&mut self, _: &[u8]) -> Result<Vec<u8>, Error> {
        match *self {}
    }

    pub(super) fn client(&self) -> Result<String, Error> {
        match *self {}
    }
}

pub(super) fn default_realm() -> String {
    String::new()
}
