//! `sordini tiered restore`: a new topic from the objects of an old one.
//!
//! ```text
//! create the topic, closed to writes -> copy all objects -> write their metadata -> wait for the leaders -> allow writes
//! ```
//!
//! The old objects are only read. The copies lie under the new topic's id, so a cluster that still uses the old ones is not affected.
//!
//! A repeated command finds its step in the cluster. Without metadata it plans again, keeps the copies that fit and deletes the others.
//! Once any metadata exists, a leader may have started its log after those segments, and the new topic's own objects are the plan.

mod plan;
mod source;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::PathBuf,
    time::{Duration, Instant},
};

use clap::Args;
use client::{refused, topic_name};
use config::Sources;
use futures_util::{StreamExt, TryStreamExt, stream};
use kafka_protocol::messages::{
    CreateTopicsRequest,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    incremental_alter_configs_request::AlterableConfig,
};
use tiered::{
    bucket::{self, Bucket, ListedSegment},
    restoring::{self, NO_WRITES, RestoreTarget, RestoredContent, RestoredSegment},
    segment::RemoteSegment,
};
use uuid::Uuid;

use self::plan::RestorePlan;
use super::{
    CommonOptions, ENABLE, TieredSession, check_name,
    cluster::TIERED,
    conclude, counted, open_bucket, parse_id,
    survey::{SurveyedTopic, TieringSurvey},
};
use crate::{
    ToolConsole, ToolError, ToolResult,
    configs::{ConfigResourceType, alter_request},
    refuse,
};

/// The settings of the new topic. They keep the cluster's default retention from deleting the old records as soon as they are there.
const CONFIGS: [(&str, &str); 5] = [
    TIERED,
    NO_WRITES,
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];

/// The operation of IncrementalAlterConfigs that removes a key.
const DELETE: i8 = 1;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The leaders get this time, plus [`BEGIN_ROUNDS`] intervals of their tiering task, to begin their logs after the restored segments.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(120);
const BEGIN_ROUNDS: u32 = 4;

#[derive(Debug, Args)]
pub(super) struct RestoreOptions {
    #[command(flatten)]
    common: CommonOptions,
    /// The name of the topic in the bucket
    #[arg(long, value_name = "name")]
    topic: String,
    /// Its id, if the bucket has several topics of that name
    #[arg(long, value_name = "id", value_parser = parse_id, allow_hyphen_values = true)]
    topic_id: Option<Uuid>,
    /// The history to restore of a partition that has several. The default is the one with the latest upload; may be repeated
    #[arg(long, value_name = "id", value_parser = parse_id, allow_hyphen_values = true)]
    history: Vec<Uuid>,
    /// The name of the new topic, if it differs
    #[arg(long = "as", value_name = "name")]
    new_name: Option<String>,
    /// The number of partitions. The default is the highest partition in the bucket plus 1
    #[arg(long, value_name = "count", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The number of replicas. The default is the cluster's
    #[arg(long, value_name = "count", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A file with the rsm.config.* keys of the old cluster, if its store or key prefix differs. KAFKA_* variables do not apply to it
    #[arg(long, value_name = "file")]
    source_config: Option<PathBuf>,
    /// Download and check all segments first, and leave out the damaged ones
    #[arg(long)]
    read_records: bool,
    /// Create and fill the topic. Without this, the command only shows what it would do
    #[arg(long)]
    execute: bool,
}

/// The step that an earlier run of the command has reached.
#[derive(Debug, Clone, Copy)]
enum RestoreStage {
    NoTopic,
    Copying(SurveyedTopic),
    Recording(SurveyedTopic),
    Complete,
}

pub(super) async fn run(options: RestoreOptions, console: &mut ToolConsole) -> ToolResult {
    check_name(&options.topic)?;
    let name = options.new_name.as_deref().unwrap_or(&options.topic);
    let mut session = options.common.open(Some(name), console).await?;
    let source = options.source(&session).await?;
    let listed = session.progress.list(&source, None, Some(&options.topic)).await?;
    refresh(&mut session).await?;
    let existing = session.cluster.survey.topics.get(name).map(|it| it.id);
    let listed = source::of_one_topic(listed, &options, existing)?;

    let stage = stage(&session.cluster.survey, name, &listed, &options.history)?;
    let existing = match stage {
        RestoreStage::NoTopic => None,
        RestoreStage::Copying(topic) | RestoreStage::Recording(topic) => Some(topic),
        RestoreStage::Complete => {
            return session.progress.line(&format!("The topic {name} is restored already."));
        }
    };
    let plan = RestorePlan::read(&source, &listed, &options, &mut session.progress).await?;
    let partition_count =
        plan.partition_count(existing.map(|it| it.partition_count).or(options.partitions))?;
    for line in plan.preview(name, partition_count) {
        session.progress.line(&line)?;
    }
    if existing.is_none() {
        create(&mut session, name, partition_count, &options).await?;
    }
    if !options.execute {
        session.progress.line(&match stage {
            RestoreStage::Recording(_) => format!("All segments of {name} are copied, and it still refuses writes. Add --execute to complete the restore."),
            _ => "Nothing was changed. Add --execute to restore the topic.".to_owned(),
        })?;
        return conclude(plan.problem_count());
    }
    let (topic, segments) = match stage {
        RestoreStage::Recording(topic) => {
            (topic, copied_segments(&mut session, name, topic).await?)
        }
        _ => {
            let topic = until_empty_and_closed(&mut session, name).await?;
            (topic, copy_all(&mut session, &source, &plan, name, topic).await?)
        }
    };
    record(&mut session, name, topic, &segments).await?;
    allow_writes(&mut session, name).await?;
    session.progress.line(&format!(
        "Restored the topic {name}. It accepts writes, and has no retention limit."
    ))?;
    conclude(plan.problem_count())
}

impl RestoreOptions {
    /// Opens the bucket of the old topic. It is opened separately even in the same store, so that its cache holds only the source.
    async fn source(&self, session: &TieredSession<'_>) -> ToolResult<Bucket> {
        let Some(file) = &self.source_config else {
            return Bucket::open(&session.config.bucket).map_err(super::store_failure);
        };
        let sources = Sources {
            file: Some(file.clone()),
            environment: Vec::new(),
            overrides: vec![(ENABLE.to_owned(), "true".to_owned())],
        };
        Ok(open_bucket(&sources).await?.0)
    }
}

/// Finds the step that an earlier run has reached. Fails if the topic `name` exists and is not a restore of `source` with the `named`
/// histories.
fn stage(
    survey: &TieringSurvey,
    name: &str,
    source: &[ListedSegment],
    named: &[Uuid],
) -> ToolResult<RestoreStage> {
    let Some(&topic) = survey.topics.get(name) else {
        return Ok(RestoreStage::NoTopic);
    };
    let mut segments = survey.segments();
    segments.retain(|it| it.partition.topic_id == topic.id);
    let origins: HashSet<u64> =
        segments.iter().map(|it| restoring::origin(it.id, topic.id)).collect();
    let is_copied = |id: Uuid| origins.contains(&restoring::origin(id, Uuid::nil()));
    let has_copies =
        source.iter().map(ListedSegment::id).any(is_copied) && named.iter().copied().all(is_copied);
    let is_empty = topic.partitions().all(|id| survey.bounds.get(&id).is_none_or(|it| it.end == 0));
    match (topic.is_being_restored, has_copies) {
        (true, true) => Ok(RestoreStage::Recording(topic)),
        (true, false) if is_empty && segments.is_empty() => Ok(RestoreStage::Copying(topic)),
        (false, true) => Ok(RestoreStage::Complete),
        _ => Err(topic_exists_error(name)),
    }
}

fn topic_exists_error(name: &str) -> ToolError {
    ToolError::Refused(format!(
        "The cluster has a topic {name} already. Choose another name with --as. If only its metadata is lost, use `sordini tiered rebuild`."
    ))
}

async fn refresh(session: &mut TieredSession<'_>) -> ToolResult {
    session.cluster.refresh(std::iter::empty(), &mut session.progress).await
}

/// Creates the topic, closed to writes. Without `--execute`, the cluster only validates the request.
async fn create(
    session: &mut TieredSession<'_>,
    name: &str,
    partition_count: i32,
    options: &RestoreOptions,
) -> ToolResult {
    let configs = CONFIGS.map(|(key, value)| {
        CreatableTopicConfig::default().with_name(key.into()).with_value(Some(value.into()))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partition_count)
        .with_replication_factor(options.replication_factor.unwrap_or(-1))
        .with_configs(configs.into());
    let client = &mut session.cluster.client;
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_validate_only(!options.execute)
        .with_timeout_ms(client.timeout_ms());
    for topic in client.any(7, &request).await?.topics {
        let created = refused(topic.error_code, topic.error_message.as_ref());
        created
            .map_err(|why| ToolError::Refused(format!("Cannot create the topic {name}: {why}")))?;
    }
    Ok(())
}

/// Waits until each partition of the new topic has a leader, and checks that none has a record.
async fn until_empty_and_closed(
    session: &mut TieredSession<'_>,
    name: &str,
) -> ToolResult<SurveyedTopic> {
    let deadline = Instant::now() + BEGIN_TIMEOUT;
    loop {
        refresh(session).await?;
        let survey = &session.cluster.survey;
        if let Some(&topic) = survey.topics.get(name)
            && let Some(bounds) =
                topic.partitions().map(|id| survey.bounds.get(&id)).collect::<Option<Vec<_>>>()
        {
            return if topic.is_being_restored && bounds.iter().all(|it| it.end == 0) {
                Ok(topic)
            } else {
                Err(topic_exists_error(name))
            };
        }
        if deadline < Instant::now() {
            return refuse(format!(
                "A partition of {name} has no leader. Repeat the command when it has one."
            ));
        }
        session.progress.tell(|| format!("Waiting for the leaders of {name}"));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Makes the new topic's objects exactly those of the plan, and returns their segments.
async fn copy_all(
    session: &mut TieredSession<'_>,
    source: &Bucket,
    plan: &RestorePlan<'_>,
    name: &str,
    topic: SurveyedTopic,
) -> ToolResult<Vec<RemoteSegment>> {
    let target = RestoreTarget { topic: name, topic_id: topic.id };
    let mut wanted: Vec<RestoredSegment<'_>> =
        plan.chains.values().flat_map(|it| restoring::restored(it, target)).collect();
    // The oldest segments are copied first, because the retention of a cluster that still runs deletes them first.
    wanted.sort_by_key(|it| it.segment.max_timestamp_ms);
    let earlier = objects_of(session, name, topic).await?;
    let by_id: HashMap<_, _> = earlier.iter().map(|it| (it.id(), it)).collect();
    let TieredSession { bucket, progress, .. } = session;
    let copy_once = async |restored: &RestoredSegment<'_>| {
        if let Some(listed) = by_id.get(&restored.segment.id).filter(|it| it.is_complete())
            && let Ok(segment) = super::or_damage(bucket.describe(listed).await)?
        {
            return Ok(segment);
        }
        copy(source, bucket, plan, restored).await.map_err(with_advice)
    };
    let segments = progress.each("Copying", &wanted, copy_once).await?;

    // Another run of the restore may have come further meanwhile, and its objects must then stay.
    if until_empty_and_closed(session, name).await? != topic
        || session.cluster.survey.segments().iter().any(|it| it.partition.topic_id == topic.id)
    {
        return refuse(format!("The topic {name} has changed meanwhile. Repeat the command."));
    }
    let ids: HashSet<Uuid> = segments.iter().map(|it| it.id).collect();
    let stale: Vec<&ListedSegment> = earlier.iter().filter(|it| !ids.contains(&it.id())).collect();
    let delete = async |it: &&ListedSegment| session.bucket.delete_listed(it).await;
    session.progress.each("Deleting copies of an earlier attempt", &stale, delete).await?;
    Ok(segments)
}

/// Adds advice to the error about a damaged segment.
fn with_advice(err: bucket::Error) -> bucket::Error {
    match err {
        bucket::Error::Damaged(why) => bucket::Error::Damaged(format!(
            "{why}. Repeat the command with --read-records to leave the segment out."
        )),
        err => err,
    }
}

async fn copy(
    source: &Bucket,
    target: &Bucket,
    plan: &RestorePlan<'_>,
    restored: &RestoredSegment<'_>,
) -> Result<RemoteSegment, bucket::Error> {
    let mut segment = restored.segment.clone();
    match &restored.content {
        RestoredContent::Markers { batches, .. } => {
            let log = stream::iter([Ok(batches.clone())]);
            target.upload_stream(&segment, restored.index_files(None), log).await?;
        }
        RestoredContent::Copy(link) => {
            let salvaged = plan.salvaged.get(&link.source.id);
            let files = match salvaged {
                Some((_, files)) => files.clone(),
                None => source.index_files(&link.source).await?,
            };
            let files = restored.index_files(Some(files));
            let batches = || match salvaged {
                Some((listed, _)) => source
                    .batches_without_index(listed, link.next_offset)
                    .map_ok(|it| it.bytes().clone())
                    .boxed(),
                None => source.batches(&link.source, link.next_offset).boxed(),
            };
            if link.is_cut() {
                let add = |size, piece: bytes::Bytes| async move { Ok(size + piece.len() as u64) };
                segment.size_bytes = batches().try_fold(0, add).await?;
            }
            target
                .upload_stream(&segment, files, batches().map_ok(restoring::with_first_epoch))
                .await?;
        }
    }
    Ok(segment)
}

async fn copied_segments(
    session: &mut TieredSession<'_>,
    name: &str,
    topic: SurveyedTopic,
) -> ToolResult<Vec<RemoteSegment>> {
    let listed = objects_of(session, name, topic).await?;
    let describe = async |it: &ListedSegment| session.bucket.describe(it).await;
    session.progress.each("Reading manifests", &listed, describe).await
}

async fn objects_of(
    session: &mut TieredSession<'_>,
    name: &str,
    topic: SurveyedTopic,
) -> ToolResult<Vec<ListedSegment>> {
    let mut listed = session.progress.list(&session.bucket, None, Some(name)).await?;
    listed.retain(|it| it.partition().topic_id == topic.id);
    Ok(listed)
}

/// Writes the metadata that is not there yet, and waits until each partition's log continues after its segments.
async fn record(
    session: &mut TieredSession<'_>,
    name: &str,
    topic: SurveyedTopic,
    segments: &[RemoteSegment],
) -> ToolResult {
    let catalog = &session.cluster.survey.catalog;
    let missing =
        segments.iter().filter(|it| catalog.segment(it.id).is_none() && !catalog.is_deleted(it.id));
    let missing = missing.collect();
    session.cluster.record_finished(missing, &mut session.progress).await?;

    let mut ends = BTreeMap::new();
    for segment in segments {
        let end = ends.entry(segment.partition).or_insert(0);
        *end = segment.next_offset().max(*end);
    }
    let started = Instant::now();
    let timeout =
        session.config.task_interval.saturating_mul(BEGIN_ROUNDS).saturating_add(BEGIN_TIMEOUT);
    loop {
        refresh(session).await?;
        let survey = &session.cluster.survey;
        if survey.topics.get(name) != Some(&topic) {
            return refuse(format!("The topic {name} has changed meanwhile. Repeat the command."));
        }
        // The high watermark reaches the end only when the ISR has followed.
        ends.retain(|id, end| {
            survey.bounds.get(id).is_none_or(|it| (it.local_start, it.end) != (*end, *end))
        });
        let Some((waiting, _)) = ends.first_key_value() else {
            return Ok(());
        };
        if timeout < started.elapsed() {
            return refuse(format!(
                "{name}-{} has not begun behind its segments, and the topic still refuses writes. Check that the brokers use the same store as \
                 this command, look at the leader's log, and repeat the command.",
                waiting.index
            ));
        }
        session.progress.tell(|| {
            format!(
                "Waiting for the next round of the leaders: {} left",
                counted(ends.len(), "partition")
            )
        });
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn allow_writes(session: &mut TieredSession<'_>, name: &str) -> ToolResult {
    let config =
        AlterableConfig::default().with_name(NO_WRITES.0.into()).with_config_operation(DELETE);
    let request = alter_request(ConfigResourceType::Topic, name, vec![config]);
    let alter = async |client: &mut client::Client| {
        for outcome in client.any(1, &request).await?.responses {
            refused(outcome.error_code, outcome.error_message.as_ref())?;
        }
        Ok(())
    };
    session.cluster.client.retry(alter).await?;
    // Producers do not retry MESSAGE_TOO_LARGE, so every broker must know of the change before they start.
    session.cluster.until_all_brokers_allow_writes(name).await
}
