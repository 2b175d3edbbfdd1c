// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <string_view>

#include "kernel/engine/store_plugin.h"
#include "kernel/mvcc/record.h"
#include "keyway/crc32c.h"

namespace keyway::core {

// It begins with the name of etcd's bucket.
inline uint32_t BeginEtcdHash() { return kw_crc32c(0, "key", 3); }

// The hash that etcd's HashKV has over the same history: of all records up to the revision but those that a compaction
// left for the sake of an earlier one. Unless it `has_leftovers`, the engine has no more than the compaction keeps.
// Returns the code of the engine.
// Not on [core]; ends early once it `is_unwanted`. Source: etcd 3.7, server/storage/mvcc, hash.go and keyIndex.keep.
int32_t HashAsEtcd(const StorePlugin& store, int64_t revision, int64_t compact_revision, bool has_leftovers,
                   const std::atomic<bool>& is_unwanted, uint32_t* hash, std::string* error);

}  // namespace keyway::core
