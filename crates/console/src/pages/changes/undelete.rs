//! Bringing a deleted topic back.

use std::time::Duration;

use client::undelete::UndeleteDecisions;
use storage::properties::encode_uuid;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::Field,
    plan::{BackLink, ChangePlan, counted},
    topics::TOPIC,
};
use crate::{
    context::{PageCx, Params},
    pages::topics::deleted,
    ui::{PageResult, Section, fmt, invalid},
};

/// An undelete takes longer than other changes, because the brokers check and sync the logs first.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const UNDELETE: ChangeKind = ChangeKind {
    name: "undelete-topic",
    title: "Undelete topic",
    section: Section::Topics,
    fields: &[
        TOPIC,
        Field::optional("id", "Topic id", "Needed if several deleted topics have this name."),
    ],
    plan: |cx, form| Box::pin(undelete(cx, form)),
};

async fn undelete(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let name = form.get("topic").to_owned();
    let id = form.get("id");
    let mut found = deleted::all(&cx).await?;
    found.retain(|it| it.name == name && (id.is_empty() || id == encode_uuid(it.topic_id)));
    let topic = match &found[..] {
        [only] => only,
        [] => return Err(invalid("No broker has such a deleted topic.")),
        _ => {
            return Err(invalid(
                "Several deleted topics have this name. The list of deleted topics has their ids.",
            ));
        }
    };
    topic.obstacle.as_ref().map_or(Ok(()), |why| Err(invalid(why)))?;
    let effect = sentence! {
        "The topic " [Strong: (name)] ", deleted at " (fmt::time(topic.deleted_at)) ", comes back with its "
        (counted(topic.partition_count, "partition")) ", " (counted(topic.record_count.unwrap_or(0), "record")) " and its settings."
    };
    let warning = sentence! {
        "Groups get their offsets back, unless they have committed to another topic of this name since. Their consumers go on at once."
    };
    let id = topic.topic_id;
    let command = ToolCommand::new(&cx, "topics")
        .words("--undelete")
        .option("topic", &name)
        .option("topic-id", encode_uuid(id));
    let back = BackLink::to("the topics", "/topics", &[]);
    let user = cx.clone();
    let plan = ChangePlan::new(&cx, command, back, move |_, _| async move {
        let done = user
            .client_within(TIMEOUT)
            .undelete_topic(&name, Some(id), UndeleteDecisions::default())
            .await?;
        Ok(format!("Undeleted the topic {name}. {}", done.warnings.join(" ")))
    });
    Ok(plan.effect(effect).warning_if(true, warning).basis(id))
}
