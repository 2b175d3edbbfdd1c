// SPDX-License-Identifier: Apache-2.0
#include "changes/key_versions.h"

#include <algorithm>
#include <format>
#include <utility>

#include "keyway/abi.h"
#include "output/quoting.h"
#include "rewind/change_watch.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

// A compaction can overtake the reading, which then starts again.
constexpr int kStoredVersionsAttemptsMax = 5;

int CatchUpThroughOutage(Client* client, ChangeWatch* watch, int64_t revision) {
  RetryPolicy policy = MakeOutagePolicy();
  return client->Retry(&policy, [&] { return watch->CatchUp(revision); });
}

// Fails with `is_compacted` if the store no longer has the revision `start`.
Fault ReadStoredRun(Client* client, const std::string& key, int64_t start, int64_t end, VersionRun* run,
                    bool* is_compacted) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_revision(start);
  etcdserverpb::RangeResponse response;
  if (const int code = CallThroughOutage(client, kRange, request, &response); code != kOk) {
    *is_compacted = client->status().detail() == KW_DETAIL_COMPACTED;
    return {code, client->ErrorWithSilentMembers()};
  }
  if (!response.kvs().empty()) run->Add(response.kvs(0));
  // Only a watch finds the versions before a deletion. It includes `start`, because a deletion there is still known.
  ChangeWatch watch(client, key, start, [run](const mvccpb::Event& event) { run->Add(event.kv()); });
  const int code = CatchUpThroughOutage(client, &watch, end);
  *is_compacted = watch.is_compacted();
  return code == kOk ? run->Finish() : Fault{code, client->ErrorWithSilentMembers()};
}

}  // namespace

void VersionRun::Add(mvccpb::KeyValue pair) {
  if (pair.mod_revision() > end_) return;
  if (pair.mod_revision() <= start_) {
    // Whether an older deletion is still stored depends on the progress of the compaction.
    const bool is_kept = pair.version() != 0 || pair.mod_revision() == start_;
    at_start_ = is_kept ? std::optional(std::move(pair)) : std::nullopt;
    return;
  }
  Finish();
  Store(std::move(pair));
}

Fault VersionRun::Finish() {
  if (at_start_) Store(*std::exchange(at_start_, std::nullopt));
  return fault_;
}

void VersionRun::Store(mvccpb::KeyValue pair) {
  KeyChange change = {{.mod_revision = pair.mod_revision(),
                       .lease = pair.lease(),
                       .create_revision = pair.create_revision(),
                       .version = pair.version(),
                       .value_bytes = pair.value().size()},
                      pair.key(),
                      keeps_values_ ? std::move(*pair.mutable_value()) : ""};
  if (fault_.code == kOk) fault_ = list_.Add(change);
  pair.clear_value();
  if (revisions_.empty()) first_ = pair;
  revisions_.push_back(pair.mod_revision());
  last_ = std::move(pair);
}

void KeyVersions::AddOlder(VersionRun run) {
  if (run.end_ < unread_) {
    // The numbers of the versions on both sides can prove that the key did not change in between.
    const auto newer =
        std::ranges::find_if(runs_, [](const VersionRun& each) { return !each.revisions_.empty(); });
    const bool is_continued = newer != runs_.end() && run.last_.version() != 0 &&
                              newer->first_.create_revision() == run.last_.create_revision() &&
                              newer->first_.version() == run.last_.version() + 1;
    if (!is_continued) gaps_.push_front({std::max(run.end_, since_) + 1, unread_});
  }
  unread_ = std::min(run.start_, run.revisions_.empty() ? run.start_ : run.revisions_.front()) - 1;
  runs_.push_front(std::move(run));
}

std::vector<RevisionGap> KeyVersions::ListGaps() const {
  std::vector<RevisionGap> gaps;
  if (needs_older()) gaps.push_back({since_ + 1, unread_});
  gaps.append_range(gaps_);
  return gaps;
}

std::vector<int64_t> KeyVersions::ListRevisions(bool includes_backups) const {
  std::vector<int64_t> revisions;
  for (const VersionRun& run : runs_) {
    if (includes_backups || !run.is_from_backups_) revisions.append_range(run.revisions_);
  }
  return revisions;
}

Fault KeyVersions::ForEach(const std::function<void(KeyVersion)>& visit) const {
  for (const VersionRun& run : runs_) {
    Fault fault = run.list_.ForEach([&](KeyChange change) {
      KeyVersion version = {{}, change.head.value_bytes, run.is_from_backups_};
      version.pair.set_key(std::move(change.key));
      version.pair.set_value(std::move(change.value));
      version.pair.set_create_revision(change.head.create_revision);
      version.pair.set_mod_revision(change.head.mod_revision);
      version.pair.set_version(change.head.version);
      version.pair.set_lease(change.head.lease);
      visit(std::move(version));
      return Fault{};
    });
    if (fault.code != kOk) return fault;
  }
  return {};
}

// A watch that starts too early is the only call that tells this revision to every user.
Fault FindCompactRevision(Client* client, const std::string& key, int64_t* revision) {
  *revision = 0;
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_revision(1);
  etcdserverpb::RangeResponse ignored;
  int code = CallThroughOutage(client, kRange, request, &ignored);
  if (code != kOk && client->status().detail() == KW_DETAIL_COMPACTED) {
    ChangeWatch watch(client, key, 1, std::function<void(const mvccpb::Event&)>([](const mvccpb::Event&) {}));
    code = CatchUpThroughOutage(client, &watch, 1);
    *revision = watch.compact_revision();
    if (watch.is_compacted()) return {};
  }
  return code == kOk ? Fault{} : Fault{code, client->ErrorWithSilentMembers()};
}

Fault ReadStoredVersions(Client* client, const std::string& key, bool keeps_values, KeyVersions* versions) {
  const auto explain = [&key](const Fault& fault) {
    return Fault{fault.code,
                 std::format("cannot read the history of {}: {}", QuoteForTerminal(key), fault.text)};
  };
  for (int attempt = 0; attempt < kStoredVersionsAttemptsMax; ++attempt) {
    int64_t compact_revision = 0;
    Fault fault = FindCompactRevision(client, key, &compact_revision);
    if (fault.code != kOk) return explain(fault);
    const int64_t start = std::max(versions->since(), compact_revision);
    const int64_t end = std::max(start, versions->unread());
    VersionRun run(start, end, /*is_from_backups=*/false, keeps_values);
    bool is_compacted = false;
    fault = ReadStoredRun(client, key, start, end, &run, &is_compacted);
    if (is_compacted) continue;
    if (fault.code != kOk) return explain(fault);
    versions->AddOlder(std::move(run));
    return {};
  }
  return explain({kError, "compactions keep removing it while it is read. Try again"});
}

}  // namespace keyway::ctl
