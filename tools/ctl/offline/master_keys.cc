// SPDX-License-Identifier: Apache-2.0
#include "offline/master_keys.h"

#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <cstring>
#include <optional>

#include "cli/context.h"
#include "host/common/member_summary.h"
#include "keyway/cipher.hpp"
#include "keyway/key_source.hpp"
#include "keyway/option.h"
#include "process/scratch_file.h"
#include "status/propagate.h"

namespace keyway::ctl {
namespace {

struct KeyState {
  std::string key_file, config_file;
  std::optional<base_config::Section> section;
  int shared_file = -1;  // The keys for keywayd.
};

KeyState& TheKeyState() {
  static auto* const state = new KeyState;
  return *state;
}

std::string LoadKeysOfConfig(const std::string& config_file, KeySource* keys) {
  const auto member = ReadMemberSummary(config_file);
  if (!member.ok()) return MessageOf(member.status());
  if (!member->key_command.empty()) {
    return keys->RunCommand(member->key_command, std::chrono::milliseconds(member->key_command_timeout_ms));
  }
  return member->key_file.empty() ? "" : keys->ReadFile(member->key_file);
}

std::string LoadKeysOfSection(const base_config::Section& section, KeySource* keys) {
  const std::string place = "[encryption] in " + section.file + ": ";
  const std::string file = section.GetText("key_file");
  if (file.empty() == section.GetText("key_command").empty()) {
    return place + "set exactly one of key_file and key_command";
  }
  int64_t timeout_ms = 30'000;  // The default of key_command_timeout.
  const std::string timeout = section.GetText("key_command_timeout");
  if (!timeout.empty()) kw_parse_duration(Slice(timeout), &timeout_ms);
  const std::string error = file.empty() ? keys->RunCommand(section.Find("key_command")->texts,
                                                            std::chrono::milliseconds(timeout_ms))
                                         : keys->ReadFile(file);
  return error.empty() ? "" : place + error + ". Provide that key, or use --encryption-key-file";
}

std::string LoadKeys(KeySource* keys) {
  const KeyState& state = TheKeyState();
  if (!state.key_file.empty()) return keys->ReadFile(state.key_file);
  if (!state.config_file.empty()) return LoadKeysOfConfig(state.config_file, keys);
  return state.section ? LoadKeysOfSection(*state.section, keys) : "";
}

}  // namespace

void AddKeyFileFlag(Command* command, const std::string& purpose) {
  SetMasterKeyLoader(LoadKeys);
  command->Add("encryption-key-file", &TheKeyState().key_file,
               purpose + " The file has the format of [encryption] key_file, and may be a pipe.");
}

void UseKeysOfConfig(const std::string& config_file) { TheKeyState().config_file = config_file; }

void UseKeysOfSection(const base_config::Section& encryption) { TheKeyState().section = encryption; }

absl::StatusOr<std::string> ShareMasterKeys() {
  KeyState& state = TheKeyState();
  if (state.key_file.empty() && !state.section) return "";
  const kw_keys* keys = nullptr;
  if (const std::string error = GetMasterKeys(&keys); !error.empty())
    return absl::FailedPreconditionError(error);
  if (state.shared_file < 0) {
    std::string text;
    for (size_t i = 0; i < keys->key_count; ++i) text.append(cipher::ToHex(View(keys->keys[i]))).append("\n");
    state.shared_file = ::memfd_create("keyway-keys", 0);
    if (state.shared_file < 0 ||
        ::write(state.shared_file, text.data(), text.size()) != static_cast<ssize_t>(text.size())) {
      return absl::ErrnoToStatus(errno, "memfd_create");
    }
  }
  return process::FormatDescriptorPath(state.shared_file);
}

absl::StatusOr<std::string> FormatEncryptionSection() {
  KW_ASSIGN_OR_RETURN(const std::string key_file, ShareMasterKeys());
  if (key_file.empty()) return "";
  std::string text = "[encryption]\nkey_file = \"" + key_file + "\"\n";
  if (!TheKeyState().section) return text;
  for (const base_config::Option& option : TheKeyState().section->options) {
    if (!option.key.starts_with("key_")) text += option.key + " = " + option.literal + "\n";
  }
  return text;
}

}  // namespace keyway::ctl
