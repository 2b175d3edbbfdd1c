// SPDX-License-Identifier: Apache-2.0
#include "adoption/obstacles.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <span>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace keyway::etcd_flags {
namespace {

// The default log has a segment and a spare one of this size. A running member may need one more than the import has.
constexpr uint64_t kLogSegmentBytes = uint64_t{64} << 20;
// The store grows by its index checkpoint, and another member's copy can be slightly larger.
constexpr uint64_t kGrowthDivisor = 32;

struct DiskNeed {
  std::filesystem::path directory;  // The first one that lies on the disk.
  uint64_t bytes = 0;
};

// Returns the nearest directory that exists, and its device.
std::pair<dev_t, std::filesystem::path> FindDisk(const std::string& directory) {
  std::error_code ignored;
  std::filesystem::path path = std::filesystem::absolute(directory, ignored);
  struct stat status = {};
  while (::stat(path.c_str(), &status) != 0 && path.has_relative_path()) path = path.parent_path();
  return {status.st_dev, path};
}

// keywayd renames an imported directory into its default place, and copies it to any other.
bool IsRenamed(const std::string& directory, const std::string& data_dir, const char* name) {
  std::error_code ignored;
  return directory == data_dir + "/" + name && !std::filesystem::is_symlink(directory, ignored) &&
         FindDisk(directory).first == FindDisk(data_dir).first;
}

// Like etcd, the launcher ignores flags and variables beside a configuration file, so advice must name the file's key.
std::string DescribeSetting(const Settings& settings, const std::string& flag, const std::string& value) {
  return settings.config_file.empty() ? absl::StrCat("--", flag, "=", value)
                                      : absl::StrCat("`", flag, ": ", value, "` in ", settings.config_file);
}

}  // namespace

std::string FormatMegabytes(uint64_t bytes) { return absl::StrCat((bytes + 999'999) / 1'000'000, " MB"); }

EtcdCopy::Options MakeCopyOptions(const Settings& settings, const AdoptionFiles& files) {
  return {.snap_dir = files.snap_dir(),
          .wal_dir = files.wal_dir(),
          .learners_max = static_cast<uint64_t>(std::max<int64_t>(settings.Number("max-learners"), 0)),
          .peer_urls = settings.List("initial-advertise-peer-urls")};
}

absl::Status CheckFlags(const Settings& settings, const EtcdCopy& copy, std::vector<std::string>* warnings) {
  if (settings.IsOn("force-new-cluster") && copy.report().members.size() > 1)
    return absl::InvalidArgumentError("--force-new-cluster is set. Remove it, or run etcd with it first");
  const std::vector<std::string>& keys = copy.v2_keys();
  if (keys.empty()) return absl::OkStatus();
  constexpr size_t kShownKeys = 3;
  const auto append_key = [](std::string* out, const std::string& key) {
    out->append(absl::CHexEscape(key));
  };
  const std::string found = absl::StrCat(
      "etcd holds ", keys.size(), keys.size() == 1 ? " key" : " keys", " of the v2 API, such as ",
      absl::StrJoin(std::span(keys).first(std::min(keys.size(), kShownKeys)), ", ", append_key));
  if (settings.Value("v2-deprecation") != "write-only-drop-data") {
    return absl::FailedPreconditionError(found +
                                         ", and Keyway has no v2 API. Move their clients to the v3 API. Then "
                                         "delete the keys, or accept their loss "
                                         "with " +
                                         DescribeSetting(settings, "v2-deprecation", "write-only-drop-data") +
                                         " on every member");
  }
  warnings->push_back(found + ". They are dropped, as --v2-deprecation requests");
  return absl::OkStatus();
}

absl::Status CheckNotEncrypting(const base_config::BaseConfig& base) {
  const base_config::Section* const encryption = base.Find("encryption");
  if (encryption == nullptr || encryption->GetText("mode") == "decrypt") return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat(encryption->file,
                   " has [encryption], but an adoption keeps etcd's files in clear text in removed-0. Adopt "
                   "with mode = \"decrypt\" in "
                   "that section of your base file. Once all members are healthy, delete those files and "
                   "remove that option"));
}

bool IsEstimateClose(const MemberSummary& member) { return member.store_plugin == "storage-lmdb"; }

ImportedData EstimateImport(const StoreEstimate& store, const MemberSummary& member) {
  constexpr uint64_t kRecordOverheadBytes = 32;
  return {.store_bytes = IsEstimateClose(member) ? store.padded_bytes
                                                 : store.bytes + (store.records * kRecordOverheadBytes),
          .log_bytes = kLogSegmentBytes,
          .engine = member.store_plugin};
}

uint64_t EstimateGrowth(const StoreEstimate& store, uint64_t database_bytes, const MemberSummary& member) {
  constexpr uint64_t kEtcdRecordOverheadBytes = 33;  // The key, and the element in its page.
  const uint64_t used_bytes = store.bytes + (store.records * kEtcdRecordOverheadBytes);
  // The compacted values may have had other sizes than the remaining ones, so this assumes LMDB's worst padding.
  return (database_bytes - std::min(used_bytes, database_bytes)) * (IsEstimateClose(member) ? 2 : 1);
}

absl::Status CheckQuota(const Settings& settings, const ImportedData& data, uint64_t growth_bytes,
                        const MemberSummary& member, std::vector<std::string>* warnings) {
  const uint64_t quota = member.quota_bytes, bytes = data.store_bytes + (data.store_bytes / kGrowthDivisor);
  const uint64_t peak_bytes = bytes + growth_bytes;
  const bool is_tight = bytes >= quota / 10 * 8;
  if (quota == 0 || (!is_tight && peak_bytes < quota)) return absl::OkStatus();
  const std::string advice =
      DescribeSetting(settings, "quota-backend-bytes", absl::StrCat(std::max(2 * bytes, peak_bytes / 4 * 5)));
  if (!is_tight) {
    warnings->push_back(
        absl::StrCat("etcd's database has held more history than it does now. That history can take up to ",
                     FormatMegabytes(peak_bytes), " in Keyway, and the quota is ", FormatMegabytes(quota),
                     ", so writes may fail before a compaction. Set ", advice, " on every member"));
    return absl::OkStatus();
  }
  const std::string text = absl::StrCat(
      "the data takes ", FormatMegabytes(bytes), " in Keyway, and the quota is ", FormatMegabytes(quota),
      bytes < quota ? "" : ", so writes would fail", ". Set ", advice, " on every member, or compact etcd");
  if (bytes >= quota) return absl::ResourceExhaustedError(text);
  warnings->push_back(text);
  return absl::OkStatus();
}

absl::Status CheckSpace(const ImportedData& data, SpaceUse use, const AdoptionFiles& files) {
  std::map<dev_t, DiskNeed> needs;
  const auto add = [&needs](const std::string& directory, uint64_t bytes) {
    const auto [device, existing] = FindDisk(directory);
    needs.try_emplace(device, DiskNeed{existing}).first->second.bytes += bytes;
  };
  const bool receives = use == SpaceUse::kReceiveSnapshot;
  if (use == SpaceUse::kImport) add(files.member_dir(), data.store_bytes + data.log_bytes);
  if (receives || !IsRenamed(files.store_dir(), files.member_dir(), "storage"))
    add(files.store_dir(), data.store_bytes);
  if (receives || !IsRenamed(files.log_dir(), files.member_dir(), "log"))
    add(files.log_dir(), data.log_bytes);
  add(files.store_dir(), data.store_bytes / kGrowthDivisor);
  add(files.log_dir(), std::min(data.log_bytes, kLogSegmentBytes));
  for (const auto& [device, need] : needs) {
    std::error_code code;
    const uint64_t free_bytes = std::filesystem::space(need.directory, code).available;
    if (code)
      return absl::ErrnoToStatus(code.value(), "cannot read the free space of " + need.directory.string());
    if (free_bytes >= need.bytes) continue;
    return absl::ResourceExhaustedError(absl::StrCat(
        "Keyway needs ", FormatMegabytes(need.bytes), " more on the disk of ", need.directory.string(),
        ", which has ", free_bytes / 1'000'000, " MB free. Free disk space, or compact and defragment etcd"));
  }
  return absl::OkStatus();
}

}  // namespace keyway::etcd_flags
