// SPDX-License-Identifier: Apache-2.0
//
// Lists the writes that only a cluster has which was replaced in a takeover.
#include <algorithm>
#include <set>

#include "migrate/history.h"
#include "migrate/subcommands.h"
#include "rewind/key_pages.h"

namespace keyway::ctl::migrate {
namespace {

constexpr size_t kLostLinesMax = 1000;

// Returns the last revision that both clusters are known to share. After the last recorded contact, the copy may have
// filled revisions with expired leases or foreign writes.
absl::StatusOr<int64_t> FindSharedRevision(Cluster* primary, int64_t takeover_revision) {
  int64_t shared = takeover_revision;
  for (const NoteKind kind : {NoteKind::kPrimarySeen, NoteKind::kDiverged}) {
    KW_ASSIGN_OR_RETURN(const auto note, primary->ReadNote(kind));
    if (note && note->value > 0) shared = std::min(shared, note->value);
  }
  return shared;
}

// Returns a deletion at revision `compacted` for each key that the primary has inherited, and that `replaced` lacked then.
absl::StatusOr<std::vector<Write>> FindCompactedDeletions(Cluster* primary, Cluster* replaced, int64_t shared,
                                                          int64_t takeover_revision, int64_t compacted) {
  KeyPages inherited(&primary->client(), "", 0, /*keys_only=*/true, kScannedPageKeysMax);
  KeyPages remaining(&replaced->client(), "", compacted, /*keys_only=*/true, kScannedPageKeysMax);
  mvccpb::KeyValue pair;
  mvccpb::KeyValue other;
  KW_RETURN_IF_ERROR(replaced->Explain(remaining.ReadNext(&other).code));
  std::vector<Write> deletions;
  while (deletions.size() < kReportedWritesMax) {
    KW_RETURN_IF_ERROR(primary->Explain(inherited.ReadNext(&pair).code));
    if (pair.key().empty()) break;
    if (pair.create_revision() > shared || pair.mod_revision() > takeover_revision) continue;
    while (!other.key().empty() && other.key() < pair.key())
      KW_RETURN_IF_ERROR(replaced->Explain(remaining.ReadNext(&other).code));
    if (other.key() != pair.key())
      deletions.push_back({.revision = compacted, .is_deletion = true, .key = pair.key()});
  }
  return deletions;
}

// The takeover has compacted the primary's history, so this returns the last write of each key that it does not show.
absl::StatusOr<std::vector<Write>> FindDisplacedWrites(Cluster* primary, std::span<const Write> writes,
                                                       int64_t takeover_revision) {
  std::vector<Write> displaced;
  std::set<std::string_view> keys;
  for (size_t i = writes.size(); i-- > 0;) {
    const Write& write = writes[i];
    if (!keys.insert(write.key).second) continue;
    etcdserverpb::RangeRequest request;
    etcdserverpb::RangeResponse found;
    request.set_key(write.key);
    KW_RETURN_IF_ERROR(primary->Call(kRange, request, &found));
    const bool is_shown =
        found.kvs().empty()
            ? write.is_deletion
            : !write.is_deletion && std::hash<std::string>()(found.kvs(0).value()) == write.value_hash;
    // A client that has written the key since the takeover has replaced the write in any case.
    if (!is_shown && (found.kvs().empty() || found.kvs(0).mod_revision() <= takeover_revision))
      displaced.push_back(write);
  }
  std::ranges::reverse(displaced);
  return displaced;
}

}  // namespace

absl::Status ListLostWrites(Cluster* primary, Cluster* replaced) {
  KW_ASSIGN_OR_RETURN(const auto takeover, primary->ReadNote(NoteKind::kTakeover));
  if (!takeover) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto shared, FindSharedRevision(primary, takeover->value));
  KW_ASSIGN_OR_RETURN(const auto last, replaced->ReadRevision());
  KW_ASSIGN_OR_RETURN(const auto doubtful,
                      ReadRemainingWrites(replaced, shared + 1, std::min(takeover->value, last)));
  KW_ASSIGN_OR_RETURN(const auto displaced, FindDisplacedWrites(primary, doubtful.writes, takeover->value));
  KW_ASSIGN_OR_RETURN(const auto later, ReadRemainingWrites(replaced, takeover->value + 1, last));
  WriteList lost = {displaced, std::max(doubtful.compacted_revision, later.compacted_revision)};
  lost.writes.insert(lost.writes.end(), later.writes.begin(), later.writes.end());
  if (lost.compacted_revision != 0) {
    KW_ASSIGN_OR_RETURN(
        const auto deletions,
        FindCompactedDeletions(primary, replaced, shared, takeover->value, lost.compacted_revision));
    lost.writes.insert(lost.writes.end(), deletions.begin(), deletions.end());
    std::ranges::stable_sort(lost.writes, {}, &Write::revision);
  }
  if (lost.writes.empty()) return absl::OkStatus();
  return absl::DataLossError(absl::StrCat(
      "Only ", replaced->name(), " has these writes:", FormatWriteList(lost, kLostLinesMax),
      "\nRead them there with `keywayctl get KEY --rev REVISION`, and repeat the ones you need on ",
      primary->name()));
}

}  // namespace keyway::ctl::migrate
