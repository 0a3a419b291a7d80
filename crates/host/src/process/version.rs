//! The version and the commit of this build. Only the program knows its commit, so that a commit makes no other crate compile again.

use std::sync::OnceLock;

static BUILD: OnceLock<BuildInfo> = OnceLock::new();

#[derive(Debug, Clone, Copy, derive_more::Display)]
#[display("{version} (commit {commit})")]
pub struct BuildInfo {
    /// The version, such as `0.5.0`, or `0.5.0+dev` for a build that comes after that release.
    pub version: &'static str,
    /// The abbreviated hash, with `-dirty` if the checkout had changes, or `unknown`.
    pub commit: &'static str,
}

impl BuildInfo {
    /// A build that `scripts/with-version` has not described, such as an embedded broker. It never calls itself a release.
    pub const UNKNOWN: Self =
        Self { version: concat!(env!("CARGO_PKG_VERSION"), "+dev"), commit: "unknown" };

    /// Makes this the build that the process reports. `main` calls it first, and a second call changes nothing.
    pub fn install(self) {
        BUILD.get_or_init(|| self);
    }

    pub fn current() -> Self {
        BUILD.get().copied().unwrap_or(Self::UNKNOWN)
    }
}
