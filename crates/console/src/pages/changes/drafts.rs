//! The changes that users have begun on this node, by random ids.
//!
//! A draft is made at most once, however often its confirmation arrives. The oldest drafts make room for new ones. That is safe, because
//! the confirmation of an unknown draft changes nothing.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use security::principal::Principal;

use super::plan::ChangeOutcome;
use crate::context::Params;

/// The bytes of all drafts together. One user gets half of them.
const SIZE_MAX: usize = 32 << 20;

/// The bytes that a draft counts for besides its values. They also bound the number of drafts.
const OVERHEAD_SIZE: usize = 8 << 10;

/// The drafts, oldest first.
#[derive(Default)]
pub(crate) struct ChangeDrafts(Mutex<VecDeque<KeptDraft>>);

/// The values of a form, and what became of them.
pub(super) struct ChangeDraft {
    pub(super) id: String,
    /// The name of the change's kind.
    action: &'static str,
    pub(super) values: Params,
    /// The outcome is `None` until the change is made. A confirmation holds the lock until then, so a second one waits for the first.
    pub(super) outcome: Arc<tokio::sync::Mutex<Option<ChangeOutcome>>>,
}

struct KeptDraft {
    /// The owner is `None` if the form came without a login. The first user who opens the draft then gets it.
    owner: Option<Principal>,
    size: usize,
    draft: Arc<ChangeDraft>,
}

impl ChangeDrafts {
    /// Keeps the values, and returns the id of their draft.
    pub(super) fn add(
        &self,
        owner: Option<&Principal>,
        action: &'static str,
        values: Params,
    ) -> String {
        // The command of the outcome has the values once more.
        let size = OVERHEAD_SIZE + 2 * values.0.iter().map(|it| it.1.len()).sum::<usize>();
        let id = security::http::new_session_id();
        let draft = ChangeDraft { id: id.clone(), action, values, outcome: Arc::default() };
        let size_max = protocol::memory::scaled(SIZE_MAX);
        let mut kept = self.0.lock();
        shrink(&mut kept, (size_max / 2).saturating_sub(size), |it| it.owner.as_ref() == owner);
        shrink(&mut kept, size_max.saturating_sub(size), |_| true);
        kept.push_back(KeptDraft { owner: owner.cloned(), size, draft: Arc::new(draft) });
        id
    }

    pub(super) fn find(
        &self,
        user: &Principal,
        action: &str,
        id: &str,
    ) -> Option<Arc<ChangeDraft>> {
        let mut kept = self.0.lock();
        let found = kept.iter_mut().find(|it| it.draft.id == id && it.draft.action == action)?;
        let is_own = *found.owner.get_or_insert_with(|| user.clone()) == *user;
        is_own.then(|| Arc::clone(&found.draft))
    }

    pub(super) fn contains(&self, id: &str) -> bool {
        self.0.lock().iter().any(|it| it.draft.id == id)
    }
}

/// Drops the oldest of the drafts that count, until these have at most `size_max` bytes.
fn shrink(kept: &mut VecDeque<KeptDraft>, size_max: usize, counts: impl Fn(&KeptDraft) -> bool) {
    let mut size: usize = kept.iter().filter(|it| counts(it)).map(|it| it.size).sum();
    kept.retain(|it| {
        let is_dropped = size_max < size && counts(it);
        if is_dropped {
            size -= it.size;
        }
        !is_dropped
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_drafts_of_one_user_push_out_only_that_users_own() {
        let drafts = ChangeDrafts::default();
        let [alice, bob] = ["alice", "bob"].map(Principal::user);
        let of_alice = drafts.add(Some(&alice), "write", Params::default());
        let large = Params(vec![("value".to_owned(), "x".repeat(1 << 20))]);
        let of_bob: Vec<_> =
            (0..20).map(|_| drafts.add(Some(&bob), "write", large.clone())).collect();
        assert!(drafts.contains(&of_alice) && drafts.contains(&of_bob[19]));
        assert!(!drafts.contains(&of_bob[0]));
    }

    #[test]
    fn a_draft_belongs_to_the_first_user_who_opens_it() {
        let drafts = ChangeDrafts::default();
        let [alice, bob] = ["alice", "bob"].map(Principal::user);
        let id = drafts.add(None, "write", Params::default());
        assert!(drafts.find(&alice, "delete", &id).is_none());
        assert!(drafts.find(&alice, "write", &id).is_some());
        assert!(drafts.find(&bob, "write", &id).is_none());
    }
}
