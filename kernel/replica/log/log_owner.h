// SPDX-License-Identifier: Apache-2.0
//
// Whose log it is. Terms and indexes look alike everywhere: the log of another member, of a wrong [log] dir or of disks
// that changed places, would be applied on top of this one's data. So a log keeps beside its entries who it is of: keep()
// in keyway/log_store.h. [control], before the lanes run. One whose plugin cannot keep that is taken for the right one.
#pragma once

#include <string>

#include "kernel/replica/log/log_lane.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// False with a reason if the log is of another data directory than the store, which is that of `identity`.
[[nodiscard]] bool CheckLogOwner(const LogPlugin& log, const Identity& identity, std::string* error);

// From now on it is of this one. False with a reason if that could not be written.
[[nodiscard]] bool KeepLogOwner(const LogPlugin& log, const Identity& identity, std::string* error);

}  // namespace keyway::core
