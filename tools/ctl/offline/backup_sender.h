// SPDX-License-Identifier: Apache-2.0
//
// Sends a backup to keywayd, as the items of host/common/protocol.h.
#pragma once

#include "backup/read/restore_records.h"
#include "host/common/channel.h"
#include "offline/restore.h"

namespace keyway::ctl {

// The last item, which makes the data usable, waits for the backup's checksum. After an error it is left out.
absl::Status SendBackup(BackupState* state, RestoreRecords* records, const RestoreFlags& flags,
                        const PrefixCopy* maybe_copy, const ProgressCallback& on_progress,
                        protocol::Channel* channel);

}  // namespace keyway::ctl
