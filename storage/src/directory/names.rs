//! The names of log folders: the topic, the partition, and a suffix for a log that is not live.

use uuid::Uuid;

const NAME_MAX: usize = 255;
const UNIQUE_DIGITS: usize = 32;

/// The folder of a log, as a log directory lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FolderEntry {
    /// The folder's name, such as `orders-0` or `orders-0.0123...-delete`.
    pub name: String,
    pub state: FolderState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FolderState {
    Live,
    /// The log is deleted, and its files are removed after a delay.
    Deleted,
    /// The log is a copy that will replace the log in another directory.
    Future,
    /// The cluster does not know the log.
    Stray,
}

impl FolderState {
    fn suffix(self) -> &'static str {
        match self {
            FolderState::Live => "",
            FolderState::Deleted => "-delete",
            FolderState::Future => "-future",
            FolderState::Stray => "-stray",
        }
    }

    /// Returns a folder name for the log `name` in this state.
    pub fn name_of(self, name: &str) -> String {
        let suffix = self.suffix();
        match self {
            FolderState::Live => name.to_owned(),
            FolderState::Deleted | FolderState::Future | FolderState::Stray => {
                let unique = Uuid::new_v4().simple();
                // Kafka also shortens the name to the longest that a file may have.
                let kept = NAME_MAX - 1 - UNIQUE_DIGITS - suffix.len();
                let name = name.get(..kept).unwrap_or(name);
                format!("{name}.{unique}{suffix}")
            }
        }
    }
}

/// Returns the name of a log's folder without its suffix.
pub(super) fn live_name(name: &str) -> &str {
    match name.rsplit_once('.') {
        Some((live, _)) if state_of_suffix(name).is_some() => live,
        _ => name,
    }
}

/// Parses a folder's name: the topic, `-`, the partition, and perhaps a suffix. `None` if the folder is not a log's.
pub(super) fn parse_folder_name(name: String) -> Option<FolderEntry> {
    if let Some(state) = state_of_suffix(&name) {
        return Some(FolderEntry { name, state });
    }
    let state = FolderState::Live;
    is_partition(&name).then_some(FolderEntry { name, state })
}

/// Whether a log's name has no suffix.
pub(super) fn is_live(name: &str) -> bool {
    state_of_suffix(name).is_none()
}

/// Returns the state that the name's suffix stands for. The whole name must have the right form, because an operator's folder may end in
/// the same word.
fn state_of_suffix(name: &str) -> Option<FolderState> {
    let (live, rest) = name.rsplit_once('.')?;
    let (unique, suffix) = rest.split_at_checked(UNIQUE_DIGITS)?;
    // A name of the maximum length may have been shortened, and so lack its partition number.
    let is_log = unique.bytes().all(|it| it.is_ascii_hexdigit())
        && (is_partition(live) || name.len() == NAME_MAX);
    [FolderState::Deleted, FolderState::Future, FolderState::Stray]
        .into_iter()
        .find(|state| is_log && suffix == state.suffix())
}

fn is_partition(name: &str) -> bool {
    name.rsplit_once('-')
        .is_some_and(|(topic, partition)| !topic.is_empty() && partition.parse::<u32>().is_ok())
}
