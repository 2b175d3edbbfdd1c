// SPDX-License-Identifier: Apache-2.0
//
// StartUndo takes back the changes that keyway-etcd has made to a data directory if the start fails, whether in
// keyway-etcd or in the keywayd that replaces it.
//
// The old version of a file waits in a hard link named FILE.undo, so files must be replaced and never written in place. A
// start that is killed counts as successful, and the next start removes its links.
#pragma once

#include <string>
#include <vector>

namespace keyway {

// It belongs to one thread.
class StartUndo {
 public:
  // Takes over the steps that the program before exec() has exported.
  static StartUndo Import();
  void Export() const;

  // Claims an existing data directory until this process ends, so that no other start can undo its files. Returns false if
  // another process has claimed it.
  bool Claim(const std::string& directory);

  // Records the state of a file or directory before it is created, replaced or removed. A file that cannot be saved
  // will not be restored, which is no reason to refuse the start.
  void Save(const std::string& path);
  // Makes Undo() remove a file before it restores the paths that were saved so far.
  void RemoveFirst(const std::string& path) { steps_.push_back({path, ""}); }
  // Marks a member's first start. If it leaves this directory behind, the new files describe that store, and stay.
  void SetNewStore(const std::string& directory) { new_store_ = directory; }

  // Restores the saved paths in reverse order. A new directory is removed only if it is empty.
  void Undo();
  // Discards the old versions. Undo() then does nothing.
  void Confirm();

 private:
  struct Step {
    std::string path;
    std::string old_version;  // It is empty if the path did not exist.
  };
  int claim_ = -1;  // The descriptor of the claimed directory.
  std::string new_store_;
  std::vector<Step> steps_;
};

}  // namespace keyway
