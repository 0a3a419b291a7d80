//! What the directories in a log directory are called: logs by topic and partition, and by what is to become of them.

use uuid::Uuid;

const NAME_MAX: usize = 255;
const UNIQUE_DIGITS: usize = 32;

/// A directory in the log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    /// `orders-0`, or with its suffix `orders-0.0123...-delete`.
    pub name: String,
    pub state: State,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Live,
    /// Its topic is deleted; the files follow after a delay.
    Deleted,
    /// A copy that will replace the log in another directory.
    Future,
    /// The cluster does not know it.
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

    /// What the directory of the log `name` is called in this state.
    pub fn name_of(self, name: &str) -> String {
        let suffix = self.suffix();
        match self {
            State::Live => name.to_owned(),
            State::Deleted | State::Future | State::Stray => {
                let unique = Uuid::new_v4().simple();
                // Kafka keeps to what a file name may have.
                let kept = NAME_MAX - 1 - UNIQUE_DIGITS - suffix.len();
                let name = name.get(..kept).unwrap_or(name);
                format!("{name}.{unique}{suffix}")
            }
        }
    }
}

/// The name of a log's directory without its suffix.
pub(super) fn live_name(name: &str) -> &str {
    match name.rsplit_once('.') {
        Some((live, _)) if suffixed(name).is_some() => live,
        _ => name,
    }
}

/// A directory's name as a log's: topic, `-`, partition, and perhaps a suffix.
pub(super) fn found(name: String) -> Option<Found> {
    if let Some(state) = suffixed(&name) {
        return Some(Found { name, state });
    }
    let state = State::Live;
    is_partition(&name).then_some(Found { name, state })
}

/// Whether a log's name has no suffix.
pub(super) fn is_live(name: &str) -> bool {
    suffixed(name).is_none()
}

/// Only the full name counts, because an operator's folder may end in the same word.
fn suffixed(name: &str) -> Option<State> {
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
