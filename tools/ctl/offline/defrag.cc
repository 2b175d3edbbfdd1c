// SPDX-License-Identifier: Apache-2.0
//
// defrag --data-dir, --config: replaces the store of a stopped member with a compact copy (rewrite.h).
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "commands.h"
#include "cli/etcd_names.h"
#include "host/common/installation.h"
#include "host/common/member_summary.h"
#include "keyway/key_source.hpp"
#include "layout/disk_files.h"
#include "offline/master_keys.h"
#include "offline/member_files.h"
#include "output/output.h"
#include "offline/rewrite.h"
#include "process/scratch_file.h"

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
  const int file = process::CreateScratchFile("keyway.toml");
  if (file < 0 || ::write(file, text.data(), text.size()) != static_cast<ssize_t>(text.size())) {
    return absl::ErrnoToStatus(errno, "cannot write a temporary configuration");
  }
  auto member = ReadMemberSummary(process::FormatDescriptorPath(file));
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
  std::vector<std::string> options = member.store_options;
  // The files of a wrapper are unknown, so all files count as the store's.
  const bool has_wrapper = std::ranges::any_of(options, [](const std::string& one) { return one.starts_with("wrapper."); });
  options.push_back("dir=" + store);
  StoreEngine from, to;
  for (StoreEngine* const engine : {&from, &to}) {
    const absl::Status status = engine->Load(FindPluginDirectory(), member.store_plugin, options, maybe_keys);
    if (!status.ok()) return MessageOf(status);
  }
  return DefragmentStore(&from, &to, has_wrapper ? "" : member.store_plugin, member.data_dir);
}

// Leaves out the data that other commands have set aside.
uint64_t MeasureStore(const fs::path& store) {
  uint64_t kept_bytes = 0;
  for (const fs::path& kept : layout::ListEntries(store, entry_names::kSetAsidePrefix))
    kept_bytes += layout::MeasureDirectoryBytes(kept);
  return std::max(layout::MeasureDirectoryBytes(store), kept_bytes) - kept_bytes;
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
  if (error.empty()) error = FinishInterruptedSwap(member->data_dir, store, member->log_dir);
  if (!error.empty()) return Fail(kError, error);
  const kw_keys* keys = nullptr;
  if (IsEncryptedDirectory(store)) {
    error = GetMasterKeys(&keys);
    if (keys == nullptr) return Fail(kError, error.empty() ? ExplainMissingKey(name) : error);
  }
  const uint64_t before = MeasureStore(store);
  error = Defrag(*member, store, keys);
  if (error.empty()) {
    PrintExtraLine("Finished defragmenting " + name + ": the store takes " +
                   ByteSize(MeasureStore(store)) +
                   " instead of " + ByteSize(before));
  }
  return error.empty() ? static_cast<int>(kOk) : Fail(kError, error);
}

}  // namespace keyway::ctl
