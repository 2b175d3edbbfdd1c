// SPDX-License-Identifier: Apache-2.0
//
// A restore or a rewrite sends large, sorted batches. Such a batch becomes a table file directly, which saves the
// memtable and the merge of level 0. RocksDB syncs the file, links it into the database and names it in one record of
// the MANIFEST, so a crash leaves all of the batch or none of it.
#include <rocksdb/sst_file_writer.h>

#include <algorithm>
#include <filesystem>
#include <string>

#include "engine.h"
#include "keyway/slice.hpp"

namespace keyway::storage_rocksdb {
namespace {

// A running member writes at most 8 MiB of records in one call.
constexpr size_t kIngestedBytesMin = size_t{10} << 20;

rocksdb::Status WriteTableFile(const rocksdb::Options& options, const std::string& path,
                               std::span<const kw_kv_op> ops) {
  rocksdb::SstFileWriter writer(rocksdb::EnvOptions(options), options);
  rocksdb::Status status = writer.Open(path);
  std::string key;
  for (size_t i = 0; i < ops.size() && status.ok(); ++i) {
    key.assign(1, static_cast<char>(ops[i].table)).append(View(ops[i].key));
    status = writer.Put(key, View(ops[i].value));
  }
  return status.ok() ? writer.Finish() : status;
}

}  // namespace

bool Engine::IsBulkLoad(std::span<const kw_kv_op> ops) {
  size_t bytes = 0;
  for (const kw_kv_op& op : ops) {
    if (op.kind != KW_KV_PUT || op.table != ops.front().table) return false;
    bytes += op.key.len + op.value.len;
  }
  const auto is_unordered = [](const kw_kv_op& a, const kw_kv_op& b) { return View(a.key) >= View(b.key); };
  return ops.size() > 1 && bytes >= kIngestedBytesMin &&
         std::ranges::adjacent_find(ops, is_unordered) == ops.end();
}

int32_t Engine::Ingest(std::span<const kw_kv_op> ops, kw_error* error) {
  // The batch is durable at once, so all earlier ones must be durable first.
  if (const int32_t code = Sync(error); code != KW_OK) return code;
  std::error_code code;
  std::filesystem::create_directory(CopyPath(), code);  // If this fails, opening the file reports the cause.
  const std::string path = CopyPath() + "/batch.sst";
  rocksdb::Status status = WriteTableFile(database_->GetOptions(), path, ops);
  rocksdb::IngestExternalFileOptions options;
  options.move_files = true;
  options.write_global_seqno = false;
  if (status.ok()) status = database_->IngestExternalFile({path}, options);
  RemoveCopy();
  return status.ok() ? KW_OK : FailForGood(error, "write", status);
}

}  // namespace keyway::storage_rocksdb
