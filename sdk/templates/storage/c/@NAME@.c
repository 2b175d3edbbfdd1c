/* SPDX-License-Identifier: Apache-2.0
 *
 * @NAME@: a storage engine that keeps all keys in memory, and a journal of the written batches on disk.
 *
 * A table is a sorted array of pairs. A view shares the arrays that existed when it was opened, and a
 * write copies a shared array. This suits about 100,000 keys. To wrap another store, replace struct table
 * and the functions that use it. keyway/kv_store.h defines each function and its thread.
 *
 * The data must fit in memory, and the member's memory limit does not bound it. The engine cannot open the directory of
 * another engine, so move existing data with a backup or by replacing members. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/host.h"
#include "keyway/journal.h"
#include "keyway/kv_store.h"

enum { KEY_BYTES_MAX = 64 << 10, VALUE_BYTES_MAX = 1 << 30, WASTE_BYTES_MAX = 64 << 20 };

struct pair { /* An immutable log entry. */
  atomic_size_t references;
  size_t key_bytes, value_bytes;
  uint8_t bytes[]; /* The key, followed by the value. */
};
struct table {
  atomic_size_t references;
  size_t count, capacity;
  struct pair *pairs[];
};
struct kw_kv_view {
  struct table *tables[KW_KV_TABLE_COUNT]; /* NULL means empty. */
};
struct kw_kv_cursor {
  struct table *table; /* The view keeps this alive. */
  size_t begin, end;   /* The remaining range. */
  bool is_descending;
};
/* The header of an operation in the journal. Its key and value follow. */
struct record_head {
  uint32_t kind, table, key_bytes, value_bytes;
};

struct store {
  kw_plugin plugin; /* Must be first, so that the pointers can be cast. */
  char *directory;
  kw_journal journal;              /* Used on the [store] thread. */
  atomic_uint_fast64_t live_bytes; /* Journal space that the live pairs need. */
  atomic_size_t views_open;
  pthread_mutex_t mutex; /* Guards the fields below. Only the [store] thread writes them, so it may read them without the lock. */
  struct kw_kv_view now;
};

static struct store *store_of(kw_plugin *plugin) { return (struct store *)plugin; }

/* ---- pairs and tables ---------------------------------------------------------------------------- */

static kw_slice key_of(const struct pair *pair) { return (kw_slice){pair->bytes, pair->key_bytes}; }
static kw_slice value_of(const struct pair *pair) {
  return (kw_slice){pair->bytes + pair->key_bytes, pair->value_bytes};
}
static size_t size_of(const struct pair *pair) {
  return 8 + sizeof(struct record_head) + pair->key_bytes + pair->value_bytes;
}

static int compare(kw_slice a, kw_slice b) {
  const size_t common = a.len < b.len ? a.len : b.len;
  const int order = common == 0 ? 0 : memcmp(a.ptr, b.ptr, common);
  return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

/* Returns the number of keys below `key`. */
static size_t rank_of(const struct table *table, kw_slice key) {
  size_t low = 0, high = table == NULL ? 0 : table->count;
  while (low < high) {
    const size_t middle = (low + high) / 2;
    if (compare(key_of(table->pairs[middle]), key) < 0) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low;
}
static bool has_at(const struct table *table, size_t rank, kw_slice key) {
  return table != NULL && rank < table->count && compare(key_of(table->pairs[rank]), key) == 0;
}

static void drop_pair(struct pair *pair) {
  if (atomic_fetch_sub(&pair->references, 1) == 1) free(pair);
}
static void drop_table(struct table *table) {
  if (table == NULL || atomic_fetch_sub(&table->references, 1) != 1) return;
  for (size_t i = 0; i < table->count; ++i) drop_pair(table->pairs[i]);
  free(table);
}

/* Copies the table if it is shared, and reserves space for `more` pairs. */
static bool prepare(struct table **place, size_t more) {
  struct table *const old = *place;
  const size_t count = old == NULL ? 0 : old->count;
  if (old != NULL && atomic_load(&old->references) == 1 && count + more <= old->capacity) return true;
  const size_t capacity = (count + more) * 3 / 2 + 8;
  struct table *const made = malloc(sizeof *made + capacity * sizeof made->pairs[0]);
  if (made == NULL) return false;
  atomic_init(&made->references, 1);
  made->count = count;
  made->capacity = capacity;
  for (size_t i = 0; i < count; ++i) {
    made->pairs[i] = old->pairs[i];
    atomic_fetch_add(&made->pairs[i]->references, 1);
  }
  drop_table(old);
  *place = made;
  return true;
}

/* Replaces the pairs from rank `begin` to `end` with `maybe_pair`. */
static void replace(struct store *store, struct table *table, size_t begin, size_t end,
                    struct pair *maybe_pair) {
  const size_t added = maybe_pair != NULL;
  for (size_t i = begin; i < end; ++i) {
    atomic_fetch_sub(&store->live_bytes, size_of(table->pairs[i]));
    drop_pair(table->pairs[i]);
  }
  memmove(&table->pairs[begin + added], &table->pairs[end], (table->count - end) * sizeof table->pairs[0]);
  table->count = table->count - (end - begin) + added;
  if (maybe_pair == NULL) return;
  table->pairs[begin] = maybe_pair;
  atomic_fetch_add(&store->live_bytes, size_of(maybe_pair));
}

/* ---- writing ------------------------------------------------------------------------------------- */

/* Decodes one operation and advances `record`. */
static kw_kv_op take_op(kw_slice *record) {
  struct record_head head;
  memcpy(&head, record->ptr, sizeof head);
  const uint8_t *const key = record->ptr + sizeof head;
  const size_t bytes = sizeof head + head.key_bytes + head.value_bytes;
  *record = (kw_slice){record->ptr + bytes, record->len - bytes};
  return (kw_kv_op){head.kind, head.table, {key, head.key_bytes}, {key + head.key_bytes, head.value_bytes}};
}
static size_t encode_op(const kw_kv_op *op, uint8_t *out) {
  const struct record_head head = {op->kind, op->table, (uint32_t)op->key.len, (uint32_t)op->value.len};
  memcpy(out, &head, sizeof head);
  memcpy(out + sizeof head, op->key.ptr, op->key.len);
  if (op->value.len != 0) memcpy(out + sizeof head + op->key.len, op->value.ptr, op->value.len);
  return sizeof head + op->key.len + op->value.len;
}

static struct pair *new_pair(const kw_kv_op *op) {
  struct pair *const made = malloc(sizeof *made + op->key.len + op->value.len);
  if (made == NULL) return NULL;
  atomic_init(&made->references, 1);
  made->key_bytes = op->key.len;
  made->value_bytes = op->value.len;
  memcpy(made->bytes, op->key.ptr, op->key.len);
  if (op->value.len != 0) memcpy(made->bytes + op->key.len, op->value.ptr, op->value.len);
  return made;
}

/* Applies a journal record completely or, if out of memory, not at all. */
static int32_t apply(void *self, kw_slice record) {
  struct store *const store = self;
  size_t puts[KW_KV_TABLE_COUNT] = {0}, count = 0, made = 0;
  for (kw_slice rest = record; rest.len != 0; ++count) {
    const kw_kv_op op = take_op(&rest);
    puts[op.table] += op.kind == KW_KV_PUT;
  }
  struct pair **const pairs = calloc(count + 1, sizeof *pairs);
  bool has_memory = pairs != NULL;
  for (kw_slice rest = record; has_memory && made < count; ++made) {
    const kw_kv_op op = take_op(&rest);
    has_memory = op.kind != KW_KV_PUT || (pairs[made] = new_pair(&op)) != NULL;
  }
  pthread_mutex_lock(&store->mutex);
  for (size_t i = 0; has_memory && i < KW_KV_TABLE_COUNT; ++i)
    has_memory = prepare(&store->now.tables[i], puts[i]);
  for (size_t i = 0; has_memory && i < count; ++i) {
    const kw_kv_op op = take_op(&record);
    struct table *const table = store->now.tables[op.table];
    const size_t begin = rank_of(table, op.key);
    const size_t range_end = op.value.len == 0 ? table->count : rank_of(table, op.value);
    const size_t end = op.kind == KW_KV_DELETE_RANGE ? range_end : begin + has_at(table, begin, op.key);
    if (begin <= end) replace(store, table, begin, end, pairs[i]);
  }
  pthread_mutex_unlock(&store->mutex);
  for (size_t i = 0; !has_memory && i < made; ++i) free(pairs[i]);
  free(pairs);
  return has_memory ? KW_OK : KW_RESOURCE_EXHAUSTED;
}

static int32_t write_batch(kw_plugin *plugin, const kw_kv_op *ops, size_t op_count, kw_error *error) {
  struct store *const store = store_of(plugin);
  size_t bytes = 0;
  for (size_t i = 0; i < op_count; ++i) {
    if (ops[i].kind > KW_KV_DELETE_RANGE || ops[i].table >= KW_KV_TABLE_COUNT || ops[i].key.len == 0 ||
        ops[i].key.len > KEY_BYTES_MAX || ops[i].value.len > VALUE_BYTES_MAX) {
      return kw_fail(error, KW_INVALID_ARGUMENT,
                     "write: invalid kind, table, key size or value size");
    }
    bytes += sizeof(struct record_head) + ops[i].key.len + ops[i].value.len;
  }
  uint8_t *const record = malloc(bytes + 1);
  if (record == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "write: out of memory");
  for (size_t i = 0, at = 0; i < op_count; ++i) at += encode_op(&ops[i], record + at);
  int32_t code = kw_journal_append(&store->journal, (kw_slice){record, bytes}, error);
  if (code == KW_OK && apply(store, (kw_slice){record, bytes}) != KW_OK) {
    code = kw_fail(error, KW_RESOURCE_EXHAUSTED, "write: out of memory");
  }
  free(record);
  return code;
}

static int32_t append_all(void *self, kw_journal *next, kw_error *error) {
  const struct store *const store = self;
  int32_t code = KW_OK;
  for (uint32_t i = 0; i < KW_KV_TABLE_COUNT; ++i) {
    const struct table *const table = store->now.tables[i];
    for (size_t j = 0; code == KW_OK && table != NULL && j < table->count; ++j) {
      const kw_kv_op op = {KW_KV_PUT, i, key_of(table->pairs[j]), value_of(table->pairs[j])};
      uint8_t *const record = malloc(size_of(table->pairs[j]));
      if (record == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "sync: out of memory");
      code = kw_journal_append(next, (kw_slice){record, encode_op(&op, record)}, error);
      free(record);
    }
  }
  return code;
}

static int32_t sync_journal(kw_plugin *plugin, kw_error *error) {
  struct store *const store = store_of(plugin);
  const bool is_wasteful =
      kw_journal_bytes(&store->journal) > 2 * atomic_load(&store->live_bytes) + WASTE_BYTES_MAX;
  return is_wasteful ? kw_journal_rewrite(&store->journal, append_all, store, error)
                     : kw_journal_sync(&store->journal, error);
}

/* ---- reading ------------------------------------------------------------------------------------- */

static int32_t view_open(kw_plugin *plugin, kw_kv_view **out, kw_error *error) {
  struct store *const store = store_of(plugin);
  *out = malloc(sizeof **out);
  if (*out == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "view_open: out of memory");
  pthread_mutex_lock(&store->mutex);
  **out = store->now;
  for (size_t i = 0; i < KW_KV_TABLE_COUNT; ++i) {
    if (store->now.tables[i] != NULL) atomic_fetch_add(&store->now.tables[i]->references, 1);
  }
  pthread_mutex_unlock(&store->mutex);
  atomic_fetch_add(&store->views_open, 1);
  return KW_OK;
}
static void view_close(kw_plugin *plugin, kw_kv_view *view) {
  for (size_t i = 0; i < KW_KV_TABLE_COUNT; ++i) drop_table(view->tables[i]);
  free(view);
  atomic_fetch_sub(&store_of(plugin)->views_open, 1);
}

static int32_t get(kw_plugin *plugin, kw_kv_view *view, uint32_t table, const kw_slice *keys,
                   size_t key_count, kw_slice *values, kw_error *error) {
  (void)plugin;
  if (table >= KW_KV_TABLE_COUNT) return kw_fail(error, KW_INVALID_ARGUMENT, "get: no such table");
  for (size_t i = 0; i < key_count; ++i) {
    const size_t rank = rank_of(view->tables[table], keys[i]);
    const bool is_there = has_at(view->tables[table], rank, keys[i]);
    values[i] = is_there ? value_of(view->tables[table]->pairs[rank]) : (kw_slice){NULL, 0};
  }
  return KW_OK;
}

static int32_t cursor_open(kw_plugin *plugin, kw_kv_view *view, uint32_t table, kw_slice begin, kw_slice end,
                           uint32_t descending, kw_kv_cursor **out, kw_error *error) {
  (void)plugin;
  if (table >= KW_KV_TABLE_COUNT) return kw_fail(error, KW_INVALID_ARGUMENT, "cursor_open: no such table");
  struct table *const pairs = view->tables[table];
  const size_t count = pairs == NULL ? 0 : pairs->count;
  *out = malloc(sizeof **out);
  if (*out == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "cursor_open: out of memory");
  **out = (kw_kv_cursor){pairs, rank_of(pairs, begin), end.len == 0 ? count : rank_of(pairs, end),
                         descending != 0};
  return KW_OK;
}
static int32_t cursor_next(kw_plugin *plugin, kw_kv_cursor *cursor, kw_kv_pair *pairs, size_t capacity,
                           size_t *count, kw_error *error) {
  (void)plugin, (void)error;
  for (*count = 0; *count < capacity && cursor->begin < cursor->end; ++*count) {
    const struct pair *const pair =
        cursor->table->pairs[cursor->is_descending ? --cursor->end : cursor->begin++];
    pairs[*count] = (kw_kv_pair){key_of(pair), value_of(pair)};
  }
  return KW_OK;
}
static void cursor_close(kw_plugin *plugin, kw_kv_cursor *cursor) {
  (void)plugin;
  free(cursor);
}

static int32_t stats(kw_plugin *plugin, kw_kv_stats *out, kw_error *error) {
  (void)error;
  out->disk_bytes = kw_journal_bytes(&store_of(plugin)->journal);
  out->live_bytes = atomic_load(&store_of(plugin)->live_bytes);
  out->views_open = atomic_load(&store_of(plugin)->views_open);
  return KW_OK;
}

static const kw_kv_store TABLE = {.size = sizeof(kw_kv_store),
                                  .caps = KW_KV_CAP_PINNED_CURSOR,
                                  .key_bytes_max = KEY_BYTES_MAX,
                                  .value_bytes_max = VALUE_BYTES_MAX,
                                  .write = write_batch,
                                  .sync = sync_journal,
                                  .view_open = view_open,
                                  .view_close = view_close,
                                  .get = get,
                                  .cursor_open = cursor_open,
                                  .cursor_next = cursor_next,
                                  .cursor_close = cursor_close,
                                  .stats = stats};

/* ---- the plugin ---------------------------------------------------------------------------------- */

static void stop(kw_plugin *plugin) {
  struct store *const store = store_of(plugin);
  for (size_t i = 0; i < KW_KV_TABLE_COUNT; ++i) drop_table(store->now.tables[i]);
  memset(&store->now, 0, sizeof store->now);
  kw_journal_close(&store->journal);
}
static int32_t start(kw_plugin *plugin, kw_error *error) {
  struct store *const store = store_of(plugin);
  const kw_writer records = {store, apply};
  const int32_t code = kw_journal_open(&store->journal, store->directory, &records, error);
  if (code != KW_OK) stop(plugin);
  return code;
}
static void destroy(kw_plugin *plugin) {
  pthread_mutex_destroy(&store_of(plugin)->mutex);
  free(store_of(plugin)->directory);
  free(plugin);
}
static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  (void)plugin;
  return strcmp(interface_id, KW_KV_STORE) == 0 ? &TABLE : NULL;
}

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  (void)host;
  struct store *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  for (size_t i = 0; i < item_count;
       ++i) { /* The host has checked that the only option is set. */
    if (strcmp(items[i].key, "dir") == 0)
      made->directory = strndup((const char *)items[i].value.ptr, items[i].value.len);
  }
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  pthread_mutex_init(&made->mutex, NULL);
  *out = &made->plugin;
  return KW_OK;
}

static const kw_config_field FIELDS[] = {{"dir", "path", NULL, "Directory of the store, created if missing."}};

KW_PLUGIN(PLUGIN_ID, "@NAME@", "0.1.0", "Apache-2.0", "alpha", (KW_KV_STORE), (KW_LOG), .fields = FIELDS,
          .field_count = 1, .create = create)
