//! Label values that clients choose.

use std::borrow::Cow;

use twox_hash::XxHash3_64;

/// The longest value that is shown whole, in bytes.
const SIZE_MAX: usize = 256;

/// A tilde and 16 hexadecimal digits.
const HASH_SIZE: usize = 17;

/// A name of any length as a label value. A long one ends with its hash, so that it keeps series of its own.
pub(super) fn shortened(name: &str) -> Cow<'_, str> {
    if name.len() <= SIZE_MAX {
        return name.into();
    }
    let end = name.floor_char_boundary(SIZE_MAX - HASH_SIZE);
    let hash = XxHash3_64::oneshot(name.as_bytes());
    format!("{}~{hash:016x}", &name[..end]).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_name_is_cut_between_characters_and_stays_distinct() {
        let longest = "ä".repeat(SIZE_MAX / 2);
        assert_eq!(shortened(&longest), longest);
        let [a, b] = ["a", "b"].map(|last| shortened(&format!("{longest}{last}")).into_owned());
        assert!(a != b && a.len() <= SIZE_MAX && a.starts_with("ää"), "{a}");
    }
}
