//! The names of log folders: the topic, the partition, and a suffix for a log that is not live.

use uuid::Uuid;

const NAME_MAX: usize = 255;
const UNIQUE_DIGITS: usize = 32;

/// The folder of a log, as a log directory lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
// RENAME: FolderEntry released
pub struct Found {
    /// The folder's name, such as `orders-0` or `orders-0.0123...-delete`.
    pub name: String,
    pub state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
// RENAME: FolderState released
pub enum State {
    Live,
    /// The log is deleted, and its files are removed after a delay.
    Deleted,
    /// The log is a copy that will replace the log in another directory.
    Future,
    /// The cluster does not know the log.
    Stray,
}

impl State {
    fn suffix(self) -> &'static str {
        match self {
            State::Live => "",
            State::Deleted => "-delete",
            State::Future => "-future",
            State::Stray => "-stray",
        }
    }

    /// Returns a folder name for the log `name` in this state.
    pub fn name_of(self, name: &str) -> String {
        let suffix = self.suffix();
        match self {
            State::Live => name.to_owned(),
            State::Deleted | State::Future | State::Stray => {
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
pub(super) fn parse_folder_name(name: String) -> Option<Found> {
    if let Some(state) = state_of_suffix(&name) {
        return Some(Found { name, state });
    }
    let state = State::Live;
    is_partition(&name).then_some(Found { name, state })
}

/// Whether a log's name has no suffix.
pub(super) fn is_live(name: &str) -> bool {
    state_of_suffix(name).is_none()
}

/// Returns the state that the name's suffix stands for. The whole name must have the right form, because an operator's folder may end in
/// the same word.
fn state_of_suffix(name: &str) -> Option<State> {
    let (live, rest) = name.rsplit_once('.')?;
    let (unique, suffix) = rest.split_at_checked(UNIQUE_DIGITS)?;
    // A name of the greatest length may have lost its partition.
    let is_log = unique.bytes().all(|it| it.is_ascii_hexdigit())
        && (is_partition(live) || name.len() == NAME_MAX);
    [State::Deleted, State::Future, State::Stray]
        .into_iter()
        .find(|state| is_log && suffix == state.suffix())
}

fn is_partition(name: &str) -> bool {
    name.rsplit_once('-')
        .is_some_and(|(topic, partition)| !topic.is_empty() && partition.parse::<u32>().is_ok())
}
