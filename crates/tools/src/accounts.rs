//! `sordini accounts`: makes SCRAM accounts and ACLs agree with a directory.
//!
//! The tool reads all [`files`], then the [`cluster`], makes a [`plan`], and applies it. It removes only what has a [`marker`].

mod cluster;
mod files;
mod marker;
mod plan;

use std::path::PathBuf;

use clap::Args;
use security::sasl::client::SaslCredentials;

use self::plan::{Plan, Policy, Step};
use crate::{Connection, Failure, console::Console, refuse, required};

#[derive(Debug, Args)]
pub struct Options {
    #[command(flatten)]
    connection: Connection,
    /// Has a subdirectory for each account, with the files username, password and optionally acls
    #[arg(long, value_name = "directory")]
    directory: Option<PathBuf>,
    /// Print the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Also remove this tool's own accounts and ACLs that the files no longer have
    #[arg(long)]
    prune: bool,
    /// Count the accounts and ACLs of the files as this tool's own, even if they existed before
    #[arg(long)]
    adopt: bool,
}

pub(super) async fn run(options: Options, console: &mut Console) -> Result<(), Failure> {
    let wanted = match files::read(required(options.directory.as_deref(), "directory")?) {
        Ok(wanted) => wanted,
        Err(errors) => {
            errors.iter().for_each(|error| console.error(error));
            return refuse("Nothing was changed.");
        }
    };
    let mut client = options.connection.open("sordini-accounts", console).await?;
    if options.prune
        && matches!(client.sasl_credentials(), Some(SaslCredentials::Scram { by_token: true, .. }))
    {
        return refuse(
            "--prune could remove the owner of this delegation token. Authenticate with a password.",
        );
    }
    let policy = Policy {
        prunes: options.prune,
        adopts: options.adopt,
        caller: client.sasl_credentials().map(|credentials| credentials.user().to_owned()),
    };
    let found = cluster::read(&mut client, &wanted).await?;
    let Plan { steps, warnings } = plan::make(&wanted, &found, &policy);
    for warning in warnings {
        console.error(&format!("warning: {warning}"));
    }
    let mut count = 0;
    for step in steps {
        if !options.dry_run {
            cluster::apply(&mut client, &step).await?;
        }
        for line in lines(&step) {
            count += 1;
            // A closed pipe ends a tool with success, so it must not end this one half way.
            let _ = console.line(&line).and_then(|()| console.flush());
        }
    }
    console.line(&match (count, options.dry_run) {
        (0, _) => "Nothing to change.".to_owned(),
        (_, true) => format!("Changes: {count}. This was a dry run, so none was made."),
        (_, false) => format!("Changes: {count}."),
    })
}

/// A marker gets a line only where it is the whole change.
fn lines(step: &Step<'_>) -> Vec<String> {
    let each = |verb, acls: &[_]| acls.iter().map(|acl| format!("{verb} ACL: {acl}")).collect();
    match step {
        Step::AdoptUser(user) => vec![format!("adopt account: {user}")],
        Step::AddPassword(user, hash, _) => {
            vec![format!("add {} password: {user}", hash.mechanism())]
        }
        Step::SetPassword(user, hash, _) => {
            vec![format!("set {} password: {user}", hash.mechanism())]
        }
        Step::RemovePassword(user, hash) => {
            vec![format!("remove {} password: {user}", hash.mechanism())]
        }
        Step::AdoptAcls(acls) => each("adopt", acls),
        Step::AddAcls(acls) => each("add", acls),
        Step::RemoveAcls(acls) => each("remove", acls),
        Step::MarkUser(_) | Step::UnmarkUser(_) | Step::MarkAcls(_) | Step::UnmarkAcls(_) => {
            Vec::new()
        }
    }
}
