//! A node's address as text.

/// `host:port`, with brackets around an IPv6 host.
pub fn host_and_port(host: &str, port: i32) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
