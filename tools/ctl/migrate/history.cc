// SPDX-License-Identifier: Apache-2.0
#include "migrate/history.h"

#include <algorithm>
#include <tuple>

#include "output/quoting.h"
#include "rewind/key_pages.h"

namespace keyway::ctl::migrate {
namespace {

constexpr size_t kBatchRevisionsMax = 1000;
constexpr size_t kBatchBytesMax = 8 << 20;

Write DescribeWrite(const mvccpb::KeyValue& pair, int64_t revision, bool is_deletion) {
  return {.revision = revision,
          .is_deletion = is_deletion,
          .key = pair.key(),
          .value_bytes = pair.value().size(),
          .value_hash = std::hash<std::string>()(pair.value())};
}

}  // namespace

absl::Status RevisionStream::Open() {
  KW_RETURN_IF_ERROR(
      cluster_->ReadRevision().status());  // Unlike a watch, this call replaces an expired token.
  call_ = cluster_->client().Start(kWatch);
  etcdserverpb::WatchRequest request;
  etcdserverpb::WatchCreateRequest* const create = request.mutable_create_request();
  create->set_key(std::string(1, '\0'));
  create->set_range_end(std::string(1, '\0'));
  create->set_start_revision(next_);
  call_->Send(request, false);
  return absl::OkStatus();
}

absl::Status RevisionStream::Receive(Clock::time_point deadline, std::vector<Revision>* out) {
  if (call_ == nullptr) KW_RETURN_IF_ERROR(Open());
  size_t checked = out->size();
  etcdserverpb::WatchResponse response;
  for (size_t bytes = 0; bytes < kBatchBytesMax && out->size() < kBatchRevisionsMax;) {
    if (!call_->Receive(&response, bytes == 0 ? deadline : Clock::now())) {
      const bool is_woken = cluster_->client().SleepUntil(Clock::now()) == kInterrupted;
      return call_->has_ended() || is_woken ? cluster_->ExplainSilence(*call_) : absl::OkStatus();
    }
    if (!response.events().empty()) bytes += response.ByteSizeLong();
    MoveRevisions(&response, out);
    // Some versions of etcd silently leave out a deletion at the compacted revision.
    for (; checked < out->size() && (*out)[checked].number == next_; ++checked) ++next_;
    if (response.compact_revision() != 0 || checked < out->size()) {
      return absl::OutOfRangeError(absl::StrCat(cluster_->name(), " has compacted revision ", next_));
    }
    if (response.canceled()) {
      return absl::UnavailableError(cluster_->name() + " canceled the watch: " + response.cancel_reason());
    }
  }
  return absl::OkStatus();
}

absl::StatusOr<Revision> RevisionStream::Next() {
  if (buffered_.empty()) {
    std::vector<Revision> received;
    KW_RETURN_IF_ERROR(Receive(cluster_->client().Timeout(), &received));
    if (received.empty()) return cluster_->ExplainSilence(*call_);
    std::ranges::move(received, std::back_inserter(buffered_));
  }
  Revision revision = std::move(buffered_.front());
  buffered_.pop_front();
  return revision;
}

bool IsSameRevision(const Revision& a, const Revision& b) {
  return std::ranges::equal(a.events, b.events, [](const mvccpb::Event& x, const mvccpb::Event& y) {
    return x.type() == y.type() && x.kv().SerializeAsString() == y.kv().SerializeAsString();
  });
}

std::vector<Write> SubtractWrites(std::span<const Write> writes, std::span<const Write> others) {
  std::multiset<std::tuple<bool, std::string_view, size_t>> unmatched;
  for (const Write& other : others) unmatched.emplace(other.is_deletion, other.key, other.value_hash);
  std::vector<Write> result;
  for (const Write& write : writes) {
    const auto match = unmatched.find({write.is_deletion, write.key, write.value_hash});
    if (match == unmatched.end()) {
      result.push_back(write);
    } else {
      unmatched.erase(match);
    }
  }
  return result;
}

std::string FormatWrites(std::span<const Write> writes, size_t lines_max) {
  std::string text;
  for (const Write& write : writes.first(std::min(writes.size(), lines_max))) {
    absl::StrAppend(&text, "\n  revision ", write.revision, write.is_deletion ? ": del " : ": put ",
                    QuoteForTerminal(write.key));
    if (!write.is_deletion) absl::StrAppend(&text, " (", write.value_bytes, " bytes)");
  }
  if (writes.size() > lines_max) {
    absl::StrAppend(&text, "\n  and more, which `keywayctl watch --prefix \"\" --rev ",
                    writes[lines_max].revision, "` shows on that cluster");
  }
  return text;
}

absl::StatusOr<std::vector<Write>> ReadWrites(Cluster* cluster, int64_t first, int64_t last) {
  RevisionStream stream(cluster, first);
  std::vector<Write> writes;
  for (int64_t number = first; number <= last && writes.size() < kReportedWritesMax; ++number) {
    KW_ASSIGN_OR_RETURN(const auto revision, stream.Next());
    for (const mvccpb::Event& event : revision.events) {
      if (event.kv().key() == kFillerKey) continue;
      writes.push_back(DescribeWrite(event.kv(), revision.number, event.type() == mvccpb::Event::DELETE));
    }
  }
  return writes;
}

absl::StatusOr<WriteList> ReadRemainingWrites(Cluster* cluster, int64_t first, int64_t last) {
  WriteList list;
  if (first > last) return list;
  KW_ASSIGN_OR_RETURN(const auto current, cluster->ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto oldest,
                      cluster->FindOldestRevision(std::max<int64_t>(first - 1, 1), current));
  if (oldest >= first) {
    list.compacted_revision = oldest;
    KeyPages pages(&cluster->client(), "", oldest, /*keys_only=*/false, kScannedPageKeysMax);
    for (mvccpb::KeyValue pair; list.writes.size() < kReportedWritesMax;) {
      KW_RETURN_IF_ERROR(cluster->Explain(pages.ReadNext(&pair).code));
      if (pair.key().empty()) break;
      if (pair.mod_revision() >= first && pair.mod_revision() <= last && pair.key() != kFillerKey)
        list.writes.push_back(DescribeWrite(pair, pair.mod_revision(), /*is_deletion=*/false));
    }
    std::ranges::stable_sort(list.writes, {}, &Write::revision);
  }
  KW_ASSIGN_OR_RETURN(const auto later, ReadWrites(cluster, std::max(first, oldest + 1), last));
  list.writes.insert(list.writes.end(), later.begin(), later.end());
  return list;
}

std::string FormatWriteList(const WriteList& list, size_t lines_max) {
  const int64_t compacted = list.compacted_revision;
  if (compacted == 0) return FormatWrites(list.writes, lines_max);
  const std::span<const Write> all = list.writes;
  const auto count =
      static_cast<size_t>(std::ranges::upper_bound(all, compacted, {}, &Write::revision) - all.begin());
  std::string text = FormatWrites(all.first(std::min(count, lines_max)), lines_max);
  if (count > lines_max) {
    absl::StrAppend(&text, "\n  and more, which `keywayctl get --prefix \"\" --keys-only --rev ", compacted,
                    " --min-mod-rev ", all.front().revision, "` shows on that cluster");
  }
  return absl::StrCat(text, FormatWrites(all.subspan(count), lines_max),
                      "\nWarning: that cluster has compacted its history at revision ", compacted,
                      ". Up to there, overwritten values are missing, and deletions are missing or appear at "
                      "that revision. Read the older keys with --rev ",
                      compacted, ".");
}

}  // namespace keyway::ctl::migrate
