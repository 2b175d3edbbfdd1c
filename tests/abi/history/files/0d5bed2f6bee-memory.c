/* SPDX-License-Identifier: Apache-2.0
 *
 * storage-memory: keyway.kv-store/1 in memory alone.
 *
 * Each table is a treap: a search tree by key that is a heap by random priority, so that it stays flat by itself. A node
 * that a view can reach never changes. A write copies the nodes on its way down and then puts the new root into the
 * place of the old one; a view is a reference to each root of its moment. Nodes and pairs are freed by whoever drops
 * the last reference. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "keyway/entry.h"
#include "keyway/error.h"
#include "keyway/kv_store.h"

enum {
  KEY_BYTES_MAX = 511, /* The kernel has no longer ones. */
  VALUE_BYTES_MAX = 1 << 30,
  SPARE_NODES =
      1024 /* More than one operation copies: many times the depth of a treap of billions of keys. */
};

/* One key and its value. Never changes. */
struct pair {
  atomic_size_t references;
  uint32_t priority;
  size_t key_bytes, value_bytes;
  uint8_t bytes[]; /* of the key, then of the value */
};

struct node {
  atomic_size_t references;
  struct node *left, *right; /* Both are references. */
  struct pair *pair;
};

/* The tables as of one moment. */
struct kw_kv_view {
  struct node *roots[KW_KV_TABLE_COUNT]; /* References. */
};

struct store {
  kw_plugin plugin; /* First, so that its address is the store's. */
  atomic_uint_fast64_t bytes, views;
  pthread_mutex_t mutex; /* Guards `now`. */
  struct kw_kv_view now;
  struct node *spares; /* [store] Of `left`. Taken, so that a write that began has the memory to end. */
  size_t spare_count;
  uint64_t random; /* [store] */
};

struct kw_kv_cursor {
  const struct node *root;
  bool is_descending;
  int past;            /* 1: the pair at `begin` was given already */
  kw_slice begin, end; /* What is left. */
  uint8_t bounds[];
};

static struct store *store_of(kw_plugin *plugin) { return (struct store *)plugin; }

/* ---- pairs and nodes ---------------------------------------------------------------------------- */

static kw_slice key_of(const struct pair *pair) { return (kw_slice){pair->bytes, pair->key_bytes}; }
static kw_slice value_of(const struct pair *pair) {
  return (kw_slice){pair->bytes + pair->key_bytes, pair->value_bytes};
}
static size_t size_of(const struct pair *pair) { return sizeof *pair + pair->key_bytes + pair->value_bytes; }

/* -1, 0 or 1. */
static int compare(kw_slice a, kw_slice b) {
  const size_t common = a.len < b.len ? a.len : b.len;
  const int order = common == 0 ? 0 : memcmp(a.ptr, b.ptr, common);
  return order != 0 ? (order > 0) - (order < 0) : (a.len > b.len) - (a.len < b.len);
}

static struct node *share(struct node *tree) {
  if (tree != NULL) atomic_fetch_add_explicit(&tree->references, 1, memory_order_relaxed);
  return tree;
}

static void drop(struct store *store, struct node *tree) {
  while (tree != NULL && atomic_fetch_sub_explicit(&tree->references, 1, memory_order_acq_rel) == 1) {
    drop(store, tree->left);
    if (atomic_fetch_sub_explicit(&tree->pair->references, 1, memory_order_acq_rel) == 1) {
      atomic_fetch_sub(&store->bytes, size_of(tree->pair));
      free(tree->pair);
    }
    struct node *const right = tree->right;
    free(tree);
    atomic_fetch_sub(&store->bytes, sizeof(struct node));
    tree = right;
  }
}

static void share_all(struct kw_kv_view *view) {
  for (size_t i = 0; i < KW_KV_TABLE_COUNT; ++i) share(view->roots[i]);
}

static void drop_all(struct store *store, struct kw_kv_view *view) {
  for (size_t i = 0; i < KW_KV_TABLE_COUNT; ++i) drop(store, view->roots[i]);
}

static bool fill_spares(struct store *store) {
  for (; store->spare_count < SPARE_NODES; ++store->spare_count) {
    struct node *const spare = malloc(sizeof *spare);
    if (spare == NULL) return false;
    spare->left = store->spares;
    store->spares = spare;
  }
  return true;
}

static struct node *new_node(struct store *store, struct node *left, struct node *right, struct pair *pair) {
  struct node *const made = store->spares;
  store->spares = made->left;
  store->spare_count -= 1;
  made->left = left;
  made->right = right;
  made->pair = pair;
  atomic_init(&made->references, 1);
  atomic_fetch_add(&store->bytes, sizeof(struct node));
  return made;
}

/* ---- trees. Each function takes over the references that it is given, and gives some back. --------- */

/* The same node if nobody else can reach it, else a copy. */
static struct node *own(struct store *store, struct node *tree) {
  if (atomic_load_explicit(&tree->references, memory_order_acquire) == 1) return tree;
  atomic_fetch_add_explicit(&tree->pair->references, 1, memory_order_relaxed);
  struct node *const copy = new_node(store, share(tree->left), share(tree->right), tree->pair);
  drop(store, tree);
  return copy;
}

/* Keys below `key` go to *low, those above it to *high; the key itself to *low if `with_key` is 1, not 0. */
static void split(struct store *store, struct node *tree, kw_slice key, int with_key, struct node **low,
                  struct node **high) {
  if (tree == NULL) {
    *low = *high = NULL;
    return;
  }
  tree = own(store, tree);
  if (compare(key_of(tree->pair), key) < with_key) {
    *low = tree;
    split(store, tree->right, key, with_key, &tree->right, high);
  } else {
    *high = tree;
    split(store, tree->left, key, with_key, low, &tree->left);
  }
}

/* Every key of `low` is below those of `high`. */
static struct node *join(struct store *store, struct node *low, struct node *high) {
  if (low == NULL || high == NULL) return low == NULL ? high : low;
  if (low->pair->priority > high->pair->priority) {
    low = own(store, low);
    low->right = join(store, low->right, high);
    return low;
  }
  high = own(store, high);
  high->left = join(store, low, high->left);
  return high;
}

/* ---- writing ------------------------------------------------------------------------------------- */

static struct node *new_pair(struct store *store, const kw_kv_op *op) {
  struct pair *const made = malloc(sizeof *made + op->key.len + op->value.len);
  if (made == NULL) return NULL;
  atomic_init(&made->references, 1);
  store->random = store->random * 6364136223846793005u + 1442695040888963407u;
  made->priority = (uint32_t)(store->random >> 32);
  made->key_bytes = op->key.len;
  made->value_bytes = op->value.len;
  memcpy(made->bytes, op->key.ptr, op->key.len);
  if (op->value.len != 0) memcpy(made->bytes + op->key.len, op->value.ptr, op->value.len);
  atomic_fetch_add(&store->bytes, size_of(made));
  return new_node(store, NULL, NULL, made);
}

static bool apply(struct store *store, const kw_kv_op *op, struct node **root) {
  if (!fill_spares(store)) return false;
  struct node *added = NULL, *low, *gone, *high;
  if (op->kind == KW_KV_PUT && (added = new_pair(store, op)) == NULL) return false;
  split(store, *root, op->key, 0, &low, &high);
  if (op->kind != KW_KV_DELETE_RANGE) {
    split(store, high, op->key, 1, &gone, &high);
  } else if (op->value.len != 0) {
    split(store, high, op->value, 0, &gone, &high);
  } else {
    gone = high;
    high = NULL;
  }
  drop(store, gone);
  *root = join(store, join(store, low, added), high);
  return true;
}

static int32_t write_batch(kw_plugin *plugin, const kw_kv_op *ops, size_t op_count, kw_error *error) {
  struct store *const store = store_of(plugin);
  for (size_t i = 0; i < op_count; ++i) {
    if (ops[i].kind > KW_KV_DELETE_RANGE || ops[i].table >= KW_KV_TABLE_COUNT || ops[i].key.len == 0 ||
        ops[i].key.len > KEY_BYTES_MAX || ops[i].value.len > VALUE_BYTES_MAX) {
      return kw_fail(error, KW_INVALID_ARGUMENT,
                     "write: a kind, a table, a key or a value is out of its limits");
    }
  }
  struct kw_kv_view next = store->now, old;
  share_all(&next);
  size_t applied = 0;
  while (applied < op_count && apply(store, &ops[applied], &next.roots[ops[applied].table])) applied += 1;
  if (applied == op_count) {
    pthread_mutex_lock(&store->mutex);
    old = store->now;
    store->now = next;
    pthread_mutex_unlock(&store->mutex);
  } else {
    old = next;
  }
  drop_all(store, &old);
  return applied == op_count ? KW_OK : kw_fail(error, KW_RESOURCE_EXHAUSTED, "write: out of memory");
}

/* There is nothing that could be kept: KW_KV_CAP_VOLATILE says so. */
static int32_t sync_nothing(kw_plugin *plugin, kw_error *error) { return KW_OK; }

/* ---- reading ------------------------------------------------------------------------------------- */

static int32_t view_open(kw_plugin *plugin, kw_kv_view **out, kw_error *error) {
  struct store *const store = store_of(plugin);
  kw_kv_view *const view = malloc(sizeof *view);
  if (view == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "view_open: out of memory");
  pthread_mutex_lock(&store->mutex);
  *view = store->now;
  share_all(view);
  pthread_mutex_unlock(&store->mutex);
  atomic_fetch_add(&store->views, 1);
  *out = view;
  return KW_OK;
}

static void view_close(kw_plugin *plugin, kw_kv_view *view) {
  drop_all(store_of(plugin), view);
  free(view);
  atomic_fetch_sub(&store_of(plugin)->views, 1);
}

static int32_t get(kw_plugin *plugin, kw_kv_view *view, uint32_t table, const kw_slice *keys,
                   size_t key_count, kw_slice *values, kw_error *error) {
  if (table >= KW_KV_TABLE_COUNT) return kw_fail(error, KW_INVALID_ARGUMENT, "get: no such table");
  for (size_t i = 0; i < key_count; ++i) {
    const struct node *at = view->roots[table];
    int order = 0;
    while (at != NULL && (order = compare(keys[i], key_of(at->pair))) != 0) {
      at = order < 0 ? at->left : at->right;
    }
    values[i] = at == NULL ? (kw_slice){NULL, 0} : value_of(at->pair);
  }
  return KW_OK;
}

static int32_t cursor_open(kw_plugin *plugin, kw_kv_view *view, uint32_t table, kw_slice begin, kw_slice end,
                           uint32_t descending, kw_kv_cursor **out, kw_error *error) {
  if (table >= KW_KV_TABLE_COUNT) return kw_fail(error, KW_INVALID_ARGUMENT, "cursor_open: no such table");
  kw_kv_cursor *const cursor = malloc(sizeof *cursor + begin.len + end.len);
  if (cursor == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "cursor_open: out of memory");
  if (begin.len != 0) memcpy(cursor->bounds, begin.ptr, begin.len);
  if (end.len != 0) memcpy(cursor->bounds + begin.len, end.ptr, end.len);
  cursor->root = view->roots[table];
  cursor->is_descending = descending != 0;
  cursor->past = 0;
  cursor->begin = (kw_slice){cursor->bounds, begin.len};
  cursor->end = (kw_slice){cursor->bounds + begin.len, end.len};
  *out = cursor;
  return KW_OK;
}

/* Adds what the tree has within the cursor's bounds, in its order, up to `capacity`. */
static void collect(const kw_kv_cursor *cursor, const struct node *tree, kw_kv_pair *pairs, size_t capacity,
                    size_t *count) {
  if (tree == NULL || *count == capacity) return;
  const bool is_after_begin = compare(key_of(tree->pair), cursor->begin) >= cursor->past;
  const bool is_before_end = cursor->end.len == 0 || compare(key_of(tree->pair), cursor->end) < 0;
  const bool down = cursor->is_descending;
  if (down ? is_before_end : is_after_begin) {
    collect(cursor, down ? tree->right : tree->left, pairs, capacity, count);
  }
  if (is_after_begin && is_before_end && *count < capacity) {
    pairs[(*count)++] = (kw_kv_pair){key_of(tree->pair), value_of(tree->pair)};
  }
  if (down ? is_after_begin : is_before_end) {
    collect(cursor, down ? tree->left : tree->right, pairs, capacity, count);
  }
}

static int32_t cursor_next(kw_plugin *plugin, kw_kv_cursor *cursor, kw_kv_pair *pairs, size_t capacity,
                           size_t *count, kw_error *error) {
  *count = 0;
  collect(cursor, cursor->root, pairs, capacity, count);
  if (*count == 0) return KW_OK;
  const kw_slice last = pairs[*count - 1].key; /* The view keeps it. */
  if (cursor->is_descending) {
    cursor->end = last;
  } else {
    cursor->begin = last;
    cursor->past = 1;
  }
  return KW_OK;
}

static void cursor_close(kw_plugin *plugin, kw_kv_cursor *cursor) { free(cursor); }

static int32_t stats(kw_plugin *plugin, kw_kv_stats *out, kw_error *error) {
  out->disk_bytes = out->live_bytes = atomic_load(&store_of(plugin)->bytes); /* What the quota counts. */
  out->views_open = atomic_load(&store_of(plugin)->views);
  return KW_OK;
}

/* ---- the plugin ---------------------------------------------------------------------------------- */

static const kw_kv_store TABLE = {
    .size = sizeof(kw_kv_store),
    .caps = KW_KV_CAP_PINNED_CURSOR | KW_KV_CAP_VOLATILE,
    .key_bytes_max = KEY_BYTES_MAX,
    .value_bytes_max = VALUE_BYTES_MAX,
    .write = write_batch,
    .sync = sync_nothing,
    .view_open = view_open,
    .view_close = view_close,
    .get = get,
    .cursor_open = cursor_open,
    .cursor_next = cursor_next,
    .cursor_close = cursor_close,
    .stats = stats,
};

static int32_t start(kw_plugin *plugin, kw_error *error) { return KW_OK; }

/* Views are closed by now. */
static void stop(kw_plugin *plugin) {
  struct store *const store = store_of(plugin);
  drop_all(store, &store->now);
  store->now = (struct kw_kv_view){0};
  for (; store->spare_count != 0; --store->spare_count) {
    struct node *const spare = store->spares;
    store->spares = spare->left;
    free(spare);
  }
}

static void destroy(kw_plugin *plugin) {
  pthread_mutex_destroy(&store_of(plugin)->mutex);
  free(plugin);
}

static const void *interface_of(kw_plugin *plugin, const char *interface_id) {
  return strcmp(interface_id, KW_KV_STORE) == 0 ? &TABLE : NULL;
}

static int32_t create(const kw_host *host, const kw_config_item *items, size_t item_count, kw_plugin **out,
                      kw_error *error) {
  struct store *const made = calloc(1, sizeof *made);
  if (made == NULL) return kw_fail(error, KW_RESOURCE_EXHAUSTED, "create: out of memory");
  made->plugin = (kw_plugin){sizeof(kw_plugin), 0, made, start, stop, destroy, interface_of};
  pthread_mutex_init(&made->mutex, NULL);
  *out = &made->plugin;
  return KW_OK;
}

KW_PLUGIN(org_example_memory, "org.example.storage-memory", "0.1.0", "Apache-2.0", "beta", (KW_KV_STORE), (),
          .create = create)
