// SPDX-License-Identifier: Apache-2.0
#include "host/data/master_keys.h"

#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string_view>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "host/common/file_status.h"
#include "host/config/stacks.h"
#include "keyway/bbolt/format.hpp"
#include "keyway/entry_names.hpp"
#include "keyway/store_marks.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"
#include "layout/work_directories.h"

namespace keyway {
namespace {

using Paths = std::vector<std::filesystem::path>;

// The install script of `keywayctl cluster init` moves a machine's earlier data to DATA_DIR/before-cluster-DATE.
constexpr char kBeforeClusterPrefix[] = "before-cluster-";
constexpr char kSwapDirectory[] = "removed-00";  // See host/data/directory_swap.h.
constexpr char kKeyCommandHome[] = "/run/keyway-credentials";

// Returns whether `path` is a database of etcd, or a backup that is not encrypted.
bool IsClearDatabase(const std::filesystem::path& path) {
  if (std::error_code ignored; !std::filesystem::is_regular_file(path, ignored)) return false;
  uint32_t magic = 0;
  std::ifstream(path, std::ios::binary)
      .seekg(bbolt::kHeadBytes)
      .read(reinterpret_cast<char*>(&magic), sizeof magic);
  return magic == bbolt::kMagic;
}

// A crash may leave an encrypted directory with only the files that precede its data key. A directory that this process
// cannot read counts as clear text.
bool HoldsClearData(const std::filesystem::path& place) {
  if (::access(place.c_str(), F_OK) != 0) return false;
  if (::access(place.c_str(), R_OK) != 0 || IsClearDatabase(place)) return true;
  const auto is_data = [](const std::filesystem::path& file) {
    return file.filename() != entry_names::kLock && file.filename() != KW_ENCRYPTED_KEY_FILE ".new";
  };
  return !IsEncryptedDirectory(place) && std::ranges::any_of(layout::ListEntries(place), is_data);
}

// Returns whether a plugin's default directory is `place`, or one of its options names `place` or a path in it.
bool IsUsedByPlugin(const Config& config, const std::filesystem::path& place) {
  const auto is_inside = [&](const std::string& path) { return IsInsideDirectory(path, place); };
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

std::filesystem::path LocateRewrite(const std::string& store) {
  return std::filesystem::path(store + layout::kRewriteSuffix) / layout::kRewriteStore;
}

// Returns the places of a present or former data directory that may hold a store, a log, an audit log or a backup.
Paths ListPlacesOfDataDirectory(const Config& config, const std::filesystem::path& data_dir) {
  // A plugin's default directory has the name of its section.
  const std::filesystem::path defragmented = data_dir / layout::kDefragDirectory / "storage";
  Paths places = {defragmented, LocateRewrite(defragmented), data_dir / "observer"};
  Paths parents = layout::ListEntries(data_dir, entry_names::kSetAsidePrefix);
  parents.insert(parents.end(), {data_dir / layout::kAutoRestoreDirectory, data_dir});
  for (const std::filesystem::path& parent : parents) {
    // An adoption keeps etcd's files in removed-0 below member/snap and member/wal.
    for (const char* const name : {"storage", "log", "member/snap", "member/wal"}) {
      std::ranges::copy(layout::ListEntries(parent / name, entry_names::kSetAsidePrefix),
                        std::back_inserter(places));
    }
    places.insert(places.end(), {parent / "storage", parent / "log"});
  }
  // `store rewrite` leaves its source, whose name the operator chose, and may leave its work directory.
  for (const std::filesystem::path& entry : layout::ListEntries(data_dir)) {
    if (entry.extension() == layout::kRewriteSuffix) {
      places.push_back(entry / layout::kRewriteStore);
    } else if (MayHoldStore(config, entry) || IsClearDatabase(entry / "snap/db")) {
      places.push_back(entry);
    }
  }
  return places;
}

// Returns the places in which Keyway, etcd or an operator may have left data.
Paths ListLeftoverPlaces(const Config& config) {
  Paths places = ListPlacesOfDataDirectory(config, config.data_dir);
  if (config.member_dir() != config.data_dir)
    places.append_range(ListPlacesOfDataDirectory(config, config.member_dir()));
  for (const std::filesystem::path& former : layout::ListEntries(config.data_dir, kBeforeClusterPrefix)) {
    if (IsEncryptedDirectory(former / "storage")) {
      std::ranges::copy(ListPlacesOfDataDirectory(config, former), std::back_inserter(places));
    } else {
      places.push_back(former);
    }
  }
  std::error_code code;
  for (const PluginSection& section : config.plugins) {
    if (section.kind != "storage" && section.kind != "log") continue;
    const std::filesystem::path own = std::filesystem::canonical(StackDirectory(config, section), code);
    if (code) continue;
    // `defrag` rewrites a store outside the data directory into STORE.rewrite/store.
    places.insert(places.end(), {LocateRewrite(own), LocateRewrite(LocateRewrite(own))});
    for (const Paths& more :
         {layout::ListEntries(own, entry_names::kSetAsidePrefix),
          layout::ListEntries(own.parent_path(), own.filename().string() + layout::kRecoveryInfix)}) {
      places.insert(places.end(), more.begin(), more.end());
    }
  }
  return places;
}

// Returns whether `place` is or contains the directory of the store or the log, one that an option `dir` names, or a backup
// of [cluster] restore_from.
bool IsConfiguredPlace(const Config& config, const std::filesystem::path& place) {
  const auto is_inside = [&](const std::string& path) { return IsInsideDirectory(path, place); };
  return std::ranges::any_of(config.policy.start.restore_from, is_inside) ||
         std::ranges::any_of(config.plugins, [&](const PluginSection& section) {
           const bool is_named = std::ranges::count(section.raw.values, "dir", &RawValue::key) != 0;
           return (is_named || section.kind == "storage" || section.kind == "log") &&
                  is_inside(StackDirectory(config, section));
         });
}

// Returns whether `file` is a backup to restore, or lies in a destination whose backups are clear text by choice. A file that
// is newer than the encryption is no forgotten copy either: etcd's backup jobs write there, and must not stop the next start.
bool IsExpectedBackup(const Config& config, const std::filesystem::path& file) {
  const auto holds_file = [&](const std::string& path) { return IsInsideDirectory(file, path); };
  const auto is_newer_than_key = [&](const std::filesystem::path& store) {
    std::error_code code;
    const auto encrypted_at = std::filesystem::last_write_time(store / KW_ENCRYPTED_KEY_FILE, code);
    return !code && std::filesystem::last_write_time(file, code) > encrypted_at;
  };
  return std::ranges::any_of(config.policy.start.restore_from, holds_file) ||
         std::ranges::any_of(config.plugins, [&](const PluginSection& section) {
           if (section.kind == "storage") return is_newer_than_key(StackDirectory(config, section));
           return section.kind == "backup" && !config.encryption->covers_backups &&
                  std::ranges::any_of(section.raw.values, holds_file, &RawValue::text);
         });
}

// Adds the stores and the folders of backups at any depth below `directory`, unless `places` already covers them.
void AddNestedCopies(const Config& config, const std::filesystem::path& directory, bool seeks_stores,
                     Paths* places) {
  std::error_code ignored;
  for (const std::filesystem::path& entry : layout::ListEntries(directory)) {
    const bool is_covered =
        std::ranges::count(*places, entry) != 0 && HoldsClearData(entry) && !IsConfiguredPlace(config, entry);
    if (is_covered || entry.filename() == kSwapDirectory || std::filesystem::is_symlink(entry, ignored))
      continue;
    if (std::filesystem::is_directory(entry, ignored)) {
      const bool is_foreign = seeks_stores && !IsEncryptedDirectory(entry) && !IsUsedByPlugin(config, entry);
      if (is_foreign && layout::HoldsShippedStore(entry)) {
        places->push_back(entry);
      } else {
        AddNestedCopies(config, entry, is_foreign, places);
      }
    } else if (IsClearDatabase(entry) && !IsExpectedBackup(config, entry)) {
      // The other files of a backup's chain are clear text too.
      const bool is_in_use = IsConfiguredPlace(config, directory) || IsEncryptedDirectory(directory) ||
                             IsInsideDirectory(config.data_dir, directory);
      places->push_back(is_in_use ? entry : directory);
    }
  }
}

// The packaged service's home is its data directory. Credentials there would open the disk that they are on.
std::string RunKeyCommand(const Config& config, KeySource* keys) {
  const std::vector<std::string>& command = config.encryption->key_command;
  const std::chrono::milliseconds timeout(config.encryption->key_command_timeout_ms);
  const char* const home = std::getenv("HOME");
  if (home == nullptr || !IsInsideDirectory(home, config.data_dir)) return keys->RunCommand(command, timeout);
  const std::string error = keys->RunCommand(command, timeout, {absl::StrCat("HOME=", kKeyCommandHome)});
  return error.empty() ? ""
                       : absl::StrCat(error, ". Its HOME is ", kKeyCommandHome,
                                      ", because credentials must not lie in the data directory");
}

std::string FindClearLeftovers(const Config& config) {
  if (!config.encryption || config.encryption->decrypts) return "";
  std::string found;
  Paths places = ListLeftoverPlaces(config);
  AddNestedCopies(config, config.data_dir, /*seeks_stores=*/true, &places);
  for (const std::filesystem::path& place : places) {
    if (place.filename() == kSwapDirectory) continue;  // A start finishes or removes it before it gets here.
    if (!HoldsClearData(place) || IsConfiguredPlace(config, place)) continue;
    const std::string item = absl::StrCat(" ", place.string(), ";");
    if (found.find(item) == std::string::npos) found += item;
  }
  if (found.empty()) return "";
  found.pop_back();
  return absl::StrCat(
      "[encryption] is on, but these places hold old data in clear text:", found,
      ". They may hold the only copy of some writes, such as those that a restored backup lacks. "
      "Move them to a safe place, such as an encrypted disk, and start again. Nothing was changed");
}

// The secrets of a container are readable by all its users, and are mounted read-only. They pass.
std::string FindPublicKeyFile(const Config& config) {
  namespace fs = std::filesystem;
  if (!config.encryption) return "";
  std::error_code code;
  const auto grants = [&code](const fs::path& path, fs::perms rights) {
    return (fs::status(path, code).permissions() & rights) != fs::perms::none;
  };
  const fs::path file = fs::canonical(config.encryption->key_file, code);
  if (!fs::is_regular_file(file, code) || !grants(file, fs::perms::others_read | fs::perms::others_write))
    return "";
  for (fs::path folder = file.parent_path(); folder.has_relative_path(); folder = folder.parent_path()) {
    if (!grants(folder, fs::perms::others_exec)) return "";
  }
  if (struct statvfs mount = {}; ::statvfs(file.c_str(), &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0)
    return "";
  return absl::StrCat("every user of this machine can read or change the master key file ",
                      config.encryption->key_file, ". Run chmod o-rw on it. Nothing was changed");
}

}  // namespace

std::string LoadMasterKeys(const Config& config, bool keeps_form, KeySource* keys) {
  if (!config.encryption) return "";
  const EncryptionConfig& encryption = *config.encryption;
  keys->set_flags((encryption.decrypts ? uint32_t{KW_KEYS_DECRYPT} : 0) |
                  (keeps_form ? uint32_t{KW_KEYS_KEEP_FORM} : 0));
  keys->set_allows_core_dumps(encryption.allows_core_dumps);
  const std::string error =
      encryption.key_command.empty() ? keys->ReadFile(encryption.key_file) : RunKeyCommand(config, keys);
  return error.empty() ? "" : "[encryption] has no master key: " + error + ". Nothing was changed";
}

void CheckMasterKeyFile(const Config& config, std::vector<ConfigError>* errors) {
  if (!config.encryption || config.encryption->key_file.empty()) return;
  KeySource keys;
  keys.set_allows_core_dumps(config.encryption->allows_core_dumps);
  const std::string error = keys.ReadFile(config.encryption->key_file);
  if (!error.empty()) errors->push_back({config.encryption->place, "encryption.key_file: " + error});
}

std::string FindEncryptionLeak(const Config& config) {
  const std::string fault = FindPublicKeyFile(config);
  return fault.empty() ? FindClearLeftovers(config) : fault;
}

}  // namespace keyway
