//! `sordini balance`: shows and evens out the brokers' load. Kafka has no such tool.

mod foreign;
pub(super) mod progress;
pub(super) mod report;

use std::collections::BTreeMap;

use balancer::status::{BalancerCall, BalancerStatus};
use clap::Args;
use client::{Client, Error};
use protocol::error::ErrorCode;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult, one_action,
    reassign_partitions::plan::to_json,
};

#[derive(Debug, Args)]
#[command(mut_arg("wait", |it| it.help("With --execute: show the progress until the balancing has ended")))]
#[command(mut_arg("json", |it| it.help("With --describe: print JSON. With --plan: print only a file for `reassign-partitions --execute`")))]
pub struct BalanceOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Show the settings, each broker's load, the moves in progress, and what blocks them
    #[arg(long)]
    describe: bool,
    /// Show the moves of a balancing with their reasons, and the load afterwards; changes nothing
    #[arg(long)]
    plan: bool,
    #[command(flatten)]
    json: JsonFlag,
    /// Start one balancing, whatever the mode
    #[arg(long)]
    execute: bool,
    /// End a balancing and all changes of replication factors, and cancel their moves; a decommission goes on
    #[arg(long)]
    cancel: bool,
}

pub(super) async fn run(options: BalanceOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [options.describe, options.plan, options.execute, options.cancel];
    options.json.apply_to("--describe or --plan", options.describe || options.plan, console)?;
    one_action(&actions, "--describe, --plan, --execute or --cancel")?;
    let mut client = options
        .connection
        .guessing_if(options.describe || options.plan)
        .open("sordini-balance", console)
        .await?;
    if options.describe {
        report::describe(&client.call_balancer(&BalancerCall::Describe).await?, console)
    } else if options.plan {
        let status = plan(&mut client, console).await?;
        console.document(&reassignment(&status));
        report::plan(&status, console)
    } else if options.execute {
        execute(&mut client, options.connection.wait, console).await
    } else {
        cancel(&mut client, console).await
    }
}

async fn plan(client: &mut Client, console: &mut ToolConsole) -> ToolResult<BalancerStatus> {
    let call = BalancerCall::Plan { moves_max: usize::MAX };
    match client.call_balancer(&call).await {
        Err(Error::Refused(refusal)) if refusal.code == ErrorCode::UnsupportedVersion => {
            console.error(&format!(
                "{refusal} This plan has the default settings, and knows no write rates."
            ));
            foreign::plan(client, &call).await
        }
        status => Ok(status?),
    }
}

/// Returns a reassignment file that has each moved partition with its replicas after its last move.
fn reassignment(status: &BalancerStatus) -> String {
    let moves = status.planned.iter().filter(|it| it.before != it.after);
    let assignment = moves.map(|it| ((it.topic.clone(), it.index), it.after.clone()));
    to_json(&assignment.collect(), &BTreeMap::new())
}

async fn execute(client: &mut Client, waits: bool, console: &mut ToolConsole) -> ToolResult {
    let status = client.call_balancer(&BalancerCall::Execute).await?;
    console.line(&format!("The balancing has started: {}.", report::remaining(&status)))?;
    if !waits {
        return progress::advise(&status, console);
    }
    let status = progress::follow_until(client, status, console, |it| !it.is_balancing).await?;
    console.paragraph("The balancing has ended.")?;
    report::brokers(&status, console)?;
    report::obstacles(&status, console)
}

async fn cancel(client: &mut Client, console: &mut ToolConsole) -> ToolResult {
    let status = client.call_balancer(&BalancerCall::Cancel).await?;
    console.line("The moves in progress are cancelled. Those that have ended stay.")?;
    if status.brokers.iter().any(|it| it.is_decommissioned && 0 < it.now.replicas) {
        console.line(
            "A decommission goes on. `sordini cluster decommission --id ID --cancel` ends it.",
        )?;
    }
    match status.mode() {
        "off" => Ok(()),
        mode => console.line(&format!("sordini.balancer.mode is {mode}, so the balancer may start other moves. The mode off stops that.")),
    }
}
