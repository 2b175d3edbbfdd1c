// SPDX-License-Identifier: Apache-2.0
//
// A history is one sequence of revisions. A bootstrap, a restore, a recovery, force_new_cluster and a failover
// each start one. Its record lists a Fork for each ancestor, the oldest first, and ends with its own Fork. The kernel,
// backups and tools share this header, which has no dependencies. docs/adr/0038-one-record-of-a-history.md has the design.
//
//   record: any number of (varint length | fork). A later release may append fields to a fork.
//   fork:   ID | derived ID | kind | fork revision | start revision | committed revision | epoch |
//           count | voter, each | count | (term | index), each | length | site | restored ID, unless it is 0.
//           All numbers are varints.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace keyway {

// The name of the rule of the kind KW_RULE_HISTORY that holds the record, in a store and in a backup.
inline constexpr std::string_view kHistoryRuleName = "history";
// A record forgets its oldest ancestors beyond this number.
inline constexpr size_t kForksKept = 100;

enum class ForkKind : uint8_t {
  kUnknown = 0,  // The history began before cluster version 6, with a bootstrap, a restore or a recovery.
  kBootstrap = 1,
  kRestore = 2,
  kRecovery = 3,
  kForced = 4,
  kFailover = 5,  // Without a site, it is `keywayctl cluster recover`.
  // These two continue their parent's Raft log. See keyway/restore.h.
  kOnlineRestore = 6,
  kAbortedRestore = 7,
};

// The start of one history.
struct Fork {
  struct LogEnd {
    uint64_t term = 0, index = 0;
    friend auto operator<=>(const LogEnd&, const LogEnd&) = default;
  };

  // A provisional ID is shared by clusters that were set up alike. From cluster version 6 on, the leader replaces it.
  [[nodiscard]] bool is_provisional() const { return id == derived_id; }
  // Returns whether `other_id` is this history's ID, or was its provisional one.
  [[nodiscard]] bool HasId(uint64_t other_id) const { return other_id == id || other_id == derived_id; }
  // Returns whether the members of the parent history reach this one by ordinary replication.
  [[nodiscard]] bool continues_log() const {
    return kind == ForkKind::kOnlineRestore || kind == ForkKind::kAbortedRestore;
  }
  [[nodiscard]] bool is_restore() const {
    return kind == ForkKind::kRestore || kind == ForkKind::kOnlineRestore;
  }
  friend bool operator==(const Fork&, const Fork&) = default;

  uint64_t id = 0;
  uint64_t derived_id = 0;  // See DeriveHistoryId().
  ForkKind kind = ForkKind::kUnknown;
  int64_t fork_revision = 0;   // The last revision that it shares with its parent, or 0.
  int64_t start_revision = 0;  // Its revision before its first write. It is above fork_revision after a jump.
  uint64_t epoch = 0;          // See raft::EpochOf().

  // These let a member of the parent history decide what to do. A failover sets all, and force_new_cluster `ends`.
  int64_t committed_revision = 0;  // The candidate's revision before it applied the rest of its log.
  std::string site;
  std::vector<uint64_t> voters;  // Sorted. prefix_copy_origin.h has another use of it.
  // The last committed entry, and then the last entry of each term in the rest of the log that the fork has kept.
  std::vector<LogEnd> ends;

  uint64_t restored_id = 0;  // For kOnlineRestore: the history of the backup, or 0 if that is unknown.
};

// It is empty if the history is unknown. Otherwise back() is the history itself.
using HistoryRecord = std::vector<Fork>;

// Returns a well-mixed hash of the numbers, which is never 0. Stored IDs depend on it, so it must not change.
constexpr uint64_t MixHistoryId(std::initializer_list<uint64_t> numbers) {
  uint64_t value = 0;
  for (const uint64_t number : numbers) {
    value = (value ^ number) + 0x9e37'79b9'7f4a'7c15;
    value = (value ^ (value >> 30)) * 0xbf58'476d'1ce4'e5b9;
    value = (value ^ (value >> 27)) * 0x94d0'49bb'1331'11eb;
    value ^= value >> 31;
  }
  return value == 0 ? 1 : value;
}

// Returns the ID of a history that has no record, from the three marks by which releases up to 0.4 told histories apart.
constexpr uint64_t DeriveHistoryId(uint64_t cluster_id, uint64_t lineage, uint64_t epoch) {
  return MixHistoryId({cluster_id, lineage, epoch});
}

inline uint64_t GetHistoryId(const HistoryRecord& history) { return history.empty() ? 0 : history.back().id; }

// Returns whether both forks start the same history. One record may predate the replacement of the provisional ID.
inline bool IsSameFork(const Fork& a, const Fork& b) {
  return a.id == b.id || ((a.is_provisional() || b.is_provisional()) && a.derived_id == b.derived_id);
}

// Returns the last revision of the history `id` that belongs to `history`. That is INT64_MAX for `history` itself, and
// nothing if `id` is not among its ancestors either.
inline std::optional<int64_t> FindLastSharedRevision(const HistoryRecord& history, uint64_t id) {
  int64_t last = INT64_MAX;
  std::optional<int64_t> found;
  // Two forks can have the same derived ID, which then stands for the older one.
  for (auto fork = history.rbegin(); fork != history.rend(); ++fork) {
    if (fork->HasId(id)) found = last;
    last = std::min(last, fork->fork_revision);
  }
  return found;
}

// Returns whether `revision` of the history `id` belongs to `history`.
inline bool ContainsRevision(const HistoryRecord& history, uint64_t id, int64_t revision) {
  return revision <= FindLastSharedRevision(history, id).value_or(INT64_MIN);
}

// Returns whether `history` continues the history `id`, or has been restored from it. An unknown ID is 0.
inline bool IsDescendant(const HistoryRecord& history, uint64_t id) {
  return id != 0 && std::ranges::any_of(
                        history, [id](const Fork& fork) { return fork.HasId(id) || fork.restored_id == id; });
}

// Returns the record of the history that `fork` starts from `parent`, which may be empty.
inline HistoryRecord ExtendHistory(HistoryRecord parent, Fork fork) {
  while (parent.size() >= kForksKept) {
    // Members compare the forks that began a log, so the newest of those stays.
    const bool is_needed = std::all_of(parent.begin() + 1, parent.end(), std::mem_fn(&Fork::continues_log));
    parent.erase(parent.begin() + (is_needed ? 1 : 0));
  }
  parent.push_back(std::move(fork));
  return parent;
}

// Returns the procedure's name, as the manual has it.
inline std::string_view NameFork(const Fork& fork) {
  constexpr std::string_view kNames[] = {"unknown",           "bootstrap",     "restore", "member recover",
                                         "force_new_cluster", "site failover", "restore", "restore --abort"};
  if (fork.kind == ForkKind::kFailover && fork.site.empty()) return "cluster recover";
  return kNames[fork.kind <= ForkKind::kAbortedRestore ? static_cast<size_t>(fork.kind) : 0];
}

namespace history_coding {

inline void PutNumber(std::string* out, uint64_t number) {
  for (; number >= 0x80; number >>= 7) out->push_back(static_cast<char>(number | 0x80));
  out->push_back(static_cast<char>(number));
}

inline void PutText(std::string* out, std::string_view text) {
  PutNumber(out, text.size());
  out->append(text);
}

// After a failure, ok() is false and all results are empty.
class Input {
 public:
  explicit Input(std::string_view bytes) : bytes_(bytes) {}

  uint64_t TakeNumber(uint64_t max = UINT64_MAX) {
    uint64_t number = 0;
    for (int shift = 0; ok_ && shift < 64 && !bytes_.empty(); shift += 7) {
      const auto byte = static_cast<uint8_t>(bytes_.front());
      bytes_.remove_prefix(1);
      number |= uint64_t{byte & 0x7fU} << shift;
      if (byte < 0x80 && number <= max) return number;
      if (byte < 0x80) break;
    }
    ok_ = false;
    return 0;
  }
  std::string_view TakeBytes() {
    const uint64_t size = TakeNumber();
    ok_ = ok_ && size <= bytes_.size();
    const std::string_view taken = bytes_.substr(0, ok_ ? size : 0);
    bytes_.remove_prefix(taken.size());
    return taken;
  }
  [[nodiscard]] size_t remaining() const { return bytes_.size(); }
  [[nodiscard]] bool ok() const { return ok_; }

 private:
  std::string_view bytes_;
  bool ok_ = true;
};

inline bool DecodeFork(Input input, Fork* fork) {
  fork->id = input.TakeNumber();
  fork->derived_id = input.TakeNumber();
  fork->kind = static_cast<ForkKind>(input.TakeNumber(UINT8_MAX));
  for (int64_t* revision : {&fork->fork_revision, &fork->start_revision, &fork->committed_revision}) {
    *revision = static_cast<int64_t>(input.TakeNumber(INT64_MAX));
  }
  fork->epoch = input.TakeNumber(UINT32_MAX >> 2);
  fork->voters.resize(input.TakeNumber(input.remaining()));
  for (uint64_t& voter : fork->voters) voter = input.TakeNumber();
  fork->ends.resize(input.TakeNumber(input.remaining()));
  for (Fork::LogEnd& end : fork->ends) end = {input.TakeNumber(), input.TakeNumber()};
  fork->site = input.TakeBytes();
  if (input.remaining() != 0) fork->restored_id = input.TakeNumber();
  return input.ok() && fork->id != 0 && std::ranges::is_sorted(fork->voters) &&
         (fork->kind != ForkKind::kFailover || !fork->ends.empty());
}

}  // namespace history_coding

inline std::string EncodeHistory(const HistoryRecord& history) {
  using history_coding::PutNumber;
  std::string out;
  for (const Fork& fork : history) {
    std::string bytes;
    for (const uint64_t number : {fork.id, fork.derived_id, static_cast<uint64_t>(fork.kind)}) {
      PutNumber(&bytes, number);
    }
    for (const int64_t revision : {fork.fork_revision, fork.start_revision, fork.committed_revision}) {
      PutNumber(&bytes, static_cast<uint64_t>(revision));
    }
    PutNumber(&bytes, fork.epoch);
    PutNumber(&bytes, fork.voters.size());
    for (const uint64_t voter : fork.voters) PutNumber(&bytes, voter);
    PutNumber(&bytes, fork.ends.size());
    for (const Fork::LogEnd& end : fork.ends) {
      PutNumber(&bytes, end.term);
      PutNumber(&bytes, end.index);
    }
    history_coding::PutText(&bytes, fork.site);
    if (fork.restored_id != 0) PutNumber(&bytes, fork.restored_id);
    history_coding::PutText(&out, bytes);
  }
  return out;
}

// Returns an empty record if `bytes` are empty or malformed.
inline HistoryRecord DecodeHistory(std::string_view bytes) {
  HistoryRecord history;
  for (history_coding::Input input(bytes); input.remaining() != 0;) {
    const history_coding::Input fork(input.TakeBytes());
    if (history.size() == kForksKept || !history_coding::DecodeFork(fork, &history.emplace_back())) return {};
  }
  return history;
}

}  // namespace keyway
