// SPDX-License-Identifier: Apache-2.0
//
// etcd's flags: what each becomes here, and reading them from the command line, the environment and etcd's
// configuration file. The table in table.cc is the one place that names them all.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "flag_values.h"

namespace keyway::etcd_flags {

enum class Kind {
  kText,
  kList,  // Strings, separated by commas.
  kUrls,  // URLs, separated by commas.
  kBool,
  kNumber,  // Go's uint64.
  kUint32,
  kSigned,  // Go's int64.
  kDuration,
};
constexpr bool IsTextual(Kind kind) {
  return kind == Kind::kText || kind == Kind::kList || kind == Kind::kUrls;
}

enum class Fate {
  kOption,   // `text` is Keyway's option, "section.key".
  kRule,     // config.cc looks at several flags together; `text` says what comes of it.
  kAnyway,   // What it asks for holds in any case: nothing is said.
  kNothing,  // It has no meaning here: a warning with the reason, `text`, unless it is etcd's default.
  kRefused,  // Ignoring it would be wrong: an error with what to do instead.
};

struct Flag {
  std::string_view name;
  Kind kind;
  std::string_view fallback;  // etcd's default.
  Fate fate;
  std::string_view text;
  std::string_view unit = "";  // Of a number that becomes a duration: "ms" or "s".
  int64_t min = 0;  // Keyway's bounds, in the flag's unit, a duration's in ms; the nearest is taken.
  int64_t max = INT64_MAX;
  bool zero_is_default = false;  // etcd replaces 0 and negative values by its default.
};

std::span<const Flag> AllFlags();
const Flag* FindFlag(std::string_view name);
// Those of older versions of etcd: they are taken, with a warning.
bool IsRemoved(std::string_view name);
// Whether the flag affects who may connect, or how connections are protected.
bool IsSecurityFlag(std::string_view name);
// Whether the flag is one of etcd 0.4, which every later etcd accepts and ignores.
bool IsIgnored(std::string_view name);

struct Given {
  std::string value;
  std::string source;  // "--name", "ETCD_NAME" or "name in etcd.yaml".
  std::vector<std::string> items = {};  // Of a Kind::kList: its parts, exactly as given.
};

struct Settings {
  std::map<std::string, Given, std::less<>> given;  // By the flag's name.
  std::vector<std::string> warnings;
  std::string config_file;  // etcd's YAML file, if `given` comes from one.
  bool wants_help = false;
  bool wants_version = false;
  bool wants_config = false;  // --print-config
  bool wants_check = false;   // --check-adoption
  // An adoption sets these when it replaces --initial-cluster and --initial-cluster-token.
  bool has_exact_members = false;
  bool has_agreed_token = false;

  // What was given, else etcd's default.
  std::string Value(std::string_view name) const;
  bool IsGiven(std::string_view name) const { return given.find(name) != given.end(); }
  bool IsOn(std::string_view name) const { return Value(name) == "true"; }
  // Returns the value of a numeric flag, or of a duration in milliseconds.
  int64_t Number(std::string_view name) const;
  // With commas between; empty parts are left out.
  std::vector<std::string> List(std::string_view name) const;
};

struct Failure {
  int exit_code = 0;  // 0: none. As etcd: 2 for flags that cannot be read, 1 for what is wrong with the rest.
  std::string text;
};

// `environment`: "NAME=value" each. `arguments`: without the program's name.
Failure ReadSettings(const std::vector<std::string>& arguments, const std::vector<std::string>& environment,
                     Settings* out);

// Checks `value` and stores it in its canonical spelling. Returns an error message, or an empty string.
std::string SetFlag(const Flag& flag, const std::string& value, const std::string& source, Settings* out);
// `name` is the name under which `flag` was given.
void WarnIfRemoved(std::string_view name, const Flag& flag, const std::string& source, Settings* out);

}  // namespace keyway::etcd_flags
