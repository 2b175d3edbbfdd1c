// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/etcd_hash.h"

#include "absl/container/flat_hash_map.h"
#include "kernel/base/coding.h"
#include "kernel/engine/scan.h"
#include "kernel/state/store_format.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// Continues `hash` over a record as etcd has it in its bucket.
uint32_t AddRecord(uint32_t hash, mvcc::Revision revision, std::string_view record,
                   const mvcc::RecordFields& fields) {
  char key[18];
  WriteBigEndian64(key, static_cast<uint64_t>(revision.main));
  key[8] = '_';
  WriteBigEndian64(key + 9, static_cast<uint64_t>(revision.sub));
  key[17] = 't';
  hash = kw_crc32c(hash, key, fields.create_revision == 0 ? 18 : 17);
  const std::string_view value = mvcc::EtcdValue(record, fields);
  return kw_crc32c(hash, value.data(), value.size());
}

class Hasher {
 public:
  Hasher(int64_t revision, int64_t compact_revision, const std::atomic<bool>& is_unwanted)
      : revision_(revision), compact_revision_(compact_revision), is_unwanted_(is_unwanted) {}

  // Finds the records that the compaction keeps. If this pass runs, the other two skip the rest.
  bool NoteSurvivor(std::string_view key, std::string_view value) {
    const mvcc::Revision at = mvcc::DecodeRevisionKey(key);
    if (at.main > compact_revision_ || is_unwanted_.load(std::memory_order_relaxed)) return false;
    mvcc::RecordFields fields;
    if (!mvcc::DecodeRecord(mvcc::OpenSealed(value).record, &fields)) return true;
    const bool is_gone = fields.create_revision == 0 && at.main < compact_revision_;
    survivors_[HashOf(fields.key)] = is_gone ? mvcc::Revision() : at;
    return true;
  }
  // First all records from the compacted revision on, then all that there are.
  bool Note(std::string_view key, std::string_view value) {
    return Visit(key, value, [this](mvcc::Revision at, std::string_view, const mvcc::RecordFields& fields) {
      newest_[HashOf(fields.key)] = at;
    });
  }
  bool Take(std::string_view key, std::string_view value) {
    return Visit(key, value,
                 [this](mvcc::Revision at, std::string_view record, const mvcc::RecordFields& fields) {
                   const bool is_tombstone = fields.create_revision == 0;
                   if (is_tombstone && at.main == compact_revision_) return;
                   const auto newest = newest_.find(HashOf(fields.key));
                   const bool is_newest = newest == newest_.end() || newest->second == at;
                   has_key_ = has_key_ || (is_newest && !is_tombstone);
                   if (!has_key_) all_ = AddRecord(all_, at, record, fields);
                   if (at.main > compact_revision_ || is_newest) kept_ = AddRecord(kept_, at, record, fields);
                 });
  }
  // Where no key is left, etcd takes that for a store without compaction.
  uint32_t hash() const { return has_key_ ? kept_ : all_; }

 private:
  static uint64_t HashOf(std::string_view key) { return absl::Hash<std::string_view>()(key); }
  template <typename F>
  bool Visit(std::string_view key, std::string_view value, F visit) const {
    const mvcc::Revision at = mvcc::DecodeRevisionKey(key);
    if (at.main > revision_ || is_unwanted_.load(std::memory_order_relaxed)) return false;
    const std::string_view record = mvcc::OpenSealed(value).record;
    mvcc::RecordFields fields;
    if (!mvcc::DecodeRecord(record, &fields)) return true;
    const bool may_be_left_over = !survivors_.empty() && at.main <= compact_revision_;
    const auto survivor = may_be_left_over ? survivors_.find(HashOf(fields.key)) : survivors_.end();
    if (survivor == survivors_.end() || survivor->second == at) visit(at, record, fields);
    return true;
  }

  const int64_t revision_, compact_revision_;
  const std::atomic<bool>& is_unwanted_;
  absl::flat_hash_map<uint64_t, mvcc::Revision> newest_;  // By the hash of a key that has changed since.
  absl::flat_hash_map<uint64_t, mvcc::Revision> survivors_;
  uint32_t kept_ = BeginEtcdHash(), all_ = kept_;
  bool has_key_ = false;  // At the revision.
};

}  // namespace

int32_t HashAsEtcd(const StorePlugin& store, int64_t revision, int64_t compact_revision, bool has_leftovers,
                   const std::atomic<bool>& is_unwanted, uint32_t* hash, std::string* error) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  int32_t code = store.table->view_open(store.plugin, &view, &failure);
  if (code != KW_OK) {
    *error = store.NoteReadFailure(failure);
    return code;
  }
  Hasher hasher(revision, compact_revision, is_unwanted);
  char from[mvcc::kRevisionKeyBytes];
  mvcc::EncodeRevisionKey({.main = compact_revision}, from);
  const auto note = [&](std::string_view key, std::string_view value) { return hasher.Note(key, value); };
  const auto take = [&](std::string_view key, std::string_view value) { return hasher.Take(key, value); };
  const auto sift = [&](std::string_view key, std::string_view value) { return hasher.NoteSurvivor(key, value); };
  const bool is_sifted = !has_leftovers || ScanView(store, view, kTableRevisions, error, sift, &code);
  if (is_sifted && (compact_revision == 0 ||
                    ScanView(store, view, kTableRevisions, error, note, &code, {from, sizeof from}))) {
    ScanView(store, view, kTableRevisions, error, take, &code);
  }
  store.table->view_close(store.plugin, view);
  *hash = hasher.hash();
  return code;
}

}  // namespace keyway::core
