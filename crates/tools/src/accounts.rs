//! `sordini accounts`: makes SCRAM accounts and ACLs agree with a directory.
//!
//! The tool reads its [`files`] into a [definition](crate::definition), and applies that as `sordini apply` does, with markers of its own.

mod files;

use std::path::PathBuf;

use clap::Args;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult,
    apply::{ApplyRun, fail_with},
    definition::{ClusterClients, marker::MarkerOwner},
    refuse, required,
};

#[derive(Debug, Args)]
pub struct AccountsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Has a subdirectory for each account, with the files username, password and optionally acls
    #[arg(long, value_name = "directory")]
    directory: Option<PathBuf>,
    /// Print the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Also remove this tool's own accounts and ACLs that the files no longer have
    #[arg(long)]
    prune: bool,
    /// Let --prune run although the directory has no account
    #[arg(long)]
    allow_empty: bool,
    /// Count the accounts and ACLs of the files as this tool's own, even if they existed before
    #[arg(long)]
    adopt: bool,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: AccountsOptions, console: &mut ToolConsole) -> ToolResult {
    options.json.apply_to("--dry-run", options.dry_run, console)?;
    let directory = files::read(required(options.directory.as_deref(), "directory")?);
    for file in &directory.ignored {
        console.error(&format!(
            "warning: {} is ignored. An account has only the files username, password and acls.",
            file.display()
        ));
    }
    if !directory.errors.is_empty() {
        return fail_with(&directory.errors, console);
    }
    // An empty directory must not prune everything by accident: Docker mounts one in the place of a missing directory.
    if options.prune && directory.wanted.is_empty() && !options.allow_empty {
        return refuse(
            "The directory has no account, so --prune would remove all that this tool owns. Add --allow-empty to do that.",
        );
    }
    let brokers = options.connection.open("sordini-accounts", console).await?;
    let run = ApplyRun {
        owner: MarkerOwner::of_accounts(),
        prunes: options.prune,
        adopts: options.adopt,
        is_dry: options.dry_run,
        consent: None,
    };
    let mut clients = ClusterClients { brokers, registry: None };
    run.reconcile(&mut clients, &directory.wanted, console).await.map(drop)
}
