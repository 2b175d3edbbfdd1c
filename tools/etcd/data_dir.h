// SPDX-License-Identifier: Apache-2.0
//
// The files that this program keeps in the data directory, beside keywayd's storage/ and log/:
//
//   keyway.toml           The configuration of the current start.
//   initial-cluster.yaml  The --initial-* values of the last start, as an etcd configuration file.
//   last-places           The store's directory and the base file of the last start, one on each line.
//   cluster-token         The token that a peer has accepted. transport-tcp writes it, or the importing member
//                         of an adoption.
//   members-of-dns        The answer of --discovery-srv at the first start.
//   fixtures/             Generated certificates.
//   member/keyway-stamp   A line with a random stamp, followed by a note for operators.
//   member-stamp          The stamps that member/keyway-stamp may have, one on each line, then the identities of two files.
//   set-aside             Asks keywayd to move the store and the log to removed-N. See host/data/data_swap.h.
//
// etcd keeps its data in member/, and runbooks delete, move or replace that directory. The stamps reveal this, so that
// the node refuses to start instead of serving the old data. Each start draws a new stamp. member-stamp lists the old and
// the new stamp while the other file is replaced, so a crash at any point leaves a matching pair. A directory without
// member-stamp comes from a restore or from an older version, and is accepted. A restore without --config writes
// member/keyway-stamp too, so that moving only its member/ is refused.
//
// One runbook is followed instead: a member that joins a cluster after member/ was deleted starts empty, and its old data is
// set aside. Such a member cannot serve an empty store, because it never bootstraps.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "config.h"
#include "host/common/generated_cluster.h"
#include "host/common/start_undo.h"

namespace keyway::etcd_flags {

// The lines that precede Plan::toml in keyway.toml.
inline constexpr std::string_view kConfigHeader =
    "# Generated from etcd's flags at every start. Changes to this file are lost.\n"
    "# See /usr/share/doc/keyway/start/etcd-drop-in.md.\n"
    "# [cluster.members] lists no DNS aliases.\n";
static_assert(kConfigHeader.ends_with(kNoAliasesLine));

// After an adoption, member/snap/db is a link to this missing path, so that etcd cannot create a database.
inline constexpr char kAdoptedDatabaseLink[] = "adopted-by-keyway/do-not-start-etcd-here";

// Methods that return a string return an error message, or an empty string on success.
class DataDir {
 public:
  // `wal_dir` and `base_file` may be empty. The constructor only reads.
  DataDir(std::string path, std::string store_dir, std::string wal_dir, std::string base_file);

  const History& history() const { return history_; }
  std::string ConfigPath() const { return path_ + "/keyway.toml"; }
  std::string MemberStampPath() const;
  bool HoldsEtcdData() const;

  // If member/ was deleted or emptied since the last start, treats the directory as new, and makes Commit() set the old data
  // aside. Returns whether it did so.
  bool ForgetDeletedMember();
  // Refuses data that is in use, the data of a real etcd, data whose member/ directory was removed or replaced, and
  // links planted for root.
  std::string Check() const;
  // The part of Check() that also applies while the member runs.
  std::string CheckContents() const;
  // Refuses a start that lacks the base file of the last one, or that would create a store although the member has one.
  std::string CheckPlaces(const base_config::BaseConfig& base) const;
  // If root runs this on another user's data, the files that it creates from now on belong to that user.
  void ActAsOwner() const;
  // Creates the directory and writes the certificates and keyway.toml.
  std::string Prepare(const Plan& plan);
  // Records the start, and lets keywayd undo it. This is the last step before keywayd runs.
  std::string Commit(const Plan& plan);
  // Takes back Prepare() and Commit().
  void Rollback() { undo_.Undo(); }
  // Returns false if another start uses the directory.
  bool Claim() { return undo_.Claim(path_); }

 private:
  std::string CheckLinks() const;
  std::string CheckUnused() const;
  void SaveForUndo(const Plan& plan);
  std::string RenewStamp() const;

  const std::string path_;
  const std::string store_dir_;
  const std::string wal_dir_;
  const std::string base_file_;
  History history_;
  bool sets_data_aside_ = false;
  StartUndo undo_;
};

}  // namespace keyway::etcd_flags
