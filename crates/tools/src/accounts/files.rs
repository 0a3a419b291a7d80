//! The directory of accounts.
//!
//! With `--prune`, an account or an ACL that is overlooked here is removed. Anything that cannot be read is therefore an error.
//! No error quotes `password`, or `username`, which may hold the password by mistake.

use std::{
    fmt::Display,
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
};

use network::text_file;
use security::{acl::WILDCARD, escape::is_special, sasl::Secret};

use super::{marker, plan::DesiredAccounts};
use crate::acls::lines;

/// The largest size of a file, which is the limit of a Kubernetes Secret.
const FILE_SIZE_MAX: u64 = 1 << 20;
const ACLS_MAX: usize = 100_000;
const ERRORS_MAX: usize = 100;

/// Reads all accounts. Fails with a list of errors, each of which begins with the path of its file.
pub(super) fn read(directory: &Path) -> Result<DesiredAccounts, Vec<String>> {
    let mut reader = DirectoryReader::default();
    for account in reader.note(entries(directory)).unwrap_or_default() {
        reader.account(&account);
    }
    if reader.errors.is_empty() { Ok(reader.wanted) } else { Err(reader.errors) }
}

#[derive(Default)]
struct DirectoryReader {
    wanted: DesiredAccounts,
    errors: Vec<String>,
}

impl DirectoryReader {
    fn account(&mut self, directory: &Path) {
        if directory.is_file() {
            return self.fail(path_error(
                directory,
                "a directory with the files username and password is expected",
            ));
        }
        let Some(files) = self.note(entries(directory)) else {
            return;
        };
        let user = self.note(username(&directory.join("username")));
        let password_file = directory.join("password");
        if let Some((user, password)) = user.clone().zip(self.note(password(&password_file))) {
            let earlier = self.wanted.passwords.insert(user, password.clone());
            if earlier.is_some_and(|earlier| earlier != password) {
                self.fail(path_error(
                    &password_file,
                    "another directory has the same username with a different password",
                ));
            }
        }
        let acls = directory.join("acls");
        if files.contains(&acls) {
            // The lines are checked even if the name is wrong, so that one run shows all errors.
            self.acls(&acls, user.as_deref().unwrap_or("unknown"));
        } else if let Some(file) = files.iter().find(|file| resembles_acls(file)) {
            self.fail(path_error(file, "the file of ACLs must be named acls"));
        }
    }

    fn acls(&mut self, file: &Path, user: &str) {
        let text = self.note(text(file)).unwrap_or_default();
        for (number, line) in lines::split(&text) {
            if ERRORS_MAX <= self.errors.len() || ACLS_MAX < self.wanted.acls.len() {
                return;
            }
            match lines::parse(&line, user) {
                Ok(acls) if acls.iter().any(|acl| marker::marked_acl(acl).is_some()) => {
                    self.fail(line_error(
                        file,
                        number,
                        "this ACL is reserved for the tool's markers",
                    ));
                }
                Ok(acls) => self.wanted.acls.extend(acls),
                Err(why) => self.fail(line_error(file, number, why)),
            }
            if ACLS_MAX < self.wanted.acls.len() {
                self.fail(line_error(
                    file,
                    number,
                    format!("the files have more than {ACLS_MAX} ACLs"),
                ));
            }
        }
    }

    fn note<T>(&mut self, result: Result<T, String>) -> Option<T> {
        result.map_err(|error| self.fail(error)).ok()
    }

    fn fail(&mut self, error: String) {
        self.errors.push(error);
    }
}

/// Returns the sorted paths in a directory, without hidden entries such as Kubernetes' `..data`.
fn entries(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(directory).map_err(|err| path_error(directory, err))? {
        let entry = entry.map_err(|err| path_error(directory, err))?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

fn resembles_acls(file: &Path) -> bool {
    let stem = file.file_stem().unwrap_or_default();
    stem.eq_ignore_ascii_case("acls") || stem.eq_ignore_ascii_case("acl")
}

fn username(file: &Path) -> Result<String, String> {
    let line = only_line(file)?;
    let why = match line.trim_start() {
        WILDCARD => "in an ACL, this name stands for all users",
        name if lines::NAME_SIZE_MAX < name.len() => "the name is too long",
        name if name.contains(lines::is_invisible) => "the name has an invisible character",
        name if marker::marked_user(name).is_some() => {
            "this name is reserved for the tool's markers"
        }
        name => return Ok(name.to_owned()),
    };
    Err(line_error(file, 1, why))
}

fn password(file: &Path) -> Result<Secret, String> {
    let line = only_line(file)?;
    if line.contains(|c| c != '\t' && is_special(c)) {
        Err(line_error(file, 1, "the password has a control character"))
    } else {
        Ok(Secret::new(line))
    }
}

/// Returns the single line of a file, without the white space at its end.
fn only_line(file: &Path) -> Result<String, String> {
    match text(file)?.trim_end() {
        "" => Err(line_error(file, 1, "the value is empty")),
        text if text.contains('\n') => Err(line_error(file, 2, "only one line is expected")),
        line => Ok(line.to_owned()),
    }
}

/// Reads a file, and converts all kinds of line ends to `\n`.
fn text(file: &Path) -> Result<String, String> {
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
    let text = read().map_err(|err| path_error(file, err))?;
    Ok(text_file::with_line_feeds(&text))
}

fn path_error(path: &Path, why: impl Display) -> String {
    format!("{}: {why}", path.display())
}

fn line_error(file: &Path, number: usize, why: impl Display) -> String {
    format!("{}:{number}: {why}", file.display())
}
