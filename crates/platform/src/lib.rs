//! The system calls that only Linux has. No other crate makes one, or reads `/proc` and `/sys` by itself.
//!
//! `linux` and `posix` have the same items, and `linux` documents them. `posix` is for development on macOS. It syncs all that
//! `linux` syncs. It copies what Linux sends from the page cache, drops hints, has no ballast, and cannot tell a kill from a power cut.

#[cfg(all(target_os = "linux", not(feature = "posix")))]
mod linux;
#[cfg(not(all(target_os = "linux", not(feature = "posix"))))]
mod posix;
#[cfg(test)]
mod tests;

#[cfg(all(target_os = "linux", not(feature = "posix")))]
pub use linux::*;
#[cfg(not(all(target_os = "linux", not(feature = "posix"))))]
pub use posix::*;
