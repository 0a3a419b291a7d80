//! `/topics/deleted`: the deleted topics whose files the brokers still have.

use client::undelete::DeletedTopic;
use maud::html;
use storage::properties::encode_uuid;

use crate::{
    context::PageCx,
    pages::words::{count, or_dash},
    ui::{self, Page, PageResult, Section, Table, fmt},
};

pub(in crate::pages) async fn all(cx: &PageCx) -> PageResult<Vec<DeletedTopic>> {
    Ok(cx.slow_client().deleted_topics().await?)
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let mut topics = all(&cx).await?;
    topics.sort_by_key(|it| std::cmp::Reverse(it.deleted_at));
    let undelete = |row: &DeletedTopic| match &row.obstacle {
        Some(why) => html! { (why) },
        None => ui::action(
            &cx,
            "Undelete",
            "undelete-topic",
            &[("topic", &row.name), ("id", &encode_uuid(row.topic_id))],
        ),
    };
    let table = Table::new(&cx, "", topics)
        .search(|row| &row.name)
        .column("Topic", |row| row.name.clone())
        .sorted_by(|row| row.name.clone())
        .column("Id", |row| html! { code { (encode_uuid(row.topic_id)) } })
        .number("Partitions", |row| count(row.partition_count))
        .number("Records", |row| or_dash(row.record_count.map(fmt::count)))
        .column("Deleted", |row| fmt::time(row.deleted_at))
        .sorted_by(|row| row.deleted_at)
        .column("Kept until", |row| fmt::time(row.kept_until))
        .sorted_by(|row| row.kept_until)
        .column("Undelete", undelete)
        .empty(ui::empty(html! { "No deleted topic that you may see is kept." }, None))
        .render();
    let subtitle = html! {
        "A deleted topic can come back while its files are there. " code { "sordini.deleted.topic.retention.ms" }
        " says for how long. A disk that is nearly full loses them earlier."
    };
    Ok(Page::new(&cx, Section::Topics, "Deleted topics").subtitle(subtitle).body(table))
}
