//! The cases in which the manual lets a promise go.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exception {
    /// Faults have destroyed at least `min.insync.replicas` copies of the record, and no disk has another.
    EveryDisk,
    /// The same, but for a copy that a node has fetched while it was stopping.
    FencedDisk,
    /// The same has happened to a marker, an offset or the state of a transactional id. This excuses only that id or group.
    CoordinatorState,
    /// A partition has waited for the operator, after the disk of one of its replicas was replaced. This excuses no loss.
    ForcedElection,
}

impl Exception {
    pub(super) const ALL: [Self; 4] = [
        Self::EveryDisk,
        Self::FencedDisk,
        Self::CoordinatorState,
        Self::ForcedElection,
    ];

    pub(super) fn sentence(self) -> &'static str {
        match self {
            Self::EveryDisk => {
                "an acknowledged record is lost only if the disk of every replica has lost it"
            }
            Self::FencedDisk => {
                "The disk of a fenced broker counts only for the records from before its fencing"
            }
            Self::CoordinatorState => {
                "If every disk loses one of these, an offset can go back, and a transaction can tear or hang"
            }
            Self::ForcedElection => {
                "A partition can wait for an operator if a replica that may have had more is empty or restored"
            }
        }
    }
}

#[test]
fn each_exception_is_a_sentence_of_the_manual() {
    let page = include_str!("../../../docs/durability.md").replace('\n', " ");
    for exception in Exception::ALL {
        assert!(page.contains(exception.sentence()), "{exception:?}");
    }
}
