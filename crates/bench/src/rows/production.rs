//! The load of production: small batches over many partitions at a fixed rate, with a group at the tail.

use crate::{
    Result,
    bench::Bench,
    broker::{Broker, Side, Subject},
    cluster::Cluster,
    load::{Shape, Window},
    report::{Row, TablePart},
    turns::{BySide, in_turns, in_turns_with_kafka_once},
};

pub(super) fn one_node(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let spread = Shape { partitions: bench.sizes.spread_partitions, ..Shape::MODERATE };
    let shapes = [Shape::MODERATE, Shape::HEAVY, spread];
    measure(bench, brokers, &shapes)
}

pub(super) fn three_nodes(bench: &Bench, clusters: &mut BySide<Cluster>) -> Result<TablePart> {
    measure(bench, clusters, &[Shape::MODERATE])
}

pub(super) fn groups(bench: &Bench, brokers: &mut BySide<Broker>) -> Result<TablePart> {
    let shape = Shape { rate: 50, partitions: 4, groups: 200, ..Shape::MODERATE };
    let mut measured = measure(bench, brokers, &[shape])?;
    measured.note += &format!(" Each of {} groups reads all records.", shape.groups);
    Ok(measured)
}

/// Each turn of a broker loads a topic without `flush.messages=1`, and then one with it. Kafka has one turn, because it falls
/// seconds behind with the syncs, and the other tables have its results without them.
pub(super) fn synced<S: Subject>(bench: &Bench, subjects: &mut BySide<S>) -> Result<TablePart> {
    let runs = in_turns_with_kafka_once(subjects, bench.runs, |_, subject| {
        let run = |synced| {
            let shape = Shape { synced, ..Shape::MODERATE };
            bench.generator.run(subject, shape, bench.sizes.window)
        };
        Ok((run(false)?, run(true)?))
    })?;
    let default = rows(&format!("{}, default", S::LABEL), &runs, |run| run.0);
    let synced = rows(&format!("{}, flush.messages=1", S::LABEL), &runs, |run| run.1);
    let mut measured = measured(bench, default.into_iter().chain(synced).collect());
    if bench.sides.contains(&Side::Kafka) {
        measured.note += " It has one run.";
    }
    Ok(measured)
}

fn measure(
    bench: &Bench,
    subjects: &mut BySide<impl Subject>,
    shapes: &[Shape],
) -> Result<TablePart> {
    let mut all = Vec::new();
    for &shape in shapes {
        let runs = in_turns(subjects, bench.runs, |_, subject| {
            bench.generator.run(subject, shape, bench.sizes.window)
        })?;
        let name = format!("{} records/s, {} partitions", shape.rate, shape.partitions);
        all.extend(rows(&name, &runs, |&window| window));
    }
    Ok(measured(bench, all))
}

pub(super) fn rows<T>(name: &str, runs: &BySide<Vec<T>>, window: fn(&T) -> Window) -> [Row; 2] {
    [
        runs.row(format!("{name}: CPU"), "% of a core", |run| window(run).cores * 100.0),
        runs.row(format!("{name}: p99"), "ms", |run| window(run).p99_ms),
    ]
}

pub(super) fn measured(bench: &Bench, rows: Vec<Row>) -> TablePart {
    let mut note = format!("A run measures {} s.", bench.sizes.window.as_secs());
    if bench.sides.contains(&Side::Kafka) {
        let seconds = bench.sizes.kafka_warm_up.as_secs();
        note += &format!(" Kafka was warmed up for {seconds} s.");
    }
    TablePart { rows, runs: bench.runs, note }
}
