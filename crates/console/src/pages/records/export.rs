//! The hits of a search as JSON lines.
//!
//! An export that lacks records ends with a line `{"incomplete": ...}`, because the status of the response is long gone by then.

use axum::{body::Body, response::Response};
use contents::{hit::HitDetail, line};
use futures_util::stream;

use super::{record, search::RecordSearch};
use crate::{
    context::PageCx,
    ui::{PageResult, invalid},
};

const STEP_HITS: usize = 500;

pub(super) async fn serve(cx: PageCx) -> PageResult<Response> {
    let slot = cx.stream_slot()?;
    let search = RecordSearch::begin(&cx, HitDetail::Export).await?;
    if search.is_tail() {
        return Err(invalid("A tail has no end, so it cannot be exported."));
    }
    let name = format!("{}.jsonl", search.topic);
    let lines = stream::unfold(Some((search, slot)), |state| async move {
        let (mut search, slot) = state?;
        let (lines, goes_on) = step(&mut search).await;
        let next = goes_on.then_some((search, slot));
        Some((Ok::<_, !>(lines), next))
    });
    Ok(record::attachment(&name, Body::from_stream(lines)))
}

/// Returns the next lines, and whether more follow.
async fn step(search: &mut RecordSearch) -> (Vec<u8>, bool) {
    let mut lines = Vec::new();
    let gap = match search.step(STEP_HITS).await {
        Err(failure) => Some(failure.message),
        Ok(hits) => {
            hits.iter().for_each(|hit| line::write(&search.topic, hit, &mut lines));
            match (search.can_go_on(), search.limit_reached()) {
                (true, None) => return (lines, true),
                (true, Some(limit)) => Some(format!("An export stops after {limit}.")),
                (false, _) => gap(search),
            }
        }
    };
    if let Some(why) = gap {
        let next = search.url_of_rest("/topic/records/export", &[]);
        let next = next.filter(|_| !search.progress.spans.is_empty());
        line::write_incomplete(&why, next.as_deref(), &mut lines);
    }
    (lines, false)
}

fn gap(search: &RecordSearch) -> Option<String> {
    let progress = &search.progress;
    let counts = search.progress.counts;
    if let Some((partition, why)) = search.failed.first_key_value() {
        return Some(format!("Partition {partition} cannot be read: {why}"));
    }
    if let Some(partition) = progress.omitted.first() {
        return Some(format!("Partition {partition} could not be read."));
    }
    ((counts.unreadable, counts.undecoded) != (0, 0)).then(|| {
        format!(
            "Unreadable batches: {}. Records that the filter could not decode or finish: {}.",
            counts.unreadable, counts.undecoded
        )
    })
}
