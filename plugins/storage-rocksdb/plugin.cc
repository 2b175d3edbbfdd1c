// SPDX-License-Identifier: Apache-2.0
//
// The plugin "storage-rocksdb": keyway.kv-store/1 over Engine.
#include <rocksdb/convenience.h>

#include <algorithm>

#include "engine.h"
#include "keyway/entry.hpp"
#include "keyway/store_plugin.hpp"

namespace keyway::storage_rocksdb {
namespace {

bool FindCompression(std::string_view name, rocksdb::CompressionType* out) {
  static constexpr std::pair<std::string_view, rocksdb::CompressionType> kNames[] = {
      {"none", rocksdb::kNoCompression},
      {"snappy", rocksdb::kSnappyCompression},
      {"zlib", rocksdb::kZlibCompression},
      {"bzip2", rocksdb::kBZip2Compression},
      {"lz4", rocksdb::kLZ4Compression},
      {"lz4hc", rocksdb::kLZ4HCCompression},
      {"zstd", rocksdb::kZSTD}};
  for (const auto& [known, type] : kNames) {
    if (name == known) {
      *out = type;
      return true;
    }
  }
  return false;
}

// Empty: this RocksDB can do it.
std::string CompressionFault(const std::string& name) {
  const auto there = rocksdb::GetSupportedCompressions();
  rocksdb::CompressionType type;
  if (FindCompression(name, &type) && std::find(there.begin(), there.end(), type) != there.end()) return "";
  return "\"" + name + "\": this RocksDB was built without it; \"none\" is always available";
}

}  // namespace

int32_t Engine::ReadOptions(const ConfigReader& config, Options* out, kw_error* error) {
  out->directory = config.String("dir");
  out->block_cache_bytes = static_cast<uint64_t>(config.Int("block_cache", 32 << 20));
  out->write_buffer_bytes = static_cast<uint64_t>(config.Int("write_buffer", 16 << 20));
  out->background_jobs_max = static_cast<int>(config.Int("max_background_jobs", 4));
  out->open_files_max = static_cast<int>(config.Int("max_open_files", 512));
  out->use_log = config.Bool("wal", false);
  if (out->directory.empty()) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG, "dir: must not be empty");
  }
  const std::string compression = config.String("compression", "lz4");
  if (const std::string fault = CompressionFault(compression); !fault.empty()) {
    return FailDetail(error, KW_INVALID_ARGUMENT, KW_DETAIL_BAD_CONFIG,
                      "compression: ", std::string_view(fault));
  }
  FindCompression(compression, &out->compression);
  return KW_OK;
}

void Engine::Check(const OptionCheck& check) {
  check.Each("dir", [](const std::string& path) { return LockedDirectory::FaultOf(path, kOwnFiles); });
  check.Each("compression", &CompressionFault);
}

namespace {

constexpr kw_config_field kFields[] = {
    {"dir", "path", nullptr, "Directory of the store. It is created if it is missing."},
    {"compression", "enum(none|snappy|zlib|bzip2|lz4|lz4hc|zstd)", "lz4",
     "Compression of new table files. Existing files stay as they are."},
    {"block_cache", "bytes(1048576..1099511627776)", "32MiB",
     "Size of the block cache, including indexes and filters. It is separate from [cache] bytes. The node "
     "derives the default from its memory limit."},
    {"write_buffer", "bytes(1048576..1073741824)", "16MiB",
     "Size of the memtable. Memory use doubles while one is flushed. The node derives the default from its "
     "memory limit."},
    {"max_background_jobs", "int(2..64)", "4", "Number of threads for flushes and compactions."},
    {"max_open_files", "int(64..1000000)", "512",
     "Maximum number of table files that are kept open. The node derives the default from its open file limit."},
    {"wal", "bool", "false",
     "Use RocksDB's write-ahead log instead of flushing a table file at each sync. This creates fewer small "
     "files, but writes all data twice."},
};
constexpr const char* kProvides[] = {KW_KV_STORE, nullptr};
constexpr const char* kNeeds[] = {KW_LOG, KW_CLOCK, KW_METRICS, nullptr};
constexpr kw_descriptor kDescriptor = Describe<StorePlugin<Engine>>(
    {"storage-rocksdb", "0.8.0", "Apache-2.0", "stable"}, kProvides, kNeeds, kFields);

}  // namespace
}  // namespace keyway::storage_rocksdb

KEYWAY_PLUGIN(storage_rocksdb, keyway::storage_rocksdb::kDescriptor)
