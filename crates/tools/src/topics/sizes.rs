//! `sordini topics --list --size`, which Kafka's tool lacks.

use balancer::status::format_size;
use client::Client;

use super::{TopicsOptions, matching_topics};
use crate::{
    ToolConsole, ToolResult,
    log_dirs::{PartitionSize, partition_sizes},
    table::{TableCell, cells, fixed, growing},
};

pub(super) async fn list(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let names = matching_topics(options, client).await?;
    let leaders = client.leaders(&Vec::from_iter(names.iter().map(String::as_str))).await?;
    let sizes = partition_sizes(client).await?;
    let row = |name: &String| {
        let indexes = leaders.indexes(name);
        // A sum without the partitions whose brokers are down would be too small, so the size is then unknown.
        let sum = |size: fn(&PartitionSize) -> u64| {
            let each = indexes.iter().map(|index| sizes.get(&(name.clone(), *index)).map(size));
            let bytes: Option<u64> = each.sum();
            TableCell::new(bytes.map_or("-".to_owned(), format_size), bytes)
        };
        let (one_copy, all_copies) = (sum(|it| it.largest_bytes), sum(|it| it.total_bytes));
        Vec::from(cells![name.as_str(), indexes.len(), one_copy, all_copies])
    };
    let columns = [
        growing("TOPIC", 15),
        growing("PARTITIONS", 10).keyed("partition_count"),
        growing("SIZE", 10).keyed("size_bytes"),
        fixed("WITH-REPLICAS", 0).keyed("with_replicas_bytes"),
    ];
    console.table(&columns, &Vec::from_iter(names.iter().map(row)))
}
