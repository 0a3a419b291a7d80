//! The progress of the balancer, which a command shows until the work is done. The work goes on if the command is interrupted.

use std::time::{Duration, Instant};

use balancer::status::{BalancerCall, BalancerStatus};
use client::Client;

use super::report;
use crate::{ToolConsole, ToolResult};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PRINT_INTERVAL: Duration = Duration::from_secs(5);

/// Prints the progress from `status` on, and returns the first status that is done. It outlasts the loss of a broker or a controller for
/// `default.api.timeout.ms`.
pub(crate) async fn follow_until(
    client: &mut Client,
    mut status: BalancerStatus,
    console: &mut ToolConsole,
    is_done: impl Fn(&BalancerStatus) -> bool,
) -> ToolResult<BalancerStatus> {
    let mut printed = vec![remaining_line(&status)];
    let mut printed_at = Instant::now();
    let mut is_first = true;
    while !is_done(&status) {
        let lines: Vec<String> =
            [remaining_line(&status)].into_iter().chain(status.obstacles).collect();
        if std::mem::take(&mut is_first) || PRINT_INTERVAL <= printed_at.elapsed() {
            for line in lines.iter().filter(|it| !printed.contains(it)) {
                console.line(line)?;
            }
            printed = lines;
            printed_at = Instant::now();
        }
        console.flush()?;
        tokio::time::sleep(POLL_INTERVAL).await;
        status = client
            .retry(async |client| client.call_balancer(&BalancerCall::Describe).await)
            .await?;
    }
    Ok(status)
}

fn remaining_line(status: &BalancerStatus) -> String {
    match status.remaining_count() {
        0 if !status.obstacles.is_empty() => "No move is possible now.".to_owned(),
        _ => format!("Left: {}.", report::remaining(status)),
    }
}

/// Prints advice for a command that does not wait.
pub(crate) fn advise(status: &BalancerStatus, console: &mut ToolConsole) -> ToolResult {
    report::obstacles(status, console)?;
    console.line("`sordini balance --describe` shows the progress.")
}
