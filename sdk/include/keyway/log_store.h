/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.log-store/1: the durable Raft log and hard state of one member.
 *
 * The log is the consecutive run of entries [first, last]; `base_term` is the term of entry first-1.
 * The log is empty when first == last + 1.
 *
 * What to expect: entries of up to 4 MiB of data, or 33 MiB in a cluster that is configured for large requests, of
 * which one append may have many; an append of a hard state alone.
 * Once an append, truncate_prefix or reset has failed none is called again: the node ends, and its next start reads
 * what is there. A read that meets damage answers DATA_LOSS, and the member sends a snapshot instead of these entries;
 * any other error is taken for entries that were dropped meanwhile. */
#ifndef KEYWAY_LOG_STORE_H
#define KEYWAY_LOG_STORE_H

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_LOG_STORE "keyway.log-store/1"

typedef struct kw_log_entry {
  uint64_t index, term;
  uint32_t kind;   /* opaque to the store */
  uint32_t crc32c; /* of `data`; computed by the kernel, verified by it after read() */
  kw_slice data;
} kw_log_entry;

/* Raft paper, figure 2, "persistent state", and the commit index. All three fields must be durable: after a restart,
 * `commit` decides which membership changes are in effect, and an older value can elect two leaders in one term. */
typedef struct kw_hard_state {
  uint64_t term, vote, commit;
} kw_hard_state;

typedef struct kw_log_bounds {
  uint64_t first, last, base_term;
} kw_log_bounds;

enum {
  /* What was promised by this log does not matter any more: the member begins a new cluster. salvage() then does
   * not fail for damage, hard_state and last are the newest that are left, and bounds has the entries behind the
   * base up to the damage, which read() gives without a rebuild(). */
  KW_LOG_SALVAGE_REST = 1
};

/* What a damaged log proves. */
typedef struct kw_log_salvage {
  uint32_t size, flags;     /* set by the caller */
  kw_hard_state hard_state; /* the newest that was durable */
  uint64_t last, last_term; /* the last entry that was durable then; {0, 0} for none */
  kw_log_bounds bounds;     /* what rebuild() leaves; last is that above, or the base */
} kw_log_salvage;

/* The disk space of a log. Since ABI 1.2. */
typedef struct kw_log_usage {
  uint32_t size, reserved; /* set by the caller */
  uint64_t disk_bytes;     /* taken by the entries [first, last] */
  uint64_t free_bytes;     /* still available on the log's disk */
  uint64_t first_within;   /* see usage() */
} kw_log_usage;

typedef struct kw_log_batch kw_log_batch;
struct kw_log_batch {
  uint32_t size, reserved;
  const kw_log_entry *entries; /* [release] */
  size_t entry_count;
  void (*release)(kw_log_batch *batch); /* [any] */
};

typedef struct kw_log_store {
  uint32_t size, caps;
  /* [control] Once, before any other call. A new store answers {0,0,0} and {1,0,0}. A torn tail that
   * was never acknowledged is dropped; damage anywhere else is DATA_LOSS with file and offset. */
  int32_t (*recover)(kw_plugin *plugin, kw_hard_state *hard_state, kw_log_bounds *bounds, kw_error *error);
  /* [log] Drops stored entries with index >= entries[0].index, appends `entries` (consecutive, may be
   * none), stores *hard_state unless NULL, and completes when all of it is durable. Completions fire
   * in submission order. Slices and *hard_state are [done]. After an error the kernel stops. */
  int32_t (*append)(kw_plugin *plugin, const kw_log_entry *entries, size_t entry_count,
                    const kw_hard_state *hard_state, kw_completion *completion);
  /* [read] Entries of [begin, end): at least one, then no more than fit `bytes_max` of data.
   * Concurrent with append. OUT_OF_RANGE below first or above the last durable entry. */
  int32_t (*read)(kw_plugin *plugin, uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch **out,
                  kw_error *error);
  /* [log] Entries below `first_kept` may be dropped; the store may keep more. Completes when the new
   * bounds are durable. */
  int32_t (*truncate_prefix)(kw_plugin *plugin, uint64_t first_kept, kw_completion *completion);
  /* [log] Drops every entry; the log is then empty with first = base_index + 1. The hard state stays. */
  int32_t (*reset)(kw_plugin *plugin, uint64_t base_index, uint64_t base_term, kw_completion *completion);
  /* Optional. [core], while no [log] call is under way. As append, which it saves a change of threads;
   * where append would wait or fail it changes nothing and returns UNAVAILABLE: append is called then. */
  int32_t (*try_append)(kw_plugin *plugin, const kw_log_entry *entries, size_t entry_count,
                        const kw_hard_state *hard_state, kw_completion *completion);
  /* Optional, with rebuild. [control] Only after recover() answered DATA_LOSS: what of the log is intact
   * behind an entry up to which the kv-store holds everything. Changes nothing. DATA_LOSS if the newest
   * hard state or the last entry cannot be known; then only a copy or a new member helps. */
  int32_t (*salvage)(kw_plugin *plugin, uint64_t base_index, uint64_t base_term, kw_log_salvage *out,
                     kw_error *error);
  /* Optional. [control] After salvage(): puts a log of those bounds and that hard state in the place of the
   * damaged one, durably and in one step. Then as after recover(). */
  int32_t (*rebuild)(kw_plugin *plugin, kw_error *error);
  /* Optional, with recall. [store], after recover(), concurrent with the calls above. For a member whose kv-store keeps
   * nothing itself (KW_KV_CAP_VOLATILE): puts these few KiB in the place of those of the last call, durably and in one
   * step. */
  int32_t (*keep)(kw_plugin *plugin, kw_slice bytes, kw_error *error);
  /* Optional. [store], as keep(). Writes what was kept last; nothing if there is nothing. */
  int32_t (*recall)(kw_plugin *plugin, kw_writer *writer, kw_error *error);
  /* Optional, since ABI 1.2. [any], after recover(), concurrent with the calls above; the kernel never calls it on
   * [core]. `first_within` is the lowest index, from first to last + 1, to which the log can be truncated so that it takes
   * at most `bytes_max` of the disk. A store may round that to its unit of allocation. The kernel keeps entries for
   * unreachable members only in a store that has this function. */
  int32_t (*usage)(kw_plugin *plugin, uint64_t bytes_max, kw_log_usage *out, kw_error *error);
} kw_log_store;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_LOG_STORE_H */
