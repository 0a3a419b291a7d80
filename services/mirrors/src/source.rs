//! The connection to the source of a mirror.

use client::{Client, Error, mirrors::source_settings};
use cluster::mirrors::Mirror;

/// Connects to the first bootstrap server that responds. It tries each of them once.
pub(super) async fn connect(mirror: &Mirror) -> Result<Client, Error> {
    let (servers, settings) = source_settings(mirror.connection.iter())?;
    Client::connect(&servers, settings, |_| ()).await
}

/// An error of the client in words that suit a mirror. The client's own advice is for the user of a tool.
///
/// The source chooses some of the words, which reach the log and the operator's terminal.
pub(super) fn explain(err: &Error) -> String {
    let tools = "these tools were told (security.protocol in --command-config)";
    err.to_string().replace(tools, "the mirror's security.protocol").replace(char::is_control, " ")
}
