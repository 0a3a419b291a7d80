//! `sordini apply`: makes a cluster agree with the YAML files of its [definition](crate::definition).
//!
//! Every check and every question comes before the first change. `sordini accounts` shares [`ApplyRun`].

use std::path::PathBuf;

use clap::Args;
use security::sasl::client::SaslCredentials;

use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult,
    definition::{
        ClusterClients, ClusterDefinition, execute, files,
        marker::MarkerOwner,
        plan::{self, ClusterPlan, OwnershipPolicy, TopicRisk},
        preflight, read,
        step::PlanStep,
    },
    refuse,
    topic_filter::TopicFilter,
};

/// The exit code of `--check` if the cluster differs from the files. Any failure has 1.
const DIFFERS: u8 = 2;

/// The number of errors, and of changes that need a consent, that are printed.
const LISTED_MAX: usize = 100;

#[derive(Debug, Args)]
pub struct ApplyOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// YAML files, such as `sordini export` prints; - is standard input
    #[arg(value_name = "file", required = true)]
    files: Vec<PathBuf>,
    /// Print the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Like --dry-run, and exit with 2 if the cluster differs from the files
    #[arg(long)]
    check: bool,
    /// Also remove what earlier runs have created and the files no longer have
    #[arg(long)]
    prune: bool,
    /// Let --prune run although the files define nothing
    #[arg(long, requires = "prune")]
    allow_empty: bool,
    /// Count all that the files define as this tool's own, even if it existed before
    #[arg(long)]
    adopt: bool,
    /// The topics that may be deleted, keep fewer records, or get partitions although they are compacted; a regular expression
    #[arg(long, value_name = "topics")]
    consent: Option<String>,
    /// A name for these files, where several sets of files share a cluster. --prune removes only what has this owner
    #[arg(long, value_name = "name")]
    owner: Option<MarkerOwner>,
    /// The schema registry's URLs; by default schema.registry.url of --command-config
    #[arg(long, value_name = "url,...")]
    registry: Option<String>,
    #[command(flatten)]
    json: JsonFlag,
}

/// The choices of one run of `apply` or `accounts`.
pub(super) struct ApplyRun {
    pub(super) owner: MarkerOwner,
    pub(super) prunes: bool,
    pub(super) adopts: bool,
    pub(super) is_dry: bool,
    /// The topics whose risks the user accepts.
    pub(super) consent: Option<TopicFilter>,
}

pub(super) async fn run(options: ApplyOptions, console: &mut ToolConsole) -> ToolResult {
    let is_dry = options.dry_run || options.check;
    options.json.apply_to("--dry-run or --check", is_dry, console)?;
    let consent = options.consent.as_deref().map(|it| TopicFilter::new(it, false)).transpose()?;
    let refuses_empty = options.prune && !options.allow_empty;
    let wanted =
        files::read(&options.files, refuses_empty).or_else(|errors| fail_with(&errors, console))?;
    if refuses_empty && wanted.is_empty() {
        return refuse(
            "The files define nothing, so --prune would remove all that this tool owns. Add --allow-empty to do that.",
        );
    }
    let connection = options.connection.guessing_if(is_dry);
    let registry = connection.named_registry(options.registry.as_deref())?;
    let mut clients =
        ClusterClients { brokers: connection.open("sordini-apply", console).await?, registry };
    let owner = options.owner.unwrap_or_else(MarkerOwner::of_apply);
    let run = ApplyRun { owner, prunes: options.prune, adopts: options.adopt, is_dry, consent };
    let differs = run.reconcile(&mut clients, &wanted, console).await?;
    if options.check && differs { Err(ToolError::Reported(DIFFERS)) } else { Ok(()) }
}

/// Prints the errors that were found before any change, and fails.
pub(super) fn fail_with<T>(errors: &[String], console: &mut ToolConsole) -> ToolResult<T> {
    print_list(errors.iter().cloned(), console);
    refuse("Nothing was changed.")
}

impl ApplyRun {
    /// Makes the cluster agree with `wanted`, and prints the changes. Returns whether the two differed.
    pub(super) async fn reconcile(
        self,
        clients: &mut ClusterClients,
        wanted: &ClusterDefinition,
        console: &mut ToolConsole,
    ) -> ToolResult<bool> {
        let Self { owner, prunes, adopts, is_dry, consent } = self;
        let credentials = clients.brokers.sasl_credentials();
        if prunes && matches!(credentials, Some(SaslCredentials::Scram { by_token: true, .. })) {
            return refuse(
                "--prune could remove the owner of this delegation token. Authenticate with a password.",
            );
        }
        let policy = OwnershipPolicy {
            owner,
            prunes,
            adopts,
            caller: credentials.map(|it| it.user().to_owned()),
        };
        let found = read::for_plan(clients, wanted, &policy.owner).await?;
        let plan =
            plan::make(wanted, &found, &policy).or_else(|errors| fail_with(&errors, console))?;
        let mut refusals = preflight::check(&mut clients.brokers, &plan).await?;
        refusals.retain(|it| !(is_dry && preflight::is_denial(it)));
        if !refusals.is_empty() {
            return fail_with(&Vec::from_iter(refusals.iter().map(ToString::to_string)), console);
        }
        for warning in plan.warnings.iter().chain(&plan.shortfalls) {
            console.error(&format!("warning: {warning}"));
        }
        let is_open =
            |risk: &&TopicRisk| !consent.as_ref().is_some_and(|it| it.matches(&risk.topic, false));
        obtain_consent(&Vec::from_iter(plan.risks.iter().filter(is_open)), is_dry, console)?;
        let count = match is_dry {
            true => print_plan(&plan, console),
            false => carry_out(clients, &policy.owner, &plan, console).await?,
        };
        let summary = match (count, plan.shortfalls.len()) {
            (0, 0) => "Nothing to change.".to_owned(),
            (0, open) => format!("Nothing can be changed, but {open} difference(s) remain."),
            _ if is_dry => format!("Changes: {count}. This was a dry run, so none was made."),
            _ => format!("Changes: {count}."),
        };
        // A closed output must not hide the verdict of `--check`.
        let _ = console.line(&summary);
        Ok(0 < count || !plan.shortfalls.is_empty())
    }
}

/// Fails unless the user accepts these risks, which `--consent` does not cover. A dry run only names them.
fn obtain_consent(risks: &[&TopicRisk], is_dry: bool, console: &mut ToolConsole) -> ToolResult {
    let Some(first) = risks.first() else { return Ok(()) };
    print_list(risks.iter().map(|it| it.why.clone()), console);
    let advice = format!("Name the topics that you consent to, as in --consent {}.", first.topic);
    if is_dry {
        console.error(&advice);
        Ok(())
    } else if console.is_interactive() {
        console.confirm("Make these changes too?")
    } else {
        refuse(format!("Nothing was changed. {advice}"))
    }
}

/// Returns the number of changes.
fn print_plan(plan: &ClusterPlan, console: &mut ToolConsole) -> usize {
    let changes = Vec::from_iter(plan.steps.iter().flat_map(PlanStep::changes));
    // The document is printed whatever the exit code is, which is the verdict of `--check`.
    console.document(&serde_json::Value::from_iter(changes.iter().map(|it| it.json.clone())));
    let _ = changes.iter().try_for_each(|it| console.line(&it.text));
    changes.len()
}

/// Prints each change when it has been made, and returns their number.
async fn carry_out(
    clients: &mut ClusterClients,
    owner: &MarkerOwner,
    plan: &ClusterPlan,
    console: &mut ToolConsole,
) -> ToolResult<usize> {
    let progress = console.progress("Applying steps", Some(plan.steps.len() as u64));
    let mut count = 0;
    for step in &plan.steps {
        execute::step(clients, owner, step).await?;
        progress.advance(1);
        let changes = step.changes();
        count += changes.len();
        // A closed pipe would end the tool with exit code 0 and half of the steps undone, so the error is ignored.
        let _ =
            changes.iter().try_for_each(|it| console.line(&it.text)).and_then(|()| console.flush());
    }
    if plan.steps.iter().any(|it| matches!(it, PlanStep::SetFactor(_))) {
        console.error(
            "The balancer changes the replicas. `sordini balance --describe` shows the progress.",
        );
    }
    Ok(count)
}

fn print_list(lines: impl ExactSizeIterator<Item = String>, console: &mut ToolConsole) {
    let left_out = lines.len().saturating_sub(LISTED_MAX);
    lines.take(LISTED_MAX).for_each(|line| console.error(&line));
    if 0 < left_out {
        console.error(&format!("There are {left_out} more."));
    }
}
