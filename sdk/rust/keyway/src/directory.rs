// SPDX-License-Identifier: Apache-2.0
//! A plugin's own directory, by the rules that the node and its tools rely on.
use crate::sys::KW_DETAIL_DIRECTORY_LOCKED;
use crate::{Code, Error, Result};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::io::AsRawFd;
use std::path::{Path, PathBuf};

extern "C" {
    fn flock(fd: i32, operation: i32) -> i32;
    pub(crate) fn geteuid() -> u32;
}
const LOCK_EX_NB: i32 = 6;

/// Holds the lock on a directory's file `LOCK` until it is dropped. The file stays, because a node with `[encryption]`
/// finds stores in clear text by it.
pub struct LockedDirectory {
    path: PathBuf,
    _lock: File,
}

impl LockedDirectory {
    /// Creates the directory durably if it is missing, closes it to other users where that is possible, and locks it.
    ///
    /// `own` has the names that the plugin creates there. If none of them exists, the directory must be empty, because a
    /// new store beside another engine's files would look like a member that has lost its data. That, a process that
    /// holds the lock, and a link of another user are `FailedPrecondition`.
    pub fn open(path: impl AsRef<Path>, own: &[&str]) -> Result<LockedDirectory> {
        let path = path.as_ref();
        let failed = |error| name_path(path, error);
        path.ancestors().try_for_each(refuse_foreign_link)?;
        make_directories(path).map_err(failed)?;
        check_entries(path, own)?;
        let info = fs::metadata(path).map_err(failed)?;
        // SAFETY: it has no preconditions.
        if info.uid() == unsafe { geteuid() } && info.mode() & 0o077 != 0 {
            // Some network file systems refuse this.
            let _ = fs::set_permissions(path, fs::Permissions::from_mode(info.mode() & 0o7700));
        }
        let name = path.join("LOCK");
        if name.is_symlink() {
            return Err(refuse(&name, "is a symbolic link: remove it"));
        }
        let lock = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&name);
        let lock = lock.map_err(|error| name_path(&name, error))?;
        lock_file(&lock, &name)?;
        File::open(path).and_then(|directory| directory.sync_all()).map_err(failed)?;
        Ok(LockedDirectory { path: path.to_owned(), _lock: lock })
    }

    /// Returns the path that was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

pub(crate) fn lock_file(file: &File, path: &Path) -> Result<()> {
    // SAFETY: the file is open.
    if unsafe { flock(file.as_raw_fd(), LOCK_EX_NB) } == 0 {
        return Ok(());
    }
    Err(Error { detail: KW_DETAIL_DIRECTORY_LOCKED, ..refuse(path, "locked: another process uses this directory") })
}

/// Returns whether the host or a volume leaves this entry in a directory without data: see `keyway/entry_names.hpp`.
fn is_neutral_entry(name: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    ["LOCK", "lost+found", ".snapshot", ".zfs", ".keep", ".gitkeep", ".DS_Store"].contains(&name)
        || name.starts_with(".nfs")
        || name.strip_prefix("removed-").map_or(false, is_number)
}

fn check_entries(path: &Path, own: &[&str]) -> Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path).map_err(|error| name_path(path, error))? {
        let entry = entry.map_err(|error| name_path(path, error))?;
        refuse_foreign_link(&entry.path())?;
        names.push(entry.file_name().to_string_lossy().into_owned());
    }
    match names.iter().find(|name| !is_neutral_entry(name)) {
        Some(foreign) if !names.iter().any(|name| own.contains(&name.as_str())) => {
            let advice = "use an empty directory, or convert the store with keywayctl store rewrite";
            Err(refuse(path, &format!("holds \"{foreign}\", which this plugin did not write; {advice}")))
        }
        _ => Ok(()),
    }
}

fn refuse_foreign_link(path: &Path) -> Result<()> {
    match fs::symlink_metadata(path) {
        // SAFETY: geteuid() has no preconditions.
        Ok(info) if info.is_symlink() && info.uid() != 0 && info.uid() != unsafe { geteuid() } => {
            Err(refuse(path, &format!("is a link of user {}, who could redirect the data: remove it", info.uid())))
        }
        _ => Ok(()),
    }
}

/// Creates `path` and its missing parents durably.
fn make_directories(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().filter(|part| !part.as_os_str().is_empty() && !part.exists()).collect();
    fs::create_dir_all(path)?;
    missing.iter().try_for_each(|part| File::open(part.join(".."))?.sync_all())
}

fn refuse(path: &Path, reason: &str) -> Error {
    Error::new(Code::FailedPrecondition, format!("{}: {reason}", path.display()))
}

pub(crate) fn name_path(path: &Path, error: io::Error) -> Error {
    let error = Error::from(error);
    Error { text: format!("{}: {}", path.display(), error.text), ..error }
}

#[test]
fn a_directory_is_private_locked_and_not_shared_with_another_engine() {
    let path = std::env::temp_dir().join(format!("keyway-directory-{}", std::process::id()));
    fs::create_dir_all(path.join("removed-1")).unwrap();
    let open = || LockedDirectory::open(&path, &["store.db"]);

    let held = open().unwrap();
    assert_eq!(fs::metadata(&path).unwrap().mode() & 0o077, 0);
    assert_eq!(open().err().unwrap().detail, KW_DETAIL_DIRECTORY_LOCKED);
    drop(held);
    assert!(path.join("LOCK").exists());

    fs::write(path.join("data.mdb"), "").unwrap();
    assert!(open().err().unwrap().text.contains("holds \"data.mdb\""));
    fs::write(path.join("store.db"), "").unwrap();
    assert!(open().is_ok());
    fs::remove_dir_all(path).unwrap();
}
