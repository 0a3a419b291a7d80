//! The first page. It shows whether the cluster is the cause of a problem, also while no controller is active.

use std::collections::BTreeSet;

use axum::{Router, routing::get};
use maud::{Markup, html};

use super::{
    clients, events,
    groups::{self, MissingReports, list::Listing},
    nodes::{
        disk::{self, Disk},
        findings,
        survey::{Quorum, Survey},
    },
    topics::{self, checks::Checks, command},
    transactions,
    words::{count, counted, finding, known},
};
use crate::{
    context::Cx,
    reports::{
        events::Events,
        history::{BYTES_IN, BYTES_OUT, Line, PRODUCE_P99, RECORDS_IN},
    },
    ui::{self, Failure, Finding, Level, Page, Section, Unit, fmt},
};

const EVENTS_MAX: usize = 8;

pub(super) fn routes() -> Router {
    Router::new().route("/", get(page))
}

async fn page(cx: Cx) -> Result<Page, Failure> {
    let latest = Events { group: None, topic: None, limit: EVENTS_MAX };
    let (survey, events, listing, checks, (of_transactions, silent), clients) = tokio::join!(
        Survey::take(&cx),
        events::card(&cx, &latest),
        Listing::examined(&cx, None),
        Checks::gather(&cx, None),
        transactions::headlines(&cx),
        clients::findings(&cx)
    );
    let mut findings = findings::of_cluster(&survey);
    findings.extend(checks.headlines(&cx));
    findings.extend(of_transactions);
    findings.extend(listing.headlines_without_refusals());
    findings.extend(clients);
    findings.extend(unreported(&[&checks.missing, &listing.missing, &silent]));
    if findings.is_empty() {
        findings.push(all_is_well(&survey));
    }
    let of_kafka = survey.brokers.iter().filter(|(_, it)| it.is_kafka());
    findings.extend(findings::of_kafka(&Vec::from_iter(of_kafka.map(|(id, _)| *id))));

    let image = cx.image();
    let config = cx.config();
    let access = cx.access();
    let own = image.topics().filter(|it| !topics::is_internal(&config, &it.name));
    let own = own.filter(|it| access.sees_topic(&it.name));
    let (topic_count, partitions) =
        own.fold((0, 0), |(topics, sum), it| (topics + 1, sum + it.partitions.len()));
    let internal = survey.health.partitions.saturating_sub(partitions);
    let [bytes_in, bytes_out, records_in] =
        [BYTES_IN, BYTES_OUT, RECORDS_IN].map(|metric| survey.sum(metric));
    let p99 = Line::combine(survey.lines(PRODUCE_P99), f32::max);
    let rate = |line: &Line| known(line.last().map(|it| fmt::byte_rate(it.into())));
    let running = survey.brokers.values().filter(|it| !it.is_fenced && it.silence.is_none());
    let disks = survey.brokers.iter().flat_map(|(id, broker)| Disk::all(*id, broker));
    let disks: Vec<Disk<'_>> = disks.collect();

    let body = html! {
        (ui::findings(findings))
        @if topic_count == 0 { (first_steps(&cx)) }
        (ui::stats(&[
            ("Brokers", html! { a href="/nodes" { (running.count()) " of " (survey.brokers.len()) } }),
            ("Topics", html! { a href="/topics" { (count(topic_count)) } }),
            ("Partitions", html! {
                (count(partitions))
                @if 0 < internal { " " small.muted { "+ " (count(internal)) " internal" } }
            }),
            ("In", rate(&bytes_in)),
            ("Out", rate(&bytes_out)),
        ]))
        @if !disks.is_empty() {
            @if 0 < topic_count {
                (ui::grid(html! {
                    (ui::chart("Traffic", Unit::ByteRate, &[("In", &bytes_in), ("Out", &bytes_out)]))
                    (ui::chart("Records", Unit::Rate, &[("In", &records_in)]))
                    (ui::chart("Produce latency", Unit::Millis, &[("p99, slowest node", &p99)]))
                }))
                @if bytes_in.values.contains(&None) { p.muted { "The charts have gaps where a broker's part is unknown." } }
            }
            (ui::card("Disks", disk::table(&cx, disks)))
        }
        (groups::furthest_behind(&cx, listing))
        (events)
    };
    let page = Page::new(&cx, Section::Overview, "Overview");
    Ok(page.missing(&survey.missing()).live().body(body))
}

fn unreported(missing: &[&MissingReports]) -> Option<Finding> {
    let ids: BTreeSet<i32> = missing.iter().copied().flatten().map(|(id, _)| *id).collect();
    let ids = Vec::from_iter(ids);
    let sentence = html! { "The state of some topics, groups or transactions on " (events::sentence::nodes(&ids)) " is not known." };
    (!ids.is_empty()).then(|| finding(Level::Unknown, sentence))
}

/// Says only what was checked, which depends on the user's permissions.
fn all_is_well(survey: &Survey) -> Finding {
    let brokers = counted(survey.brokers.len(), "broker responds", "brokers respond");
    let sentence = match survey.quorum {
        Quorum::Forbidden => html! {
            (brokers) ", and every partition that you may see is in sync. No topic, group or transaction that you may see has a warning."
        },
        _ => html! {
            "The cluster is healthy: " (brokers)
            @if 0 < survey.health.partitions { ", every partition is in sync," }
            " and no node, topic, group or transaction has a warning."
        },
    };
    finding(Level::Good, sentence)
}

fn first_steps(cx: &Cx) -> Markup {
    let produce = format!("echo hello | {}", command(cx, "produce", "--topic greetings"));
    let body = html! {
        p { (topics::no_topics(cx)) " Create one, write a record and read it back. Any Kafka client can connect to the same address." }
        (ui::command(command(cx, "topics", "--create --topic greetings")))
        (ui::command(produce))
        (ui::command(command(cx, "consume", "--topic greetings --from-beginning")))
        p { (ui::action(cx, "Create topic", "create-topic", &[])) }
    };
    ui::card("Get started", body)
}
