//! `sordini cluster decommission`: moves all replicas off a broker, so that it can be removed. Kafka has no such command.

use balancer::status::{BalancerCall, BalancerStatus, BrokerState};
use clap::Args;
use client::Client;

use crate::{
    ConnectionOptions, ToolConsole, ToolResult,
    balance::{progress, report},
    quorum::{self, voters::VoteRemoval},
    refuse,
};

#[derive(Debug, Args)]
#[command(mut_arg("wait", |it| it.help("Show the progress until the broker has no replicas, and remove its vote from a dynamic quorum")))]
pub(super) struct DecommissionOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The broker's id
    #[arg(short, long, value_name = "broker")]
    id: i32,
    /// Keep the broker: cancel the moves off it, and let it take replicas again
    #[arg(long)]
    cancel: bool,
    /// Go on although partitions will be in fewer racks
    #[arg(long, conflicts_with = "cancel")]
    ignore_racks: bool,
}

pub(super) async fn run(options: DecommissionOptions, console: &mut ToolConsole) -> ToolResult {
    let id = options.id;
    let ignores_racks = options.ignore_racks;
    let mut client = options.connection.open("sordini-cluster", console).await?;
    if options.cancel {
        client.call_balancer(&BalancerCall::Recommission { id }).await?;
        return console.line(&format!(
            "Broker {id} takes replicas again. `sordini balance --execute` gives it its share."
        ));
    }
    let mut status =
        client.call_balancer(&BalancerCall::Decommission { id, ignores_racks }).await?;
    let is_empty =
        |status: &BalancerStatus| status.broker(id).is_none_or(|it| it.now.replicas == 0);
    if !is_empty(&status) {
        console.line(&format!("Broker {id} is being emptied: {}.", report::remaining(&status)))?;
        if !options.connection.wait {
            return progress::advise(&status, console).and_then(|()| {
                console.line("Repeat this command with --wait before you stop the broker.")
            });
        }
        let is_kept =
            |status: &BalancerStatus| status.broker(id).is_some_and(|it| !it.is_decommissioned);
        status =
            progress::follow_until(&mut client, status, console, |it| is_empty(it) || is_kept(it))
                .await?;
        if is_kept(&status) {
            return refuse(format!("The decommission of broker {id} was cancelled."));
        }
    }
    finish(&mut client, &status, id, console).await
}

async fn finish(
    client: &mut Client,
    status: &BalancerStatus,
    id: i32,
    console: &mut ToolConsole,
) -> ToolResult {
    console.line(&format!("Broker {id} has no replicas, and gets no new ones."))?;
    client.begin_operation();
    match quorum::voters::remove_vote(client, id).await? {
        VoteRemoval::None => (),
        VoteRemoval::Removed => {
            console.line(&format!("Node {id} is no longer a voter of the quorum."))?
        }
        VoteRemoval::Static => {
            return console.line(&format!(
                "Node {id} is a voter of a static quorum, and stays a controller. Keep it running."
            ));
        }
        VoteRemoval::Last => return console.line(&format!(
            "Node {id} is the only voter of the quorum, and stays a controller. Keep it running."
        )),
    }
    match status.broker(id).map(|it| it.state) {
        None | Some(BrokerState::Offline | BrokerState::Dead) => {
            console.line("It is offline, so the controller unregisters it.")
        }
        Some(_) => console.line("Stop it now. The controller then unregisters it."),
    }
}
