//! Open transactions, the partitions and groups that they hold back, and the producers whose transactions fail.
//!
//! A transaction is *hanging* if it is open in a partition and its coordinator has ended it. No timeout ends such a transaction.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
};

use axum::{Router, routing::get};
use futures_util::future::join_all;
use maud::{Html, ToHtml, html};
use network::clock;

use super::groups::{MissingReports, reader_link, records, some_of, topic_links};
use super::{
    changes::command::ToolCommand,
    verdicts,
    words::{counted, finding, or_dash},
};
use crate::{
    context::PageCx,
    reports::{
        BrokerQuery, QueryError,
        groups::{PartitionReader, ReadersQuery},
        transactions::{self, AbortsQuery, PartitionHold, Transaction, TransactionsQuery},
    },
    ui::{
        self, Descending, Finding, Level, Page, PageError, PageResult, Section, Sentence, Table,
        fmt, link, not_found,
    },
};

/// A transaction counts as hanging only this long after its last write, because coordinators and leaders report at different moments.
const HANGING_AFTER_MS: i64 = 60_000;

/// A transaction that is open for longer gets a finding if a group waits for it.
const LONG_MS: i64 = 10_000;

/// Markers count as late after this time. They are written within milliseconds, unless a partition takes no writes.
const MARKERS_LATE_MS: i64 = 10_000;

/// The transactions of all brokers.
#[derive(Debug, Default)]
pub(super) struct OpenTransactions {
    /// The coordinators' transactions, in ascending order of producer ids.
    transactions: Vec<Transaction>,
    /// The leaders' open transactions, in the order of topics, partitions and start offsets.
    holds: Vec<PartitionHold>,
    /// Every coordinator has listed all its open transactions.
    is_complete: bool,
    missing: MissingReports,
}

/// The groups that have an offset in each held partition.
struct HeldReaders(HashMap<(String, i32), Vec<PartitionReader>>);

/// A transaction with the partitions that it holds, and the groups that wait there.
struct TransactionRow<'a> {
    transaction: &'a Transaction,
    holds: Vec<&'a PartitionHold>,
    waiting: Vec<&'a PartitionReader>,
}

pub(super) fn routes() -> Router {
    Router::new().route("/transactions", get(all)).route("/transaction", get(one))
}

async fn all(cx: PageCx) -> Page {
    let open = OpenTransactions::gather(&cx, None, &[]).await;
    let readers = HeldReaders::gather(&cx, &open).await;
    let now = clock::now();
    let rows = open.rows(&readers);
    let unowned = open.unowned(now);
    let mut findings = open.findings(&rows, now);
    findings.extend(failures(&cx, None, &open.missing).await);
    let findings = verdicts::headlines(findings, "/transactions");
    let empty = html! { "No transaction that you may see is open. One appears here from a transactional producer's first write until its commit or abort." };
    let has_table = !rows.is_empty() || unowned.is_empty();
    let table = Table::new(&cx, "", rows)
        .search(|row| &row.transaction.id)
        .column("Transactional id", |row| link::transaction(&row.transaction.id))
        .sorted_by(|row| row.transaction.id.clone())
        .column("State", |row| row.transaction.state.clone())
        .column("Topics", |row| {
            topic_links(row.transaction.partitions.iter().map(|it| it.0.as_str()))
        })
        .column("Waiting groups", |row| group_links(&row.waiting))
        .number("Held records", |row| or_dash(row.held().map(fmt::count)))
        .sorted_by(TransactionRow::held)
        .number("Timeout", |row| fmt::duration(row.transaction.timeout_ms.into()))
        .number("Open for", |row| fmt::duration(now - row.transaction.start_ms))
        .sorted_by(|row| now - row.transaction.start_ms)
        .default_sort("Open for", Descending)
        .empty(ui::empty(empty, None));
    let body = html! {
        (ui::findings(findings))
        @if has_table { (ui::card("", table.render())) }
        @if !unowned.is_empty() {
            @let title = if open.is_complete { "Hanging transactions" } else { "Open in a partition, and not listed by a coordinator" };
            (ui::card(title, holds_table(&cx, unowned, &readers, open.is_complete)))
        }
    };
    Page::new(&cx, Section::Transactions, "Transactions").missing(&open.missing).live().body(body)
}

/// Returns the findings of the list, and the brokers that have not reported.
pub(super) async fn headlines(cx: &PageCx) -> (Vec<Finding>, MissingReports) {
    let open = OpenTransactions::gather(cx, None, &[]).await;
    let readers = HeldReaders::gather(cx, &open).await;
    let now = clock::now();
    let mut findings = open.findings(&open.rows(&readers), now);
    findings.extend(failures(cx, None, &open.missing).await);
    (findings, open.missing)
}

/// Returns the latest failures of one transactional id, or of all.
async fn failures(cx: &PageCx, id: Option<&str>, silent: &[(i32, QueryError)]) -> Vec<Finding> {
    let query = AbortsQuery { id: id.map(str::to_owned) };
    let (reports, _) = query_others(cx, &query, silent).await;
    let mut failures = Vec::from_iter(reports.into_iter().flatten());
    failures.sort_unstable_by_key(|it| Reverse(it.last_ms));
    failures.iter().map(failure_finding).collect()
}

fn failure_finding(failure: &transactions::AbortingProducer) -> Finding {
    let sentence = sentence! {
        (link::transaction(&failure.id)) " has " (counted(failure.count, "aborted transaction", "aborted transactions"))
        " and no commit since, last at " (fmt::time(failure.last_ms)) ". "
        [if let Some(ms) = failure.exceeded_timeout_ms =>
            "The coordinator has aborted one that was open for longer than its " [Code: "transaction.timeout.ms"] " of "
            (fmt::duration(ms.into())) ". "
        ]
        [Effect { "A read_committed consumer does not get their records." }
        Action { "The producer's own log says why it aborts. " [Command: (describe(&failure.id))] " shows its state and its timeout." }]
    };
    finding(Level::Warning, sentence)
}

async fn one(cx: PageCx) -> PageResult<Page> {
    let id = cx.params.get("id");
    if !cx.access().sees_transactional_id(id) {
        return Err(PageError::forbidden(format!("DESCRIBE on the transactional id {id}")));
    }
    let mut open = OpenTransactions::gather(&cx, Some(id), &[]).await;
    let Some(transaction) = open.transactions.first().cloned() else {
        return Err(match open.missing.first() {
            None => not_found(format!("No coordinator has the transactional id \"{id}\".")),
            Some((_, refusal)) => refusal.clone().into(),
        });
    };
    open.holds.retain(|hold| hold.producer_id == transaction.producer_id);
    let readers = HeldReaders::gather(&cx, &open).await;
    let now = clock::now();
    let row = TransactionRow::new(&transaction, open.holds.iter().collect(), &readers);
    let is_hanging = |hold: &&PartitionHold| {
        !transaction.has(hold) && HANGING_AFTER_MS <= now.saturating_sub(hold.written_ms)
    };
    let (hanging, held): (Vec<&PartitionHold>, _) = open.holds.iter().partition(is_hanging);
    let ended = "The coordinator has no open transaction of this id";
    let finding = match (hanging.first(), held.first()) {
        (Some(hold), _) => Some(hanging_finding(hold)),
        _ if transaction.is_open => row.finding(now),
        (None, None) if open.missing.is_empty() => Some(finding(
            Level::Good,
            sentence! { (ended) ", and neither has a partition that you may read." },
        )),
        (None, _) => Some(finding(
            Level::Unknown,
            sentence! { (ended) ". Whether it has ended in every partition is not known yet." },
        )),
    };
    let mut findings = failures(&cx, Some(id), &open.missing).await;
    let has_failed = !findings.is_empty();
    findings.extend(finding.filter(|it| !has_failed || it.level != Level::Good));
    let start_ms = transaction.is_open.then_some(transaction.start_ms);
    let ends_ms = start_ms
        .filter(|_| transaction.state == "Ongoing")
        .map(|ms| ms + i64::from(transaction.timeout_ms));
    let body = html! {
        (ui::findings(findings))
        (ui::stats(&[
            ("Open for", or_dash(start_ms.map(|ms| fmt::duration(now - ms)))),
            ("Times out in", or_dash(ends_ms.map(|ms| fmt::duration(ms - now)))),
            ("Held records", or_dash(row.held().map(fmt::count))),
            ("Waiting groups", html! { (row.waiting.len()) }),
        ]))
        @if !hanging.is_empty() { (ui::card("Hanging transactions", holds_table(&cx, hanging, &readers, true))) }
        @if !held.is_empty() {
            (ui::card("Partitions that it holds back", html! {
                (holds_table(&cx, held, &readers, true))
                p.muted {
                    "Restarting the producer aborts the whole transaction, and so does its timeout. "
                    "Aborting it in one partition is meant for hanging transactions: the producer could still commit the rest."
                }
            }))
        }
        (ui::card("Details", ui::facts(&[
            ("Producer id", html! { (transaction.producer_id) }),
            ("Producer epoch", html! { (transaction.producer_epoch) }),
            ("Began", fmt::time(transaction.start_ms).to_html()),
            ("Last change", fmt::time(transaction.update_ms).to_html()),
            ("Timeout", html! { (fmt::duration(transaction.timeout_ms.into())) }),
            ("Partitions", partition_links(&transaction).to_html()),
        ])))
    };
    let page = Page::new(&cx, Section::Transactions, id)
        .subtitle(ui::badge(Level::Info, &transaction.state));
    Ok(page.missing(&open.missing).live().body(body))
}

impl OpenTransactions {
    pub(super) fn new(mut transactions: Vec<Transaction>, mut holds: Vec<PartitionHold>) -> Self {
        transactions.sort_unstable_by_key(|it| it.producer_id);
        holds.sort_unstable_by(|a, b| {
            (&a.topic, a.partition, a.start_offset).cmp(&(&b.topic, b.partition, b.start_offset))
        });
        Self { transactions, holds, ..Self::default() }
    }

    /// Gathers the open transactions, or with `id` that transactional id in any state. It does not wait again for a broker in `silent`.
    pub(super) async fn gather(
        cx: &PageCx,
        id: Option<&str>,
        silent: &[(i32, QueryError)],
    ) -> Self {
        let query = TransactionsQuery { id: id.map(str::to_owned) };
        let (reports, missing) = query_others(cx, &query, silent).await;
        let is_complete = missing.is_empty() && reports.iter().all(|it| it.is_complete);
        let mut transactions = Vec::new();
        let mut holds = Vec::new();
        for report in reports {
            transactions.extend(report.transactions);
            holds.extend(report.holds);
        }
        Self { is_complete, missing, ..Self::new(transactions, holds) }
    }

    /// Returns the transaction at the partition's last stable offset.
    pub(super) fn first_hold(&self, topic: &str, partition: i32) -> Option<&PartitionHold> {
        let at =
            self.holds.partition_point(|it| (it.topic.as_str(), it.partition) < (topic, partition));
        self.holds.get(at).filter(|it| it.topic == topic && it.partition == partition)
    }

    /// Returns the transaction that a hold belongs to, or `None` if the hold is hanging or the user may not see the transactional id.
    pub(super) fn transaction_of(&self, hold: &PartitionHold) -> Option<&Transaction> {
        let at = self.transactions.binary_search_by_key(&hold.producer_id, |it| it.producer_id);
        self.transactions.get(at.ok()?).filter(|it| it.has(hold))
    }

    fn findings(&self, rows: &[TransactionRow<'_>], now: i64) -> Vec<Finding> {
        let findings = rows.iter().filter_map(|row| row.finding(now));
        let mut findings: Vec<_> = findings.collect();
        let unowned = self.unowned(now);
        if self.is_complete {
            findings.extend(unowned.into_iter().map(hanging_finding));
        } else if let Some(hold) = unowned.first() {
            findings.push(finding(Level::Unknown, sentence! {
                "It is not known whether the open transaction in " (link::partition(&hold.topic, hold.partition)) " is hanging: "
                "a coordinator has not listed all its transactions, or you may not see their ids."
            }));
        }
        findings.sort_by_key(|it| Reverse(it.level));
        findings
    }

    /// Returns the holds that have lasted, and that no listed transaction has.
    fn unowned(&self, now: i64) -> Vec<&PartitionHold> {
        let unowned = self.holds.iter().filter(|it| self.transaction_of(it).is_none());
        unowned.filter(|it| HANGING_AFTER_MS <= now.saturating_sub(it.written_ms)).collect()
    }

    /// Returns a row for each transaction, oldest first.
    fn rows<'a>(&'a self, readers: &'a HeldReaders) -> Vec<TransactionRow<'a>> {
        let mut holds: HashMap<i64, Vec<&PartitionHold>> = HashMap::new();
        for hold in self.holds.iter().filter(|it| self.transaction_of(it).is_some()) {
            holds.entry(hold.producer_id).or_default().push(hold);
        }
        let rows = self.transactions.iter();
        let rows = rows.map(|it| {
            TransactionRow::new(it, holds.remove(&it.producer_id).unwrap_or_default(), readers)
        });
        let mut rows: Vec<_> = rows.collect();
        rows.sort_by_key(|row| row.transaction.start_ms);
        rows
    }
}

impl Transaction {
    /// Whether the coordinator will write a marker to the held partition.
    fn has(&self, hold: &PartitionHold) -> bool {
        let mut topics = self.partitions.iter();
        topics.any(|(topic, indexes)| {
            *topic == hold.topic && indexes.binary_search(&hold.partition).is_ok()
        })
    }
}

impl HeldReaders {
    async fn gather(cx: &PageCx, open: &OpenTransactions) -> Self {
        let mut readers: HashMap<_, Vec<PartitionReader>> = HashMap::new();
        let partitions: BTreeSet<_> =
            open.holds.iter().map(|it| (it.topic.clone(), it.partition)).collect();
        if !partitions.is_empty() {
            let query = ReadersQuery { partitions: partitions.into_iter().collect() };
            for reader in query_others(cx, &query, &open.missing).await.0.into_iter().flatten() {
                let key = (reader.position.topic.clone(), reader.position.partition);
                readers.entry(key).or_default().push(reader);
            }
        }
        readers.values_mut().for_each(|it| it.sort_unstable_by_key(|it| it.position.offset));
        Self(readers)
    }

    /// Returns the groups whose offset is at the transaction's first record. Some clients commit the offset of the marker before it.
    fn waiting(&self, hold: &PartitionHold) -> &[PartitionReader] {
        let readers =
            self.0.get(&(hold.topic.clone(), hold.partition)).map_or(&[][..], Vec::as_slice);
        let below = |offset| readers.partition_point(|it| it.position.offset < offset);
        &readers[below(hold.start_offset - 1)..below(hold.start_offset + 1)]
    }
}

impl<'a> TransactionRow<'a> {
    fn new(
        transaction: &'a Transaction,
        holds: Vec<&'a PartitionHold>,
        readers: &'a HeldReaders,
    ) -> Self {
        let mut waiting: Vec<&PartitionReader> =
            holds.iter().flat_map(|it| readers.waiting(it)).collect();
        waiting.sort_unstable_by_key(|it| &it.group);
        waiting.dedup_by(|a, b| a.group == b.group);
        Self { transaction, holds, waiting }
    }

    /// Returns how many offsets the transaction holds back, or `None` if it has not written yet or the user may not read its topics.
    fn held(&self) -> Option<i64> {
        self.holds.iter().map(|it| held(it)).reduce(i64::saturating_add)
    }

    fn finding(&self, now: i64) -> Option<Finding> {
        let it = self.transaction;
        let name = link::transaction(&self.transaction.id);
        if it.state != "Ongoing" && MARKERS_LATE_MS <= now - it.update_ms {
            let sentence = sentence! {
                "The transaction " (name) " has been in " (it.state) " for " (fmt::duration(now - it.update_ms))
                ": its marker cannot be written to at least one of " (partition_links(it)) "."
                [Effect { "The producer cannot begin its next transaction, and read_committed consumers wait." }
                Action { "The marker follows when the partitions take writes. " [Command: "sordini topics --describe --under-min-isr-partitions"] " names those that do not." }]
            };
            return Some(finding(Level::Critical, sentence));
        }
        (LONG_MS <= now - it.start_ms && !self.waiting.is_empty()).then(|| finding(Level::Warning, sentence! {
            "The transaction " (name) " has been open for " (fmt::duration(now - it.start_ms)) ", and holds back "
            (records(self.held().unwrap_or(0))) " from " (group_links(&self.waiting)) "."
            [Effect { "Consumers with read_committed get no later record until it ends." }
            Action { "Restart the producer if it hangs, which aborts the transaction. " [Command: (describe(&it.id))] " shows its timeout." }]
        }))
    }
}

fn describe(id: &str) -> ToolCommand {
    ToolCommand::bare("transactions describe").option("transactional-id", id)
}

fn hanging_finding(hold: &PartitionHold) -> Finding {
    let abort = ToolCommand::bare("transactions abort").option("topic", &hold.topic);
    let abort = abort.option("partition", hold.partition).option("start-offset", hold.start_offset);
    let sentence = sentence! {
        "A transaction of the producer " (hold.producer_id) " is hanging in " (link::partition(&hold.topic, hold.partition))
        ": no coordinator has it open, so read_committed consumers cannot pass record "
        (link::record(&hold.topic, hold.partition, hold.start_offset)) " until it is aborted."
        [Effect { "These consumers get no new records of the partition, and no timeout ends that." }
        Action { "Abort it among the " [Link("/transactions"): "transactions"] ", or with " [Command: (abort)] "." }]
    };
    finding(Level::Critical, sentence)
}

/// Returns the offsets that `read_committed` consumers cannot read yet.
fn held(hold: &PartitionHold) -> i64 {
    (hold.high_watermark - hold.start_offset).max(0)
}

fn holds_table(
    cx: &PageCx,
    holds: Vec<&PartitionHold>,
    readers: &HeldReaders,
    offers_abort: bool,
) -> Html {
    let table = Table::new(cx, "partitions", holds)
        .search(|it| &it.topic)
        .column("Partition", |it| link::partition(&it.topic, it.partition))
        .column("Waiting groups", |it| group_links(&readers.waiting(it).iter().collect::<Vec<_>>()))
        .column("Last write", |it| fmt::time(it.written_ms))
        .sorted_by(|it| it.written_ms)
        .number("Producer id", |it| it.producer_id)
        .number("First record", |it| link::record(&it.topic, it.partition, it.start_offset))
        .number("Held records", |it| fmt::count(held(it)))
        .sorted_by(|it| held(it));
    if !offers_abort || cx.is_read_only() {
        return table.render();
    }
    let abort = |it: &&PartitionHold| {
        let partition = it.partition.to_string();
        let offset = it.start_offset.to_string();
        let params =
            [("topic", it.topic.as_str()), ("partition", &partition), ("start_offset", &offset)];
        ui::action(cx, "Abort", "abort-transaction", &params)
    };
    table.number("Action", abort).render()
}

fn group_links(readers: &[&PartitionReader]) -> Sentence {
    let links = readers.iter().map(|it| reader_link(it));
    sentence! { [if readers.is_empty() => { [Muted: "–"] } else { (some_of(links, 3)) }] }
}

fn partition_links(transaction: &Transaction) -> Sentence {
    let topics = transaction.partitions.iter();
    let all: Vec<_> = topics
        .flat_map(|(topic, indexes)| indexes.iter().map(move |index| (topic, *index)))
        .collect();
    let links = all.iter().map(|(topic, index)| link::partition(topic, *index));
    sentence! { [if all.is_empty() => { [Muted: "–"] } else { (some_of(links, 10)) }] }
}

/// Queries all brokers but those in `silent`, which stay missing.
async fn query_others<Q: BrokerQuery>(
    cx: &PageCx,
    query: &Q,
    silent: &[(i32, QueryError)],
) -> (Vec<Q::Report>, MissingReports) {
    if silent.is_empty() {
        let gathered = cx.query_all(query).await;
        return (gathered.reports.into_iter().map(|(_, it)| it).collect(), gathered.missing);
    }
    let mut nodes: Vec<i32> = cx.image().brokers.keys().copied().collect();
    nodes.retain(|id| silent.iter().all(|(node, _)| node != id));
    let queries: Vec<_> = nodes.iter().map(|id| cx.query(*id, query)).collect();
    let mut reports = Vec::new();
    let mut missing = silent.to_vec();
    for (outcome, node) in join_all(queries).await.into_iter().zip(nodes) {
        match outcome {
            Ok(report) => reports.push(report),
            Err(refusal) => missing.push((node, refusal)),
        }
    }
    (reports, missing)
}
