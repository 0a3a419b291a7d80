//! The file of `--reset-offsets --from-file`: `topic,partition,offset` on each line, with the group in front if there are several.
//!
//! The whole file is checked before any group is reset. An error names the file and the line.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::Path,
};

use client::{Client, Error};
use protocol::error::ErrorCode;

use super::{csv, reset::OffsetsByPartition};
use crate::{ToolError, ToolResult};

#[derive(Debug, PartialEq, Eq)]
struct OffsetRow {
    /// The number of the row's line, counted from 1.
    line: usize,
    group: String,
    topic: String,
    index: i32,
    offset: i64,
}

/// Returns the offsets that the file has for each of `groups`. Fails if one of their partitions does not exist.
pub(super) async fn read(
    path: &Path,
    groups: &[String],
    client: &mut Client,
) -> ToolResult<BTreeMap<String, OffsetsByPartition>> {
    let text = crate::json_file::read(path)?;
    let wrong = |(line, why)| ToolError::Refused(format!("{}:{line}: {why}", path.display()));
    let mut partitions: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    let mut offsets: BTreeMap<String, OffsetsByPartition> = BTreeMap::new();
    for row in parse(&text, groups).map_err(wrong)? {
        let OffsetRow { line, topic, index, .. } = row;
        let indexes = match partitions.entry(topic.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => match client.partitions(&topic).await {
                Ok(indexes) => place.insert(indexes),
                Err(Error::Refused(refusal)) => {
                    let why = match refusal.code {
                        ErrorCode::UnknownTopicOrPartition => {
                            format!("topic '{topic}' does not exist")
                        }
                        _ => format!("topic '{topic}': {refusal}"),
                    };
                    return Err(wrong((line, why)));
                }
                Err(err) => return Err(err.into()),
            },
        };
        if indexes.binary_search(&index).is_err() {
            let why = format!("topic '{topic}' has no partition {index}");
            return Err(wrong((line, why)));
        }
        let of_group = offsets.entry(row.group).or_default();
        of_group.insert((topic, index), row.offset);
    }
    Ok(offsets)
}

/// Returns the rows for `groups`, or the first line that is wrong and why.
fn parse(text: &str, groups: &[String]) -> Result<Vec<OffsetRow>, (usize, String)> {
    let mut rows = Vec::new();
    let mut seen = BTreeMap::new();
    let mut columns = None;
    for csv::CsvRow { line, fields } in csv::rows(text) {
        let malformed = |expected: &str| {
            let found: String = fields.join(",").chars().take(200).collect();
            (line, format!("{expected} is expected, not {found}"))
        };
        let (group, topic, index, offset) = match (&fields[..], groups) {
            ([topic, index, offset], [group]) | ([group, topic, index, offset], _) => {
                (group, topic, index, offset)
            }
            (_, [_]) => {
                return Err(malformed("topic,partition,offset or group,topic,partition,offset"));
            }
            _ => return Err(malformed("group,topic,partition,offset")),
        };
        // All rows need the same columns: with a thousands separator in its offset, a row of three would pass for another group's row.
        if *columns.get_or_insert(fields.len()) != fields.len() {
            return Err(malformed("the number of columns of the first row"));
        }
        // The first row may hold the headings of a spreadsheet.
        if seen.is_empty() && index.eq_ignore_ascii_case("partition") {
            continue;
        }
        let row = OffsetRow {
            line,
            group: group.clone(),
            topic: topic.clone(),
            index: index.parse().map_err(|_| malformed("a partition in plain digits"))?,
            offset: offset.parse().map_err(|_| malformed("an offset in plain digits"))?,
        };
        let key = (group.clone(), topic.clone(), row.index);
        let (first_line, first_offset) = *seen.entry(key).or_insert((line, row.offset));
        if first_offset != row.offset {
            let why = format!("line {first_line} has another offset for {topic}-{index}");
            return Err((line, why));
        }
        if groups.contains(group) {
            rows.push(row);
        }
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headings_and_the_rows_of_other_groups_are_passed_over() {
        let text = "Group,Topic,Partition,Offset\nother,gone,0,1\ng,t,2,3\n";
        let row = OffsetRow {
            line: 3,
            group: "g".to_owned(),
            topic: "t".to_owned(),
            index: 2,
            offset: 3,
        };
        assert_eq!(parse(text, &["g".to_owned()]), Ok(vec![row]));
    }

    #[test]
    fn a_row_that_could_be_misread_is_an_error() {
        for (text, line, why) in [
            ("topic,offset,partition\nt,1,0", 1, "a partition in plain digits"),
            ("t,0,5\nt,1,1.5E3", 2, "an offset in plain digits"),
            ("t,0,5\nt,1,1,500", 2, "the number of columns"),
        ] {
            let wrong = parse(text, &["g".to_owned()]).unwrap_err();
            assert!(wrong.0 == line && wrong.1.starts_with(why), "{wrong:?}");
        }
    }
}
