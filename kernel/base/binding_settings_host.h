// SPDX-License-Identifier: Apache-2.0
//
// A SettingsHost that stores more than the value with a setting.
#pragma once

#include <string>

#include "kernel/base/settings_host.h"

namespace keyway::core {

class BindingSettingsHost : public SettingsHost {
 public:
  // [core] Returns the text to replicate for a value that CheckSetting() has accepted. It must not block.
  virtual std::string BindSetting(const std::string& name, const std::string& value) const = 0;
};

}  // namespace keyway::core
