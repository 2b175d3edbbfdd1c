/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: a member's Raft log. The kernel truncates the log regularly, so all entries fit in memory. Every
 * change is appended to a journal on disk and fsynced. keyway/log_store.h defines each function and its
 * thread. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"
#include "keyway/journal.h"
#include "keyway/log_store.h"

enum { WASTE_BYTES_MAX = 64 << 20 };

struct entry { /* An immutable log entry. */
  atomic_size_t references;
  kw_log_entry head; /* The data follows the struct. */
  uint8_t data[];
};

/* The header of a journal record. `entry_count` entries follow, each a kw_log_entry and its data. */
struct change {
  kw_hard_state hard_state;
  uint64_t first, base_term; /* Entries below this index are dropped. */
  uint64_t last_kept;        /* Entries above this index are dropped. */
  uint64_t entry_count;
};

struct log {
  kw_plugin plugin; /* Must be first, so that the pointers can be cast. */
  char *directory;
  kw_journal journal;    /* Used on the [log] thread. */
  pthread_mutex_t mutex; /* Guards the fields below. Only the [log] thread writes them, so it may read them without the lock. */
  struct change now;
  struct entry **entries; /* Starts at index now.first. */
  size_t count, capacity;
  uint64_t live_bytes;
};

/* The result of read(), valid until it is released. */
struct batch {
  kw_log_batch batch; /* Must be first, so that the pointers can be cast. */
  struct entry **held;
  kw_log_entry listed[];
};

static struct log *log_of(kw_plugin *plugin) { return (struct log *)plugin; }
static uint64_t last_of(const struct log *log) { return log->now.first + log->count - 1; }

static void drop(struct entry *entry) {
  if (atomic_fetch_sub(&entry->references, 1) == 1) free(entry);
}

/* ---- changes ------------------------------------------------------------------------------------- */

/* Decodes the next entry and advances `record`. Returns NULL if out of memory. */
static struct entry *take_entry(kw_slice *record) {
  kw_log_entry head;
  memcpy(&head, record->ptr, sizeof head);
  struct entry *const made = malloc(sizeof *made + head.data.len);
  if (made == NULL) return NULL;
  atomic_init(&made->references, 1);
  if (head.data.len != 0) memcpy(made->data, record->ptr + sizeof head, head.data.len);
  head.data.ptr = made->data;
  made->head = head;
  *record = (kw_slice){record->ptr + sizeof head + head.data.len, record->len - sizeof head - head.data.len};
  return made;
}

static void remove_entries(struct log *log, size_t begin, size_t end) {
  for (size_t i = begin; i < end; ++i) {
    log->live_bytes -= sizeof(kw_log_entry) + log->entries[i]->head.data.len;
    drop(log->entries[i]);
  }
  memmove(log->entries + begin, log->entries + end, (log->count - end) * sizeof *log->entries);
  log->count -= end - begin;
}

/* Applies a journal record completely or, if out of memory, not at all. */
static int32_t apply(void *self, kw_slice record) {
  struct log *const log = self;
  struct change change;
  memcpy(&change, record.ptr, sizeof change);
  record = (kw_slice){record.ptr + sizeof change, record.len - sizeof change};
  struct entry **const added = calloc(change.entry_count + 1, sizeof *added);
  size_t made = 0;
  while (added != NULL && made < change.entry_count && (added[made] = take_entry(&record)) != NULL) ++made;

  pthread_mutex_lock(&log->mutex);
  int has_memory = added != NULL && made == change.entry_count;
  if (has_memory && log->count + made > log->capacity) {
    const size_t capacity = (log->count + made) * 2;
    struct entry **const grown = realloc(log->entries, capacity * sizeof *grown);
    has_memory = grown != NULL;
    if (has_memory) log->entries = grown, log->capacity = capacity;
  }
  if (has_memory) {
    const uint64_t kept = change.last_kept < log->now.first ? 0 : change.last_kept - log->now.first + 1;
    if (kept < log->count) remove_entries(log, kept, log->count);
    const uint64_t cut = change.first < log->now.first ? 0 : change.first - log->now.first;
    remove_entries(log, 0, cut < log->count ? cut : log->count);
    log->now = change;
    log->now.entry_count = 0;
    for (size_t i = 0; i < made; ++i) {
      log->live_bytes += sizeof(kw_log_entry) + added[i]->head.data.len;
      log->entries[log->count++] = added[i];
    }
  }
  pthread_mutex_unlock(&log->mutex);
  for (size_t i = 0; !has_memory && i < made; ++i) free(added[i]);
  free(added);
  return has_memory ? KW_OK : KW_RESOURCE_EXHAUSTED;
}

/* Encodes a journal record, which the caller frees. `out->ptr` is NULL if out of memory. */
static kw_slice encode(const struct change *change, const kw_log_entry *entries) {
  size_t bytes = sizeof *change;
  for (size_t i = 0; i < change->entry_count; ++i) bytes += sizeof *entries + entries[i].data.len;
  uint8_t *const record = malloc(bytes), *at = record;
  if (record == NULL) return (kw_slice){NULL, 0};
  memcpy(at, change, sizeof *change);
  at += sizeof *change;
  for (size_t i = 0; i < change->entry_count; ++i) {
    kw_log_entry head = entries[i];
    head.data.ptr = NULL;
    memcpy(at, &head, sizeof head);
    if (head.data.len != 0) memcpy(at + sizeof head, entries[i].data.ptr, head.data.len);
    at += sizeof head + head.data.len;
  }
  return (kw_slice){record, bytes};
}

static int32_t append_encoded(kw_journal *journal, const struct change *change, const kw_log_entry *entries,
                              kw_slice *record, kw_error *error) {
  *record = encode(change, entries);
  if (record->ptr == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "out of memory");
  return kw_journal_append(journal, *record, error);
}

static int32_t append_all(void *self, kw_journal *next, kw_error *error) {
  const struct log *const log = self;
  struct change change = log->now;
  kw_slice record;
  change.last_kept = change.first - 1;
  int32_t code = append_encoded(next, &change, NULL, &record, error);
  free((void *)record.ptr);
  change.entry_count = 1;
  for (size_t i = 0; code == KW_OK && i < log->count; ++i) {
    change.last_kept = log->entries[i]->head.index - 1;
    code = append_encoded(next, &change, &log->entries[i]->head, &record, error);
    free((void *)record.ptr);
  }
  return code;
}

/* The change is durable on return. The kernel batches the entries that arrive in the meantime. */
static int32_t keep(struct log *log, const struct change *change, const kw_log_entry *entries,
                    kw_completion *completion) {
  kw_error error = {.size = sizeof error};
  kw_slice record;
  int32_t code = append_encoded(&log->journal, change, entries, &record, &error);
  if (code == KW_OK) code = kw_journal_sync(&log->journal, &error);
  if (code == KW_OK && apply(log, record) != KW_OK) {
    code = kw_fail(&error, KW_RESOURCE_EXHAUSTED, "out of memory");
  }
  free((void *)record.ptr);
  if (code == KW_OK && kw_journal_bytes(&log->journal) > 2 * log->live_bytes + WASTE_BYTES_MAX) {
    code = kw_journal_rewrite(&log->journal, append_all, log, &error);
  }
  return code == KW_OK ? KW_OK : kw_refuse(completion, code, error.text);
}

/* ---- keyway.log-store/1 -------------------------------------------------------------------------- */

static int32_t recover(kw_plugin *plugin, kw_hard_state *hard_state, kw_log_bounds *bounds, kw_error *error) {
  const struct log *const log = log_of(plugin);
  (void)error;
  *hard_state = log->now.hard_state;
  *bounds = (kw_log_bounds){log->now.first, last_of(log), log->now.base_term};
  return KW_OK;
}
static int32_t append(kw_plugin *plugin, const kw_log_entry *entries, size_t entry_count,
                      const kw_hard_state *hard_state, kw_completion *completion) {
  struct change change = log_of(plugin)->now;
  if (hard_state != NULL) change.hard_state = *hard_state;
  change.last_kept = entry_count == 0 ? last_of(log_of(plugin)) : entries[0].index - 1;
  change.entry_count = entry_count;
  return keep(log_of(plugin), &change, entries, completion);
}
static int32_t truncate_prefix(kw_plugin *plugin, uint64_t first_kept, kw_completion *completion) {
  const struct log *const log = log_of(plugin);
  struct change change = log->now;
  if (first_kept <= change.first) return KW_OK;
  change.base_term = log->entries[first_kept - 1 - change.first]->head.term;
  change.first = first_kept;
  change.last_kept = last_of(log);
  return keep(log_of(plugin), &change, NULL, completion);
}
static int32_t reset(kw_plugin *plugin, uint64_t base_index, uint64_t base_term, kw_completion *completion) {
  struct change change = log_of(plugin)->now;
  change.first = base_index + 1;
  change.base_term = base_term;
  change.last_kept = base_index;
  return keep(log_of(plugin), &change, NULL, completion);
}

static void release(kw_log_batch *self) {
  struct batch *const batch = (struct batch *)self;
  for (size_t i = 0; i < self->entry_count; ++i) drop(batch->held[i]);
  free(batch->held);
  free(batch);
}
static int32_t read_entries(kw_plugin *plugin, uint64_t begin, uint64_t end, uint64_t bytes_max,
                            kw_log_batch **out, kw_error *error) {
  struct log *const log = log_of(plugin);
  pthread_mutex_lock(&log->mutex);
  const uint64_t first = log->now.first, last = last_of(log);
  const size_t count_max = begin < first || begin > last ? 0 : (end <= last ? end : last + 1) - begin;
  struct batch *const batch =
      count_max == 0 ? NULL : malloc(sizeof *batch + count_max * sizeof batch->listed[0]);
  struct entry **const held = batch == NULL ? NULL : malloc(count_max * sizeof *held);
  size_t count = 0;
  for (uint64_t bytes = 0; held != NULL && count < count_max; ++count) {
    struct entry *const entry = log->entries[begin - first + count];
    bytes += entry->head.data.len;
    if (count != 0 && bytes > bytes_max) break;
    atomic_fetch_add(&entry->references, 1);
    held[count] = entry;
    batch->listed[count] = entry->head;
  }
  pthread_mutex_unlock(&log->mutex);
  if (count_max == 0) return kw_fail(error, KW_OUT_OF_RANGE, "read: the log has no such entry");
  if (held == NULL) {
    free(batch);
    return kw_fail(error, KW_RESOURCE_EXHAUSTED, "read: out of memory");
  }
  batch->batch = (kw_log_batch){sizeof batch->batch, 0, batch->listed, count, release};
  batch->held = held;
  *out = &batch->batch;
  return KW_OK;
}

static const kw_log_store TABLE = {.size = sizeof(kw_log_store),
                                   .recover = recover,
                                   .append = append,
                                   .read = read_entries,
                                   .truncate_prefix = truncate_prefix,
                                   .reset = reset};

/* ---- the plugin ---------------------------------------------------------------------------------- */

static void stop(kw_plugin *plugin) { kw_journal_close(&log_of(plugin)->journal); }
static int32_t start(kw_plugin *plugin, kw_error *error) {
  const kw_writer records = {plugin, apply};
  return kw_journal_open(&log_of(plugin)->journal, log_of(plugin)->directory, &records, error);
}
static void destroy(kw_plugin *plugin) {
  struct log *const log = log_of(plugin);
  remove_entries(log, 0, log->count);
  pthread_mutex_destroy(&log->mutex);
  free(log->entries);
  free(log->directory);
  free(log);
}
static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  (void)plugin;
  return strcmp(interface_id, KW_LOG_STORE) == 0 ? &TABLE : NULL;
}

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  (void)host;
  struct log *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  for (size_t i = 0; i < item_count;
       ++i) { /* The host has checked that the only option is set. */
    if (strcmp(items[i].key, "dir") == 0)
      made->directory = strndup((const char *)items[i].value.ptr, items[i].value.len);
  }
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  made->now.first = 1;
  pthread_mutex_init(&made->mutex, NULL);
  *out = &made->plugin;
  return KW_OK;
}

static const kw_config_field FIELDS[] = {{"dir", "path", NULL, "Directory of the log, created if missing."}};

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_LOG_STORE), (KW_LOG), .fields = FIELDS,
          .field_count = 1, .create = create)
