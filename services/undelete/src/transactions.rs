//! The outcomes of the transactions that are open in the copies of a deleted topic.
//!
//! An undelete needs all of them. A transaction that is still ongoing could end between this search and the topic's return, and its marker
//! would then be dropped.

use std::collections::BTreeSet;

use client::{BrokerError, undelete::UndeleteDecisions};
use controller::decisions::undelete::plan::{
    CopyChoice, OpenTransaction, TopicDeletion, TransactionEnding,
};
use coordinator::{
    ProducerIdAndEpoch,
    transaction::outcomes::{TxnOutcome, TxnOutcomeSearch},
};
use coordinators::outcomes;
use host::Host;
use protocol::error::ErrorCode;

/// Returns the outcome of each open transaction. The operator's `decisions` count only where the coordinators' log does not show it.
pub(super) async fn endings(
    host: &Host,
    deletion: &TopicDeletion,
    choices: &[CopyChoice],
    decisions: &UndeleteDecisions,
) -> Result<Vec<TransactionEnding>, BrokerError> {
    let invalid = |why: String| BrokerError::new(ErrorCode::InvalidRequest, why);
    let open: Vec<(&CopyChoice, OpenTransaction)> = choices
        .iter()
        .flat_map(|choice| choice.copy.open_transactions.iter().map(move |it| (choice, *it)))
        .collect();
    if open.is_empty() {
        return Ok(Vec::new());
    }
    // A copy that lacks records may lack some of the transaction, and the markers of later ones.
    let whole = open.iter().filter(|(choice, _)| choice.loss.is_none());
    let wanted = whole.map(|(choice, it)| {
        (choice.index, ProducerIdAndEpoch::new(it.producer_id, it.producer_epoch))
    });
    let mut search = TxnOutcomeSearch::new(&deletion.topic, deletion.timestamp, wanted);
    let unreadable = outcomes::read(host, &mut search).await.err();

    let mut endings = Vec::new();
    let mut unknown = BTreeSet::new();
    for (CopyChoice { index, .. }, transaction) in open {
        let id = transaction.producer_id;
        let is_committed = match search.outcome(*index, id).filter(|_| unreadable.is_none()) {
            Some(TxnOutcome::Ongoing(name)) => {
                return Err(invalid(format!(
                    "The transaction of {name:?} in partition {index} is still ongoing. Repeat the command when it has ended or timed out."
                )));
            }
            Some(outcome) => outcome == TxnOutcome::Committed,
            None if decisions.commit.contains(&id) != decisions.abort.contains(&id) => {
                decisions.commit.contains(&id)
            }
            None => {
                unknown.insert(id);
                continue;
            }
        };
        endings.push(TransactionEnding { index: *index, transaction, is_committed });
    }
    if !unknown.is_empty() {
        let ids = Vec::from_iter(unknown.iter().map(i64::to_string)).join(",");
        let advice = match unreadable {
            Some(code) => format!(
                "The coordinators' log cannot be read ({code:?}), so try again. If it is lost, decide"
            ),
            None => "Decide".to_owned(),
        };
        return Err(invalid(format!(
            "The producers with the ids {ids} had open transactions at the deletion, and their outcomes are not known. Nothing was changed. \
             {advice} for each with `sordini topics --undelete`, by --commit-producers or --abort-producers."
        )));
    }
    Ok(endings)
}
