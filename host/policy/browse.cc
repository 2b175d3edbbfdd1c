// SPDX-License-Identifier: Apache-2.0
#include "host/policy/browse.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "host/policy/browse_limits.h"
#include "host/policy/history_scan.h"
#include "host/policy/key_search.h"
#include "kernel/base/check.h"
#include "kernel/state/key_prefix.h"

namespace keyway::core {
namespace {

// Starting a range takes about as long as visiting this many keys.
constexpr size_t kKeysPerBrowseRange = 16;
constexpr std::string_view kLowestBrowsedKey{"\0", 1};

// Returns the first part of [from, until) that the caller may read. An empty end is unbounded.
std::optional<auth::Span> CutToReadable(const KernelView& kernel, const kw_caller& caller,
                                        std::string_view from, std::string_view until) {
  // An imported role can grant the empty key alone. That span ends with "\0", which a range would take as unbounded.
  if (from.empty()) from = kLowestBrowsedKey;
  auth::Span part = {std::string(from), std::string(until)};
  if (kernel.users().is_enabled()) {
    const auth::Span* span = kernel.FindReadableSpan(caller, from);
    if (span == nullptr) return std::nullopt;
    if (span->begin > part.begin) part.begin = span->begin;
    if (!span->end.empty() && (until.empty() || span->end < until)) part.end = span->end;
  }
  if (!part.end.empty() && part.begin >= part.end) return std::nullopt;
  return part;
}

// Runs the ranges that a subclass starts, and collects its entries.
class BrowseTask : public ReadTask {
 public:
  BrowseTask(Answer owed, const Kernel& kernel)
      : ReadTask(std::move(owed)),
        kernel_(kernel),
        request_(answer.As<kw_browse_request>()),
        prefix_end_(FindPrefixEnd(ToView(request_.prefix))),
        cursor_(std::max(ToView(request_.prefix), ToView(request_.start))),
        revision_(kernel.keys().revision()) {}

  Progress Step(size_t keys_max) final {
    for (visited = 0; !is_finished_ && outcome_.ok();) {
      const size_t used = visited + kernel_.CountAuthorizationWork();
      if (used >= keys_max && visited != 0) return Progress::kMore;
      if (reader_ == nullptr) {
        Advance();
        ++visited;
        continue;
      }
      const size_t keys = keys_max - std::min(used, keys_max - 1);
      const Progress progress = reader_->Step(keys);
      visited += 1 + keys - std::min(keys, reader_->keys_left());
      if (progress == Progress::kDone) {
        EndRange();
      } else if (range_reply_->bytes() > kBrowseRangeBytesMax && range_limit_ > 1) {
        Abandon();
        OnRangeTooLarge();
      } else {
        return progress;
      }
    }
    if (outcome_.ok()) FillReply();
    return Progress::kDone;
  }
  [[nodiscard]] const std::vector<mvcc::Revision>& missing() const final { return reader_->missing(); }
  void Resume(std::vector<SharedBytes> records) final { reader_->Resume(std::move(records)); }
  [[nodiscard]] Outcome outcome() const final { return outcome_; }
  void Abandon() final {
    reader_.reset();
    range_reply_.reset();
  }

 protected:
  // Does one small piece of work: starts a range, uses a part of its result, or finishes.
  virtual void Advance() = 0;
  // The range was dropped because its values are large. The next one must have a lower limit.
  virtual void OnRangeTooLarge() {}
  // The revision was compacted. Drops an unfinished entry, and moves the cursor back to it.
  virtual void DropUnfinishedEntry() {}

  // Starts to read the first readable part of [cursor, until). Returns false if there is none.
  bool StartRange(std::string_view until, int64_t limit, uint8_t flags) {
    visited += kKeysPerBrowseRange + cursor_.size() / mvcc::kBytesPerReadKey;
    Abandon();
    outcome_ = kernel_.Authorize(answer.request());
    if (!outcome_.ok()) return true;
    std::optional<auth::Span> part = CutToReadable(kernel_, answer.request().caller, cursor_, until);
    if (!part.has_value()) return false;
    span_ = std::move(*part);
    kw_range range = {};
    range.key = ToSlice(span_.begin);
    range.end = ToSlice(span_.end.empty() ? auth::kToTheLast : span_.end);
    range.revision = revision_;
    range.limit = range_limit_ = limit;
    range.flags = flags;
    range_reply_.reset(Reply::New());
    reader_ = kernel_.BeginRange(range, range_reply_.get());
    return true;
  }
  // Returns the result of the last range, or null if it has been released.
  [[nodiscard]] const kw_op_result* result() const {
    return range_reply_ == nullptr ? nullptr : range_reply_->results;
  }
  [[nodiscard]] size_t result_bytes() const { return range_reply_->bytes(); }
  // The index has sizes only for the newest versions, so this can include later writes than the range itself.
  [[nodiscard]] int64_t MeasureRangeBytes() const {
    return kernel_.keys().Totals(span_.begin, span_.end.empty() ? auth::kToTheLast : span_.end).record_bytes;
  }
  static mvcc::RecordFields Decode(kw_slice record) {
    mvcc::RecordFields fields;
    KW_CHECK(mvcc::DecodeRecord(ToView(record), &fields));
    return fields;
  }

  // Moves the cursor to `end`, and finishes if that is unbounded.
  void MoveTo(std::string_view end) {
    cursor_ = end;
    if (end.empty()) Finish({});
  }
  void MovePastRange() { MoveTo(span_.end); }
  void MovePastKey(std::string_view key) { cursor_.assign(key).push_back('\0'); }
  // `next` is the continuation token, or empty at the end of the prefix.
  void Finish(std::string_view next) {
    next_ = next;
    is_finished_ = true;
  }

  // Returns the length of the child prefix that holds `key`, or 0 if the key is itself a child.
  [[nodiscard]] size_t MeasureChildPrefix(std::string_view key) const {
    const std::string_view separator = request_.separator.len == 0 ? "/" : ToView(request_.separator);
    const size_t at = key.find(separator, request_.prefix.len);
    return at == std::string_view::npos ? 0 : at + separator.size();
  }
  [[nodiscard]] bool IsFull() const {
    const uint32_t limit = request_.limit == 0 ? kBrowseEntriesDefault : request_.limit;
    return entries_.size() >= std::min(limit, kBrowseEntriesMax) || reply->bytes() >= kBrowseReplyBytes;
  }
  kw_key_entry& AddPrefix(std::string_view prefix) {
    kw_key_entry& entry = entries_.emplace_back();
    entry.key = reply->arena.CopyOf(prefix);
    entry.flags = KW_ENTRY_IS_PREFIX;
    return entry;
  }
  kw_key_entry& AddKey(const mvcc::RecordFields& record) {
    kw_key_entry& entry = entries_.emplace_back();
    entry.key = reply->arena.CopyOf(record.key);
    entry.count = 1;
    entry.mod_revision = record.mod_revision;
    entry.version = record.version;
    return entry;
  }

  Kernel kernel_;
  const kw_browse_request& request_;
  const std::string prefix_end_;
  std::string cursor_;  // Every key before it is done.
  std::vector<kw_key_entry> entries_;
  uint32_t examined_ = 0;

 private:
  void EndRange() {
    const Outcome outcome = reader_->outcome();
    reader_.reset();
    if (outcome.detail != KW_DETAIL_COMPACTED) {
      outcome_ = outcome;
      return;
    }
    // One response never mixes revisions. It ends early, or it moves to the newest revision while it is still empty.
    range_reply_.reset();
    DropUnfinishedEntry();
    if (!entries_.empty() || examined_ != 0) return Finish(cursor_);
    cursor_ = std::max(ToView(request_.prefix), ToView(request_.start));
    revision_ = kernel_.keys().revision();
  }

  void FillReply() {
    auto* const entries = reply->arena.NewArray<kw_key_entry>(entries_.size());
    std::ranges::copy(entries_, entries);
    auto* const listing = reply->arena.New<kw_listing>();
    *listing = {sizeof(kw_listing), examined_, entries, entries_.size(), reply->arena.CopyOf(next_)};
    reply->listing = listing;
    reply->revision = revision_;
  }

  int64_t revision_;
  auth::Span span_;  // The range that `reader_` reads.
  int64_t range_limit_ = 0;
  ReplyPtr range_reply_;
  std::unique_ptr<mvcc::RangeReader> reader_;
  std::string next_;
  bool is_finished_ = false;
  Outcome outcome_;
};

// Seeks the next child, counts its keys if it is a prefix, and skips them.
class ListKeysTask final : public BrowseTask {
 public:
  using BrowseTask::BrowseTask;

 private:
  void Advance() override {
    if (result() != nullptr) {
      is_counting_ ? AddCount() : AddChild();
      return Abandon();
    }
    if (!is_counting_) {
      if (!StartRange(prefix_end_, 1, KW_RANGE_KEYS_ONLY | KW_RANGE_NO_COUNT)) Finish({});
      return;
    }
    const std::string child_end = FindPrefixEnd(ToView(entries_.back().key));
    if (StartRange(child_end, 0, KW_RANGE_COUNT_ONLY)) return;
    is_counting_ = false;
    MoveTo(child_end);
  }

  void AddChild() {
    if (result()->record_count == 0) return MovePastRange();
    const mvcc::RecordFields record = Decode(result()->records[0]);
    const size_t prefix_bytes = MeasureChildPrefix(record.key);
    const std::string_view child = prefix_bytes == 0 ? record.key : record.key.substr(0, prefix_bytes);
    if (IsFull()) return Finish(child);
    if (prefix_bytes == 0) {
      MovePastKey(record.key);
      AddKey(record).bytes = kernel_.keys().Totals(record.key, cursor_).record_bytes;
      return;
    }
    AddPrefix(child);
    cursor_ = record.key;
    is_counting_ = true;
  }

  // A child may consist of several readable ranges.
  void AddCount() {
    entries_.back().count += result()->count;
    entries_.back().bytes += MeasureRangeBytes();
    MovePastRange();
  }

  void DropUnfinishedEntry() override {
    if (!std::exchange(is_counting_, false)) return;
    cursor_ = ToView(entries_.back().key);
    entries_.pop_back();
  }

  bool is_counting_ = false;  // The last entry's count is incomplete.
};

// Adds up the old versions of each child.
class ListHistoryTask final : public BrowseTask {
 public:
  using BrowseTask::BrowseTask;

 private:
  static constexpr size_t kKeysPerAdvance = 256;

  void Advance() override {
    const std::optional<auth::Span> part =
        CutToReadable(kernel_, answer.request().caller, cursor_, prefix_end_);
    if (!part.has_value()) return Finish({});
    HistoryScan scan(kernel_, part->begin, part->end);
    size_t keys_left = kKeysPerAdvance;
    std::optional<std::string> next;
    const bool has_ended = scan.Step(&keys_left, [&](std::string_view key, const HistoryTotals& history) {
      if (!next.has_value()) next = AddHistory(key, history);
    });
    visited += kKeysPerBrowseRange + kKeysPerAdvance - keys_left;
    if (next.has_value()) return Finish(*next);
    MoveTo(has_ended ? part->end : scan.cursor());
  }

  // Returns the continuation token if the key needs a new entry and the reply is full.
  std::optional<std::string> AddHistory(std::string_view key, const HistoryTotals& history) {
    const size_t prefix_bytes = MeasureChildPrefix(key);
    const std::string_view child = prefix_bytes == 0 ? key : key.substr(0, prefix_bytes);
    if (entries_.empty() || ToView(entries_.back().key) != child) {
      if (IsFull()) return std::string(child);
      AddPrefix(child).flags = KW_ENTRY_IS_HISTORY | (prefix_bytes == 0 ? 0 : uint32_t{KW_ENTRY_IS_PREFIX});
    }
    entries_.back().count += history.versions;
    entries_.back().bytes += history.bytes;
    return std::nullopt;
  }
};

// Examines one key after another until the budget is spent.
class FindKeysTask final : public BrowseTask {
 public:
  FindKeysTask(Answer owed, const Kernel& kernel, KeyMatcher matcher)
      : BrowseTask(std::move(owed), kernel),
        matcher_(std::move(matcher)),
        budget_(std::min(request_.budget == 0 ? kBrowseBudgetDefault : request_.budget, kBrowseBudgetMax)) {}

 private:
  static constexpr uint32_t kRangeKeysMax = 256;
  static constexpr size_t kSmallRangeBytes = 256 << 10;

  void Advance() override {
    if (result() == nullptr) return StartNextRange();
    if (position_ == result()->record_count) {
      if ((result()->flags & KW_RESULT_MORE) == 0) MovePastRange();
      if (result_bytes() < kSmallRangeBytes) range_keys_ = std::min(4 * range_keys_, kRangeKeysMax);
      return Abandon();
    }
    const mvcc::RecordFields record = Decode(result()->records[position_++]);
    if (examined_ == budget_ || bytes_ >= kBrowseBudgetBytes || !Examine(record)) return Finish(record.key);
    const size_t bytes = record.key.size() + record.value.size();
    ++examined_;
    bytes_ += bytes;
    visited += bytes / mvcc::kBytesPerReadKey;
    MovePastKey(record.key);
  }

  // The range has one key more than the budget allows, which becomes the continuation token.
  void StartNextRange() {
    position_ = 0;
    const bool needs_values = (request_.find_flags & KW_FIND_IN_VALUES) != 0;
    const uint8_t flags = needs_values ? KW_RANGE_NO_COUNT : KW_RANGE_NO_COUNT | KW_RANGE_KEYS_ONLY;
    if (!StartRange(prefix_end_, std::min(range_keys_, budget_ - examined_ + 1), flags)) Finish({});
  }

  void OnRangeTooLarge() override { range_keys_ = 1; }

  // Returns false if the key matches and the reply is full.
  bool Examine(const mvcc::RecordFields& record) {
    const uint32_t matches = matcher_(record.key, record.value);
    if (matches == 0) return true;
    if (IsFull()) return false;
    AddKey(record).flags |= matches;
    return true;
  }

  const KeyMatcher matcher_;
  const uint32_t budget_;
  uint32_t range_keys_ = 16;
  size_t position_ = 0;  // The next record of result().
  size_t bytes_ = 0;
};

// Returns what is wrong with the request, or nothing.
std::string ValidateBrowse(const kw_browse_request& request) {
  if (request.separator.len > kBrowseSeparatorBytesMax) {
    return "the separator has " + std::to_string(request.separator.len) + " bytes, and at most " +
           std::to_string(kBrowseSeparatorBytesMax) + " are allowed";
  }
  if (request.start.len != 0 && !ToView(request.start).starts_with(ToView(request.prefix))) {
    return "the continuation token belongs to another prefix. Repeat the request without it.";
  }
  return {};
}

// Fails the request and returns false if it is invalid or the caller may read nothing under its prefix.
bool AdmitBrowse(Answer* answer, const KernelView& kernel, std::string_view search_error) {
  const auto& request = answer->As<kw_browse_request>();
  std::string error = ValidateBrowse(request);
  if (error.empty()) error = search_error;
  if (!error.empty()) {
    answer->Fail({KW_INVALID_ARGUMENT, KW_DETAIL_NONE}, error);
    return false;
  }
  const std::string_view prefix = ToView(request.prefix);
  if (CutToReadable(kernel, request.req.caller, prefix, FindPrefixEnd(prefix)).has_value()) return true;
  answer->Fail(Failure(KW_DETAIL_PERMISSION_DENIED));
  return false;
}

}  // namespace

std::shared_ptr<ReadTask> BeginBrowse(Answer answer, const Kernel& kernel) {
  if (answer.request().kind == KW_REQ_LIST_KEYS) {
    if (!AdmitBrowse(&answer, kernel, {})) return nullptr;
    if ((answer.request().flags & KW_REQ_HISTORY) != 0) {
      return std::make_shared<ListHistoryTask>(std::move(answer), kernel);
    }
    return std::make_shared<ListKeysTask>(std::move(answer), kernel);
  }
  std::string error;
  KeyMatcher matcher = MakeTextMatcher(answer.As<kw_browse_request>(), &error);
  if (!AdmitBrowse(&answer, kernel, error)) return nullptr;
  const std::string_view prefix = ToView(answer.As<kw_browse_request>().prefix);
  const std::string_view closed = kernel.closed_prefixes().FindEnclosing(prefix);
  // A caller who may read none of the keys does not learn that they are closed.
  if (!closed.empty() &&
      CutToReadable(kernel, answer.request().caller, prefix, FindPrefixEnd(prefix)).has_value()) {
    answer.Fail(Failure(KW_DETAIL_PREFIX_CLOSED), ExplainClosedPrefix(closed));
    return nullptr;
  }
  return std::make_shared<FindKeysTask>(std::move(answer), kernel, std::move(matcher));
}

}  // namespace keyway::core
