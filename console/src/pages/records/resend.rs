//! Sending a record again: first its effect, then a Produce request as the user.

use axum::{http::StatusCode, response::Redirect};
use bytes::Bytes;
use kafka_protocol::messages::{
    ProduceRequest,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use maud::html;
use network::clock;
use protocol::{batch::Builder, error::ErrorCode, partitioner};
use security::acl::Operation;

use super::{
    record,
    search::{self, bad_request},
    view,
};
use crate::{
    context::{Cx, Params, TIMEOUT},
    pages::{topics::refuse_internal, words::counted},
    reports::records::{Detail, Hit},
    ui::{self, Failure, Finding, Level, Page, Section},
};

/// The last version of Produce that has the names of topics.
const PRODUCE: i16 = 12;

const ACKS_ALL: i16 = -1;

/// The place to which the record goes.
struct Target {
    topic: String,
    partition: i32,
}

pub(super) async fn preview(cx: Cx) -> Result<Page, Failure> {
    if cx.is_read_only() {
        let why =
            "This console sends no records, because the broker has sordini.console.read.only=true.";
        return Err(Failure::new(StatusCode::FORBIDDEN, why));
    }
    let (params, topic) = (&cx.params, cx.params.get("topic"));
    let hit = record::read(&cx, params, Detail::Raw).await?;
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
        @match Target::of(&cx, params, &hit) {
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

/// Redirects to [`sent`], so that reloading the page sends nothing.
pub(super) async fn send(cx: Cx, form: Bytes) -> Result<Redirect, Failure> {
    let params = Params::parse(&form);
    let hit = record::read(&cx, &params, Detail::Raw).await?;
    let target = Target::of(&cx, &params, &hit)?;
    let offset = produce(&cx, &target, batch(&hit)?).await?;
    let (partition, offset) = (target.partition.to_string(), offset.to_string());
    let place = [
        ("topic", &*target.topic),
        ("partition", &*partition),
        ("offset", &*offset),
    ];
    Ok(Redirect::to(&ui::url("/record/sent", &place)))
}

/// It reads nothing, because a user who may write to a topic need not be allowed to read it.
pub(super) async fn sent(cx: Cx) -> Result<Page, Failure> {
    let (topic, (partition, offset)) = (cx.params.get("topic"), record::place(&cx.params)?);
    let sentence = html! {
        "The copy is at offset " (ui::link::record(topic, partition, offset)) " of " (ui::link::partition(topic, partition)) "."
    };
    let level = Level::Good;
    let page = Page::new(&cx, Section::Topics, "Send a record again");
    Ok(page.body(ui::findings(vec![Finding { level, sentence }])))
}

impl Target {
    /// Without a choice, the record stays in its partition. In another topic it goes where the Java client would send its key.
    fn of(cx: &Cx, params: &Params, hit: &Hit) -> Result<Self, Failure> {
        let topic = target_topic(params);
        let allowed = cx.access().topic(Operation::WRITE, topic);
        allowed.map_err(|_| Failure::forbidden(format!("WRITE on the topic {topic}")))?;
        refuse_internal(cx, topic)?;
        let count = search::partition_count(cx, topic)?;
        let partition = match (params.number("to_partition")?, &hit.key) {
            (Some(index), _) if (0..count).contains(&index) => index,
            (Some(index), _) => {
                return Err(bad_request(format!("{topic} has no partition {index}.")));
            }
            (None, Some(key)) if topic != params.get("topic") => {
                partitioner::of_key(&record::bytes(key)?, count)
            }
            (None, _) => hit.partition % count.max(1),
        };
        Ok(Self {
            topic: topic.to_owned(),
            partition,
        })
    }
}

fn target_topic(params: &Params) -> &str {
    match params.get("to").trim() {
        "" => params.get("topic"),
        topic => topic,
    }
}

fn effects(hit: &Hit, target: &Target) -> Vec<Finding> {
    let size = hit.key.iter().chain(&hit.value).map(|it| it.size as u64);
    let appends = html! {
        "This appends one record to " (ui::link::partition(&target.topic, target.partition)) ", with the same key and value ("
        (ui::fmt::bytes(size.sum())) "), " (counted(hit.header_count, "header", "headers"))
        " and the current time. Consumers get it as a new record, and it cannot be taken back."
    };
    let mut effects = vec![(Level::Info, appends)];
    if hit.value.is_none() && hit.key.is_some() {
        let sentence =
            html! { "The value is null. In a compacted topic, the record deletes its key." };
        effects.push((Level::Warning, sentence));
    }
    if let Some(Finding { level, sentence }) = record::outcome(hit) {
        let sentence = html! { (sentence) " The copy is in no transaction, so they get the copy." };
        effects.push((level, sentence));
    }
    let effects = effects.into_iter();
    (effects.map(|(level, sentence)| Finding { level, sentence })).collect()
}

fn command(cx: &Cx, topic: &str, hit: &Hit, target: &Target) -> String {
    let server = cx.address_of(cx.config().node_id).unwrap_or_default();
    let mut consume = format!(
        "sordini consume --bootstrap-server {server} --topic {topic} --partition {} --offset {} --max-messages 1",
        hit.partition, hit.offset
    );
    let mut produce = format!(
        "sordini produce --bootstrap-server {server} --topic {}",
        target.topic
    );
    for (part, has_it) in [
        ("key", hit.key.is_some()),
        ("headers", hit.header_count != 0),
    ] {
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

fn batch(hit: &Hit) -> Result<Bytes, Failure> {
    if hit.headers.len() < hit.header_count {
        return Err(bad_request(
            "The record has too many headers for the console.",
        ));
    }
    let bytes = |data: &Option<_>| data.as_ref().map(record::bytes).transpose();
    let mut headers = Vec::new();
    for (name, value) in &hit.headers {
        headers.push((record::bytes(name)?, bytes(value)?));
    }
    let headers = headers.iter().map(|it| (&it.0[..], it.1.as_deref()));
    let mut builder = Builder::new();
    builder.push(
        clock::now(),
        bytes(&hit.key)?.as_deref(),
        bytes(&hit.value)?.as_deref(),
        &headers.collect::<Vec<_>>(),
    );
    let batch = builder.build().map(|it| it.bytes().clone());
    batch.ok_or_else(|| bad_request("The record is too large for a batch."))
}

/// Returns the offset. It sends the batch once, because a retry could write it twice.
async fn produce(cx: &Cx, target: &Target, batch: Bytes) -> Result<i64, Failure> {
    let leader = (cx.image().partition(&target.topic, target.partition)).map(|it| it.leader);
    let leader = leader
        .filter(|it| 0 <= *it)
        .ok_or_else(client::leaderless)?;
    let partition = PartitionProduceData::default()
        .with_index(target.partition)
        .with_records(Some(batch));
    let topic = TopicProduceData::default()
        .with_name(client::topic_name(&target.topic))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(ACKS_ALL)
        .with_timeout_ms(TIMEOUT.as_millis().try_into().unwrap_or(i32::MAX))
        .with_topic_data(vec![topic]);
    let uncertain = |why: String| {
        let advice = "The record may be written all the same. Look at the end of the partition before you send it again.";
        let why = why.trim_end_matches('.');
        Failure::new(StatusCode::GATEWAY_TIMEOUT, format!("{why}. {advice}"))
    };
    let response = cx.client().at(leader, PRODUCE, &request).await;
    let response = response.map_err(|err| uncertain(err.to_string()))?;
    let outcome = (response.responses.first()).and_then(|it| it.partition_responses.first());
    let outcome = outcome.ok_or_else(|| uncertain("The response is empty".to_owned()))?;
    match client::refused(outcome.error_code, outcome.error_message.as_ref()) {
        Ok(()) => Ok(outcome.base_offset),
        Err(it) if it.code.is_retriable() && it.code != ErrorCode::NotEnoughReplicas => {
            Err(uncertain(it.to_string()))
        }
        Err(refusal) => Err(refusal.into()),
    }
}
