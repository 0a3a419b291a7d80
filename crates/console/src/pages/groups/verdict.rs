//! Why a group is behind, from the facts to sentences (pure).
//!
//! A broker sees only commits, so every consumer stands still between two of them. A pause counts as trouble once it is longer than
//! twice the group's own recent pauses, plus [`PAUSE_MS`].

mod assignment;
mod loss;
mod standstill;
#[cfg(test)]
mod tests;

use super::{
    list::{age_ms, records_of},
    members::ConnectedMember,
    records, some_of,
};
use crate::{
    pages::{
        changes::command::ToolCommand,
        transactions::OpenTransactions,
        verdicts::{Verdict, worst},
        words::finding,
    },
    reports::groups::{
        GroupRates, InspectedLog, LastCommit, LogPosition, MemberExit, NextRecord, Rebalance,
        RepeatedStart, SkippedRange,
    },
    ui::{Finding, Level, Sentence, fmt, link},
};

/// A pause in the commits that any group may make. It is twice the default of `auto.commit.interval.ms`.
const PAUSE_MS: i64 = 10_000;

/// Kafka Streams commits every 30 s by default, which samples measure as a pause of 20 s.
const STREAMS_PAUSE_MS: i64 = 20_000;

/// A client is in trouble if it has dropped out of its group this often, last within [`DROPOUTS_MS`]. That time is twice the default of
/// `max.poll.interval.ms`.
const DROPOUTS_MIN: u64 = 3;
const DROPOUTS_MS: i64 = 600_000;

/// Restarts and dropouts that are older than this belong to no loop. Kubernetes waits up to five minutes between two restarts.
const LOOP_MS: i64 = 1_800_000;

/// The most partitions or members that a sentence names.
const NAMED: usize = 3;

pub(super) struct GroupFacts<'a> {
    pub(super) now: i64,
    pub(super) id: &'a str,
    pub(super) kind: &'a str,
    pub(super) state: &'a str,
    pub(super) rates: Option<GroupRates>,
    pub(super) usual_standing_ms: i64,
    pub(super) members: &'a [ConnectedMember],
    pub(super) partitions: &'a [GroupPartition],
    /// Whether any member has a partition, including those that the user may not see.
    pub(super) has_assignment: bool,
    /// The group's rebalances, newest first.
    pub(super) rebalances: &'a [Rebalance],
    pub(super) skips: &'a [SkippedRange],
    pub(super) open: &'a OpenTransactions,
    /// Makes the button that moves the group past a record.
    pub(super) skip: &'a (dyn Fn(&LogPosition) -> Sentence + Sync),
}

/// A partition of a topic that the members read, or one with a committed offset.
#[derive(Debug, Default)]
pub(super) struct GroupPartition {
    /// The group's last commit. Its offset is -1 if nothing is committed.
    pub(super) commit: LastCommit,
    /// The leader's id, or -1 if there is none.
    pub(super) leader: i32,
    /// The leader's report, or `None` if the leader has not responded.
    pub(super) log: Option<InspectedLog>,
    /// The timestamp of the last batch. It is read only if a member has the partition and has never committed.
    pub(super) newest_ms: Option<i64>,
    /// The index of the partition's member in [`GroupFacts::members`].
    pub(super) owner: Option<usize>,
    /// No member has the partition, although the group reads its topic or has an assignment of others.
    pub(super) is_unassigned: bool,
    /// Members subscribe to the partition's topic, or have partitions of it. Offsets outlast a subscription.
    pub(super) is_subscribed: bool,
    /// The repeated starts of consumers at the committed offset.
    pub(super) restart: Option<RepeatedStart>,
}

/// Returns a verdict for each cause in the facts, or else one on the group's progress, which is green only if no other casts doubt.
pub(super) fn verdicts(facts: &GroupFacts<'_>) -> Vec<Verdict> {
    let labeled = |(label, finding): (_, Option<Finding>)| Some(Verdict::new(label, finding?));
    let crash_loop = facts.crash_loop();
    let throttled = facts.throttled().filter(|_| crash_loop.is_none());
    let stuck = facts.stuck().filter(|_| crash_loop.is_none() && throttled.is_none());
    let dropouts = facts.dropouts().filter(|_| crash_loop.is_none());
    // A standstill names the uncommitted partitions that may be its cause.
    let uncommitted = facts.uncommitted().filter(|_| crash_loop.is_none() && stuck.is_none());
    let causes = [
        ("no leader", facts.without_leader()),
        ("beyond the end", facts.beyond_end()),
        ("open transaction", facts.behind_transaction()),
        ("no members", facts.without_members()),
        ("rebalancing", facts.rebalancing()),
        ("crash loop", crash_loop),
        ("throttled", throttled),
        ("stuck", stuck),
        ("members drop out", dropouts),
    ];
    let mut verdicts: Vec<Verdict> = causes.into_iter().filter_map(labeled).collect();
    let gaps = [
        ("not known", facts.unreported()),
        ("not committed", uncommitted),
        ("unassigned", facts.unassigned()),
        ("not subscribed", facts.unsubscribed()),
    ];
    let gaps: Vec<Verdict> = gaps.into_iter().filter_map(labeled).collect();
    let has_gaps = !gaps.is_empty();
    if verdicts.is_empty() {
        verdicts.push(facts.progress());
    }
    verdicts.extend(gaps);
    let is_troubled = Some(Level::Warning) <= worst(&verdicts);
    let lost = facts.lost();
    let loss_ahead = facts.loss_ahead().filter(|_| is_troubled && lost.is_none());
    let effects = [
        ("hot partition", facts.hot_partition()),
        ("skipped records", facts.skipped()),
        ("records deleted", lost),
        ("retention ahead", loss_ahead),
    ];
    verdicts.extend(effects.into_iter().filter_map(labeled));
    if has_gaps || verdicts.iter().any(Verdict::needs_attention) {
        verdicts.retain(|it| it.finding.level != Level::Good);
    }
    verdicts
}

impl GroupPartition {
    pub(super) fn is_committed(&self) -> bool {
        0 <= self.commit.position.offset
    }

    /// Returns the lag in offsets, as Kafka's tools count it, or `None` without a commit or the leader's report.
    pub(super) fn lag(&self) -> Option<i64> {
        let log = self.log.filter(|_| self.is_committed())?;
        Some((log.high_watermark - self.commit.position.offset).max(0))
    }

    pub(super) fn age_ms(&self, now: i64) -> Option<i64> {
        age_ms(self.log.as_ref().filter(|_| self.is_committed()), now)
    }

    pub(super) fn link(&self) -> Sentence {
        link::partition(&self.commit.position.topic, self.commit.position.partition)
    }

    /// Whether the group has read all records that precede an open transaction.
    pub(super) fn is_at_transaction(&self) -> bool {
        let is_held = |log: InspectedLog| {
            let stable = log.last_stable_offset;
            // A group that is beyond the last stable offset reads uncommitted records.
            self.commit.position.offset <= stable
                && matches!(log.next, NextRecord::Record { offset, .. } if stable <= offset)
        };
        self.is_committed() && self.log.is_some_and(is_held)
    }

    /// Returns the first record that the group has not committed, or `None` if there is none, or the leader has not responded.
    fn next_offset(&self) -> Option<i64> {
        let log = self.log?;
        match log.next {
            NextRecord::Record { offset, .. } => Some(offset),
            NextRecord::Unknown => Some(self.commit.position.offset.max(log.start_offset)),
            NextRecord::Nothing => None,
        }
    }

    /// Names a record, as in `record 7 of orders-0`.
    fn record(&self, offset: i64) -> Sentence {
        let at = &self.commit.position;
        sentence! { "record " (link::record(&at.topic, at.partition, offset)) " of " (self.link()) }
    }

    /// Returns the records that the group has yet to read. Without a commit, that may be all of them.
    pub(super) fn waiting(&self) -> i64 {
        if self.is_committed() {
            self.lag().filter(|_| self.has_unread()).unwrap_or(0)
        } else {
            self.log.as_ref().map_or(0, records_of)
        }
    }

    /// Whether a record waits for the group. Transaction markers and aborted records count as lag, but no consumer has to process them.
    fn has_unread(&self) -> bool {
        Some(0) < self.lag() && self.log.is_some_and(|log| log.next != NextRecord::Nothing)
    }
}

impl GroupFacts<'_> {
    /// Returns the time until the group has caught up, or `None` unless it is behind and faster than its producers.
    pub(super) fn catch_up_ms(&self) -> Option<i64> {
        let rates = self.rates.filter(|_| self.is_trailing())?;
        time_ms(self.lag() as f64, rates.consumed - rates.produced)
    }

    /// Returns the records in the partitions that have no committed offset.
    pub(super) fn uncommitted_count(&self) -> i64 {
        let uncommitted = self.partitions.iter().filter(|it| !it.is_committed());
        uncommitted.map(GroupPartition::waiting).fold(0, i64::saturating_add)
    }

    fn without_leader(&self) -> Option<Finding> {
        let offline: Vec<_> = self.partitions.iter().filter(|it| it.leader < 0).collect();
        let verb = if offline.len() == 1 { "has" } else { "have" };
        let sentence = sentence! {
            "The group cannot read " (links(&offline)) ", which " (verb) " no leader."
            [Effect { "Its consumers get no records there, and go on with the other partitions." }
            Action { "Start the brokers that " [Link("/topics/offline"): "the partitions wait for"] ". " [Command: "sordini leader-election --dry-run"] " names them." }]
        };
        (!offline.is_empty()).then(|| finding(Level::Critical, sentence))
    }

    fn behind_transaction(&self) -> Option<Finding> {
        let held = self.partitions.iter().filter(|it| it.is_at_transaction()).map(|it| {
            let at = &it.commit.position;
            let hold = self.open.first_hold(&at.topic, at.partition);
            let transaction = hold.and_then(|hold| self.open.transaction_of(hold));
            let since_ms = transaction.map(|it| it.start_ms).or(hold.map(|it| it.written_ms));
            let open_ms = since_ms.map_or(0, |ms| self.now.saturating_sub(ms));
            (it, transaction, open_ms.max(it.commit.standing_ms))
        });
        // A short wait is ignored, because transactions that end within seconds are normal.
        let held: Vec<_> = held.filter(|(.., open_ms)| PAUSE_MS <= *open_ms).collect();
        let (partition, transaction, open_ms) = held.iter().max_by_key(|(.., open_ms)| *open_ms)?;
        let sentence = sentence! {
            "The group waits for "
            (match transaction {
                Some(it) => sentence! { "the open transaction " (link::transaction(&it.id)) ", which began " (fmt::duration(*open_ms)) " ago" },
                None => sentence! { "an " [Link("/transactions"): "open transaction"] },
            })
            ": it has reached the last stable offset of " (partition.link())
            [if 1 < held.len() => " and of " (held.len() - 1) " more"]
            ", which a read_committed consumer cannot pass."
            [Effect { "Its consumers get no later record there until the transaction ends." }
            Action { "Find the transaction with " [Command: "sordini transactions list"] ", and restart its producer if that hangs." }]
        };
        Some(finding(Level::Warning, sentence))
    }

    fn without_members(&self) -> Option<Finding> {
        if !self.members.is_empty() {
            return None;
        }
        let last_ms = self.partitions.iter().map(|it| it.commit.time_ms).max();
        let silent_ms = last_ms.filter(|ms| 0 <= *ms).map(|ms| self.now - ms);
        let is_moving =
            self.rates.is_some_and(|it| 0.0 < it.consumed) && silent_ms < Some(6 * PAUSE_MS);
        let lag = self.backlog();
        let level = if 0 < lag && (!is_moving || self.is_trailing()) {
            Level::Warning
        } else {
            Level::Info
        };
        let sentence = sentence! {
            "The group has no members"
            [if 0 < lag => ", and is " (self.behind())]
            [if let Some(ms) = silent_ms => "; its last commit was " (fmt::duration(ms)) " ago"]
            [if is_moving => ", so its consumers have just left or assign partitions to themselves"]
            "."
            [if level == Level::Warning =>
                [Effect { "These records wait, until a consumer reads them or retention deletes them." }
                Action { "Start the group's consumers. If it is obsolete, delete it with " [Command: (self.tool("--delete"))] "." }]
            ]
        };
        Some(finding(level, sentence))
    }

    fn rebalancing(&self) -> Option<Finding> {
        if self.members.is_empty() || self.state == "Stable" {
            return None;
        }
        if self.state == "NotReady" {
            let sentence = sentence! {
                "The group has no tasks to assign: a topic of its topology is missing, or has the wrong number of partitions."
                [Effect { "The application processes nothing." }
                Action { "The application's log names the topic. Compare it with the " [Link("/topics"): "topics"] " of " [Command: "sordini topics --describe"] "." }]
            };
            return Some(finding(Level::Warning, sentence));
        }
        let awaited: Vec<_> = self.members.iter().filter(|it| it.facts.is_awaited).collect();
        let sentence = sentence! {
            "The group is rebalancing"
            [if !awaited.is_empty() => ", and waits for " (names(&awaited))]
            [if let Some(it) = self.rebalances.first() =>
                "; it began at " (fmt::time(it.time_ms))
                [if !it.member.is_empty() => " because of " (it.member)]
                " (" (it.cause) ")"
            ]
            "."
            [Effect { "Some of its partitions, or all, are not read until the rebalance ends." }
            Action { "That usually takes seconds. If it lasts, restart the members that it waits for. " [Command: (self.tool("--describe --members"))] " lists all." }]
        };
        Some(finding(Level::Warning, sentence))
    }

    /// Finds a member that keeps dropping out. It loses its work since the last commit each time, and a slow one may never get to commit.
    fn dropouts(&self) -> Option<Finding> {
        let last_commit_ms = self.partitions.iter().map(|it| it.commit.time_ms).max();
        let has_work = 0 < self.lag() || !self.partitions.iter().any(GroupPartition::is_committed);
        let is_dropout = |it: &&Rebalance| {
            let has_dropped_out = match it.departure {
                Some(MemberExit::TimedOut) => true,
                // Members that are done or redeployed commit before they leave, so leaving counts if work waits and nothing was committed.
                // Leaving also counts if the group trails, because librdkafka commits when it leaves for `max.poll.interval.ms`.
                Some(MemberExit::Left) => {
                    has_work && last_commit_ms < Some(it.first_ms) || self.is_trailing()
                }
                None => false,
            };
            has_dropped_out && self.now - it.time_ms < LOOP_MS
        };
        let dropouts = self.rebalances.iter().filter(is_dropout);
        let last = dropouts.clone().next().filter(|it| self.now - it.time_ms < DROPOUTS_MS)?;
        let count: u64 = dropouts.filter(|it| it.member == last.member).map(|it| it.count).sum();
        (DROPOUTS_MIN <= count).then(|| finding(Level::Warning, sentence! {
            "Members keep dropping out of the group: "
            [if last.member.is_empty() => { "they have" } else { (last.member) " has" }]
            " done so " (count) " times, last at " (fmt::time(last.time_ms)) " (" (last.cause) "). "
            [Muted: "A member drops out when it crashes, or takes longer than " [Code: "max.poll.interval.ms"] " between two polls."]
            [Effect { "Each time the group rebalances, and the records since the last commit are processed again." }
            Action { "Read that member's log. If it is only slow, lower its " [Code: "max.poll.records"] ". " [Command: (self.tool("--describe --members"))] " lists the members." }]
        }))
    }

    fn throttled(&self) -> Option<Finding> {
        let throttled: Vec<_> = self.members.iter().filter(|it| it.is_throttled).collect();
        (!throttled.is_empty() && 0 < self.lag()).then(|| finding(Level::Warning, sentence! {
            "The group is throttled: a " [Link("/access/quotas"): "quota"] " delays the fetches of " (names(&throttled))
            ", and it is " (self.behind()) "."
            [Effect { "Its consumers get their records late." }
            Action { "Raise " [Code: "consumer_byte_rate"] ". " [Command: "sordini configs --describe --entity-type users"] " lists the users' quotas." }]
        }))
    }

    /// A broker cannot tell a consumer that is stuck on its first record from one that began at the end and has got nothing since. So
    /// only a record that has arrived since the last rebalance is a reason to warn. If no rebalance is known, it must have just arrived.
    fn uncommitted(&self) -> Option<Finding> {
        let waiting = self
            .partitions
            .iter()
            .filter(|it| !it.is_committed() && it.owner.is_some() && self.state == "Stable");
        let waiting = waiting.filter_map(|it| {
            Some((it, it.log.as_ref().map(records_of).filter(|count| 0 < *count)?))
        });
        let waiting: Vec<_> = waiting.collect();
        let recent_ms = self.now - self.pause_max_ms();
        let assigned_ms = self.rebalances.first().map_or(recent_ms, |it| it.time_ms);
        let has_arrivals = |it: &GroupPartition| Some(assigned_ms) <= it.newest_ms;
        let (partition, count) =
            waiting.iter().copied().max_by_key(|&(it, count)| (has_arrivals(it), count))?;
        let owner = self.members.get(partition.owner?)?;
        let first = partition.record(partition.next_offset()?);
        let is_overdue = has_arrivals(partition) && assigned_ms <= recent_ms;
        let sentence = sentence! {
            "The group has never committed in " (partition.link()) ", which has " (records(count))
            [if 1 < waiting.len() => ", nor in " (waiting.len() - 1) " more with records"]
            ". " (owner.name())
            [if has_arrivals(partition) => {
                " may be stuck on " (first) ". "
                [Muted: "A consumer that has just got its first record looks the same. So does one that does not commit."]
            } else {
                " may have begun at the end, by " [Code: "auto.offset.reset=latest"] ", and have nothing to commit yet. "
                [Muted: "A consumer that does not get past " (first) " looks the same."]
            }]
            [if is_overdue =>
                [Effect { "After a restart, the consumer begins there as its " [Code: "auto.offset.reset"] " says, and skips or repeats these records." }
                Action { "Read the consumer's log, and check that it commits. " [Command: (self.tool("--describe"))] " shows its offsets." }]
            ]
        };
        Some(finding(if is_overdue { Level::Warning } else { Level::Info }, sentence))
    }

    fn unreported(&self) -> Option<Finding> {
        let unknown = self.partitions.iter().filter(|it| 0 <= it.leader && it.log.is_none());
        let unknown: Vec<_> = unknown.collect();
        let sentence = sentence! { "The lag in " (links(&unknown)) " is not known, because the leader has not reported." };
        (!unknown.is_empty()).then(|| finding(Level::Unknown, sentence))
    }

    /// Returns the verdict on a stable group in which nothing blocks.
    fn progress(&self) -> Verdict {
        let lag = self.lag();
        let (produced, consumed) = self.rates.map_or((0.0, 0.0), |it| (it.produced, it.consumed));
        let speeds = sentence! { "it commits " (fmt::rate(consumed)) " while " (fmt::rate(produced)) " arrive" };
        let not_behind = "The group is not behind: each partition of its topics has a member, and ";
        let (label, level, sentence) = match self.catch_up_ms() {
            // No refusal shows a missing topic here, as members request no metadata of it. Classic groups are exempt: not all consume.
            _ if self.partitions.is_empty() && self.kind == "consumer" && !self.has_assignment => (
                "no partitions",
                Level::Warning,
                sentence! {
                    "No member is assigned a partition."
                    [Effect { "The consumers get no records, and no error." } Action {
                        "Compare the names and patterns that the members subscribe to with the " [Link("/topics"): "topics"] " of "
                        [Command: "sordini topics --list"] "."
                    }]
                },
            ),
            _ if self.partitions.is_empty() => (
                "no partitions",
                Level::Info,
                sentence! {
                    "No member is assigned a partition of a topic that you may see. If the group should read, the topics that its members "
                    "subscribe to may not exist. Their clients' pages name a missing topic."
                },
            ),
            Some(ms) => (
                "catching up",
                Level::Info,
                sentence! { "The group is catching up: " (speeds) ", so its lag of " (records(lag)) " is gone in about " (fmt::duration(ms)) "." },
            ),
            None if self.is_trailing() && 0.0 < consumed => (
                "too slow",
                Level::Warning,
                sentence! {
                    "The group is too slow: " (speeds) ", and it is " (self.behind()) "."
                    [Effect { "Its consumers get their records ever later." }
                    Action { "Add consumers, up to one for each partition, or speed them up. " [Command: (self.tool("--describe"))] " shows each partition's lag." }]
                },
            ),
            None if lag == 0 => {
                ("not behind", Level::Good, sentence! { (not_behind) "no record waits." })
            }
            None if lag as f64 <= consumed * self.pause_max_ms() as f64 / 1000.0 => (
                "not behind",
                Level::Good,
                sentence! { (not_behind) "its lag of " (records(lag)) " is what arrives between two commits." },
            ),
            None if self.rates.is_none() => (
                "not known",
                Level::Unknown,
                sentence! { "The group has a lag of " (records(lag)) ". Its rates are not known, so it may only be between two commits." },
            ),
            None => (
                "lag",
                Level::Info,
                sentence! { "The group has a lag of " (records(lag)) ", and may only be between two commits." },
            ),
        };
        Verdict::new(label, finding(level, sentence))
    }

    /// Whether the group reads the partition. During a rebalance that holds for all, because partitions are without an owner for a while.
    fn is_read(&self, partition: &GroupPartition) -> bool {
        !partition.is_unassigned || self.state != "Stable"
    }

    fn unread(&self) -> impl Iterator<Item = &GroupPartition> {
        self.partitions.iter().filter(|it| it.has_unread() && self.is_read(it))
    }

    fn lag(&self) -> i64 {
        self.unread().filter_map(GroupPartition::lag).fold(0, i64::saturating_add)
    }

    /// Returns the lag with the records in the partitions that the group has never committed in. A group without any commit may begin at
    /// the end, so it has no backlog.
    fn backlog(&self) -> i64 {
        let has_commit = self.partitions.iter().any(GroupPartition::is_committed);
        self.lag().saturating_add(if has_commit { self.uncommitted_count() } else { 0 })
    }

    /// Describes the backlog, as in `12 records behind`.
    fn behind(&self) -> Sentence {
        let uncommitted = self.backlog() - self.lag();
        sentence! {
            (records(self.backlog())) " behind"
            [if 0 < uncommitted => ", " (fmt::count(uncommitted)) " of them in partitions without a commit"]
        }
    }

    /// Returns a command of the tool for this kind of group.
    fn tool(&self, words: &'static str) -> ToolCommand {
        let name = if self.kind == "streams" { "streams-groups" } else { "groups" };
        ToolCommand::bare(name).words(words).option("group", self.id)
    }

    fn is_trailing(&self) -> bool {
        let mut moving = self.unread().filter(|it| !it.is_at_transaction());
        moving.any(|it| self.pause_max_ms() <= it.commit.trailing_ms)
    }

    fn pause_max_ms(&self) -> i64 {
        pause_max_ms(self.kind, self.usual_standing_ms)
    }
}

/// Returns the shortest pause that counts as trouble for a group of this kind and pace.
fn pause_max_ms(kind: &str, usual_standing_ms: i64) -> i64 {
    let least_ms = if kind == "streams" { STREAMS_PAUSE_MS } else { 0 };
    2 * usual_standing_ms.max(least_ms) + PAUSE_MS
}

/// Returns how long `amount` lasts at a rate, or `None` unless the rate is positive.
#[expect(clippy::cast_possible_truncation, reason = "an estimate may saturate")]
fn time_ms(amount: f64, per_second: f64) -> Option<i64> {
    (0.0 < per_second).then(|| (amount / per_second * 1000.0) as i64)
}

fn links(partitions: &[&GroupPartition]) -> Sentence {
    some_of(partitions.iter().map(|it| it.link()), NAMED)
}

fn names(members: &[&ConnectedMember]) -> Sentence {
    some_of(members.iter().map(|it| it.name()), NAMED)
}
