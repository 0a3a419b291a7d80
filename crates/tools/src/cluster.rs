//! `sordini cluster`: the equivalent of `kafka-cluster.sh`.

mod audit;
mod decommission;
mod health;

use clap::{Args, Subcommand};
use client::{Client, refused};
use kafka_protocol::messages::{
    DescribeClusterRequest, UnregisterBrokerRequest,
    describe_cluster_response::DescribeClusterBroker,
};
use serde_json::json;

use crate::{
    BrokerOrControllerOptions, JsonFlag, ToolConsole, ToolResult, api_versions, not_together,
    refuse,
    table::{TableCell, cells, fixed, growing},
};

#[derive(Debug, Args)]
pub struct ClusterOptions {
    #[command(subcommand)]
    action: ClusterSubcommand,
}

#[derive(Debug, Subcommand)]
enum ClusterSubcommand {
    /// Print the cluster's id
    ClusterId {
        #[command(flatten)]
        connection: BrokerOrControllerOptions,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// List the brokers, or the controllers, and where they listen
    ListEndpoints {
        #[command(flatten)]
        connection: BrokerOrControllerOptions,
        /// Also list brokers that are registered but not alive
        #[arg(long)]
        include_fenced_brokers: bool,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Print the findings of the console's overview. Exits with 0 only if the cluster is healthy
    Health(health::HealthOptions),
    /// Search the recent administrative changes of all brokers, with their callers
    Audit(audit::AuditOptions),
    /// Move all replicas off a broker, living or dead, so that it can be removed
    Decommission(decommission::DecommissionOptions),
    /// Forget a broker that will not come back
    Unregister {
        #[command(flatten)]
        connection: BrokerOrControllerOptions,
        /// The broker's id
        #[arg(short, long, value_name = "broker")]
        id: i32,
        /// Do not prompt if the broker is running; without a terminal the command never prompts
        #[arg(long)]
        force: bool,
    },
    /// Forget a controller that will not come back
    UnregisterController {
        #[command(flatten)]
        connection: BrokerOrControllerOptions,
        /// The controller's id
        #[arg(short, long, value_name = "controller")]
        id: i32,
    },
    /// Print which requests each broker serves
    ApiVersions(api_versions::ApiVersionsOptions),
}

pub(super) async fn run(options: ClusterOptions, console: &mut ToolConsole) -> ToolResult {
    match options.action {
        ClusterSubcommand::ClusterId { connection, json } => {
            json.apply(console);
            let mut client = connection.guessing().open("sordini-cluster", console).await?;
            let id = client.cluster_id().await?;
            console.document(&json!({"cluster_id": id.as_deref()}));
            match id {
                Some(id) => console.line(&format!("Cluster ID: {}", &*id)),
                None => console.line("No cluster ID found. The Kafka version is probably too old."),
            }
        }
        ClusterSubcommand::ListEndpoints { connection, include_fenced_brokers, json } => {
            json.apply(console);
            list_endpoints(&connection, include_fenced_brokers, console).await
        }
        ClusterSubcommand::Health(options) => health::run(options, console).await,
        ClusterSubcommand::Audit(options) => audit::run(options, console).await,
        ClusterSubcommand::Decommission(options) => decommission::run(options, console).await,
        ClusterSubcommand::Unregister { connection, id, force } => {
            let mut client = connection.open("sordini-cluster", console).await?;
            if !force {
                confirm_unregister(&mut client, id, console).await?;
            }
            let request = UnregisterBrokerRequest::default().with_broker_id(id.into());
            let response = client.any(0, &request).await?;
            match refused(response.error_code, response.error_message.as_ref()) {
                Ok(()) => console.line(&format!("Broker {id} is no longer registered.")),
                Err(refusal) => refuse(refusal.with_exception()),
            }
        }
        ClusterSubcommand::UnregisterController { connection, id } => {
            let mut client = connection.open("sordini-cluster", console).await?;
            match client.unregister_controller(id).await {
                Ok(()) => console.line(&format!("Controller {id} is no longer registered.")),
                Err(err) => refuse(err.with_exception()),
            }
        }
        ClusterSubcommand::ApiVersions(options) => api_versions::run(options, console).await,
    }
}

/// Prompts for confirmation before a running broker is removed. A script cannot reply, so it only gets the warning.
async fn confirm_unregister(client: &mut Client, id: i32, console: &mut ToolConsole) -> ToolResult {
    let is_person = console.is_interactive();
    // On a controller's listener, which lists no brokers, it stays unknown whether the broker runs.
    let unfenced = if client.uses_controllers() { None } else { brokers(false, client).await.ok() };
    let state = match unfenced.map(|all| all.iter().any(|it| it.broker_id.0 == id)) {
        Some(true) => "is running",
        None if is_person => "may be running",
        _ => return Ok(()),
    };
    console.error(&format!(
        "Broker {id} {state}. Once it is unregistered, its replicas are offline. `sordini cluster decommission --id {id}` moves them away first."
    ));
    console.confirm("Unregister it anyway?")?;
    client.begin_operation();
    Ok(())
}

async fn list_endpoints(
    connection: &BrokerOrControllerOptions,
    fenced: bool,
    console: &mut ToolConsole,
) -> ToolResult {
    not_together(
        ("bootstrap-controller", connection.bootstrap_controller.is_some()),
        ("include-fenced-brokers", fenced),
    )?;
    let mut client = connection.guessing().open("sordini-cluster", console).await?;
    let lists_brokers = !client.uses_controllers();
    let (mut nodes, endpoint_type) = if lists_brokers {
        (brokers(fenced, &mut client).await?, "broker")
    } else {
        (client.describe_controllers().await?.brokers, "controller")
    };
    nodes.sort_by_key(|node| node.broker_id.0);
    // Only the host's column grows to fit its longest cell.
    let columns = [
        fixed("ID", 10),
        growing("HOST", 4),
        fixed("PORT", 10),
        fixed("RACK", 10),
        fixed("STATE", 10).only_if(lists_brokers),
        fixed("ENDPOINT_TYPE", 15),
    ];
    let rows = nodes.iter().map(|node| {
        let state = if node.is_fenced { "fenced" } else { "unfenced" };
        Vec::from(cells![
            node.broker_id.0,
            node.host.as_str(),
            node.port,
            TableCell::or(node.rack.as_deref(), "null"),
            lists_brokers.then_some(state),
            endpoint_type,
        ])
    });
    console.table(&columns, &rows.collect::<Vec<_>>())
}

async fn brokers(fenced: bool, client: &mut Client) -> ToolResult<Vec<DescribeClusterBroker>> {
    if fenced && client.version::<DescribeClusterRequest>(2).await? < 2 {
        return refuse("The broker is too old to list brokers that are fenced");
    }
    let request = DescribeClusterRequest::default()
        // Endpoint type 1 selects the listeners of brokers, and 2 those of controllers.
        .with_endpoint_type(1)
        .with_include_fenced_brokers(fenced);
    Ok(client.describe_cluster(&request).await?.brokers)
}
