// SPDX-License-Identifier: Apache-2.0
#include "tools/daemon/master_keys.h"

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <string_view>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "kernel/config/stacks.h"

namespace keyway {
namespace {

using Paths = std::vector<std::filesystem::path>;

// Returns the entries of `directory` whose names start with `prefix`.
Paths ListEntries(const std::filesystem::path& directory, std::string_view prefix = "") {
  Paths entries;
  std::error_code code;
  for (std::filesystem::directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    if (at->path().filename().string().starts_with(prefix)) entries.push_back(at->path());
  }
  return entries;
}

// A crash may leave an encrypted directory with only the files that precede its data key.
bool HoldsClearData(const std::filesystem::path& directory) {
  const auto is_data = [](const std::filesystem::path& file) {
    return file.filename() != "LOCK" && file.filename() != KW_ENCRYPTED_KEY_FILE ".new";
  };
  return !IsEncryptedDirectory(directory) && std::ranges::any_of(ListEntries(directory), is_data);
}

// Returns the directories in which Keyway may have left a store, a log or an audit log.
Paths ListLeftoverPlaces(const Config& config) {
  const std::filesystem::path data_dir = config.data_dir;
  std::error_code code;
  Paths places = {data_dir / "defrag/storage", data_dir / "defrag/storage.rewrite/store",
                  data_dir / "observer"};
  Paths parents = ListEntries(data_dir, "removed-");
  parents.insert(parents.end(), {data_dir / "auto-restoring", data_dir});
  for (const std::filesystem::path& parent : parents)
    places.insert(places.end(), {parent / "storage", parent / "log"});
  // `store rewrite` leaves its source, whose name the operator chose, and may leave its work directory.
  for (const std::filesystem::path& entry : ListEntries(data_dir)) {
    if (entry.extension() == ".rewrite") {
      places.push_back(entry / "store");
    } else if (std::filesystem::exists(entry / "data.mdb", code) ||
               std::filesystem::exists(entry / "db/CURRENT", code)) {
      places.push_back(entry);
    }
  }
  for (const PluginSection& section : config.plugins) {
    if (section.kind != "storage" && section.kind != "log") continue;
    const std::filesystem::path own = std::filesystem::canonical(StackDirectory(config, section), code);
    if (code) continue;
    places.emplace_back(own.string() + ".rewrite/store");
    for (const Paths& more : {ListEntries(own, "removed-"),
                              ListEntries(own.parent_path(), own.filename().string() + ".recover")}) {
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
  return absl::StrCat("[encryption] is on, but these directories hold old data in clear text:", found,
                      ". Delete them or move them elsewhere. Nothing was changed");
}

}  // namespace keyway
