// SPDX-License-Identifier: Apache-2.0
//! A file of records that only grows, in a directory of its own: for plugins that have their state in memory, and on
//! disk what has changed it.
//!
//! The file `journal`: 16 bytes (u64 how many bytes are durable, u32 their CRC-32C, u32 magic), then the records: u32
//! CRC-32C of what follows, u32 length, the bytes; little-endian. After a crash, a record that is not whole ends the
//! file, and is cut off with all behind it. If that was durable before, the file is damaged: `DataLoss`. The first
//! number is written after each flush, and durable with the next one. (`keyway/journal.h` writes the same.)
use crate::directory::{geteuid, lock_file, LockedDirectory};
use crate::{Code, Error, Result};
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::io::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const MAGIC: u32 = 0x314a_574b; // "KWJ1"
const HEAD_BYTES: u64 = 16;

/// See the module. Used by one thread at a time.
pub struct Journal {
    path: PathBuf, // Of the directory.
    _locks: (Arc<LockedDirectory>, Arc<File>),
    file: File,
    bytes: u64,
    is_lost: bool, // The name of the file may not be durable, so no sync can succeed.
}

extern "C" {
    fn posix_fadvise(fd: i32, offset: i64, bytes: i64, advice: i32) -> i32;
}
const FADV_DONTNEED: i32 = 4;

impl Journal {
    /// Makes directory and journal, or gives each record of the one that is there to `replay`. `FailedPrecondition`:
    /// another process uses the directory, or something else has left files there. Both are closed to other users, and
    /// refused if they belong to one.
    pub fn open(path: impl AsRef<Path>, replay: impl FnMut(&[u8])) -> Result<Journal> {
        let path = path.as_ref().to_owned();
        let failed = |error| at(&path, error);
        let directory = Arc::new(LockedDirectory::open(&path, &["journal", "journal.new"])?);
        let handle = Arc::new(File::open(&path).map_err(failed)?);
        lock_file(&handle, &path)?; // Plugins of earlier SDKs take only this lock.
        close_to_others(&handle, &path)?; // After this, no other user can replace its files.
        let name = path.join("journal");
        if name.is_symlink() {
            let text = format!("{}: the journal is a symbolic link: replace it with the file", path.display());
            return Err(Error::new(Code::FailedPrecondition, text));
        }
        let with_file =
            |file| Journal { path: path.clone(), _locks: (directory, handle), file, bytes: HEAD_BYTES, is_lost: false };
        match OpenOptions::new().read(true).write(true).open(&name) {
            Ok(file) => {
                close_to_others(&file, &name)?;
                Journal { bytes: 0, ..with_file(file) }.replayed(replay)
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let journal = with_file(new_file(&path).map_err(failed)?);
                journal.install().and_then(|()| journal.sync_directory()).map_err(failed)?;
                Ok(journal)
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Not durable before [`Journal::sync`]. `ResourceExhausted`: the disk is full, and nothing was appended.
    pub fn append(&mut self, record: &[u8]) -> Result<()> {
        let length = (record.len() as u32).to_le_bytes();
        let sum = crc32c(crc32c(0, &length), record).to_le_bytes();
        let whole = [&sum[..], &length, record].concat();
        // After an error, the next record goes over this one.
        self.file.write_all_at(&whole, self.bytes).map_err(|error| at(&self.path, error))?;
        self.bytes += whole.len() as u64;
        Ok(())
    }

    /// When it returns, all that was appended survives a loss of power. After an error nobody knows what is on the
    /// disk.
    pub fn sync(&mut self) -> Result<()> {
        if self.is_lost {
            let text = format!("{}: cannot sync the directory after a rewrite: check the disk", self.path.display());
            return Err(Error::new(Code::DataLoss, text));
        }
        let synced = self.file.sync_data().and_then(|()| self.write_head());
        synced.map_err(|error| at(&self.path, error))
    }

    /// Puts a journal of the records that `fill` appends into the place of this one, durably and in one step: for
    /// when most of it is out of date. After an error, either the journal stays usable or the next sync fails.
    pub fn rewrite(&mut self, fill: impl FnOnce(&mut Journal) -> Result<()>) -> Result<()> {
        let path = self.path.clone();
        let failed = |error| at(&path, error);
        let file = new_file(&path).map_err(failed)?;
        let mut next = Journal { path: path.clone(), _locks: self._locks.clone(), file, bytes: HEAD_BYTES, ..*self };
        if let Err(error) = fill(&mut next).and_then(|()| next.install().map_err(failed)) {
            let _ = fs::remove_file(path.join("journal.new")); // It may have filled the disk.
            return Err(error);
        }
        *self = next;
        let synced = self.sync_directory();
        self.is_lost |= synced.is_err();
        synced.map_err(failed)
    }

    /// Of the file.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    fn install(&self) -> io::Result<()> {
        self.write_head()?;
        self.file.sync_all()?;
        fs::rename(self.path.join("journal.new"), self.path.join("journal"))
    }

    fn sync_directory(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }

    fn write_head(&self) -> io::Result<()> {
        let durable = self.bytes.to_le_bytes();
        let sum = crc32c(0, &durable).to_le_bytes();
        self.file.write_all_at(&[&durable[..], &sum, &MAGIC.to_le_bytes()].concat(), 0)
    }

    fn replayed(mut self, mut replay: impl FnMut(&[u8])) -> Result<Journal> {
        let (durable, file_bytes) = self.read(&mut replay).map_err(|error| at(&self.path, error))?;
        if durable == 0 || self.bytes < durable {
            let text = format!(
                "{}/journal: damaged at byte {}, within data that was synced: replace this member, or restore the file",
                self.path.display(),
                self.bytes
            );
            return Err(Error::new(Code::DataLoss, text));
        }
        if self.bytes < file_bytes {
            // Otherwise a record that was cut off could come back behind new ones.
            let cut = self.file.set_len(self.bytes).and_then(|()| self.file.sync_all());
            cut.map_err(|error| at(&self.path, error))?;
        }
        Ok(self)
    }

    /// Returns how many bytes were durable (0: the head is damaged), and how many there are.
    fn read(&mut self, replay: &mut impl FnMut(&[u8])) -> io::Result<(u64, u64)> {
        // After a flush that failed, the page cache has what the disk never got.
        self.file.sync_data()?;
        // SAFETY: the file is open.
        unsafe { posix_fadvise(self.file.as_raw_fd(), 0, 0, FADV_DONTNEED) };
        let file_bytes = self.file.metadata()?.len();
        if file_bytes < HEAD_BYTES {
            return Ok((0, file_bytes));
        }
        let mut from = BufReader::with_capacity(1 << 20, &self.file);
        let (mut durable, mut sum, mut word) = ([0; 8], [0; 4], [0; 4]);
        from.read_exact(&mut durable)?;
        from.read_exact(&mut sum)?;
        from.read_exact(&mut word)?;
        if u32::from_le_bytes(word) != MAGIC || u32::from_le_bytes(sum) != crc32c(0, &durable) {
            return Ok((0, file_bytes));
        }
        let mut bytes = HEAD_BYTES;
        let mut record = Vec::new();
        while file_bytes - bytes >= 8 {
            from.read_exact(&mut sum)?;
            from.read_exact(&mut word)?;
            let length = u32::from_le_bytes(word) as u64;
            if length > file_bytes - bytes - 8 {
                break;
            }
            record.resize(length as usize, 0);
            from.read_exact(&mut record)?;
            if crc32c(crc32c(0, &word), &record) != u32::from_le_bytes(sum) {
                break;
            }
            replay(&record);
            bytes += 8 + length;
        }
        self.bytes = bytes;
        Ok((u64::from_le_bytes(durable), file_bytes))
    }
}

fn new_file(directory: &Path) -> io::Result<File> {
    let path = directory.join("journal.new");
    let _ = fs::remove_file(&path); // Whoever has left it, and wherever it leads.
    OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)
}

fn close_to_others(file: &File, path: &Path) -> Result<()> {
    let info = file.metadata()?;
    // SAFETY: it has no preconditions.
    if info.uid() != unsafe { geteuid() } {
        let text = format!("{}: belongs to user {}: chown it to the node's user", path.display(), info.uid());
        return Err(Error::new(Code::FailedPrecondition, text));
    }
    Ok(file.set_permissions(fs::Permissions::from_mode(info.mode() & 0o7700))?)
}

fn at(directory: &Path, error: io::Error) -> Error {
    let mut error = Error::from(error);
    error.text = format!("{}/journal: {}", directory.display(), error.text);
    error
}

const fn crc_table() -> [u32; 256] {
    let mut table = [0; 256];
    let mut i = 0;
    while i < 256 {
        let (mut value, mut bit) = (i as u32, 0);
        while bit < 8 {
            value = if value & 1 == 1 { value >> 1 ^ 0x82f6_3b78 } else { value >> 1 };
            bit += 1;
        }
        table[i] = value;
        i += 1;
    }
    table
}

/// CRC-32C of what `before` is that of, and `bytes` behind it.
pub fn crc32c(before: u32, bytes: &[u8]) -> u32 {
    static TABLE: [u32; 256] = crc_table();
    !bytes.iter().fold(!before, |sum, byte| sum >> 8 ^ TABLE[((sum ^ *byte as u32) & 0xff) as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("keyway-journal-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        path
    }
    fn records(path: &Path) -> Result<Vec<Vec<u8>>> {
        let mut found = Vec::new();
        Journal::open(path, |record| found.push(record.to_vec()))?;
        Ok(found)
    }

    #[test]
    fn it_is_not_written_through_a_link_nor_left_open_to_others() {
        let (path, victim) = (directory("open"), directory("victim"));
        fs::create_dir(&path).unwrap();
        std::os::unix::fs::symlink(&victim, path.join("journal.new")).unwrap();
        records(&path).unwrap();
        assert!(!victim.exists());
        for open in [path.join("journal"), path.clone()] {
            fs::set_permissions(&open, fs::Permissions::from_mode(0o777)).unwrap();
            records(&path).unwrap();
            assert_eq!(fs::metadata(open).unwrap().mode() & 0o077, 0);
        }
        fs::remove_dir_all(path).unwrap();
    }

    static SYNCED: std::sync::Mutex<Vec<PathBuf>> = std::sync::Mutex::new(Vec::new());

    // This replaces the C library's function in the test program.
    #[no_mangle]
    extern "C" fn fsync(fd: i32) -> i32 {
        SYNCED.lock().unwrap().extend(fs::read_link(format!("/proc/self/fd/{fd}")));
        0
    }

    #[test]
    fn opening_makes_the_names_durable() {
        let parent = directory("names");
        let path = parent.join("store");
        let was_synced = |path: &Path| SYNCED.lock().unwrap().contains(&path.canonicalize().unwrap());
        records(&path).unwrap();
        assert!(was_synced(&parent));

        SYNCED.lock().unwrap().clear();
        records(&path).unwrap();
        assert!(was_synced(&path));
        fs::remove_dir_all(parent).unwrap();
    }

    // RFC 3720, B.4.
    #[test]
    fn crc_is_that_of_the_standard() {
        assert_eq!(crc32c(0, &[0; 32]), 0x8a91_36aa);
    }

    #[test]
    fn a_torn_record_is_cut_off_and_a_damaged_one_is_told() {
        let path = directory("torn");
        let mut journal = Journal::open(&path, |_| panic!("it is new")).unwrap();
        for record in ["one", "two"] {
            journal.append(record.as_bytes()).unwrap();
            journal.sync().unwrap();
        }
        journal.append(b"not durable").unwrap();
        assert_eq!(Journal::open(&path, |_| ()).err().unwrap().code, Code::FailedPrecondition);
        let end = journal.bytes();
        drop(journal);

        let file = OpenOptions::new().write(true).open(path.join("journal")).unwrap();
        file.set_len(end - 1).unwrap();
        assert_eq!(records(&path).unwrap(), [b"one", b"two"]);
        file.write_all_at(b"X", HEAD_BYTES + 8).unwrap();
        let error = records(&path).unwrap_err();

        assert_eq!(error.code, Code::DataLoss, "{error}");
        fs::remove_dir_all(path).unwrap();
    }

    #[test]
    fn a_rewritten_journal_has_what_is_new_alone() {
        let path = directory("rewritten");
        let mut journal = Journal::open(&path, |_| ()).unwrap();
        journal.append(b"old").unwrap();

        journal.rewrite(|next| next.append(b"new")).unwrap();
        journal.append(b"newer").unwrap();
        drop(journal);

        assert_eq!(records(&path).unwrap(), [&b"new"[..], b"newer"]);
        fs::remove_dir_all(path).unwrap();
    }
}
