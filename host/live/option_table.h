// SPDX-License-Identifier: Apache-2.0
//
// A member's configuration as one flat list of named options, and the comparison of two such lists. These are plain
// values and functions without side effects.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "host/config/config.h"

namespace keyway {

// The ways in which an option can change.
enum class Liveness : uint8_t {
  kRestart,
  kReload,   // By a reload of the file.
  kCluster,  // By a reload, or by a cluster setting.
};

enum class OptionSource : uint8_t { kDefault, kFile, kFlag, kCluster };
const char* SourceName(OptionSource source);

struct NamedOption {
  // The kernel's sections and [storage], [log], [transport] and [backup] have their own names. The other sections are
  // named after their plugins: "auth-oidc", and "auth-oidc-2" for the second section of that plugin.
  std::string section;
  Option option;
  const kw_config_field* field =
      nullptr;                   // NULL for an entry without a schema, such as `plugin` or a member's URLs.
  std::optional<size_t> plugin;  // The index in Config::plugins, if that plugin receives the option.
  Liveness liveness = Liveness::kRestart;
  OptionSource source = OptionSource::kDefault;
  bool follows_request_limit =
      false;  // This is the max_request_bytes of an API plugin, and the file does not set it.
  // For an authenticator's option, this identifies the source of the identities, as in `auth-oidc issuer="x"`.
  std::string authority;
  bool is_safeguard = false;  // A backup or observer plugin has the option, which cannot block a login.
  std::string error;          // Says why the cluster's value is not in force.

  std::string Name() const { return section + "." + option.key; }
  // Returns the value in a canonical form without quotes, or "***" for a secret.
  std::string Value() const;
  // Returns the value for logs. It also masks free text, which may hold credentials, unless it may be a cluster setting.
  std::string LoggedValue() const;
};
using OptionTable = std::vector<NamedOption>;

// `options` and `descriptors` correspond to config.plugins. The descriptors must outlive the result.
OptionTable ListOptions(const Config& config, std::span<const Options> options,
                        std::span<const kw_descriptor* const> descriptors);

const NamedOption* FindOption(const OptionTable& table, std::string_view name);
NamedOption* FindOption(OptionTable* table, std::string_view name);

// Returns the options that the plugin with this index receives.
Options OptionsOfPlugin(const OptionTable& table, size_t plugin);

struct OptionChange {
  std::string name;
  std::string old_value, new_value;  // As NamedOption::LoggedValue(), or empty if the option is absent.
};

// Returns `running` with the live options of `file`. `pending_restart` receives all other differences.
OptionTable MergeReloadedFile(const OptionTable& running, const OptionTable& file,
                              std::vector<OptionChange>* pending_restart);

}  // namespace keyway
