//! The resolution of regular expressions to topics. It runs outside the coordinator, because each expression takes
//! milliseconds, during which all groups of the partition would wait.
//!
//! 1. A timer fires: [`GroupCoordinator::resolve`] selects the expressions and the topics to match them against.
//! 2. A task matches them and sends the result to the state machine.
//! 3. [`GroupCoordinator::resolved`] writes the changes, and the group epoch advances if the subscribed topics differ.
//!
//! A task that does not report back is started again.

use std::{collections::BTreeMap, sync::Arc};

use cluster::ClusterImage;
use protocol::error::ErrorCode;
use security::acl::access::RequestAccess;
use tracing::warn;

use super::{ConsumerGroup, MemberTimer, epoch_record, regex::ResolvedRegex};
use crate::{
    AfterAppend, Env, Ticket,
    group::{Effects, Group, GroupCoordinator, GroupTask, request::GroupResponse},
};

/// Expressions are resolved again at most every `REFRESH_MIN_MS` if the metadata changes, and at least every `REFRESH_MAX_MS`.
const REFRESH_MIN_MS: i64 = 10_000;
const REFRESH_MAX_MS: i64 = 600_000;

/// The time after which a task that has not reported back is started again.
const TASK_TIMEOUT_MS: i32 = 60_000;

/// Every member may bring its own expression. One task therefore resolves only a few, and a pause lets other groups have their turn.
pub(super) const REGEXES_PER_TASK: usize = 8;
const PAUSE_MS: i32 = 50;

/// The coordinator's error for records that do not fit in a batch.
const TOO_LARGE: ErrorCode = ErrorCode::UnknownServerError;

/// The task that matches some of a group's regular expressions against the topics of an image.
#[derive(Debug)]
pub struct ResolveExpressions {
    group_id: Arc<str>,
    patterns: Vec<Arc<str>>,
    image: Arc<ClusterImage>,
    access: RequestAccess,
    now: i64,
    round: RefreshProgress,
}

/// The result of a [`ResolveExpressions`] task.
#[derive(Debug)]
pub struct RegexResolution {
    group_id: Arc<str>,
    found: Vec<(Arc<str>, ResolvedRegex)>,
    round: RefreshProgress,
}

/// The progress over a group's expressions once this task has finished.
#[derive(Debug)]
struct RefreshProgress {
    /// See [`super::MetadataRefresh::pass`].
    pass: Option<(i64, Arc<str>)>,
    /// The metadata offset at which the pass began, if this task completes it.
    completes: Option<i64>,
}

impl ResolveExpressions {
    /// Compiles and matches the expressions, which takes milliseconds for each.
    pub fn run(self) -> RegexResolution {
        let found = self.patterns.into_iter().map(|pattern| {
            let mut resolved = ResolvedRegex::new(&pattern, &self.image, self.now);
            if self.access.has_authorizer() {
                let topics = resolved.topics.iter();
                let seen = topics.filter(|topic| self.access.sees_topic(topic));
                resolved.topics = seen.cloned().collect();
            }
            (pattern, resolved)
        });
        RegexResolution { found: found.collect(), group_id: self.group_id, round: self.round }
    }
}

impl GroupCoordinator {
    /// Starts a task that resolves the group's new expressions. Without new ones, it continues or begins a refresh that is due.
    pub(crate) fn resolve(&mut self, group_id: &Arc<str>, env: &Env<'_>) -> Effects {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return Effects::default();
        };
        // New expressions are resolved separately, so that a member that keeps changing its own cannot make the broker resolve all the
        // others as often. Apache Kafka delays them until the next refresh.
        let mut patterns: Vec<&Arc<str>> = group.new_patterns(env.steady_now).collect();
        let mut pass = group.refresh.pass.clone();
        let begun_in = pass.as_ref().map_or(env.image.offset, |(begun, _)| *begun);
        let goes_on = patterns.is_empty() && (pass.is_some() || group.are_regexes_old(env));
        if goes_on {
            let resolved = pass.as_ref().map(|(_, last)| last);
            let rest = group.patterns().filter(|it| resolved < Some(*it));
            patterns = rest.filter(|it| !group.is_too_large(it, env.steady_now)).collect();
        }
        let at_once = group.refresh.regexes_per_task;
        let is_all = patterns.len() <= at_once;
        patterns.truncate(at_once);
        if goes_on {
            let last = patterns.last().filter(|_| !is_all);
            pass = last.map(|last| (begun_in, Arc::clone(last)));
        }
        let task = ResolveExpressions {
            group_id: Arc::clone(group_id),
            patterns: patterns.into_iter().cloned().collect(),
            image: Arc::clone(env.image),
            access: group.refresh.access.detached(),
            now: env.now,
            round: RefreshProgress { pass, completes: (goes_on && is_all).then_some(begun_in) },
        };
        self.set_timer(group_id, MemberTimer::Regexes, TASK_TIMEOUT_MS, env);
        Effects { tasks: vec![GroupTask::Resolve(task)], ..Effects::default() }
    }

    /// Writes the resolved topics of the expressions whose result has changed.
    pub(crate) fn resolved(
        &mut self,
        ticket: Ticket,
        resolution: RegexResolution,
        env: &Env<'_>,
    ) -> Effects {
        let RegexResolution { group_id, found, round } = resolution;
        let response = Effects::respond(ticket, Ok(GroupResponse::Resolved(())));
        let Some(Group::Consumer(group)) = self.groups.get(&group_id) else {
            return response;
        };
        let mut regexes = group.regexes.clone();
        let mut append = Vec::new();
        let mut is_other = false;
        let alone = match &*found {
            [(pattern, resolved)] => Some((Arc::clone(pattern), resolved.topics.len())),
            _ => None,
        };
        for (pattern, resolved) in found {
            let before = regexes.get(&pattern);
            // A result is dropped if no member uses the expression any more, or if another task has resolved it on a newer image.
            let is_late = before.is_some_and(|before| resolved.version < before.version);
            if is_late || group.regex_subscribers(&pattern) == 0 {
                continue;
            }
            let topics = before.map(|before| &*before.topics).unwrap_or_default();
            let has_changed = *topics != *resolved.topics;
            let is_old = before.is_none_or(|it| it.timestamp + REFRESH_MAX_MS <= env.now);
            if has_changed || is_old {
                append.push(resolved.record(&group_id, &pattern));
                regexes.insert(pattern, resolved);
            }
            is_other |= has_changed;
        }
        if is_other {
            let hash = group.hash(&BTreeMap::new(), &regexes, env.image);
            append.push(epoch_record(&group_id, group.epoch + 1, hash));
        }
        let now = env.steady_now;
        let then = move |machine: &mut Self, written: Result<(), ErrorCode>, env: &mut Env<'_>| {
            let Some(Group::Consumer(group)) = machine.groups.get_mut(&group_id) else {
                return Vec::new();
            };
            let mut goes_on = true;
            let is_too_large = written == Err(TOO_LARGE);
            if is_too_large {
                // Each expression now gets its own batch, so that a large one does not keep the others from being written.
                group.refresh.regexes_per_task = 1;
                if let Some((pattern, topic_count)) = &alone {
                    warn!(
                        ?group_id,
                        ?pattern,
                        topic_count,
                        "a regular expression matches more topics than fit into a batch of __consumer_offsets, so its \
                         members get none of them; see max.message.bytes",
                    );
                    group.postpone(pattern, now + REFRESH_MAX_MS);
                }
            }
            if written.is_ok() || is_too_large && alone.is_some() {
                let refresh = &mut group.refresh;
                refresh.pass = round.pass;
                if let Some(begun_in) = round.completes {
                    refresh.regexes_offset = begun_in;
                    refresh.regexes_at = now;
                }
                goes_on = refresh.pass.is_some() || group.new_patterns(now).next().is_some();
            } else if !is_too_large {
                group.refresh.regexes_retry_at = now + REFRESH_MIN_MS;
                goes_on = false;
            }
            if goes_on {
                machine.set_timer(&group_id, MemberTimer::Regexes, PAUSE_MS, env)
            } else {
                machine.cancel_timer(&group_id, MemberTimer::Regexes)
            }
            Vec::new()
        };
        Effects { append, then: Some(AfterAppend::new(then)), ..response }
    }
}

impl ConsumerGroup {
    /// Returns whether an expression is new, or may match other topics by now.
    pub(super) fn is_refresh_due(&self, env: &Env<'_>) -> bool {
        self.refresh.regexes_retry_at <= env.steady_now
            && (self.new_patterns(env.steady_now).next().is_some() || self.are_regexes_old(env))
    }

    /// Returns the unresolved expressions that may be resolved now.
    fn new_patterns(&self, now: i64) -> impl Iterator<Item = &Arc<str>> {
        let is_known = |pattern: &Arc<str>| self.regexes.contains_key(pattern);
        self.patterns()
            .filter(move |pattern| !is_known(pattern) && !self.is_too_large(pattern, now))
    }

    /// Postpones an expression that matches more topics than can be written.
    fn postpone(&mut self, pattern: &Arc<str>, until: i64) {
        let mut resting = std::mem::take(&mut self.refresh.regexes_too_large);
        resting.retain(|pattern, _| 0 < self.regex_subscribers(pattern));
        resting.insert(Arc::clone(pattern), until);
        self.refresh.regexes_too_large = resting;
    }

    fn is_too_large(&self, pattern: &Arc<str>, now: i64) -> bool {
        let until = self.refresh.regexes_too_large.get(pattern);
        until.is_some_and(|until| now < *until)
    }

    fn are_regexes_old(&self, env: &Env<'_>) -> bool {
        let Some(oldest) = self.regexes.values().map(|it| it.timestamp).min() else {
            return false;
        };
        let other_topics = self.refresh.regexes_offset != env.image.offset;
        (other_topics && self.refresh.regexes_at + REFRESH_MIN_MS <= env.steady_now)
            || oldest + REFRESH_MAX_MS <= env.now
    }
}
