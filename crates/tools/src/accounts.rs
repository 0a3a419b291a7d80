//! `sordini accounts`: makes SCRAM accounts and ACLs agree with a directory.
//!
//! The tool reads all [`files`], then the [`cluster`], makes a [`plan`], and applies it. It removes only what has a [`marker`].

mod cluster;
mod files;
mod marker;
mod plan;

use std::path::PathBuf;

use clap::Args;
use security::sasl::{client::SaslCredentials, scram::ScramHash};
use serde_json::{Value, json};

use self::plan::{AccountsPlan, AccountsStep, OwnershipPolicy};
use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult, acls::AclBinding, refuse, required,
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
    let wanted = match files::read(required(options.directory.as_deref(), "directory")?) {
        Ok(wanted) => wanted,
        Err(errors) => {
            errors.iter().for_each(|error| console.error(error));
            return refuse("Nothing was changed.");
        }
    };
    // An empty directory must not prune everything by accident: Docker mounts one in the place of a missing directory.
    if options.prune && wanted.passwords.is_empty() && !options.allow_empty {
        return refuse(
            "The directory has no account, so --prune would remove all that this tool owns. Add --allow-empty to do that.",
        );
    }
    let mut client = options.connection.open("sordini-accounts", console).await?;
    if options.prune
        && matches!(client.sasl_credentials(), Some(SaslCredentials::Scram { by_token: true, .. }))
    {
        return refuse(
            "--prune could remove the owner of this delegation token. Authenticate with a password.",
        );
    }
    let policy = OwnershipPolicy {
        prunes: options.prune,
        adopts: options.adopt,
        caller: client.sasl_credentials().map(|credentials| credentials.user().to_owned()),
    };
    let found = cluster::read(&mut client, &wanted).await?;
    let AccountsPlan { steps, warnings } = plan::make(&wanted, &found, &policy);
    for warning in warnings {
        console.error(&format!("warning: {warning}"));
    }
    let mut count = 0;
    for step in steps {
        if !options.dry_run {
            cluster::apply(&mut client, &step).await?;
        }
        for (line, change) in changes(&step) {
            count += 1;
            console.item(change);
            // A closed pipe would end the tool with exit code 0 and half of the steps undone, so the error is ignored.
            let _ = console.line(&line).and_then(|()| console.flush());
        }
    }
    console.line(&match (count, options.dry_run) {
        (0, _) => "Nothing to change.".to_owned(),
        (_, true) => format!("Changes: {count}. This was a dry run, so none was made."),
        (_, false) => format!("Changes: {count}."),
    })
}

/// Returns the changes of a step, as text and as JSON. Writing a marker counts as a change only if it adopts an account or an ACL.
fn changes(step: &AccountsStep<'_>) -> Vec<(String, Value)> {
    let account = |verb: &str, user: &str, hash: Option<ScramHash>| {
        let mechanism = hash.map(ScramHash::mechanism);
        let subject = mechanism.map_or("account".to_owned(), |it| format!("{it} password"));
        let change = json!({"action": verb, "user": user, "mechanism": mechanism, "acl": null});
        vec![(format!("{verb} {subject}: {user}"), change)]
    };
    let each = |verb: &str, acls: &[&AclBinding]| {
        let change = |acl: &AclBinding| json!({"action": verb, "user": null, "mechanism": null, "acl": acl.json()});
        acls.iter().map(|acl| (format!("{verb} ACL: {acl}"), change(acl))).collect()
    };
    match step {
        AccountsStep::AdoptUser(user) => account("adopt", user, None),
        AccountsStep::AddPassword(user, hash, _) => account("add", user, Some(*hash)),
        AccountsStep::SetPassword(user, hash, _) => account("set", user, Some(*hash)),
        AccountsStep::RemovePassword(user, hash) => account("remove", user, Some(*hash)),
        AccountsStep::AdoptAcls(acls) => each("adopt", acls),
        AccountsStep::AddAcls(acls) => each("add", acls),
        AccountsStep::RemoveAcls(acls) => each("remove", acls),
        AccountsStep::MarkUser(_)
        | AccountsStep::UnmarkUser(_)
        | AccountsStep::MarkAcls(_)
        | AccountsStep::UnmarkAcls(_) => Vec::new(),
    }
}
