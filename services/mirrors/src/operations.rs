//! The operator's calls. The broker that receives one serves it, because only brokers can reach the source and each other.
//!
//! Only a start that takes existing topics needs the source. A stop needs the active controller, and nothing else.

mod description;
pub(super) mod log_tails;
mod start;
mod takeover;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use client::{
    BrokerError,
    mirrors::{
        CreatedMirror, DrainWait, GROUPS_EXCLUDE, GROUPS_INCLUDE, MirrorDescription, MirrorSummary,
        PartitionState, source_settings,
    },
};
use cluster::{
    ClusterImage,
    mirrors::{Mirror, MirrorPattern, MirrorRule},
};
use controller::decisions::mirrors::MirrorChange;
use host::request::{Context, error::refusal};
use network::{backoff, run_queue::may_block};
use protocol::error::ErrorCode;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::{
    Mirrors, credentials, nodes,
    rounds::{
        name_scope::{GroupSelection, NameScope},
        permissions,
        reader::SourceReader,
        source_groups,
    },
    source,
};

const DRAIN_INTERVAL: Duration = Duration::from_millis(250);

/// A stop looks for the seals after this pause, which doubles up to [`SEAL_INTERVAL_MAX`].
const SEAL_INTERVAL_MIN: Duration = Duration::from_millis(20);
const SEAL_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// A failover waits no longer for the newest recovery point, and then reports the stored one.
const RECOVERY_POINT_TIMEOUT: Duration = Duration::from_millis(500);

/// The operations for one request, whose client the caller has authorized.
pub struct MirrorOperations<'a> {
    mirrors: &'a Mirrors,
    ctx: &'a Context,
    timeout_ms: i32,
}

impl Mirrors {
    pub fn operations<'a>(&'a self, ctx: &'a Context, timeout_ms: i32) -> MirrorOperations<'a> {
        MirrorOperations { mirrors: self, ctx, timeout_ms }
    }
}

impl MirrorOperations<'_> {
    /// Stores a connection, even one that does not work now, because the source may be away, or may get the new password later.
    pub async fn create(
        &self,
        name: String,
        connection: BTreeMap<String, String>,
    ) -> Result<CreatedMirror, BrokerError> {
        let invalid = |why: String| BrokerError::new(ErrorCode::InvalidConfig, why);
        source_settings(&connection).map_err(|err| invalid(err.to_string()))?;
        for key in [GROUPS_INCLUDE, GROUPS_EXCLUDE] {
            let checked = connection.get(key).map(|it| MirrorPattern::new(it, None)).transpose();
            checked.map_err(|why| invalid(format!("{key}: {why}")))?;
        }
        let was_replaced = self.current_image().await?.mirror(&name).is_some();
        let host = &self.mirrors.host;
        let connection = may_block(|| credentials::encrypt(host, connection)).map_err(invalid)?;
        let mirror = Mirror { name, connection, ..Mirror::default() };
        let connection = mirror.connection.clone();
        self.change(MirrorChange::Create { mirror: mirror.name.clone(), connection }).await?;
        let connecting =
            async { SourceReader::new(&mut source::connect(host, &mirror).await?, |_| ()).await };
        let warnings = match self.at_source(connecting).await {
            Ok(mut reader) => self.unmatched_groups(&mut reader, &mirror).await,
            Err(why) => vec![why.to_string()],
        };
        Ok(CreatedMirror { was_replaced, warnings })
    }

    /// Returns once the matching topics can be stopped without a loss or a repeat. It fails at once if the source may hide something.
    pub async fn drain(&self, name: &str, topics: &str) -> Result<(), BrokerError> {
        let pattern = pattern(topics, None)?;
        let mirror = find(&*self.current_image().await?, name)?.clone();
        let mut drain = DrainWait::default();
        let mut obstacle = "No round has reported.".to_owned();
        let wait = async {
            loop {
                let status = self.mirrors.round_status_for_drain(name).await;
                let image = self.mirrors.host.image();
                let copies = image.mirrored_topics(name).filter(|it| it.is_mirroring());
                let names =
                    Vec::from_iter(copies.map(|it| &*it.name).filter(|it| pattern.matches(it)));
                if names.is_empty() {
                    let why = format!(
                        "Mirror '{name}' copies no topic that matches {pattern}, so none can be drained."
                    );
                    return Err(BrokerError::new(ErrorCode::InvalidRequest, why));
                }
                match drain.check(&status, names) {
                    Ok(()) => return Ok(()),
                    Err(why) => obstacle = why,
                }
                sleep(DRAIN_INTERVAL).await;
            }
        };
        // The rounds make the same check, so its only purpose here is to spare the operator the wait.
        let refusal = async {
            let mut client = source::connect(&self.mirrors.host, &mirror).await.ok()?;
            let mut reader = SourceReader::new(&mut client, |_| ()).await.ok()?;
            self.missing_permissions(&mut reader, &mirror, &mirror.rules).await
        };
        let outcome = async {
            tokio::select! {
                biased;
                outcome = wait => outcome,
                Some(why) = refusal => {
                    let why = format!("The topics cannot be drained, and are still being copied. {why}");
                    Err(BrokerError::new(ErrorCode::InvalidRequest, why))
                }
            }
        };
        self.ctx.within(self.timeout_ms, outcome).await.unwrap_or_else(|_| {
            let why = format!(
                "The topics were not drained in time, and are still being copied. {obstacle}"
            );
            Err(BrokerError::new(ErrorCode::RequestTimedOut, why))
        })
    }

    pub async fn stop(&self, name: &str, topics: &str) -> Result<MirrorDescription, BrokerError> {
        let pattern = pattern(topics, None)?;
        let image = self.current_image().await?;
        let mirror = find(&image, name)?;
        let matching = || image.mirrored_topics(name).filter(|it| pattern.matches(&it.name));
        let ends_start =
            |rule: &MirrorRule| matches!(rule, MirrorRule::Start(it) if pattern.covers(it));
        if matching().next().is_none() && !mirror.rules.iter().any(ends_start) {
            let why = format!("Mirror '{name}' has no topic that matches {pattern}.");
            return Err(BrokerError::new(ErrorCode::InvalidRequest, why));
        }
        // Later rounds leave the stopped topics out, so only a recovery point from before the stop holds for them.
        let (mut recovery_point_ms, mut warnings) = (None, Vec::new());
        if matching().any(|it| it.is_mirroring()) {
            let status = timeout(RECOVERY_POINT_TIMEOUT, self.mirrors.round_status(name)).await;
            recovery_point_ms = mirror.recovery_point_ms;
            if let Ok(status) = status {
                (recovery_point_ms, warnings) = (status.recovery_point_ms, status.warnings);
            }
        }
        self.change(MirrorChange::Stop { mirror: name.to_owned(), pattern: pattern.clone() })
            .await?;
        Ok(MirrorDescription {
            recovery_point_ms,
            warnings,
            ..self.wait_for_seals(mirror, &pattern).await
        })
    }

    /// The controller cannot see the seals, and Apache Kafka, which has no mirrors, must not meet a log that lacks its seal.
    pub async fn delete(&self, name: String) -> Result<(), BrokerError> {
        find(&*self.current_image().await?, &name)?;
        let partitions = self.describe(&name).await?.partitions;
        if let Some(it) = partitions.iter().find(|it| it.state == PartitionState::Stopping) {
            let why = format!(
                "Mirror '{name}' is not deleted, because partition {}-{} is still STOPPING. {}",
                it.topic,
                it.index,
                it.error.as_deref().unwrap_or_default()
            );
            return Err(BrokerError::new(ErrorCode::InvalidRequest, why));
        }
        self.change(MirrorChange::Delete { mirror: name }).await
    }

    pub async fn describe(&self, name: &str) -> Result<MirrorDescription, BrokerError> {
        find(&self.mirrors.host.image(), name)?;
        let (status, progress) =
            tokio::join!(self.mirrors.round_status(name), nodes::progress(self.mirrors, name));
        let image = self.mirrors.host.image();
        Ok(MirrorDescription {
            recovery_point_ms: status.recovery_point_ms,
            obstacle: status.obstacle,
            warnings: status.warnings,
            ..description::describe(&image, find(&image, name)?, &progress, |_| true)
        })
    }

    pub async fn list(&self) -> Vec<MirrorSummary> {
        let image = self.mirrors.host.image();
        let mut statuses = Vec::new();
        for mirror in image.mirrors() {
            statuses.push(self.mirrors.round_status(&mirror.name));
        }
        let statuses = futures_util::future::join_all(statuses).await;
        let now = network::clock::now();
        let mirrors = image.mirrors().zip(statuses);
        mirrors.map(|(it, status)| description::summarize(&image, it, status, now)).collect()
    }

    /// Returns the source's id for each of these topics that is being copied, by our id.
    pub fn origins(&self, topic_ids: &[Uuid]) -> BTreeMap<Uuid, Uuid> {
        let image = self.mirrors.host.image();
        let entries = topic_ids.iter().filter_map(|id| image.mirrored_topic(*id));
        let copies = entries.filter(|it| it.is_mirroring() && self.ctx.access.sees_topic(&it.name));
        copies.map(|it| (it.topic_id, it.source_topic_id)).collect()
    }

    /// Returns the time of the stop for each of these topics that is a stopped copy, by the id of its source.
    pub fn stop_times(&self, topic_ids: &[Uuid]) -> BTreeMap<Uuid, i64> {
        let image = self.mirrors.host.image();
        let entries = topic_ids.iter().filter_map(|id| image.mirrored_topic(*id));
        let visible = entries.filter(|it| self.ctx.access.sees_topic(&it.name));
        BTreeMap::from_iter(visible.filter_map(|it| match it.state {
            cluster::mirrors::MirrorState::Stopped { at_ms, .. } => {
                Some((it.source_topic_id, at_ms))
            }
            cluster::mirrors::MirrorState::Mirroring => None,
        }))
    }

    /// Returns sentences about the permissions that the mirror's user lacks for its groups and for the topics that `rules` select. A source
    /// that does not respond counts as granting them, because the rounds repeat the check.
    async fn missing_permissions(
        &self,
        reader: &mut SourceReader,
        mirror: &Mirror,
        rules: &[MirrorRule],
    ) -> Option<String> {
        let (topics, groups) = (NameScope::of_topics(rules), GroupSelection::of(mirror).ok()?);
        let checking = permissions::check(reader, &topics, &groups);
        let missing = self.ctx.within(self.timeout_ms / 2, checking).await.ok()?.ok()?.missing;
        (!missing.is_empty()).then(|| missing.join(" "))
    }

    /// Returns a warning if `groups.include` matches no group of the source.
    async fn unmatched_groups(&self, reader: &mut SourceReader, mirror: &Mirror) -> Vec<String> {
        let Ok(groups) = GroupSelection::of(mirror) else { return Vec::new() };
        let checking = source_groups::check_for_match(reader, &groups);
        Vec::from_iter(self.ctx.within(self.timeout_ms / 2, checking).await.ok().flatten())
    }

    /// Returns the last state of the matching topics, also if the time is up.
    async fn wait_for_seals(&self, mirror: &Mirror, pattern: &MirrorPattern) -> MirrorDescription {
        let describe = |progress: &_| {
            let image = self.mirrors.host.image();
            description::describe(&image, mirror, progress, |name| pattern.matches(name))
        };
        let mut last = describe(&BTreeMap::new());
        let wait = async {
            let mut poll_count = 0;
            while 0 < last.count(PartitionState::Stopping) {
                sleep(backoff::delay(SEAL_INTERVAL_MIN, SEAL_INTERVAL_MAX, poll_count)).await;
                poll_count += 1;
                last = describe(&nodes::progress(self.mirrors, &mirror.name).await);
            }
        };
        let _ = self.ctx.within(self.timeout_ms, wait).await;
        last
    }

    /// The operator's previous command may have gone to another broker, so a change must not be checked against an older image.
    async fn current_image(&self) -> Result<Arc<ClusterImage>, BrokerError> {
        let image = self.ctx.within(self.timeout_ms, self.mirrors.host.current_image()).await;
        let why = "There is no active controller. Nothing was changed.";
        image.ok().flatten().ok_or_else(|| BrokerError::new(ErrorCode::RequestTimedOut, why))
    }

    async fn change(&self, change: MirrorChange) -> Result<(), BrokerError> {
        let changing = self.mirrors.host.link().change_mirror(change);
        let decided = self.ctx.within(self.timeout_ms, changing).await.map_err(|_| {
            let why = "The controllers have not confirmed the change. It may still take effect.";
            BrokerError::new(ErrorCode::RequestTimedOut, why)
        })?;
        decided.map_err(refusal)?
    }

    /// Gives requests to the source half of the time, so that a silent source leaves some for the change.
    async fn at_source<T>(
        &self,
        requests: impl Future<Output = Result<T, client::Error>>,
    ) -> Result<T, BrokerError> {
        let why = match self.ctx.within(self.timeout_ms / 2, requests).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(err)) => source::explain(&err),
            Err(_) => "it has not responded in time".to_owned(),
        };
        let period = if why.ends_with(['.', '?']) { "" } else { "." };
        let why = format!("The source cannot be read: {why}{period}");
        Err(BrokerError::new(ErrorCode::BrokerNotAvailable, why))
    }
}

fn find<'a>(image: &'a ClusterImage, name: &str) -> Result<&'a Mirror, BrokerError> {
    let missing =
        || BrokerError::new(ErrorCode::ResourceNotFound, format!("There is no mirror '{name}'."));
    image.mirror(name).map(|it| &**it).ok_or_else(missing)
}

fn pattern(include: &str, exclude: Option<&str>) -> Result<MirrorPattern, BrokerError> {
    MirrorPattern::new(include, exclude)
        .map_err(|why| BrokerError::new(ErrorCode::InvalidRequest, why))
}
