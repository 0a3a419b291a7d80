//! The CPU time of one change of a quota, a SCRAM user or a topic, on a node that has thousands of each.

use std::{thread, time::Duration};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, DEFAULT_RETENTION, Side, Subject},
    report::{Measured, Row},
    stats::Samples,
    wire::Wire,
};

/// Requests in one run, with one change each.
const CHANGES: u32 = 100;
/// Changes in one request that fills the node.
const BULK: usize = 1_000;
/// The node finishes the background work of being filled in this time.
const SETTLE: Duration = Duration::from_secs(2);

/// Changes what has these names. The number differs from request to request, so that no request is a no-op.
type Change = fn(&mut Wire, &[String], u32) -> Result<()>;

const KINDS: [(&str, Change); 3] = [
    ("change a quota", Wire::set_quotas),
    ("change a SCRAM user", Wire::set_scram_users),
    ("create a topic", |wire, names, number| {
        let topics: Vec<String> = names
            .iter()
            .map(|name| format!("{name}-{number}"))
            .collect();
        wire.create_topics(&topics)
    }),
];

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    let broker = Broker::start_with(
        bench,
        Side::Sordini,
        &bench.dir("changes")?,
        DEFAULT_RETENTION,
    )?;
    let mut wire = Wire::connect(&broker)?;
    let mut rows = Vec::new();
    let (mut filled, mut number) = (0, 0);
    for count in bench.sizes.entities {
        let names: Vec<String> = (filled..count)
            .map(|index| format!("name-{index}"))
            .collect();
        filled = count;
        for (_, change) in KINDS {
            names
                .chunks(BULK)
                .try_for_each(|names| change(&mut wire, names, 0))?;
        }
        thread::sleep(SETTLE);

        for (kind, change) in KINDS {
            let mut micros = Vec::new();
            for _ in 0..bench.runs {
                let ((), cpu_time) = broker.cpu_time_of(|| {
                    for name in names.chunks(1).cycle().take(CHANGES as usize) {
                        number += 1;
                        change(&mut wire, name, number)?;
                    }
                    Ok(())
                })?;
                micros.push((cpu_time / CHANGES).as_secs_f64() * 1e6);
            }
            rows.push(Row::alone(
                format!("{kind} beside {count}"),
                "CPU-µs",
                Samples::new(micros),
            ));
        }
    }
    let note = format!(
        "The node has that many quotas, users and topics at the same time. A run is the mean of {CHANGES} requests with one change each."
    );
    Ok(Measured {
        rows,
        runs: bench.runs,
        notes: vec![note],
    })
}
