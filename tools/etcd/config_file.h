// SPDX-License-Identifier: Apache-2.0
//
// etcd's configuration file (--config-file). Its keys are translated into the flags that mean the same.
#pragma once

#include <string>

#include "flags.h"

namespace keyway::etcd_flags {

// Adds the settings of the file to `out`.
Failure ReadConfigFile(const std::string& path, Settings* out);

}  // namespace keyway::etcd_flags
