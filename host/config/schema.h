// SPDX-License-Identifier: Apache-2.0
//
// Checks one section of the configuration against a schema of kw_config_field (keyway/abi.h): the
// kernel's own sections and those of the plugins go through the same code. Every error is reported.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "host/config/document.h"
#include "keyway/option.h"

namespace keyway {

// A kw_config_field's `type`, parsed (keyway/option.h).
struct OptionType {
  enum class Kind {
    kBool = KW_OPTION_BOOL,
    kString = KW_OPTION_STRING,
    kSecret = KW_OPTION_SECRET,
    kPath = KW_OPTION_PATH,
    kStrings = KW_OPTION_STRINGS,
    kInt = KW_OPTION_INT,
    kBytes = KW_OPTION_BYTES,
    kDuration = KW_OPTION_DURATION,
    kEnum = KW_OPTION_ENUM
  };

  Kind kind = Kind::kString;
  int64_t min = 0, max = 0;          // kInt, kBytes (bytes), kDuration (milliseconds).
  std::vector<std::string> choices;  // kEnum.

  // For "expected ...".
  std::string Describe() const;
  // Returns a value of Option::values with its unit, such as "8GiB" or "5m". Equal values give equal texts.
  // Cluster settings are stored in this form, so it uses only units that every release reads.
  std::string Show(const std::string& value) const;
};
std::optional<OptionType> ParseOptionType(const char* text);

// Reads a size as kw_parse_bytes() does. Returns nothing if it is malformed.
std::optional<int64_t> ParseByteSize(std::string_view text);
// Reads a duration as kw_parse_duration() does. Returns nothing if it is malformed.
std::optional<int64_t> ParseDurationMs(std::string_view text);

// Reads the text of a default or of a cluster setting: a TOML literal or, where the quotes were left out, bare text.
RawValue ReadValueText(const OptionType& type, std::string_view text);

// A well-formed option: as configured, given by the kernel, or its default.
struct Option {
  std::string key;
  bool is_list = false;
  std::vector<std::string> values;  // One unless a list. As a plugin gets it: base units, decimal.
  // For people: a secret is masked here, and only create() gets its value.
  std::string literal;  // As it may stand in the file.
  bool is_secret = false;
  uint32_t line = 0;                // 0: not in the file.
  std::vector<SourcePlace> places;  // Of the values; empty: not in the file.
};

class Options {
 public:
  std::vector<Option> list;  // In the order of the schema.

  const Option* Find(std::string_view key) const;
  // The value of an option that the schema has.
  const std::string& Text(std::string_view key) const;
  int64_t Number(std::string_view key) const;
  const std::vector<std::string>& Strings(std::string_view key) const;
  // For create(); slices point into this object.
  std::vector<kw_config_item> Items() const;
};

// Whether the name of a text option says that its value is a secret, whatever its type: a password, token,
// secret or passphrase.
bool HasSecretName(std::string_view key);

// Checks `section` against `fields` and fills in defaults.
//
// ignored   keys that somebody else reads; unknown to this schema is fine.
// supplied  values that replace the default of a key which the section does not set.
// errors    gets every unknown key, wrong value, missing key and malformed schema entry; an option
//           with an error is left out of the result.
Options CheckSection(const RawSection& section, std::span<const kw_config_field> fields,
                     std::span<const std::string_view> ignored,
                     const std::map<std::string, std::string>& supplied, std::vector<ConfigError>* errors);

size_t MeasureEditDistance(std::string_view word, std::string_view name);
// ", did you mean X?" for the nearest of `names`, or empty if none is near.
std::string DidYouMean(std::string_view word, std::span<const std::string> names);

}  // namespace keyway
