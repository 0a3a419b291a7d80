//! `sordini export`: prints a cluster's [definition](crate::definition) as the YAML that `sordini apply` reads.
//!
//! Nothing is printed before the whole cluster has been read, so a failure leaves no file that looks complete.

use clap::Args;

use crate::{
    ConnectionOptions, ToolConsole, ToolResult,
    definition::{
        ClusterClients, print,
        read::{self, ExportSection, ExportSelection},
    },
    topic_filter::TopicFilter,
    usage,
};

#[derive(Debug, Args)]
pub struct ExportOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Only these kinds of things
    #[arg(long, value_name = "kind,...", value_delimiter = ',')]
    only: Vec<ExportSection>,
    /// Only what has such a name; a regular expression. An ACL has the names of its resource and its user
    #[arg(long, value_name = "names")]
    name: Option<String>,
    /// Add the accounts' salted credentials, for another sordini cluster. Keep the output as secret as the passwords
    #[arg(long)]
    credentials: bool,
    /// The schema registry's URLs; by default schema.registry.url of --command-config
    #[arg(long, value_name = "url,...")]
    registry: Option<String>,
}

pub(super) async fn run(options: ExportOptions, console: &mut ToolConsole) -> ToolResult {
    if options.credentials
        && !options.only.is_empty()
        && !options.only.contains(&ExportSection::Accounts)
    {
        return usage("--credentials needs accounts among the kinds of --only.");
    }
    let names = options.name.as_deref().map(|it| TopicFilter::new(it, false)).transpose()?;
    let connection = options.connection.guessing();
    let registry = connection.named_registry(options.registry.as_deref())?;
    if registry.is_none() && options.only.contains(&ExportSection::Subjects) {
        return usage("--only subjects needs --registry URL.");
    }
    let mut clients =
        ClusterClients { brokers: connection.open("sordini-export", console).await?, registry };
    let selection =
        ExportSelection { sections: options.only, names, has_credentials: options.credentials };
    let export = read::for_export(&mut clients, &selection).await?;
    for warning in &export.warnings {
        console.error(&format!("warning: {warning}"));
    }
    console.bytes(print::yaml(&export.definition).as_bytes())
}
