//! Lists and [undeletes](controller::decisions::undelete::plan) deleted topics.
//!
//! The broker that receives a client's call serves it, because only brokers can reach each other. It collects the copies of all brokers,
//! and has them hold those only if the undelete can succeed.

pub mod nodes;
mod transactions;

use std::{collections::BTreeMap, sync::Arc};

use client::{
    BrokerError,
    undelete::{DeletedTopic, UndeleteDecisions, UndeletedTopic},
};
use cluster::ClusterImage;
use controller::decisions::undelete::{
    check, is_outdated,
    plan::{
        CopyChoice, DeletedCopiesReport, HOLD_MS, TopicDeletion, TransactionEnding, UndeletePlan,
        choose,
    },
};
use host::{
    Host,
    request::{Context, error::refusal},
};
use network::clock;
use protocol::error::ErrorCode;
use storage::properties::encode_uuid;
use tiered::segment::PartitionId;
use tiering::Tiering;
use tokio::sync::Mutex;
use tracing::info;
use uuid::Uuid;

use self::nodes::{DeletedCopiesSurvey, ReportDeletedCopies};

/// The most partitions that a warning names.
const NAMED_MAX: usize = 10;

pub struct UndeleteService {
    host: Arc<Host>,
    tiering: Option<Tiering>,
    /// The lock that lets one listing run at a time. Any client may list, and a survey holds the reports of all brokers in memory.
    listing: Mutex<()>,
}

impl UndeleteService {
    pub fn new(host: &Arc<Host>, tiering: Option<Tiering>) -> Self {
        Self { host: Arc::clone(host), tiering, listing: Mutex::default() }
    }

    /// Returns the deleted topics that the client may describe.
    pub async fn list(&self, ctx: &Context) -> Result<Vec<DeletedTopic>, BrokerError> {
        let (host, _alone) = (&self.host, self.listing.lock().await);
        let image = host.image();
        let survey = nodes::survey(host, &image, None).await;
        // An older sordini may have the only copies of a topic. `tiered clean` would delete the segments of an unlisted topic.
        survey.outdated.clone().map_or(Ok(()), Err)?;
        let image = host.image();
        let visible =
            deletions(&image, &survey).into_iter().filter(|it| ctx.access.sees_topic(&it.topic));
        let describe = |deletion: &TopicDeletion| {
            let reports = survey.reports_of(deletion.topic_id);
            let choices = complete(choose(deletion, reports, &survey.responding)).ok();
            let kept_until = choices.iter().flatten().map(|it| it.kept_until).min();
            DeletedTopic {
                name: deletion.topic.clone(),
                topic_id: deletion.topic_id,
                partition_count: deletion.partitions.len(),
                record_count: choices.as_deref().map(record_count),
                deleted_at: deletion.timestamp,
                kept_until: kept_until
                    .or(reports.iter().map(|it| it.kept_until).max())
                    .unwrap_or_default(),
                obstacle: assess(host, &image, deletion, &survey)
                    .and_then(complete)
                    .err()
                    .map(|it| it.to_string()),
            }
        };
        Ok(visible.map(describe).collect())
    }

    /// Undeletes a topic. The caller has authorized the client.
    pub async fn undelete(
        &self,
        ctx: &Context,
        name: &str,
        topic_id: Option<Uuid>,
        decisions: &UndeleteDecisions,
        timeout_ms: i32,
    ) -> Result<UndeletedTopic, BrokerError> {
        let host = &self.host;
        let image = ctx.within(timeout_ms, host.current_image()).await.ok().flatten();
        let image = image.ok_or_else(|| {
            BrokerError::new(
                ErrorCode::RequestTimedOut,
                "There is no active controller. Nothing was changed.",
            )
        })?;
        let survey = nodes::survey(host, &image, Some(name)).await;
        survey.outdated.clone().map_or(Ok(()), Err)?;
        let deletion = pick(&image, &survey, name, topic_id)?;
        let choose = async |survey: &DeletedCopiesSurvey| {
            let mut choices = assess(host, &image, deletion, survey)?;
            if deletion.is_tiered() {
                check_remote(self.tiering.as_ref(), deletion, &mut choices).await?;
            }
            if decisions.is_partial { Ok(choices) } else { complete(choices) }
        };
        choose(&survey).await?;

        // Half of the hold is left for the brokers to see the decision, and for clocks that differ.
        let mut deadline = clock::now() + HOLD_MS / 2;
        let choices = choose(&nodes::hold(host, &survey, deletion).await?).await?;
        let endings = transactions::endings(host, deletion, &choices, decisions).await?;
        let warnings = warnings(&image, deletion, &choices, &endings);
        if deletion.is_tiered() {
            // A broker that has missed the hold may delete remote segments from then on.
            deadline = choices.iter().map(|it| it.kept_until).fold(deadline, i64::min);
        }
        let plan = UndeletePlan {
            deletion: deletion.clone(),
            isrs: choices.iter().map(|it| (it.index, it.isr.clone())).collect(),
            deadline,
            endings,
            partial: choices.iter().filter(|it| it.loss.is_some()).map(|it| it.index).collect(),
        };
        let decided = nodes::decide(host, plan).await;
        let undeleted = UndeletedTopic {
            partition_count: choices.len(),
            record_count: record_count(&choices),
            warnings,
        };
        let outcome = match &decided {
            Ok(()) => "a client has undeleted a topic".to_owned(),
            // After a timeout, the undelete may still take effect.
            Err(why) => format!("a client has tried to undelete a topic: {why}"),
        };
        info!(
            topic = name,
            topic_id = encode_uuid(deletion.topic_id),
            principal = %ctx.principal,
            client_address = %ctx.peer,
            client_id = ctx.client_id.as_deref(),
            warnings = Some(undeleted.warnings.join(" ")).filter(|it| !it.is_empty()),
            "{outcome}"
        );
        decided?;
        let is_back = |image: &ClusterImage| {
            image.undeleted(deletion.topic_id).is_some_and(|it| deletion.offset <= it.offset)
        };
        let _ = ctx.within(timeout_ms, host.partitions().wait_for_image(is_back)).await;
        Ok(undeleted)
    }

    /// Reports this broker's copies to the broker that serves a client's call.
    pub async fn report(
        &self,
        call: ReportDeletedCopies,
    ) -> Result<Vec<DeletedCopiesReport>, BrokerError> {
        nodes::report(&self.host, call).await
    }
}

/// Returns the last deletion of each topic id, sorted by name and then by age.
fn deletions<'a>(image: &ClusterImage, survey: &'a DeletedCopiesSurvey) -> Vec<&'a TopicDeletion> {
    let all = survey.reports.iter().map(|it| &it.deletion);
    let last: BTreeMap<Uuid, &TopicDeletion> = all.map(|it| (it.topic_id, it)).collect();
    let mut deletions: Vec<&TopicDeletion> =
        last.into_values().filter(|it| !is_outdated(image, it)).collect();
    deletions.sort_by_key(|it| (&it.topic, it.offset));
    deletions
}

/// Finds the deletion that the client means. It never guesses among several, because the newest is often an empty topic that a client has
/// created automatically.
fn pick<'a>(
    image: &ClusterImage,
    survey: &'a DeletedCopiesSurvey,
    name: &str,
    topic_id: Option<Uuid>,
) -> Result<&'a TopicDeletion, BrokerError> {
    let mut found = deletions(image, survey);
    found.retain(|it| topic_id.is_none_or(|id| id == it.topic_id));
    let why = match (&found[..], &survey.unsupported) {
        ([only], _) => return Ok(only),
        ([], Some(unsupported)) => return Err(unsupported.clone()),
        ([], None) => {
            let with_id = topic_id.map(|id| format!(" with id {}", encode_uuid(id)));
            let mut why =
                format!("No broker has a deleted topic '{name}'{}.", with_id.unwrap_or_default());
            if image.topic(name).is_some() {
                why += " A topic of this name exists.";
            }
            for id in image.brokers.keys().filter(|id| !survey.responding.contains(id)) {
                why += &format!(" Broker {id} is not available.");
            }
            why
        }
        (several, _) => {
            let ids: Vec<String> = several.iter().map(|it| encode_uuid(it.topic_id)).collect();
            let why = format!(
                "Several deleted topics are called '{name}'. Choose one by its id, oldest first: {}",
                ids.join(", ")
            );
            return Err(BrokerError::new(ErrorCode::InvalidRequest, why));
        }
    };
    Err(BrokerError::new(ErrorCode::UnknownTopicOrPartition, why))
}

/// Returns the replicas with which a topic would come back, or the reason why it cannot.
fn assess(
    host: &Host,
    image: &ClusterImage,
    deletion: &TopicDeletion,
    survey: &DeletedCopiesSurvey,
) -> Result<Vec<CopyChoice>, BrokerError> {
    let invalid = |why: &str| BrokerError::new(ErrorCode::InvalidRequest, why);
    let reports = survey.reports_of(deletion.topic_id);
    if host.fixed_config().internal_topic(&deletion.topic).is_some() {
        return Err(invalid(
            "The brokers keep their own state in this topic, so it cannot come back.",
        ));
    }
    // Apache Kafka's brokers cannot handle a topic id that returns.
    survey.unsupported.clone().map_or(Ok(()), Err)?;
    if deletion.is_tiered() && !reports.iter().all(|it| it.keeps_remote) {
        return Err(invalid(
            "The topic was tiered and sordini.deleted.topic.retention.ms was not set, so its remote segments were not kept.",
        ));
    }
    check(image, deletion).map_err(refusal)?;
    Ok(choose(deletion, reports, &survey.responding))
}

/// Fails if a partition lacks committed records.
fn complete(choices: Vec<CopyChoice>) -> Result<Vec<CopyChoice>, BrokerError> {
    let losses: Vec<&String> = choices.iter().filter_map(|it| it.loss.as_ref()).collect();
    let why = match losses[..] {
        [] => return Ok(choices),
        [only] => only.clone(),
        [first, ..] => format!("{first} {} partitions have none.", losses.len()),
    };
    let advice = "If no broker with a copy can be started, `sordini topics --undelete --partial` brings back what there is.";
    Err(BrokerError::new(ErrorCode::InvalidRequest, format!("{why} {advice}")))
}

/// Notes a loss where remote storage lacks records that are not on the disks.
async fn check_remote(
    tiering: Option<&Tiering>,
    deletion: &TopicDeletion,
    choices: &mut [CopyChoice],
) -> Result<(), BrokerError> {
    let invalid = |why: String| BrokerError::new(ErrorCode::InvalidRequest, why);
    let tiering = tiering.ok_or_else(|| {
        invalid("The topic was tiered, and this broker has no tiered storage.".to_owned())
    })?;
    for CopyChoice { index, copy, local_start_offset, loss, .. } in choices {
        let id = PartitionId { topic_id: deletion.topic_id, index: *index };
        let end = tiering.kept_end(id, copy.start_offset).await;
        let end = end.map_err(|err| {
            invalid(format!("The metadata of the remote segments cannot be read: {err}"))
        })?;
        if end < *local_start_offset {
            loss.get_or_insert_with(|| format!(
                "Partition {index} has no complete copy: its remote segment with offset {end} was deleted."
            ));
        }
    }
    Ok(())
}

fn warnings(
    image: &ClusterImage,
    deletion: &TopicDeletion,
    choices: &[CopyChoice],
    endings: &[TransactionEnding],
) -> Vec<String> {
    let warning = |is_meant: &dyn Fn(&CopyChoice) -> bool, text: &str| {
        let meant: Vec<String> =
            choices.iter().filter(|it| is_meant(it)).map(|it| it.index.to_string()).collect();
        let more = if NAMED_MAX < meant.len() {
            format!(" and {} more", meant.len() - NAMED_MAX)
        } else {
            String::new()
        };
        let named = meant[..meant.len().min(NAMED_MAX)].join(", ");
        (!meant.is_empty()).then(|| format!("Partition {named}{more}: {text}"))
    };
    let leader = warning(
        &|it| it.absent_leader.is_some(),
        "the last leader's copy was not available, so another replica's is used. It has all committed records. Records that only the \
         leader had (acks=0 or acks=1) are lost, as in a failover.",
    );
    let replica = warning(
        &|it| {
            !deletion.partitions[&it.index].replicas.iter().all(|id| image.brokers.contains_key(id))
        },
        "the broker of a replica is no longer registered. Another broker takes its place, if there is one.",
    );
    let empty = warning(&|it| it.isr.is_empty(), "no copy can be read, so it begins empty.");
    let ended = [(true, "committed"), (false, "aborted")].map(|(is_committed, word)| {
        warning(
            &|choice| {
                endings.iter().any(|it| (it.index, it.is_committed) == (choice.index, is_committed))
            },
            &format!("a transaction that was open at the deletion is {word}."),
        )
    });
    let losses = choices.iter().map(|it| it.loss.clone());
    losses.chain([empty, leader, replica]).chain(ended).flatten().collect()
}

fn record_count(choices: &[CopyChoice]) -> i64 {
    let counts = choices.iter().map(|it| it.copy.end_offset.saturating_sub(it.copy.start_offset));
    counts.fold(0, i64::saturating_add)
}
