//! Transactional ids, by the state of their transactions. A transaction that stays in `PrepareCommit` or `PrepareAbort` has a
//! partition to which its marker cannot be written.

use coordinator::transaction::state::TxnStatus;
use host::metrics::{Scrape, list};

use crate::broker::Broker;

const STATUSES: [(&str, TxnStatus); 6] = [
    ("Empty", TxnStatus::Empty),
    ("Ongoing", TxnStatus::Ongoing),
    ("PrepareCommit", TxnStatus::PrepareCommit),
    ("PrepareAbort", TxnStatus::PrepareAbort),
    ("CompleteCommit", TxnStatus::CompleteCommit),
    ("CompleteAbort", TxnStatus::CompleteAbort),
];

pub(super) fn scrape(broker: &Broker, to: &mut Scrape<'_>) {
    let mut counts = [0_usize; STATUSES.len()];
    let states = broker.transactions().runtime().each(|coordinator| {
        for status in coordinator.statuses() {
            let place = STATUSES.iter().position(|(_, known)| *known == status);
            if let Some(count) = place.and_then(|place| counts.get_mut(place)) {
                *count += 1;
            }
        }
    });
    for ((name, _), count) in STATUSES.iter().zip(counts) {
        to.gauge(&list::TRANSACTIONAL_IDS, &[("state", name)], count as f64);
    }
    for (state, count) in
        [("loading", states.loading), ("active", states.active), ("failed", states.failed)]
    {
        let labels = [("state", state)];
        to.gauge(&list::TRANSACTION_PARTITIONS, &labels, count as f64);
    }
}
