//! `sordini leader-election --dry-run`: what the partitions without a leader wait for.

use std::collections::{BTreeMap, BTreeSet};

use controller::decisions::recovery::description::{Description, Replica};
use kafka_protocol::messages::ElectLeadersResponse;

use crate::{
    Failure,
    console::Console,
    table::{Column, fixed, growing, or_dash},
};

const COLUMNS: [Column; 7] = [
    growing("TOPIC", 5),
    growing("PARTITION", 9),
    growing("REPLICA", 7),
    growing("LOG-END-OFFSET", 14),
    growing("LAST-EPOCH", 10),
    growing("GIVES-UP", 8),
    fixed("STATE", 0),
];

const ADVICE: &str = "GIVES-UP counts the records of the other logs shown. A broker that is away may have more: start it if you can. \
    Otherwise elect a replica with --election-type unclean --replica ID.";

/// Prints a table for each reason. `wanted` is `None` for all partitions of the response.
pub(super) fn print(
    response: &ElectLeadersResponse,
    wanted: Option<Vec<(String, i32)>>,
    console: &mut Console,
) -> Result<(), Failure> {
    let wanted = wanted.map(BTreeSet::from_iter);
    let mut by_reason: BTreeMap<String, BTreeMap<(&str, i32), Vec<Replica>>> = BTreeMap::new();
    for (topic, index, it) in Description::all_in(response) {
        if wanted.as_ref().is_none_or(|wanted| wanted.contains(&(topic.to_owned(), index))) {
            by_reason.entry(it.waits_for).or_default().insert((topic, index), it.replicas);
        }
    }
    if by_reason.is_empty() {
        return console.line("No partition waits for a leader.");
    }
    for (reason, partitions) in by_reason {
        console.line(&match partitions.len() {
            1 => format!("1 partition waits for {reason}."),
            count => format!("Each of {count} partitions waits for {reason}."),
        })?;
        let rows =
            partitions.iter().flat_map(|(name, replicas)| replicas.iter().map(|it| row(*name, it)));
        console.table(&COLUMNS, &Vec::from_iter(rows))?;
        console.line("")?;
    }
    console.line(ADVICE)
}

fn row((topic, index): (&str, i32), replica: &Replica) -> Vec<String> {
    let log = replica.log;
    vec![
        topic.to_owned(),
        index.to_string(),
        replica.broker_id.to_string(),
        or_dash(log.map(|it| it.end_offset)),
        or_dash(log.map(|it| it.last_epoch).filter(|it| 0 <= *it)),
        or_dash(log.map(|it| it.given_up)),
        replica.state.clone(),
    ]
}
