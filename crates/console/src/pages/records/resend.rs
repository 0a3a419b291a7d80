//! Sending a record again. A preview shows the effect, and the confirmation sends a Produce request as the user.

use axum::{http::StatusCode, response::Redirect};
use bytes::Bytes;
use contents::hit::{HitDetail, SearchHit};
use maud::html;

use super::{
    producing::{OutgoingRecord, TargetPartition},
    record, view,
};
use crate::{
    context::{PageCx, Params},
    pages::words::{counted, finding},
    ui::{self, Finding, Level, Page, PageError, PageResult, Section},
};

pub(super) async fn preview(cx: PageCx) -> PageResult<Page> {
    if cx.is_read_only() {
        let why =
            "This console sends no records, because the broker has sordini.console.read.only=true.";
        return Err(PageError::new(StatusCode::FORBIDDEN, why));
    }
    let params = &cx.params;
    let topic = cx.params.get("topic");
    let hit = record::read(&cx, params, HitDetail::Raw).await?;
    let place = html! {
        input type="hidden" name="topic" value=(topic);
        input type="hidden" name="partition" value=(hit.partition);
        input type="hidden" name="offset" value=(hit.offset);
    };
    let body = html! {
        form.filters action="/record/send" {
            (place)
            label { "To the topic " input name="to" value=(target_topic(params)) required; }
            label { "Partition " input type="number" min="0" name="to_partition" value=(params.get("to_partition")) placeholder="automatic"; }
            button { "Preview" }
        }
        @match target(&cx, params, &hit) {
            Err(failure) => { p.error { (failure.message) } }
            Ok(target) => {
                (ui::findings(effects(&hit, &target)))
                (ui::card("The nearest command", html! {
                    (ui::command(command(&cx, topic, &hit, &target)))
                    p.muted { "The command passes the record as a line of text, and chooses the partition itself. The console keeps every byte." }
                }))
                form method="post" action="/record/send" {
                    (place)
                    input type="hidden" name="to" value=(target.topic);
                    input type="hidden" name="to_partition" value=(target.partition);
                    button.primary { "Send to " (target.topic) "-" (target.partition) }
                    " " a.button href=(view::url("/record", topic, &hit, &[])) { "Cancel" }
                }
            }
        }
    };
    let subtitle = html! {
        "Offset " (ui::link::record(topic, hit.partition, hit.offset)) " of " (ui::link::partition(topic, hit.partition))
    };
    let page = Page::new(&cx, Section::Topics, "Send a record again");
    Ok(page.subtitle(subtitle).body(body))
}

/// Writes the copy, and redirects to [`sent`], so that reloading the page sends nothing.
pub(super) async fn send(cx: PageCx, form: Bytes) -> PageResult<Redirect> {
    let params = Params::parse(&form);
    let hit = record::read(&cx, &params, HitDetail::Raw).await?;
    let target = target(&cx, &params, &hit)?;
    let offset = target.produce(&cx, &OutgoingRecord::of(&hit)?).await?;
    let partition = target.partition.to_string();
    let offset = offset.to_string();
    let place = [("topic", &*target.topic), ("partition", &*partition), ("offset", &*offset)];
    Ok(Redirect::to(&ui::url("/record/sent", &place)))
}

/// Says where the copy is. The page reads no record, because a user who may write to a topic need not be allowed to read it.
pub(super) async fn sent(cx: PageCx) -> PageResult<Page> {
    let (topic, (partition, offset)) = (cx.params.get("topic"), record::place(&cx.params)?);
    let sentence = sentence! {
        "The copy is at offset " (ui::link::record(topic, partition, offset)) " of " (ui::link::partition(topic, partition)) "."
    };
    let page = Page::new(&cx, Section::Topics, "Send a record again");
    Ok(page.body(ui::findings(vec![finding(Level::Good, sentence)])))
}

/// Chooses the copy's partition. The default is the original's, or in another topic the one to which the Java client sends the key.
fn target(cx: &PageCx, params: &Params, hit: &SearchHit) -> PageResult<TargetPartition> {
    let topic = target_topic(params);
    let key = hit.key.as_ref().map(record::bytes).transpose()?;
    let key = key.as_deref().filter(|_| topic != params.get("topic"));
    TargetPartition::new(cx, topic, params.number("to_partition")?, key, hit.partition)
}

fn target_topic(params: &Params) -> &str {
    match params.get("to").trim() {
        "" => params.get("topic"),
        topic => topic,
    }
}

fn effects(hit: &SearchHit, target: &TargetPartition) -> Vec<Finding> {
    let size = hit.key.iter().chain(&hit.value).map(|it| it.size as u64);
    let appends = sentence! {
        "This appends one record to " (ui::link::partition(&target.topic, target.partition)) ", with the same key and value ("
        (ui::fmt::bytes(size.sum())) "), " (counted(hit.header_count, "header", "headers"))
        " and the current time. Consumers get it as a new record, and it cannot be taken back."
    };
    let mut effects = vec![finding(Level::Info, appends)];
    if hit.value.is_none() && hit.key.is_some() {
        let sentence =
            sentence! { "The value is null. In a compacted topic, the record deletes its key." };
        effects.push(finding(Level::Warning, sentence));
    }
    if let Some(Finding { level, sentence }) = record::outcome(hit) {
        let sentence =
            sentence! { (sentence) " The copy is in no transaction, so they get the copy." };
        effects.push(finding(level, sentence));
    }
    effects
}

fn command(cx: &PageCx, topic: &str, hit: &SearchHit, target: &TargetPartition) -> String {
    let server = cx.address_of(cx.config().node_id).unwrap_or_default();
    let mut consume = format!(
        "sordini consume --bootstrap-server {server} --topic {topic} --partition {} --offset {} --max-messages 1",
        hit.partition, hit.offset
    );
    let mut produce =
        format!("sordini produce --bootstrap-server {server} --topic {}", target.topic);
    for (part, has_it) in [("key", hit.key.is_some()), ("headers", hit.header_count != 0)] {
        if has_it {
            consume += &format!(" --formatter-property print.{part}=true");
            produce += &format!(" --reader-property parse.{part}=true");
        }
    }
    if hit.value.is_none() {
        produce += " --reader-property null.marker=null";
    }
    format!("{consume} |\n  {produce}")
}
