//! A search through the partitions of a topic, one step at all their leaders at a time.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use axum::http::StatusCode;
use chrono::NaiveDateTime;
use contents::{
    filter::{FilterError, RecordFilter},
    hit::{Decoder, Decoders, HitDetail, SearchHit},
};
use futures_util::future::join_all;
use security::acl::Operation;

use super::progress::{HitPosition, SearchProgress};
use crate::{
    context::{PageCx, Params},
    reports::{
        BrokerQuery, QueryError,
        records::{
            BoundsQuery, DecodingScanQuery, NestedScanQuery, OffsetSpan, ScanOrder, ScanQuery,
            ScanReport, SurplusHits,
        },
    },
    ui::{self, PageError, PageResult, Sentence, invalid, not_found},
};

/// One request stops searching after this time, or after [`SIZE_MAX`] bytes.
const TIME_MAX: Duration = Duration::from_secs(30);
const SIZE_MAX: u64 = 1 << 30;

/// The pause after a step that has got nowhere.
const BACKOFF: Duration = Duration::from_millis(20);

/// The parameters that say what is searched.
const PARAMS: [&str; 8] =
    ["name", "filter", "from", "partition", "offset", "time", "key_as", "value_as"];

/// The values of the parameters `key_as` and `value_as`. Any other chooses [`Decoder::Automatic`].
pub(super) const DECODERS: [(&str, Decoder); 4] = [
    ("text", Decoder::Text),
    ("integer", Decoder::Integer),
    ("float", Decoder::Float),
    ("hex", Decoder::Hex),
];

pub(super) struct RecordSearch {
    pub(super) cx: PageCx,
    pub(super) topic: String,
    pub(super) filter: String,
    pub(super) is_filtered: bool,
    /// A likely reason why the filter finds nothing.
    pub(super) hint: Option<String>,
    pub(super) start: SearchStart,
    pub(super) progress: SearchProgress,
    /// The partitions that this request has given up, with the reasons. Their spans stay in the progress.
    pub(super) failed: BTreeMap<i32, String>,
    pub(super) damage: Option<String>,
    /// The offsets that a tail has yet to read.
    pub(super) lag: u64,
    /// The sentence about the groups that have passed the first hit, once it is known.
    pub(super) readers: Option<Sentence>,
    detail: HitDetail,
    /// The partitions to which producers send the key that the filter requires. They are searched before the others.
    likely_partitions: Vec<i32>,
    began_at: Instant,
    size_before: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchStart {
    Newest,
    Oldest,
    Offset(i64),
    /// The search starts at this time, in milliseconds since the epoch.
    Time(i64),
    Tail,
}

/// Parses a filter on a blocking thread, because regular expressions can take long to compile.
pub(super) async fn parse_filter(text: &str) -> PageResult<Result<RecordFilter, FilterError>> {
    let text = text.to_owned();
    let parsed = tokio::task::spawn_blocking(move || RecordFilter::parse(&text)).await;
    parsed.map_err(|err| PageError::new(StatusCode::INTERNAL_SERVER_ERROR, err))
}

impl RecordSearch {
    /// Begins the search that the URL describes. It goes on from the parameter `rest`, if there is one.
    pub(super) async fn begin(cx: &PageCx, detail: HitDetail) -> PageResult<Self> {
        Self::resume(cx, detail, cx.params.get("rest")).await
    }

    /// Goes on with the URL's search from the progress in `token`. An empty token starts anew.
    pub(super) async fn resume(cx: &PageCx, detail: HitDetail, token: &str) -> PageResult<Self> {
        let topic = cx.params.get("name");
        let text = cx.params.get("filter");
        let partition_count = authorize(cx, topic)?;
        let filter = parse_filter(text).await?.map_err(invalid)?;
        let mut search = Self {
            filter: text.trim().to_owned(),
            is_filtered: !filter.is_empty(),
            hint: filter.hint().map(str::to_owned),
            start: SearchStart::parse(&cx.params)?,
            likely_partitions: filter.likely_partitions(partition_count),
            ..Self::new(cx, topic, detail)
        };
        if token.is_empty() {
            let partitions = match cx.params.number("partition")? {
                None => 0..partition_count,
                Some(index) if (0..partition_count).contains(&index) => index..index + 1,
                Some(index) => {
                    let last = partition_count - 1;
                    return Err(invalid(format_args!(
                        "There is no partition {index}. The last one is {last}."
                    )));
                }
            };
            search.find_bounds(partitions.collect()).await?;
        } else {
            let progress = SearchProgress::parse(token);
            search.progress =
                progress.ok_or_else(|| invalid("The link is damaged. Search again."))?;
        }
        search.size_before = search.progress.counts.size;
        Ok(search)
    }

    /// Reads the record at exactly this offset.
    pub(super) async fn one(
        cx: &PageCx,
        topic: &str,
        (partition, offset): (i32, i64),
        detail: HitDetail,
    ) -> PageResult<SearchHit> {
        let missing = |why: &str| {
            let place = format!("{topic}-{partition} has no record at offset {offset}.");
            not_found(format_args!("{place} {why}"))
        };
        if !(0..authorize(cx, topic)?).contains(&partition) {
            return Err(missing("The topic has no such partition."));
        }
        let mut search = Self::new(cx, topic, detail);
        (search.progress).set(OffsetSpan::new(partition, offset, offset.saturating_add(1)));
        while search.can_go_on() && search.began_at.elapsed() < TIME_MAX / 6 {
            if let Some(hit) = search.step(1).await?.pop() {
                return Ok(hit);
            }
        }
        let why = search.failed.into_values().next().or(search.damage);
        match why.or_else(|| {
            (!search.progress.spans.is_empty()).then(|| "its leader is busy".to_owned())
        }) {
            Some(why) => Err(PageError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                format_args!("The record cannot be read: {}.", why.trim_end_matches('.')),
            )),
            None => Err(missing(
                "It is not written yet, or retention or compaction has removed it, or the offset is a transaction's marker.",
            )),
        }
    }

    pub(super) fn is_tail(&self) -> bool {
        self.start == SearchStart::Tail
    }

    /// Whether there is a span whose partition has not failed.
    pub(super) fn can_go_on(&self) -> bool {
        (self.progress.spans.keys()).any(|it| !self.failed.contains_key(it))
    }

    /// Returns the limit that this request has reached, such as `30 s`.
    pub(super) fn limit_reached(&self) -> Option<String> {
        if SIZE_MAX <= self.progress.counts.size - self.size_before {
            return Some(ui::fmt::bytes(SIZE_MAX));
        }
        (TIME_MAX <= self.began_at.elapsed()).then(|| format!("{} s", TIME_MAX.as_secs()))
    }

    /// Returns the next hits, after about 200 ms at most unless a leader is slow.
    ///
    /// # Errors
    /// If the login has ended, the user may not read the topic any more, or the topic is gone.
    pub(super) async fn step(&mut self, hits_max: usize) -> PageResult<Vec<SearchHit>> {
        authorize(&self.cx, &self.topic)?;
        let (order, surplus) = match self.start {
            SearchStart::Newest => (ScanOrder::NewestFirst, SurplusHits::Keep),
            SearchStart::Tail => (ScanOrder::OldestFirst, SurplusHits::Skip),
            _ => (ScanOrder::OldestFirst, SurplusHits::Keep),
        };
        let mut queries = Vec::new();
        for (leader, partitions) in self.by_leader(self.next_partitions()) {
            let query = ScanQuery {
                topic: self.topic.clone(),
                filter: self.filter.clone(),
                since_ms: self.start.since_ms(),
                spans: (partitions.iter().map(|it| self.progress.spans[it])).collect(),
                order,
                detail: self.detail,
                hits_max,
                surplus,
            };
            queries.push((leader, partitions, query));
        }
        let mut all = ScanReport::default();
        for scanned in self.scan(queries).await? {
            all.hits.extend(scanned.hits);
            all.spans.extend(scanned.spans);
            all.counts.add(scanned.counts);
            all.lag = all.lag.saturating_add(scanned.lag);
            self.failed.extend(scanned.failed);
            self.damage = scanned.damage.or(self.damage.take());
        }
        all.trim(order, hits_max, surplus);
        let progress = &mut self.progress;
        let is_stuck = (all.spans.iter()).all(|it| progress.spans.get(&it.partition) == Some(it));
        all.spans.into_iter().for_each(|span| progress.set(span));
        progress.counts.add(all.counts);
        progress.hit_count = progress.hit_count.saturating_add(all.hits.len() as u64);
        progress.first_hit = progress.first_hit.or(all.hits.first().map(|hit| HitPosition {
            partition: hit.partition,
            offset: hit.offset,
            timestamp_ms: hit.timestamp_ms,
        }));
        self.lag = all.lag;
        if is_stuck {
            tokio::time::sleep(BACKOFF).await;
        }
        Ok(all.hits)
    }

    /// Makes a tail follow the partitions that were added since it began, and those that have got a leader since.
    pub(super) async fn extend_tail(&mut self) -> PageResult<()> {
        let partition_count = authorize(&self.cx, &self.topic)?;
        let omitted = std::mem::take(&mut self.progress.omitted);
        if self.cx.params.get("partition").is_empty() {
            for index in (0..partition_count).filter(|it| omitted.binary_search(it).is_err()) {
                let whole = OffsetSpan::new(index, 0, i64::MAX);
                self.progress.spans.entry(index).or_insert(whole);
            }
        }
        self.find_bounds(omitted).await
    }

    /// Returns the URL of the same search from its start, at another path.
    pub(super) fn url(&self, path: &str, more: &[(&str, &str)]) -> String {
        let own = PARAMS.map(|name| (name, self.cx.params.get(name)));
        let own = own.into_iter().filter(|(_, value)| !value.is_empty());
        ui::url(path, &own.chain(more.iter().copied()).collect::<Vec<_>>())
    }

    /// Returns the URL that continues the search, or `None` if there are too many partitions for a URL.
    pub(super) fn url_of_rest(&self, path: &str, more: &[(&str, &str)]) -> Option<String> {
        let token = self.progress.token()?;
        Some(self.url(path, &[more, &[("rest", token.as_str())]].concat()))
    }

    fn new(cx: &PageCx, topic: &str, detail: HitDetail) -> Self {
        Self {
            cx: cx.clone(),
            topic: topic.to_owned(),
            filter: String::new(),
            is_filtered: false,
            hint: None,
            start: SearchStart::Oldest,
            progress: SearchProgress::default(),
            failed: BTreeMap::new(),
            damage: None,
            lag: 0,
            readers: None,
            detail,
            likely_partitions: Vec::new(),
            began_at: Instant::now(),
            size_before: 0,
        }
    }

    async fn find_bounds(&mut self, partitions: Vec<i32>) -> PageResult<()> {
        let mut queries = Vec::new();
        for (leader, partitions) in self.by_leader(partitions) {
            let query = BoundsQuery {
                topic: self.topic.clone(),
                partitions: partitions.clone(),
                since_ms: self.start.since_ms(),
            };
            queries.push((leader, partitions, query));
        }
        for bounded in self.query(queries).await? {
            self.failed.extend(bounded.failed);
            for span in bounded.spans {
                let (start, end) = match self.start {
                    SearchStart::Offset(offset) => (span.start.max(offset), span.end),
                    SearchStart::Tail => (span.end, i64::MAX),
                    _ => (span.start, span.end),
                };
                self.progress.set(OffsetSpan { start, end, ..span });
            }
        }
        self.progress.omitted = self.failed.keys().copied().collect();
        self.progress.offset_count = self.progress.offsets_left();
        Ok(())
    }

    fn next_partitions(&self) -> Vec<i32> {
        let open = self.progress.spans.keys().copied();
        let (mut likely, others): (Vec<_>, Vec<_>) = open
            .filter(|it| !self.failed.contains_key(it))
            .partition(|it| self.likely_partitions.contains(it));
        if likely.is_empty() || self.is_tail() {
            likely.extend(others);
        }
        likely
    }

    /// Groups the partitions by their leaders. A partition without a leader is marked as failed.
    fn by_leader(&mut self, partitions: Vec<i32>) -> BTreeMap<i32, Vec<i32>> {
        let (image, mut led) = (self.cx.image(), BTreeMap::<_, Vec<_>>::new());
        for index in partitions {
            match image.partition(&self.topic, index).map(|it| it.leader) {
                Some(leader @ 0..) => led.entry(leader).or_default().push(index),
                _ => {
                    self.failed.insert(index, "there is no leader".to_owned());
                }
            }
        }
        led
    }

    async fn scan(
        &mut self,
        queries: Vec<(i32, Vec<i32>, ScanQuery)>,
    ) -> PageResult<Vec<ScanReport>> {
        let chosen = |param| {
            let named = DECODERS.iter().find(|it| it.0 == self.cx.params.get(param));
            named.map(|it| it.1).unwrap_or_default()
        };
        let decoders = Decoders { key: chosen("key_as"), value: chosen("value_as") };
        let queries = queries.into_iter().map(|(leader, partitions, scan)| {
            (leader, partitions, NestedScanQuery(DecodingScanQuery { scan, decoders }))
        });
        self.query(queries.collect()).await
    }

    /// Sends each query to its leader, all at once. The partitions of a silent leader fail.
    async fn query<Q: BrokerQuery>(
        &mut self,
        queries: Vec<(i32, Vec<i32>, Q)>,
    ) -> PageResult<Vec<Q::Report>> {
        let mut calls = Vec::new();
        for (leader, _, query) in &queries {
            calls.push(self.cx.query(*leader, query));
        }
        let outcomes = join_all(calls).await;
        let mut reports = Vec::new();
        for ((_, partitions, _), outcome) in queries.into_iter().zip(outcomes) {
            match outcome {
                Ok(report) => reports.push(report),
                Err(QueryError::Failed(why)) => {
                    (self.failed).extend(partitions.into_iter().map(|it| (it, why.clone())));
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
        Ok(reports)
    }
}

impl SearchStart {
    /// Returns the parameter `from`, or the start that the other parameters imply if a link leaves it out.
    pub(super) fn name(params: &Params) -> &str {
        match params.get("from") {
            "" if !params.get("offset").is_empty() => "offset",
            "" if !params.get("time").is_empty() => "time",
            "" => "newest",
            name => name,
        }
    }

    fn since_ms(self) -> Option<i64> {
        match self {
            Self::Time(time) => Some(time),
            _ => None,
        }
    }

    fn parse(params: &Params) -> PageResult<Self> {
        match Self::name(params) {
            "newest" => Ok(Self::Newest),
            "oldest" => Ok(Self::Oldest),
            "tail" => Ok(Self::Tail),
            "offset" => (params.number("offset")?.map(Self::Offset))
                .ok_or_else(|| invalid("Enter the offset to start at.")),
            "time" => parse_time(params.get("time")).map(Self::Time).ok_or_else(|| {
                invalid("Enter the time to start at, in UTC, as in 2030-01-31 03:00.")
            }),
            _ => Err(invalid("A search starts from newest, oldest, offset, time or tail.")),
        }
    }
}

/// Returns the number of the topic's partitions.
///
/// # Errors
/// Fails if the login has ended, if the user lacks READ on the topic, or if there is no such topic, in this order.
pub(super) fn authorize(cx: &PageCx, topic: &str) -> PageResult<i32> {
    if cx.is_logged_out() {
        let why = "The login has ended. Log in again.";
        return Err(PageError::new(StatusCode::UNAUTHORIZED, why));
    }
    let allowed = cx.access().topic(Operation::READ, topic);
    allowed.map_err(|_| PageError::forbidden(format!("READ on the topic {topic}")))?;
    partition_count(cx, topic)
}

/// Returns the number of partitions. The caller must have authorized the user, because the error tells whether the topic exists.
pub(super) fn partition_count(cx: &PageCx, topic: &str) -> PageResult<i32> {
    let count = cx.image().topic(topic).map(|it| it.partitions.len());
    count.and_then(|it| it.try_into().ok()).ok_or_else(|| {
        let why = format!("The topic \"{topic}\" does not exist.");
        not_found(why)
    })
}

/// Parses a date and time in UTC, or a number of milliseconds since the epoch, into such a number.
pub(super) fn parse_time(text: &str) -> Option<i64> {
    let text = text.trim().trim_end_matches('Z').replace(' ', "T");
    let formats = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"];
    let parse = |format| NaiveDateTime::parse_from_str(&text, format).ok();
    let time = formats.into_iter().find_map(parse);
    let time = time.map(|it| it.and_utc().timestamp_millis());
    time.or(text.parse().ok()).map(|it| it.max(0))
}
