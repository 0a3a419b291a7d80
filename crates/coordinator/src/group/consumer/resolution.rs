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
use security::acl::access::Access;
use tracing::warn;

use super::{ConsumerGroup, Timer, epoch_record, regex::ResolvedRegex};
use crate::{
    Env, Then, Ticket,
    group::{Effects, Group, GroupCoordinator, Task, request::Response},
};

/// Expressions are resolved again when topics have changed, at most this often, and in any case after so long (ms).
const REFRESH_MIN_MS: i64 = 10_000;
const REFRESH_MAX_MS: i64 = 600_000;

/// The longest wait for a task, in milliseconds.
const TASK_MS: i32 = 60_000;

/// Members can bring as many expressions as they are: so many are resolved at a time, and then others have their turn
/// for so long (ms).
pub(super) const AT_ONCE: usize = 8;
const REST_MS: i32 = 50;

/// The coordinator's error for records that do not fit in a batch.
const TOO_LARGE: ErrorCode = ErrorCode::UnknownServerError;

/// Expressions of a group, and the topics to hold them against.
#[derive(Debug)]
pub struct ResolveExpressions {
    group_id: Arc<str>,
    patterns: Vec<Arc<str>>,
    image: Arc<ClusterImage>,
    access: Access,
    now: i64,
    round: Round,
}

/// The result of a [`ResolveExpressions`] task.
#[derive(Debug)]
pub struct Resolution {
    group_id: Arc<str>,
    found: Vec<(Arc<str>, ResolvedRegex)>,
    round: Round,
}

/// The progress over a group's expressions once this task has finished.
#[derive(Debug)]
struct Round {
    /// See [`super::MetadataRefresh::pass`].
    pass: Option<(i64, Arc<str>)>,
    /// All of them have been resolved in the metadata of this offset.
    completes: Option<i64>,
}

impl ResolveExpressions {
    /// Compiles and matches. Takes time.
    pub fn run(self) -> Resolution {
        let found = self.patterns.into_iter().map(|pattern| {
            let mut resolved = ResolvedRegex::new(&pattern, &self.image, self.now);
            if self.access.is_guarded() {
                let topics = resolved.topics.iter();
                let seen = topics.filter(|topic| self.access.sees_topic(topic));
                resolved.topics = seen.cloned().collect();
            }
            (pattern, resolved)
        });
        Resolution { found: found.collect(), group_id: self.group_id, round: self.round }
    }
}

impl GroupCoordinator {
    /// Has the expressions of a group resolved that are new, or all of them if that was long ago.
    pub(in crate::group) fn resolve(&mut self, group_id: &Arc<str>, env: &Env<'_>) -> Effects {
        let Some(Group::Consumer(group)) = self.groups.get(group_id) else {
            return Effects::default();
        };
        // New expressions are resolved separately, so that a member that keeps changing its own cannot make the broker
        // resolve all the others as often. (A real broker makes them wait until the ten seconds are over.)
        let mut patterns: Vec<&Arc<str>> = group.new_patterns(env.steady_now).collect();
        let mut pass = group.looked.pass.clone();
        let begun_in = pass.as_ref().map_or(env.image.offset, |(begun, _)| *begun);
        let goes_on = patterns.is_empty() && (pass.is_some() || group.are_regexes_old(env));
        if goes_on {
            let resolved = pass.as_ref().map(|(_, last)| last);
            let rest = group.patterns().filter(|it| resolved < Some(*it));
            patterns = rest.filter(|it| !group.is_too_large(it, env.steady_now)).collect();
        }
        let at_once = group.looked.regexes_at_once;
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
            access: group.looked.access.detached(),
            now: env.now,
            round: Round { pass, completes: (goes_on && is_all).then_some(begun_in) },
        };
        self.set_timer(group_id, Timer::Regexes, TASK_MS, env);
        Effects { tasks: vec![Task::Resolve(task)], ..Effects::default() }
    }

    /// Writes the resolved topics of the expressions whose result has changed.
    pub(in crate::group) fn resolved(
        &mut self,
        ticket: Ticket,
        resolution: Resolution,
        env: &Env<'_>,
    ) -> Effects {
        let Resolution { group_id, found, round } = resolution;
        let response = Effects::respond(ticket, Ok(Response::Resolved(())));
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
            // Its members may have left meanwhile, and another task may have been faster.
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
                // From now on each by itself, so that one does not keep the others from being written down.
                group.looked.regexes_at_once = 1;
                if let Some((pattern, topic_count)) = &alone {
                    warn!(
                        ?group_id,
                        ?pattern,
                        topic_count,
                        "a regular expression matches more topics than fit into a batch of __consumer_offsets, so its \
                         members get none of them; see max.message.bytes",
                    );
                    group.rest(pattern, now + REFRESH_MAX_MS);
                }
            }
            if written.is_ok() || is_too_large && alone.is_some() {
                let looked = &mut group.looked;
                looked.pass = round.pass;
                if let Some(begun_in) = round.completes {
                    looked.regexes = begun_in;
                    looked.regexes_at = now;
                }
                goes_on = looked.pass.is_some() || group.new_patterns(now).next().is_some();
            } else if !is_too_large {
                group.looked.regexes_rest_until = now + REFRESH_MIN_MS;
                goes_on = false;
            }
            if goes_on {
                machine.set_timer(&group_id, Timer::Regexes, REST_MS, env)
            } else {
                machine.cancel_timer(&group_id, Timer::Regexes)
            }
            Vec::new()
        };
        Effects { append, then: Some(Then::new(then)), ..response }
    }
}

impl ConsumerGroup {
    /// Is there an expression that is new, or may match something else now?
    pub(super) fn is_refresh_due(&self, env: &Env<'_>) -> bool {
        self.looked.regexes_rest_until <= env.steady_now
            && (self.new_patterns(env.steady_now).next().is_some() || self.are_regexes_old(env))
    }

    /// The unresolved expressions that may be resolved now.
    fn new_patterns(&self, now: i64) -> impl Iterator<Item = &Arc<str>> {
        let is_known = |pattern: &Arc<str>| self.regexes.contains_key(pattern);
        self.patterns()
            .filter(move |pattern| !is_known(pattern) && !self.is_too_large(pattern, now))
    }

    /// Postpones an expression that matches more topics than can be written.
    fn rest(&mut self, pattern: &Arc<str>, until: i64) {
        let mut resting = std::mem::take(&mut self.looked.regexes_too_large);
        resting.retain(|pattern, _| 0 < self.regex_subscribers(pattern));
        resting.insert(Arc::clone(pattern), until);
        self.looked.regexes_too_large = resting;
    }

    fn is_too_large(&self, pattern: &Arc<str>, now: i64) -> bool {
        let until = self.looked.regexes_too_large.get(pattern);
        until.is_some_and(|until| now < *until)
    }

    fn are_regexes_old(&self, env: &Env<'_>) -> bool {
        let Some(oldest) = self.regexes.values().map(|it| it.timestamp).min() else {
            return false;
        };
        let other_topics = self.looked.regexes != env.image.offset;
        (other_topics && self.looked.regexes_at + REFRESH_MIN_MS <= env.steady_now)
            || oldest + REFRESH_MAX_MS <= env.now
    }
}
