// SPDX-License-Identifier: Apache-2.0
#include "adoption/etcd_copy.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "kernel/base/coding.h"
#include "kernel/base/log.h"

namespace keyway::etcd_flags {
namespace {

using Bucket = std::map<std::string, std::string>;

constexpr char kRestartEtcd[] =
    ". Start etcd on this member, wait until it is healthy, and stop it with SIGTERM";

bool HasCorruptAlarm(const Bucket& alarms) {
  constexpr uint64_t kKindField = 2, kCorrupt = 2;
  bool is_found = false;
  for (const auto& [alarm, unused] : alarms) {
    VisitMessageFields(alarm, [&](uint32_t field, uint64_t number, std::string_view) {
      is_found = is_found || (field == kKindField && number == kCorrupt);
    });
  }
  return is_found;
}

// In etcd 3.5 the bucket can lag behind Raft's configuration, so a member is a voter if either says so. After a
// restore, that configuration still has the previous cluster's IDs.
EtcdMembers ParseEtcdMembers(const Bucket& listed, const Bucket& removed,
                             const std::string& raft_configuration) {
  EtcdMembers members;
  for (const auto& [key, text] : listed) {
    const auto member = nlohmann::json::parse(text);
    members[member.at("id").get<uint64_t>()] = {member.value("name", key),
                                                member.at("peerURLs").get<std::vector<std::string>>(),
                                                member.value("isLearner", false)};
  }
  if (!raft_configuration.empty()) {
    for (const uint64_t id :
         nlohmann::json::parse(raft_configuration).value("voters", std::vector<uint64_t>())) {
      if (members.contains(id)) members[id].is_learner = false;
    }
  }
  std::erase_if(members, [&](const auto& item) { return removed.contains(HexId(item.first)); });
  return members;
}

}  // namespace

absl::StatusOr<Report> MakeReport(const bbolt::Reader& database, const EtcdWal& wal) {
  std::map<std::string, Bucket> buckets;
  for (const char* name : {"meta", "members", "members_removed", "alarm"}) {
    const auto keep = [&](std::string_view key, std::string_view value) {
      return buckets[name].emplace(key, value).second;
    };
    if (std::string error; database.Has(name) && !database.Scan(name, &error, keep))
      return absl::DataLossError("the database is damaged: " + error);
  }
  Bucket& meta = buckets["meta"];
  if (!meta.contains("term") || meta["consistent_index"].size() != sizeof(uint64_t)) {
    return absl::FailedPreconditionError(
        "the database does not record how current it is, as in etcd 3.4 and earlier. Run etcd 3.5 or later "
        "on it "
        "first and stop that with SIGTERM, or use `keywayctl migrate`");
  }
  if (HasCorruptAlarm(buckets["alarm"])) {
    return absl::FailedPreconditionError(
        "etcd has a CORRUPT alarm, so its copies may differ or be outdated. Start etcd, and resolve the "
        "alarm first");
  }
  Report report = {
      .cluster_id = wal.cluster_id,
      .member_id = wal.member_id,
      .applied_index = ReadBigEndian64(meta["consistent_index"].data()),
      .last_write_index = wal.last_write_index,
      .commit_index_max = std::min(wal.last_write_index, wal.is_closed ? wal.commit_index : UINT64_MAX)};
  try {
    report.members = ParseEtcdMembers(buckets["members"], buckets["members_removed"], meta["confState"]);
  } catch (const nlohmann::json::exception& error) {
    return absl::DataLossError(absl::StrCat("the member list in the database is damaged: ", error.what()));
  }
  if (report.members.contains(wal.member_id)) return report;
  return absl::FailedPreconditionError(
      absl::StrCat("the database does not list this member, ", HexId(wal.member_id),
                   ", so it was removed or is not up to date", kRestartEtcd));
}

EtcdCopy::~EtcdCopy() {
  if (!mapping_.empty()) ::munmap(const_cast<char*>(mapping_.data()), mapping_.size());
  if (file_ >= 0) ::close(file_);
}

absl::StatusOr<Report> EtcdCopy::Open(const std::string& database_path, const std::string& wal_dir) {
  file_ = ::open(database_path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
  if (file_ < 0) return absl::ErrnoToStatus(errno, "cannot open " + database_path);
  if (::flock(file_, LOCK_SH | LOCK_NB) != 0)
    return absl::FailedPreconditionError(database_path + " is in use by a running etcd. Stop it first");
  if (const off_t size = ::lseek(file_, 0, SEEK_END); size > 0) {
    void* const bytes = ::mmap(nullptr, static_cast<size_t>(size), PROT_READ, MAP_PRIVATE, file_, 0);
    if (bytes == MAP_FAILED) return absl::ErrnoToStatus(errno, "cannot map " + database_path);
    mapping_ = {static_cast<const char*>(bytes), static_cast<size_t>(size)};
  }
  std::string error;
  if (!database_.Open(mapping_, &error)) return absl::DataLossError(database_path + ": " + error);
  EtcdWal wal;
  if (error = ReadEtcdWal(wal_dir, &wal); !error.empty())
    return absl::DataLossError(error + kRestartEtcd + ". Give Keyway the same --wal-dir as etcd");
  return MakeReport(database_, wal);
}

}  // namespace keyway::etcd_flags
