// SPDX-License-Identifier: Apache-2.0
#include "data_dir.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <format>
#include <utility>

#include "config_file.h"
#include "discovery.h"
#include "host/common/etcd_layout.h"
#include "host/common/file_status.h"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "keyway/owner.hpp"
#include "keyway/replace_file.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"
#include "self_signed.h"
#include "status/propagate.h"
#include "toml.h"

namespace keyway::etcd_flags {
namespace {

namespace fs = std::filesystem;

constexpr char kInitialClusterFile[] = "/initial-cluster.yaml";
constexpr char kDnsFile[] = "/members-of-dns";
constexpr char kPlacesFile[] = "/last-places";
// Release 0.8 kept its data outside member/. It noticed a change of member/ by kOldStampFile, whose content this file lists.
constexpr char kOldStampListFile[] = "/member-stamp";
constexpr char kLayoutLine[] = "# The member's own files are in DATA_DIR/member.";
static_assert(kConfigHeader.contains(kLayoutLine));
constexpr size_t kSmallFileBytesMax = 16384, kConfigBytesMax = 1U << 20;

bool Exists(const std::string& path) {
  std::error_code failure;
  return fs::exists(fs::symlink_status(path, failure));
}

// Whether the directory has an entry that `matches`. A path that exists and cannot be listed gives `if_unreadable`.
template <typename Predicate>
bool HasEntry(const std::string& directory, bool if_unreadable, Predicate matches) {
  std::error_code failure;
  for (fs::directory_iterator it(directory, failure); !failure && it != fs::directory_iterator();
       it.increment(failure)) {
    if (matches(it->path())) return true;
  }
  return failure && if_unreadable && Exists(directory);
}

bool HasData(const std::string& directory) {
  return HasEntry(directory, true,
                  [](const fs::path& entry) { return !IsVolumeEntry(entry.filename().native()); });
}

bool HasEtcdWal(const std::string& directory) {
  return HasEntry(directory, false, [](const fs::path& entry) { return entry.extension() == ".wal"; });
}

bool HasEtcdSnapshot(const std::string& directory) {
  return HasEntry(directory, true, [](const fs::path& entry) {
    if (std::error_code ignored; fs::read_symlink(entry, ignored) == kAdoptedDatabaseLink) return false;
    return entry.filename() == "db" || entry.extension() == ".snap";
  });
}

std::vector<std::string> ReadLines(const std::string& path) {
  std::string text;
  return ReadNamedFile(path, kSmallFileBytesMax, &text).empty() ? Split(text, '\n')
                                                                : std::vector<std::string>();
}

std::string WriteText(const std::string& path, const std::string& text) {
  return ReplaceFile(path, text) ? "" : "cannot write " + path + ": " + std::strerror(errno);
}

absl::Status Refuse(const std::string& reason) { return absl::FailedPreconditionError(reason); }

}  // namespace

DataDir::DataDir(std::string path, std::string store_dir, std::string wal_dir, std::string base_file)
    : path_(std::move(path)),
      given_store_dir_(std::move(store_dir)),
      wal_dir_(std::move(wal_dir)),
      base_file_(std::move(base_file)) {
  ReadHistory();
}

void DataDir::ReadHistory() {
  member_ = FindMemberDirectory(path_, /*prefers_etcd_layout=*/true);
  history_ = {.is_initialized = HasData(StoreDir()) || (wal_dir_.empty() && HasData(LogDir()))};
  if (!history_.is_initialized) return;
  Settings last;
  if (ReadConfigFile(member_ + kInitialClusterFile, &last).exit_code == 0) {
    history_.last_start = {last.Value("initial-cluster"), last.Value("initial-cluster-state"),
                           last.Value("initial-cluster-token")};
  }
  std::string token;
  if (ReadNamedFile(member_ + "/" + kTokenFile, kSmallFileBytesMax, &token).empty())
    history_.accepted_token = token;
  if (!Recall(member_ + kDnsFile, &history_.from_dns)) history_.from_dns = {};
}

// Through another user's link, root would copy its own files to that user, or write anywhere.
absl::Status DataDir::CheckLinks() const {
  if (::geteuid() != 0) return absl::OkStatus();
  for (const std::string& path : {member_ + kInitialClusterFile, member_ + kDnsFile, member_ + kPlacesFile,
                                  member_ + "/" + kTokenFile, path_ + kEtcdLayoutMark, path_ + kOldStampFile,
                                  path_ + "/fixtures/client", path_ + "/fixtures/peer"}) {
    KW_RETURN_IF_ERROR(CheckNoForeignLinks(path));
  }
  return absl::OkStatus();
}

absl::Status DataDir::Claim() {
  KW_RETURN_IF_ERROR(lock_.Add(path_));
  KW_RETURN_IF_ERROR(CheckLinks());
  for (const std::string& directory : {StoreDir(), LogDir()})
    KW_RETURN_IF_ERROR(CheckPluginIsClosed(directory));
  const DataOwner owner = FindDataOwner(path_, {StoreDir(), LogDir()});
  if (!owner.path.empty() && !owner.is_doubtful) CreateFilesAsOwnerOf(owner.path);
  KW_RETURN_IF_ERROR(MoveIntoMember(path_));
  ReadHistory();
  return CheckLinks();
}

bool DataDir::HoldsEtcdData() const {
  return HasEtcdSnapshot(path_ + "/member/snap") || HasEtcdWal(path_ + "/member/wal");
}

absl::Status DataDir::Check(const base_config::BaseConfig& base) const {
  if (HoldsEtcdData()) {
    return Refuse(path_ +
                  " holds the data of an etcd. To take it over, start every member with --adopt-etcd-data or "
                  "ETCD_ADOPT_ETCD_DATA=true. To copy it to another directory instead, use keywayctl import");
  }
  if (!wal_dir_.empty() && HasEtcdWal(wal_dir_))
    return Refuse("--wal-dir " + wal_dir_ +
                  " holds the write-ahead log of an etcd. Choose an empty directory");
  std::string last_config;
  const bool was_removed = !Exists(path_ + kEtcdLayoutMark) && !Exists(path_ + layout::kHasDataFileName) &&
                           ReadNamedFile(ConfigPath(), kConfigBytesMax, &last_config).empty() &&
                           last_config.contains(kLayoutLine);
  for (const std::string& store : {StoreDir(), path_ + "/storage"}) {
    if (!was_removed || IsLinkIntoMember(store) || IsInsideDirectory(store, path_ + "/member") ||
        !HasData(store))
      continue;
    return Refuse(
        std::format("{}/member was removed, but the member's store is outside, in {}. To start without "
                    "its data, empty that directory and the log's too. To keep it, put member/ back",
                    path_, store));
  }
  return CheckPlaces(base);
}

absl::Status DataDir::CheckRestart(const base_config::BaseConfig& base) const {
  if (Exists(path_ + kEtcdLayoutMark)) return Check(base);
  return Refuse(path_ + "/member was removed or emptied, so the next start would have no data");
}

absl::Status DataDir::CheckPlaces(const base_config::BaseConfig& base) const {
  std::vector<std::string> last = ReadLines(member_ + kPlacesFile);
  last.resize(2);
  if (base_file_.empty() && !last[1].empty()) {
    return Refuse("this member was last started with the base file " + last[1] +
                  ", which may name its engine, directories, master key and backups. Give --base-config or " +
                  base_config::kPathVariable + ". To start without a base file, delete " + member_ +
                  kPlacesFile);
  }
  if (HasData(StoreDir())) return absl::OkStatus();
  std::error_code ignored;
  const bool is_shipped_member = fs::equivalent(path_, base.shipped_data_dir, ignored);
  for (const std::string& store :
       {member_ + "/storage", last[0], is_shipped_member ? base.shipped_store_dir : ""}) {
    // A copy of a data directory remembers the store of the original.
    const std::string parent = fs::path(store).parent_path();
    const bool is_of_original = Exists(parent + kPlacesFile) && !fs::equivalent(parent, member_, ignored);
    if (store.empty() || is_of_original || !HasData(store)) continue;
    return Refuse("this member has a store in " + store + ", but it is configured with the empty directory " +
                  StoreDir() +
                  ". Name the store as [storage] dir in the base file, or move it. To start with an empty "
                  "store, move " +
                  store + " elsewhere");
  }
  return absl::OkStatus();
}

absl::Status DataDir::MigrateLayout(bool joins, std::vector<std::string>* warnings) {
  const std::string list = path_ + kOldStampListFile;
  const std::vector<std::string> found = ReadLines(path_ + kOldStampFile);
  const bool is_listed = !found.empty() && std::ranges::contains(ReadLines(list), found[0]);
  if (!history_.is_initialized && !found.empty() && !is_listed && !Exists(path_ + kEtcdLayoutMark)) {
    return Refuse(std::format(
        "{0}/member comes from release 0.8 or earlier, which kept its data outside member/. Copy or "
        "move that whole data directory. To start with an empty store, delete {0}/member",
        path_));
  }
  if (member_ == path_ && history_.is_initialized && Exists(list) && !is_listed) {
    if (!joins || !layout::ListEntries(path_ + "/member").empty()) {
      return Refuse(std::format(
          "{0}/member was removed or replaced, but release 0.8 kept the data outside member/, and "
          "it is still in {0}. To start without that data, move or empty all of {0}{1}. To keep "
          "it, delete {2}",
          path_, wal_dir_.empty() ? "" : " and " + wal_dir_, list));
    }
    warnings->push_back(
        path_ +
        "/member was removed, so this node joins as a new member, as in etcd. Its old data moves to "
        "member/removed-N. Keep that directory until the node has joined");
    KW_RETURN_IF_ERROR(WriteEntry(path_ + "/set-aside", entry_names::kSetAsidePrefix));
  }
  std::vector<fs::path> created;
  if (member_ == path_ || Exists(list)) KW_RETURN_IF_ERROR(MarkEtcdLayout(path_, &created));
  if (Exists(list)) KW_RETURN_IF_ERROR(DeleteEntry(list));
  KW_RETURN_IF_ERROR(MoveIntoMember(path_));
  ReadHistory();
  if (std::error_code ignored; given_store_dir_.empty() && fs::is_symlink(StoreDir(), ignored))
    warnings->push_back(StoreDir() +
                        " is a link, so a copy of member/ is no backup. Move the store to that path");
  if (std::ranges::contains(ReadLines(member_ + "/set-aside"), entry_names::kSetAsidePrefix)) history_ = {};
  return CheckLinks();
}

std::string DataDir::Prepare(const Plan& plan) {
  SaveForUndo(path_, &undo_);
  std::vector<fs::path> created;
  absl::Status status = CreateSyncedDirectories(path_, &created);
  if (status.ok()) status = lock_.Add(path_);
  if (!status.ok()) {
    ConfirmStart(&undo_);  // Another process may use the directory.
    return std::string(status.message());
  }
  for (const std::string& path :
       {path_ + "/member", path_ + kEtcdLayoutMark, member_ + kInitialClusterFile, member_ + kDnsFile,
        member_ + kPlacesFile, path_ + "/fixtures", ConfigPath()}) {
    SaveForUndo(path, &undo_);
  }
  if (!Exists(path_ + kOldStampFile)) SaveForUndo(path_ + kOldStampFile, &undo_);
  if (!history_.is_initialized) {  // These would tie a new member to the cluster of an earlier attempt.
    SaveForUndo(member_ + "/" + kTokenFile, &undo_);
    for (const std::string& path : {member_ + "/" + kTokenFile, member_ + kDnsFile}) ::unlink(path.c_str());
  }
  for (const SelfSigned& certificate : plan.certificates) {
    for (const char* name : {"", "/cert.pem", "/key.pem", "/ca.pem", "/ca-key.pem"})
      SaveForUndo(certificate.folder + name, &undo_);
    if (std::string error = MakeCertificate(certificate); !error.empty()) return error;
  }
  return WriteText(ConfigPath(), std::string(kConfigHeader) + plan.toml);
}

std::string DataDir::Commit(const Plan& plan) {
  std::vector<fs::path> created;
  if (const absl::Status status = MarkEtcdLayout(path_, &created); !status.ok())
    return std::string(status.message());
  if (!plan.from_dns.members.empty() && !Remember(plan.from_dns, member_ + kDnsFile)) {
    return "cannot write " + member_ + kDnsFile + ": " + std::strerror(errno);
  }
  const InitialCluster& initial = plan.initial_cluster;
  std::string error = WriteText(member_ + kInitialClusterFile,
                                "initial-cluster: " + Quoted(initial.members) +
                                    "\ninitial-cluster-state: " + Quoted(initial.state) +
                                    "\ninitial-cluster-token: " + Quoted(initial.token) + "\n");
  std::error_code ignored;
  if (error.empty()) {
    error = WriteText(member_ + kPlacesFile,
                      fs::absolute(StoreDir(), ignored).string() + "\n" +
                          (base_file_.empty() ? "" : fs::absolute(base_file_, ignored).string()) + "\n");
  }
  if (error.empty() && plan.saves_token) error = WriteText(member_ + "/" + kTokenFile, initial.token);
  if (!history_.is_initialized) undo_.new_store = StoreDir();
  return error;
}

void DataDir::PassOn(protocol::Start* start) const {
  start->locks = lock_.PassOn();
  start->undo = undo_;
}

}  // namespace keyway::etcd_flags
