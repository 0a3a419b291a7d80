//! `sordini cluster-mirrors`: copies the topics of another cluster with their offsets, and fails over to the copies.
//!
//! The options are those of KIP-1279. The command talks only to the cluster that has the copies, whose brokers connect to the source.

mod config_file;
mod report;

use std::path::PathBuf;

use clap::Args;
use client::{
    Client,
    mirrors::{
        CreateMirror, DeleteMirror, DescribeMirror, DrainMirror, ListMirrors, PartitionState,
        StartMirror, StopMirror,
    },
};

use self::config_file::MirrorConfigFile;
use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolResult, one_action, refuse, required, usage,
};

#[derive(Debug, Args)]
pub struct ClusterMirrorsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The name of the mirror
    #[arg(long, value_name = "name")]
    mirror: Option<String>,
    /// Store or replace the mirror's connection to its source
    #[arg(long)]
    create: bool,
    /// Copy the source's topics that match --topics, now and later. A topic that exists here needs its exact name, or --take-over
    #[arg(long)]
    start: bool,
    /// Stop copying the topics that match --topics, and make them writable. The source is not needed
    #[arg(long)]
    stop: bool,
    /// Print the offsets, lags and errors of a mirror, or of all, and the recovery point
    #[arg(long)]
    describe: bool,
    /// List the mirrors
    #[arg(long)]
    list: bool,
    /// Delete a mirror whose topics are all stopped. The topics stay
    #[arg(long)]
    delete: bool,
    /// With --create: the source's bootstrap.servers, the client properties for TLS and SASL, groups.include and groups.exclude
    #[arg(long, value_name = "file")]
    mirror_config: Option<PathBuf>,
    /// With --start and --stop: a regular expression for whole topic names. Commas separate alternatives
    #[arg(long, value_name = "regex")]
    topics: Option<String>,
    /// With --start: the topics to leave out
    #[arg(long, value_name = "regex")]
    exclude: Option<String>,
    /// With --start: also turn the matching topics that exist here into copies, as a failback needs. They then refuse producers
    #[arg(long)]
    take_over: bool,
    /// With --stop: first wait until the source is idle and everything is copied, for up to default.api.timeout.ms (60 s)
    #[arg(long)]
    drain: bool,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: ClusterMirrorsOptions, console: &mut ToolConsole) -> ToolResult {
    options.check()?;
    let only_reads = options.describe || options.list;
    options.json.apply_to("--describe, --list or --stop", only_reads || options.stop, console)?;
    let connection = options.connection.guessing_if(only_reads);
    let client = &mut connection.open("sordini-cluster-mirrors", console).await?;
    if options.create {
        create(&options, client, console).await
    } else if options.start {
        start(&options, client, console).await
    } else if options.stop {
        stop(&options, client, console).await
    } else if options.delete {
        let mirror = options.mirror()?;
        client.call_mirrors(&DeleteMirror { mirror: mirror.clone() }).await?;
        console.line(&format!("Deleted mirror {mirror}."))
    } else if options.list {
        report::list(&client.call_mirrors(&ListMirrors {}).await?, console)
    } else {
        describe(&options, client, console).await
    }
}

impl ClusterMirrorsOptions {
    fn check(&self) -> ToolResult {
        one_action(
            &[self.create, self.start, self.stop, self.describe, self.list, self.delete],
            "--create, --start, --stop, --describe, --list or --delete",
        )?;
        // Each row below has an option, whether it is given, whether the action needs it, and whether the action accepts it.
        let names_topics = self.start || self.stop;
        for (option, is_given, is_needed, is_taken) in [
            ("mirror", self.mirror.is_some(), !self.list && !self.describe, !self.list),
            ("mirror-config", self.mirror_config.is_some(), self.create, self.create),
            ("topics", self.topics.is_some(), names_topics, names_topics),
            ("exclude", self.exclude.is_some(), false, self.start),
            ("take-over", self.take_over, false, self.start),
            ("drain", self.drain, false, self.stop),
        ] {
            if is_needed {
                required(is_given.then_some(&()), option)?;
            } else if is_given && !is_taken {
                return usage(format!("Option \"[{option}]\" can't be used with this action."));
            }
        }
        Ok(())
    }

    fn mirror(&self) -> ToolResult<String> {
        required(self.mirror.as_ref(), "mirror").cloned()
    }

    fn topics(&self) -> ToolResult<String> {
        required(self.topics.as_deref(), "topics").map(topic_pattern)
    }
}

async fn create(
    options: &ClusterMirrorsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mirror = options.mirror()?;
    let file = required(options.mirror_config.as_ref(), "mirror-config")?;
    let MirrorConfigFile { connection, ignored_keys } = MirrorConfigFile::read(file)?;
    let call = CreateMirror { mirror: mirror.clone(), connection };
    let created = client.call_mirrors(&call).await?;
    let done = if created.was_replaced { "Replaced the connection of" } else { "Created" };
    console.line(&format!("{done} mirror {mirror}."))?;
    if !ignored_keys.is_empty() {
        let keys = ignored_keys.join(", ");
        warn(
            &[format!("These settings have no effect on a mirror, and were left out: {keys}")],
            console,
        )?;
    }
    warn(&created.warnings, console)
}

async fn start(
    options: &ClusterMirrorsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let mirror = options.mirror()?;
    let exclude = options.exclude.as_deref().map(topic_pattern);
    let call = StartMirror {
        mirror: mirror.clone(),
        topics: options.topics()?,
        exclude,
        takes_over: options.take_over,
    };
    let started = client.call_mirrors(&call).await?;
    console.line(&format!("Started mirror {mirror}."))?;
    for (topics, how) in [(&started.new, "from the start"), (&started.resumed, "from the end here")]
    {
        if !topics.is_empty() {
            let names = topics.join(", ");
            console.line(&format!("Copying {} topic(s) {how}: {names}", topics.len()))?;
        }
    }
    warn(&started.warnings, console)
}

async fn stop(
    options: &ClusterMirrorsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let (mirror, topics) = (options.mirror()?, options.topics()?);
    if options.drain {
        console.notice("Waiting until the source is idle and everything is copied.")?;
        console.flush()?;
        let call = DrainMirror { mirror: mirror.clone(), topics: topics.clone() };
        client.call_mirrors(&call).await?;
    }
    let stopped = client.call_mirrors(&StopMirror { mirror, topics }).await?;
    console.document(&report::json(&stopped));
    report::stop(&stopped, console)?;
    match stopped.partitions.len() - stopped.count(PartitionState::Stopped) {
        0 => console.paragraph("The topics are stopped, and take writes."),
        count => refuse(format!(
            "The topics are stopped, but {count} partition(s) take no writes yet. Repeat the command without --drain to wait for them."
        )),
    }
}

async fn describe(
    options: &ClusterMirrorsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let names = match &options.mirror {
        Some(name) => vec![name.clone()],
        None => {
            let all = client.call_mirrors(&ListMirrors {}).await?;
            all.into_iter().map(|it| it.name).collect()
        }
    };
    for (at, mirror) in names.into_iter().enumerate() {
        let description = client.call_mirrors(&DescribeMirror { mirror }).await?;
        if 0 < at {
            console.line("")?;
        }
        console.item(report::json(&description));
        report::describe(&description, console)?;
    }
    Ok(())
}

fn warn(warnings: &[String], console: &mut ToolConsole) -> ToolResult {
    warnings.iter().try_for_each(|it| console.line(&format!("WARNING: {it}")))
}

/// Returns the regular expression for `--topics` or `--exclude`, in which a topic's name means only that topic.
fn topic_pattern(option: &str) -> String {
    crate::topic_filter::with_exact_names(&alternatives(option))
}

/// Replaces the commas between alternatives by `|`, and drops the spaces around each alternative. A comma in a repetition such as `{1,3}`
/// or in a class such as `[,]` stays.
fn alternatives(pattern: &str) -> String {
    let mut is_enclosed = false;
    let is_separator = |c: char| {
        is_enclosed = matches!(c, '{' | '[') || is_enclosed && !matches!(c, '}' | ']');
        matches!(c, ',' | '|') && !is_enclosed
    };
    Vec::from_iter(pattern.split(is_separator).map(str::trim)).join("|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_separate_alternatives_except_in_a_repetition_or_a_class() {
        assert_eq!(alternatives(r"orders, log-\d{1,3},a.*"), r"orders|log-\d{1,3}|a.*");
        assert_eq!(alternatives("night shift | a[,]b "), "night shift|a[,]b");
    }
}
