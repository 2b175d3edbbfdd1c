/* SPDX-License-Identifier: Apache-2.0
 *
 * A file of records that only grows, in a directory of its own: for plugins that have their state in memory, and on disk
 * what has changed it. In C; journal.hpp is the same for C++.
 *
 * The file DIR/journal: 16 bytes (u64 how many bytes are durable, u32 their CRC-32C, u32 magic), then the records: u32
 * CRC-32C of what follows, u32 length, the bytes. After a crash, a record that is not whole ends the file, and is cut off
 * with all behind it. If that was durable before, the file is damaged: DATA_LOSS. The first number is written after each
 * flush, and durable with the next one: after a loss of power it is one flush behind.
 *
 * The journal holds a lock on DIR/LOCK. The node and its tools recognize a store, and a running member, by that file.
 *
 * One thread at a time, but kw_journal_bytes(). Functions return KW_OK, or fill `error` and return its code. */
#ifndef KEYWAY_JOURNAL_H
#define KEYWAY_JOURNAL_H

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "keyway/abi.h"
#include "keyway/crc32c.h"
#include "keyway/detail.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_JOURNAL_MAGIC 0x314a574bu /* "KWJ1" */

typedef struct kw_journal {
  int directory, file; /* the directory is locked */
  uint64_t bytes;
  char path[4096]; /* of the directory */
  int lock;        /* the file LOCK; it has a value only while `directory` is open */
} kw_journal;

typedef struct kw_journal_head {
  uint64_t durable_bytes;
  uint32_t crc32c, magic;
} kw_journal_head;

static inline int32_t kw_journal_fail(const kw_journal *journal, kw_error *error, const char *call) {
  const int number = errno;
  const int is_full = number == ENOSPC || number == EDQUOT || number == EFBIG || number == ENOMEM;
  error->code = number == EIO ? KW_DATA_LOSS : is_full ? KW_RESOURCE_EXHAUSTED : KW_INTERNAL;
  error->detail = KW_DETAIL_NONE;
  if (number == ENOSPC || number == EDQUOT) error->detail = KW_DETAIL_NO_SPACE;
  if (number == ENOMEM) error->detail = KW_DETAIL_NO_MEMORY;
  snprintf(error->text, sizeof error->text, "%.150s/journal: %s: %s", journal->path, call, strerror(number));
  return error->code;
}

static inline uint64_t kw_journal_bytes(const kw_journal *journal) { /* [any] */
  return __atomic_load_n(&journal->bytes, __ATOMIC_RELAXED);
}

static inline int kw_journal_write(int file, const void *bytes, size_t count, uint64_t at) {
  const char *from = (const char *)bytes;
  while (count != 0) {
    const ssize_t written = pwrite(file, from, count, (off_t)at);
    if (written <= 0) return 0;
    from += written;
    at += (uint64_t)written;
    count -= (size_t)written;
  }
  return 1;
}

static inline int kw_journal_write_head(int file, uint64_t durable_bytes) {
  const kw_journal_head head = {durable_bytes, kw_crc32c(0, &durable_bytes, sizeof durable_bytes),
                                KW_JOURNAL_MAGIC};
  return kw_journal_write(file, &head, sizeof head, 0);
}

/* Not durable before kw_journal_sync(). RESOURCE_EXHAUSTED: the disk is full, and nothing was appended. */
static inline int32_t kw_journal_append(kw_journal *journal, kw_slice record, kw_error *error) {
  const uint32_t length = (uint32_t)record.len;
  const uint32_t head[2] = {kw_crc32c(kw_crc32c(0, &length, sizeof length), record.ptr, record.len), length};
  errno = EFBIG;
  if (record.len > UINT32_MAX ||
      !kw_journal_write(journal->file, record.ptr, length, journal->bytes + sizeof head) ||
      !kw_journal_write(journal->file, head, sizeof head, journal->bytes)) {
    return kw_journal_fail(journal, error, "write"); /* The next record goes over this one. */
  }
  __atomic_store_n(&journal->bytes, journal->bytes + sizeof head + length, __ATOMIC_RELAXED);
  return KW_OK;
}

/* On KW_OK all that was appended survives a loss of power. After an error nobody knows what is on the disk. */
static inline int32_t kw_journal_sync(kw_journal *journal, kw_error *error) {
  const int is_durable =
      fdatasync(journal->file) == 0 && kw_journal_write_head(journal->file, journal->bytes);
  return is_durable ? KW_OK : kw_journal_fail(journal, error, "fdatasync");
}

/* Puts a journal of the records that `fill` appends to `next` into the place of this one, durably and in one step: for
 * when most of it is out of date. */
static inline int32_t kw_journal_rewrite(kw_journal *journal,
                                         int32_t (*fill)(void *self, kw_journal *next, kw_error *error),
                                         void *self, kw_error *error) {
  kw_journal next = *journal;
  int32_t code = KW_OK;
  next.bytes = sizeof(kw_journal_head);
  unlinkat(journal->directory, "journal.new", 0); /* Whoever has left it, and wherever it leads. */
  next.file = openat(journal->directory, "journal.new", O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (next.file < 0) return kw_journal_fail(journal, error, "open journal.new");
  if (fill != NULL) code = fill(self, &next, error);
  if (code == KW_OK && (!kw_journal_write_head(next.file, next.bytes) || fsync(next.file) != 0 ||
                        renameat(journal->directory, "journal.new", journal->directory, "journal") != 0 ||
                        fsync(journal->directory) != 0)) {
    code = kw_journal_fail(journal, error, "replace");
  }
  if (code != KW_OK) {
    close(next.file);
    return code;
  }
  if (journal->file >= 0) close(journal->file);
  journal->file = next.file;
  __atomic_store_n(&journal->bytes, next.bytes, __ATOMIC_RELAXED);
  return KW_OK;
}

static inline void kw_journal_close(kw_journal *journal) {
  if (journal->file >= 0) close(journal->file);
  if (journal->directory >= 0 && journal->lock >= 0) close(journal->lock);
  if (journal->directory >= 0) close(journal->directory);
  journal->file = journal->directory = journal->lock = -1;
}

/* Gives what is there to `records`, up to the first one that is not whole. */
static inline int32_t kw_journal_replay(kw_journal *journal, const kw_writer *records, kw_error *error) {
  const uint64_t file_bytes = (uint64_t)lseek(journal->file, 0, SEEK_END);
  kw_journal_head head = {0, 0, 0};
  uint8_t *record = NULL;
  uint32_t next[2], capacity = 0;
  int32_t code = KW_OK;
  FILE *const in = fdopen(openat(journal->directory, "journal", O_RDONLY | O_CLOEXEC), "r");
  if (in == NULL) return kw_journal_fail(journal, error, "open");
  const int has_head = fread(&head, sizeof head, 1, in) == 1 && head.magic == KW_JOURNAL_MAGIC &&
                       head.crc32c == kw_crc32c(0, &head.durable_bytes, sizeof head.durable_bytes);
  uint64_t bytes = sizeof head;
  while (has_head && code == KW_OK && fread(next, sizeof next, 1, in) == 1 && next[1] <= file_bytes - bytes) {
    if (next[1] > capacity) {
      free(record);
      record = (uint8_t *)malloc(capacity = next[1]);
      if (record == NULL) code = kw_journal_fail(journal, error, "allocate a record");
    }
    if (code != KW_OK || fread(record, 1, next[1], in) != next[1] ||
        kw_crc32c(kw_crc32c(0, &next[1], sizeof next[1]), record, next[1]) != next[0]) {
      break;
    }
    const kw_slice found = {record, next[1]};
    code = records->write(records->self, found);
    bytes += sizeof next + next[1];
  }
  free(record);
  fclose(in);
  journal->bytes = bytes;
  if (code != KW_OK) {
    snprintf(error->text, sizeof error->text, "%.150s/journal: cannot replay the record before byte %llu",
             journal->path, (unsigned long long)bytes);
    return error->code = code;
  }
  if (!has_head || bytes < head.durable_bytes) {
    snprintf(error->text, sizeof error->text,
             "%.100s/journal: damaged at byte %llu, within fsynced data: replace this member, or restore "
             "the file",
             journal->path, has_head ? (unsigned long long)bytes : 0ull);
    return error->code = KW_DATA_LOSS;
  }
  /* Otherwise a record that was cut off could come back behind new ones. */
  const int is_cut =
      bytes == file_bytes || (ftruncate(journal->file, (off_t)bytes) == 0 && fsync(journal->file) == 0);
  return is_cut ? KW_OK : kw_journal_fail(journal, error, "truncate");
}

/* Whether the directory has something beside what a journal or the host leaves there: see entry_names.hpp. */
static inline int kw_journal_finds_others(const kw_journal *journal) {
  DIR *const names = opendir(journal->path);
  const struct dirent *entry;
  int is_other = names == NULL;
  while (!is_other && (entry = readdir(names)) != NULL) {
    is_other = strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0 &&
               strcmp(entry->d_name, "journal.new") != 0 && strcmp(entry->d_name, "lost+found") != 0 &&
               strcmp(entry->d_name, "LOCK") != 0 && strncmp(entry->d_name, "removed-", 8) != 0;
  }
  if (names != NULL) closedir(names);
  return is_other;
}

/* Returns 0 if other users keep access: the file belongs to one of them, or its file system refuses chmod. */
static inline int kw_journal_close_to_others(int file) {
  struct stat info;
  return fstat(file, &info) == 0 && info.st_uid == geteuid() &&
         ((info.st_mode & 077) == 0 || fchmod(file, info.st_mode & 07700) == 0);
}

/* Creates the directory `path` if it can. Returns 0 if the new directory's name could not be made durable. */
static inline int kw_journal_make_directory(const char *path) {
  char parent_path[4096 + sizeof "/.."];
  if (mkdir(path, 0700) != 0) return 1;
  snprintf(parent_path, sizeof parent_path, "%s/..", path);
  const int parent = open(parent_path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (parent < 0) return 0;
  const int is_durable = fsync(parent) == 0;
  close(parent);
  return is_durable;
}

/* For start(). Makes directory and journal, or gives each record of the one that is there to `records`, whose error code
 * ends it. Both are closed to other users where that is possible. FAILED_PRECONDITION if another process uses the
 * directory, or if another plugin has left files there. */
static inline int32_t kw_journal_open(kw_journal *journal, const char *directory, const kw_writer *records,
                                      kw_error *error) {
  int32_t code = KW_OK;
  journal->file = journal->directory = journal->lock = -1;
  journal->bytes = 0;
  snprintf(journal->path, sizeof journal->path, "%s", directory);
  for (char *at = journal->path; *at != '\0'; ++at) { /* Its parents, then itself. */
    if (*at != '/' || at == journal->path) continue;
    *at = '\0';
    if (!kw_journal_make_directory(journal->path)) return kw_journal_fail(journal, error, "fsync the parent");
    *at = '/';
  }
  if (!kw_journal_make_directory(journal->path)) return kw_journal_fail(journal, error, "fsync the parent");
  journal->directory = open(journal->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (journal->directory < 0) return kw_journal_fail(journal, error, "open the directory");
  journal->file = openat(journal->directory, "journal", O_RDWR | O_CLOEXEC | O_NOFOLLOW);
  const char *const in_use = "another process uses this directory";
  const char *fault = NULL;
  if (flock(journal->directory, LOCK_EX | LOCK_NB) != 0) { /* Plugins of earlier SDKs take only this lock. */
    fault = in_use;
  } else if (journal->file < 0 && kw_journal_finds_others(journal)) {
    fault = "contains files that this plugin did not write; use an empty directory";
  } else {
    (void)kw_journal_close_to_others(journal->directory);
    if (journal->file >= 0) (void)kw_journal_close_to_others(journal->file);
    journal->lock = openat(journal->directory, "LOCK", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (journal->lock >= 0 && flock(journal->lock, LOCK_EX | LOCK_NB) != 0) fault = in_use;
  }
  if (fault != NULL) {
    snprintf(error->text, sizeof error->text, "%.150s: %s", journal->path, fault);
    code = error->code = KW_FAILED_PRECONDITION;
    error->detail = KW_DETAIL_NONE;
    if (fault == in_use) error->detail = KW_DETAIL_DIRECTORY_LOCKED;
  } else if (journal->lock < 0) {
    code = kw_journal_fail(journal, error, "open LOCK");
  } else if (journal->file < 0) {
    code = kw_journal_rewrite(journal, NULL, NULL, error);
  } else if (fsync(journal->directory) != 0) { /* A rewrite may have been killed just after its rename. */
    code = kw_journal_fail(journal, error, "fsync the directory");
  } else {
    /* After a flush that failed, the page cache has what the disk never got. */
    const int is_clean =
        fdatasync(journal->file) == 0 && posix_fadvise(journal->file, 0, 0, POSIX_FADV_DONTNEED) == 0;
    code =
        is_clean ? kw_journal_replay(journal, records, error) : kw_journal_fail(journal, error, "fdatasync");
  }
  if (code != KW_OK) kw_journal_close(journal);
  return code;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_JOURNAL_H */
