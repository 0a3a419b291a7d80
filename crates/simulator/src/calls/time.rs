//! Clocks and sleeps.

use std::time::Duration;

use nix::libc::{self, c_int, c_void, clockid_t, timespec};

use crate::{
    kernel,
    scheduler::{clock_offset_ms, now},
};

/// The wall clock at the start: 2027-01-15.
const WALL_START_MS: u64 = 1_800_000_000_000;

/// Programs subtract from the monotonic clock.
const MONOTONIC_START: Duration = Duration::from_secs(1_000_000);

replace! {
    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int => {
        let now = start_of(clock) + now();
        time.write(timespec { tv_sec: now.as_secs().cast_signed(), tv_nsec: now.subsec_nanos().into() });
        Ok(0)
    };

    fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int => Ok(clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left));

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, left: *mut timespec) -> c_int => {
        let deadline = if flags == libc::TIMER_ABSTIME { at(clock, &*time) } else { after(&*time) };
        kernel::wait(None, Some(deadline));
        Ok(0)
    };
}

/// The simulated time at which the clock shows `time`.
pub(super) fn at(clock: clockid_t, time: &timespec) -> Duration {
    duration(time).saturating_sub(start_of(clock))
}

pub(super) fn after(time: &timespec) -> Duration {
    now().saturating_add(duration(time))
}

fn duration(time: &timespec) -> Duration {
    Duration::from_secs(time.tv_sec.unsigned_abs())
        + Duration::from_nanos(time.tv_nsec.unsigned_abs())
}

fn start_of(clock: clockid_t) -> Duration {
    match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => {
            Duration::from_millis(WALL_START_MS.saturating_add_signed(clock_offset_ms()))
        }
        _ => MONOTONIC_START,
    }
}
