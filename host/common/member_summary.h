// SPDX-License-Identifier: Apache-2.0
//
// What a tool needs to know of a member's configuration, read with keywayd's own parser and loader.
//
// This header keeps the kernel's Config out of the tools, because kernel/base and sdk/cpp have classes of the same names.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "absl/status/statusor.h"

namespace keyway {

struct MemberSummary {
  std::string data_dir;
  std::string store_dir, log_dir;  // Each is empty if its plugin has no option `dir`.
  std::string store_plugin;
  size_t member_count = 0;
  std::vector<std::string> peers;                        // NAME=URL for each URL in [cluster.members].
  bool is_state_new = false;                             // [cluster] state is "new".
  std::vector<std::string> restore_from, restore_flags;  // From [cluster].
  uint64_t quota_bytes = 0, request_bytes_max = 0, txn_ops_max = 0;  // From [limits].
  bool has_password_plugin = false;
  std::map<std::string, std::string> backup_options;  // [backup] as it is written, without defaults.
  bool encrypts_data = false;                         // It has [encryption], and its mode is not "decrypt".
  // From [encryption]. At most one of the first two is set.
  std::string key_file;
  std::vector<std::string> key_command;
  uint64_t key_command_timeout_ms = 0;
  // The key file and the plugins outside the installation that keywayd reads to open the data.
  std::vector<std::string> needed_files;
};

// `data_dir`, unless it is empty, replaces [node] data_dir. Of the plugins, only the storage and log plugins are loaded,
// and no instance is created. The error lists all faults of the file.
absl::StatusOr<MemberSummary> ReadMemberSummary(const std::string& path, const std::string& data_dir = "");

}  // namespace keyway
