// SPDX-License-Identifier: Apache-2.0
//
// The replicated tables: a row each, in tables.cc, with all that depends on which table it is. One without a row does not
// compile. How their items look: store_format.h.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "kernel/auth/coding.h"
#include "kernel/auth/users.h"
#include "kernel/base/bytes.h"
#include "kernel/member/membership.h"
#include "kernel/state/store_format.h"
#include "keyway/kernel.h"

namespace keyway::core {

class State;

// What a part of a backup has, on its way to a kw_snapshot.
struct BackupPart {
  Arena* arena;  // Of the reply, as all bytes of it.
  Membership members;
  std::vector<kw_snapshot_lease> leases;
  std::vector<kw_snapshot_record> records;
  std::vector<kw_snapshot_user> users;
  std::vector<kw_snapshot_role> roles;
  std::vector<kw_alarm> alarms;
  std::vector<kw_rule> rules;
  auth::Settings auth;
  uint64_t auth_revision = 0;  // 0: the settings are not in this part.
};

struct TableRow {
  Table table = kTableMeta;
  // Takes an item into the state: see State::Restore().
  bool (*restore)(State* state, std::string_view key, std::string_view value, Membership* members,
                  auth::Users* users) = nullptr;
  // Puts all of it into State::changes.
  void (*save)(State* state) = nullptr;
  // A snapshot comes instead.
  void (*clear)(State* state) = nullptr;
  // Adds what a backup has of an item. False if it is not what was written. Not on [core].
  bool (*back_up)(std::string_view key, std::string_view value, BackupPart* part) = nullptr;
  // The digest has another thing of an item than its bytes: a record's revision, the members as a whole.
  bool is_counted_apart = false;
};

// Null if it is none that is replicated.
const TableRow* RowOf(uint32_t table);

}  // namespace keyway::core
