//! The cases in which the manual lets a promise go.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exception {
    /// Faults have destroyed at least `min.insync.replicas` copies of the record, and no disk has another.
    EveryDisk,
    /// The same, but for a copy that a node has fetched while it was in neither the ISR nor the ELR.
    OutsideIsr,
    /// The same, but for the copy of a former member. The only member was restored from a snapshot.
    Snapshot,
    /// The same has happened to a marker, an offset or the state of a transactional id. This excuses only that id or group.
    CoordinatorState,
    /// A partition has waited for the operator, after the disk of one of its replicas was replaced. This excuses no loss.
    ForcedElection,
    /// A partition has waited for a broken node, after the last member of its ISR had started with a failed disk. This excuses no loss.
    OfflineDirectory,
    /// The start offset has gone with the disk of the only member. This excuses no loss.
    DestroyedDeletion,
    /// The record was acknowledged after the recovery point, and the mirror was stopped without a drain.
    Failover,
    /// A copy lacks a record that a client has deleted.
    Gap,
    /// An input has several outputs after a stop without a drain. This excuses no loss.
    RepeatedWork,
    /// A failback after a drain has copied a topic anew, whose only difference was markers. This excuses no loss.
    LateMarker,
}

impl Exception {
    pub(super) const ALL: [Self; 7] = [
        Self::EveryDisk,
        Self::OutsideIsr,
        Self::Snapshot,
        Self::CoordinatorState,
        Self::ForcedElection,
        Self::OfflineDirectory,
        Self::DestroyedDeletion,
    ];

    pub(super) const OF_MIRRORS: [Self; 4] =
        [Self::Failover, Self::Gap, Self::RepeatedWork, Self::LateMarker];

    pub(super) fn sentence(self) -> &'static str {
        match self {
            Self::EveryDisk => {
                "an acknowledged record is lost only if every replica that had it in the ISR has lost it"
            }
            Self::OutsideIsr => {
                "A copy that a replica has fetched outside the ISR counts once that replica has joined it"
            }
            Self::Snapshot => {
                "If the only member of the ISR returns on a snapshot, it leads without the newer records"
            }
            Self::CoordinatorState => {
                "If every disk loses one of these, an offset can go back, and a transaction can tear or hang"
            }
            Self::DestroyedDeletion => {
                "Deleted records return only if the one member of the ISR returns on an older snapshot, or loses the only disk that had the deletion"
            }
            Self::OfflineDirectory => {
                "It also waits for every replica if that member returns with a log directory that was offline at its last start"
            }
            Self::ForcedElection => {
                "A partition can wait for an operator if a replica that may have had more is empty or restored"
            }
            Self::Failover => "A failover loses the records that had not been copied yet",
            Self::Gap => "It follows the source's retention, compaction and `delete-records`",
            Self::LateMarker => {
                "A transaction that is open without any record does not hold up a drain"
            }
            Self::RepeatedWork => {
                "A transactional job repeats work too, so its output can have duplicates"
            }
        }
    }
}

#[test]
fn each_exception_is_a_sentence_of_the_manual() {
    let promises = include_str!("../../../docs/durability.md");
    let rules = include_str!("../../../docs/internals/durability.md");
    let page = [promises, rules].concat().replace('\n', " ");
    for exception in Exception::ALL {
        assert!(page.contains(exception.sentence()), "{exception:?}");
    }
    let page = include_str!("../../../docs/mirroring.md").replace('\n', " ");
    for exception in Exception::OF_MIRRORS {
        assert!(page.contains(exception.sentence()), "{exception:?}");
    }
}
