//! The connection to the source of a mirror.

use client::{Client, ClientSettings, Error, mirrors::source_settings};
use cluster::mirrors::{Mirror, MirrorConnection};
use host::Host;
use network::run_queue::may_block;

use crate::credentials;

/// Connects to the first bootstrap server that responds. It tries each of them once.
pub(super) async fn connect(host: &Host, mirror: &Mirror) -> Result<Client, Error> {
    let (servers, settings) = may_block(|| settings(host, &mirror.connection))?;
    Client::connect(&servers, settings, |_| ()).await
}

/// Returns the bootstrap servers and the client settings of a stored connection. May wait for the disk.
pub(super) fn settings(
    host: &Host,
    connection: &MirrorConnection,
) -> Result<(String, ClientSettings), Error> {
    source_settings(credentials::decrypt(host, connection).map_err(Error::Setting)?)
}

/// Explains an error of the client in words that suit a mirror. The client's own advice is for the user of a tool.
///
/// Control characters are removed, because the source chooses some of the words, and they reach the log and the operator's terminal.
pub(super) fn explain(err: &Error) -> String {
    let tools = "these tools were told (security.protocol in --command-config)";
    err.to_string().replace(tools, "the mirror's security.protocol").replace(char::is_control, " ")
}
