//! The list of topics, and the routes of a topic's pages.

pub(super) mod checks;
pub(super) mod deleted;
pub(super) mod health;
pub(super) mod mirrors;

mod offline;
mod overview;
mod partitions;
mod producers;
mod tiered;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use axum::{Router, routing::get};
use cluster::Topic;
use config::Config;
use maud::{Html, html};

use self::{checks::TopicChecks, health::PartitionHealth};
use super::{
    groups,
    nodes::coverage::SampleCoverage,
    settings::{self, SettingsOwner},
    verdicts::{self, Verdict},
    words::{count, counted, or_dash, rate_key},
};
use crate::{
    context::{BrokerReports, PageCx},
    reports::topics::{LeaderLog, TopicLoadQuery, TopicLoadReport, TopicLogs, TopicRates},
    ui::{
        self, Ascending, Level, Page, PageError, PageResult, Section, Table, fmt, invalid, link,
        not_found,
    },
};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/topics", get(list))
        .route("/topics/deleted", get(deleted::page))
        .route("/topics/mirrors", get(mirrors::all))
        .route("/topics/mirror", get(mirrors::one))
        .route("/topics/offline", get(offline::page))
        .route("/topic", get(overview::page))
        .route("/topic/partitions", get(partitions::page))
        .route("/topic/producers", get(producers::page))
        .route("/topic/settings", get(topic_settings))
        .route("/topic/tiered", get(tiered::page))
}

struct TopicRow<'a> {
    topic: &'a Topic,
    state: PartitionHealth,
    /// The verdicts that the topic's page has, besides the state of its partitions.
    verdicts: Vec<Verdict>,
    size_bytes: u64,
    /// The rates on each broker on which the topic is among the busiest.
    rates: BTreeMap<i32, &'a TopicRates>,
    /// The number of groups with offsets in the topic, and the sum of their lags.
    groups: Option<(usize, i64)>,
}

impl TopicRow<'_> {
    fn health(&self) -> Html {
        let is_in_doubt = self.state == PartitionHealth::Healthy
            && self.verdicts.iter().any(Verdict::needs_attention);
        html! { @if !is_in_doubt { (self.state.badge()) " " } (verdicts::badges(&self.verdicts)) }
    }

    fn level(&self) -> Option<Level> {
        verdicts::worst(&self.verdicts).max(Some(self.state.level()))
    }

    fn rate(&self, of: fn(&TopicRates) -> f32) -> f64 {
        self.rates.values().map(|it| f64::from(of(it))).sum()
    }

    fn replication_factor(&self) -> usize {
        let first = self.topic.partitions.values().next();
        first.map_or(0, |it| it.factor_after_reassignment())
    }
}

async fn list(cx: PageCx) -> PageResult<Page> {
    let (loads, groups, checks, coverage) = tokio::join!(
        cx.query_all(&TopicLoadQuery),
        groups::of_topics(&cx),
        TopicChecks::gather(&cx, None),
        SampleCoverage::query(&cx)
    );
    let coverage = coverage.with_silent(&loads.missing);
    let image = cx.image();
    let config = cx.config();
    let access = cx.access();
    let visible = image.topics().filter(|it| access.sees_topic(&it.name));
    let (internal, mut topics): (Vec<_>, Vec<_>) =
        visible.partition(|it| is_internal(&config, &it.name));
    let shows_internal = !cx.params.get("internal").is_empty();
    if shows_internal {
        topics.extend(&internal);
    }

    let loads_of = || loads.reports.iter().map(|(_, load)| load);
    let mut sizes: HashMap<&str, u64> = HashMap::new();
    for (name, size) in loads_of().flat_map(|load| &load.sizes) {
        *sizes.entry(name).or_default() += size;
    }
    let rows = topics.iter().map(|topic| {
        let states = health::states(&image, &config, topic).map(|(.., state)| state);
        let rates = (loads.reports.iter())
            .filter_map(|(id, load)| Some((*id, load.rates.get(&*topic.name)?)));
        TopicRow {
            topic,
            state: states.max().unwrap_or(PartitionHealth::Healthy),
            verdicts: checks.verdicts(&cx, topic),
            size_bytes: sizes.get(&*topic.name).copied().unwrap_or(0),
            rates: rates.collect(),
            groups: groups.get(&*topic.name).copied(),
        }
    });
    let partitions: usize = topics.iter().map(|it| it.partitions.len()).sum();
    let subtitle = html! {
        (counted(topics.len(), "topic", "topics")) " with " (counted(partitions, "partition", "partitions")) ". "
        @if shows_internal {
            a href="/topics" { "Hide internal topics" }
        } @else if !internal.is_empty() {
            a href="/topics?internal=1" { "Show " (counted(internal.len(), "internal topic", "internal topics")) }
        }
    };
    let body = html! {
        (ui::findings(verdicts::headlines(checks.headlines(&cx), checks::LIST)))
        (table(&cx, rows.collect(), &coverage))
        @if loads_of().any(|load: &TopicLoadReport| load.has_more_rates) {
            p.muted { "Each broker keeps the rates of its busiest topics only." }
        }
    };
    Ok(Page::new(&cx, Section::Topics, "Topics")
        .subtitle(subtitle)
        .actions(html! {
            a.button href="/topics/offline" { "Without a leader" }
            a.button href="/topics/deleted" { "Deleted topics" }
            @if image.has_mirrors() { a.button href="/topics/mirrors" { "Mirrors" } }
            (ui::action(&cx, "Create topic", "create-topic", &[]))
        })
        .missing(&loads.missing)
        .live()
        .body(body))
}

fn table(cx: &PageCx, rows: Vec<TopicRow<'_>>, coverage: &SampleCoverage) -> Html {
    let bytes_in: fn(&TopicRates) -> f32 = |it| it.bytes_in.last().unwrap_or(0.0);
    let shown = |row: &TopicRow<'_>, of: fn(&TopicRates) -> f32, format: fn(f64) -> String| {
        or_dash((!row.rates.is_empty()).then(|| format(row.rate(of))))
    };
    let mut table = Table::new(cx, "", rows)
        .search(|row| &row.topic.name)
        .column("Topic", |row| link::topic(&row.topic.name))
        .sorted_by(|row| Arc::clone(&row.topic.name))
        .column("Health", |row| row.health())
        .sorted_by(|row| std::cmp::Reverse((row.level(), row.state)))
        .number("Partitions", |row| count(row.topic.partitions.len()))
        .sorted_by(|row| row.topic.partitions.len())
        .number("Replicas", |row| row.replication_factor())
        .sorted_by(|row| row.replication_factor());
    if cx.access().has_cluster(security::acl::Operation::DESCRIBE) {
        table = table
            .number("On disks", |row| fmt::bytes(row.size_bytes))
            .sorted_by(|row| row.size_bytes);
    }
    table
        .number("Records in", move |row| shown(row, |it| it.records_in, fmt::rate))
        .sorted_by(|row| rate_key(row.rate(|it| it.records_in)))
        .number("In", move |row| shown(row, bytes_in, fmt::byte_rate))
        .sorted_by(move |row| rate_key(row.rate(bytes_in)))
        .column("Last 10 min", |row| {
            let line = coverage.sum(
                holders(row.topic)
                    .into_iter()
                    .map(|id| (id, row.rates.get(&id).map(|it| &it.bytes_in))),
            );
            html! { @if 1 < line.values.len() { (ui::sparkline(&line.values)) } }
        })
        .number("Out", move |row| shown(row, |it| it.bytes_out, fmt::byte_rate))
        .sorted_by(|row| rate_key(row.rate(|it| it.bytes_out)))
        .number("Groups", |row| count(row.groups.map_or(0, |(count, _)| count)))
        .sorted_by(|row| row.groups)
        .number("Lag", |row| or_dash(row.groups.map(|(_, lag)| fmt::count(lag))))
        .sorted_by(|row| row.groups.map(|(_, lag)| lag))
        .default_sort("Topic", Ascending)
        .empty(ui::empty(no_topics(cx), Some(&command(cx, "topics", "--create --topic greetings"))))
        .render()
}

async fn topic_settings(cx: PageCx) -> PageResult<Page> {
    let (page, topic) = frame(&cx)?;
    let name = &*topic.name;
    if !cx.access().sees_configs(name) {
        return Err(PageError::forbidden(format!("DESCRIBE_CONFIGS on the topic {name}")));
    }
    let own_id = cx.config().node_id;
    let settings = settings::describe(&cx, own_id, SettingsOwner::Topic, name).await?;
    let changes = super::audit::link_to_changes(&cx, name);
    Ok(page.body(html! { (changes) (settings::table(&cx, SettingsOwner::Topic, name, settings)) }))
}

/// Returns the frame of a page of the topic that the URL names, and that topic.
fn frame(cx: &PageCx) -> PageResult<(Page, Arc<Topic>)> {
    let name = cx.params.get("name");
    let page = ui::topic_page(cx, name)?;
    let deleted = || not_found("The topic has just been deleted.");
    Ok((page, cx.image().topic(name).cloned().ok_or_else(deleted)?))
}

/// Returns the log of each partition whose leader has responded. After an election, two brokers may believe that they lead.
fn leaders_logs<'a>(
    topic: &Topic,
    logs: &'a BrokerReports<TopicLogs>,
) -> HashMap<i32, &'a LeaderLog> {
    let mut by_index = HashMap::new();
    for (id, logs) in &logs.reports {
        let is_leader = |index| topic.partitions.get(&index).is_some_and(|it| it.leader == *id);
        let led = logs.led.iter().filter(|log| is_leader(log.index));
        by_index.extend(led.map(|log| (log.index, log)));
    }
    by_index
}

/// Returns the brokers that have a replica.
fn holders(topic: &Topic) -> BTreeSet<i32> {
    let partitions = topic.partitions.values();
    partitions.flat_map(|it| it.replicas.iter().copied()).collect()
}

pub(super) fn is_internal(config: &Config, topic: &str) -> bool {
    config.internal_topic(topic).is_some()
}

/// Fails for an internal topic, because Kafka's requests allow changes that lose its state. More partitions of `__consumer_offsets`, for
/// example, move most groups to a partition that lacks their offsets.
pub(super) fn refuse_internal(cx: &PageCx, topic: &str) -> PageResult<()> {
    let why = "The brokers keep their own state in this topic, and this change could lose it. The console does not make it.";
    if is_internal(&cx.config(), topic) { Err(invalid(why)) } else { Ok(()) }
}

/// Fails like [`refuse_internal`], unless no value of the setting can lose a record.
pub(super) fn check_setting(cx: &PageCx, topic: &str, key: &str) -> PageResult<()> {
    const HARMLESS: [&str; 6] = [
        "compression.type",
        "follower.replication.throttled.replicas",
        "leader.replication.throttled.replicas",
        "min.cleanable.dirty.ratio",
        "segment.ms",
        "sordini.leader.racks",
    ];
    if HARMLESS.contains(&key) { Ok(()) } else { refuse_internal(cx, topic) }
}

pub(super) fn no_topics(cx: &PageCx) -> Html {
    if cx.access().has_authorizer() {
        html! { "There is no topic that you may see." }
    } else {
        html! { "There is no topic yet." }
    }
}

/// Returns the command line of a tool that connects to this broker.
pub(super) fn command(cx: &PageCx, tool: &str, arguments: &str) -> String {
    let address = cx.address_of(cx.config().node_id);
    let address = address.as_deref().unwrap_or("HOST:PORT");
    format!("sordini {tool} --bootstrap-server {address} {arguments}")
}
