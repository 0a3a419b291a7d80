//! `sordini client-metrics`: the equivalent of `kafka-client-metrics.sh`.

use clap::Args;
use client::Client;
use serde_json::{Value, json};

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult,
    configs::{self, ConfigResourceType},
    not_together, one_action, usage,
};

/// The keys of a subscription, which the options `--interval`, `--match` and `--metrics` set.
const KEYS: [&str; 3] = ["interval.ms", "match", "metrics"];

#[derive(Debug, Args)]
pub struct ClientMetricsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Create or change a subscription
    #[arg(long)]
    alter: bool,
    /// Delete a subscription
    #[arg(long)]
    delete: bool,
    /// Describe one subscription, or all
    #[arg(long)]
    describe: bool,
    /// List the subscriptions
    #[arg(long)]
    list: bool,
    /// The name of the subscription
    #[arg(long, value_name = "name")]
    name: Option<String>,
    /// Use a new UUID as the name
    #[arg(long)]
    generate_name: bool,
    /// How often clients push, in milliseconds; empty resets it to 300000
    #[arg(long, value_name = "ms", allow_negative_numbers = true, value_parser = parse_interval)]
    interval: Option<String>,
    /// The clients, such as client_id=shop-.*; empty selects all
    #[arg(long = "match", value_name = "selector=regex,...")]
    selectors: Vec<String>,
    /// The prefixes of the metrics' names, or * for all
    #[arg(long, value_name = "prefix,...")]
    metrics: Vec<String>,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: ClientMetricsOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply_to("--list or --describe", options.list || options.describe, console)?;
    options.check()?;
    let client = &mut options
        .connection
        .guessing_if(options.list || options.describe)
        .open("sordini-client-metrics", console)
        .await?;
    if options.list {
        let names = configs::resource_names(ConfigResourceType::ClientMetrics, client).await?;
        if names.is_empty() {
            return console.line("");
        }
        return console.list(names);
    }
    if options.describe {
        return describe(options.name, client, console).await;
    }
    let (verb, values) = if options.alter {
        ("Altered", options.values())
    } else {
        ("Deleted", KEYS.map(|_| Some(String::new())))
    };
    let changes = KEYS.into_iter().zip(values).filter_map(|(key, value)| {
        Some(configs::change(key, Some(value?).filter(|it| !it.is_empty())))
    });
    let name = options.name.unwrap_or_else(crate::storage::random_id);
    configs::send_changes(ConfigResourceType::ClientMetrics, &name, changes.collect(), client)
        .await?;
    console.line(&format!("{verb} client metrics config for {name}."))
}

impl ClientMetricsOptions {
    fn check(&self) -> ToolResult {
        let delete = ("delete", self.delete);
        let describe = ("describe", self.describe);
        let list = ("list", self.list);
        one_action(
            &[self.alter, self.delete, self.describe, self.list],
            "--alter, --delete, --describe or --list.",
        )?;
        not_together(("name", self.name.is_some()), list)?;
        for option in [
            ("generate-name", self.generate_name),
            ("interval", self.interval.is_some()),
            ("match", !self.selectors.is_empty()),
            ("metrics", !self.metrics.is_empty()),
        ] {
            [delete, describe, list]
                .into_iter()
                .try_for_each(|action| not_together(option, action))?;
        }
        let interval = self.interval.as_deref().filter(|it| !it.is_empty());
        let mistake = if self.alter && self.name.is_some() == self.generate_name {
            "One of --name or --generate-name must be specified with --alter."
        } else if self.delete && self.name.is_none() {
            "A client metrics resource name must be specified with --delete."
        } else if interval.is_some_and(|it| it.parse::<i32>().is_err()) {
            "Invalid interval value. Enter an integer, or leave empty to reset."
        } else {
            return Ok(());
        };
        usage(mistake.to_owned())
    }

    /// Returns the value for each of [`KEYS`]. `None` leaves the key as it is, and an empty value deletes it.
    fn values(&self) -> [Option<String>; 3] {
        let joined = |values: &[String]| (!values.is_empty()).then(|| values.join(","));
        [self.interval.clone(), joined(&self.selectors), joined(&self.metrics)]
    }
}

fn parse_interval(text: &str) -> Result<String, String> {
    crate::units::setting_value("interval.ms", text)
}

async fn describe(
    name: Option<String>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mut names = configs::resource_names(ConfigResourceType::ClientMetrics, client).await?;
    if let Some(name) = name {
        if !names.contains(&name) {
            return console.notice(&format!(
                "The client metric resource {name} doesn't exist and doesn't have dynamic config."
            ));
        }
        names = vec![name];
    }
    for name in names {
        console.line(&format!("Client metrics configs for {name} are:"))?;
        let configs = configs::configs(ConfigResourceType::ClientMetrics, &name, client).await?;
        let values = configs.iter().map(|it| (it.name.as_str(), it.value.as_deref()));
        console.item(json!({"name": name, "configs": Value::from_iter(values)}));
        for config in configs {
            let value = config.value.unwrap_or_default();
            console.line(&format!("  {}={}", &*config.name, &*value))?;
        }
    }
    Ok(())
}
