// SPDX-License-Identifier: Apache-2.0
#include "encrypted_log.h"

#include <array>
#include <condition_variable>
#include <memory>
#include <mutex>
#include <span>
#include <string_view>
#include <vector>

#include "keyway/crc32c.h"

namespace keyway::encryption {
namespace {

// try_append runs on the core thread. A larger append is left to the log's own thread.
constexpr size_t kNonBlockingBytesMax = 64 << 10;
constexpr uint64_t kCopiedEntryBytes = 4 << 20;
constexpr std::string_view kKeptPosition = "kept";

class EntryPosition {
 public:
  explicit EntryPosition(const kw_log_entry& entry) {
    const uint64_t fields[] = {entry.index, entry.term, entry.kind};
    for (size_t i = 0; i < bytes_.size(); ++i) bytes_[i] = static_cast<char>(fields[i / 8] >> (i % 8 * 8));
  }
  std::string_view view() const { return {bytes_.data(), bytes_.size()}; }

 private:
  std::array<char, 24> bytes_;
};

// Entries with the memory that their data points into.
struct OwnedEntries {
  OwnedEntries(std::span<const kw_log_entry> from, size_t bytes)
      : entries(from.begin(), from.end()), data(std::make_unique_for_overwrite<uint8_t[]>(bytes)) {}

  std::vector<kw_log_entry> entries;
  std::unique_ptr<uint8_t[]> data;
};

// The ciphertext of an append, which lives until the inner log has completed it.
struct PendingAppend : OwnedEntries {
  using OwnedEntries::OwnedEntries;

  static void OnDone(kw_completion* completion, int32_t code, const kw_error* error) {
    const std::unique_ptr<PendingAppend> self(static_cast<PendingAppend*>(completion->ctx));
    self->outer->done(self->outer, code, error);
  }

  kw_completion completion = {OnDone, this, {}};
  kw_completion* outer = nullptr;
};

struct PlainBatch : kw_log_batch, OwnedEntries {
  PlainBatch(std::span<const kw_log_entry> from, size_t bytes) : kw_log_batch{}, OwnedEntries(from, bytes) {
    size = sizeof(kw_log_batch);
    kw_log_batch::entries = OwnedEntries::entries.data();
    entry_count = from.size();
    release = [](kw_log_batch* batch) { delete static_cast<PlainBatch*>(batch); };
  }
};

struct BatchReleaser {
  void operator()(kw_log_batch* batch) const { batch->release(batch); }
};
using BatchPointer = std::unique_ptr<kw_log_batch, BatchReleaser>;

kw_writer WriterInto(std::string* bytes) {
  return {bytes, [](void* self, kw_slice more) {
            return Guard(nullptr,
                         [&] { return static_cast<std::string*>(self)->append(View(more)), KW_OK + 0; });
          }};
}

// Runs an asynchronous call to its end.
template <typename Call>
int32_t Await(kw_error* error, Call call) {
  struct Waiter {
    std::mutex mutex;
    std::condition_variable changed;
    int32_t code = KW_PENDING;
    kw_error* error = nullptr;
  } waiter;
  waiter.error = error;
  const auto on_done = [](kw_completion* completion, int32_t code, const kw_error* failure) {
    Waiter& self = *static_cast<Waiter*>(completion->ctx);
    const std::lock_guard lock(self.mutex);
    if (failure != nullptr) FailDetail(self.error, code, failure->detail, std::string_view(failure->text));
    self.code = code;
    self.changed.notify_one();
  };
  kw_completion completion = {on_done, &waiter, {}};
  const int32_t code = call(&completion);
  if (code == KW_OK) return code;
  if (code != KW_PENDING) return Fail(error, code, "the log refused a write with code ", code);
  std::unique_lock lock(waiter.mutex);
  waiter.changed.wait(lock, [&] { return waiter.code != KW_PENDING; });
  return waiter.code;
}

}  // namespace

int32_t EncryptedLog::Open(const std::string& dir, const std::optional<cipher::Key>& data_key,
                           kw_error* error) {
  key_ = data_key;
  if (key_) {
    openers_.emplace(*key_);
    sealer_.emplace(*key_);
  }
  return OpenInner(dir.c_str(), error);
}

int32_t EncryptedLog::Append(const kw_log_entry* entries, size_t entry_count, const kw_hard_state* hard_state,
                             bool may_block, kw_completion* completion) {
  if (!key_ || entry_count == 0)
    return LogWrapper::Append(entries, entry_count, hard_state, may_block, completion);
  size_t bytes = 0;
  for (size_t i = 0; i < entry_count; ++i) bytes += entries[i].data.len + cipher::kOverheadBytes;
  if (!may_block && bytes > kNonBlockingBytesMax) return KW_UNAVAILABLE;
  auto pending = std::make_unique<PendingAppend>(std::span(entries, entry_count), bytes);
  pending->outer = completion;
  uint8_t* out = pending->data.get();
  for (kw_log_entry& entry : pending->entries) {
    // The inner log cannot verify the kernel's checksum any more, and a tag would make a corrupt entry look intact.
    if (kw_crc32c(0, entry.data.ptr, entry.data.len) != entry.crc32c) return KW_INVALID_ARGUMENT;
    sealer_->Seal(EntryPosition(entry).view(), entry.data, out);
    entry.data = {out, entry.data.len + cipher::kOverheadBytes};
    entry.crc32c = kw_crc32c(0, out, entry.data.len);
    out += entry.data.len;
  }
  PendingAppend* const submitted = pending.release();
  const int32_t code = LogWrapper::Append(submitted->entries.data(), entry_count, hard_state, may_block,
                                          &submitted->completion);
  if (code != KW_PENDING) delete submitted;
  return code;
}

int32_t EncryptedLog::Read(uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch** out,
                           kw_error* error) {
  if (!key_) return LogWrapper::Read(begin, end, bytes_max, out, error);
  kw_log_batch* read = nullptr;
  if (const int32_t code = LogWrapper::Read(begin, end, bytes_max, &read, error); code != KW_OK) return code;
  const BatchPointer sealed(read);
  size_t bytes = 0;
  for (size_t i = 0; i < sealed->entry_count; ++i) bytes += cipher::PlainBytes(sealed->entries[i].data);
  auto plain = std::make_unique<PlainBatch>(std::span(sealed->entries, sealed->entry_count), bytes);
  const int32_t code = openers_->Lend([&](cipher::Opener& opener) -> int32_t {
    uint8_t* at = plain->data.get();
    for (kw_log_entry& entry : plain->OwnedEntries::entries) {
      if (!opener.Open(EntryPosition(entry).view(), entry.data, at)) {
        return Fail(error, KW_DATA_LOSS, "the encrypted log entry ", entry.index,
                    " is damaged: it fails authentication");
      }
      entry.data = {at, cipher::PlainBytes(entry.data)};
      entry.crc32c = kw_crc32c(0, at, entry.data.len);
      at += entry.data.len;
    }
    return KW_OK;
  });
  if (code == KW_OK) *out = plain.release();
  return code;
}

int32_t EncryptedLog::Keep(kw_slice bytes, kw_error* error) {
  if (!key_) return LogWrapper::Keep(bytes, error);
  return LogWrapper::Keep(Slice(cipher::Sealer(*key_).Seal(kKeptPosition, View(bytes))), error);
}

int32_t EncryptedLog::Recall(kw_writer* writer, kw_error* error) {
  if (!key_) return LogWrapper::Recall(writer, error);
  std::string sealed;
  kw_writer collector = WriterInto(&sealed);
  if (const int32_t code = LogWrapper::Recall(&collector, error); code != KW_OK || sealed.empty())
    return code;
  std::vector<uint8_t> plain(cipher::PlainBytes(Slice(sealed)));
  if (!cipher::Opener(*key_).Open(kKeptPosition, Slice(sealed), plain.data())) {
    return Fail(error, KW_DATA_LOSS, "the encrypted metadata of the log is damaged: it fails authentication");
  }
  const int32_t code = plain.empty() ? KW_OK : writer->write(writer->self, {plain.data(), plain.size()});
  return code == KW_OK ? code : Fail(error, code, "recall: the writer rejected the data");
}

int32_t EncryptedLog::CopyTo(Layer* target, uint32_t* checksum, kw_error* error) {
  auto* const log = static_cast<EncryptedLog*>(target);
  kw_hard_state state = {}, new_state = {};
  kw_log_bounds bounds = {}, new_bounds = {};
  int32_t code = Recover(&state, &bounds, error);
  if (code == KW_OK && log != nullptr) code = log->Recover(&new_state, &new_bounds, error);
  if (code == KW_OK && log != nullptr && bounds.first > 1) {
    code = Await(error,
                 [&](kw_completion* done) { return log->Reset(bounds.first - 1, bounds.base_term, done); });
  }
  if (code == KW_OK) code = CopyEntries(bounds, log, checksum, error);
  if (code == KW_OK && log != nullptr) {
    code = Await(error, [&](kw_completion* done) { return log->Append(nullptr, 0, &state, true, done); });
  }
  std::string kept;
  kw_writer collector = WriterInto(&kept);
  if (code == KW_OK && outer_table().recall != nullptr) code = Recall(&collector, error);
  if (code == KW_OK && log != nullptr && !kept.empty()) code = log->Keep(Slice(kept), error);
  const uint64_t promised[] = {state.term, state.vote, bounds.first, bounds.last, bounds.base_term};
  *checksum = kw_crc32c(kw_crc32c(*checksum, promised, sizeof promised), kept.data(), kept.size());
  return code;
}

int32_t EncryptedLog::CopyEntries(const kw_log_bounds& bounds, EncryptedLog* target, uint32_t* checksum,
                                  kw_error* error) {
  int32_t code = KW_OK;
  for (uint64_t next = bounds.first; code == KW_OK && next <= bounds.last;) {
    kw_log_batch* read = nullptr;
    code = Read(next, bounds.last + 1, kCopiedEntryBytes, &read, error);
    if (code != KW_OK) break;
    const BatchPointer batch(read);
    if (batch->entry_count == 0)
      return Fail(error, KW_INTERNAL, "the log returned no entry for index ", next);
    for (const kw_log_entry& entry : std::span(batch->entries, batch->entry_count)) {
      if (entry.index != next++ || kw_crc32c(0, entry.data.ptr, entry.data.len) != entry.crc32c) {
        return Fail(error, KW_DATA_LOSS, "log entry ", next - 1, " has a wrong index or checksum");
      }
      const uint64_t fields[] = {entry.index, entry.term, entry.kind, entry.crc32c};
      *checksum = kw_crc32c(*checksum, fields, sizeof fields);
    }
    if (target == nullptr) continue;
    code = Await(error, [&](kw_completion* done) {
      return target->Append(batch->entries, batch->entry_count, nullptr, /*may_block=*/true, done);
    });
  }
  return code;
}

}  // namespace keyway::encryption
