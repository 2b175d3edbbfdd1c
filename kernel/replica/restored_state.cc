// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/restored_state.h"

#include <algorithm>
#include <utility>

#include "kernel/base/coding.h"
#include "kernel/base/log.h"
#include "kernel/engine/scan.h"
#include "kernel/replica/replace_hint.h"

namespace keyway::core {
namespace {

constexpr size_t kNamedMax = 10;  // Damaged records, in a message.

// The records, and their places in the index. They have not been checked yet.
void Prefetch(const mvcc::Mvcc& mvcc, std::span<const kw_kv_pair> pairs) {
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

}  // namespace

void RestoredState::AddGap(std::string_view why) {
  ++gaps_;
  if (why_.empty()) why_ = why;
}

bool RestoredState::ReadTable(uint32_t table, std::string* error) {
  int32_t code = KW_OK;
  const auto visit = [&](std::string_view key, std::string_view value) {
    lost_ += state_->Restore(table, key, value, &state_->members, &state_->users) ? 0 : 1;
    return true;
  };
  if (ScanTable(store_, table, error, visit, &code)) return true;
  if (code != KW_DATA_LOSS || !drops_damaged_) return false;
  AddGap(std::exchange(*error, ""));
  return true;
}

bool RestoredState::Read(int64_t revision, std::string* error) {
  const auto visit = [&](std::string_view key, std::string_view value) {
    if (IsRecordAbove(revision, key)) {
      is_ahead_ = true;
    } else if (!state_->Restore(kTableRevisions, key, value, &state_->members, &state_->users)) {
      TakeDamaged(key, value);
    }
  };
  const bool is_read =
      std::all_of(std::begin(kReplicatedTables), std::end(kReplicatedTables), [&](Table table) {
        if (table != kTableRevisions) return ReadTable(table, error);
        return ScanReadable(
            store_, error, visit, [this](std::string_view why) { AddGap(why); },
            [this](std::span<const kw_kv_pair> pairs) { Prefetch(*state_->mvcc, pairs); });
      });
  if (is_read) return true;
  *error = store_name_ + " cannot be read: " + *error + (drops_damaged_ ? kCopyHint : kReadHint);
  return false;
}

void RestoredState::TakeDamaged(std::string_view key, std::string_view value) {
  damaged_keys_.emplace_back(key);
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  mvcc::RecordFields fields;
  if (!sealed.is_named || key.size() != mvcc::kRevisionKeyBytes ||
      !mvcc::DecodeRecord(sealed.record, &fields) ||
      fields.mod_revision != mvcc::DecodeRevisionKey(key).main) {
    ++lost_;
    return;
  }
  mvcc::Revision revision = mvcc::DecodeRevisionKey(key);
  revision.crc32c = sealed.crc32c;
  if (++changed_ <= kNamedMax) {
    // Keys are for the operator who recovers, not for the log.
    const std::string name =
        drops_damaged_ ? "\"" + std::string(fields.key) + "\" at revision " : "revision ";
    names_ += (names_.empty() ? "" : ", ") + name + std::to_string(revision.main);
  }
  if (!drops_damaged_) state_->keys_digest.Add(state_->mvcc->RestoreRecord(revision, sealed.record));
}

std::string RestoredState::Damage(const Applied& applied) const {
  const uint64_t digest = state_->digest();
  if (digest == applied.digest && changed_ == 0) return "";
  std::string what;
  const auto add = [&what](const std::string& part) { what += (what.empty() ? "" : "; ") + part; };
  if (changed_ != 0) {
    const size_t unnamed = changed_ - std::min(changed_, kNamedMax);
    add("the values of " + names_ + (unnamed == 0 ? "" : " and " + std::to_string(unnamed) + " more") +
        " are damaged");
  }
  if (lost_ != 0) add("items damaged beyond recognition: " + std::to_string(lost_));
  if (gaps_ != 0) add("a part cannot be read: " + why_);
  if (gaps_ > 1) add("further such parts or records: " + std::to_string(gaps_ - 1));
  if (what.empty()) {
    add("the digest of its contents is " + HexId(digest) + ", it should be " + HexId(applied.digest));
  }
  return store_name_ + " does not hold what was applied up to index " + std::to_string(applied.index) + ": " +
         what;
}

}  // namespace keyway::core
