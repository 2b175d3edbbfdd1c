// SPDX-License-Identifier: Apache-2.0
//
// Collects the versions of one key from the store's history and the backups, and keeps track of what is missing.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "client/client.h"
#include "keys/past_revision.h"
#include "rewind/change_list.h"
#include "rewind/earlier_state.h"

namespace keyway::ctl {

struct KeyVersion {
  mvccpb::KeyValue pair;  // A deletion has only its key and its mod_revision.
  uint64_t value_bytes = 0;
  bool is_from_backups = false;

  [[nodiscard]] bool is_deletion() const { return pair.version() == 0; }
};

// The revisions in which the key may have had further changes. Both ends are included.
struct RevisionGap {
  int64_t first = 0, last = 0;
};

// The versions that one source has. It holds every change from `start` to `end`, and the version that was current at
// `start`. Compaction keeps all changes of its own revision, so that can be the start. Large values move to an encrypted temporary file.
class VersionRun {
 public:
  VersionRun(int64_t start, int64_t end, bool is_from_backups, bool keeps_values)
      : start_(start), end_(end), is_from_backups_(is_from_backups), keeps_values_(keeps_values) {}

  // Takes the source's next version, in ascending order, and drops one that is outside the run.
  void Add(mvccpb::KeyValue pair);
  // Call it after the last Add(). It returns the first failure to store a version.
  Fault Finish();

 private:
  friend class KeyVersions;
  void Store(mvccpb::KeyValue pair);

  int64_t start_, end_;
  bool is_from_backups_, keeps_values_;
  std::optional<mvccpb::KeyValue> at_start_;
  ChangeList list_{size_t{1} << 20};
  std::vector<int64_t> revisions_;
  mvccpb::KeyValue first_, last_;  // They have no values.
  Fault fault_;
};

// The history of a key after a revision, which grows from the newest run to the oldest. It belongs to the main thread.
class KeyVersions {
 public:
  // Revision 1 is the empty store, so with that as `since`, the whole history is wanted.
  KeyVersions(int64_t since, int64_t current_revision) : since_(since), unread_(current_revision) {}

  [[nodiscard]] int64_t since() const { return since_; }
  // Returns the newest revision that no run has covered. The next run must end there or earlier.
  [[nodiscard]] int64_t unread() const { return unread_; }
  [[nodiscard]] bool needs_older() const { return unread_ > since_; }
  void AddOlder(VersionRun run);

  // Both are in ascending order.
  [[nodiscard]] std::vector<RevisionGap> ListGaps() const;
  [[nodiscard]] std::vector<int64_t> ListRevisions(bool includes_backups) const;
  // Visits the oldest version first.
  Fault ForEach(const std::function<void(KeyVersion)>& visit) const;

 private:
  const int64_t since_;
  int64_t unread_;
  std::deque<VersionRun> runs_;  // The oldest comes first.
  std::deque<RevisionGap> gaps_;
};

// Returns the revision up to which the store is compacted, or 0. The caller must be allowed to read `key`.
Fault FindCompactRevision(Client* client, const std::string& key, int64_t* revision);
// Adds the run of the store's history, which must be the first one.
Fault ReadStoredVersions(Client* client, const std::string& key, bool keeps_values, KeyVersions* versions);

struct BackupFindings {
  WriteTimes times;                   // Only continuous backups have them.
  std::vector<std::string> warnings;  // They explain why older versions are missing.
  bool is_foreign = false;            // Some versions come from a history that is not the cluster's.
};

// Adds the runs that the backups in --from have. A damaged backup is a failure, unless newer ones have been read.
Fault ReadBackupVersions(Client* client, const PastFlags& flags, uint64_t cluster_id, const std::string& key,
                         bool keeps_values, KeyVersions* versions, BackupFindings* findings);

}  // namespace keyway::ctl
