// SPDX-License-Identifier: Apache-2.0
#include "checked_log.h"

#include <algorithm>
#include <memory>

#include "keyway/crc32c.h"
#include "poison.h"

namespace keyway::check {
namespace {

constexpr Function kRecover{"log-store.recover", KW_THREAD_CONTROL};
constexpr Function kAppend{"log-store.append", KW_THREAD_LOG};
constexpr Function kSalvage{"log-store.salvage", KW_THREAD_CONTROL};
constexpr Function kRebuild{"log-store.rebuild", KW_THREAD_CONTROL};
constexpr Function kTryAppend{"log-store.try_append", KW_THREAD_CORE};
constexpr Function kRead{"log-store.read", KW_THREAD_READ};
constexpr Function kTruncatePrefix{"log-store.truncate_prefix", KW_THREAD_LOG};
constexpr Function kReset{"log-store.reset", KW_THREAD_LOG};
constexpr Function kKeep{"log-store.keep", KW_THREAD_STORE};
constexpr Function kRecall{"log-store.recall", KW_THREAD_STORE};
constexpr Function kUsage{"log-store.usage"};
constexpr Function kRelease{"log-batch.release"};

constexpr size_t kShadowMax = 65536;  // Entries.

std::string Range(uint64_t begin, uint64_t end) { return absl::StrCat("[", begin, ", ", end, ")"); }

}  // namespace

// The batch that the kernel gets.
struct CheckedLog::Batch {
  kw_log_batch outer{};  // First.
  CheckedLog* owner = nullptr;
  kw_log_batch* inner = nullptr;
  uint64_t hash = 0;

  static uint64_t Hash(const kw_log_batch& batch) {
    uint64_t hash = 0;
    for (size_t i = 0; i < batch.entry_count; ++i) {
      const kw_log_entry& entry = batch.entries[i];
      hash = HashOf(&entry, offsetof(kw_log_entry, data), hash);
      hash = HashOf(entry.data.ptr, entry.data.len, hash);
    }
    return hash;
  }
  static void Release(kw_log_batch* given) {
    const std::unique_ptr<Batch> batch(reinterpret_cast<Batch*>(given));
    const Subject& subject = batch->owner->subject_;
    if (subject.is_full()) {
      CallScope scope(subject, kRead);  // A fault is the plugin's.
      if (Hash(*batch->inner) != batch->hash) {
        subject.Condemn(kRead.name, "results-keep", "changed a batch before its release");
      }
    }
    Guarded(subject, kRelease, [&] { batch->inner->release(batch->inner); });
    batch->owner->batches_open_.fetch_sub(1, std::memory_order_relaxed);
  }
};

struct LogThunks {
  template <auto kMethod, typename... Arguments>
  static int32_t Forward(kw_plugin* plugin, Arguments... arguments) {
    return (CheckedLog::Self(plugin).*kMethod)(arguments...);
  }
  static int32_t Keep(kw_plugin* plugin, kw_slice bytes, kw_error* error) {
    const CheckedLog& self = CheckedLog::Self(plugin);
    return CheckedCall(self.subject_, kKeep, error,
                       [&] { return self.table_.keep(self.inner_, bytes, error); });
  }
  static int32_t Recall(kw_plugin* plugin, kw_writer* writer, kw_error* error) {
    const CheckedLog& self = CheckedLog::Self(plugin);
    return CheckedCall(self.subject_, kRecall, error,
                       [&] { return self.table_.recall(self.inner_, writer, error); });
  }
  static int32_t Usage(kw_plugin* plugin, uint64_t bytes_max, kw_log_usage* out, kw_error* error) {
    const CheckedLog& self = CheckedLog::Self(plugin);
    return CheckedCall(self.subject_, kUsage, error,
                       [&] { return self.table_.usage(self.inner_, bytes_max, out, error); });
  }
  static int32_t Append(kw_plugin* plugin, const kw_log_entry* entries, size_t entry_count,
                        const kw_hard_state* hard_state, kw_completion* completion) {
    return CheckedLog::Self(plugin).Append(kAppend, false, entries, entry_count, hard_state, completion);
  }
  static int32_t TryAppend(kw_plugin* plugin, const kw_log_entry* entries, size_t entry_count,
                           const kw_hard_state* hard_state, kw_completion* completion) {
    return CheckedLog::Self(plugin).Append(kTryAppend, true, entries, entry_count, hard_state, completion);
  }
};

CheckedLog::CheckedLog(const Subject* subject, kw_plugin* inner, const kw_log_store& table, Facade* facade)
    : subject_(*subject), inner_(inner), table_(table), outer_(table), pending_(subject) {
  facade->log = this;
  Replace(&outer_.recover, &LogThunks::Forward<&CheckedLog::Recover>);
  Replace(&outer_.salvage, &LogThunks::Forward<&CheckedLog::Salvage>);
  Replace(&outer_.rebuild, &LogThunks::Forward<&CheckedLog::Rebuild>);
  Replace(&outer_.keep, &LogThunks::Keep);
  Replace(&outer_.recall, &LogThunks::Recall);
  Replace(&outer_.usage, &LogThunks::Usage);
  Replace(&outer_.append, &LogThunks::Append);
  Replace(&outer_.try_append, &LogThunks::TryAppend);
  Replace(&outer_.read, &LogThunks::Forward<&CheckedLog::Read>);
  Replace(&outer_.truncate_prefix, &LogThunks::Forward<&CheckedLog::TruncatePrefix>);
  Replace(&outer_.reset, &LogThunks::Forward<&CheckedLog::Reset>);
}

CheckedLog::~CheckedLog() { BeforeStop(); }

void CheckedLog::BeforeStop() {
  {
    std::lock_guard lock(probe_mutex_);
    is_stopping_ = true;
  }
  probe_work_.notify_one();
  if (prober_.joinable()) prober_.join();
}

void CheckedLog::CheckStopped() const {
  pending_.CheckNoneIsPending();
  if (batches_open_.load() != 0) {
    subject_.CondemnKernel("kw_plugin.stop", "batches-released",
                           absl::StrCat("was called with ", batches_open_.load(), " batches not released"));
  }
}

// ---- recovery ------------------------------------------------------------------------------------

int32_t CheckedLog::Recover(kw_hard_state* hard_state, kw_log_bounds* bounds, kw_error* error) {
  if (is_recovered_.exchange(true)) {
    subject_.CondemnKernel(kRecover.name, "recover-once", "was called twice");
  }
  const int32_t code = CheckedCall(subject_, kRecover, error,
                                   [&] { return table_.recover(inner_, hard_state, bounds, error); });
  if (code == KW_OK) StartFrom(kRecover, *bounds);
  return code;
}

int32_t CheckedLog::Salvage(uint64_t base_index, uint64_t base_term, kw_log_salvage* out, kw_error* error) {
  const int32_t code = CheckedCall(subject_, kSalvage, error,
                                   [&] { return table_.salvage(inner_, base_index, base_term, out, error); });
  if (code == KW_OK) salvaged_ = out->bounds;
  return code;
}

int32_t CheckedLog::Rebuild(kw_error* error) {
  const int32_t code = CheckedCall(subject_, kRebuild, error, [&] { return table_.rebuild(inner_, error); });
  if (code == KW_OK) StartFrom(kSalvage, salvaged_);
  return code;
}

// The log is in use from here on.
void CheckedLog::StartFrom(const Function& function, const kw_log_bounds& bounds) {
  if (bounds.first == 0 || bounds.last + 1 < bounds.first || (bounds.first > 1 && bounds.base_term == 0)) {
    subject_.Condemn(function.name, "sound-bounds",
                     absl::StrCat("returned the invalid bounds first ", bounds.first, ", last ", bounds.last,
                                  ", base_term ", bounds.base_term));
  }
  std::lock_guard lock(shadow_mutex_);
  acknowledged_.first = bounds.first;
  acknowledged_.last = bounds.last;
  submitted_last_ = bounds.last;
  if (subject_.is_full() && !prober_.joinable()) prober_ = std::thread([this] { RunProber(); });
}

// ---- what changes the log ------------------------------------------------------------------------

PendingCall* CheckedLog::Submit(const Function& function, kw_completion* completion,
                                void (*on_done)(PendingCall*, int32_t)) {
  CheckThread(subject_, function);
  PendingCall* call = pending_.Begin(function, completion);
  call->context = this;
  call->on_done = on_done;
  call->sequence = next_sequence_++;
  return call;
}

int32_t CheckedLog::Submitted(PendingCall* call, int32_t code) {
  if (code != KW_PENDING) {
    pending_.CheckNotFired(*call, code);
    // It never completes: the place in the order is free again, or used up now.
    if (code == KW_OK) {
      call->on_done(call, code);
    } else {
      next_sequence_ = call->sequence;
    }
  }
  return pending_.Returned(call, code);
}

void CheckedLog::CheckOrder(PendingCall* call, int32_t code) {
  CheckedLog& self = *static_cast<CheckedLog*>(call->context);
  const uint64_t expected = self.next_done_.fetch_add(1, std::memory_order_acq_rel);
  if (code != KW_OK || call->sequence == expected) return;
  self.subject_.Condemn(call->function->name, "completions-in-order",
                        absl::StrCat("completed submission ", call->sequence, " before ", expected));
}

int32_t CheckedLog::Append(const Function& function, bool may_refuse, const kw_log_entry* entries,
                           size_t entry_count, const kw_hard_state* hard_state, kw_completion* completion) {
  SerialLane::Scope serial(&log_lane_, subject_, function);
  PendingCall* call = Submit(function, completion, &CheckedLog::OnAppended);
  call->numbers[0] = entry_count;
  call->numbers[1] = entry_count == 0 ? 0 : entries[entry_count - 1].index;
  const uint64_t last_before = submitted_last_.load(std::memory_order_relaxed);
  if (entry_count != 0) {
    std::lock_guard lock(shadow_mutex_);
    if (entries[0].index <= last_before) {
      ++acknowledged_.epoch;
      acknowledged_.last = std::min(acknowledged_.last, entries[0].index - 1);
    }
    call->numbers[2] = acknowledged_.epoch;
    submitted_last_.store(call->numbers[1], std::memory_order_relaxed);
  }
  if (subject_.is_full()) {
    size_t bytes = PoisonedCopy::RoundUp(entry_count * sizeof(kw_log_entry)) + sizeof(kw_hard_state);
    for (size_t i = 0; i < entry_count; ++i) bytes += PoisonedCopy::RoundUp(entries[i].data.len);
    call->copy = PoisonedCopy(subject_, function, bytes);
    kw_log_entry* copied = call->copy.Array(entries, entry_count);
    for (size_t i = 0; i < entry_count; ++i) copied[i].data = call->copy.Slice(entries[i].data);
    if (hard_state != nullptr) hard_state = call->copy.Array(hard_state, 1);
    if (entry_count != 0) {
      std::lock_guard lock(shadow_mutex_);
      const uint64_t begin = entries[0].index;
      if (shadow_.empty() || begin < shadow_first_ || begin > shadow_first_ + shadow_.size()) {
        shadow_.clear();
        shadow_first_ = begin;
      }
      shadow_.resize(begin - shadow_first_);
      for (size_t i = 0; i < entry_count; ++i) shadow_.push_back({entries[i].term, entries[i].crc32c});
      while (shadow_.size() > kShadowMax) {
        shadow_.pop_front();
        ++shadow_first_;
      }
    }
    entries = copied;
  }
  int32_t code = Guarded(subject_, function, [&] {
    const auto append = may_refuse ? table_.try_append : table_.append;
    return append(inner_, entries, entry_count, hard_state, &call->facade);
  });
  if (may_refuse && code != KW_PENDING && code != KW_OK) {
    if (code != KW_UNAVAILABLE) {
      CheckCode(subject_, function.name, code);
      subject_.Condemn(function.name, "refuses-with-unavailable", absl::StrCat("returned ", code));
    }
    submitted_last_.store(last_before, std::memory_order_relaxed);
  }
  return Submitted(call, code);
}

void CheckedLog::OnAppended(PendingCall* call, int32_t code) {
  CheckOrder(call, code);
  CheckedLog& self = *static_cast<CheckedLog*>(call->context);
  if (code != KW_OK || call->numbers[0] == 0) return;
  {
    std::lock_guard lock(self.shadow_mutex_);
    // A later append or reset drops some of it again.
    if (call->numbers[2] != self.acknowledged_.epoch) return;
    self.acknowledged_.last = call->numbers[1];
  }
  if (!self.subject_.is_full()) return;
  std::lock_guard lock(self.probe_mutex_);
  self.probe_last_ = call->numbers[1];
  self.probe_work_.notify_one();
}

int32_t CheckedLog::TruncatePrefix(uint64_t first_kept, kw_completion* completion) {
  SerialLane::Scope serial(&log_lane_, subject_, kTruncatePrefix);
  PendingCall* call = Submit(kTruncatePrefix, completion, &CheckedLog::OnTruncated);
  call->numbers[0] = first_kept;
  {
    std::lock_guard lock(shadow_mutex_);
    acknowledged_.first = std::max(acknowledged_.first, first_kept);
  }
  return Submitted(call, Guarded(subject_, kTruncatePrefix,
                                 [&] { return table_.truncate_prefix(inner_, first_kept, &call->facade); }));
}

void CheckedLog::OnTruncated(PendingCall* call, int32_t code) {
  CheckOrder(call, code);
  CheckedLog& self = *static_cast<CheckedLog*>(call->context);
  if (code != KW_OK || !self.subject_.is_full()) return;
  std::lock_guard lock(self.probe_mutex_);
  self.probe_first_ = call->numbers[0];
  self.probe_work_.notify_one();
}

int32_t CheckedLog::Reset(uint64_t base_index, uint64_t base_term, kw_completion* completion) {
  SerialLane::Scope serial(&log_lane_, subject_, kReset);
  PendingCall* call = Submit(kReset, completion, &CheckedLog::OnReset);
  call->numbers[0] = base_index;
  submitted_last_.store(base_index, std::memory_order_relaxed);
  {
    std::lock_guard lock(shadow_mutex_);
    acknowledged_ = {.first = base_index + 1, .last = base_index, .epoch = acknowledged_.epoch + 1};
    shadow_.clear();
    shadow_first_ = base_index + 1;
  }
  return Submitted(call, Guarded(subject_, kReset,
                                 [&] { return table_.reset(inner_, base_index, base_term, &call->facade); }));
}

void CheckedLog::OnReset(PendingCall* call, int32_t code) {
  CheckOrder(call, code);
  CheckedLog& self = *static_cast<CheckedLog*>(call->context);
  if (code != KW_OK || !self.subject_.is_full()) return;
  std::lock_guard lock(self.probe_mutex_);
  self.probe_last_ = self.probe_first_ = 0;
  self.probe_gone_ = call->numbers[0];
  self.probe_work_.notify_one();
}

// ---- reading -------------------------------------------------------------------------------------

CheckedLog::Acknowledged CheckedLog::GetAcknowledged() const {
  std::lock_guard lock(shadow_mutex_);
  return acknowledged_;
}

int32_t CheckedLog::Read(uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch** out,
                         kw_error* error) {
  const Acknowledged before = GetAcknowledged();
  kw_log_batch* inner = nullptr;
  const int32_t code = CheckedCall(subject_, kRead, error,
                                   [&] { return table_.read(inner_, begin, end, bytes_max, &inner, error); });
  if (code != KW_OK) {
    const bool is_missing = code == KW_OUT_OF_RANGE || code == KW_NOT_FOUND;
    const Acknowledged after = GetAcknowledged();
    if (is_missing && before.Contains(begin, end) && after.Contains(begin, end) && before.epoch == after.epoch) {
      subject_.Condemn(kRead.name, "acknowledged-is-readable",
                       absl::StrCat("returned ", code, " for the acknowledged entries ", Range(begin, end)));
    }
    return code;
  }
  if (inner == nullptr || inner->size < sizeof(kw_log_batch) || inner->release == nullptr) {
    subject_.Condemn(kRead.name, "result-given", "returned KW_OK without a valid batch");
  }
  CheckBatch(*inner, begin, end, bytes_max);
  auto batch = std::make_unique<Batch>();
  batch->outer = *inner;
  batch->outer.size = sizeof(kw_log_batch);
  batch->outer.release = &Batch::Release;
  batch->owner = this;
  batch->inner = inner;
  if (subject_.is_full()) {
    for (size_t i = 0; i < inner->entry_count; ++i) CheckIdentity(inner->entries[i], before);
    batch->hash = Batch::Hash(*inner);
  }
  batches_open_.fetch_add(1, std::memory_order_relaxed);
  *out = &batch.release()->outer;
  return code;
}

void CheckedLog::CheckBatch(const kw_log_batch& batch, uint64_t begin, uint64_t end,
                            uint64_t bytes_max) const {
  CallScope scope(subject_, kRead);  // A fault is the plugin's.
  if (batch.entry_count == 0 || batch.entries == nullptr || batch.entry_count > end - begin) {
    subject_.Condemn(kRead.name, "at-least-one-entry",
                     absl::StrCat("returned ", batch.entry_count, " entries of ", Range(begin, end)));
  }
  uint64_t bytes = 0;
  for (size_t i = 0; i < batch.entry_count; ++i) {
    const kw_log_entry& entry = batch.entries[i];
    if (entry.index != begin + i || (i != 0 && entry.term < batch.entries[i - 1].term)) {
      subject_.Condemn(kRead.name, "entries-consecutive",
                       absl::StrCat("returned entry ", entry.index, " of term ", entry.term, " where ",
                                    begin + i, " was expected"));
    }
    if (!IsSound(entry.data)) {
      subject_.Condemn(kRead.name, "sound-slices",
                       absl::StrCat("returned entry ", entry.index, " without data"));
    }
    bytes += entry.data.len;
    if (i != 0 && bytes > bytes_max) {
      subject_.Condemn(kRead.name, "at-least-one-entry",
                       absl::StrCat("returned ", bytes, " bytes where ", bytes_max, " was the maximum"));
    }
  }
}

// A read that overlaps an overwrite may return either entry.
void CheckedLog::CheckIdentity(const kw_log_entry& entry, const Acknowledged& before_read) const {
  std::lock_guard lock(shadow_mutex_);
  if (before_read.epoch != acknowledged_.epoch || entry.index > before_read.last || entry.index < shadow_first_ ||
      entry.index >= shadow_first_ + shadow_.size()) {
    return;
  }
  const Identity& known = shadow_[entry.index - shadow_first_];
  const uint32_t crc32c = kw_crc32c(0, entry.data.ptr, entry.data.len);
  if (known.term == entry.term && known.crc32c == entry.crc32c && known.crc32c == crc32c) return;
  subject_.Condemn(
      kRead.name, "entry-unchanged",
      absl::StrCat("returned entry ", entry.index, " of term ", entry.term, " with checksum ", crc32c,
                   "; the acknowledged entry had term ", known.term, " and checksum ", known.crc32c));
}

// ---- reading back --------------------------------------------------------------------------------

void CheckedLog::RunProber() {
  EnterOwnThread("kw-check-log");
  while (true) {
    uint64_t last = 0, first = 0, gone = 0, epoch = 0;
    {
      std::unique_lock lock(probe_mutex_);
      probe_work_.wait(
          lock, [this] { return is_stopping_ || probe_last_ != 0 || probe_first_ != 0 || probe_gone_ != 0; });
      if (is_stopping_) return;
      std::swap(last, probe_last_);
      std::swap(first, probe_first_);
      std::swap(gone, probe_gone_);
      epoch = GetAcknowledged().epoch;
    }
    if (last != 0) Probe(last, true, epoch);
    if (first != 0) Probe(first, true, epoch);
    if (gone != 0) Probe(gone, false, epoch);
  }
}

// The entry must be there, or must not, unless something else was submitted meanwhile.
void CheckedLog::Probe(uint64_t index, bool must_be_there, uint64_t epoch) {
  if (must_be_there && !GetAcknowledged().Contains(index, index + 1)) return;
  kw_error error{};
  error.size = sizeof error;
  kw_log_batch* batch = nullptr;
  const int32_t code = Read(index, index + 1, 1, &batch, &error);
  if (code == KW_OK) batch->release(batch);
  const Acknowledged after = GetAcknowledged();
  if (code == KW_OK && !must_be_there && epoch == after.epoch && index < after.first) {
    subject_.Condemn(kReset.name, "reset-drops-all",
                     absl::StrCat("left entry ", index, ", which can still be read"));
  }
}

}  // namespace keyway::check
