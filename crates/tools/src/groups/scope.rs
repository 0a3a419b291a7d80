//! `--topic orders:0,1`: a topic, or some of its partitions.

use client::{Client, TopicPartition};

use crate::{ToolError, ToolResult, refuse};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TopicScope {
    pub(crate) topic: String,
    /// The partitions' indexes. An empty list stands for all partitions.
    pub(crate) partitions: Vec<i32>,
}

pub(super) fn parse(arguments: &[String]) -> ToolResult<Vec<TopicScope>> {
    arguments.iter().map(|argument| parse_one(argument)).collect()
}

fn parse_one(argument: &str) -> ToolResult<TopicScope> {
    let (topic, indexes) = argument.split_once(':').unwrap_or((argument, ""));
    let index = |text: &str| {
        text.parse().map_err(|_| {
            ToolError::Usage(format!(
                "Invalid partition '{text}' specified in topic arg '{argument}''"
            ))
        })
    };
    let indexes = indexes.split(',').filter(|text| !text.is_empty());
    Ok(TopicScope {
        topic: topic.to_owned(),
        partitions: indexes.map(index).collect::<Result<_, _>>()?,
    })
}

impl TopicScope {
    /// Returns the partitions of the scope. Fails if one of them does not exist.
    pub(super) async fn resolve(&self, client: &mut Client) -> ToolResult<Vec<TopicPartition>> {
        let there = client.partitions(&self.topic).await?;
        let missing = self.partitions.iter().filter(|index| !there.contains(index));
        let missing: Vec<String> = missing.map(|index| format!("{}-{index}", self.topic)).collect();
        if !missing.is_empty() {
            return refuse(format!("The partitions \"{}\" do not exist", missing.join(", ")));
        }
        let wanted = if self.partitions.is_empty() { there } else { self.partitions.clone() };
        Ok(wanted.into_iter().map(|index| (self.topic.clone(), index)).collect())
    }
}
