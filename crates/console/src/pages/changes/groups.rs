//! Resetting the offsets of a group without members, and deleting such a group.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use chrono::NaiveDateTime;
use client::{CommittedOffset, CommitterIdentity, Error, TopicPartition, refused};
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId};
use maud::{Html, ToHtml, html};
use protocol::error::ErrorCode;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::Field,
    offsets::{self, Offsets},
    plan::{BackLink, ChangePlan, counted, table},
    topics::ANY_PARTITION,
};
use crate::{
    context::{PageCx, Params},
    ui::{self, PageError, PageResult, Section, invalid, link, not_found},
};

const GROUP: Field = Field::required("group", "Group");
const KIND: Field = Field::required("kind", "Kind").one_of(&["consumer", "share", "streams"]);

pub(super) const RESET_OFFSETS: ChangeKind = ChangeKind {
    name: "reset-offsets",
    title: "Reset offsets",
    section: Section::Groups,
    fields: &[
        GROUP,
        KIND,
        Field::optional(
            "topic",
            "Topic",
            "Empty means all input topics in which the group has offsets.",
        ),
        ANY_PARTITION,
        Field::required("to", "Move to").one_of(&["earliest", "latest", "offset", "time", "shift"]),
        Field::optional(
            "value",
            "Offset, time or shift",
            "A time is UTC, such as 2026-01-31 14:30. A negative shift goes back.",
        ),
    ],
    plan: |cx, form| Box::pin(reset(cx, form)),
};

pub(super) const DELETE: ChangeKind = ChangeKind {
    name: "delete-group",
    title: "Delete group",
    section: Section::Groups,
    fields: &[GROUP, KIND],
    plan: |cx, form| Box::pin(delete(cx, form)),
};

struct EmptyGroup {
    offsets: Offsets,
    /// The input topics of a streams group. Its other offsets are those of its own topics.
    sources: Option<BTreeSet<String>>,
}

#[derive(Clone, Copy)]
enum ResetTarget {
    Earliest,
    Latest,
    Offset(i64),
    Time(NaiveDateTime),
    Shift(i64),
}

struct PartitionReset {
    old: Option<i64>,
    new: i64,
    /// The number of records that the group skips, or if it is negative reads again. Offsets outside of the log do not count.
    distance: i64,
}

async fn reset(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let id = form.get("group").to_owned();
    let is_share = form.get("kind") == "share";
    let goal = ResetTarget::parse(&form)?;
    let group = empty_group(&cx, &form).await?;
    let is_new = group.is_none();
    let (committed, sources) = group.map_or_else(Default::default, |it| (it.offsets, it.sources));
    let mut partitions: Vec<TopicPartition> = committed.keys().cloned().collect();
    partitions.retain(|(topic, _)| sources.as_ref().is_none_or(|it| it.contains(topic)));
    if !form.get("topic").is_empty() {
        partitions = offsets::partitions(&*offsets::topic(&cx, &form)?, &form)?;
    } else if partitions.is_empty() || !form.get("partition").is_empty() {
        return Err(invalid("Name the topic whose offsets are to be reset."));
    }
    let moves = moves(&cx, goal, &partitions, &committed, offsets::pinned(&form)).await?;

    let sum = |sign: i64| moves.values().map(|it| (sign * it.distance).max(0)).sum();
    let (skipped, repeated): (i64, i64) = (sum(1), sum(-1));
    let effect = sentence! {
        "The group " [Strong: (id)] " gets these offsets in " (counted(moves.len(), "partition")) ", also if records arrive meanwhile."
        [if 0 < repeated => " It reads up to " (counted(repeated, "record")) " again."]
    };
    let skips = sentence! { "The group skips up to " (counted(skipped, "record")) "." };
    let details = table(
        ["Partition", "Offset now", "New offset", "Effect"],
        moves.iter().map(|(partition, it)| it.row(partition)),
    );
    let pins = moves.iter().map(|(at, it)| offsets::pin(at, it.new) + &format!("{:?}\n", it.old));
    let basis: String = pins.collect();
    // `sordini streams-groups` moves only offsets that exist, so no command is shown for a reset that adds some.
    let is_equal = sources.is_none() || moves.values().all(|it| it.old.is_some());
    let command = reset_command(&cx, &form, goal).only_if(is_equal);
    let back = if is_share {
        BackLink::to("the queue", "/queue", &[("id", &id)])
    } else {
        BackLink::to("the group", "/group", &[("id", &id)])
    };
    let new: Offsets = moves.into_iter().map(|(at, it)| (at, it.new)).collect();
    let done = format!("Reset the offsets of {id} in {}.", counted(new.len(), "partition"));
    let plan = ChangePlan::new(&cx, command, back, move |mut client, _| async move {
        if is_share {
            client.move_share_group(&id, &new).await?;
            return Ok(done);
        }
        let leader_epoch = -1;
        let new = new.into_iter();
        let new = new.map(|(at, offset)| (at, CommittedOffset { offset, leader_epoch }));
        let new: BTreeMap<_, _> = new.collect();
        client.commit(&id, &CommitterIdentity::NON_MEMBER, &new).await?;
        Ok(done)
    });
    let creates = sentence! { "There is no group of this kind and name. The reset creates it, unless a group of another kind has the name." };
    let plan = plan.effect(effect).warning_if(0 < skipped, skips);
    let plan = plan.warning_if(is_new, creates).basis(basis);
    Ok(plan.details("Offsets", details))
}

async fn moves(
    cx: &PageCx,
    goal: ResetTarget,
    partitions: &[TopicPartition],
    committed: &Offsets,
    pinned: Offsets,
) -> PageResult<BTreeMap<TopicPartition, PartitionReset>> {
    let by_time = match goal {
        ResetTarget::Time(time) => {
            offsets::at_time(cx, partitions, time.and_utc().timestamp_millis()).await?
        }
        _ => Offsets::new(),
    };
    let mut moves = BTreeMap::new();
    for (partition, log) in offsets::logs(cx, partitions).await? {
        let old = committed.get(&partition).copied();
        let wanted = match (goal, old) {
            (ResetTarget::Earliest, _) => log.start,
            (ResetTarget::Latest, _) => log.end,
            (ResetTarget::Offset(offset), _) => offset,
            (ResetTarget::Time(_), _) => match by_time.get(&partition) {
                Some(&offset @ 0..) => offset,
                _ => log.end,
            },
            (ResetTarget::Shift(count), Some(old)) => old.saturating_add(count),
            (ResetTarget::Shift(_), None) => {
                let why = invalid("The group has no offset to shift.");
                return Err(offsets::of_partition(&partition, why));
            }
        };
        let in_log = |offset: i64| offset.clamp(log.start, log.end);
        let new = in_log(pinned.get(&partition).copied().unwrap_or(wanted));
        let distance = old.map_or(0, |old| new - in_log(old));
        moves.insert(partition, PartitionReset { old, new, distance });
    }
    Ok(moves)
}

fn reset_command(cx: &PageCx, form: &Params, goal: ResetTarget) -> ToolCommand {
    let kind = form.get("kind");
    let topic = form.get("topic");
    let partition = form.get("partition").trim();
    let (one, all) = match kind {
        "streams" => ("input-topic", "--all-input-topics"),
        _ => ("topic", "--all-topics"),
    };
    let command = command(cx, form, "--reset-offsets");
    let command = match (topic, partition) {
        ("", _) => command.words(all),
        (_, "") => command.option(one, topic),
        _ => command.option(one, format!("{topic}:{partition}")),
    };
    let command = match goal {
        ResetTarget::Earliest => command.words("--to-earliest"),
        ResetTarget::Latest => command.words("--to-latest"),
        ResetTarget::Offset(offset) => command.option("to-offset", offset),
        ResetTarget::Time(time) => {
            command.option("to-datetime", time.format("%Y-%m-%dT%H:%M:%S%.3f"))
        }
        ResetTarget::Shift(count) => command.option("shift-by", count),
    };
    // The command for share groups moves only whole topics, and not by offsets, so it is not shown for a finer reset.
    let is_coarse =
        partition.is_empty() && !matches!(goal, ResetTarget::Offset(_) | ResetTarget::Shift(_));
    command.words("--execute").only_if(kind != "share" || is_coarse)
}

async fn delete(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let id = form.get("group").to_owned();
    let kind = form.get("kind");
    let missing = || not_found(format!("There is no {kind} group {id}."));
    let offsets = empty_group(&cx, &form).await?.ok_or_else(missing)?.offsets;
    let effect = sentence! {
        "The group " [Strong: (id)] " is deleted, with its offsets in " (counted(offsets.len(), "partition")) ". "
        "A member that joins later starts where "
        [Code: [if kind == "share" => "share."] "auto.offset.reset"] " says. No record is deleted."
    };
    let rows = (offsets.iter())
        .map(|((topic, index), at)| [link::partition(topic, *index).to_html(), at.to_html()]);
    let back = match kind {
        "share" => BackLink::to("the queues", "/queues", &[]),
        _ => BackLink::to("the groups", "/groups", &[]),
    };
    let command = command(&cx, &form, "--delete");
    let mut plan = ChangePlan::new(&cx, command, back, move |mut client, _| async move {
        let names = vec![GroupId(id.clone().into())];
        let request = DeleteGroupsRequest::default().with_groups_names(names);
        let response = client.in_group(&id, 2, &request, |response| {
            response.results.first().map_or(0, |it| it.error_code)
        });
        for result in response.await?.results {
            refused(result.error_code, None)?;
        }
        Ok(format!("Deleted the group {id}."))
    });
    if !offsets.is_empty() {
        plan = plan.details("Offsets", table(["Partition", "Offset"], rows));
    }
    let basis: String = offsets.iter().map(|(at, it)| offsets::pin(at, *it)).collect();
    Ok(plan.effect(effect).basis(basis).confirmed_by(form.get("group")))
}

fn command(cx: &PageCx, form: &Params, action: &'static str) -> ToolCommand {
    let tool = match form.get("kind") {
        "share" => "share-groups",
        "streams" => "streams-groups",
        _ => "groups",
    };
    let command = ToolCommand::new(cx, tool).words(action);
    command.option("group", form.get("group"))
}

/// Returns the group that the form names, or `None` if there is no such consumer or share group. Fails if the group has members.
async fn empty_group(cx: &PageCx, form: &Params) -> PageResult<Option<EmptyGroup>> {
    let id = form.get("group");
    let kind = form.get("kind");
    let mut client = cx.client();
    let described = match kind {
        "share" => (client.describe_share_group(id).await).map(|it| (it.members.len(), None)),
        "streams" => client.describe_streams_group(id).await.map(|group| {
            let subtopologies = group.topology.iter().flat_map(|it| &it.subtopologies);
            let sources = subtopologies.flatten().flat_map(|it| &it.source_topics);
            let sources = sources.map(|name| name.to_string()).collect();
            (group.members.len(), Some(sources))
        }),
        _ => (client.describe_group(id).await).map(|it| (it.members.len(), None)),
    };
    let (member_count, sources) = match described {
        Err(Error::Refused(it)) if it.code == ErrorCode::GroupIdNotFound && kind != "streams" => {
            return Ok(None);
        }
        described => described?,
    };
    if 0 < member_count {
        let members = counted(member_count, "member");
        let why = format!("The group has {members}. Stop its consumers first.");
        return Err(PageError::new(StatusCode::CONFLICT, why));
    }
    let offsets = match kind {
        "share" => {
            let progress = client.share_progress(id).await?.into_iter();
            progress.filter_map(|(at, it)| Some((at, it.start_offset?))).collect()
        }
        _ => {
            let committed = client.committed(id).await?.into_iter();
            committed.map(|(at, it)| (at, it.offset)).collect()
        }
    };
    Ok(Some(EmptyGroup { offsets, sources }))
}

impl ResetTarget {
    fn parse(form: &Params) -> PageResult<Self> {
        let to = form.get("to");
        let value = form.get("value").trim();
        let number = || {
            let missing = || invalid(format!("The {to} is missing."));
            form.number::<i64>("value")?.ok_or_else(missing)
        };
        match to {
            "offset" => number().map(Self::Offset),
            "shift" => number().map(Self::Shift),
            "time" => time(value).map(Self::Time).ok_or_else(|| {
                invalid("A time is written as 2026-01-31 14:30:00, in UTC, and is not before 1970.")
            }),
            _ if !value.is_empty() => Err(invalid(format!(
                "A move to {to} takes no value. Choose offset, time or shift, or clear the value."
            ))),
            "earliest" => Ok(Self::Earliest),
            _ => Ok(Self::Latest),
        }
    }
}

impl PartitionReset {
    fn row(&self, (topic, index): &TopicPartition) -> [Html; 4] {
        let count = ui::fmt::count(self.distance.abs());
        let effect = match (self.old, self.distance) {
            (None, _) => "starts here".to_owned(),
            (_, 0) => "none".to_owned(),
            (_, 1..) => format!("skips {count}"),
            _ => format!("reads {count} again"),
        };
        let old = html! { @if let Some(old) = self.old { (old) } @else { span.muted { "none" } } };
        let partition = link::partition(topic, *index).to_html();
        [partition, old, html! { (self.new) }, html! { (effect) }]
    }
}

/// Parses a time in UTC. Returns `None` also for a time before 1970, because negative timestamps have special meanings in ListOffsets.
fn time(text: &str) -> Option<NaiveDateTime> {
    let text = text.trim_end_matches("UTC").trim_end_matches([' ', 'Z']);
    let text = text.replacen('T', " ", 1);
    let parse = |format| NaiveDateTime::parse_from_str(&text, format).ok();
    let time = parse("%Y-%m-%d %H:%M:%S%.f").or_else(|| parse("%Y-%m-%d %H:%M"))?;
    (0 <= time.and_utc().timestamp_millis()).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_utc_and_never_a_special_timestamp() {
        for (text, ms) in [
            ("1970-01-01 00:01", Some(60_000)),
            ("1970-01-01T00:00:01.5Z", Some(1500)),
            ("1970-01-01 00:00:02 UTC", Some(2000)),
            ("1969-12-31 23:59:59.998", None),
            ("1970-01-01 01:00:00+01:00", None),
        ] {
            let parsed = time(text).map(|it| it.and_utc().timestamp_millis());
            assert_eq!(parsed, ms, "{text}");
        }
    }
}
