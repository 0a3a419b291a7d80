//! The directory of accounts.
//!
//! With `--prune`, an account or an ACL that is overlooked here is removed. Anything that cannot be read is therefore an error.
//! No error quotes `password`, or `username`, which may hold the password by mistake.

use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use security::{acl::WILDCARD, names::is_invisible};

use crate::{
    acls::lines,
    definition::{
        AccountDefinition, AccountSecret, AclDefinition, ClusterDefinition, FileLine, marker,
        password::{self, only_line, text},
    },
};

const FILE_NAMES: [&str; 3] = ["username", "password", "acls"];
const ACLS_MAX: usize = 100_000;
const ERRORS_MAX: usize = 100;

/// The content of a directory of accounts.
#[derive(Default)]
pub(super) struct AccountsDirectory {
    pub(super) wanted: ClusterDefinition,
    /// Each error begins with the path of its file.
    pub(super) errors: Vec<String>,
    /// The files of accounts that have no meaning.
    pub(super) ignored: Vec<PathBuf>,
}

pub(super) fn read(directory: &Path) -> AccountsDirectory {
    let mut read = AccountsDirectory::default();
    for account in read.note(entries(directory)).unwrap_or_default() {
        read.account(&account);
    }
    read
}

impl AccountsDirectory {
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
        if let Some((user, password)) =
            user.clone().zip(self.note(password::from_file(&password_file)))
        {
            let secret = Some(AccountSecret::Password(password));
            let account = AccountDefinition {
                secret: secret.clone(),
                line: line_of(&directory.join("username"), 1),
            };
            if self
                .wanted
                .accounts
                .insert(user, account)
                .is_some_and(|earlier| earlier.secret != secret)
            {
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
        let is_known = |file: &PathBuf| FILE_NAMES.iter().any(|name| file.ends_with(name));
        self.ignored.extend(files.into_iter().filter(|file| !is_known(file)));
    }

    fn acls(&mut self, file: &Path, user: &str) {
        let text = self.note(text(file)).unwrap_or_default();
        for (number, line) in lines::split(&text) {
            if ERRORS_MAX <= self.errors.len() || ACLS_MAX < self.wanted.acls.len() {
                return;
            }
            match lines::parse(&line, user) {
                Ok(acls) if acls.iter().any(|acl| marker::read_acl(acl).is_some()) => {
                    self.fail(line_error(
                        file,
                        number,
                        "this ACL is reserved for the tool's markers",
                    ));
                }
                Ok(acls) => {
                    let definition =
                        AclDefinition { is_unchecked: false, line: line_of(file, number) };
                    self.wanted.acls.extend(acls.into_iter().map(|acl| (acl, definition.clone())));
                }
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
        name if name.contains(is_invisible) => "the name has an invisible character",
        name if marker::is_reserved_user(name) => "this name is reserved for the tool's markers",
        name => return Ok(name.to_owned()),
    };
    Err(line_error(file, 1, why))
}

fn path_error(path: &Path, why: impl Display) -> String {
    format!("{}: {why}", path.display())
}

fn line_error(file: &Path, number: usize, why: impl Display) -> String {
    line_of(file, number).error(why)
}

fn line_of(file: &Path, number: usize) -> FileLine {
    FileLine { file: file.to_string_lossy().into(), number }
}
