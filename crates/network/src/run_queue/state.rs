//! The decisions of the run queue: which task runs next, and when another runner starts.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use super::turn::TurnLength;

/// A queue that has not been idle for this long is saturated. Runners that have made no progress for this long count as blocked.
const DELAY_MAX: Duration = Duration::from_millis(1);

/// The time after which runners count as blocked once two have started for each core. It is longer because every further runner may get
/// stuck too, and take a thread with it.
const CROWDED_DELAY_MAX: Duration = Duration::from_millis(20);

/// A time without runners counts as idle only if it is at least this long, which is about the time that polling the sockets takes.
const IDLE_MIN: Duration = Duration::from_micros(50);

/// A saturated queue starts another runner only when its oldest task has waited this long. A shorter wait would end before the new runner
/// began, and that runner would exit at once.
const RUNNER_START_DELAY: Duration = Duration::from_micros(100);

/// The time that a new runner gets to begin before saturation starts the next one.
const RUNNER_START_INTERVAL: Duration = Duration::from_micros(50);

/// The number of short turns that may overtake each long one. It is limited because followers and consumers have long turns, and must keep
/// up with many small producers.
const OVERTAKES_MAX: usize = 16;

/// The next step of a runner.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RunnerStep<T> {
    Poll(T, TurnLength),
    /// Start another runner.
    StartRunner,
    Exit,
}

/// The ready tasks and the runners of a queue. A method that tells its caller to start a runner has already counted that runner.
#[derive(Debug)]
pub(super) struct QueueState<T> {
    /// The ready tasks by the expected length of their turn, oldest first. Each has the time at which it became ready.
    short: VecDeque<(T, Instant)>,
    long: VecDeque<(T, Instant)>,
    /// The number of short turns that have overtaken the first task in `long`.
    overtakes: usize,
    /// The start time of each long turn in progress.
    long_turns: Vec<Instant>,
    runners: usize,
    cores: usize,
    /// The time at which a runner last started, took a task or exited.
    progress_at: Instant,
    /// No runner has made progress since another one exited or announced that it blocks.
    pub(super) may_be_blocked: bool,
    /// The time at which the queue was last idle.
    busy_since: Instant,
    /// Saturation starts no runner before this time.
    next_runner_at: Instant,
    pub(super) longest_delay: Duration,
}

impl<T> QueueState<T> {
    pub(super) fn new(cores: usize, now: Instant) -> Self {
        Self {
            short: VecDeque::new(),
            long: VecDeque::new(),
            overtakes: 0,
            long_turns: Vec::new(),
            runners: 0,
            cores,
            progress_at: now,
            may_be_blocked: false,
            busy_since: now,
            next_runner_at: now,
            longest_delay: Duration::ZERO,
        }
    }

    /// Queues a ready task, and returns whether the caller must start a runner.
    pub(super) fn push(&mut self, task: T, turn: TurnLength, now: Instant) -> bool {
        if self.runners == 0 && IDLE_MIN <= now - self.progress_at {
            self.busy_since = now;
        }
        self.enqueue(task, turn, now);
        self.needs_runner(now)
    }

    pub(super) fn enqueue(&mut self, task: T, turn: TurnLength, now: Instant) {
        match turn {
            TurnLength::Short => self.short.push_back((task, now)),
            TurnLength::Long => self.long.push_back((task, now)),
        }
    }

    pub(super) fn needs_runner(&mut self, now: Instant) -> bool {
        let delay_max = if self.runners < 2 * self.cores { DELAY_MAX } else { CROWDED_DELAY_MAX };
        let is_blocked = self.may_be_blocked || delay_max <= now - self.progress_at;
        let has_work = !self.short.is_empty() || self.next_long(now).is_some();
        let is_needed = has_work && (self.runners == self.long_turns.len() || is_blocked);
        if is_needed {
            self.runners += 1;
            self.progress_at = now;
            self.may_be_blocked = false;
        }
        is_needed
    }

    /// Whether there is a core for each runner that has been counted.
    pub(super) fn has_spare_core(&self) -> bool {
        self.runners <= self.cores
    }

    /// Decides what a runner does next. If its last step was a long turn, `finished_long_turn` is the time at which that turn began.
    pub(super) fn step(
        &mut self,
        finished_long_turn: Option<Instant>,
        now: Instant,
    ) -> RunnerStep<T> {
        if let Some(at) =
            self.long_turns.iter().position(|began| Some(*began) == finished_long_turn)
        {
            self.long_turns.swap_remove(at);
        }
        self.progress_at = now;
        self.may_be_blocked = false;
        if self.runners < self.cores && self.falls_behind(now) {
            self.runners += 1;
            self.next_runner_at = now + RUNNER_START_INTERVAL;
            return RunnerStep::StartRunner;
        }
        let turn = match (self.short.front(), self.next_long(now)) {
            (_, None) => TurnLength::Short,
            (Some((_, short)), Some(long)) if *short < long => TurnLength::Short,
            (Some(_), Some(_)) if self.overtakes < OVERTAKES_MAX => {
                self.overtakes += 1;
                TurnLength::Short
            }
            (_, Some(_)) => {
                self.overtakes = 0;
                self.long_turns.push(now);
                TurnLength::Long
            }
        };
        let next = match turn {
            TurnLength::Short => self.short.pop_front(),
            TurnLength::Long => self.long.pop_front(),
        };
        let Some((task, ready_at)) = next else {
            self.runners -= 1;
            self.may_be_blocked = true;
            return RunnerStep::Exit;
        };
        self.longest_delay = self.longest_delay.max(now - ready_at);
        RunnerStep::Poll(task, turn)
    }

    /// Whether the runners do not keep up with the ready tasks.
    fn falls_behind(&self, now: Instant) -> bool {
        let oldest = self.short.front().into_iter().chain(self.long.front());
        DELAY_MAX <= now - self.busy_since
            && self.next_runner_at <= now
            && 1 < self.short.len() + self.long.len()
            && oldest.map(|(_, ready_at)| now - *ready_at).max() >= Some(RUNNER_START_DELAY)
    }

    /// Returns the time at which the next task with a long turn became ready, if a core is free for it.
    ///
    /// With more long turns than cores, the kernel would make short turns wait for their time slices. A turn that lasts very long may be
    /// waiting for a disk, and does not count.
    fn next_long(&self, now: Instant) -> Option<Instant> {
        let (_, ready_at) = self.long.front()?;
        let computing = self.long_turns.iter().filter(|began| now - **began < CROWDED_DELAY_MAX);
        (computing.count() < self.cores).then_some(*ready_at)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        cmp::Reverse,
        collections::BinaryHeap,
        hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    };

    use super::{TurnLength::*, *};

    /// Returns a queue for two cores, and a function that converts microseconds to an instant.
    fn state() -> (QueueState<char>, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let at = move |micros| start + Duration::from_micros(micros);
        (QueueState::new(2, start), at)
    }

    #[test]
    fn one_runner_polls_short_tasks_in_their_order() {
        let (mut state, at) = state();
        assert!(state.push('a', Short, at(5000)));
        assert!(!state.push('b', Short, at(5000)));
        assert_eq!(state.step(None, at(5010)), RunnerStep::Poll('a', Short));
        assert!(!state.push('c', Short, at(5100)));
        assert_eq!(state.step(None, at(5200)), RunnerStep::Poll('b', Short));
        assert_eq!(state.step(None, at(5250)), RunnerStep::Poll('c', Short));
        assert_eq!(state.step(None, at(5300)), RunnerStep::Exit);
        assert_eq!(state.longest_delay, Duration::from_micros(200));
        assert!(state.push('d', Short, at(5301)), "the runner has exited");
    }

    #[test]
    fn tasks_behind_a_blocked_runner_get_another_one() {
        let (mut state, at) = state();
        state.push('a', Short, at(0));
        assert_eq!(state.step(None, at(0)), RunnerStep::Poll('a', Short));
        assert!(!state.needs_runner(at(5000)), "no task waits");
        assert!(state.push('b', Short, at(5000)));
        assert!(!state.push('c', Short, at(5001)), "a runner is on its way");
        assert_eq!(state.step(None, at(5002)), RunnerStep::Poll('b', Short));
        assert!(!state.needs_runner(at(6001)));
        assert!(state.needs_runner(at(6002)), "also beyond the cores");
    }

    #[test]
    fn a_fast_client_does_not_wait_for_a_runner_that_stays_blocked() {
        let (mut state, at) = state();
        state.push('a', Short, at(0));
        assert_eq!(state.step(None, at(0)), RunnerStep::Poll('a', Short));
        for micros in [5000, 5100, 5200] {
            assert!(state.push('b', Short, at(micros)), "at {micros} µs");
            assert_eq!(state.step(None, at(micros + 10)), RunnerStep::Poll('b', Short));
            assert_eq!(state.step(None, at(micros + 20)), RunnerStep::Exit);
        }
    }

    #[test]
    fn a_saturated_queue_uses_all_cores() {
        for (pause, expected) in [(49, RunnerStep::StartRunner), (50, RunnerStep::Poll('b', Short))]
        {
            let (mut state, at) = state();
            state.push('a', Short, at(0));
            state.step(None, at(0));
            assert_eq!(state.step(None, at(990)), RunnerStep::Exit);
            for task in ['b', 'c', 'd'] {
                state.push(task, Short, at(990 + pause));
            }
            let now = at(1200);
            assert_eq!(state.step(None, now), expected, "after {pause} µs");
            assert!(matches!(state.step(None, now), RunnerStep::Poll(_, Short)));
        }
    }

    #[test]
    fn the_starts_of_runners_do_not_grow_with_the_cores() {
        // 100,000 turns a second, which keep 1.2 cores busy.
        let [(few, _), (many, _)] = [2, 96].map(|cores| run(cores, 10, 12));
        assert!(many <= few * 3 / 2 && many < TURNS / 5, "{few} and {many}");
    }

    #[test]
    fn a_load_that_needs_50_cores_gets_them() {
        let (_, longest_delay) = run(96, 4, 200);
        assert!(longest_delay < Duration::from_millis(10), "{longest_delay:?}");
    }

    const TURNS: usize = 20_000;

    /// Runs tasks that arrive at random, with this mean interval and length. Returns the starts of runners, and the longest delay.
    fn run(cores: usize, interval_micros: u64, turn_micros: u64) -> (usize, Duration) {
        const START_MICROS: u64 = 30;
        let start = Instant::now();
        let mut state = QueueState::new(cores, start);
        // Each event is a time, and whether a task arrives then. Otherwise a runner takes a step.
        let mut events = BinaryHeap::new();
        let mut arrival = 0;
        for number in 0..TURNS {
            let random = BuildHasherDefault::<DefaultHasher>::new().hash_one(number);
            arrival += random % (2 * interval_micros + 1);
            events.push(Reverse((arrival, true)));
        }
        let mut starts = 0;
        while let Some(Reverse((micros, is_arrival))) = events.pop() {
            let now = start + Duration::from_micros(micros);
            let mut step_after = |delay| events.push(Reverse((micros + delay, false)));
            let starts_runner = if is_arrival {
                state.push('a', Short, now)
            } else {
                let step = state.step(None, now);
                match step {
                    RunnerStep::Poll(..) => step_after(turn_micros),
                    RunnerStep::StartRunner => step_after(1),
                    RunnerStep::Exit => (),
                }
                step == RunnerStep::StartRunner
            };
            if starts_runner {
                starts += 1;
                step_after(START_MICROS);
            }
        }
        (starts, state.longest_delay)
    }

    #[test]
    fn a_short_turn_runs_beside_one_long_turn_for_each_core() {
        let (mut state, at) = state();
        for task in ['a', 'b'] {
            assert!(state.push(task, Long, at(0)));
            assert_eq!(state.step(None, at(0)), RunnerStep::Poll(task, Long));
        }
        assert!(!state.push('c', Long, at(10)));
        assert!(state.push('d', Short, at(20)));
        assert_eq!(state.step(None, at(30)), RunnerStep::Poll('d', Short));
        assert_eq!(state.step(None, at(40)), RunnerStep::Exit);
        assert_eq!(state.step(Some(at(0)), at(5000)), RunnerStep::Poll('c', Long));

        assert!(!state.push('a', Long, at(19_999)));
        assert!(state.needs_runner(at(20_000)), "the disk of b may hang");
        assert_eq!(state.step(None, at(20_000)), RunnerStep::Poll('a', Long));
    }

    #[test]
    fn only_a_few_short_turns_overtake_a_long_one() {
        let (mut state, at) = state();
        state.push('a', Long, at(0));
        for _ in 0..100 {
            state.push('b', Short, at(1));
        }
        let place = (0..=100).position(|_| state.step(None, at(2)) == RunnerStep::Poll('a', Long));
        assert_eq!(place, Some(OVERTAKES_MAX));
    }
}
