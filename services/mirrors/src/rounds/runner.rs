//! The task that repeats the rounds of one mirror.
//!
//! - Most rounds request only what the mirror selects by name. A *thorough* round also lists all topics, reads all groups anew, checks the
//!   permissions, and looks for copied offsets that the source no longer has. There is one each minute, after each start or stop, and all
//!   the time during a drain.
//! - The pause after a round grows with the uncopied topics and groups that the source had to describe for it. That bounds their cost.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use client::mirrors::RoundStatus;
use cluster::{
    ClusterImage,
    mirrors::{Mirror, MirrorRule},
};
use controller::decisions::mirrors::MirrorChange;
use network::{backoff, clock};
use tokio::time::sleep;
use tracing::warn;
use uuid::Uuid;

use super::{
    commits::{self, BlockedGroups},
    discovery,
    name_scope::{GroupSelection, NameScope},
    permissions::{self, SourcePermissions, enumeration},
    reader::{LogBoundary, SourceReader, TopicQuery, unreadable},
    round::{self, CopiedOffsets, CopyProgress, PartitionOffsets, RoundVerdict, SourceRound},
    source_groups::{GroupQuery, GroupReader, GroupReading},
    topology::{OffsetsTopic, SourceTopology, TopicDifferences, TopicSet, is_wanted},
    wait_for_image,
};
use crate::{Mirrors, nodes, source};

/// The pause after a round is as long as its reads took, within these bounds. A large source is then read at most half of the time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The pause for each uncopied topic, partition or group in the source's responses, and the limit of the sum. A broker needs a few
/// microseconds for one, so a mirror takes a few thousandths of a core for them.
const PAUSE_PER_UNCOPIED: Duration = Duration::from_micros(1_250);
const UNCOPIED_PAUSE_MAX: Duration = Duration::from_secs(15);

/// The bounds of the pause after a round that was given up.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// The bounds of the pause between two queries of our leaders.
const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(1);

/// A round is given up if the copy comes no closer for so long. The source may have lost the records that it waits for.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A round can wait for hours during a first copy. It looks for new topics and groups this often meanwhile.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);

const THOROUGH_INTERVAL: Duration = Duration::from_secs(60);
const STORE_INTERVAL: Duration = Duration::from_secs(60);

/// An obstacle is logged when the recovery point has not moved for so long.
const WARN_AFTER: Duration = Duration::from_secs(60);

/// The limit of a sentence, which can quote the source.
const SENTENCE_CHARS_MAX: usize = 1_000;

/// The state that one mirror's rounds keep on the broker that runs them.
pub(super) struct RoundRunner<'a> {
    mirrors: &'a Mirrors,
    name: &'a str,
    /// The last round that was committed.
    previous: SourceRound,
    /// The topology of the last round, if that was completed. The next round then saves a request to each broker.
    topology: Option<SourceTopology>,
    is_held: bool,
    group_reader: GroupReader,
    permissions: SourcePermissions,
    /// The offsets that this mirror has committed here. Those that the source lacks are deleted.
    copied: CopiedOffsets,
    blocked: BlockedGroups,
    /// The mirror's rules and the time when the last thorough round began.
    thorough_round: Option<(Vec<MirrorRule>, Instant)>,
    /// These parts of a thorough round are repeated by later rounds until they succeed.
    must_check_permissions: bool,
    must_list_copied: bool,
    advanced_at: Instant,
    stored_at: Option<Instant>,
}

/// The selection of topics and groups for one round.
struct RoundScope {
    topics: NameScope,
    groups: GroupSelection,
    is_thorough: bool,
}

/// The part of the source's state that a round reads before the leaders and the high watermarks.
struct SourceSurvey {
    copies: TopicSet,
    offsets_topic: OffsetsTopic,
    start_offsets: PartitionOffsets,
    groups: GroupReading,
}

impl<'a> RoundRunner<'a> {
    pub(super) fn new(mirrors: &'a Mirrors, name: &'a str) -> Self {
        Self {
            mirrors,
            name,
            previous: SourceRound::default(),
            topology: None,
            is_held: true,
            group_reader: GroupReader::default(),
            permissions: SourcePermissions::default(),
            copied: CopiedOffsets::new(),
            blocked: BlockedGroups::new(),
            thorough_round: None,
            must_check_permissions: true,
            must_list_copied: true,
            advanced_at: Instant::now(),
            stored_at: None,
        }
    }

    /// Leaves the source alone while the mirror neither selects nor copies a topic. Never returns.
    pub(super) async fn run(mut self) {
        let (mirrors, name) = (self.mirrors, self.name);
        let has_work = |image: &ClusterImage| {
            image.mirror(name).is_some_and(|it| !it.rules.is_empty())
                || image.mirrored_topics(name).any(|it| it.is_mirroring())
        };
        loop {
            wait_for_image(&mirrors.host, has_work).await;
            tokio::select! {
                () = self.repeat() => (),
                () = wait_for_image(&mirrors.host, |image| !has_work(image)) => (),
            }
            self.update(|status| (status.obstacle, status.warnings) = (None, Vec::new()));
            self.store_recovery_point().await;
            self = Self::new(mirrors, name);
        }
    }

    async fn repeat(&mut self) {
        let mut reader = None;
        let mut failures = 0;
        self.advanced_at = Instant::now();
        loop {
            let outcome = self.attempt(&mut reader).await;
            self.is_held = outcome.is_err();
            let uncopied_pause = reader.as_mut().map_or(Duration::ZERO, take_uncopied_pause);
            let (pause, relaxed_pause) = match outcome {
                Ok(reading_time) => {
                    failures = 0;
                    (reading_time.clamp(PAUSE_MIN, PAUSE_MAX), uncopied_pause)
                }
                Err(why) => {
                    self.report(&why);
                    failures += 1;
                    let pause = backoff::delay(BACKOFF_MIN, BACKOFF_MAX, failures - 1);
                    (pause, if pause == BACKOFF_MAX { uncopied_pause } else { pause })
                }
            };
            if self.stored_at.is_none_or(|it| STORE_INTERVAL <= it.elapsed()) {
                self.store_recovery_point().await;
            }
            let paused_at = Instant::now();
            sleep(pause).await;
            while paused_at.elapsed() < relaxed_pause && !self.is_operator_waiting() {
                sleep(BACKOFF_MIN).await;
            }
        }
    }

    /// Runs one round, in the steps that the module above lists. Returns how long its reads took.
    async fn attempt(&mut self, reader: &mut Option<SourceReader>) -> Result<Duration, String> {
        let mirrors = self.mirrors;
        let scope = self.next_scope()?;
        let known = self.topology.take().filter(|_| !scope.is_thorough);
        let connected = match reader.take().filter(|it| !it.is_lost()) {
            Some(connected) => connected,
            None => self.connect().await?,
        };
        let reader = reader.insert(connected);
        let (began, began_at_ms) = (Instant::now(), clock::now());

        let survey = self.survey(reader, &scope, known).await?;
        let topology = self.read_topology(reader, &scope).await?;
        topology.silence.clone().map_or(Ok(()), Err)?;
        let differences = self.compare(&topology)?;
        if !differences.lacks_nothing() || !differences.copies.has_same_partitions(&survey.copies) {
            return Err("The topics of the source have changed during a round.".to_owned());
        }
        // No broker may have listed the groups of a partition that has moved meanwhile.
        if topology.offsets_topic != survey.offsets_topic {
            return Err("The coordinators of the source have changed during a round.".to_owned());
        }
        let TopicDifferences { copies, deleted, obstacle, .. } = differences;
        obstacle.map_or(Ok(()), Err)?;
        let before = nodes::progress(mirrors, self.name).await;
        let high_watermarks = reader.offsets(&copies, LogBoundary::HighWatermark).await?;
        let mut drain_obstacles = self.copy_settings(reader, &copies).await;
        let omission = self.omissions(&survey.groups).into_iter().next();
        let round = SourceRound {
            start_offsets: survey.start_offsets,
            groups: survey.groups.groups,
            denied_groups: survey.groups.denied,
            copies,
            deleted_topics: deleted,
            high_watermarks,
        };
        let reading_time = began.elapsed();

        // A survey during the wait can find offsets of groups that are newer than this round. They must not count as deleted.
        let copied = self.copied.clone();
        let progress = self.catch_up(reader, &round, &before).await?;
        let offsets = round.commits(&self.previous, &copied, &progress);
        self.blocked = commits::commit(mirrors, offsets).await?;
        commits::raise_starts(mirrors, round.new_starts(&progress)).await?;
        // The coordinators ignore the offsets of a topic that was stopped meanwhile.
        round.copies.check_still_copied(&mirrors.host.image())?;
        self.copied = round.copied_after(copied, &self.blocked);

        for (group_id, topic_id) in &self.blocked {
            drain_obstacles.entry(*topic_id).or_insert_with(|| blockage([group_id]));
        }
        if let Some(why) = omission {
            drain_obstacles.extend(round.copies.topics.values().map(|it| (it.id, why.clone())));
        }
        // Only a drain needs the ends, so a failure to read them does not hold the recovery point.
        let log_ends = reader.offsets(&round.copies, LogBoundary::End).await;
        let movements = round.movements(&self.previous, &progress, &log_ends, drain_obstacles);
        self.complete(&round, &progress, began_at_ms, movements);
        (self.previous, self.topology) = (round, Some(topology));
        if scope.is_thorough {
            // The interval between thorough rounds already bounds their cost.
            reader.uncopied_count = 0;
        }
        Ok(reading_time)
    }

    /// Returns the scope for a round or a survey that begins now.
    fn next_scope(&mut self) -> Result<RoundScope, String> {
        let mirror = self.mirror()?;
        let is_recent =
            self.thorough_round.as_ref().is_some_and(|(_, at)| at.elapsed() < THOROUGH_INTERVAL);
        let is_thorough = !is_recent || self.is_operator_waiting();
        if is_thorough {
            self.thorough_round = Some((mirror.rules.clone(), Instant::now()));
            (self.must_check_permissions, self.must_list_copied) = (true, true);
            self.group_reader.forget();
        }
        let (topics, groups) = (NameScope::of_topics(&mirror.rules), GroupSelection::of(&mirror)?);
        Ok(RoundScope { topics, groups, is_thorough })
    }

    /// Whether a drain is under way, or a start or a stop has come since the last thorough round.
    fn is_operator_waiting(&self) -> bool {
        let seen = self.thorough_round.as_ref().map(|(rules, _)| rules);
        self.mirrors.rounds.is_draining(self.name)
            || self.mirror().is_ok_and(|it| Some(&it.rules) != seen)
    }

    async fn connect(&self) -> Result<SourceReader, String> {
        let mirror = self.mirror()?;
        let (runs, name) = (Arc::clone(&self.mirrors.rounds.runs), self.name.to_owned());
        let on_silence = move |why: &str| {
            if let Some(run) = runs.lock().get_mut(&name) {
                run.status.obstacle = Some(why.to_owned());
            }
        };
        let connecting = async {
            SourceReader::new(&mut source::connect(&self.mirrors.host, &mirror).await?, on_silence)
                .await
        };
        connecting.await.map_err(|err| unreadable(&err))
    }

    async fn read_topology(
        &self,
        reader: &mut SourceReader,
        scope: &RoundScope,
    ) -> Result<SourceTopology, String> {
        let (mirror, image) = (self.mirror()?, self.mirrors.host.image());
        let is_wanted = |name: &str| is_wanted(name, &mirror, &image);
        let mut names = scope.topics.exact.clone();
        names.extend(image.mirrored_topics(self.name).map(|it| it.name.clone()));
        names.retain(|it| is_wanted(it));
        let lists_all = scope.is_thorough || !scope.topics.prefixes.is_empty();
        reader.topology(&TopicQuery { names, lists_all, is_wanted: &is_wanted }).await
    }

    /// Reads the start offsets and then the groups. It also does all that must go on while the recovery point is held: it creates topics,
    /// copies settings, and gives the groups their lower bounds. A failure is therefore returned only at the end.
    async fn survey(
        &mut self,
        reader: &mut SourceReader,
        scope: &RoundScope,
        known: Option<SourceTopology>,
    ) -> Result<SourceSurvey, String> {
        let mirrors = self.mirrors;
        let topology = match known {
            Some(topology) => topology,
            None => self.read_topology(reader, scope).await?,
        };
        let mut differences = self.compare(&topology)?;
        let mut failure = None;
        if !differences.lacks_nothing() {
            let failures = discovery::create(&mirrors.host, reader, self.name, differences).await;
            failure = failures.into_values().next();
            differences = self.compare(&topology)?;
        }
        let TopicDifferences { copies, obstacle, .. } = differences;
        let checked = self.check_permissions(reader, scope).await;
        let mut survey = SourceSurvey {
            copies,
            offsets_topic: topology.offsets_topic,
            start_offsets: PartitionOffsets::new(),
            groups: GroupReading::default(),
        };
        failure = failure.or(obstacle);
        let mut no_match = None;
        if !survey.copies.topics.is_empty() {
            match reader.offsets(&survey.copies, LogBoundary::Start).await {
                Ok(offsets) => survey.start_offsets = offsets,
                Err(why) => failure = failure.or(Some(why)),
            }
            survey.groups = self.read_groups(reader, scope, &survey).await;
            failure = failure.or(survey.groups.failure.clone());
            let is_unmatched = !survey.groups.has_match && survey.groups.failure.is_none();
            no_match = scope.groups.no_match_warning().filter(|_| is_unmatched);
        }
        failure = failure.or(checked.err());
        self.publish_warnings(&survey.groups, no_match);
        if self.is_held || failure.is_some() {
            if !survey.groups.groups.is_empty() {
                let progress = nodes::progress(mirrors, self.name).await;
                let bounds = round::lower_bounds(&survey.groups.groups, &progress);
                failure = failure.or(commits::commit(mirrors, bounds).await.err());
            }
            self.copy_settings(reader, &survey.copies).await;
        }
        failure.map_or(Ok(survey), Err)
    }

    async fn check_permissions(
        &mut self,
        reader: &mut SourceReader,
        scope: &RoundScope,
    ) -> Result<(), String> {
        if self.must_check_permissions {
            self.permissions = permissions::check(reader, &scope.topics, &scope.groups).await?;
            self.must_check_permissions = false;
        }
        Ok(())
    }

    async fn read_groups(
        &mut self,
        reader: &mut SourceReader,
        scope: &RoundScope,
        survey: &SourceSurvey,
    ) -> GroupReading {
        // The source may have deleted an offset while no broker, or another one, ran the rounds.
        if self.must_list_copied
            && let Some(copied) = commits::list_copied(self.mirrors, self.name).await
        {
            self.copied = copied;
            self.copied.retain(|id, _| scope.groups.pattern.selects(id));
            self.must_list_copied = false;
            self.group_reader.forget();
        }
        let mut known = BTreeMap::from_iter(self.copied.keys().map(|id| (id.clone(), false)));
        known.extend(self.previous.groups.iter().map(|(id, it)| (id.clone(), it.is_share)));
        let query = GroupQuery {
            selection: &scope.groups,
            topics: &survey.copies,
            offsets_topic: &survey.offsets_topic,
            permitted_prefix: self.permissions.group_prefix.as_deref(),
            known,
        };
        self.group_reader.read(reader, &query).await
    }

    /// Waits until the copy has all that the round has seen. Returns the progress that shows it.
    async fn catch_up(
        &mut self,
        reader: &mut SourceReader,
        round: &SourceRound,
        before: &CopyProgress,
    ) -> Result<CopyProgress, String> {
        let mut poll_count = 0;
        let mut survey_at = Instant::now() + SURVEY_INTERVAL;
        let (mut closest, mut advanced_at) = (i64::MAX, Instant::now());
        loop {
            let progress = nodes::progress(self.mirrors, self.name).await;
            round.copies.check_still_copied(&self.mirrors.host.image())?;
            let (distance, why) = match round.judge(before, &progress) {
                RoundVerdict::CaughtUp => return Ok(progress),
                RoundVerdict::Void(why) => return Err(why),
                RoundVerdict::AwaitsDeletion(starts) => {
                    let bounds = round::lower_bounds_at(&round.groups, &starts);
                    commits::commit(self.mirrors, bounds).await?;
                    commits::raise_starts(self.mirrors, starts).await?;
                    return Err("The source has purged an open transaction.".to_owned());
                }
                RoundVerdict::Behind { distance, why } => (distance, why),
            };
            // Long transactions that overlap would outlast every round, so a wait for transactions alone has no limit.
            if distance < closest || distance == 0 {
                (closest, advanced_at) = (distance, Instant::now());
            } else if STALL_TIMEOUT <= advanced_at.elapsed() {
                return Err(why);
            }
            let poll = backoff::delay(POLL_MIN, POLL_MAX, poll_count);
            if poll == POLL_MAX {
                self.report(&why);
            }
            if survey_at <= Instant::now() {
                self.is_held = true;
                let scope = self.next_scope()?;
                self.survey(reader, &scope, None).await?;
                survey_at = Instant::now() + SURVEY_INTERVAL.max(take_uncopied_pause(reader));
            }
            sleep(poll).await;
            poll_count += 1;
        }
    }

    /// A failure does not hold the recovery point, because old settings are better than old offsets. It holds a drain, so it is returned
    /// under the id of its topic.
    async fn copy_settings(
        &self,
        reader: &mut SourceReader,
        copies: &TopicSet,
    ) -> BTreeMap<Uuid, String> {
        let failures = discovery::configure(&self.mirrors.host, reader, copies).await;
        if let Some(why) = failures.values().next().filter(|_| !self.is_held) {
            self.warn("cannot copy the settings of topics", why);
        }
        failures
            .into_iter()
            .filter_map(|(name, why)| Some((copies.topics.get(&name)?.id, why)))
            .collect()
    }

    /// Publishes the outcome of a round that has committed its offsets.
    fn complete(
        &mut self,
        round: &SourceRound,
        progress: &CopyProgress,
        began_at_ms: i64,
        movements: BTreeMap<String, Option<String>>,
    ) {
        // A topic that was taken over may have purged records that a group has yet to read. It gets no recovery point until then.
        let (image, point_ms) = (self.mirrors.host.image(), self.update(|it| it.recovery_point_ms));
        let has_no_point = |topic_id| {
            let entry = image.mirrored_topic(topic_id);
            entry.is_some_and(|it| it.takeover_epoch.is_some() && point_ms < Some(it.started_at_ms))
        };
        let unread = round.unread_deletions(progress).find(|(topic_id, _)| has_no_point(*topic_id));
        self.update(|status| {
            if unread.is_none() && !round.copies.topics.is_empty() {
                status.recovery_point_ms = Some(began_at_ms);
            }
            status.obstacle = None;
            status.round_count += 1;
            status.movements = movements
                .into_iter()
                .map(|(topic, why)| (topic, why.as_deref().map(shortened)))
                .collect();
        });
        match unread {
            Some((_, why)) => self.report(&why),
            None => self.advanced_at = Instant::now(),
        }
    }

    /// Returns sentences about the topics and groups that the mirror leaves out for lack of a permission.
    fn omissions(&self, groups: &GroupReading) -> Vec<String> {
        if self.permissions.missing.is_empty() {
            groups.omissions()
        } else {
            self.permissions.missing.clone()
        }
    }

    fn publish_warnings(&self, groups: &GroupReading, no_match: Option<String>) {
        let mut warnings = self.omissions(groups);
        if let Some(why) = warnings.first() {
            self.warn("leaves out topics or groups", why);
        }
        let blocked = BTreeSet::from_iter(self.blocked.iter().map(|(group_id, _)| group_id));
        warnings.extend((!blocked.is_empty()).then(|| blockage(blocked)));
        warnings.extend(no_match);
        self.update(|status| status.warnings = warnings.iter().map(|it| shortened(it)).collect());
    }

    async fn store_recovery_point(&mut self) {
        let stored = self.mirror().ok().and_then(|it| it.recovery_point_ms);
        let Some(at_ms) = self.update(|it| it.recovery_point_ms).filter(|it| stored < Some(*it))
        else {
            return;
        };
        let change = MirrorChange::RecoveryPoint { mirror: self.name.to_owned(), at_ms };
        if let Err(err) = self.mirrors.host.link().change_mirror(change).await {
            self.warn("cannot store its recovery point", &err.to_string());
        }
        self.stored_at = Some(Instant::now());
    }

    fn mirror(&self) -> Result<Arc<Mirror>, String> {
        let mirror = self.mirrors.host.image().mirror(self.name).cloned();
        mirror.ok_or_else(|| "The mirror has been deleted.".to_owned())
    }

    fn compare(&self, topology: &SourceTopology) -> Result<TopicDifferences, String> {
        topology.compare(&*self.mirror()?, &self.mirrors.host.image())
    }

    fn report(&self, obstacle: &str) {
        self.update(|status| status.obstacle = Some(shortened(obstacle)));
        if WARN_AFTER <= self.advanced_at.elapsed() {
            self.warn("cannot advance its recovery point", obstacle);
        }
    }

    fn warn(&self, problem: &str, why: &str) {
        if self.mirrors.host.should_log_fault(&format!("mirror {} {problem}", self.name)) {
            warn!(mirror = self.name, why = shortened(why), "a mirror {problem}");
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut RoundStatus) -> T) -> T {
        change(&mut self.mirrors.rounds.runs.lock().entry(self.name.to_owned()).or_default().status)
    }
}

/// Returns the pause for what the source has described in vain since the last call.
fn take_uncopied_pause(reader: &mut SourceReader) -> Duration {
    let count = u32::try_from(std::mem::take(&mut reader.uncopied_count)).unwrap_or(u32::MAX);
    PAUSE_PER_UNCOPIED.saturating_mul(count).min(UNCOPIED_PAUSE_MAX)
}

/// Returns the sentence about groups that cannot take the source's offsets.
fn blockage<'a>(group_ids: impl IntoIterator<Item = &'a String>) -> String {
    format!(
        "The source's offsets cannot be given to {}: a group here has members, an open transaction or another type. A member that has \
         crashed counts until its session ends.",
        enumeration("group", group_ids)
    )
}

/// The source chooses the names of its groups, so a sentence also loses its control characters.
fn shortened(sentence: &str) -> String {
    sentence
        .chars()
        .take(SENTENCE_CHARS_MAX)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect()
}
