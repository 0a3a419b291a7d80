//! The task that repeats the rounds of one mirror.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use client::mirrors::RoundStatus;
use cluster::{ClusterImage, mirrors::Mirror};
use controller::decisions::mirrors::MirrorChange;
use network::{backoff, clock};
use tokio::time::sleep;
use tracing::warn;

use super::{
    commits, discovery,
    reader::{LogBoundary, Reader},
    round::{self, Groups, Offsets, Progress, Round, Verdict},
    source_groups,
    topology::{Copies, Differences, Topology},
    wait_for_image,
};
use crate::{Mirrors, nodes};

/// The pause after a round is as long as its reads took, within these bounds. A large source is then read at most half of the time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The pauses after rounds that were given up.
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The pauses between two queries of our leaders.
const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_secs(1);

/// A round is given up if the copy comes no closer for so long. The source may have lost the records that it waits for.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A round can wait for hours during a first copy. It looks for new topics and groups this often meanwhile.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);

const SETTINGS_INTERVAL: Duration = Duration::from_secs(30);
const STORE_INTERVAL: Duration = Duration::from_secs(60);

/// An obstacle is logged when no round has been completed for so long.
const WARN_AFTER: Duration = Duration::from_secs(60);

/// A sentence can quote the source.
const SENTENCE_CHARS_MAX: usize = 1_000;

pub(super) struct Runner<'a> {
    mirrors: &'a Mirrors,
    name: &'a str,
    /// The last round that was committed.
    previous: Round,
    /// The topology of the last round, if that was completed. The next round then saves a request to each broker.
    topology: Option<Topology>,
    completed_at: Instant,
    configured_at: Option<Instant>,
    stored_at: Option<Instant>,
}

/// What a round reads before the source's leaders.
#[derive(Default)]
struct Survey {
    copies: Copies,
    start_offsets: Offsets,
    groups: Groups,
}

impl<'a> Runner<'a> {
    pub(super) fn new(mirrors: &'a Mirrors, name: &'a str) -> Self {
        Self {
            mirrors,
            name,
            previous: Round::default(),
            topology: None,
            completed_at: Instant::now(),
            configured_at: None,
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
            self.update(|status| status.obstacle = None);
            self.store_recovery_point().await;
            self = Self::new(mirrors, name);
        }
    }

    async fn repeat(&mut self) {
        let mut reader = None;
        let mut failures = 0;
        self.completed_at = Instant::now();
        loop {
            let pause = match self.attempt(&mut reader).await {
                Ok(reading_time) => {
                    failures = 0;
                    reading_time.clamp(PAUSE_MIN, PAUSE_MAX)
                }
                Err(why) => {
                    self.report(&why);
                    failures += 1;
                    backoff::delay(BACKOFF_MIN, BACKOFF_MAX, failures - 1)
                }
            };
            if self.stored_at.is_none_or(|it| STORE_INTERVAL <= it.elapsed()) {
                self.store_recovery_point().await;
            }
            sleep(pause).await;
        }
    }

    /// One round, in the steps that the module above lists. Returns how long its reads took.
    async fn attempt(&mut self, reader: &mut Option<Reader>) -> Result<Duration, String> {
        let mirrors = self.mirrors;
        let topology = self.topology.take();
        let connected = match reader.take().filter(|it| !it.is_lost()) {
            Some(connected) => connected,
            None => Reader::connect(&*self.mirror()?).await?,
        };
        let reader = reader.insert(connected);
        let (began, began_at_ms) = (Instant::now(), clock::now());

        let Survey { copies: surveyed, start_offsets, groups } =
            self.survey(reader, topology).await?;
        let (topology, completeness) =
            reader.topology(&*self.mirror()?, &mirrors.host.image()).await?;
        completeness?;
        let differences = self.compare(&topology)?;
        if !differences.lacks_nothing() || !differences.copies.has_same_partitions(&surveyed) {
            return Err("The topics of the source have changed during a round.".to_owned());
        }
        differences.obstacle.map_or(Ok(()), Err)?;
        let copies = differences.copies;
        reader.confirm_deleted(&copies.deleted).await?;
        let before = nodes::progress(mirrors, self.name).await;
        let high_watermarks = reader.offsets(&copies, LogBoundary::HighWatermark).await?;
        let round = Round { start_offsets, groups, copies, high_watermarks };
        let reading_time = began.elapsed();

        let progress = self.catch_up(reader, &round, &before).await?;
        commits::commit(mirrors, round.commits(&self.previous, &progress)).await?;
        commits::raise_starts(mirrors, round.new_starts(&progress)).await?;
        // The coordinators ignore the offsets of a topic that was stopped meanwhile.
        round.copies.check(&mirrors.host.image())?;

        // Only a drain needs the ends, so a failure to read them does not hold the recovery point.
        let log_ends = reader.offsets(&round.copies, LogBoundary::End).await;
        let movements = round.movements(&self.previous, &progress, &log_ends);
        self.update(|status| {
            if !round.copies.topics.is_empty() {
                status.recovery_point_ms = Some(began_at_ms);
            }
            status.obstacle = None;
            status.round_count += 1;
            status.movements = movements
                .into_iter()
                .map(|(topic, why)| (topic, why.as_deref().map(shortened)))
                .collect();
        });
        (self.previous, self.topology, self.completed_at) = (round, Some(topology), Instant::now());
        Ok(reading_time)
    }

    /// Reads the start offsets and then the groups. It also does all that must go on while the recovery point is held: it creates topics,
    /// copies settings, and gives the groups their lower bounds.
    async fn survey(
        &mut self,
        reader: &mut Reader,
        known: Option<Topology>,
    ) -> Result<Survey, String> {
        let mirrors = self.mirrors;
        let mirror = self.mirror()?;
        let is_held = known.is_none();
        let topology = match known {
            Some(topology) => topology,
            None => reader.topology(&mirror, &mirrors.host.image()).await?.0,
        };
        let mut differences = self.compare(&topology)?;
        let mut created = Ok(());
        if !differences.lacks_nothing() {
            created = discovery::create(&mirrors.host, reader, self.name, differences).await;
            differences = self.compare(&topology)?;
        }
        let Differences { copies, obstacle, .. } = differences;
        let mut survey = Survey { copies, ..Survey::default() };
        if !survey.copies.topics.is_empty() {
            self.copy_settings(reader, &survey.copies).await;
            survey.start_offsets = reader.offsets(&survey.copies, LogBoundary::Start).await?;
            survey.groups =
                source_groups::read(reader, &mirror, &survey.copies, &self.previous.groups).await?;
        }
        if is_held && !survey.groups.is_empty() {
            let progress = nodes::progress(mirrors, self.name).await;
            commits::commit(mirrors, round::lower_bounds(&survey.groups, &progress)).await?;
        }
        created.and(obstacle.map_or(Ok(()), Err)).map(|()| survey)
    }

    /// Waits until the copy has all that the round has seen. Returns the progress that shows it.
    async fn catch_up(
        &mut self,
        reader: &mut Reader,
        round: &Round,
        before: &Progress,
    ) -> Result<Progress, String> {
        let mut poll_count = 0;
        let mut surveyed_at = Instant::now();
        let (mut closest, mut advanced_at) = (i64::MAX, Instant::now());
        loop {
            let progress = nodes::progress(self.mirrors, self.name).await;
            round.copies.check(&self.mirrors.host.image())?;
            let (distance, why) = match round.judge(before, &progress) {
                Verdict::CaughtUp => return Ok(progress),
                Verdict::Void(why) => return Err(why),
                Verdict::AwaitsDeletion(starts) => {
                    let bounds = round::lower_bounds_at(&round.groups, &starts);
                    commits::commit(self.mirrors, bounds).await?;
                    commits::raise_starts(self.mirrors, starts).await?;
                    return Err("The source has purged an open transaction.".to_owned());
                }
                Verdict::Behind { distance, why } => (distance, why),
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
            if SURVEY_INTERVAL <= surveyed_at.elapsed() {
                self.survey(reader, None).await?;
                surveyed_at = Instant::now();
            }
            sleep(poll).await;
            poll_count += 1;
        }
    }

    /// A failure does not hold the recovery point, because old settings are better than old offsets.
    async fn copy_settings(&mut self, reader: &mut Reader, copies: &Copies) {
        if self.configured_at.is_none_or(|it| SETTINGS_INTERVAL <= it.elapsed()) {
            if let Err(why) = discovery::configure(&self.mirrors.host, reader, copies).await {
                self.warn("cannot copy the settings of topics", &why);
            }
            self.configured_at = Some(Instant::now());
        }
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
        self.mirrors
            .host
            .image()
            .mirror(self.name)
            .cloned()
            .ok_or_else(|| "The mirror has been deleted.".to_owned())
    }

    fn compare(&self, topology: &Topology) -> Result<Differences, String> {
        topology.compare(&*self.mirror()?, &self.mirrors.host.image())
    }

    fn report(&self, obstacle: &str) {
        self.update(|status| status.obstacle = Some(shortened(obstacle)));
        if WARN_AFTER <= self.completed_at.elapsed() {
            self.warn("cannot advance its recovery point", obstacle);
        }
    }

    fn warn(&self, problem: &str, why: &str) {
        if self.mirrors.host.should_log_fault(&format!("mirror {} {problem}", self.name)) {
            warn!(mirror = self.name, why = shortened(why), "a mirror {problem}");
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut RoundStatus) -> T) -> T {
        change(self.mirrors.rounds.statuses.lock().entry(self.name.to_owned()).or_default())
    }
}

fn shortened(sentence: &str) -> String {
    sentence.chars().take(SENTENCE_CHARS_MAX).collect()
}
