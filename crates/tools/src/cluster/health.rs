//! `sordini cluster health`: prints the findings of the console's overview. Kafka has no such command.
//!
//! A broker applies the rules, with the caller's permissions. This file only waits and prints.

use std::time::Duration;

use clap::Args;
use client::{
    Client, ClientSettings, Error,
    health::{HealthReport, HealthScope, HealthStatus},
};
use tokio::time::{sleep, timeout};

use crate::{ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult};

/// The pause between two checks. Each check queries all brokers.
const INTERVAL: Duration = Duration::from_millis(500);

/// The most findings in the text. The JSON has all.
const PRINTED_MAX: usize = 20;

const EXIT_CODES: &str = "\
Exit codes:
  0  the cluster is healthy
  1  its health is not known, or the command line is wrong
  3  the cluster is not healthy";

#[derive(Debug, Args)]
#[command(
    after_help = EXIT_CODES,
    mut_arg("wait", |it| it.help("Check again until the cluster is healthy, also if no broker responds yet"))
)]
pub(super) struct HealthOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Give up after this time; by default after default.api.timeout.ms, which is a minute
    #[arg(long, value_name = "ms", value_parser = crate::units::parse_positive_ms)]
    timeout: Option<u32>,
    /// Check only nodes and topics, and leave out groups, transactions, refused clients and mirrors
    #[arg(long)]
    ignore_clients: bool,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: HealthOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply(console);
    let connection = options.connection.guessing();
    let mut settings = connection.settings("sordini-cluster")?;
    let waits = std::mem::take(&mut settings.waits);
    let limit = options.timeout.map_or(settings.api_timeout, |ms| Duration::from_millis(ms.into()));
    let servers = connection.announce_servers(console)?;

    let scope =
        if options.ignore_clients { HealthScope::WithoutClients } else { HealthScope::Everything };
    let mut last = None;
    let checks = async {
        loop {
            let report = check(&servers, &settings, scope).await?;
            let is_done = report.status == HealthStatus::Healthy || !waits;
            if !is_done && last.is_none() {
                let why = report.findings.first().map_or("", |it| &it.message);
                console.error(&format!("Waiting for up to {} ms. {why}", limit.as_millis()));
            }
            last = Some(report);
            if is_done {
                return Ok::<(), Error>(());
            }
            sleep(INTERVAL).await;
        }
    };
    timeout(limit, checks).await.unwrap_or(Ok(()))?;
    let report = last.unwrap_or_else(|| {
        HealthReport::unknown(format!("No broker has reported within {} ms.", limit.as_millis()))
    });

    let printed = print(&report, console).and_then(|()| console.flush());
    // A reader that closes standard output early, as `head` does, must not turn a failure into exit code 0.
    match report.status {
        HealthStatus::Healthy => printed,
        HealthStatus::Unknown => Err(ToolError::Reported(1)),
        HealthStatus::Unhealthy => Err(ToolError::Reported(3)),
    }
}

/// Fetches the report. Only a mistake in the options is an error, because a starting cluster may lack its address, listener or accounts.
async fn check(
    servers: &str,
    settings: &ClientSettings,
    scope: HealthScope,
) -> Result<HealthReport, Error> {
    let report =
        async { Client::connect(servers, settings.clone(), |_| ()).await?.health(scope).await };
    match report.await {
        Err(err @ (Error::Address(_) | Error::Setting(_))) => Err(err),
        Err(err) => Ok(HealthReport::unknown(err.to_string())),
        report => report,
    }
}

fn print(report: &HealthReport, console: &mut ToolConsole) -> ToolResult {
    console.document(&String::from_utf8_lossy(&client::own_call::to_json(report)));
    let status = match report.status {
        HealthStatus::Healthy => "healthy",
        HealthStatus::Unhealthy => "unhealthy",
        HealthStatus::Unknown => "unknown",
    };
    console.line(&format!("Status: {status}"))?;
    if let Some(counts) = report.counts {
        console.line(&format!("Brokers: {} of {}", counts.running_brokers, counts.brokers))?;
        console.line(&format!("Topics: {}", counts.topics))?;
        console.line(&format!("Partitions: {}", counts.partitions))?;
    }
    console.line("")?;
    for finding in report.findings.iter().take(PRINTED_MAX) {
        console.line(&format!("{}: {}", finding.level, finding.message))?;
        for (label, text) in [("Effect", &finding.effect), ("What to do", &finding.action)] {
            text.iter().try_for_each(|text| console.line(&format!("  {label}: {text}")))?;
        }
    }
    match report.findings.len().saturating_sub(PRINTED_MAX) {
        0 => Ok(()),
        more => console.line(&format!("... and {more} more. --json prints all findings.")),
    }
}
