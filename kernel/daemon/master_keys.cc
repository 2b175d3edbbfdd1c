// SPDX-License-Identifier: Apache-2.0
#include "kernel/daemon/master_keys.h"

#include <chrono>
#include <filesystem>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "kernel/config/stacks.h"

namespace keyway {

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

std::string FindClearLeftovers(const Config& config) {
  namespace fs = std::filesystem;
  if (!config.encryption || config.encryption->decrypts) return "";
  std::error_code code;
  fs::path store;
  for (const PluginSection& section : config.plugins) {
    if (section.kind == "storage") store = fs::canonical(StackDirectory(config, section), code);
  }
  if (store.empty()) return "";
  std::vector<fs::path> copies = {fs::path(config.data_dir) / "defrag/storage",
                                  fs::path(config.data_dir) / "defrag/storage.rewrite/store",
                                  store.string() + ".rewrite/store"};
  for (fs::directory_iterator at(store.parent_path(), code), end; !code && at != end; at.increment(code)) {
    if (at->path().string().starts_with(store.string() + ".recover")) copies.push_back(at->path());
  }
  for (const fs::path& copy : copies) {
    if (!fs::is_directory(copy, code) || fs::is_empty(copy, code) || IsEncryptedDirectory(copy)) continue;
    return absl::StrCat(
        "[encryption] is on, but ", copy.string(),
        " holds a copy of the store in clear text, which a recovery, rewrite or defragmentation ",
        "left. Delete it or move it elsewhere. Nothing was changed");
  }
  return "";
}

}  // namespace keyway
