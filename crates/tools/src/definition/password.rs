//! Passwords in files and variables, and the other small files of an account. No error quotes the content.

use std::{
    env, fs,
    io::{self, Read},
    path::Path,
};

use network::text_file;
use security::{escape::is_special, sasl::Secret};

/// The largest size of a file, which is the limit of a Kubernetes Secret.
const FILE_SIZE_MAX: u64 = 1 << 20;

/// Reads a password. An error begins with the path.
pub(crate) fn from_file(file: &Path) -> Result<Secret, String> {
    checked(&only_line(file)?).map_err(|why| format!("{}:1: {why}", file.display()))
}

pub(super) fn from_variable(name: &str) -> Result<Secret, String> {
    let text = env::var(name).map_err(|err| match err {
        env::VarError::NotPresent => format!("the variable {name} is not set."),
        env::VarError::NotUnicode(_) => format!("the variable {name} is not UTF-8."),
    })?;
    match text.trim_end() {
        "" => Err(format!("the variable {name} is empty.")),
        text => checked(text).map_err(|why| format!("in the variable {name}, {why}.")),
    }
}

fn checked(password: &str) -> Result<Secret, &'static str> {
    if password.contains(|c| c != '\t' && is_special(c)) {
        Err("the password has a control character")
    } else {
        Ok(Secret::new(password))
    }
}

/// Returns the single line of a file, without the white space at its end.
pub(crate) fn only_line(file: &Path) -> Result<String, String> {
    match text(file)?.trim_end() {
        "" => Err(format!("{}:1: the value is empty", file.display())),
        text if text.contains('\n') => {
            Err(format!("{}:2: only one line is expected", file.display()))
        }
        line => Ok(line.to_owned()),
    }
}

/// Reads a file, and converts all kinds of line ends to `\n`.
pub(crate) fn text(file: &Path) -> Result<String, String> {
    let read = || {
        // Only regular files are read, because opening a named pipe would block.
        if !fs::metadata(file)?.is_file() {
            return Err(io::Error::other("a regular file is expected"));
        }
        let mut bytes = Vec::new();
        fs::File::open(file)?.take(FILE_SIZE_MAX + 1).read_to_end(&mut bytes)?;
        if FILE_SIZE_MAX < bytes.len() as u64 {
            return Err(io::Error::other("the file is larger than 1 MiB"));
        }
        text_file::read_from(&bytes[..])
    };
    let text = read().map_err(|err| format!("{}: {err}", file.display()))?;
    Ok(text_file::with_line_feeds(&text))
}
