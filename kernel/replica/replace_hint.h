// SPDX-License-Identifier: Apache-2.0
//
// What helps a member whose data cannot be trusted any more. Which of it depends on what is left of the others, and
// a member that does not start cannot know that.
#pragma once

namespace keyway::core {

#define KW_REPLACE_IT                                                                              \
  "replace this member: `keywayctl member remove`, `keywayctl member add`, then start it with an " \
  "empty data directory and [cluster] state = \"existing\""
#define KW_REPLACE                                                                                         \
  KW_REPLACE_IT                                                                                            \
  ". If the others are no majority, or there are none, `keywayctl member recover` goes on with what this " \
  "one has"

// Of one that has nothing to go on with.
inline constexpr const char* kReplaceLostHint = " " KW_REPLACE_IT;

inline constexpr const char* kLostStoreHint =
    "; " KW_REPLACE_IT
    ". If there are no others, begin anew with a snapshot: the log does not reach back far enough";

inline constexpr const char* kReplaceHint = "; " KW_REPLACE;

// Of one that others have refused, or outvoted: what it lacks is with them.
inline constexpr const char* kOutdatedHint =
    "; " KW_REPLACE_IT
    ". If too few others are left to take that, run `keywayctl member recover` on one of them, never on this "
    "one: what was acknowledged without it would be lost";

inline constexpr const char* kReadHint =
    "; an error of reading may pass: start it again first, and look at the disk. If it stays, " KW_REPLACE;

#undef KW_REPLACE
#undef KW_REPLACE_IT

// Of `keywayctl member recover` itself.
inline constexpr const char* kCopyHint =
    "; an error of reading may pass: try again, or with a copy of the data directory on another disk";

// Of one that goes on, read-only.
inline constexpr const char* kDamageHint =
    "this member reads everything again, in case it was an error that passes; what a start could not read, "
    "only another start takes in. If it stays, replace this "
    "member; only if no other one is sound, stop it and run `keywayctl member recover`, which goes on with "
    "what is intact";

}  // namespace keyway::core
