//! The settings of the web console.

use crate::{
    http::{HttpListener, Keys, Listeners},
    settings::Reader,
};

const KEYS: Keys = Keys {
    listener: "sordini.console.listener",
    security_listener: "sordini.console.security.listener",
    hosts: "sordini.console.hosts",
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsoleConfig {
    /// Where a broker serves the console, if [`Self::is_wanted`]. Only the configuration of the start has it.
    pub listener: Option<HttpListener>,
    /// True if `sordini.console.listener` is set. The program `sordini` makes it true in any case, and an embedding program may.
    pub is_wanted: bool,
    /// `sordini.console.read.only`
    pub is_read_only: bool,
    /// `sordini.console.tls.proxy`: browsers reach the console by HTTPS, although its listener has no TLS.
    pub is_behind_tls_proxy: bool,
}

impl ConsoleConfig {
    pub(super) fn read(read: &mut Reader<'_>, listeners: Listeners<'_>) -> Self {
        Self {
            listener: HttpListener::read(read, &KEYS, listeners),
            is_wanted: read.settings().is_set(KEYS.listener),
            is_read_only: read.boolean("sordini.console.read.only"),
            is_behind_tls_proxy: read.boolean("sordini.console.tls.proxy"),
        }
    }

    /// The listener, if the console is wanted and has one.
    pub fn wanted_listener(&self) -> Option<&HttpListener> {
        self.listener.as_ref().filter(|_| self.is_wanted)
    }
}
