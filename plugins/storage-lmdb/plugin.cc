// SPDX-License-Identifier: Apache-2.0
//
// The plugin "storage-lmdb": keyway.kv-store/1 over Engine.
#include "engine.h"
#include "keyway/entry.hpp"
#include "keyway/store_plugin.hpp"

namespace keyway::storage_lmdb {

int32_t Engine::ReadOptions(const ConfigReader& config, Options* out, kw_error* error) {
  out->directory = config.String("dir");
  out->map_bytes_min = static_cast<uint64_t>(config.Int("map_size", int64_t{64} << 30));
  out->readers_max = static_cast<uint32_t>(config.Int("max_readers", 1024));
  out->locked_bytes_max = static_cast<uint64_t>(config.Int("locked_bytes", 0));
  if (out->directory.empty()) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, "dir: must not be empty");
  }
  if (out->map_bytes_min < kMapBytesMin || out->map_bytes_min > kMapBytesMax) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, "map_size: ", out->map_bytes_min,
                      " is out of range");
  }
  return KW_OK;
}

void Engine::Check(const OptionCheck& check) {
  check.Each("dir", [](const std::string& path) { return LockedDirectory::FaultOf(path, kOwnFiles); });
}

namespace {

constexpr kw_config_field kFields[] = {
    {"dir", "path", nullptr, "Directory of the store. It is created if it is missing."},
    {"map_size", "bytes(1048576..70368744177664)", "64GiB",
     "Minimum address space that is reserved for the file to grow. It uses no memory or disk space. Twice "
     "the size of the disk is reserved if that is larger."},
    {"max_readers", "int(16..65536)", "1024",
     "Maximum number of read transactions that are open at the same time."},
    {"locked_bytes", "bytes(0..70368744177664)", "0",
     "Up to this much of the store's file is locked in memory, so that Linux never evicts it. A start reads "
     "that part first, except its holes. The memory limit and `ulimit -l` cap the value."},
};
constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = Describe<StorePlugin<Engine>>(
    {"storage-lmdb", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::storage_lmdb

KEYWAY_PLUGIN(storage_lmdb, keyway::storage_lmdb::kDescriptor)
