// SPDX-License-Identifier: Apache-2.0
#include "migrate/verify.h"

#include <algorithm>
#include <future>
#include <optional>

#include "migrate/history.h"
#include "output/quoting.h"
#include "rewind/key_pages.h"

namespace keyway::ctl::migrate {
namespace {

constexpr size_t kForeignLinesMax = 100;
constexpr size_t kPrimaryLinesMax = 10;
constexpr int64_t kRecentRevisions = 1000;  // So many are always compared.
constexpr int64_t kHashedEtcdBytesMax = 64 << 20;

std::string AdviseNewCopy(Cluster* copy) {
  const absl::StatusOr<ServerInfo> info = copy->Describe();
  if (info.ok() && !info->is_keyway) {
    return "restore `keywayctl export` into a new directory with `etcdutl snapshot restore`, and run "
           "`keywayctl migrate trial --back`";
  }
  return "stop its members, and run `keywayctl migrate restart`, which sets their data aside";
}

absl::StatusOr<etcdserverpb::HashKVResponse> ReadHash(Cluster* cluster, int64_t revision) {
  etcdserverpb::HashKVRequest request;
  etcdserverpb::HashKVResponse response;
  request.set_revision(revision);
  KW_RETURN_IF_ERROR(cluster->Explain(cluster->client().CallPatiently(kHashKV, request, &response)));
  return response;
}

class Comparison {
 public:
  Comparison(Cluster* primary, Cluster* copy, int64_t primary_revision, int64_t copy_revision)
      : primary_(primary),
        copy_(copy),
        primary_revision_(primary_revision),
        copy_revision_(copy_revision),
        revision_(std::min(primary_revision, copy_revision)) {}

  absl::Status Run(int64_t verified_revision) {
    absl::Status status = absl::OutOfRangeError("");
    if (verified_revision > 0 && verified_revision <= revision_)
      status = CompareChanges(verified_revision + 1);
    if (absl::IsOutOfRange(status)) status = CompareEverything();
    if (copy_revision_ == revision_ || !(status.ok() || absl::IsOutOfRange(status))) return status;
    KW_ASSIGN_OR_RETURN(const auto is_fenced, primary_->IsFenced());
    return is_fenced && status.ok() ? status : ReportWritesFrom(revision_ + 1);
  }

  [[nodiscard]] int64_t revision() const { return revision_; }

 private:
  absl::Status CompareChanges(int64_t first) {
    RevisionStream originals(primary_, first);
    RevisionStream copies(copy_, first);
    for (int64_t number = first; number <= revision_; ++number) {
      KW_ASSIGN_OR_RETURN(const auto original, originals.Next());
      KW_ASSIGN_OR_RETURN(const auto copied, copies.Next());
      if (!IsSameRevision(original, copied)) return ReportWritesFrom(number);
    }
    return absl::OkStatus();
  }

  // A hash covers every key and its history. Returns nothing if the hashes cannot tell.
  absl::StatusOr<std::optional<bool>> CompareHashes() {
    // etcd applies no write while it computes a hash, but it does while it serves a range.
    KW_ASSIGN_OR_RETURN(const auto server, primary_->Describe());
    if (!server.is_keyway && server.size_bytes > kHashedEtcdBytesMax) return std::optional<bool>();
    auto pending = std::async(std::launch::async, ReadHash, primary_, revision_);
    const auto copied = ReadHash(copy_, revision_);
    const auto original = pending.get();
    for (const absl::Status& status : {original.status(), copied.status()}) {
      if (!status.ok() && !absl::IsOutOfRange(status)) return status;
    }
    if (!original.ok() || !copied.ok() || original->compact_revision() != copied->compact_revision()) {
      return std::optional<bool>();
    }
    return std::optional<bool>(original->hash() == copied->hash());
  }

  absl::Status CompareEverything() {
    KW_ASSIGN_OR_RETURN(const auto hashes_match, CompareHashes());
    if (hashes_match.value_or(false)) return absl::OkStatus();
    KW_ASSIGN_OR_RETURN(const auto differences, ListDifferingKeys());
    if (differences.empty() && !hashes_match.has_value()) return absl::OkStatus();
    // The history that both still have names the foreign writes, even those that were overwritten since.
    KW_ASSIGN_OR_RETURN(const auto oldest, primary_->FindOldestRevision(1, revision_));
    KW_ASSIGN_OR_RETURN(const auto shared, copy_->FindOldestRevision(oldest, revision_));
    const absl::Status changes = CompareChanges(shared + 1);
    if (differences.empty() || absl::IsDataLoss(changes)) return changes;
    return Report(absl::StrCat("These keys differ at revision ", revision_, ":", differences));
  }

  absl::StatusOr<std::string> ListDifferingKeys() {
    KeyPages originals(&primary_->client(), "", revision_, /*keys_only=*/false, kScannedPageKeysMax);
    KeyPages copies(&copy_->client(), "", revision_, /*keys_only=*/false, kScannedPageKeysMax);
    mvccpb::KeyValue original;
    mvccpb::KeyValue copied;
    std::string lines;
    for (size_t count = 0; count < kForeignLinesMax;) {
      // An empty key is one that has been handled, or the end.
      if (original.key().empty()) KW_RETURN_IF_ERROR(primary_->Explain(originals.ReadNext(&original).code));
      if (copied.key().empty()) KW_RETURN_IF_ERROR(copy_->Explain(copies.ReadNext(&copied).code));
      if (original.key().empty() && copied.key().empty()) return lines;
      const bool is_paired = original.key() == copied.key();
      const bool is_missing =
          !is_paired && !original.key().empty() && (copied.key().empty() || original.key() < copied.key());
      if (!is_paired || original.SerializeAsString() != copied.SerializeAsString()) {
        ++count;
        absl::StrAppend(&lines, "\n  ", QuoteForTerminal((is_missing ? original : copied).key()),
                        is_missing ? " is missing in "
                                   : absl::StrCat(" was written at revision ", copied.mod_revision(), " of "),
                        copy_->name());
      }
      if (is_paired || is_missing) original.Clear();
      if (!is_missing) copied.Clear();
    }
    return lines + "\n  and possibly more";
  }

  absl::Status ReportWritesFrom(int64_t first) {
    const auto copied = ReadRemainingWrites(copy_, first, copy_revision_);
    const auto original = ReadRemainingWrites(primary_, first, primary_revision_);
    std::string text = absl::StrCat("Their histories differ from revision ", first, " on. ");
    if (!copied.ok() || !original.ok()) {
      return Report(absl::StrCat(
          text, "The writes cannot be listed: ", (copied.ok() ? original : copied).status().message()));
    }
    const WriteList foreign = {SubtractWrites(copied->writes, original->writes), copied->compacted_revision};
    const WriteList missing = {SubtractWrites(original->writes, copied->writes),
                               original->compacted_revision};
    absl::StrAppend(&text, "Only ", copy_->name(),
                    " has these writes:", FormatWriteList(foreign, kForeignLinesMax));
    if (!missing.writes.empty()) {
      absl::StrAppend(&text, "\nOnly ", primary_->name(),
                      " has these writes:", FormatWriteList(missing, kPrimaryLinesMax));
    }
    return Report(text);
  }

  absl::Status Report(const std::string& details) {
    return absl::DataLossError(absl::StrCat(
        copy_->name(), " differs from ", primary_->name(),
        ": another client has written to it, its leases have expired, a canceled switch has advanced it, "
        "it is a copy of another cluster, or ",
        primary_->name(), " has lost data. ", details, "\nKeep the data of both clusters. If clients use ",
        copy_->name(),
        " on purpose, there is nothing left to copy. Otherwise stop those clients, read their writes with "
        "`keywayctl get KEY --rev REVISION`, and repeat the ones you need on ",
        primary_->name(), ". To get a current copy afterwards, ", AdviseNewCopy(copy_)));
  }

  Cluster* const primary_;
  Cluster* const copy_;
  const int64_t primary_revision_, copy_revision_, revision_;
};

absl::Status FindForeignWrites(Cluster* primary, Cluster* copy, bool compares_every_key) {
  KW_ASSIGN_OR_RETURN(const auto divergence, copy->ReadNote(NoteKind::kDiverged));
  KW_ASSIGN_OR_RETURN(const auto copy_revision, copy->ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto primary_revision, primary->ReadRevision());
  // A start below either cluster's compaction would turn this into a comparison of every key.
  const int64_t shared = std::min(primary_revision, copy_revision);
  KW_ASSIGN_OR_RETURN(const auto oldest,
                      primary->FindOldestRevision(std::max<int64_t>(shared - kRecentRevisions, 1), shared));
  KW_ASSIGN_OR_RETURN(const auto recent, copy->FindOldestRevision(oldest, shared));
  const int64_t start = compares_every_key ? 0 : divergence ? divergence->value : recent;
  KW_ASSIGN_OR_RETURN(const auto revision, VerifyCopy(primary, copy, start));
  return CheckNotOvertaken(primary, copy, revision);
}

}  // namespace

absl::StatusOr<int64_t> VerifyCopy(Cluster* primary, Cluster* copy, int64_t verified_revision) {
  // In this order, only a foreign write can put the copy ahead.
  KW_ASSIGN_OR_RETURN(const auto copy_revision, copy->ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto primary_revision, primary->ReadRevision());
  // A primary that was restored from a backup can be behind a copy that has not changed.
  if (copy_revision == verified_revision && copy_revision <= primary_revision) return copy_revision;
  Comparison comparison(primary, copy, primary_revision, copy_revision);
  const absl::Status status = comparison.Run(verified_revision);
  if (status.ok()) return comparison.revision();
  if (!absl::IsOutOfRange(status)) return status;
  // A copy that has moved on was only compacted during the comparison.
  KW_ASSIGN_OR_RETURN(const auto later_revision, copy->ReadRevision());
  if (later_revision > copy_revision) return absl::UnavailableError(status.message());
  return ExplainOvertakenCopy(primary, copy, copy_revision);
}

absl::Status CheckSingleWriter(Clusters* clusters, const Observation& seen, bool compares_every_key) {
  const Situation& situation = seen.situation;
  const bool was_closed = situation.phase == Phase::kEnded || situation.phase == Phase::kTakenOver;
  const bool is_comparable = was_closed || situation.has_copy() || situation.phase == Phase::kFinished;
  if (!is_comparable || !seen.marks.old_side || !seen.marks.new_side) return absl::OkStatus();
  Cluster* const copy = &(*clusters)[situation.copy()];
  absl::Status status = FindForeignWrites(&(*clusters)[situation.primary], copy, compares_every_key);
  if (absl::IsOutOfRange(status) && !situation.has_copy()) status = absl::OkStatus();
  const Marks& marks = *seen.marks[situation.copy()];
  if (!was_closed || marks.is_fenced) return status;
  KW_ASSIGN_OR_RETURN(const auto server, copy->Describe());
  if (marks.is_copy && server.is_keyway) return status;
  return absl::DataLossError(absl::StrCat(
      "Both clusters accept writes. Stop ", copy->name(), ", or fence it with `keywayctl migrate ",
      marks.is_retired ? "end`" : "trial`", status.ok() ? "" : ". Also, ", status.message()));
}

absl::Status CheckNotOvertaken(Cluster* primary, Cluster* copy, int64_t revision) {
  KW_ASSIGN_OR_RETURN(const auto readable, primary->FindOldestRevision(revision, revision + 2));
  return readable > revision + 1 ? ExplainOvertakenCopy(primary, copy, revision) : absl::OkStatus();
}

absl::Status ExplainOvertakenCopy(Cluster* primary, Cluster* copy, int64_t revision) {
  return absl::OutOfRangeError(
      absl::StrCat(primary->name(), " has compacted the changes after revision ", revision, ", so ",
                   copy->name(), " cannot catch up. To get a current copy, ", AdviseNewCopy(copy)));
}

}  // namespace keyway::ctl::migrate
