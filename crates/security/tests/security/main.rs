//! TLS handshakes and arbitrary input through the public API.

mod fuzz;
mod tls;
