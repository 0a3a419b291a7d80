//! The outages that are tried, and what the disks of each prove (pure).
//!
//! Every node leads some partitions, so the nodes differ only in when they return. The last node returns after the others have settled.

use std::fmt;

use Disk::*;

/// What a node returns with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Disk {
    Stopped,
    Killed,
    LostPower,
    /// The volume has dropped out, and is mounted again without a reboot.
    Remounted,
    Empty,
    /// A copy of the stopped node, which has run again since.
    Backup,
    /// Of the block device, while the node ran.
    Snapshot,
    Never,
    /// After a reboot its logs cannot be read. The node registers, and exits again.
    Broken,
}

/// [`Broken`] is left out, because only the third node gets it.
const DISKS: [Disk; 8] = [Stopped, Killed, LostPower, Remounted, Empty, Backup, Snapshot, Never];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Case {
    /// Of nodes 1, 2 and 3, as far as there are any.
    pub(crate) disks: Vec<Disk>,
    /// The node whose outage has begun long before that of the others.
    pub(crate) behind: Option<i32>,
}

impl Case {
    pub(crate) fn of(disks: &[Disk]) -> Self {
        Self { disks: disks.to_vec(), behind: None }
    }

    pub(crate) fn with_behind(self, id: i32) -> Self {
        Self { behind: Some(id), ..self }
    }

    /// Every case in which a disk with data returns, but only one of those that differ in the nodes' ids alone.
    pub(crate) fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for one in DISKS {
            all.push(Self::of(&[one]));
            for two in DISKS {
                all.extend((one <= two).then(|| Self::of(&[one, two])));
                // One node alone can do nothing, so the order matters only if all three return.
                let thirds =
                    DISKS.into_iter().filter(|it| *it == Never || one != Never && two != Never);
                for three in thirds.chain((one.max(two) <= Remounted).then_some(Broken)) {
                    let case = Self::of(&[one, two, three]);
                    all.push(case.clone().with_behind(1));
                    if one <= two {
                        all.extend([case.clone().with_behind(3), case]);
                    }
                }
            }
        }
        all.retain(|case| case.disks.iter().any(|it| !matches!(it, Empty | Never)));
        all
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i32> + Clone + use<> {
        (1..).take(self.disks.len())
    }

    pub(crate) fn disk(&self, id: i32) -> Disk {
        self.disks[usize::try_from(id - 1).expect("a node's id")]
    }

    /// The nodes that run in the end.
    pub(crate) fn returning(&self) -> impl Iterator<Item = i32> {
        self.ids().filter(|id| !matches!(self.disk(*id), Never | Broken))
    }

    /// Can these nodes elect a controller? A voter without metadata needs all others, and a majority without it is lost.
    pub(crate) fn has_quorum(&self, running: &[i32]) -> bool {
        let (count, majority) = (self.disks.len(), self.disks.len() / 2 + 1);
        let empty = running.iter().filter(|id| self.disk(**id) == Empty).count();
        majority <= running.len() - empty || running.len() == count && empty < majority
    }

    /// Do the disks of these nodes show that no other disk has more of a topic?
    pub(crate) fn is_proven(&self, running: &[i32], is_synced: bool, min_isr: usize) -> bool {
        let in_sync = || self.ids().filter(|id| self.behind != Some(*id));
        let with = |disks: &'static [Disk]| {
            in_sync().filter(|id| running.contains(id) && disks.contains(&self.disk(*id)))
        };
        // Nodes stop in the order of their ids. Nothing is committed after the stop that leaves too few of them.
        let left_after = |id| in_sync().filter(|it| id < *it || self.disk(*it) != Stopped).count();
        0 < with(&[Killed]).count()
            || with(&[Stopped]).any(|id| left_after(id) < min_isr)
            || is_synced && 2 <= with(&[LostPower, Remounted, Snapshot]).count()
            || with(&[Stopped, LostPower, Remounted, Snapshot]).eq(in_sync())
    }

    /// Do the disks of these nodes look as if the last records had never been written? Two restored disks confirm each other where every
    /// write is synced, and old metadata does not know what is newer.
    pub(crate) fn is_misleading(&self, running: &[i32], is_synced: bool) -> bool {
        let disks = || running.iter().map(|id| (self.behind != Some(*id)).then(|| self.disk(*id)));
        is_synced && disks().all(|it| matches!(it, Some(Snapshot | Backup)))
            || disks().all(|it| matches!(it, Some(Backup) | None))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |id| {
            format!("{:?}{}", self.disk(id), if self.behind == Some(id) { "-behind" } else { "" })
        };
        write!(f, "<{}>", Vec::from_iter(self.ids().map(name)).join(" "))
    }
}
