//! After a restart all clients connect again at once, over TLS and with a login. Others are connected already, and write.

use std::{process::Command, thread, time::Duration};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Subject},
    client,
    crowd::{Crowd, PASSWORD, USER},
    kafka,
    quiet::{awake, with_lateness},
    report::{Measured, Wanted},
    secured,
    stats::quantile,
    turns::{BySide, in_turns},
    writer::{Noted, write_during},
};

const TOPIC: &str = "written";
const ALONE: Duration = Duration::from_secs(3);

struct Run {
    until_served: Duration,
    alone_ms: f64,
    meanwhile_ms: f64,
    late_ms: f64,
}

pub(super) fn measure(bench: &Bench) -> Result<Measured> {
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;

    let mut dirs = BySide::try_new(&bench.sides, |side| {
        let broker = secured::start(bench, side, &bench.dir(&format!("logins-{side}"))?)?;
        client::create_topic(&broker, TOPIC, 1, &[])?;
        create_account(bench, &broker)?;
        broker.stop()
    })?;
    let runs = in_turns(&mut dirs, bench.runs, |side, dir| {
        let broker = secured::start(bench, side, dir)?;
        let run = measure_once(bench, &broker)?;
        broker.stop()?;
        Ok(run)
    })?;

    let rows = vec![
        runs.row(
            format!(
                "{} clients log in, until all are served",
                bench.sizes.logins
            ),
            "s",
            |run| run.until_served.as_secs_f64(),
            Wanted::RatioAtMost(0.3),
        ),
        runs.row(
            "p99 of another client's writes, without them",
            "ms",
            |run| run.alone_ms,
            Wanted::Nothing,
        ),
        runs.row(
            "p99 of its writes meanwhile",
            "ms",
            |run| run.meanwhile_ms,
            Wanted::Nothing,
        ),
        runs.row(
            "meanwhile, divided by without them",
            "times",
            |run| run.meanwhile_ms / run.alone_ms,
            Wanted::AtMost(1.5),
        ),
        runs.row(
            "for comparison: how late the machine wakes a thread meanwhile, p99",
            "ms",
            |run| run.late_ms,
            Wanted::Nothing,
        ),
    ];
    let note = "TLS 1.3 with an RSA key of 2048 bits, SCRAM-SHA-256, and one request. All connect at the same time, from the same \
                machine, at the lowest priority, and stay connected. Both brokers have socket.listen.backlog.size=1024. \
                The other client writes a record each millisecond.";
    Ok(Measured {
        rows,
        runs: bench.runs,
        notes: vec![note.into()],
    })
}

fn create_account(bench: &Bench, broker: &Broker) -> Result<()> {
    let mut tool = Command::new(&bench.sordini);
    tool.args(["configs", "--bootstrap-server", &broker.address()]);
    tool.args(["--alter", "--entity-type", "users", "--entity-name", USER]);
    tool.arg("--add-config")
        .arg(format!("SCRAM-SHA-256=[password={PASSWORD}]"));
    kafka::run(&mut tool).map(drop)
}

fn measure_once(bench: &Bench, broker: &Broker) -> Result<Run> {
    let write_during =
        |work: &mut dyn FnMut() -> Result<()>| write_during(&broker.address(), TOPIC, 0, work);
    let alone = awake(|| {
        write_during(&mut || {
            thread::sleep(ALONE);
            Ok(())
        })
    })?;
    let mut crowd = None;
    let (meanwhile, late) = with_lateness(|| {
        write_during(&mut || {
            crowd = Some(Crowd::log_in(broker, bench.sizes.logins)?);
            Ok(())
        })
    })?;
    Ok(Run {
        until_served: crowd.ok_or("no client has logged in")?.until_served,
        alone_ms: p99_ms(alone),
        meanwhile_ms: p99_ms(meanwhile),
        late_ms: late.p99,
    })
}

// Microseconds far below 2^53.
#[allow(clippy::cast_precision_loss)]
fn p99_ms(mut noted: Noted) -> f64 {
    quantile(&mut noted.micros, 0.99) as f64 / 1e3
}
