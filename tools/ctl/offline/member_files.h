// SPDX-License-Identifier: Apache-2.0
//
// The files of a member that is stopped.
#pragma once

#include <string>

namespace keyway::ctl {

// Returns an error text if a process holds the lock file of a store's or a log's directory.
std::string CheckNotInUse(const std::string& directory);
// Completes a command that was interrupted while it swapped the member's files. `log` may be empty. Returns an error text.
std::string FinishInterruptedSwap(const std::string& data_directory, const std::string& store, const std::string& log);
// The configuration of a member whose plugins keep their files where they do by themselves. An error text, or
// nothing and `out`.
std::string ConfigOfDirectory(const std::string& directory, std::string* out);

// A copy of them, for work that must not change them: an engine writes into its files when it opens them. Deleted in the end.
class MemberCopy {
 public:
  // `place`: the directory that it is made in, which must not be there.
  explicit MemberCopy(std::string place) : place_(std::move(place)) {}
  ~MemberCopy();
  MemberCopy(const MemberCopy&) = delete;
  MemberCopy& operator=(const MemberCopy&) = delete;

  // Finds the member's files. At least one of both is given. Call it first. Returns an error text.
  std::string ReadConfig(const std::string& data_directory, const std::string& config_file);
  // Copies the files, and refuses those of a member that runs. Returns an error text.
  std::string Make();
  // The member's configuration. It opens the copy only together with --data-dir place().
  const std::string& config() const { return config_; }
  const std::string& place() const { return place_; }
  // Returns whether the member's store or log is encrypted.
  bool IsEncrypted() const;

 private:
  const std::string place_;
  bool is_made_ = false;
  std::string config_;
  std::string store_, log_;  // The directories of the member.
};

}  // namespace keyway::ctl
