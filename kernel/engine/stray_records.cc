// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/stray_records.h"

#include <cstdint>
#include <string_view>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/engine/salvage.h"
#include "kernel/engine/scan.h"
#include "kernel/state/store_format.h"

namespace keyway::core {
namespace {

// Looks records up by their keys, in one view.
class Lookup {
 public:
  explicit Lookup(const StorePlugin& store) : store_(store) {
    failure_.size = sizeof failure_;
    code_ = store_.table->view_open(store_.plugin, &view_, &failure_);
  }
  ~Lookup() {
    if (view_ != nullptr) store_.table->view_close(store_.plugin, view_);
  }
  Lookup(const Lookup&) = delete;
  Lookup& operator=(const Lookup&) = delete;

  bool Finds(std::string_view key, std::string_view value) {
    if (view_ == nullptr) return false;
    const kw_slice wanted = ToSlice(key);
    kw_slice found{};
    code_ = store_.table->get(store_.plugin, view_, kTableRevisions, &wanted, 1, &found, &failure_);
    return code_ == KW_OK && found.ptr != nullptr && ToView(found) == value;
  }
  // Of the last call; "" if it did not fail.
  std::string error() const { return code_ == KW_OK ? "" : failure_.text; }

 private:
  const StorePlugin store_;
  kw_kv_view* view_ = nullptr;
  kw_error failure_{};
  int32_t code_;
};

}  // namespace

bool FindsAllRecords(const StorePlugin& store, std::string* why) {
  Lookup lookup(store);
  bool finds_all = true;
  std::string error;
  const auto look_up = [&](std::string_view key, std::string_view value) {
    return finds_all = lookup.Finds(key, value);
  };
  const bool is_scanned = ScanTable(store, kTableRevisions, &error, look_up);
  if (!finds_all) error = lookup.error();
  *why = error.empty() ? "lookups by key miss some of them" : "some lookups fail: " + error;
  return is_scanned && finds_all;
}

void StrayRecords::Read(const std::vector<mvcc::Revision>& revisions, Records* out) {
  for (const mvcc::Revision revision : revisions) {
    Records one;
    ReadRecords(store_, {revision}, SIZE_MAX, &one);
    out->records.push_back(one.records[0].has_value() ? std::move(one.records[0]) : Find(revision));
    if (out->records.back().has_value() || one.code == KW_OK) continue;
    out->code = one.code;
    out->error = std::move(one.error);
  }
}

SharedBytes StrayRecords::Find(mvcc::Revision revision) {
  if (!records_.has_value()) {
    records_.emplace();
    Lookup lookup(store_);
    const auto keep = [&](std::string_view key, std::string_view value, bool /*is_moved*/) {
      const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
      if (sealed.is_intact && !lookup.Finds(key, value))
        records_->emplace(key, SharedBytes::Copy(sealed.record));
    };
    std::string ignored;  // Then the record is missing, and the caller says so.
    SalvageRecords(store_, &ignored, keep, [](std::string_view) {});
  }
  const auto found = records_->find(KeyOfRevision(revision));
  const bool is_it =
      found != records_->end() && mvcc::RecordChecksum(found->second.view()) == revision.crc32c;
  return is_it ? found->second : SharedBytes();
}

}  // namespace keyway::core
