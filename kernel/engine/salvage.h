// SPDX-License-Identifier: Apache-2.0
//
// What is left of a damaged table of revisions. An engine need not have a checksum over its keys, or over which page follows
// which, but the seal of a record covers its revision: so the records say in which order they belong. Not on [core].
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "kernel/engine/store_plugin.h"
#include "kernel/mvcc/record.h"

namespace keyway::core {

std::string KeyOfRevision(mvcc::Revision revision);
// The revision that a key of that table stands for; 0 if no record can have such a key.
mvcc::Revision RevisionOfKey(std::string_view key);
// The revision at which a value of that table was written, even if the user's value in it is damaged; 0 if it does not tell.
int64_t RevisionOfValue(std::string_view value);

inline constexpr const char* kReadsDiffer = "two reads of the store returned different records";

// `is_moved`: the engine has it under another key than this one.
using VisitSalvaged = std::function<void(std::string_view key, std::string_view value, bool is_moved)>;

// Visits the records that can be read and tell their revision, with ascending keys. Calls `gap` for each place that cannot be
// read, and each run of records that are left out: of an earlier or a later page, or beyond recognition. Reads the table
// twice, pair by pair, and needs 32 bytes for each. False with `error` set if the two differ, or the engine fails for
// another reason than damage.
bool SalvageRecords(const StorePlugin& store, std::string* error, const VisitSalvaged& visit,
                    const std::function<void(std::string_view why)>& gap);

}  // namespace keyway::core
