//! Which build this is. `scripts/with-version` tells the compiler, and a build without that script never calls itself a release.

use std::sync::LazyLock;

/// Such as `0.3.0`, or `0.3.0+dev` for a build that comes after that release.
pub const VERSION: &str = match option_env!("SORDINI_VERSION") {
    Some(version) => version,
    None => concat!(env!("CARGO_PKG_VERSION"), "+dev"),
};

/// The abbreviated hash, with `-dirty` if the checkout had changes, or `unknown`.
pub const COMMIT: &str = match option_env!("SORDINI_COMMIT") {
    Some(commit) => commit,
    None => "unknown",
};

/// Both, such as `0.3.0 (commit 1a2b3c4d5e)`.
pub fn text() -> &'static str {
    static TEXT: LazyLock<String> = LazyLock::new(|| format!("{VERSION} (commit {COMMIT})"));
    &TEXT
}
