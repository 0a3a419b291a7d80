//! `sordini leader-election --dry-run`: what the partitions without a leader wait for.

use std::collections::{BTreeMap, BTreeSet};

use controller::decisions::recovery::description::{DescribedReplica, LeaderlessPartition};
use kafka_protocol::messages::ElectLeadersResponse;

use crate::{
    ToolConsole, ToolResult,
    table::{TableCell, TableColumn, cells, fixed, growing, json_only, known},
};

const COLUMNS: [TableColumn; 8] = [
    growing("TOPIC", 5),
    growing("PARTITION", 9),
    growing("REPLICA", 7),
    growing("LOG-END-OFFSET", 14),
    growing("LAST-EPOCH", 10),
    growing("GIVES-UP", 8),
    fixed("STATE", 0),
    json_only("waits_for"),
];

const ADVICE: &str = "GIVES-UP counts the records of the other logs shown. A broker that is away may have more: start it if you can. \
    Otherwise elect a replica with --election-type unclean --replica ID.";

/// Prints a table for each reason why partitions wait. If `wanted` is `None`, it covers all partitions of the response.
pub(super) fn print(
    response: &ElectLeadersResponse,
    wanted: Option<Vec<(String, i32)>>,
    console: &mut ToolConsole,
) -> ToolResult {
    let wanted = wanted.map(BTreeSet::from_iter);
    let mut by_reason: BTreeMap<String, BTreeMap<(&str, i32), Vec<DescribedReplica>>> =
        BTreeMap::new();
    for (topic, index, it) in LeaderlessPartition::all_in(response) {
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
        let rows = partitions
            .iter()
            .flat_map(|(name, replicas)| replicas.iter().map(|it| row(*name, it, &reason)));
        console.table(&COLUMNS, &Vec::from_iter(rows))?;
        console.line("")?;
    }
    console.line(ADVICE)
}

fn row((topic, index): (&str, i32), replica: &DescribedReplica, reason: &str) -> Vec<TableCell> {
    let log = replica.log;
    Vec::from(cells![
        topic,
        index,
        replica.broker_id,
        log.map(|it| it.end_offset),
        log.and_then(|it| known(it.last_epoch)),
        log.map(|it| it.given_up),
        replica.state.as_str(),
        reason,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_without_a_log_has_no_offsets_in_json() {
        let replica = DescribedReplica { broker_id: 2, state: "away".to_owned(), log: None };
        let objects = crate::table::objects(&COLUMNS, &[row(("t", 0), &replica, "a log")]);
        let expected = serde_json::json!({
            "topic": "t", "partition": 0, "replica": 2, "log_end_offset": null, "last_epoch": null, "gives_up": null,
            "state": "away", "waits_for": "a log",
        });
        assert_eq!(objects, [expected]);
    }
}
