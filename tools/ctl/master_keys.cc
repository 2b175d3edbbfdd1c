// SPDX-License-Identifier: Apache-2.0
#include "master_keys.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <optional>
#include <vector>

#include "json.h"
#include "keyway/cipher.hpp"
#include "keyway/key_source.hpp"
#include "keyway/option.h"
#include "keywayd.h"

namespace keyway::ctl {
namespace {

struct KeyState {
  std::string key_file, config_file;
  KeySource keys;
  std::optional<std::string> load_error;  // Set once the keys were loaded.
  int shared_file = -1;                   // The keys for keywayd.
};

KeyState& TheKeyState() {
  static auto* const state = new KeyState;
  return *state;
}

std::string LoadKeysOfConfig(const std::string& config_file, KeySource* keys) {
  Keywayd check;
  if (std::string error = check.Start({"--restore", "--check-config", "--config", config_file});
      !error.empty()) {
    return error;
  }
  std::string file;
  std::vector<std::string> command;
  int64_t timeout_ms = 0;
  bool is_valid = false;
  VisitConfig(&check, [&](const ConfigLine& line) {
    is_valid = true;
    if (line.section != "[encryption]") return;
    if (line.key == "key_file") file = line.value;
    if (line.key == "key_command_timeout") kw_parse_duration(Slice(line.value), &timeout_ms);
    if (line.key != "key_command") return;
    const size_t begin = line.text.find('[');
    const Json words = Json::parse(line.text.substr(begin, line.text.rfind("  # ") - begin), nullptr, false);
    if (words.is_array()) command = words.get<std::vector<std::string>>();
  });
  if (!is_valid) return config_file + " has errors, so its master keys cannot be determined";
  if (!command.empty()) return keys->RunCommand(command, std::chrono::milliseconds(timeout_ms));
  return file.empty() ? "" : keys->ReadFile(file);
}

}  // namespace

void AddKeyFileFlag(Command* command, const std::string& purpose) {
  command->Add("encryption-key-file", &TheKeyState().key_file,
               purpose + " The file has the format of [encryption] key_file, and may be a pipe.");
}

void UseKeysOfConfig(const std::string& config_file) { TheKeyState().config_file = config_file; }

std::string GetMasterKeys(const kw_keys** out) {
  KeyState& state = TheKeyState();
  if (!state.load_error && !state.key_file.empty()) state.load_error = state.keys.ReadFile(state.key_file);
  if (!state.load_error && !state.config_file.empty()) {
    state.load_error = LoadKeysOfConfig(state.config_file, &state.keys);
  }
  state.keys.set_flags(KW_KEYS_KEEP_FORM);
  *out = state.keys.empty() ? nullptr : state.keys.table();
  return state.load_error.value_or("");
}

std::string ExplainMissingKey(const std::string& what) {
  return what +
         " is encrypted, and no master key was given. Nothing was changed. Add --encryption-key-file FILE";
}

std::string AppendEncryptionSection(std::string* config) {
  KeyState& state = TheKeyState();
  if (state.key_file.empty()) return "";
  const kw_keys* keys = nullptr;
  if (std::string error = GetMasterKeys(&keys); !error.empty()) return error;
  if (state.shared_file < 0) {
    std::string text;
    for (size_t i = 0; i < keys->key_count; ++i) text.append(cipher::ToHex(View(keys->keys[i]))).append("\n");
    state.shared_file = ::memfd_create("keyway-keys", 0);
    if (state.shared_file < 0 ||
        ::write(state.shared_file, text.data(), text.size()) != static_cast<ssize_t>(text.size())) {
      return std::string("memfd_create: ") + std::strerror(errno);
    }
  }
  config->append("[encryption]\nkey_file = \"/proc/self/fd/")
      .append(std::to_string(state.shared_file))
      .append("\"\n");
  return "";
}

}  // namespace keyway::ctl
