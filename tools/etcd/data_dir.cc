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
#include <random>
#include <utility>

#include "config_file.h"
#include "discovery.h"
#include "host/common/generated_config.h"
#include "keyway/directory.hpp"
#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "keyway/owner.hpp"
#include "keyway/replace_file.hpp"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"
#include "self_signed.h"
#include "toml.h"

namespace keyway::etcd_flags {
namespace {

namespace fs = std::filesystem;

constexpr char kInitialClusterFile[] = "/initial-cluster.yaml";
constexpr char kDnsFile[] = "/members-of-dns";
constexpr char kMemberStampFile[] = "/member/keyway-stamp";
constexpr char kPlacesFile[] = "/last-places";
constexpr char kSetAsideFile[] = "/set-aside";
constexpr size_t kSmallFileBytesMax = 16384;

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

// Returns a text that changes when the file is replaced by a copy, but not when it is moved or gets another owner.
std::string IdentityOf(const std::string& path) {
  struct statx status = {};
  if (statx(AT_FDCWD, path.c_str(), 0, STATX_INO | STATX_BTIME | STATX_MTIME, &status) != 0) return "unknown";
  if ((status.stx_mask & STATX_BTIME) == 0) status.stx_btime = {};
  std::string text = std::to_string(status.stx_ino);
  for (const statx_timestamp& time : {status.stx_btime, status.stx_mtime}) {
    text += ":" + std::to_string(time.tv_sec) + "." + std::to_string(time.tv_nsec);
  }
  return text;
}

// Returns the last directory removed-N that holds a store, or an empty string.
std::string FindNewestSetAside(const std::string& data_dir) {
  std::string newest;
  for (int number = 1;; ++number) {
    const std::string path =
        data_dir + "/" + std::string(entry_names::kSetAsidePrefix) + std::to_string(number);
    if (!Exists(path)) return newest;
    if (Exists(path + "/storage")) newest = path;
  }
}

// Returns the last two lines of member-stamp: the identities of a file outside member/ and of a file inside it.
std::vector<std::string> IdentitiesIn(const std::string& data_dir) {
  return {IdentityOf(data_dir + kInitialClusterFile), IdentityOf(data_dir + kMemberStampFile)};
}

// A copy of member/ that was made since the last start has the right stamp, but in another file. If the file outside
// member/ has changed too, the whole data directory was copied.
bool IsMemberACopy(const std::string& data_dir, const std::vector<std::string>& expected) {
  const std::vector<std::string> now = IdentitiesIn(data_dir);
  return expected.size() == 3 && expected[1] == now[0] && expected[2] != now[1];
}

std::string MakeDirectory(const std::string& path) {
  std::error_code failure;
  fs::create_directories(path, failure);
  return failure ? "cannot create the directory " + path + ": " + failure.message() : "";
}

}  // namespace

DataDir::DataDir(std::string path, std::string store_dir, std::string wal_dir, std::string base_file)
    : path_(std::move(path)),
      store_dir_(std::move(store_dir)),
      wal_dir_(std::move(wal_dir)),
      base_file_(std::move(base_file)) {
  history_.is_initialized = HasData(store_dir_) || (wal_dir_.empty() && HasData(path_ + "/log"));
  if (!history_.is_initialized) return;
  Settings last;
  if (ReadConfigFile(path_ + kInitialClusterFile, &last).exit_code == 0) {
    history_.last_start = {last.Value("initial-cluster"), last.Value("initial-cluster-state"),
                           last.Value("initial-cluster-token")};
  }
  std::string token;
  if (ReadNamedFile(path_ + "/" + kTokenFile, kSmallFileBytesMax, &token).empty())
    history_.accepted_token = token;
  if (!Recall(path_ + kDnsFile, &history_.from_dns)) history_.from_dns = {};
}

// Through another user's link, root would copy its own files to that user, or write anywhere.
std::string DataDir::CheckLinks() const {
  if (::geteuid() != 0) return "";
  const std::string token_file = std::string("/") + kTokenFile;
  const std::initializer_list<const char*> names = {
      kInitialClusterFile, kDnsFile,         kMemberStampFile, kExpectedStampsFile, token_file.c_str(),
      "/fixtures/client",  "/fixtures/peer", kPlacesFile,      kSetAsideFile};
  for (const char* name : names) {
    if (std::string fault = FaultOfLinks(path_ + name); !fault.empty()) return fault;
  }
  return "";
}

void DataDir::ActAsOwner() const {
  const DataOwner owner = FindDataOwner(path_, {store_dir_, wal_dir_.empty() ? path_ + "/log" : wal_dir_});
  if (!owner.path.empty() && !owner.is_doubtful) CreateFilesAsOwnerOf(owner.path);
}

// keywayd would refuse too, but only after this program had replaced the running member's files.
std::string DataDir::CheckUnused() const {
  for (const std::string& directory : {store_dir_, wal_dir_.empty() ? path_ + "/log" : wal_dir_}) {
    const std::string lock = directory + "/LOCK";
    const layout::OpenFile file(lock, O_RDONLY | O_NONBLOCK | O_NOFOLLOW);
    const bool is_locked =
        file.get() >= 0 && ::flock(file.get(), LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    if (is_locked) return lock + ": locked: another process uses this directory. Stop that process first";
  }
  return "";
}

std::string DataDir::MemberStampPath() const { return path_ + kMemberStampFile; }

bool DataDir::HoldsEtcdData() const {
  return HasEtcdSnapshot(path_ + "/member/snap") || HasEtcdWal(path_ + "/member/wal");
}

bool DataDir::ForgetDeletedMember() {
  std::error_code failure;
  const fs::path member = path_ + "/member";
  const bool is_deleted =
      fs::symlink_status(member, failure).type() == fs::file_type::not_found || fs::is_empty(member, failure);
  sets_data_aside_ = history_.is_initialized && is_deleted && Exists(path_ + kExpectedStampsFile);
  if (sets_data_aside_) history_ = {};
  return sets_data_aside_;
}

std::string DataDir::Check() const {
  if (const std::string fault = CheckLinks(); !fault.empty()) return fault;
  if (const std::string fault = CheckUnused(); !fault.empty()) return fault;
  return CheckContents();
}

std::string DataDir::CheckContents() const {
  if (HoldsEtcdData()) {
    return path_ +
           " holds the data of an etcd. To take it over, start every member with --adopt-etcd-data or "
           "ETCD_ADOPT_ETCD_DATA=true. To copy it to another directory instead, use keywayctl import";
  }
  if (!wal_dir_.empty() && HasEtcdWal(wal_dir_)) {
    return "--wal-dir " + wal_dir_ + " holds the write-ahead log of an etcd. Choose an empty directory";
  }
  const std::string expected_path = path_ + kExpectedStampsFile;
  const std::vector<std::string> expected = ReadLines(expected_path),
                                 found = ReadLines(path_ + kMemberStampFile);
  const bool is_expected = !found.empty() && std::count(expected.begin(), expected.end(), found[0]) != 0;
  if (!history_.is_initialized) {
    if (found.empty() || is_expected) return "";
    return path_ +
           "/member comes from another data directory, and holds no data. Unlike etcd, Keyway keeps its data "
           "outside member/. Copy or move the whole data directory. To start with an empty store, delete " +
           path_ + "/member";
  }
  if (!Exists(expected_path) || (is_expected && !IsMemberACopy(path_, expected))) return "";
  if (const std::string aside = FindNewestSetAside(path_); !found.empty() && !aside.empty()) {
    return path_ +
           "/member was replaced after the last start, but Keyway keeps its data outside member/. A start "
           "without member/ has moved the earlier data to " +
           aside +
           ". To return to that data, replace the directories of the store and the log by storage/ and log/ "
           "from "
           "there, and delete " +
           aside + " and " + expected_path + ". To keep the current data, delete only " + expected_path;
  }
  return path_ + "/member was " + (found.empty() ? "removed, emptied or made unreadable" : "replaced") +
         " after the last start. Unlike etcd, Keyway keeps its data outside member/, so the old data is "
         "still in " +
         path_ + ". To start without the old data, move or empty all of " + path_ +
         (wal_dir_.empty() ? "" : " and " + wal_dir_) +
         ". To restore a backup, run keywayctl snapshot restore with an empty --data-dir, and use that whole "
         "directory. To keep the old data, delete " +
         expected_path;
}

std::string DataDir::CheckPlaces(const base_config::BaseConfig& base) const {
  std::vector<std::string> last = ReadLines(path_ + kPlacesFile);
  last.resize(2);
  if (base_file_.empty() && !last[1].empty()) {
    return "this member was last started with the base file " + last[1] +
           ", which may name its engine, directories, master key and backups. Give --base-config or " +
           base_config::kPathVariable + ". To start without a base file, delete " + path_ + kPlacesFile;
  }
  if (HasData(store_dir_)) return "";
  std::error_code ignored;
  const bool is_shipped_member = fs::equivalent(path_, base.shipped_data_dir, ignored);
  for (const std::string& store :
       {path_ + "/storage", last[0], is_shipped_member ? base.shipped_store_dir : ""}) {
    // A copy of a data directory remembers the store of the original.
    const std::string parent = fs::path(store).parent_path();
    const bool is_of_original = Exists(parent + kPlacesFile) && !fs::equivalent(parent, path_, ignored);
    if (store.empty() || is_of_original || !HasData(store)) continue;
    return "this member has a store in " + store + ", but it is configured with the empty directory " +
           store_dir_ +
           ". Name the store as [storage] dir in the base file, or move it. To start with an empty store, "
           "move " +
           store + " elsewhere";
  }
  return "";
}

void DataDir::SaveForUndo(const Plan& plan) {
  for (const char* name : {"", kExpectedStampsFile, "/member", kMemberStampFile, kInitialClusterFile,
                           kDnsFile, kPlacesFile, kSetAsideFile, "/fixtures"}) {
    undo_.Save(path_ + name);
  }
  undo_.Save(ConfigPath());
  if (!history_.is_initialized) undo_.Save(path_ + "/" + kTokenFile);
  for (const SelfSigned& certificate : plan.certificates) {
    for (const char* name : {"", "/cert.pem", "/key.pem", "/ca.pem", "/ca-key.pem"})
      undo_.Save(certificate.folder + name);
  }
}

std::string DataDir::Prepare(const Plan& plan) {
  SaveForUndo(plan);
  std::string error = MakeDirectory(path_);
  std::error_code ignored;
  if (!history_.is_initialized) {  // These would tie a new member to the cluster of an earlier attempt.
    for (const char* name : {kTokenFile, "members-of-dns"}) fs::remove(path_ + "/" + name, ignored);
  }
  for (const SelfSigned& certificate : plan.certificates) {
    if (error.empty()) error = MakeCertificate(certificate);
  }
  if (!error.empty()) return error;
  return WriteText(ConfigPath(), std::string(kConfigHeader) + plan.toml);
}

std::string DataDir::Commit(const Plan& plan) {
  undo_.RemoveFirst(path_ +
                    kExpectedStampsFile);  // A crash during the undo must not leave stamps that differ.
  if (!plan.from_dns.members.empty() && !Remember(plan.from_dns, path_ + kDnsFile)) {
    return "cannot write " + path_ + kDnsFile + ": " + std::strerror(errno);
  }
  const InitialCluster& initial = plan.initial_cluster;
  std::string error =
      WriteText(path_ + kInitialClusterFile, "initial-cluster: " + Quoted(initial.members) +
                                                 "\ninitial-cluster-state: " + Quoted(initial.state) +
                                                 "\ninitial-cluster-token: " + Quoted(initial.token) + "\n");
  std::error_code ignored;
  if (error.empty()) {
    error = WriteText(path_ + kPlacesFile,
                      fs::absolute(store_dir_, ignored).string() + "\n" +
                          (base_file_.empty() ? "" : fs::absolute(base_file_, ignored).string()) + "\n");
  }
  if (error.empty() && sets_data_aside_)
    error = WriteText(path_ + kSetAsideFile, std::string(entry_names::kSetAsidePrefix));
  if (error.empty() && plan.saves_token) error = WriteText(path_ + "/" + kTokenFile, initial.token);
  if (error.empty()) error = RenewStamp();
  if (!error.empty()) return error;
  if (!history_.is_initialized) undo_.SetNewStore(store_dir_);
  undo_.Export();
  return "";
}

std::string DataDir::RenewStamp() const {
  std::random_device random;
  const std::string stamp = std::to_string(random()) + "-" + std::to_string(random()) + "\n";
  const std::vector<std::string> old = ReadLines(path_ + kMemberStampFile);
  std::string error = MakeDirectory(path_ + "/member");
  if (error.empty() && (!old.empty() || !history_.is_initialized)) {
    error = WriteText(path_ + kExpectedStampsFile, stamp + (old.empty() ? "" : old[0] + "\n"));
  }
  if (!error.empty()) return error;
  error =
      WriteText(path_ + kMemberStampFile,
                stamp +
                    "Keyway keeps its data in the parent directory. A copy of member/ is not a backup: use "
                    "keywayctl snapshot save.\n");
  return error.empty()
             ? WriteText(path_ + kExpectedStampsFile, stamp + Join(IdentitiesIn(path_), '\n') + "\n")
             : error;
}

}  // namespace keyway::etcd_flags
