//! The common part of `producer-perf-test` and `consumer-perf-test`.

use std::path::PathBuf;

use client::{ClientSettings, Metric};

use crate::{ConnectionOptions, ToolConsole, ToolResult, usage};

/// The "MB" of Kafka's tools.
pub(super) const MEGABYTE: f64 = 1024.0 * 1024.0;

/// Returns the client properties of the command line, in their order. Kafka's performance tools refuse a word without `=`, unlike its
/// console tools.
pub(super) fn properties(
    connection: &ConnectionOptions,
    file: Option<&PathBuf>,
    pairs: &[String],
) -> ToolResult<Vec<(String, String)>> {
    match pairs.iter().find(|pair| !pair.contains('=')) {
        Some(word) => usage(format!("Invalid property: {word}")),
        None => connection.given_properties(file, pairs),
    }
}

/// Removes a key from the properties. Returns the value that would have applied.
pub(super) fn take(properties: &mut Vec<(String, String)>, key: &str) -> Option<String> {
    let taken = properties.extract_if(.., |(it, _)| it == key).last();
    taken.map(|(_, value)| value.trim().to_owned())
}

/// Warns of each property that has no effect, so that the user does not credit the result to it.
pub(super) fn warn_of_unused(settings: &ClientSettings, console: &mut ToolConsole) -> ToolResult {
    for key in settings.unused()? {
        console.error(&format!("Warning: the property {key} has no effect."));
    }
    Ok(())
}

pub(super) fn print_metrics(
    group: &str,
    client_id: &str,
    metrics: &[Metric],
    console: &mut ToolConsole,
) -> ToolResult {
    let full = |name: &str| format!("{group}:{name}:{{client-id={client_id}}}");
    let width = metrics.iter().map(|(name, _)| full(name).len()).max();
    let width = width.unwrap_or(0);
    console.paragraph(&format!("{:width$}   Value", "Metric Name"))?;
    for (name, value) in metrics {
        console.line(&format!("{:width$} : {value:.3}", full(name)))?;
    }
    Ok(())
}

/// Returns `amount / base`, or 0 if the base is 0 because no time has passed or no record has been counted.
pub(super) fn ratio(amount: f64, base: f64) -> f64 {
    if 0.0 < base { amount / base } else { 0.0 }
}
