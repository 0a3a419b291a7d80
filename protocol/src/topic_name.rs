//! Topic names: the rules for a valid one, and the names of the internal topics.

/// The length of the longest name, in bytes. A directory is named after the topic, with a partition index and a suffix.
pub const LENGTH_MAX: usize = 249;

/// The topic of groups' metadata and committed offsets.
pub const OFFSETS: &str = "__consumer_offsets";

/// The topic of the transactions' states.
pub const TRANSACTIONS: &str = "__transaction_state";

/// The topic of share groups' delivery state for the records of their partitions.
pub const SHARE_STATE: &str = "__share_group_state";

const INTERNAL: [&str; 3] = [OFFSETS, TRANSACTIONS, SHARE_STATE];

/// Whether only brokers write to this topic.
pub fn is_internal(name: &str) -> bool {
    INTERNAL.contains(&name)
}

/// Checks a topic name. The error says why it is invalid.
pub fn check(name: &str) -> Result<(), &'static str> {
    if name.is_empty() {
        return Err("the empty string is not allowed");
    }
    if name == "." || name == ".." {
        return Err("'.' or '..' is not allowed");
    }
    if LENGTH_MAX < name.len() {
        return Err("the length cannot be longer than 249 characters");
    }
    let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    if !name.bytes().all(legal) {
        return Err(
            "it contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
        );
    }
    Ok(())
}

/// A name that a client has sent, as the log shows it. An invalid name is hidden, because it may contain anything.
pub fn shown(name: &str) -> &str {
    match check(name) {
        Ok(()) => name,
        Err(_) => "?",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_that_make_a_directory() {
        let longest = "x".repeat(249);
        for legal in ["a", "a.b_c-D", "...", &longest] {
            assert_eq!(check(legal), Ok(()), "{legal}");
        }
        let too_long = "x".repeat(250);
        for illegal in ["", ".", "..", "a b", "a/b", "é", "a\0", &too_long] {
            assert!(check(illegal).is_err(), "{illegal}");
        }
    }
}
