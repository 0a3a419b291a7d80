//! `add-controller` and `remove-controller`: changes of a dynamic quorum's voters (KIP-853).

use std::fmt::Display;

use clap::Args;
use client::{BrokerError, Client, refused};
use config::{Config, Origin};
use kafka_protocol::{
    messages::{AddRaftVoterRequest, RemoveRaftVoterRequest, add_raft_voter_request::Listener},
    protocol::Request,
};
use protocol::error::ErrorCode;
use storage::{
    directory, disk,
    properties::{decode_uuid, encode_uuid},
};
use uuid::Uuid;

use super::{CLIENT_ID, endpoint_text};
use crate::{
    BrokerOrControllerOptions, ToolConsole, ToolError, ToolResult, joined, refuse, storage::load,
};

const INVALID_FILE: &str = "Is this a valid controller configuration file?";

#[derive(Debug, Args)]
pub(super) struct RemoveControllerOptions {
    /// The controller's node.id
    #[arg(short = 'i', long, value_name = "id", allow_negative_numbers = true)]
    controller_id: i32,
    /// The controller's directory id, as `describe` prints it
    #[arg(short = 'd', long, value_name = "directory", allow_hyphen_values = true)]
    controller_directory_id: String,
    /// Also forget the controller's registration, as `sordini cluster unregister-controller` does
    #[arg(long)]
    unregister: bool,
    /// Only print what would be done
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn add(
    connection: &BrokerOrControllerOptions,
    dry_run: bool,
    console: &mut ToolConsole,
) -> ToolResult {
    let config = controller_config(connection)?;
    let (cluster_id, directory) = metadata_directory(&config)?;
    let endpoints = &config.advertised_controller_listeners;
    if !dry_run {
        let mut client = connection.open(CLIENT_ID, console).await?;
        let listeners = endpoints.iter().map(|it| {
            Listener::default()
                .with_name(it.name.clone().into())
                .with_host(it.host.clone().into())
                .with_port(it.port)
        });
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(Some(cluster_id.into()))
            // The controller's timeout is shorter than the client's, so that its reason for giving up still arrives.
            .with_timeout_ms(client.timeout_ms() / 10 * 9)
            .with_voter_id(config.node_id)
            .with_voter_directory_id(directory)
            .with_listeners(listeners.collect());
        let added =
            send(&mut client, &request, |it| refused(it.error_code, it.error_message.as_ref()));
        added.await?.map_err(|refusal| ToolError::Refused(with_advice(&refusal)))?;
    }
    let endpoints = endpoints.iter().map(|it| endpoint_text(&it.name, &it.host, it.port));
    console.line(&format!(
        "{} controller {} with directory id {} and endpoints: {}",
        if dry_run { "DRY RUN of adding" } else { "Added" },
        config.node_id,
        encode_uuid(directory),
        joined(endpoints, ", ")
    ))
}

pub(super) async fn remove(
    connection: &BrokerOrControllerOptions,
    removal: &RemoveControllerOptions,
    console: &mut ToolConsole,
) -> ToolResult {
    let id = removal.controller_id;
    let text = &removal.controller_directory_id;
    if id < 0 {
        return refuse(format!("Invalid negative --controller-id: {id}"));
    }
    let directory = decode_uuid(text).ok_or_else(|| {
        ToolError::Refused(format!(
            "Failed to parse --controller-directory-id: {text} is not 22 characters of base64. \
             `sordini metadata-quorum describe --status` prints the voters' directory ids."
        ))
    })?;
    let voter = format!("KRaft controller {id} with directory id {text}");
    if removal.dry_run {
        console.line(&format!("DRY RUN of removing {voter}"))?;
        if removal.unregister {
            console.line(&format!("DRY RUN of unregistering KRaft controller {id}"))?;
        }
        return Ok(());
    }
    let mut client = connection.open(CLIENT_ID, console).await?;
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(directory);
    let removed =
        send(&mut client, &request, |it| refused(it.error_code, it.error_message.as_ref()));
    let later = format!(
        "To unregister the controller from the cluster, run `sordini cluster unregister-controller --id {id}`."
    );
    removed.await?.map_err(|refusal| {
        let why = with_advice(&refusal);
        ToolError::Refused(match refusal.code {
            ErrorCode::UnsupportedVersion | ErrorCode::VoterNotFound if removal.unregister => {
                format!("Failed to remove KRaft voter {id}: {why} {later}")
            }
            _ => why,
        })
    })?;
    console.line(&format!("Removed {voter}"))?;
    if removal.unregister {
        client.unregister_controller(id).await.map_err(|err| {
            ToolError::Refused(format!(
                "Failed to unregister controller {id}: {} {later}",
                sentence(&err)
            ))
        })?;
        console.line(&format!("Unregistered KRaft controller {id}"))?;
    }
    Ok(())
}

/// Returns the configuration of the controller to add. In a container it may consist of variables alone.
fn controller_config(connection: &BrokerOrControllerOptions) -> ToolResult<Config> {
    let file = &connection.common.command_config;
    let config = load(file.clone())?;
    let why = if config.origin("node.id").is_none_or(|it| it == Origin::BuiltIn) {
        match file {
            Some(_) => format!("node.id not found in configuration file. {INVALID_FILE}"),
            None => "You must supply the configuration file of the controller you are adding when using add-controller. \
                     Name it with --command-config."
                .to_owned(),
        }
    } else if !config.is_controller {
        format!("process.roles did not contain 'controller' in configuration file. {INVALID_FILE}")
    } else if config.advertised_controller_listeners.is_empty() {
        format!("No listener of controller.listener.names was found in listeners. {INVALID_FILE}")
    } else {
        return Ok(config);
    };
    refuse(why)
}

/// Returns the cluster id and the directory id in `meta.properties` of the controller's metadata directory.
fn metadata_directory(config: &Config) -> ToolResult<(String, Uuid)> {
    let disk = disk::real();
    let path = &config.metadata_log_dir;
    let failed = |err: storage::error::Error| ToolError::Refused(err.to_string());
    let cluster_id = directory::cluster_id(&*disk, path).map_err(failed)?;
    let id = directory::id(&*disk, path).map_err(failed)?;
    cluster_id.zip(id).ok_or_else(|| {
        ToolError::Refused(format!(
            "Unable to read meta.properties from {}. Start the controller first, and run this command on its machine. \
             metadata.log.dir or the first of log.dirs must name its directory.",
            path.display()
        ))
    })
}

/// The outcome of an attempt to remove a node from the voters.
pub(crate) enum VoteRemoval {
    /// The node was not a voter.
    None,
    Removed,
    /// The node stays a voter, because the voters of a static quorum cannot change.
    Static,
    /// The node stays a voter, because it is the only one.
    Last,
}

/// Removes node `id` from the voters, if it is one and that is possible.
pub(crate) async fn remove_vote(client: &mut Client, id: i32) -> ToolResult<VoteRemoval> {
    let (quorum, _) = super::state(client).await?;
    let directory = match quorum.current_voters.iter().find(|it| it.replica_id.0 == id) {
        None => return Ok(VoteRemoval::None),
        Some(_) if quorum.current_voters.len() == 1 => return Ok(VoteRemoval::Last),
        Some(voter) if voter.replica_directory_id.is_nil() => return Ok(VoteRemoval::Static),
        Some(voter) => voter.replica_directory_id,
    };
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(id)
        .with_voter_directory_id(directory);
    match send(client, &request, |it| refused(it.error_code, it.error_message.as_ref())).await? {
        Ok(()) => Ok(VoteRemoval::Removed),
        Err(refusal) if refusal.code == ErrorCode::UnsupportedVersion => Ok(VoteRemoval::Static),
        Err(refusal) => refuse(format!("Node {id} is still a voter: {}", with_advice(&refusal))),
    }
}

/// Sends the request again while the controller that gets it is not the active one.
async fn send<R: Request>(
    client: &mut Client,
    request: &R,
    outcome: fn(&R::Response) -> Result<(), BrokerError>,
) -> ToolResult<Result<(), BrokerError>> {
    loop {
        match outcome(&client.any(0, request).await?) {
            Err(refusal) if client.follows_election(&refusal).await? => (),
            outcome => return Ok(outcome),
        }
    }
}

/// Returns the controller's message, followed by advice for the operator.
fn with_advice(refusal: &BrokerError) -> String {
    // The messages of sordini's controllers have some of this advice, and Apache Kafka's have none.
    let lacks = |word: &str| !refusal.to_string().contains(word);
    let advice = match refusal.code {
        ErrorCode::UnsupportedVersion if lacks("upgrade") => {
            "`sordini features upgrade --feature kraft.version=1` makes a static quorum dynamic."
        }
        ErrorCode::DuplicateVoter if lacks("remove") => {
            "If the controller has a new disk, remove its old directory id first, with remove-controller."
        }
        ErrorCode::VoterNotFound => {
            "`sordini metadata-quorum describe --status` lists the voters with their directory ids. The last voter cannot be removed."
        }
        ErrorCode::RequestTimedOut => {
            "`sordini metadata-quorum describe --replication` shows whether the change was made. A controller can be added when it is \
             listed there as an observer without lag."
        }
        ErrorCode::InconsistentClusterId => {
            "The controller's directory belongs to another cluster. Start it with a new directory."
        }
        _ => return refusal.to_string(),
    };
    format!("{} {advice}", sentence(refusal))
}

fn sentence(message: &dyn Display) -> String {
    format!("{}.", message.to_string().trim_end_matches('.'))
}
