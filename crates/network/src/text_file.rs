//! Text files as people save them: with a byte order mark, with the line ends of any system, in an old encoding.
//!
//! A byte order mark is left out at the start of every line: files are also put together from others. A file in UTF-16
//! is refused with a sentence that says so.

use std::{
    fs,
    io::{self, Read},
    path::Path,
};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// A larger file was named by mistake, like a log segment or a device without an end.
const SIZE_MAX: usize = 64 << 20;

/// Reads a file in UTF-8. Other bytes are an error that names their line, because their meaning would be a guess.
pub fn read(path: &Path) -> io::Result<String> {
    read_from(fs::File::open(path)?)
}

/// Like [`read`], for a file that is open, such as standard input.
pub fn read_from(file: impl Read) -> io::Result<String> {
    let bytes = read_bytes(file)?;
    refuse_utf16(&bytes)?;
    match std::str::from_utf8(&bytes) {
        Ok(text) => Ok(text.split_inclusive('\n').map(without_mark).collect()),
        Err(err) => {
            let line = lines(&bytes[..=err.valid_up_to()]).count();
            let why = format!("line {line} is not UTF-8: save the file as UTF-8");
            Err(io::Error::new(io::ErrorKind::InvalidData, why))
        }
    }
}

/// A file of Java's properties, with lines that end with `\n`.
///
/// Java reads such files as ISO 8859-1, and editors save them as UTF-8. A line that is valid UTF-8 is read as that, any
/// other as Java does.
pub fn read_properties(path: &Path) -> io::Result<String> {
    let bytes = read_bytes(fs::File::open(path)?)?;
    refuse_utf16(&bytes)?;
    let mut text = String::with_capacity(bytes.len());
    for line in lines(&bytes) {
        text.push_str(without_mark(&utf8_or_latin1(line)));
        text.push('\n');
    }
    Ok(text)
}

/// Bytes as UTF-8, or else as ISO 8859-1, in which every byte is a character.
pub fn utf8_or_latin1(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }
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

fn without_mark(line: &str) -> &str {
    line.trim_start_matches(BYTE_ORDER_MARK)
}

fn refuse_utf16(bytes: &[u8]) -> io::Result<()> {
    let has_mark = bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff");
    // Without a byte order mark, UTF-16 is known by the zero beside every ASCII character.
    if !has_mark && !bytes.contains(&0) {
        return Ok(());
    }
    let why = "the file looks like UTF-16: save it as UTF-8";
    Err(io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Lines that end with LF, CR or both, without their ends.
fn lines(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = rest.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        let (line, after) = rest.split_at(end.unwrap_or(rest.len()));
        rest = match after {
            [b'\r', b'\n', after @ ..] | [_, after @ ..] => after,
            [] => after,
        };
        Some(line)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_utf8_or_latin1_as_in_java() {
        for (bytes, want) in [
            (&b"rack=K\xf6ln"[..], "rack=Köln\n"),
            ("rack=Köln".as_bytes(), "rack=Köln\n"),
            // Put together from two files.
            (b"a=\xc3\xb6\nb=\xf6\n", "a=ö\nb=ö\n"),
            (b"a=\x80", "a=\u{80}\n"),
            (b"", ""),
        ] {
            assert_eq!(of(read_properties, bytes).expect("text"), want, "{bytes:?}");
        }
    }

    #[test]
    fn properties_have_the_line_ends_of_any_system() {
        for (bytes, want) in [
            (&b"a\nb"[..], "a\nb\n"),
            (b"a\r\nb\r\n", "a\nb\n"),
            (b"a\rb\r", "a\nb\n"),
            (b"a\r\rb\r\n\nc", "a\n\nb\n\nc\n"),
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
    fn utf16_is_refused_by_its_name() {
        for bytes in [&b"\xff\xfea\0=\x001\0"[..], b"\xfe\xff\0a\0=\x001", b"a\0=\x001\0"] {
            for read in [read, read_properties] {
                let why = of(read, bytes).expect_err("not UTF-8").to_string();
                assert!(why.contains("UTF-16"), "{why}");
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
