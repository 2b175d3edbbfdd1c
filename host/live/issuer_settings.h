// SPDX-License-Identifier: Apache-2.0
//
// An authenticator's setting belongs to its issuer (NamedOption::authority), although its name has only the position of a
// section, as in "auth-oidc-2.group_roles". Positions change, and may differ between members. So the stored text names the
// issuer, and each member translates between the stored names and those of its own sections:
//
//   VALUE
//   # beside AUTHORITY      One line for each other section that the plugin had then. Only a list has these lines.
//   # set for AUTHORITY
//
// Release 0.8 and earlier read the lines "beside" as comments of the list. These functions have no side effects.
#pragma once

#include <string>
#include <vector>

#include "host/live/option_table.h"
#include "host/policy/settings_host.h"

namespace keyway {

struct StoredSetting {
  std::string value;
  std::string authority;  // It is empty if the value is not bound.
  std::vector<std::string> other_authorities;
};
StoredSetting SplitStoredSetting(const std::string& stored);

// Returns the text to store for the option `entry` of an authenticator. A list must have the form of NamedOption::Value().
std::string BindToIssuer(const OptionTable& own, const NamedOption& entry, std::string value);

// Returns the settings under the names that their issuers have in `own`. A setting without such a section keeps its name,
// and gets the prefix "former." if that name now means another issuer. A second call changes nothing.
core::ClusterSettings RenameByIssuer(const OptionTable& own, const core::ClusterSettings& stored);

// Returns the name under which the option `name` of `own` is stored, or is to be stored. It never selects the setting of
// another section.
std::string ChooseStoredName(const OptionTable& own, const core::ClusterSettings& stored,
                             const std::string& name, bool is_removal);

// Returns the options of `own` that the setting `name` is not applied to, although it may be meant for them: their issuer
// may have been renamed, or has two different settings. `settings` is a result of RenameByIssuer().
std::vector<std::string> ListDoubtfulOptions(const OptionTable& own, const core::ClusterSettings& settings,
                                             const std::string& name);

}  // namespace keyway
