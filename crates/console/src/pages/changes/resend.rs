//! Sending a record again, with every byte of its key, its value and its headers.

use contents::hit::HitDetail;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::Field,
    plan::{ChangePlan, counted},
    records,
};
use crate::{
    context::{PageCx, Params},
    pages::records::{
        producing::{OutgoingRecord, TargetPartition},
        record,
    },
    ui::{Finding, PageResult, Section, fmt, link},
};

pub(super) const SEND_AGAIN: ChangeKind = ChangeKind {
    name: "send-again",
    title: "Send again",
    section: Section::Topics,
    fields: &[
        Field::required("to", "To the topic"),
        Field::optional(
            "to_partition",
            "To the partition",
            "Empty means the record's own. In another topic, it means that of the key, as the Java client chooses it.",
        ),
        Field::required("topic", "From the topic"),
        Field::required("partition", "From the partition"),
        Field::required("offset", "From the offset"),
    ],
    plan: |cx, form| Box::pin(send_again(cx, form)),
};

async fn send_again(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let hit = record::read(&cx, &form, HitDetail::Raw).await?;
    let copy = OutgoingRecord::of(&hit)?;
    let (from, to) = (form.get("topic"), form.get("to").trim());
    let key = copy.key.as_deref().filter(|_| to != from);
    let target = TargetPartition::new(&cx, to, form.number("to_partition")?, key, hit.partition)?;

    let size = copy.key.iter().chain(&copy.value).map(|it| it.len() as u64).sum();
    let what = sentence! {
        " It has the key and the value (" (fmt::bytes(size)) ") and the " (counted(copy.headers.len(), "header")) " of offset "
        (link::record(from, hit.partition, hit.offset)) " of " (link::partition(from, hit.partition)) "."
    };
    let uncommitted = record::outcome(&hit).map(|Finding { level, sentence }| Finding {
        level,
        sentence: sentence! { (sentence) " The copy is in no transaction, so they get the copy." },
    });
    let consume = ToolCommand::new(&cx, "consume")
        .option("topic", from)
        .option("partition", hit.partition)
        .option("offset", hit.offset)
        .words("--max-messages 1 --json");
    let command = ToolCommand::new(&cx, "produce")
        .option("topic", to)
        .words("--json")
        .piped_from(consume)
        .differing("The command keeps the record's timestamp, and chooses the partition itself.");
    Ok(records::append(&cx, target, copy, command, &what).findings(uncommitted))
}
