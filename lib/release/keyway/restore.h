// SPDX-License-Identifier: Apache-2.0
//
// What `keywayctl restore`, the kernel and the backup plugin exchange: the rules of the kind KW_RULE_RESTORE, and the bodies
// of KW_REQ_RESTORE. docs/adr/0049-a-restore-goes-through-the-log.md has the design.
//
// The structs are stored in logs and stores, in the encoding of field_coding.h. Any change of one needs a new cluster version.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/field_coding.h"
#include "keyway/history.h"

namespace keyway::restore {

// The gRPC metadata with which an administrator reads the keys of a closed cluster.
inline constexpr std::string_view kHeader = "keyway-restore";
// Every refusal of a closed cluster begins with this text of etcd, after which clients retry.
inline constexpr std::string_view kRefusalPrefix = "etcdserver: server stopped: ";

// ---- rules -----------------------------------------------------------------------------------------------

// This rule exists while a restore is unfinished. Its value is a Progress.
inline constexpr std::string_view kProgressRule = "restore";
// A new cluster has one such rule for each initial member that has not heard its witnesses yet. The CRC-32C of its name follows.
inline constexpr std::string_view kWaitingRulePrefix = "waiting/";
// This rule exists for a while after writes may have been lost. Its value is the revision at which that happened.
inline constexpr std::string_view kLockDelayRule = "lock-delay";
// KW_RESTORE_STATUS lists this entry among the rules, but it is not replicated. Its value is a Testimony.
inline constexpr std::string_view kTestimonyEntry = "testimony";

struct Progress {
  uint64_t run = 0;             // The random ID of the command that may continue.
  int64_t frozen_revision = 0;  // The last revision before the restore.
  int64_t start_revision = 0;   // It has the same keys as frozen_revision. It is 0 until KW_RESTORE_START.
  std::string backup;           // Identifies the state that is being restored.
  std::string resume_command, undo_command;  // For people.
};

// ---- requests --------------------------------------------------------------------------------------------

// What witnesses know of earlier data. It is also the body of KW_RESTORE_WITNESS.
struct Testimony {
  int64_t highest_revision = 0;
  std::string objection;   // Why the new cluster must not open. It is empty if there is no earlier data.
  bool is_shared = false;  // Every machine sees the same destination, which is unknown for a directory.
};

// The start of the body of each action from KW_RESTORE_FREEZE to KW_RESTORE_ABORT.
struct Sender {
  uint64_t history = 0;  // The cluster's history, as the command has seen it.
  uint64_t run = 0;
};

struct Freeze {
  Sender sender;
  uint64_t replaced_run = 0;  // The unfinished restore that the command takes over, or 0.
  std::string backup, resume_command;
};

struct Start {
  Sender sender;
  int64_t frozen_revision = 0, start_revision = 0;
  std::string undo_command;
};

// The texts point into the encoded bytes.
struct Key {
  std::string_view key, value;
  int64_t create_revision = 0;  // 0 deletes the key.
  int64_t version = 0, lease = 0;
  int64_t lease_ttl_s = 0;  // It applies if the lease does not exist.
};

inline constexpr size_t kWriteKeysMax = 4096;
// A request may exceed limits.request_bytes_max by this much, so that every key that a client could write fits.
inline constexpr size_t kRequestSlackBytes = 256;

struct Write {
  Sender sender;
  std::vector<Key> keys;
};

struct User {
  std::string name, secret;
  bool has_no_password = false;
  std::vector<std::string> roles;
};

struct Permission {
  uint32_t kind = 0;
  std::string key, end;
};

struct Role {
  std::string name;
  std::vector<Permission> permissions;
};

struct Rule {
  uint32_t kind = 0;
  std::string name, value;
};

// All that a backup has beside keys and leases. It is also the body of KW_RESTORE_PREVIEW.
struct Target {
  bool is_auth_enabled = false;
  std::vector<User> users;
  std::vector<Role> roles;
  std::vector<Rule> rules;
};

// It is also the body of KW_RESTORE_ABORT, which uses only the first two fields.
struct Finish {
  Sender sender;
  uint64_t key_count = 0;  // The cluster must have exactly this many keys.
  uint64_t restored_history = 0;
  Target target;
};

// KW_RESTORE_PREVIEW reports each difference as a rule. Its kind is that of a rule or one of these, and its value a verb.
inline constexpr uint32_t kUserSubject = 1000, kRoleSubject = 1001, kAuthSubject = 1002;
// The verb of a difference that the restore leaves as it is.
inline constexpr std::string_view kKeepVerb = "keep";

// Returns the ID of the history that a run begins, so that the command can recognize its own commit.
constexpr uint64_t MakeHistoryId(const Sender& sender) { return MixHistoryId({sender.run}); }

// ---- encoding --------------------------------------------------------------------------------------------

template <typename Struct>
std::string Encode(const Struct& value) {
  std::string bytes;
  AppendField(value, &bytes);
  return bytes;
}

// Returns nothing unless `bytes` are exactly one such struct.
template <typename Struct>
std::optional<Struct> Decode(std::string_view bytes) {
  Struct value;
  if (!TakeField(&bytes, &value) || !bytes.empty()) return std::nullopt;
  return value;
}

}  // namespace keyway::restore
