//! Patterns that select partitions: `topic:1`, `topic:0-3` (3 left out), `topic:5-`, `topic:-3`, `:2`.

use super::GetOffsetsOptions;
use crate::{ToolError, ToolResult, topic_filter::TopicFilter, words};

/// The patterns of the command line. A partition is selected if any of them matches.
#[derive(Debug)]
pub(super) struct PartitionPatterns(Vec<PartitionPattern>);

#[derive(Debug)]
struct PartitionPattern {
    /// The filter of topics. `None` matches every topic.
    topic: Option<TopicFilter>,
    /// The ranges of partition indexes. Each includes its start and excludes its end.
    ranges: Vec<(i32, i32)>,
}

const ALL: (i32, i32) = (0, i32::MAX);

impl PartitionPatterns {
    pub(super) fn new(options: &GetOffsetsOptions) -> ToolResult<PartitionPatterns> {
        if let Some(patterns) = &options.topic_partitions {
            return Ok(PartitionPatterns(
                patterns.split(',').map(pattern).collect::<Result<_, _>>()?,
            ));
        }
        let topic =
            options.topic.as_deref().map(|topic| TopicFilter::new(topic, false)).transpose()?;
        let ranges = match &options.partitions {
            None => vec![ALL],
            Some(list) => words(list)
                .map(|index| {
                    let first = number(index, list)?;
                    Ok((first, first.saturating_add(1)))
                })
                .collect::<ToolResult<_>>()?,
        };
        Ok(PartitionPatterns(vec![PartitionPattern { topic, ranges }]))
    }

    pub(super) fn matches(&self, topic: &str, index: i32) -> bool {
        self.0.iter().any(|pattern| {
            let in_range =
                pattern.ranges.iter().any(|(first, end)| (*first..*end).contains(&index));
            in_range && pattern.topic.as_ref().is_none_or(|filter| filter.matches(topic, false))
        })
    }
}

fn pattern(text: &str) -> ToolResult<PartitionPattern> {
    let text = text.trim();
    let (topic, indexes) = text.split_once(':').unwrap_or((text, ""));
    let bound = |part: &str, missing| match part {
        "" => Ok(missing),
        _ => number(part, text),
    };
    let range = match indexes.split_once('-') {
        _ if indexes.is_empty() => ALL,
        None => {
            let first = number(indexes, text)?;
            (first, first.saturating_add(1))
        }
        Some((first, end)) => (bound(first, 0)?, bound(end, i32::MAX)?),
    };
    let topic = if topic.is_empty() { None } else { Some(TopicFilter::new(topic, false)?) };
    Ok(PartitionPattern { topic, ranges: vec![range] })
}

fn number(text: &str, whole: &str) -> ToolResult<i32> {
    text.parse().map_err(|_| {
        ToolError::Refused(format!("Invalid partition '{text}' in '{whole}': a number is expected"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upper_bounds_are_left_out_and_missing_parts_mean_all() {
        for (text, matching, other) in [
            ("a:1", vec![("a", 1)], vec![("a", 2), ("b", 1)]),
            ("a:1-3", vec![("a", 1), ("a", 2)], vec![("a", 0), ("a", 3)]),
            ("a:5-", vec![("a", 5), ("a", 500)], vec![("a", 4)]),
            ("a:-2", vec![("a", 0), ("a", 1)], vec![("a", 2)]),
            (":2", vec![("a", 2), ("b", 2)], vec![("a", 1)]),
            ("a.*", vec![("a", 7), ("abc", 0)], vec![("b", 0)]),
        ] {
            let patterns = PartitionPatterns(vec![pattern(text).expect("a pattern")]);
            assert!(
                matching.iter().all(|(topic, index)| patterns.matches(topic, *index)),
                "{text}"
            );
            assert!(!other.iter().any(|(topic, index)| patterns.matches(topic, *index)), "{text}");
        }
        assert!(pattern("a:x").is_err());
    }
}
