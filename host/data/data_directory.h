// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <string>
#include <vector>

#include "host/config/config.h"
#include "host/config/schema.h"
#include "host/data/required_access.h"

namespace keyway {

// The data directory of a node, and the directories of its store and its log. Use it on the control thread.
class DataDirectory {
 public:
  // `options[i]` belongs to `config.plugins[i]`. Construct it before the plugins start.
  DataDirectory(const Config& config, const std::vector<Options>& options);

  // Makes sure that a start does not leave files that the owner of the data cannot open. Root becomes that owner. If the
  // configuration needs root's rights, root keeps them and creates its files in the owner's name. Call it while there
  // is one thread. Returns an error text if the node must not start.
  [[nodiscard]] std::string ActAsOwner() const;

  // Writes the file `proxy`. etcd refuses a directory that has it, and would otherwise serve an empty store from it.
  // Returns an error text.
  [[nodiscard]] std::string WriteEtcdGuard() const;

  // Removes what a first start has created. Call it after the plugins have stopped, and only if no client and no other
  // member can have used the node. It does nothing if the store or the log existed before.
  void UndoFirstStart() const;

 private:
  bool HasFilesOfRoot() const;
  std::string CheckAccess() const;

  const std::string path_;
  std::vector<std::string> plugin_paths_;
  RequiredAccess required_;
  bool existed_ = false, had_guard_ = false, is_first_start_ = true;
};

}  // namespace keyway
