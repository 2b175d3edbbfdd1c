// SPDX-License-Identifier: Apache-2.0
#include "adoption/adoption_files.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <utility>

#include "absl/strings/str_cat.h"
#include "adoption/report_json.h"
#include "data_dir.h"
#include "host/common/etcd_layout.h"
#include "host/common/file_status.h"
#include "keyway/files.hpp"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"
#include "status/propagate.h"

namespace keyway::etcd_flags {

namespace {

namespace fs = std::filesystem;

constexpr char kAttemptsDir[] = "/adopting", kSealFile[] = "/proxy", kRecordFile[] = "/adoption.json";
constexpr char kKeptDir[] = "/removed-0", kDefaultWalDir[] = "/member/wal";
constexpr char kRestoredDir[] = "/auto-restored";  // keywayd installs it; see host/data/pending_moves.h.
constexpr int kRecordFormat = 1;
constexpr size_t kRecordBytesMax = 1U << 20;
constexpr char kSealText[] =
    "Keyway has adopted this directory, and etcd refuses it because of this file. etcd's data here is "
    "outdated.\n"
    "To return to etcd, follow \"Migrate from etcd\" in Keyway's manual.\n";

nlohmann::json EncodeRecord(const AdoptionRecord& record) {
  const nlohmann::json source = {{"cluster_id", record.cluster_id},
                                 {"member_id", record.source_id},
                                 {"applied_index", record.etcd_index},
                                 {"members", record.members}};
  nlohmann::json json = {{"phase", record.phase},
                         {"member_id", record.member_id},
                         {"source", source},
                         {"imported_attempt", record.imported_attempt},
                         {"flags_checksum", record.flags_checksum}};
  if (!record.token.empty()) json["token"] = record.token;
  return json;
}

AdoptionRecord DecodeRecord(const nlohmann::json& json) {
  const nlohmann::json& source = json.at("source");
  return {.phase = json.at("phase").get<AdoptionPhase>(),
          .member_id = json.at("member_id").get<uint64_t>(),
          .cluster_id = source.at("cluster_id").get<uint64_t>(),
          .source_id = source.at("member_id").get<uint64_t>(),
          .etcd_index = source.at("applied_index").get<uint64_t>(),
          .members = source.at("members").get<EtcdMembers>(),
          .imported_attempt = json.at("imported_attempt").get<uint64_t>(),
          .flags_checksum = json.at("flags_checksum").get<uint64_t>(),
          .token = json.value("token", "")};
}

bool IsPresent(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

bool IsDatabaseLink(const fs::path& path) {
  std::error_code ignored;
  return fs::read_symlink(path, ignored) == kAdoptedDatabaseLink;
}

absl::Status MoveEtcdFilesAside(const std::string& directory) {
  const fs::path kept = directory + kKeptDir;
  std::error_code code;
  fs::create_directory(kept, code);
  std::vector<fs::path> files;
  for (auto at = code ? fs::directory_iterator() : fs::directory_iterator(directory, code);
       !code && at != fs::directory_iterator(); at.increment(code)) {
    if (IsDatabaseLink(at->path())) continue;  // It would replace etcd's database.
    const std::string name = at->path().filename();
    for (const char* suffix : {".db", ".snap", ".wal", ".tmp", ".broken"}) {
      if (("." + name).ends_with(suffix)) files.push_back(at->path());
    }
  }
  absl::Status status = absl::ErrnoToStatus(code.value(), "cannot move etcd's files to " + kept.string());
  for (const fs::path& file : files) {
    if (status.ok()) status = MoveEntry(file, kept / file.filename());
  }
  status.Update(SyncEntry(kept));
  status.Update(SyncEntry(directory));
  return status;
}

}  // namespace

AdoptionFiles::AdoptionFiles(const std::string& data_dir, const std::string& wal_dir, std::string store_dir)
    : data_dir_(data_dir),
      member_dir_(FindMemberDirectory(data_dir, /*prefers_etcd_layout=*/true)),
      snap_dir_(data_dir + "/member/snap"),
      wal_dir_(wal_dir.empty() ? data_dir + kDefaultWalDir : wal_dir),
      store_dir_(std::move(store_dir)),
      log_dir_(wal_dir.empty() ? member_dir_ + "/log" : wal_dir) {}

std::string AdoptionFiles::GetAttemptDir(uint64_t attempt) const {
  return absl::StrCat(member_dir_, kAttemptsDir, "/", attempt);
}

bool AdoptionFiles::IsSealed() const { return IsPresent(data_dir_ + kSealFile); }

absl::Status AdoptionFiles::Seal() const { return WriteEntry(data_dir_ + kSealFile, kSealText); }

absl::Status AdoptionFiles::Load(AdoptionRecord* record) const {
  const std::string path = member_dir_ + kRecordFile;
  if (!IsPresent(path)) return absl::OkStatus();
  std::string text;
  if (const std::string error = ReadNamedFile(path, kRecordBytesMax, &text); !error.empty())
    return absl::UnavailableError(absl::StrCat("cannot read ", path, ": ", error));
  try {
    const auto json = nlohmann::json::parse(text);
    if (json.at("format") != kRecordFormat)
      return absl::FailedPreconditionError(path +
                                           " has a newer format. Use the release of Keyway that wrote it");
    *record = DecodeRecord(json.at("record"));
    return absl::OkStatus();
  } catch (const nlohmann::json::exception&) {
    return absl::DataLossError(path +
                               " is damaged. Delete it, and start with --initial-cluster-state=existing");
  }
}

absl::Status AdoptionFiles::Save(const AdoptionRecord& record) const {
  absl::Status status =
      record.imported_attempt == 0 ? absl::OkStatus() : SyncEntry(member_dir_ + kAttemptsDir);
  const nlohmann::json json = {{"format", kRecordFormat}, {"record", EncodeRecord(record)}};
  return status.ok() ? WriteEntry(member_dir_ + kRecordFile,
                                  json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n")
                     : status;
}

// Through another user's link, root would give its own files to that user.
absl::Status AdoptionFiles::CheckLinks() const {
  const std::string database = IsDatabaseLink(GetDatabasePath()) ? snap_dir_ : GetDatabasePath();
  for (const std::string& path :
       {database, snap_dir_ + kKeptDir, wal_dir_ + kKeptDir, data_dir_ + kDefaultWalDir + kKeptDir,
        member_dir_ + kAttemptsDir, store_dir_}) {
    const std::string fault = ::geteuid() == 0 ? FaultOfLinks(path) : "";
    if (!fault.empty()) return absl::PermissionDeniedError(fault);
  }
  return absl::OkStatus();
}

void AdoptionFiles::DeleteAttempts() const {
  std::error_code ignored;  // The import of a killed attempt may still be writing.
  fs::remove_all(member_dir_ + kAttemptsDir, ignored);
}

absl::Status AdoptionFiles::CheckLeftovers() const {
  KW_RETURN_IF_ERROR(CheckLinks());
  std::error_code code;
  for (const std::string& path : {snap_dir_ + kKeptDir, wal_dir_ + kKeptDir, member_dir_ + kRestoredDir}) {
    if (IsPresent(path) && !fs::is_empty(path, code))
      return absl::FailedPreconditionError(path + " is left from an earlier adoption. Move it elsewhere");
  }
  return absl::OkStatus();
}

bool AdoptionFiles::LacksDatabaseLink() const {
  std::error_code ignored;
  return IsPresent(snap_dir_) && !fs::exists(fs::symlink_status(GetDatabasePath(), ignored));
}

absl::Status AdoptionFiles::LinkDatabase() const {
  KW_RETURN_IF_ERROR(CheckLinks());
  std::error_code ignored;
  fs::create_symlink(kAdoptedDatabaseLink, GetDatabasePath(), ignored);
  return SyncEntry(snap_dir_);
}

absl::Status AdoptionFiles::Finish(AdoptionRecord record) const {
  absl::Status status = CheckLinks();
  if (status.ok()) status = MoveEtcdFilesAside(snap_dir_);
  // etcd bootstraps an empty store only if it finds no WAL, so the link must exist before the WAL moves.
  if (status.ok()) status = LinkDatabase();
  if (status.ok()) status = MoveEtcdFilesAside(wal_dir_);
  // With --wal-dir, etcd ignores a WAL that a restore or a move has left in the default place.
  if (status.ok() && IsPresent(data_dir_ + kDefaultWalDir))
    status = MoveEtcdFilesAside(data_dir_ + kDefaultWalDir);
  if (!status.ok()) return status;
  std::vector<fs::path> created;
  if (member_dir_ != data_dir_) KW_RETURN_IF_ERROR(MarkEtcdLayout(data_dir_, &created));
  if (record.imported_attempt != 0 && !IsPresent(member_dir_ + kRestoredDir))
    KW_RETURN_IF_ERROR(MoveEntry(GetAttemptDir(record.imported_attempt), member_dir_ + kRestoredDir));
  KW_RETURN_IF_ERROR(SyncEntry(member_dir_));
  DeleteAttempts();
  record.phase = AdoptionPhase::kFinished;
  record.imported_attempt = 0;
  return Save(record);
}

}  // namespace keyway::etcd_flags
