// SPDX-License-Identifier: Apache-2.0
//
// Takes back the changes that keyway-etcd has made to a data directory if the start fails, whether in keyway-etcd or in the
// keywayd that replaces it.
//
// The old version of a file waits in a hard link named FILE.undo, so files must be replaced and never written in place. A
// start that is killed counts as successful, and the next start removes its links.
#pragma once

#include <string>

#include "host/common/protocol.h"

namespace keyway {

// Records the state of a file or directory before it is created, replaced or removed. A file that cannot be saved will not
// be restored, which is no reason to refuse the start.
void SaveForUndo(const std::string& path, protocol::UndoSteps* steps);

// Restores the saved paths in reverse order. A new directory is removed only if it is empty. If a first start has left
// `new_store` behind, the new files describe that store, and stay.
void UndoStart(protocol::UndoSteps* steps);

// Discards the old versions. UndoStart() then does nothing.
void ConfirmStart(protocol::UndoSteps* steps);

}  // namespace keyway
