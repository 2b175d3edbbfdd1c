// SPDX-License-Identifier: Apache-2.0
//
// The files that this program keeps in the data directory. As in etcd, member/ is the member: it also has keywayd's store and
// log (host/common/etcd_layout.h).
//
//   keyway.toml                  The configuration of the current start.
//   fixtures/                    Generated certificates.
//   member/initial-cluster.yaml  The --initial-* values of the last start, as an etcd configuration file.
//   member/last-places           The store's directory and the base file of the last start, one on each line.
//   member/cluster-token         The token that a peer has accepted. transport-tcp writes it, or the importing member
//                                of an adoption.
//   member/members-of-dns        The answer of --discovery-srv at the first start.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "config.h"
#include "host/common/directory_lock.h"
#include "host/common/generated_cluster.h"
#include "host/common/start_undo.h"

namespace keyway::etcd_flags {

// The lines that precede Plan::toml in keyway.toml.
inline constexpr std::string_view kConfigHeader =
    "# Generated from etcd's flags at every start. Changes to this file are lost.\n"
    "# See /usr/share/doc/keyway/start/etcd-drop-in.md.\n"
    "# The member's own files are in DATA_DIR/member.\n"
    "# [cluster.members] lists no DNS aliases.\n";
static_assert(kConfigHeader.ends_with(kNoAliasesLine));

// After an adoption, member/snap/db is a link to this missing path, so that etcd cannot create a database.
inline constexpr char kAdoptedDatabaseLink[] = "adopted-by-keyway/do-not-start-etcd-here";

class DataDir {
 public:
  // All but `path` may be empty. The constructor only reads.
  DataDir(std::string path, std::string store_dir, std::string wal_dir, std::string base_file);

  const History& history() const { return history_; }
  std::string ConfigPath() const { return path_ + "/keyway.toml"; }
  bool HoldsEtcdData() const;

  // Locks an existing directory, and finishes an interrupted MigrateLayout(). Call it before anything is changed. If root runs
  // this on another user's data, the files that it creates from now on belong to that user.
  absl::Status Claim();
  // Refuses the data of a real etcd, and a start that would not find the member's store or its base file.
  absl::Status Check(const base_config::BaseConfig& base) const;
  // Does the same for the next start of a running member.
  absl::Status CheckRestart(const base_config::BaseConfig& base) const;
  // Moves the files that release 0.8 has left outside member/. `joins` tells whether an empty node would join other members.
  absl::Status MigrateLayout(bool joins, std::vector<std::string>* warnings);

  // Creates the directory and writes the certificates and keyway.toml. These two return an error text.
  std::string Prepare(const Plan& plan);
  // Records the start. This is the last step before keywayd runs.
  std::string Commit(const Plan& plan);
  // Takes back Prepare() and Commit().
  void Rollback() { UndoStart(&undo_); }
  // Lets keywayd hold the lock, and undo the start.
  void PassOn(protocol::Start* start) const;

 private:
  void ReadHistory();
  absl::Status CheckLinks() const;
  absl::Status CheckPlaces(const base_config::BaseConfig& base) const;
  std::string StoreDir() const { return given_store_dir_.empty() ? member_ + "/storage" : given_store_dir_; }
  std::string LogDir() const { return wal_dir_.empty() ? member_ + "/log" : wal_dir_; }

  const std::string path_, given_store_dir_, wal_dir_, base_file_;
  std::string member_;  // It is `path_` until the layout is migrated.
  History history_;
  DirectoryLock lock_;
  protocol::UndoSteps undo_;
};

}  // namespace keyway::etcd_flags
