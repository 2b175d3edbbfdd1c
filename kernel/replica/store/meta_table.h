// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/engine/store_plugin.h"
#include "kernel/member/membership.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// Encoded like a KeyCount: Applied::digest, and the revision from which the store has every record although it is
// compacted. It is stale if the digest differs. See history_hold.h.
inline constexpr std::string_view kMetaHeld = "held";

// The engine's meta table, as a start finds it: see store_format.h for what each item means.
struct MetaTable {
  std::optional<Identity> identity;
  std::optional<Applied> applied;
  std::optional<Promise> promise;
  std::string fenced, disputed;
  bool is_installing = false, is_restoring = false, is_log_reset = false, is_alone = false;
  struct {
    std::string installing_mark;  // See kernel/replica/snapshot/staged_snapshot.h.
    bool is_staging = false;
    std::optional<Applied> retired;  // See kMetaRetired.
    std::optional<RecordSizes> record_sizes;
  } snapshot;
  std::map<uint64_t, Member> named_by;
  std::map<uint64_t, uint64_t> incarnations;  // By member.
  std::vector<Member> removed;

  std::optional<uint32_t> format_mark;
  bool is_format1 = false;       // The "applied" item decides this: a release of format 1 ignores the mark.
  std::string migration_cursor;  // Empty unless a migration from format 1 was interrupted.
  std::optional<KeyCount> key_count, held;
  bool is_forced = false;
  std::pair<uint64_t, uint64_t> forced_at;  // The term and the index.
  uint32_t forced_from = 0;
  bool has_rival = false;
  struct {
    std::string superseded;
    uint64_t rejoin_term = 0;
  } failover;
  uint32_t bootstrapped_with = 0;

  bool is_damaged = false;  // Some of it cannot be decoded.
};

// False if the engine cannot be read.
[[nodiscard]] bool ReadMetaTable(const StorePlugin& store, MetaTable* out, std::string* error);

// Returns false and sets `error` if the store has a newer format than this version reads.
[[nodiscard]] bool CheckStoreFormat(const MetaTable& meta, std::string* error);

}  // namespace keyway::core
