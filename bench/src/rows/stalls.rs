//! How long the machine stalls a loop that only appends to files. A broker that writes the same bytes cannot stall less.

use std::{
    fs::File,
    io::Write,
    thread,
    time::{Duration, Instant},
};

use crate::{
    Result,
    bench::Bench,
    quiet,
    report::{Measured, Row},
    stats::Samples,
};

/// The loop that imitates the load of production at 50,000 records/s.
const PACED: Appends = Appends {
    files: 100,
    size: 5_000,
    interval: Duration::from_micros(100),
};
/// The loop that imitates a bulk producer.
const FULL_SPEED: Appends = Appends {
    files: 1,
    size: 1_000_000,
    interval: Duration::ZERO,
};

struct Appends {
    files: usize,
    /// Of one write, in bytes.
    size: usize,
    /// Between the planned times of two writes.
    interval: Duration,
}

struct Run {
    longest_write_ms: f64,
    latest_wake_up_ms: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    // The paced runs share their files, because the kernel writes back only pages that have been dirty for 30 s.
    let files = PACED.create(bench)?;
    let paced = (0..bench.runs).map(|_| PACED.run(&files, bench.sizes.paced_bytes));
    let paced: Vec<Run> = paced.collect::<Result<_>>()?;
    drop(files);
    let full_speed = (0..bench.runs)
        .map(|_| FULL_SPEED.run(&FULL_SPEED.create(bench)?, bench.sizes.unpaced_bytes));
    let full_speed: Vec<Run> = full_speed.collect::<Result<_>>()?;

    let mut rows = Vec::new();
    for (name, runs) in [("50 MB/s", paced), ("full speed", full_speed)] {
        let samples = |figure: fn(&Run) -> f64| Samples::new(runs.iter().map(figure));
        rows.extend([
            Row::alone(
                format!("{name}: longest write"),
                "ms",
                samples(|run| run.longest_write_ms),
            ),
            Row::alone(
                format!("{name}: latest wake-up of another thread"),
                "ms",
                samples(|run| run.latest_wake_up_ms),
            ),
        ]);
    }
    let note = format!(
        "No broker runs: the figures are those of the loop. A run writes {} MB at 50 MB/s, or {} MB at full speed.",
        bench.sizes.paced_bytes / 1_000_000,
        bench.sizes.unpaced_bytes / 1_000_000
    );
    Ok(Measured {
        rows,
        runs: bench.runs,
        notes: vec![note],
    })
}

impl Appends {
    fn create(&self, bench: &Bench) -> Result<Vec<File>> {
        let dir = bench.dir("stalls")?;
        (0..self.files)
            .map(|number| Ok(File::create(dir.join(number.to_string()))?))
            .collect()
    }

    fn run(&self, files: &[File], bytes: u64) -> Result<Run> {
        let chunk = vec![b'x'; self.size];
        let writes = u32::try_from(bytes / self.size as u64)?;
        let (longest, lateness) = quiet::with_lateness(|| {
            let begin = Instant::now();
            let mut longest = Duration::ZERO;
            for (number, mut file) in (0..writes).zip(files.iter().cycle()) {
                while begin.elapsed() < self.interval * number {
                    thread::sleep(Duration::from_millis(1));
                }
                let before = Instant::now();
                file.write_all(&chunk)?;
                longest = longest.max(before.elapsed());
            }
            Ok(longest)
        })?;
        Ok(Run {
            longest_write_ms: longest.as_secs_f64() * 1e3,
            latest_wake_up_ms: lateness.max,
        })
    }
}
