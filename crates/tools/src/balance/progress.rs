//! Following the balancer's work until it is done. The work goes on if the tool is interrupted.

use std::time::{Duration, Instant};

use balancer::status::{Call, Status};
use client::Client;

use super::report;
use crate::{Failure, console::Console};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const PRINT_INTERVAL: Duration = Duration::from_secs(5);

/// Prints the progress from `status` on, and returns the first status that is done. It outlasts the loss of a broker or a controller for
/// `default.api.timeout.ms`.
pub(crate) async fn until(
    client: &mut Client,
    mut status: Status,
    console: &mut Console,
    is_done: impl Fn(&Status) -> bool,
) -> Result<Status, Failure> {
    let mut printed = vec![left(&status)];
    let mut printed_at = Instant::now();
    let mut is_first = true;
    while !is_done(&status) {
        let lines: Vec<String> = [left(&status)].into_iter().chain(status.obstacles).collect();
        if std::mem::take(&mut is_first) || PRINT_INTERVAL <= printed_at.elapsed() {
            for line in lines.iter().filter(|it| !printed.contains(it)) {
                console.line(line)?;
            }
            printed = lines;
            printed_at = Instant::now();
        }
        console.flush()?;
        tokio::time::sleep(POLL_INTERVAL).await;
        status = client.retry(async |client| client.call_balancer(&Call::Describe).await).await?;
    }
    Ok(status)
}

fn left(status: &Status) -> String {
    match status.remaining_count() {
        0 if !status.obstacles.is_empty() => "No move is possible now.".to_owned(),
        _ => format!("Left: {}.", report::remaining(status)),
    }
}

/// Prints advice for a command that does not wait.
pub(crate) fn advise(status: &Status, console: &mut Console) -> Result<(), Failure> {
    report::obstacles(status, console)?;
    console.line("`sordini balance --describe` shows the progress.")
}
