// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/restored_state.h"

#include <algorithm>
#include <utility>

#include "kernel/base/coding.h"
#include "kernel/base/log.h"
#include "kernel/engine/salvage.h"
#include "kernel/engine/scan.h"
#include "kernel/replica/membership/replace_hint.h"

namespace keyway::core {
namespace {

constexpr size_t kNamedMax = 10;  // Damaged records, in a message.

}  // namespace

void PrefetchRecords(const mvcc::Mvcc& mvcc, std::span<const kw_kv_pair> pairs) {
  constexpr size_t kLineBytes = 64, kBytesMax = 512;
  for (const kw_kv_pair& pair : pairs) {
    for (size_t at = 0; at < std::min(pair.value.len, kBytesMax); at += kLineBytes) {
      __builtin_prefetch(pair.value.ptr + at);
    }
  }
  std::string_view keys[mvcc::KeyIndex::kPrefetchedMax];
  size_t count = 0;
  for (const kw_kv_pair& pair : pairs) {
    Reader record(ToView(pair.value));
    (void)record.Byte();  // Its key is the first field.
    keys[count++] = record.Bytes();
  }
  mvcc.Prefetch({keys, count});
}

void RestoredState::AddGap(std::string_view why) {
  ++found_.gaps;
  if (found_.why.empty()) found_.why = why;
}

bool RestoredState::ReadTable(uint32_t table, std::string* error) {
  int32_t code = KW_OK;
  const auto visit = [&](std::string_view key, std::string_view value) {
    found_.lost += state_->Restore(table, key, value, &state_->members, &state_->users) ? 0 : 1;
    return true;
  };
  if (ScanTable(store_, table, error, visit, &code)) return true;
  if (code != KW_DATA_LOSS || !drops_damaged_) return false;
  AddGap(std::exchange(*error, ""));
  return true;
}

bool RestoredState::Read(int64_t revision, std::string* error) {
  return ReadSmallTables(error) && ReadRecords(revision, error);
}

bool RestoredState::ReadSmallTables(std::string* error) {
  const bool is_read = std::all_of(kReplicatedTables.begin(), kReplicatedTables.end(), [&](Table table) {
    return table == kTableRevisions || ReadTable(table, error);
  });
  return is_read || Explain(error);
}

bool RestoredState::ReadRecords(int64_t revision, std::string* error) {
  return ScanAllRecords(revision, error) || Explain(error);
}

bool RestoredState::Explain(std::string* error) const {
  *error = store_name_ + " cannot be read: " + *error + (drops_damaged_ ? kCopyHint : kReadHint);
  return false;
}

// Trusts the engine's order until it is wrong once. Then it begins again: what came before may have been the wrong part.
bool RestoredState::ScanAllRecords(int64_t revision, std::string* error) {
  constexpr size_t kPrefetched = mvcc::KeyIndex::kPrefetchedMax;
  const Findings found_before = found_;
  const StateDigest digest_before = state_->keys_digest;
  mvcc::Revision last;
  bool is_in_order = true;
  const int32_t code = ScanRecords(store_, error, [&](std::span<const kw_kv_pair> pairs) {
    for (size_t i = 0; i < pairs.size() && is_in_order; ++i) {
      if (i % kPrefetched == 0)
        PrefetchRecords(*state_->mvcc, pairs.subspan(i, std::min(kPrefetched, pairs.size() - i)));
      const std::string_view key = ToView(pairs[i].key);
      const mvcc::Revision before = std::exchange(last, RevisionOfKey(key));
      is_in_order = before < last && TakeRecord(revision, key, ToView(pairs[i].value));
    }
  });
  if (code != KW_OK && code != KW_DATA_LOSS) return false;
  if (code == KW_OK && is_in_order) return true;

  error->clear();
  found_ = found_before;
  state_->ForgetRestoredRecords(digest_before);
  if (maybe_observer_ != nullptr) maybe_observer_->OnRestart();
  const auto take = [&](std::string_view key, std::string_view value, bool is_moved) {
    found_.moved += is_moved ? 1 : 0;
    if (!TakeRecord(revision, key, value)) ++found_.lost;  // It has changed while it was read.
  };
  return SalvageRecords(store_, error, take, [this](std::string_view why) { AddGap(why); });
}

bool RestoredState::TakeRecord(int64_t revision, std::string_view key, std::string_view value) {
  const bool is_ahead = IsRecordAbove(revision, key);
  if (!is_ahead && state_->Restore(kTableRevisions, key, value, &state_->members, &state_->users)) {
    ++found_.intact;
    if (maybe_observer_ != nullptr) {
      maybe_observer_->OnRecord(RevisionOfKey(key).main, mvcc::RecordKey(value), /*is_intact=*/true);
    }
    return true;
  }
  const int64_t written_at = RevisionOfValue(value);
  if (written_at != 0 && written_at != RevisionOfKey(key).main) return false;
  if (is_ahead) {
    found_.is_ahead = true;
  } else {
    TakeDamaged(key, value);
  }
  return true;
}

void RestoredState::TakeDamaged(std::string_view key, std::string_view value) {
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  mvcc::RecordFields fields;
  const bool is_named = sealed.is_named && mvcc::DecodeRecord(sealed.record, &fields) &&
                        fields.mod_revision == mvcc::DecodeRevisionKey(key).main;
  if (maybe_observer_ != nullptr) {
    maybe_observer_->OnRecord(RevisionOfKey(key).main, is_named ? fields.key : "", /*is_intact=*/false);
  }
  if (!is_named) {
    ++found_.lost;
    return;
  }
  mvcc::Revision revision = mvcc::DecodeRevisionKey(key);
  revision.crc32c = sealed.crc32c;
  if (++found_.changed <= kNamedMax) {
    // Keys are for the operator who recovers, not for the log.
    const std::string name =
        drops_damaged_ ? "\"" + std::string(fields.key) + "\" at revision " : "revision ";
    found_.names += (found_.names.empty() ? "" : ", ") + name + std::to_string(revision.main);
  }
  if (!drops_damaged_) state_->keys_digest.Add(state_->mvcc->RestoreRecord(revision, sealed.record));
}

std::string RestoredState::Damage(const Applied& applied) const {
  const uint64_t digest = state_->digest();
  if (digest == applied.digest && found_.changed == 0 && found_.moved == 0) return "";
  std::string what;
  const auto add = [&what](const std::string& part) { what += (what.empty() ? "" : "; ") + part; };
  if (found_.changed != 0) {
    const size_t unnamed = found_.changed - std::min(found_.changed, kNamedMax);
    add("the values of " + found_.names + (unnamed == 0 ? "" : " and " + std::to_string(unnamed) + " more") +
        " are damaged");
  }
  if (found_.lost != 0) add("unreadable items: " + std::to_string(found_.lost));
  if (found_.moved != 0) add("records stored under a wrong revision: " + std::to_string(found_.moved));
  if (found_.gaps != 0) add("a part cannot be read: " + found_.why);
  if (found_.gaps > 1) add("other unreadable parts or records: " + std::to_string(found_.gaps - 1));
  if (what.empty()) {
    add("the digest of its contents is " + HexId(digest) + " instead of " + HexId(applied.digest));
  }
  return store_name_ + " does not match the entries applied up to index " + std::to_string(applied.index) +
         ": " + what;
}

}  // namespace keyway::core
