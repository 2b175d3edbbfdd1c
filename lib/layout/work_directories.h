// SPDX-License-Identifier: Apache-2.0
//
// The directories in which keywayd and keywayctl make copies of a store. An interrupted command may leave them behind.
#pragma once

namespace keyway::layout {

// In the data directory: `keywayctl defrag --data-dir`, and [cluster] restore_from.
inline constexpr char kDefragDirectory[] = "defrag", kAutoRestoreDirectory[] = "auto-restoring";
// `keywayctl store rewrite` makes its copy in DESTINATION.rewrite/store.
inline constexpr char kRewriteSuffix[] = ".rewrite", kRewriteStore[] = "store";
// `keywayctl member recover` makes its copy in STORE.recovering, and keeps the damaged store as STORE.recovered.
inline constexpr char kRecoveringSuffix[] = ".recovering", kRecoveredSuffix[] = ".recovered";
inline constexpr char kRecoveryInfix[] = ".recover";  // Both suffixes start with it.

}  // namespace keyway::layout
