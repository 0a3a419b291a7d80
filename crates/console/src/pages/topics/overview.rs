//! A topic at a glance: its findings, its traffic and its policy.

use config::TopicSettings;
use maud::{Html, html};

use super::{
    checks::TopicChecks,
    command, frame,
    health::{HealthSummary, config_of},
    leaders_logs,
};
use crate::{
    context::PageCx,
    pages::{
        nodes::{coverage::SampleCoverage, disk},
        schemas,
        words::{count, or_dash},
    },
    reports::{
        history::{BYTES_IN, BYTES_OUT, HistoryQuery, HistorySubject, RECORDS_IN, SIZE},
        topics::TopicLogsQuery,
    },
    ui::{self, ChartUnit, Page, PageResult, fmt},
};

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let (page, topic) = frame(&cx)?;
    let name = &*topic.name;
    let logs = TopicLogsQuery { topic: name.to_owned() };
    let history = HistoryQuery { subject: HistorySubject::Topic(name.to_owned()) };
    let (logs, history, checks, coverage) = tokio::join!(
        cx.query_all(&logs),
        cx.query_all(&history),
        TopicChecks::gather(&cx, Some(name)),
        SampleCoverage::query(&cx)
    );
    let coverage = coverage.with_silent(&logs.missing);

    let image = cx.image();
    let config = cx.config();
    let mut findings = HealthSummary::of(&image, &config, [&*topic]).findings();
    findings.extend(checks.verdicts(&cx, &topic).into_iter().map(|it| it.finding));

    let led = leaders_logs(&topic, &logs);
    let offsets = led.values().map(|log| log.high_watermark.saturating_sub(log.start_offset));
    let offsets =
        (led.len() == topic.partitions.len()).then(|| offsets.fold(0, i64::saturating_add));
    let sizes = logs.reports.iter().filter_map(|(_, logs)| logs.size_bytes);
    let first = topic.partitions.values().next();
    let stats = ui::stats(&[
        ("Partitions", html! { (count(topic.partitions.len())) }),
        ("Replicas", or_dash(first.map(|it| it.factor_after_reassignment()))),
        ("Offsets retained", or_dash(offsets.map(fmt::count))),
        ("On all disks", or_dash(sizes.reduce(u64::saturating_add).map(fmt::bytes))),
    ]);

    let parts = |metric: &'static str| {
        let reports = &history.reports;
        let line = move |id| reports.iter().find(|it| it.0 == id)?.1.get(metric);
        super::holders(&topic).into_iter().map(move |id| (id, line(id)))
    };
    let [bytes_in, bytes_out, records_in] =
        [BYTES_IN, BYTES_OUT, RECORDS_IN].map(|metric| coverage.sum(parts(metric)));
    let size = coverage.sum_of_sizes(parts(SIZE));
    // A broker samples only its busiest topics, so the size is charted only if all brokers that hold the topic have sampled it.
    let holders = logs.reports.iter().filter(|(_, it)| it.size_bytes.is_some_and(|size| 0 < size));
    let samplers = history.reports.iter().filter(|(_, it)| it.contains_key(SIZE));
    let has_size = !size.values.is_empty() && holders.count() <= samplers.count();
    let min_isr = first.map(|it| config.min_isr(&image, name).of_partition(it));
    let produce = format!("echo hello | {}", command(&cx, "produce", &format!("--topic {name}")));
    let body = html! {
        (ui::findings(findings))
        (stats)
        @if !bytes_in.values.is_empty() {
            (ui::grid(html! {
                (ui::chart("Traffic", ChartUnit::ByteRate, &[("In", &bytes_in), ("Out", &bytes_out)]))
                (ui::chart("Records", ChartUnit::Rate, &[("In", &records_in)]))
                @if has_size { (ui::chart("Size", ChartUnit::Bytes, &[("All replicas", &size)])) }
            }))
        } @else if offsets == Some(0) {
            (ui::empty(html! { "The topic has no records." }, Some(&produce)))
        } @else {
            p.muted { "There are no charts. Every 10 s, each broker samples the topics with the most traffic." }
        }
        @if cx.access().sees_configs(name) {
            (ui::card("Policy", policy(&cx, name, &config_of(&image, &config, name), min_isr)))
        }
    };
    let params = [("topic", name)];
    let actions = html! {
        (crate::pages::records::write_button(&cx, name))
        @if !super::is_internal(&config, name) {
            (ui::action(&cx, "Add partitions", "add-partitions", &params))
            (ui::action(&cx, "Delete records", "delete-records", &params))
            (ui::action(&cx, "Delete topic", "delete-topic", &params))
        }
    };
    let page = page.missing(&logs.missing);
    Ok(page.actions(actions).live().body(body))
}

fn policy(cx: &PageCx, topic: &str, config: &TopicSettings, min_isr: Option<usize>) -> Html {
    let segment = fmt::bytes(config.log.segment_bytes.into());
    let mut facts = vec![
        ("Retention", html! { (disk::retention(config)) }),
        ("Segments", html! { (segment) " or " (fmt::duration(config.log.segment_ms)) }),
        ("Minimum ISR", html! { (min_isr.unwrap_or(config.min_insync_replicas)) }),
        ("Largest batch", html! { (fmt::bytes(config.max_message_bytes as u64)) }),
    ];
    let demands = schemas::demands(cx, topic).into_iter();
    facts.extend(demands.filter_map(|(title, _, demand)| Some((title, demand?))));
    ui::facts(&facts)
}
