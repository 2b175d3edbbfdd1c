// SPDX-License-Identifier: Apache-2.0
#include "kept.h"

#include <algorithm>
#include <memory>

#include "keyway/crc32c.h"

namespace keyway::log_segmented {
namespace {

constexpr size_t kChecksumBytes = 4;

void PutChecksum(std::span<const uint8_t> bytes, uint8_t* out) {
  const uint32_t checksum = kw_crc32c(0, bytes.data(), bytes.size());
  for (size_t i = 0; i < kChecksumBytes; ++i) out[i] = static_cast<uint8_t>(checksum >> (8 * i));
}

}  // namespace

Status Keep(FileSystem& file_system, const std::string& directory, std::span<const uint8_t> bytes,
            const char* name) {
  const std::string path = directory + "/" + name, next = path + ".new";
  std::vector<uint8_t> all(kChecksumBytes);
  PutChecksum(bytes, all.data());
  all.insert(all.end(), bytes.begin(), bytes.end());
  std::unique_ptr<File> file;
  Status status = file_system.Create(next, &file);
  if (status.ok()) status = file->Write(0, all);
  if (status.ok()) status = file->Sync();
  if (status.ok()) status = file_system.Rename(next, path);
  return status.ok() ? file_system.SyncDirectory(directory) : status;
}

Status Recall(FileSystem& file_system, const std::string& directory, std::vector<uint8_t>* bytes,
              const char* name) {
  const std::string path = directory + "/" + name;
  std::vector<std::string> names;
  Status status = file_system.List(directory, &names);
  bytes->clear();
  if (!status.ok() || std::find(names.begin(), names.end(), name) == names.end()) return status;
  std::unique_ptr<File> file;
  uint64_t size = 0;
  size_t read_bytes = 0;
  status = file_system.Open(path, &file);
  if (status.ok()) status = file->Size(&size);
  if (!status.ok()) return status;
  bytes->resize(size);
  status = file->Read(0, *bytes, &read_bytes);
  if (!status.ok()) return status;
  uint8_t checksum[kChecksumBytes];
  PutChecksum(std::span(*bytes).subspan(std::min<size_t>(size, kChecksumBytes)), checksum);
  if (read_bytes != size || size < kChecksumBytes ||
      !std::equal(checksum, std::end(checksum), bytes->begin())) {
    return Error(KW_DATA_LOSS, path + ": checksum mismatch");
  }
  bytes->erase(bytes->begin(), bytes->begin() + kChecksumBytes);
  return {};
}

}  // namespace keyway::log_segmented
