// SPDX-License-Identifier: Apache-2.0
//
// The directories in which keywayd and keywayctl make copies of a store. An interrupted command may leave them behind.
// host/data/directory_swap.h has the work directory of the offline commands.
#pragma once

namespace keyway::layout {

// In the data directory: `keywayctl defrag --data-dir` up to release 0.7, and [cluster] restore_from.
inline constexpr char kDefragDirectory[] = "defrag", kAutoRestoreDirectory[] = "auto-restoring";
// Up to release 0.7, `keywayctl store rewrite` made its copy in DESTINATION.rewrite/store.
inline constexpr char kRewriteSuffix[] = ".rewrite", kRewriteStore[] = "store";
// `keywayctl member recover` keeps the damaged store as STORE.recovered. Up to release 0.7, its copy was STORE.recovering.
inline constexpr char kRecoveringSuffix[] = ".recovering", kRecoveredSuffix[] = ".recovered";
inline constexpr char kRecoveryInfix[] = ".recover";  // Both suffixes start with it.

// These files describe the current store, and are deleted when that is set aside. See host/times/time_file.h and
// host/data/member_directory.h.
inline constexpr char kTimeFileName[] = "/revision-times", kHasDataFileName[] = "/has-data";

}  // namespace keyway::layout
