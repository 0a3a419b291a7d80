//! `sordini metadata recover`: compares what is left of the metadata, and makes a new quorum from the newest source.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use chrono::DateTime;
use clap::{Args, Subcommand};
use config::Config;
use controller::quorum::recover::{self, RecoveryPlan, RecoverySource};
use protocol::records::control::{KRaftVersionFeature, VoterEndpoint, VoterNode};
use storage::{
    directory, disk,
    properties::{NodeIdentity, decode_uuid, encode_uuid},
};
use uuid::Uuid;

use crate::{ToolConsole, ToolError, ToolResult, refuse, table};

#[derive(Debug, Args)]
pub struct MetadataOptions {
    #[command(subcommand)]
    action: MetadataSubcommand,
}

#[derive(Debug, Subcommand)]
enum MetadataSubcommand {
    /// Make a new quorum from what is left of the metadata. Run it on stopped controllers. Without --confirm it changes nothing
    Recover(RecoverOptions),
}

#[derive(Debug, Args)]
struct RecoverOptions {
    /// The node's file
    #[arg(short, long, value_name = "server.properties")]
    config: PathBuf,
    /// Another source: a copy of a metadata folder, or a checkpoint file; may be repeated
    #[arg(long, value_name = "path")]
    from: Vec<PathBuf>,
    /// Recover from this one of the sources, as the table names it, although another is newer
    #[arg(long, value_name = "path")]
    source: Option<PathBuf>,
    /// How many recoveries this source has served, with this one. Epochs and producer ids jump that many times
    #[arg(long, value_name = "1-9", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    round: u8,
    /// The voters of the new quorum. The default is controller.quorum.voters, or else this node alone
    #[arg(long, value_name = "id[@host:port:directory-id],...", value_delimiter = ',')]
    voters: Vec<String>,
    /// Replace this node's metadata. A run without this option prints the token
    #[arg(long, value_name = "token")]
    confirm: Option<String>,
}

pub(super) fn run(options: MetadataOptions, console: &mut ToolConsole) -> ToolResult {
    let MetadataSubcommand::Recover(options) = options.action;
    let config = crate::storage::load(Some(options.config.clone()))?;
    let (identity, directory_id) = identify(&config)?;
    let sources = read_sources(&options, &config, &identity.cluster_id, console)?;
    // If several sources are equally new, the one that is listed first is taken.
    let Some(newest) = sources.iter().rev().max_by_key(|it| it.position()) else {
        return refuse(
            "This node has no metadata. Name copies of other nodes' metadata folders, or backups, with --from.",
        );
    };
    if options.confirm.is_none() {
        print_sources(&sources, console)?;
    }
    let chosen = choose(&sources, newest, options.source.as_deref())?;
    if options.confirm.is_none() {
        for line in risks(&sources, chosen, &config) {
            console.line(&line)?;
        }
    }
    let (voters, is_static) = voters(&options.voters, &config, chosen, directory_id)?;
    let plan =
        RecoveryPlan::new(chosen, &voters, is_static, options.round).map_err(ToolError::refused)?;
    if let Some(later) = sources.iter().find(|it| !plan.is_ahead_of(it)) {
        return refuse(format!(
            "{} comes from a recovery, and its epochs would be repeated. Give a higher --round. Nothing has been changed.",
            later.path.display()
        ));
    }
    let ids: Vec<i32> = voters.iter().map(|it| it.voter_id).collect();
    let Some(token) = &options.confirm else {
        let names: Vec<String> = voters.iter().map(|it| name_of(it, is_static)).collect();
        let is_own = chosen.path.parent() == Some(&config.metadata_log_dir);
        let path = quoted(&chosen.path.to_string_lossy());
        let flags = [
            (!is_own || ids != [config.node_id]).then(|| format!(" --from {path}")),
            options.source.is_some().then(|| format!(" --source {path}")),
            (1 < options.round).then(|| format!(" --round {}", options.round)),
        ];
        let from: String = flags.into_iter().flatten().collect();
        console.paragraph(&format!(
            "Nothing has been changed. Stop all controllers, and copy that source to each of the voters {ids:?} before you go \
             on. Then run this on each, with its own paths:"
        ))?;
        return console.paragraph(&format!(
            "  sordini metadata recover --config {}{from} --voters {} --confirm {}",
            quoted(&options.config.to_string_lossy()),
            quoted(&names.join(",")),
            plan.token()
        ));
    };
    if !ids.contains(&config.node_id) {
        return refuse(format!(
            "Node {} is not one of the voters {ids:?}. Nothing has been changed.",
            config.node_id
        ));
    }
    if token != plan.token() {
        return refuse(format!(
            "The token is {token}, and the source here, {}, gives {} with these voters. All voters need the same source and the \
             same options. If this node has been recovered already, it is ready. Otherwise compare the sources again, without \
             --confirm. Nothing has been changed.",
            chosen.path.display(),
            plan.token()
        ));
    }
    let kept = plan.install(&disk::real(), &config.metadata_log_dir, &identity);
    console.line(&format!(
        "Recovered node {}. Its former metadata is kept in {}. Start the voters {ids:?} when all of them are recovered. Do not start \
         another controller with its old metadata folder.",
        config.node_id,
        kept.map_err(ToolError::refused)?.display()
    ))
}

/// Returns the identity of this controller, and the id of its metadata directory. Fails unless it is stopped and formatted.
fn identify(config: &Config) -> ToolResult<(NodeIdentity, Uuid)> {
    let node_id = config.node_id;
    let home = &config.metadata_log_dir;
    let disk = disk::real();
    if !config.is_controller {
        return refuse(format!(
            "Node {node_id} is only a broker. Run the command on a controller."
        ));
    }
    if let Some(dir) =
        config.log_dirs.iter().chain([home]).find(|it| directory::is_in_use(&*disk, it))
    {
        return refuse(format!("A process uses {}. Stop node {node_id} first.", dir.display()));
    }
    let Some(cluster_id) = directory::cluster_id(&*disk, home).map_err(ToolError::refused)? else {
        return refuse(format!(
            "{} is not formatted. Run `sordini storage format --ignore-formatted --no-initial-controllers` with the cluster's id, which \
             is in the meta.properties of any other node.",
            home.display()
        ));
    };
    let directory_id = directory::id(&*disk, home).map_err(ToolError::refused)?;
    Ok((NodeIdentity { cluster_id, node_id }, directory_id.unwrap_or_default()))
}

fn read_sources(
    options: &RecoverOptions,
    config: &Config,
    cluster_id: &str,
    console: &mut ToolConsole,
) -> ToolResult<Vec<RecoverySource>> {
    let mut sources = Vec::new();
    let own = recover::own_folder(&*disk::real(), &config.metadata_log_dir)
        .map_err(ToolError::refused)?;
    if own.exists() {
        match RecoverySource::read(&own, cluster_id) {
            Ok(source) => sources.extend(source),
            // Damaged metadata may be the reason for the recovery, so the command goes on without it.
            Err(controller::error::Error::Corrupt(why)) => {
                console.error(&format!("This node's own metadata cannot be used: {why}"))
            }
            Err(err) => return Err(ToolError::refused(err)),
        }
    }
    // After an interrupted run, the node's folder is half replaced, and `own` is the copy of its former content.
    let replaced = own.with_file_name("__cluster_metadata-0").canonicalize().ok();
    let is_replaced = |path: &Path| replaced.is_some() && path.canonicalize().ok() == replaced;
    for path in &options.from {
        if is_replaced(path) || is_replaced(&path.join("__cluster_metadata-0")) {
            continue;
        }
        let source = RecoverySource::read(path, cluster_id).map_err(ToolError::refused)?;
        sources.push(source.ok_or_else(|| {
            ToolError::Refused(format!("{} has no metadata. Name a metadata folder, or a checkpoint file under its original name.", path.display()))
        })?);
    }
    Ok(sources)
}

/// Returns the source that `wanted` names, or else the newest. Fails if the newest lacks records that another source proves committed.
fn choose<'a>(
    sources: &'a [RecoverySource],
    newest: &'a RecoverySource,
    wanted: Option<&Path>,
) -> ToolResult<&'a RecoverySource> {
    if let Some(wanted) = wanted {
        let found = sources.iter().find(|it| it.path == wanted);
        return found.ok_or_else(|| {
            ToolError::Refused(format!(
                "--source: {} is not in the table of sources.",
                wanted.display()
            ))
        });
    }
    match sources.iter().find(|it| newest.position().1 < it.committed) {
        None => Ok(newest),
        Some(longer) => refuse(format!(
            "The sources have two histories. {} has the latest epoch, and {} has more committed records, as if the quorum had gone on \
             from a backup. Choose one with --source: the changes that only the other has are lost. Nothing has been changed.",
            newest.path.display(),
            longer.path.display()
        )),
    }
}

fn last_record_time(source: &RecoverySource) -> String {
    let time = DateTime::from_timestamp_millis(source.image.timestamp);
    table::or_dash(time.map(|it| format!("{}Z", it.naive_utc()).replace(' ', "T")))
}

fn print_sources(sources: &[RecoverySource], console: &mut ToolConsole) -> ToolResult {
    let row = |it: &RecoverySource| {
        let (epoch, end_offset) = it.position();
        vec![
            it.path.display().to_string(),
            epoch.to_string(),
            end_offset.to_string(),
            it.committed.to_string(),
            last_record_time(it),
            it.image.topic_count().to_string(),
        ]
    };
    let headings = ["SOURCE", "EPOCH", "END-OFFSET", "COMMITTED", "LAST-RECORD", "TOPICS"];
    let columns = headings.map(|it| table::growing(it, it.len()));
    let rows: Vec<_> = sources.iter().map(row).collect();
    console.table(&columns, &rows)?;
    console.line("")?;
    let mut damage = sources.iter().flat_map(|it| &it.damage);
    damage.try_for_each(|it| console.line(&format!("Skipped: {it}")))
}

/// Returns what a recovery from `chosen` may lose or wait for.
fn risks(sources: &[RecoverySource], chosen: &RecoverySource, config: &Config) -> Vec<String> {
    let is_newest = sources.iter().all(|it| it.position() <= chosen.position());
    let which = if is_newest { "newest" } else { "chosen" };
    let mut lines = vec![format!("The {which} source is {}.", chosen.path.display())];
    if !chosen.has_cluster_id {
        lines.push("It does not name its cluster. Check that it is this one's.".to_owned());
    }
    if chosen.committed < chosen.position().1 {
        lines.push(format!(
            "Its records from offset {} on may not have been committed. They are kept.",
            chosen.committed
        ));
    }
    lines.push(format!(
        "Changes after {} may be missing: topics, partitions, reassignments, settings, ACLs and credentials.",
        last_record_time(chosen)
    ));
    let others = sources.iter().flat_map(|it| it.image.topics());
    let others = others.filter(|it| chosen.image.topic_by_id(it.id).is_none());
    let others: BTreeSet<&str> = others.map(|it| &*it.name).collect();
    if !others.is_empty() {
        lines.push(format!(
            "Only other sources have these topics, which were deleted or are lost: {}",
            Vec::from_iter(others).join(", ")
        ));
    }
    let unknown = unknown_logs(config, chosen);
    if !unknown.is_empty() {
        lines.push(format!(
            "It does not know these logs on this node, which the broker will rename to *-stray and keep: {}",
            Vec::from_iter(unknown).join(", ")
        ));
    }
    let silent = recover::brokers_without_reports(chosen);
    if !silent.is_empty() {
        lines.push(format!(
            "The brokers {silent:?} ran Apache Kafka or an earlier release. Their partitions get leaders only when they run this one."
        ));
    }
    lines
}

/// Returns the partitions on this node's disks that `source` does not have here, or has under another topic id.
fn unknown_logs(config: &Config, source: &RecoverySource) -> BTreeSet<String> {
    let folders = config.log_dirs.iter().flat_map(fs::read_dir).flatten().flatten();
    let unknown = folders.filter_map(|folder| {
        let name = folder.file_name().into_string().ok()?;
        let (topic, index) = name.rsplit_once('-')?;
        let index: i32 = index.parse().ok()?;
        let text = fs::read_to_string(folder.path().join("partition.metadata")).unwrap_or_default();
        let id = text.lines().find_map(|it| decode_uuid(it.strip_prefix("topic_id:")?.trim()));
        let known = source.image.topic(topic).filter(|it| id.is_none_or(|id| id == it.id));
        let known = known.and_then(|it| it.partitions.get(&index));
        let is_known = known.is_some_and(|it| it.replicas.contains(&config.node_id));
        (!is_known && topic != "__cluster_metadata" && folder.path().is_dir()).then(|| name.clone())
    });
    unknown.collect()
}

/// Returns the voters that `names` select, by id, and whether the configuration says where they are.
fn voters(
    names: &[String],
    config: &Config,
    source: &RecoverySource,
    directory_id: Uuid,
) -> ToolResult<(Vec<VoterNode>, bool)> {
    let own = config.node_id;
    let mut configured: Vec<i32> = config.controller_quorum_voters.iter().map(|it| it.id).collect();
    configured.sort_unstable();
    let is_unlisted = configured.is_empty();
    if is_unlisted {
        configured.push(own);
    }
    let listener = config.controller_listener_name.as_deref().unwrap_or_default();
    let mut voters = Vec::new();
    for name in names {
        voters.push(parse(name, listener).ok_or_else(|| {
            ToolError::Refused(format!(
                "--voters: {name} is neither an id nor id@host:port:directory-id."
            ))
        })?);
    }
    if names.is_empty() {
        voters.extend(configured.iter().map(|id| voter(*id)));
    }
    voters.sort_by_key(|it| it.voter_id);
    let ids: Vec<i32> = voters.iter().map(|it| it.voter_id).collect();
    if ids.array_windows().any(|[id, next]| id == next) {
        return refuse("--voters names a node twice.");
    }
    let is_static = ids == configured
        && voters.iter().all(|it| it.endpoints.is_empty())
        && (!is_unlisted
            || config.controller_quorum_bootstrap_servers.is_empty()
            || source.image.kraft_version() == 0);
    if !is_static && source.image.kraft_version() == 0 {
        return refuse(format!(
            "This quorum is static. Name exactly the nodes {ids:?} in controller.quorum.voters of each of them, and only ids in --voters."
        ));
    }
    for voter in &mut voters {
        let id = voter.voter_id;
        let recorded = recover::recorded_voters(source).iter().find(|it| it.voter_id == id);
        if let Some(listed) =
            config.controller_quorum_voters.iter().find(|it| is_static && it.id == id)
        {
            // A static voter needs only its address. The first leader records the directory ids, of which some may be new.
            voter.endpoints = vec![endpoint(listener, &listed.host, listed.port)];
        } else if voter.endpoints.is_empty() {
            let endpoints = recorded.iter().flat_map(|it| &it.endpoints);
            voter.endpoints = endpoints.filter(|it| it.name == listener).cloned().collect();
            let recorded = recorded.map(|it| it.voter_directory_id);
            voter.voter_directory_id =
                if id == own { directory_id } else { recorded.unwrap_or_default() };
        }
        if !is_static && (voter.endpoints.is_empty() || voter.voter_directory_id.is_nil()) {
            return refuse(format!(
                "The source does not describe node {id}. Name it as {id}@host:port:directory-id, with the directory.id in its meta.properties."
            ));
        }
        if !is_static && id == own && voter.voter_directory_id != directory_id {
            return refuse(format!(
                "Node {own} has the directory id {}. Name that in --voters, and begin again without --confirm.",
                encode_uuid(directory_id)
            ));
        }
    }
    Ok((voters, is_static))
}

fn voter(voter_id: i32) -> VoterNode {
    VoterNode {
        voter_id,
        k_raft_version_feature: KRaftVersionFeature {
            min_supported_version: 0,
            max_supported_version: 1,
        },
        ..VoterNode::default()
    }
}

fn endpoint(listener: &str, host: &str, port: u16) -> VoterEndpoint {
    VoterEndpoint { name: listener.to_owned(), host: host.to_owned(), port }
}

fn parse(name: &str, listener: &str) -> Option<VoterNode> {
    let (id, place) = name.split_once('@').map_or((name, None), |(id, it)| (id, Some(it)));
    let mut voter = voter(id.parse().ok().filter(|id| 0 <= *id)?);
    if let Some(place) = place {
        let (address, directory_id) = place.rsplit_once(':')?;
        let (host, port) = address.rsplit_once(':')?;
        let host = Some(host.trim_matches(['[', ']'])).filter(|it| !it.is_empty())?;
        voter.endpoints = vec![endpoint(listener, host, port.parse().ok()?)];
        voter.voter_directory_id = decode_uuid(directory_id)?;
    }
    Some(voter)
}

/// Formats a voter as `--voters` takes it.
fn name_of(voter: &VoterNode, is_static: bool) -> String {
    match voter.endpoints.first().filter(|_| !is_static) {
        Some(it) => format!(
            "{}@{}:{}:{}",
            voter.voter_id,
            it.host,
            it.port,
            encode_uuid(voter.voter_directory_id)
        ),
        None => voter.voter_id.to_string(),
    }
}

/// Quotes a word for a shell, if it needs that.
fn quoted(word: &str) -> String {
    if word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-@:,".contains(it)) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}
