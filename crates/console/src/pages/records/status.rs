//! The sentences above the hits: what a search has found, how far it has come, and what it could not look at.

use std::collections::BTreeMap;

use maud::{Html, html};

use super::{
    PATH,
    search::{RecordSearch, SearchStart},
};
use crate::{
    pages::{
        groups,
        words::{count, counted, finding},
    },
    ui::{self, Finding, Level, PageError},
};

/// The most partitions that a sentence names.
const NAMED_MAX: usize = 10;

pub(super) enum SearchState {
    Running,
    /// The page is complete without script. A stream may take over.
    Paused,
    /// The search has reached this limit.
    Stopped(String),
    Failed(PageError),
}

pub(super) async fn render(search: &mut RecordSearch, activity: SearchState) -> Html {
    if let SearchState::Failed(failure) = &activity {
        let what = if search.is_tail() { "tail" } else { "search" };
        let sentence = sentence! { "The " (what) " has ended. " (failure.message) };
        return ui::findings(vec![finding(Level::Warning, sentence)]);
    }
    let has_verdict = search.is_filtered && !search.is_tail();
    if has_verdict
        && search.readers.is_none()
        && let Some(hit) = search.progress.first_hit
    {
        let cx = &search.cx;
        let topic = &search.topic;
        search.readers = Some(groups::passed(cx, topic, hit.partition, hit.offset).await);
    }
    let search = &*search;
    let progress = &search.progress;
    let is_empty = progress.offset_count == 0 && progress.omitted.is_empty();
    html! {
        @if has_verdict && !is_empty { (ui::findings(vec![verdict(search)])) }
        (ui::findings(gaps(search)))
        @if is_empty {
            (nothing(search))
        } @else if search.is_tail() {
            (following(search))
        } @else {
            (extent(search, &activity))
        }
    }
}

fn verdict(search: &RecordSearch) -> Finding {
    let topic = &search.topic;
    let progress = &search.progress;
    let so_far = if progress.spans.is_empty() { "" } else { " so far" };
    let filter = sentence! { [Code: (search.filter)] };
    let Some(hit) = progress.first_hit else {
        let is_certain = progress.omitted.is_empty()
            && (progress.counts.undecoded, progress.counts.unreadable) == (0, 0);
        let subject = if is_certain { "No record" } else { "No readable record" };
        let sentence = sentence! {
            (subject) " matches " (filter) (so_far) "."
            [if let Some(hint) = &search.hint => " " (hint)]
        };
        return finding(Level::Info, sentence);
    };
    let sentence = sentence! {
        [if progress.hit_count == 1 => {
            "One record matches " (filter) (so_far) ": offset "
        } else {
            (count(progress.hit_count)) " records match " (filter) (so_far) ". The first found is offset "
        }]
        (ui::link::record(topic, hit.partition, hit.offset)) " of " (ui::link::partition(topic, hit.partition))
        [if 0 <= hit.timestamp_ms => ", with the timestamp " (ui::fmt::time(hit.timestamp_ms))]
        ". "
        [if let Some(readers) = &search.readers => (*readers)]
    };
    finding(Level::Good, sentence)
}

/// Returns findings for the parts that the search has not looked at.
fn gaps(search: &RecordSearch) -> Vec<Finding> {
    let (counts, mut by_reason) = (search.progress.counts, BTreeMap::<_, Vec<_>>::new());
    let mut reasons: BTreeMap<i32, &str> = (search.progress.omitted.iter())
        .map(|it| (*it, "no leader responded when the search began"))
        .collect();
    reasons.extend(search.failed.iter().map(|(it, why)| (*it, why.as_str())));
    for (partition, why) in reasons {
        by_reason.entry(why).or_default().push(partition);
    }
    let mut sentences = Vec::new();
    for (why, partitions) in by_reason {
        let links = partitions.iter().map(|index| ui::link::partition(&search.topic, *index));
        sentences.push(sentence! { "Records of " (groups::some_of(links, NAMED_MAX)) " are missing here: " (why.trim_end_matches('.')) "." });
    }
    if counts.undecoded != 0 {
        sentences.push(sentence! {
            (counted(counts.undecoded, "record", "records")) " could not be decoded, or cost a regular expression too much work. The filter may have missed a match there."
        });
    }
    if counts.unreadable != 0 {
        sentences.push(sentence! {
            (counted(counts.unreadable, "batch", "batches")) " could not be read."
            [if let Some(damage) = &search.damage => " The last is at " (damage) "."]
        });
    }
    let sentences = sentences.into_iter();
    sentences.map(|it| finding(Level::Warning, it)).collect()
}

fn extent(search: &RecordSearch, activity: &SearchState) -> Html {
    let progress = &search.progress;
    let all = progress.offset_count;
    let size = ui::fmt::bytes(progress.counts.size);
    let done = all.saturating_sub(progress.offsets_left());
    let onward = match (search.is_filtered, search.start) {
        (true, _) => "Search on",
        (false, SearchStart::Newest) => "Older records",
        (false, _) => "Newer records",
    };
    html! {
        .record-progress {
            @if search.is_filtered && done < all { (ui::meter(done as f64 / all as f64)) }
            span.muted {
                @match activity {
                    SearchState::Running => { "Searching… " }
                    SearchState::Stopped(limit) => { "Stopped at " (limit) ". " }
                    _ => {}
                }
                @if search.is_filtered {
                    "Searched " (count(done)) " of " (counted(all, "offset", "offsets")) (scope(search)) " (" (size) ")."
                } @else {
                    "Read " (count(done)) " of " (counted(all, "offset", "offsets")) (scope(search)) "."
                }
            }
            @if !progress.spans.is_empty() && !matches!(activity, SearchState::Running) {
                @match search.url_of_rest(PATH, &[]) {
                    Some(url) => { a.button href=(url) { (onward) } }
                    None => { span { "There are too many partitions for a link that goes on. Choose one of them." } }
                }
            }
            @if progress.hit_count != 0 && !matches!(activity, SearchState::Running) {
                a.button href=(search.url("/topic/records/export", &[])) { "Export as JSON lines" }
            }
        }
    }
}

fn following(search: &RecordSearch) -> Html {
    let progress = &search.progress;
    let newest = [("name", &*search.topic), ("filter", &*search.filter)];
    html! {
        .record-progress {
            (ui::badge(Level::Good, "live"))
            span.muted {
                @if progress.hit_count == 0 {
                    "Waiting for new records" (scope(search)) "."
                    @if let Some(hint) = &search.hint { " " (hint) }
                } @else {
                    (counted(progress.hit_count, "record", "records")) " shown" (scope(search)) "."
                }
                @if progress.counts.skipped != 0 {
                    " " (count(progress.counts.skipped)) " skipped, because a tail shows at most 100 a second."
                }
                @if 1000 <= search.lag { " The tail is " (count(search.lag)) " offsets behind." }
            }
            noscript { "Following needs script. " a href=(ui::url(PATH, &newest)) { "Show the newest records" } }
        }
    }
}

fn nothing(search: &RecordSearch) -> Html {
    let cx = &search.cx;
    let server = cx.address_of(cx.config().node_id).unwrap_or_default();
    let command = format!("sordini produce --bootstrap-server {server} --topic {}", search.topic);
    match search.start {
        SearchStart::Offset(_) | SearchStart::Time(_) => {
            let sentence = html! { "There are no records" (scope(search)) ". Start earlier." };
            ui::empty(sentence, None)
        }
        _ => {
            let sentence = html! { "There are no records" (scope(search)) ". Write one:" };
            ui::empty(sentence, Some(&command))
        }
    }
}

/// Returns the words that narrow "all records" down, with a space before them.
fn scope(search: &RecordSearch) -> Html {
    let partition = search.cx.params.get("partition");
    html! {
        @if !partition.is_empty() { " in partition " (partition) }
        @match search.start {
            SearchStart::Offset(offset) => { " from offset " (offset) " on" }
            SearchStart::Time(time) => { " since " (ui::fmt::time(time)) }
            _ => {}
        }
    }
}
