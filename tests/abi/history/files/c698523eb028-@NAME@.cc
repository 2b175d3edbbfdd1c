// SPDX-License-Identifier: Apache-2.0
//
// @NAME@: the log of a member. The kernel cuts it from time to time, so all of it is in memory; on disk is a journal of the
// calls that changed it, flushed by each of them. keyway/log_store.h says what each must do, and on which thread.
#include <cstring>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/entry.hpp"
#include "keyway/journal.hpp"
#include "keyway/log_store.h"
#include "keyway/plugin.hpp"
#include "keyway/thunk.hpp"

namespace {

using namespace keyway;

struct Entry {
  kw_log_entry head;  // Its data is in `data`.
  std::string data;
};
using EntryPtr = std::shared_ptr<const Entry>;

// What a record of the journal begins with. Behind it are `entry_count` entries, each a kw_log_entry and its data.
struct Change {
  kw_hard_state hard_state;
  uint64_t first, base_term;  // The log begins there; what is below is dropped.
  uint64_t last_kept;         // What is above is dropped.
  uint64_t entry_count;
};

// What read() gives, until it is released.
struct Batch : kw_log_batch {
  std::vector<EntryPtr> held;
  std::vector<kw_log_entry> listed;
};

class Log {
 public:
  static int32_t Create(const kw_host*, const ConfigReader& config, std::unique_ptr<Log>* out, kw_error*) {
    *out = std::make_unique<Log>();
    (*out)->directory_ = config.String("dir");
    return KW_OK;
  }
  static void Check(const OptionCheck& check) { check.Each("dir", Journal::FaultOf); }
  int32_t Start(kw_error* error) {
    return journal_.Open(
        directory_, [&](std::string_view record) { Apply(record); }, error);
  }
  void Stop() { journal_.Close(); }
  static const void* Get(std::string_view interface_id);

  int32_t Recover(kw_hard_state* hard_state, kw_log_bounds* bounds, kw_error*) {
    *hard_state = now_.hard_state;
    *bounds = {now_.first, last(), now_.base_term};
    return KW_OK;
  }

  int32_t Append(const kw_log_entry* entries, size_t entry_count, const kw_hard_state* maybe_hard_state,
                 kw_completion* completion) {
    Change change = now_;
    if (maybe_hard_state != nullptr) change.hard_state = *maybe_hard_state;
    change.last_kept = entry_count == 0 ? last() : entries[0].index - 1;
    change.entry_count = entry_count;
    return Keep(change, entries, completion);
  }
  int32_t TruncatePrefix(uint64_t first_kept, kw_completion* completion) {
    if (first_kept <= now_.first) return KW_OK;
    Change change = now_;
    change.base_term = entries_[first_kept - 1 - now_.first]->head.term;
    change.first = first_kept;
    change.last_kept = last();
    return Keep(change, nullptr, completion);
  }
  int32_t Reset(uint64_t base_index, uint64_t base_term, kw_completion* completion) {
    Change change = now_;
    change.first = base_index + 1;
    change.base_term = base_term;
    change.last_kept = base_index;
    return Keep(change, nullptr, completion);
  }

  int32_t Read(uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch** out, kw_error* error) {
    auto batch = std::make_unique<Batch>();
    {
      const std::lock_guard lock(mutex_);
      if (begin < now_.first || begin > last()) {
        return Fail(error, KW_OUT_OF_RANGE, "entry ", begin, ": the log has ", now_.first, " to ", last());
      }
      uint64_t bytes = 0;
      for (uint64_t index = begin; index < end && index <= last(); ++index) {
        const EntryPtr& entry = entries_[index - now_.first];
        bytes += entry->data.size();
        if (index != begin && bytes > bytes_max) break;
        batch->held.push_back(entry);
        batch->listed.push_back(entry->head);
      }
    }
    batch->size = sizeof(kw_log_batch);
    batch->entries = batch->listed.data();
    batch->entry_count = batch->listed.size();
    batch->release = [](kw_log_batch* self) { delete static_cast<Batch*>(self); };
    *out = batch.release();
    return KW_OK;
  }

 private:
  static constexpr uint64_t kWasteBytes = 64 << 20;

  uint64_t last() const { return now_.first + entries_.size() - 1; }

  // Durable when it returns, so that nothing is left to complete; the kernel brings what came meanwhile all at once.
  int32_t Keep(const Change& change, const kw_log_entry* entries, kw_completion* completion) {
    std::string record = Encode(change);
    for (size_t i = 0; i < change.entry_count; ++i) EncodeEntry(entries[i], &record);
    kw_error error = NoError();
    int32_t code = journal_.Append(record, &error);
    if (code == KW_OK) code = journal_.Sync(&error);
    if (code == KW_OK) Apply(record);
    if (code == KW_OK && journal_.bytes() > 2 * live_bytes_ + kWasteBytes) code = RewriteJournal(&error);
    if (code == KW_OK) return KW_OK;
    Complete(completion, code, &error);
    return KW_PENDING;
  }

  static std::string Encode(const Change& change) {
    return std::string(reinterpret_cast<const char*>(&change), sizeof change);
  }
  static void EncodeEntry(kw_log_entry entry, std::string* out) {
    const std::string_view data = View(entry.data);
    entry.data.ptr = nullptr;
    out->append(reinterpret_cast<const char*>(&entry), sizeof entry).append(data);
  }

  void Apply(std::string_view record) {
    Change change;
    std::memcpy(&change, record.data(), sizeof change);
    record.remove_prefix(sizeof change);
    const std::lock_guard lock(mutex_);
    while (!entries_.empty() && last() > change.last_kept) {
      live_bytes_ -= sizeof(kw_log_entry) + entries_.back()->data.size();
      entries_.pop_back();
    }
    for (; !entries_.empty() && now_.first < change.first; ++now_.first) {
      live_bytes_ -= sizeof(kw_log_entry) + entries_.front()->data.size();
      entries_.pop_front();
    }
    now_ = change;
    now_.entry_count = 0;
    for (size_t i = 0; i < change.entry_count; ++i) {
      auto entry = std::make_shared<Entry>();
      std::memcpy(&entry->head, record.data(), sizeof entry->head);
      entry->data = record.substr(sizeof entry->head, entry->head.data.len);
      entry->head.data = Slice(entry->data);
      record.remove_prefix(sizeof entry->head + entry->data.size());
      live_bytes_ += sizeof(kw_log_entry) + entry->data.size();
      entries_.push_back(std::move(entry));
    }
  }

  int32_t RewriteJournal(kw_error* error) {
    return journal_.Rewrite(
        [&](const auto& add) {
          Change change = now_;
          change.last_kept = now_.first - 1;
          int32_t code = add(Encode(change));
          for (size_t i = 0; code == KW_OK && i < entries_.size(); ++i) {
            change.last_kept = entries_[i]->head.index - 1;
            change.entry_count = 1;
            std::string record = Encode(change);
            EncodeEntry(entries_[i]->head, &record);
            code = add(record);
          }
          return code;
        },
        error);
  }

  std::string directory_;
  Journal journal_;
  std::mutex mutex_;  // Guards what follows. The [log] thread alone changes it, and reads it without.
  Change now_ = {{0, 0, 0}, 1, 0, 0, 0};
  std::deque<EntryPtr> entries_;
  uint64_t live_bytes_ = 0;
};

constexpr kw_log_store kTable = {.size = sizeof(kw_log_store),
                                 .recover = Thunk<&Log::Recover>,
                                 .append = Thunk<&Log::Append>,
                                 .read = Thunk<&Log::Read>,
                                 .truncate_prefix = Thunk<&Log::TruncatePrefix>,
                                 .reset = Thunk<&Log::Reset>};
const void* Log::Get(std::string_view interface_id) {
  return interface_id == KW_LOG_STORE ? &kTable : nullptr;
}

constexpr kw_config_field kFields[] = {{"dir", "path", nullptr, "Directory of the log; made if missing."}};
constexpr const char* kProvides[] = {KW_LOG_STORE, nullptr};
constexpr const char* kNeeds[] = {nullptr};
constexpr kw_descriptor kDescriptor =
    Describe<Log>({"@NAME@", "0.1.0", "Apache-2.0", "alpha"}, kProvides, kNeeds, kFields);

}  // namespace

KEYWAY_PLUGIN(PLUGIN_ID, kDescriptor)
