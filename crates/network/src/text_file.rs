//! Text files as people save them: in UTF-8, or in UTF-16 with a byte order mark, as PowerShell writes it.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

use encoding_rs::{UTF_8, WINDOWS_1252};

/// A larger file was named by mistake, like a log segment or a device without an end.
const SIZE_MAX: usize = 64 << 20;

/// Reads a file. Bytes of another encoding are an error that names their line, because their meaning would be a guess.
pub fn read(path: &Path) -> io::Result<String> {
    read_from(fs::File::open(path)?)
}

/// Like [`read`], for a file that is open, such as standard input.
pub fn read_from(file: impl Read) -> io::Result<String> {
    let bytes = read_bytes(file)?;
    let (text, _, is_malformed) = UTF_8.decode(&bytes);
    checked(&text, is_malformed)
}

/// Reads a file of Java's properties, which may also be in ISO 8859-1. The lines of the result end with `\n`.
pub fn read_properties(path: &Path) -> io::Result<String> {
    let (text, is_malformed) = decode_property_text(&read_bytes(fs::File::open(path)?)?);
    checked(&with_line_feeds(&text), is_malformed)
}

/// Decodes properties, or the value of one. Java reads them as ISO 8859-1, which windows-1252 extends, and editors save them as UTF-8.
/// The flag is set if the bytes are malformed in the encoding that their byte order mark names.
pub fn decode_property_text(bytes: &[u8]) -> (String, bool) {
    // A statistical detector would not do: it takes some passwords in ISO 8859-1 for Chinese or Russian.
    let encoding = if str::from_utf8(bytes).is_ok() { UTF_8 } else { WINDOWS_1252 };
    // A byte order mark overrides the encoding.
    let (text, _, is_malformed) = encoding.decode(bytes);
    (text.into_owned(), is_malformed)
}

/// Replaces the line ends of Windows and of the classic Mac OS.
pub fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn read_bytes(file: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(SIZE_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if SIZE_MAX < bytes.len() {
        let why = format!("the file is larger than {} MiB", SIZE_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

/// Refuses malformed text, and zero bytes, which a binary file has and so does UTF-16 without a byte order mark.
fn checked(text: &str, is_malformed: bool) -> io::Result<String> {
    if let Some(at) = text.find(|c| c == '\0' || is_malformed && c == char::REPLACEMENT_CHARACTER) {
        let line = with_line_feeds(&text[..at]).split('\n').count();
        let why = format!("line {line} is not UTF-8: save the file as UTF-8");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    // A file that was concatenated from others has their byte order marks.
    Ok(text.replace("\n\u{feff}", "\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_utf8_or_latin1_as_in_java() {
        for (bytes, want) in [
            (&b"rack=K\xf6ln"[..], "rack=Köln"),
            ("rack=Köln".as_bytes(), "rack=Köln"),
            (b"password=04\xdfc3f6\xe4g7\xa7f", "password=04ßc3f6äg7§f"),
            (b"", ""),
        ] {
            assert_eq!(of(read_properties, bytes).expect("text"), want, "{bytes:?}");
        }
    }

    #[test]
    fn properties_have_the_line_ends_of_any_system() {
        for (bytes, want) in [
            (&b"a\nb"[..], "a\nb"),
            (b"a\r\nb\r\n", "a\nb\n"),
            (b"a\rb\r", "a\nb\n"),
            (b"a\r\rb\r\n\nc", "a\n\nb\n\nc"),
        ] {
            assert_eq!(of(read_properties, bytes).expect("text"), want, "{bytes:?}");
        }
    }

    #[test]
    fn a_byte_order_mark_is_no_text() {
        let bytes = "\u{feff}a=1\n\u{feff}b=2\n".as_bytes();
        for read in [read, read_properties] {
            assert_eq!(of(read, bytes).expect("text"), "a=1\nb=2\n");
        }
    }

    #[test]
    fn utf16_is_read_by_its_byte_order_mark() {
        for read in [read, read_properties] {
            for bytes in [b"\xff\xfea\0=\0\xf6\0", b"\xfe\xff\0a\0=\0\xf6"] {
                assert_eq!(of(read, bytes).expect("text"), "a=ö");
            }
            for wrong in [&b"a\0=\x001\0"[..], b"\xff\xfea\0="] {
                let why = of(read, wrong).expect_err("no text").to_string();
                assert!(why.starts_with("line 1 "), "{why}");
            }
        }
    }

    #[test]
    fn the_line_that_is_not_utf8_is_named() {
        for (bytes, line) in
            [(&b"\xfc"[..], "line 1 "), (b"a\nb\xfc\n", "line 2 "), (b"a\r\n\r\n\xfc", "line 3 ")]
        {
            let why = of(read, bytes).expect_err("not UTF-8").to_string();
            assert!(why.starts_with(line), "{why}");
        }
    }

    fn of(read: fn(&Path) -> io::Result<String>, bytes: &[u8]) -> io::Result<String> {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("file");
        fs::write(&path, bytes).expect("written");
        read(&path)
    }
}
