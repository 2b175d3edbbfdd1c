// SPDX-License-Identifier: Apache-2.0
//
// defrag --data-dir, --config: the store of a member that is stopped, into no more room than it needs. A copy is made in
// a work directory, compared, and changes places with the store in one step; then the old one is deleted. Whenever it is killed,
// the store is whole, and the next run deletes what is left.
#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "commands.h"
#include "cli/etcd_names.h"
#include "host/common/installation.h"
#include "host/common/member_summary.h"
#include "keyway/key_source.hpp"
#include "keyway/owner.hpp"
#include "layout/disk_files.h"
#include "layout/work_directories.h"
#include "offline/master_keys.h"
#include "offline/member_files.h"
#include "output/output.h"
#include "offline/rewrite.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

absl::StatusOr<MemberSummary> ReadMember(const std::string& data_directory, const std::string& config_file) {
  if (!config_file.empty()) {
    UseKeysOfConfig(config_file);
    return ReadMemberSummary(config_file, data_directory.empty() ? "" : fs::absolute(data_directory).string());
  }
  std::string text;
  if (const std::string error = ConfigOfDirectory(data_directory, &text); !error.empty()) {
    return absl::FailedPreconditionError(error);
  }
  const int file = ::memfd_create("keyway.toml", MFD_CLOEXEC);
  if (file < 0 || ::write(file, text.data(), text.size()) != static_cast<ssize_t>(text.size())) {
    return absl::ErrnoToStatus(errno, "memfd_create");
  }
  auto member = ReadMemberSummary("/proc/self/fd/" + std::to_string(file));
  ::close(file);
  return member;
}

// The copy replaces the store's whole directory, which must therefore hold all of the store and nothing else.
std::string CheckLayout(const MemberSummary& member, const fs::path& store) {
  std::error_code code;
  for (const std::string& other : {member.data_dir, member.log_dir}) {
    if (other.empty() || !(fs::weakly_canonical(other, code).string() + "/").starts_with(store.string() + "/")) continue;
    return store.string() + " also holds " + other + ", so it cannot be replaced. Use `keywayctl store rewrite`";
  }
  for (const std::string& option : member.store_options) {
    const fs::path value = option.substr(option.find('=') + 1);
    if (!value.is_absolute() || !fs::is_directory(value, code)) continue;
    return "the copy would share the directory of the option " + option + " with the store. Use `keywayctl store rewrite`";
  }
  // Not every engine locks its files.
  return member.log_dir.empty() ? "" : CheckNotInUse(member.log_dir);
}

std::string Defrag(const MemberSummary& member, const std::string& store, const kw_keys* maybe_keys) {
  std::string error = BecomeOwnerOf(store);
  if (!error.empty()) return error;
  // The copy must be on the store's file system.
  std::error_code code;
  const fs::path data = fs::weakly_canonical(member.data_dir, code);
  const bool is_default = store == data / "storage";
  const fs::path work = is_default ? data / layout::kDefragDirectory : fs::path(store + layout::kRewriteSuffix);
  const std::string copy = work / (is_default ? "storage" : layout::kRewriteStore);
  const auto load = [&](StoreEngine* engine, const std::string& directory) {
    std::vector<std::string> options = member.store_options;
    options.push_back("dir=" + directory);
    return MessageOf(engine->Load(FindPluginDirectory(), member.store_plugin, std::move(options), maybe_keys));
  };
  fs::remove_all(work, code);
  if (!code) fs::create_directory(work, code);
  if (code) return work.string() + ": " + code.message();
  StoreEngine from, to;
  error = load(&from, store);
  if (error.empty()) error = load(&to, copy);
  StoreSum sum;
  if (error.empty()) error = RewriteStore(&from, &to, &sum);
  if (error.empty() && ::renameat2(AT_FDCWD, copy.c_str(), AT_FDCWD, store.c_str(), RENAME_EXCHANGE) != 0) {
    error = "cannot replace " + store + " with its copy: " + std::strerror(errno) + ". Use `keywayctl store rewrite`";
  }
  ::sync();  // The names, before the old store goes.
  fs::remove_all(work, code);
  return error;
}

}  // namespace

int RunOfflineDefrag(const std::string& data_directory, const std::string& config_file) {
  const absl::StatusOr<MemberSummary> member = ReadMember(data_directory, config_file);
  if (!member.ok()) return Fail(kError, MessageOf(member.status()));
  if (member->store_dir.empty()) {
    return Fail(kError, member->store_plugin + " has no option `dir`, so it has no files to defragment");
  }
  const std::string name = data_directory.empty() ? member->data_dir : data_directory;
  std::error_code code;
  const fs::path store = fs::canonical(member->store_dir, code);
  std::string error = code ? member->store_dir + ": " + code.message() : CheckLayout(*member, store);
  if (!error.empty()) return Fail(kError, error);
  const kw_keys* keys = nullptr;
  if (IsEncryptedDirectory(store)) {
    error = GetMasterKeys(&keys);
    if (keys == nullptr) return Fail(kError, error.empty() ? ExplainMissingKey(name) : error);
  }
  const layout::OpenFile lock(store.parent_path(), O_RDONLY | O_DIRECTORY);
  if (lock.get() < 0 || ::flock(lock.get(), LOCK_EX | LOCK_NB) != 0) {
    return Fail(kError, store.parent_path().string() + ": " +
                            (lock.get() < 0 ? std::strerror(errno) : "another defrag is running in this directory"));
  }
  const uint64_t before = layout::MeasureDirectoryBytes(store);
  error = Defrag(*member, store, keys);
  if (error.empty()) {
    PrintExtraLine("Finished defragmenting " + name + ": the store takes " +
                   ByteSize(layout::MeasureDirectoryBytes(store)) +
                   " instead of " + ByteSize(before));
  }
  return error.empty() ? static_cast<int>(kOk) : Fail(kError, error);
}

}  // namespace keyway::ctl
