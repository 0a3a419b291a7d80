//! The brokers that several tables share, so that Apache Kafka starts and warms up once for all of them.

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Side, Subject},
    cluster::Cluster,
    load::Shape,
    secured,
    turns::BySide,
};

/// The bulk rows write gigabytes, and must delete them while they run.
const PROMPT_RETENTION: &str = "log.retention.check.interval.ms=1000\n";

/// One node of each side, with a listener for TLS too.
pub(crate) fn nodes(bench: &Bench) -> Result<BySide<Broker>> {
    let nodes = BySide::try_new(&bench.sides, |side| node(bench, side))?;
    warm_up(bench, &nodes, &[Shape::HEAVY, Shape::MODERATE])?;
    Ok(nodes)
}

pub(crate) fn clusters(bench: &Bench) -> Result<BySide<Cluster>> {
    let clusters = BySide::try_new(&bench.sides, |side| cluster(bench, side))?;
    warm_up(bench, &clusters, &[Shape::MODERATE])?;
    Ok(clusters)
}

fn node(bench: &Bench, side: Side) -> Result<Broker> {
    let properties = secured::properties(side) + PROMPT_RETENTION;
    Broker::start(bench, side, &bench.dir(side)?, &properties)
}

fn cluster(bench: &Bench, side: Side) -> Result<Cluster> {
    Cluster::start(bench, side, PROMPT_RETENTION)
}

/// Runs each shape against Apache Kafka for an equal part of the warm-up. sordini has no compiler to warm up.
fn warm_up(bench: &Bench, subjects: &BySide<impl Subject>, shapes: &[Shape]) -> Result<()> {
    let Some(kafka) = subjects.get(Side::Kafka) else {
        return Ok(());
    };
    eprintln!("warming up Apache Kafka");
    let window = bench.sizes.kafka_warm_up / u32::try_from(shapes.len())?;
    shapes.iter().try_for_each(|&shape| bench.generator.run(kafka, shape, window).map(drop))
}
