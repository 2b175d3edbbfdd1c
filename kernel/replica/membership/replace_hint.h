// SPDX-License-Identifier: Apache-2.0
//
// What helps a member whose data cannot be trusted any more. Which of it depends on what is left of the others, and
// a member that does not start cannot know that.
#pragma once

namespace keyway::core {

#define KW_REPLACE_IT                                                                              \
  "replace this member: `keywayctl member remove`, `keywayctl member add`, then start it with an " \
  "empty data directory and [cluster] state = \"existing\""
#define KW_REPLACE                                                                                    \
  KW_REPLACE_IT                                                                                       \
  ". If no majority of other members is left, `keywayctl member recover` creates a new cluster from " \
  "this member's data"

// Of one that has nothing to go on with.
inline constexpr const char* kReplaceLostHint = " " KW_REPLACE_IT;

inline constexpr const char* kLostStoreHint = "; " KW_REPLACE_IT
                                              ". If there are no other members, restore a backup: the log "
                                              "does not go back far enough to rebuild the store";

inline constexpr const char* kReplaceHint = "; " KW_REPLACE;

// Of one that others have refused, or outvoted: what it lacks is with them.
inline constexpr const char* kOutdatedHint =
    "; " KW_REPLACE_IT
    ". If the other members are not a majority, run `keywayctl member recover` on one of them, never on this "
    "one: this member lacks acknowledged writes";

// For a member that has committed writes which the other members have lost.
inline constexpr const char* kConflictHint =
    "; this member may have the only copy of acknowledged writes, so keep its data directory. To read them, "
    "run "
    "`keywayctl member recover` on a copy. Then " KW_REPLACE_IT;

inline constexpr const char* kReadHint =
    "; read errors can be temporary, so check the disk and restart first. If the error persists, " KW_REPLACE;

#undef KW_REPLACE
#undef KW_REPLACE_IT

// Of `keywayctl member recover` itself.
inline constexpr const char* kCopyHint =
    "; read errors can be temporary, so try again, or use a copy of the data directory on another disk";

// Of one that goes on, read-only.
inline constexpr const char* kDamageHint =
    "this member reads its store again in case the error was temporary. Damage that was found at startup "
    "clears only after a restart. If it persists, replace this member. If no healthy member is left, stop it "
    "and run `keywayctl member recover`, which keeps the intact data";

}  // namespace keyway::core
