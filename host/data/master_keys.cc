// SPDX-License-Identifier: Apache-2.0
#include "host/data/master_keys.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <string_view>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "kernel/config/stacks.h"
#include "keyway/entry_names.hpp"
#include "keyway/store_marks.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"
#include "layout/work_directories.h"

namespace keyway {
namespace {

using Paths = std::vector<std::filesystem::path>;

// A crash may leave an encrypted directory with only the files that precede its data key.
bool HoldsClearData(const std::filesystem::path& directory) {
  const auto is_data = [](const std::filesystem::path& file) {
    return file.filename() != entry_names::kLock && file.filename() != KW_ENCRYPTED_KEY_FILE ".new";
  };
  return !IsEncryptedDirectory(directory) && std::ranges::any_of(layout::ListEntries(directory), is_data);
}

// Returns whether a plugin's default directory is `place`, or one of its options names `place` or a path in it.
bool IsUsedByPlugin(const Config& config, const std::filesystem::path& place) {
  std::error_code code;
  const std::string prefix = std::filesystem::weakly_canonical(place, code).string() + "/";
  const auto is_inside = [&](const std::string& path) {
    return (std::filesystem::weakly_canonical(path, code).string() + "/").starts_with(prefix);
  };
  return std::ranges::any_of(config.plugins, [&](const PluginSection& section) {
    return is_inside(StackDirectory(config, section)) ||
           std::ranges::any_of(section.raw.values, is_inside, &RawValue::text);
  });
}

// A third-party engine's files are unknown, but its lock file marks the directory. Plugins of other kinds have one too.
bool MayHoldStore(const Config& config, const std::filesystem::path& directory) {
  return layout::HoldsShippedStore(directory) ||
         (HasStoreMark(directory) && !IsUsedByPlugin(config, directory));
}

// Returns the directories in which Keyway may have left a store, a log or an audit log.
Paths ListLeftoverPlaces(const Config& config) {
  const std::filesystem::path data_dir = config.data_dir;
  const auto rewrite_of = [](const std::string& store) {
    return std::filesystem::path(store + layout::kRewriteSuffix) / layout::kRewriteStore;
  };
  std::error_code code;
  // A plugin's default directory has the name of its section.
  const std::filesystem::path defragmented = data_dir / layout::kDefragDirectory / "storage";
  Paths places = {defragmented, rewrite_of(defragmented), data_dir / "observer"};
  Paths parents = layout::ListEntries(data_dir, entry_names::kSetAsidePrefix);
  parents.insert(parents.end(), {data_dir / layout::kAutoRestoreDirectory, data_dir});
  for (const std::filesystem::path& parent : parents)
    places.insert(places.end(), {parent / "storage", parent / "log"});
  // `store rewrite` leaves its source, whose name the operator chose, and may leave its work directory.
  for (const std::filesystem::path& entry : layout::ListEntries(data_dir)) {
    if (entry.extension() == layout::kRewriteSuffix) {
      places.push_back(entry / layout::kRewriteStore);
    } else if (MayHoldStore(config, entry)) {
      places.push_back(entry);
    }
  }
  for (const PluginSection& section : config.plugins) {
    if (section.kind != "storage" && section.kind != "log") continue;
    const std::filesystem::path own = std::filesystem::canonical(StackDirectory(config, section), code);
    if (code) continue;
    // `defrag` rewrites a store outside the data directory into STORE.rewrite/store.
    places.insert(places.end(), {rewrite_of(own), rewrite_of(rewrite_of(own))});
    for (const Paths& more :
         {layout::ListEntries(own, entry_names::kSetAsidePrefix),
          layout::ListEntries(own.parent_path(), own.filename().string() + layout::kRecoveryInfix)}) {
      places.insert(places.end(), more.begin(), more.end());
    }
  }
  return places;
}

// Returns whether `place` is or contains the directory of the store or the log, or one that an option `dir` names.
bool IsConfiguredPlace(const Config& config, const std::filesystem::path& place) {
  std::error_code code;
  const std::string prefix = std::filesystem::weakly_canonical(place, code).string() + "/";
  return std::ranges::any_of(config.plugins, [&](const PluginSection& section) {
    const bool is_named = std::ranges::count(section.raw.values, "dir", &RawValue::key) != 0;
    if (!is_named && section.kind != "storage" && section.kind != "log") return false;
    return (std::filesystem::weakly_canonical(StackDirectory(config, section), code).string() + "/")
        .starts_with(prefix);
  });
}

}  // namespace

std::string LoadMasterKeys(const Config& config, bool keeps_form, KeySource* keys) {
  if (!config.encryption) return "";
  const EncryptionConfig& encryption = *config.encryption;
  keys->set_flags((encryption.decrypts ? uint32_t{KW_KEYS_DECRYPT} : 0) |
                  (keeps_form ? uint32_t{KW_KEYS_KEEP_FORM} : 0));
  const std::chrono::milliseconds timeout(encryption.key_command_timeout_ms);
  const std::string error = encryption.key_command.empty()
                                ? keys->ReadFile(encryption.key_file)
                                : keys->RunCommand(encryption.key_command, timeout);
  return error.empty() ? "" : "[encryption] has no master key: " + error + ". Nothing was changed";
}

void CheckMasterKeyFile(const Config& config, std::vector<ConfigError>* errors) {
  if (!config.encryption || config.encryption->key_file.empty()) return;
  const std::string error = KeySource().ReadFile(config.encryption->key_file);
  if (!error.empty()) errors->push_back({config.encryption->place, "encryption.key_file: " + error});
}

std::string ReviewMasterKeyFile(const Config& config) {
  namespace fs = std::filesystem;
  if (!config.encryption) return "";
  std::error_code code;
  const fs::file_status status = fs::status(config.encryption->key_file, code);
  const fs::perms of_others = status.permissions() & (fs::perms::others_read | fs::perms::others_write);
  if (!fs::is_regular_file(status) || of_others == fs::perms::none) return "";
  return absl::StrCat("every user of this machine can read or change the master key file ",
                      config.encryption->key_file, ". Run chmod o-rw on it");
}

std::string FindClearLeftovers(const Config& config) {
  if (!config.encryption || config.encryption->decrypts) return "";
  std::string found;
  for (const std::filesystem::path& place : ListLeftoverPlaces(config)) {
    if (!HoldsClearData(place) || IsConfiguredPlace(config, place)) continue;
    const std::string item = absl::StrCat(" ", place.string(), ";");
    if (found.find(item) == std::string::npos) found += item;
  }
  if (found.empty()) return "";
  found.pop_back();
  return absl::StrCat(
      "[encryption] is on, but these directories hold old data in clear text:", found,
      ". They may hold the only copy of some writes, such as those that a restored backup lacks. "
      "Move them to a safe place, such as an encrypted disk, and start again. Nothing was changed");
}

}  // namespace keyway
