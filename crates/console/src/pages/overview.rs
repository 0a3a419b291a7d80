//! The first page. It shows whether the cluster is the cause of a problem, also while no controller is active.
//!
//! `sordini cluster health` prints the same [`Overview`].

use std::collections::BTreeSet;

use axum::{Router, routing::get};
use client::health::{ClusterCounts, HealthScope};
use maud::{Html, html};
use security::acl::ResourceType;

use super::{
    clients, events,
    groups::{self, MissingReports, list::GroupListing},
    nodes::{
        differences,
        disk::{self, Disk},
        findings,
        survey::{NodeSurvey, QuorumView},
    },
    topics::{
        self,
        checks::{self, TopicChecks},
        command, mirrors,
    },
    transactions, verdicts,
    words::{count, counted, finding, or_dash},
};
use crate::{
    context::PageCx,
    reports::{
        events::EventsQuery,
        history::{BYTES_IN, BYTES_OUT, MetricLine, PRODUCE_P99, RECORDS_IN},
    },
    ui::{self, ChartUnit, Finding, Level, Page, PageResult, Section, fmt},
};

const EVENTS_MAX: usize = 8;

/// The findings on the whole cluster, and the facts that the page shows beside them.
pub(crate) struct Overview {
    /// The findings, of which there is at least one. Each about trouble says what clients notice, and what to do.
    sections: Vec<FindingSection>,
    /// The resources on which the user lacks DESCRIBE. The findings leave them out.
    pub(crate) missing_permissions: Vec<&'static str>,
    pub(crate) survey: NodeSurvey,
    listing: GroupListing,
}

/// Findings of one subject, and the URL of the list that has them all. Without a list, the page shows all of them.
type FindingSection = (Vec<Finding>, Option<&'static str>);

impl Overview {
    pub(crate) async fn gather(cx: &PageCx, scope: HealthScope) -> Self {
        let has_clients = scope == HealthScope::Everything;
        let of_mirrors =
            async { if has_clients { mirrors::headlines(cx).await } else { Vec::new() } };
        let (
            survey,
            listing,
            checks,
            (of_transactions, silent),
            of_clients,
            of_mirrors,
            mut remarks,
        ) = tokio::join!(
            NodeSurvey::take(cx),
            GroupListing::examined(cx, None),
            TopicChecks::gather(cx, None),
            transactions::headlines(cx),
            clients::findings(cx),
            of_mirrors,
            differences::findings(cx)
        );
        let missing_permissions = missing_permissions(cx, &survey, scope);
        let mut sections =
            vec![(findings::of_cluster(&survey), None), (checks.headlines(cx), Some(checks::LIST))];
        let mut client_remarks = Vec::new();
        if has_clients {
            let troubles;
            (troubles, client_remarks) =
                of_clients.into_iter().partition(|it| Level::Info < it.level);
            sections.extend([
                (of_mirrors, Some("/topics/mirrors")),
                (of_transactions, Some("/transactions")),
                (listing.headlines_without_refusals(), Some("/groups")),
                (troubles, Some("/clients")),
            ]);
        }
        let mut last = Vec::from_iter(unreported(&[&checks.missing, &listing.missing, &silent]));
        if last.is_empty() && sections.iter().all(|(findings, _)| findings.is_empty()) {
            last.push(all_is_well(&survey, &missing_permissions, scope));
        }
        let of_kafka = survey.brokers.iter().filter(|(_, it)| it.is_kafka());
        remarks.extend(findings::of_kafka(&Vec::from_iter(of_kafka.map(|(id, _)| *id))));
        sections.extend([(last, None), (remarks, None), (client_remarks, Some("/clients"))]);
        for it in sections.iter().flat_map(|(findings, _)| findings) {
            debug_assert!(it.level < Level::Warning || it.sentence.advice().is_some(), "{it:?}");
        }
        Self { sections, missing_permissions, survey, listing }
    }

    pub(crate) fn all_findings(self) -> Vec<Finding> {
        self.sections.into_iter().flat_map(|(findings, _)| findings).collect()
    }

    pub(crate) fn counts(&self, cx: &PageCx) -> ClusterCounts {
        let image = cx.image();
        let config = cx.config();
        let access = cx.access();
        let own = image.topics().filter(|it| !topics::is_internal(&config, &it.name));
        let own = own.filter(|it| access.sees_topic(&it.name));
        let (topics, partitions) =
            own.fold((0, 0), |(topics, sum), it| (topics + 1, sum + it.partitions.len()));
        let brokers = &self.survey.brokers;
        let running = brokers.values().filter(|it| !it.is_fenced && it.silence.is_none());
        ClusterCounts {
            brokers: brokers.len(),
            running_brokers: running.count(),
            topics,
            partitions,
        }
    }
}

pub(super) fn routes() -> Router {
    Router::new().route("/", get(page))
}

async fn page(cx: PageCx) -> PageResult<Page> {
    let latest = EventsQuery { group: None, topic: None, limit: EVENTS_MAX };
    let (overview, events) =
        tokio::join!(Overview::gather(&cx, HealthScope::Everything), events::card(&cx, &latest));
    let ClusterCounts { brokers, running_brokers, topics: topic_count, partitions } =
        overview.counts(&cx);
    let Overview { sections, survey, listing, .. } = overview;
    let findings = sections.into_iter().flat_map(|(findings, list)| match list {
        Some(list) => verdicts::headlines(findings, list),
        None => findings,
    });
    let findings = Vec::from_iter(findings);
    let internal = survey.health.partitions.saturating_sub(partitions);
    let [bytes_in, bytes_out, records_in] =
        [BYTES_IN, BYTES_OUT, RECORDS_IN].map(|metric| survey.sum(metric));
    let p99 = MetricLine::combine(survey.lines(PRODUCE_P99), f32::max);
    let rate = |line: &MetricLine| or_dash(line.last().map(|it| fmt::byte_rate(it.into())));
    let disks = survey.brokers.iter().flat_map(|(id, broker)| Disk::all(*id, broker));
    let disks: Vec<Disk<'_>> = disks.collect();

    let body = html! {
        (ui::findings(findings))
        @if topic_count == 0 { (first_steps(&cx)) }
        (ui::stats(&[
            ("Brokers", html! { a href="/nodes" { (running_brokers) " of " (brokers) } }),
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
                    (ui::chart("Traffic", ChartUnit::ByteRate, &[("In", &bytes_in), ("Out", &bytes_out)]))
                    (ui::chart("Records", ChartUnit::Rate, &[("In", &records_in)]))
                    (ui::chart("Produce latency", ChartUnit::Millis, &[("p99, slowest node", &p99)]))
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
    let sentence = sentence! { "The state of some topics, groups or transactions on " (events::sentence::nodes(&ids)) " is not known." };
    (!ids.is_empty()).then(|| finding(Level::Unknown, sentence))
}

/// Returns the kinds of resources that the user may not fully describe. Brokers leave hidden groups and transactions out of their reports,
/// so the names in ACLs and the wildcard are tested: any other name has the permissions of the wildcard.
fn missing_permissions(cx: &PageCx, survey: &NodeSurvey, scope: HealthScope) -> Vec<&'static str> {
    let image = cx.image();
    let access = cx.access();
    let sees_all = |kind: ResourceType, sees: &dyn Fn(&str) -> bool| {
        let named = image.acls.iter().filter(|it| it.resource_type == kind).map(|it| &*it.name);
        scope == HealthScope::WithoutClients
            || BTreeSet::from_iter(named.chain(["*"])).into_iter().all(sees)
    };
    let permissions = [
        ("the cluster", !matches!(survey.quorum, QuorumView::Forbidden)),
        ("all topics", image.topics().all(|it| access.sees_topic(&it.name))),
        ("all groups", sees_all(ResourceType::GROUP, &|id| access.sees_group(id))),
        (
            "all transactional ids",
            sees_all(ResourceType::TRANSACTIONAL_ID, &|id| access.sees_transactional_id(id)),
        ),
    ];
    permissions.into_iter().filter(|(_, has)| !has).map(|(resource, _)| resource).collect()
}

/// Says only what was checked, which depends on the user's permissions.
fn all_is_well(survey: &NodeSurvey, missing_permissions: &[&str], scope: HealthScope) -> Finding {
    let subjects = if scope == HealthScope::Everything {
        ", topic, group or transaction"
    } else {
        " or topic"
    };
    let brokers = counted(survey.brokers.len(), "broker responds", "brokers respond");
    let sentence = match missing_permissions {
        [] => sentence! {
            "The cluster is healthy: " (brokers)
            [if 0 < survey.health.partitions => ", every partition is in sync,"]
            " and no node" (subjects) " has a warning."
        },
        _ => sentence! {
            (brokers) ", and every partition that you may see is in sync. No topic"
            [if scope == HealthScope::Everything => ", group or transaction"]
            " that you may see has a warning."
        },
    };
    finding(Level::Good, sentence)
}

fn first_steps(cx: &PageCx) -> Html {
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
