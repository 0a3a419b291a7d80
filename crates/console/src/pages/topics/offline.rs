//! The partitions that wait for a leader: for which replicas and why, and what the election of each replica would give up.

use client::refused;
use controller::decisions::recovery::description::{self, DescribedReplica, LeaderlessPartition};
use kafka_protocol::messages::ElectLeadersRequest;
use maud::{Html, html};

use crate::{
    context::PageCx,
    pages::words::or_dash,
    ui::{self, Page, PageResult, Section, Table, fmt, link},
};

struct OfflineRow<'a> {
    topic: &'a str,
    index: i32,
    description: LeaderlessPartition,
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let request = ElectLeadersRequest::default()
        .with_election_type(description::DRY_RUN)
        .with_topic_partitions(None);
    let response = cx.client().any(2, &request).await?;
    refused(response.error_code, None)?;
    let rows = LeaderlessPartition::all_in(&response)
        .map(|(topic, index, description)| OfflineRow { topic, index, description });
    let table = Table::new(&cx, "", rows.collect::<Vec<_>>())
        .search(|row| row.topic)
        .column("Topic", |row| link::topic(row.topic))
        .sorted_by(|row| (row.topic, row.index))
        .number("Partition", |row| row.index)
        .column("Waits for", |row| row.description.waits_for.clone())
        .sorted_by(|row| row.description.waits_for.clone())
        .column(
            "Replicas",
            |row| html! { @for it in &row.description.replicas { div { (replica(it)) } } },
        )
        .empty(ui::empty(html! { "No partition waits for a leader." }, None))
        .render();
    let subtitle = html! {
        "A broker that is away may have more records than those shown: start it if you can. Otherwise elect a replica with "
        code { "sordini leader-election --election-type unclean --replica ID" } "."
    };
    Ok(Page::new(&cx, Section::Topics, "Partitions without a leader")
        .subtitle(subtitle)
        .live()
        .body(table))
}

fn replica(replica: &DescribedReplica) -> Html {
    let log = replica.log.map(|log| {
        html! { "ends at " (fmt::count(log.end_offset)) ", and would give up " (fmt::count(log.given_up)) }
    });
    html! { (link::node(replica.broker_id)) " (" (replica.state) "): " (or_dash(log)) }
}
