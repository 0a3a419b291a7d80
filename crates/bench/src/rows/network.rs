//! Three nodes whose every packet is delayed: the load of production, and many transactional producers.

use std::time::Duration;

use super::production;
use crate::{
    Result,
    bench::Bench,
    broker::Side,
    cluster::Cluster,
    load::Shape,
    network::NEAR,
    report::TablePart,
    turns::{BySide, in_turns},
};

pub(super) fn measure(bench: &Bench) -> Result<TablePart> {
    let mut clusters =
        BySide::try_new(&bench.sides, |side| Cluster::start_at(bench, side, NEAR.host, ""))?;
    let sizes = &bench.sizes;
    let produce = |cluster: &Cluster, window| bench.generator.run(cluster, Shape::MODERATE, window);
    let transact = |cluster: &Cluster, window| {
        bench.generator.run_transactions(cluster, sizes.transactional_producers, window)
    };
    let warm_up: Duration = sizes.kafka_warm_up / 2;
    if let Some(kafka) = clusters.get(Side::Kafka) {
        transact(kafka, warm_up)?;
        produce(kafka, warm_up)?;
    }
    let produced = in_turns(&mut clusters, bench.runs, |_, it| produce(it, sizes.window))?;
    let transacted = in_turns(&mut clusters, bench.runs, |_, it| transact(it, 3 * sizes.window))?;

    let name = format!("{} transactional producers", sizes.transactional_producers);
    let mut rows = Vec::from(production::rows("the load of production", &produced, |it| *it));
    rows.extend([
        transacted.row(format!("{name}: transactions"), "1/s", |it| it.rate),
        transacted.row(format!("{name}: CPU of one"), "µs", |it| it.cores * 1e6 / it.rate),
    ]);
    let mut measured = production::measured(bench, rows);
    measured.note += &format!(
        " A run of the transactions measures {} s. A round trip takes {} ms.",
        3 * sizes.window.as_secs(),
        NEAR.round_trip.as_millis()
    );
    Ok(measured)
}
