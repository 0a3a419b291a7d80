//! What operators leave in a log directory.

use std::{fs, os::unix::fs::symlink, path::Path};

use storage::directory::{Directory, FolderState};

use crate::common::{NOW, batch, directory, small};

#[test]
fn a_deleted_log_goes_with_its_subfolders_but_not_with_what_a_link_in_it_names() {
    let [root, link_target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let folder = root.path().join("t-0");
    fs::create_dir_all(folder.join("old/older")).unwrap();
    fs::write(folder.join("old/older/file"), "").unwrap();
    fs::write(link_target.path().join("precious"), "").unwrap();
    symlink(link_target.path(), folder.join("link")).unwrap();
    delete(&directory(root.path()));
    assert_eq!(names(link_target.path()), ["precious"]);
}

#[test]
fn a_log_behind_a_symbolic_link_is_found_and_deleted() {
    let [root, link_target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    symlink(link_target.path(), root.path().join("t-0")).unwrap();
    let directory = directory(root.path());
    assert_eq!(directory.logs().unwrap()[0].name, "t-0");
    delete(&directory);
    assert_eq!(names(link_target.path()), [""; 0]);
    assert!(names(root.path()).iter().all(|it| !it.starts_with("t-0")));
}

#[test]
fn only_the_full_name_of_a_renamed_log_counts() {
    let root = tempfile::tempdir().unwrap();
    let unique = "0123456789abcdef0123456789abcdef";
    for suffix in ["delete", "future", "stray"] {
        for name in ["to", "t-0", "t-0.old", &format!("notes.{unique}")] {
            fs::create_dir(root.path().join(format!("{name}-{suffix}"))).unwrap();
        }
    }
    let directory = directory(root.path());
    assert_eq!(directory.logs().unwrap(), []);
    for name in ["t-0".to_owned(), format!("{}-0", "t".repeat(249))] {
        fs::create_dir(root.path().join(FolderState::Deleted.name_of(&name))).unwrap();
    }
    let states = directory.logs().unwrap().into_iter().map(|it| it.state);
    assert_eq!(Vec::from_iter(states), [FolderState::Deleted; 2]);
}

/// Writes to the log `t-0`, and deletes it.
fn delete(directory: &Directory) {
    let log = directory.load_log("t-0", small(), NOW).unwrap();
    log.append(&batch(1, NOW), 0, NOW).unwrap();
    let renamed = directory.rename(&log, "t-0", FolderState::Deleted).unwrap();
    directory.remove(&renamed).unwrap();
    assert!(!directory.is_offline());
    assert_eq!(directory.logs().unwrap(), []);
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    entries.map(|it| it.unwrap().file_name().into_string().unwrap()).collect()
}
